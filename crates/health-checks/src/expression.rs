//! Parses and evaluates the CEL expression of a health check. Pure.
//!
//! Parsing is cheap, but nothing here limits the time or memory of an evaluation; `evaluator` does.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use cel::common::ast::{EntryExpr, Expr, IdedEntryExpr, IdedExpr, operators};
use cel::parser::PrattParser;
use cel::{Context, Env, ExecutionError, Value};
use serde_json::Value as Json;

const EXAMPLE: &str = "object.status.phase == 'Ready'";

/// Maximum number of operators, brackets and other signs in an expression.
const MAX_PARTS: usize = 200;

/// The functions of every expression: the standard ones, and those for strings that Kubernetes has.
static FUNCTIONS: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut functions = Env::stdlib();
    // Fails only if a function is declared twice.
    functions.add_extension(cel::extensions::strings).ok();
    Arc::new(functions)
});

/// A parsed expression.
pub(super) struct Expression {
    text: String,
    tree: IdedExpr,
}

/// Returns the expression, or a message that names the syntax error.
pub(super) fn parse(text: &str) -> Result<Expression, String> {
    // Each part takes space on the stack, and an overflow would end the process.
    let parts = text.chars().filter(char::is_ascii_punctuation).count();
    if parts > MAX_PARTS {
        return Err(format!(
            "the expression has more than {MAX_PARTS} operators and brackets. Write a simpler \
             one, such as {EXAMPLE}"
        ));
    }
    let parser = PrattParser::new().enable_optional_syntax(true);
    let tree = parser.parse(text).map_err(|errors| {
        let first = errors.errors.first().map(|error| {
            let (line, column) = error.pos;
            format!(" in line {line}, column {column}: {}", error.msg)
        });
        let first = first.unwrap_or_default();
        format!("the expression is invalid{first}. An example is {EXAMPLE}")
    })?;
    let text = text.to_owned();
    Ok(Expression { text, tree })
}

impl Expression {
    /// Returns the result for this object, or a message that says why there is none. The message
    /// quotes no value of the object, because it may be secret.
    pub(super) fn evaluate(&self, object: &Json) -> Result<bool, String> {
        let mut context = Context::with_env(Arc::clone(&FUNCTIONS));
        context.add_variable_from_value("object", value(object));
        match Value::resolve(&self.tree, &context) {
            Ok(Value::Bool(passes)) => Ok(passes),
            Ok(_) => Err(format!(
                "the expression must be true or false. Compare the value, as in {EXAMPLE}"
            )),
            Err(error) => Err(self.explain(error)),
        }
    }

    fn explain(&self, error: ExecutionError) -> String {
        let remedy = "Correct the expression, or wait until the field is set";
        match error {
            ExecutionError::UndeclaredReference(name) => format!(
                "the expression uses {name}, which is unknown here. Fields begin with object, as \
                 in {EXAMPLE}"
            ),
            ExecutionError::NoSuchKey(key)
                if self.names_key(&key) && !has_computed_index(&self.tree) =>
            {
                format!("the object has no field {key}. {remedy}")
            }
            // The key was computed, so it may be a value of the object.
            ExecutionError::NoSuchKey(_) => format!("a computed key does not exist. {remedy}"),
            // This names a function and the types of its arguments.
            ExecutionError::NoSuchOverload(call) => {
                format!("{call}. Convert values with int(), double() or string()")
            }
            _ => format!("the expression has no result for this object. An example is {EXAMPLE}"),
        }
    }

    /// Returns `true` if the expression has this key as an identifier or a string literal.
    fn names_key(&self, key: &str) -> bool {
        let is_separator = |symbol: char| !symbol.is_ascii_alphanumeric() && symbol != '_';
        let identifiers = self.text.split(is_separator);
        let literals = self.text.split(['\'', '"']);
        identifiers.chain(literals).any(|word| word == key)
    }
}

/// Returns `true` if any index in the expression is not a literal. A `NoSuchKey` error does not say
/// which index failed. With a computed index, its key could be a secret value of the object, even
/// if the same word occurs in the expression.
fn has_computed_index(tree: &IdedExpr) -> bool {
    let in_entry = |entry: &IdedEntryExpr| match &entry.expr {
        EntryExpr::StructField(field) => has_computed_index(&field.value),
        EntryExpr::MapEntry(pair) => {
            has_computed_index(&pair.key) || has_computed_index(&pair.value)
        }
    };
    match &tree.expr {
        Expr::Unspecified | Expr::Ident(_) | Expr::Literal(_) => false,
        Expr::Call(call) => {
            let is_index = [operators::INDEX, operators::OPT_INDEX].contains(&&*call.func_name);
            let is_literal = |key: &IdedExpr| matches!(key.expr, Expr::Literal(_));
            (is_index && !call.args.last().is_some_and(is_literal))
                || call.target.as_deref().is_some_and(has_computed_index)
                || call.args.iter().any(has_computed_index)
        }
        Expr::Comprehension(comprehension) => {
            let parts = [
                &comprehension.iter_range,
                &comprehension.accu_init,
                &comprehension.loop_cond,
                &comprehension.loop_step,
                &comprehension.result,
            ];
            parts.into_iter().any(has_computed_index)
        }
        Expr::List(list) => list.elements.iter().any(has_computed_index),
        Expr::Map(map) => map.entries.iter().any(in_entry),
        Expr::Select(select) => has_computed_index(&select.operand),
        Expr::Struct(fields) => fields.entries.iter().any(in_entry),
    }
}

