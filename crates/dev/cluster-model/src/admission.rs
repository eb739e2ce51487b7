//! Defaulting and validation of operations, from the CRDs that users install.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use api_types::nodeconfig::NodeConfigSpec;
use api_types::{NodeOpSpec, NodeOpUpgradeSpec};
use cel::common::ast::IdedExpr;
use cel::parser::PrattParser;
use cel::{Context, Env};
use serde_json::{Value, json};

use crate::store::{Kind, items, text};

/// A CEL rule on a whole object or on its spec. The model ignores rules on single fields, because
/// they only check formats.
struct Rule {
    kind: String,
    /// JSON pointer to `self`.
    scope: &'static str,
    expression: IdedExpr,
    message: String,
}

static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    let mut rules = Vec::new();
    for crd in api_types::crds::described() {
        if crd.spec.group != "operator.kairos.io" {
            continue;
        }
        let root = &json!(crd.spec.versions[0].schema)["openAPIV3Schema"];
        for (scope, schema) in [("", root), ("/spec", &root["properties"]["spec"])] {
            let validations = items(&schema["x-kubernetes-validations"])
                .iter()
                .filter(|rule| rule["optionalOldSelf"] != true);
            for rule in validations {
                let parser = PrattParser::new().enable_optional_syntax(true);
                rules.push(Rule {
                    kind: crd.spec.names.kind.clone(),
                    scope,
                    expression: parser.parse(text(&rule["rule"])).unwrap(),
                    message: text(&rule["message"]).to_owned(),
                });
            }
        }
    }
    rules
});

static FUNCTIONS: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

/// Fills in the defaults of the spec.
pub(crate) fn apply_defaults(kind: Kind, object: &mut Value) {
    let spec = object["spec"].take();
    object["spec"] = if kind == Kind::NodeOp {
        json!(serde_json::from_value::<NodeOpSpec>(spec).unwrap())
    } else if kind == Kind::NodeConfig {
        json!(serde_json::from_value::<NodeConfigSpec>(spec).unwrap())
    } else {
        json!(serde_json::from_value::<NodeOpUpgradeSpec>(spec).unwrap())
    };
}

/// Fails with the API server's message if a CEL rule rejects this edit.
pub(crate) fn validate_edit(before: &Value, after: &Value) -> Result<(), String> {
    for rule in RULES.iter().filter(|rule| after["kind"] == rule.kind) {
        let mut context = Context::with_env(Arc::clone(&FUNCTIONS));
        for (name, object) in [("self", after), ("oldSelf", before)] {
            context.add_variable_from_value(name, to_cel(object.pointer(rule.scope).unwrap()));
        }
        if cel::Value::resolve(&rule.expression, &context).unwrap() != cel::Value::Bool(true) {
            return Err(rule.message.clone());
        }
    }
    Ok(())
}

fn to_cel(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(flag) => cel::Value::Bool(*flag),
        Value::Number(number) => cel::Value::Int(number.as_i64().unwrap()),
        Value::String(text) => text.as_str().into(),
        Value::Array(items) => items.iter().map(to_cel).collect::<Vec<_>>().into(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (&**name, to_cel(field)))
            .collect::<HashMap<_, _>>()
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crd_transition_rules_validate_edits() {
        let mut before = json!({"kind": "NodeOp", "spec": {"command": ["true"]}});
        apply_defaults(Kind::NodeOp, &mut before);
        let accepts = |before: &Value, spec: Value| {
            let mut after = before.clone();
            fake_apiserver::merge(&mut after["spec"], &spec);
            validate_edit(before, &after).is_ok()
        };
        assert!(accepts(&before, json!({"command": ["false"]})));
        before["status"] = json!({"startTime": "2027-01-15T08:00:00Z"});
        assert!(!accepts(&before, json!({"command": ["false"]})));
        assert!(accepts(&before, json!({"paused": true})));
        assert!(!accepts(
            &before,
            json!({"stopOnFailure": true, "maxFailures": 1})
        ));
    }
}