fn value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(*flag),
        // Whole numbers are signed, as they are in an expression. cel would make them unsigned.
        Json::Number(number) => match number.as_i64() {
            Some(whole) => Value::Int(whole),
            None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => items.iter().map(value).collect::<Vec<_>>().into(),
        Json::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name.as_str(), value(field)))
            .collect::<HashMap<_, _>>()
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster() -> Json {
        json!({
            "metadata": {"name": "rook-ceph", "labels": {"tier": "gold"}},
            "spec": {"replicas": 3, "ratio": 0.5},
            "status": {
                "ceph": {"health": "HEALTH_OK"},
                "ready": 2,
                "paused": false,
                "conditions": [
                    {"type": "Ready", "status": "True"},
                    {"type": "Failure", "status": "False"},
                ],
            },
        })
    }

    fn result(text: &str, object: &Json) -> Result<bool, String> {
        parse(text)?.evaluate(object)
    }

    #[test]
    fn expressions_evaluate_to_booleans() {
        for (text, passes) in [
            ("object.status.ceph.health == 'HEALTH_OK'", true),
            ("object.status.ceph.health != \"HEALTH_OK\"", false),
            ("object.status.ready == object.spec.replicas", false),
            ("object.status.ready + 1 == object.spec.replicas", true),
            ("object.status.ready >= 2 && !object.status.paused", true),
            ("object.spec.ratio < 1.0", true),
            (
                "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')",
                true,
            ),
            ("object.status.conditions.all(c, c.status == 'True')", false),
            (
                "object.status.conditions.filter(c, c.status == 'True').size() == 1",
                true,
            ),
            ("has(object.status.error)", false),
            (
                "!has(object.status.error) || object.status.error == ''",
                true,
            ),
            ("object.status.?error.orValue('') == ''", true),
            ("object.metadata.labels['tier'] in ['gold', 'silver']", true),
            ("object.metadata.name.startsWith('rook')", true),
            ("object.metadata.name.matches('^r.+-ceph$')", true),
            (
                "object.status.ceph.health.lowerAscii().split('_')[1] == 'ok'",
                true,
            ),
            (
                "timestamp('2027-01-01T01:00:00Z') - timestamp('2027-01-01T00:00:00Z') \
                 > duration('2h')",
                false,
            ),
        ] {
            assert_eq!(result(text, &cluster()), Ok(passes), "{text}");
        }
    }

    #[test]
    fn errors_include_remedy() {
        for (text, expected) in [
            (
                "object.status.ready = 2",
                ["line 1, column 21", "An example"],
            ),
            ("(object.a == 1", ["expected ')'", "An example"]),
            ("", ["invalid", "An example"]),
            ("status.ready == 2", ["status", "object.status"]),
            ("object.status.reday == 2", ["no field reday", "Correct"]),
            (
                "object.metadata.labels['a.io/b'] == ''",
                ["no field a.io/b", "Correct"],
            ),
            ("object.status.ready", ["true or false", "=="]),
            ("object.status.ready > 'many'", ["(int, string)", "int()"]),
            (
                "object.status.ceph.health.resembles('OK')",
                ["resembles", "object"],
            ),
        ] {
            let message = result(text, &cluster()).unwrap_err();
            for word in expected {
                assert!(message.contains(word), "{text}: {message}");
            }
            assert!(!message.contains("HEALTH_OK"), "{text}: {message}");
        }
    }

    #[test]
    fn errors_never_quote_object_values() {
        let object = json!({"password": "hunter2", "pin": 864_213});
        for template in [
            "{1:1}[V] == 1",
            "{'a':1}[V] == 1",
            "object[string(V)] == 1",
            "{'a':1}[V] == 'hunter2'",
            "[1].all(x, {'a':1}[V] == 'hunter2')",
            "[1][V] == 1",
            "{V:1, V:2}.x == 1",
            "int(V) / 0 == 1",
            "timestamp(V) == 1",
            "duration(string(V)) == 1",
            "V.size(V) == 1",
            "V.a == 1",
            "'a'.matches('(' + string(V))",
            "string(V).substring(99) == ''",
            "V + [V] == 1",
            "V.all(x, x)",
            "V",
        ] {
            for field in ["object.password", "object.pin"] {
                let text = template.replace('V', field);
                let message = result(&text, &object).err().unwrap_or_default();
                let is_leaked = message.contains("hunter2") || message.contains("864213");
                assert!(!is_leaked, "{text}: {message}");
            }
        }
    }

    #[test]
    fn hostile_expressions_do_not_crash() {
        // As long as the CRD allows, which is 1024 bytes.
        let sum = "1+".repeat(511) + "1";
        let fields = "object".to_owned() + &".a".repeat(508);
        let optional = "object".to_owned() + &".?a".repeat(339);
        let calls = "object".to_owned() + &".a()".repeat(254);
        let nested = "(".repeat(511) + "1" + &")".repeat(511);
        let choices = "true?1:".repeat(145) + "1";
        let items = "object".to_owned() + &"[0]".repeat(339);
        let loops = "[1].all(a,".repeat(92) + "1/0==1" + &")".repeat(92);
        for text in [
            sum.as_str(),
            fields.as_str(),
            optional.as_str(),
            calls.as_str(),
            nested.as_str(),
            choices.as_str(),
            items.as_str(),
            loops.as_str(),
            ".",
            "/",
            "1 +",
            "é",
            "'é",
            "`",
            "object.all(x)",
            "has(object)",
            "{",
            "object{a: 1}",
            "1 / 0 == 1",
            "-9223372036854775808 - 1 < 0",
        ] {
            assert!(result(text, &cluster()).is_err(), "{text}");
        }
    }
}
