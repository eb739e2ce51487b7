//! Generates the reference pages from the CRD schemas. They contain the same descriptions as
//! `kubectl explain`, plus defaults and validation rules.

use std::fmt::Write as _;

use anyhow::Context as _;
use serde_json::{Map, Value};

/// The prefix of the description of a field that is only a controller's bookkeeping.
const INTERNAL: &str = "Unstable.";

/// Returns the page of a CRD.
pub(super) fn page(crd: &Value) -> anyhow::Result<String> {
    let version = &crd["spec"]["versions"][0];
    let kind = text(&crd["spec"]["names"]["kind"]);
    let schema = &version["schema"]["openAPIV3Schema"];
    let mut page = format!(
        "<!-- Made by `cargo xtask generate` of the schema of {kind}; edits here are lost. -->\n\
         # {kind}\n\n{}\n\n\
         `apiVersion: {}/{}`, `kind: {kind}`, namespaced.{}\n",
        text(&schema["description"]),
        text(&crd["spec"]["group"]),
        text(&version["name"]),
        short_names(&crd["spec"]["names"]),
    );
    let rules = rules(schema);
    if !rules.is_empty() {
        page.push_str(
            "\nThe API server rejects a manifest that breaks a rule, \
             with one of these messages:\n\n",
        );
        for rule in rules {
            writeln!(page, "- {rule}")?;
        }
    }
    for part in ["spec", "status"] {
        let fields = &schema["properties"][part];
        write!(page, "\n## {part}\n\n{}\n", text(&fields["description"]))?;
        table(&mut page, part, fields).with_context(|| format!("{kind}.{part}"))?;
    }
    page.push_str(COLUMNS_TEXT);
    Ok(page)
}

const COLUMNS_TEXT: &str = "\nTypes: `[]T` is a list of T, and `map of T` is an object with any \
    keys. Other types are those of the Kubernetes API. `kubectl explain` does not describe \
    their fields here, because the CRD would be five times as large.\n";

fn short_names(names: &Value) -> String {
    let short: Vec<String> = names["shortNames"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|name| format!("`{}`", text(name)))
        .collect();
    if short.is_empty() {
        String::new()
    } else {
        format!(" Short: {}.", short.join(", "))
    }
}

/// Writes the table of an object's fields, followed by the tables of the objects in it.
fn table(page: &mut String, path: &str, object: &Value) -> anyhow::Result<()> {
    let fields = object["properties"]
        .as_object()
        .context("the schema has no properties")?;
    let required: Vec<&str> = object["required"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    page.push_str(
        "\n| field | type | default | rules | meaning |\n| --- | --- | --- | --- | --- |\n",
    );
    let mut nested = Vec::new();
    let (internal, public): (Vec<_>, Vec<_>) = fields
        .iter()
        .partition(|(_, field)| text(&field["description"]).starts_with(INTERNAL));
    for (name, field) in public {
        let (kind, inner) = kind(field);
        let default = if inner.is_some() && field["default"].is_object() {
            // The object's own table shows the default of each field.
            "see its fields".to_owned()
        } else if let Some(default) = field.get("default") {
            format!("`{default}`")
        } else if required.contains(&&**name) {
            "required".to_owned()
        } else {
            "-".to_owned()
        };
        let mut sentences = limits(field);
        sentences.extend(rules(field));
        let description_text = if sentences.is_empty() {
            "-".to_owned()
        } else {
            sentences.join("; ")
        };
        writeln!(
            page,
            "| `{name}` | {kind} | {} | {} | {} |",
            cell(&default),
            cell(&description_text),
            cell(text(&field["description"]))
        )?;
        if let Some(inner) = inner {
            nested.push((name, inner));
        }
    }
    if !internal.is_empty() {
        let names: Vec<String> = internal
            .iter()
            .map(|(name, _)| format!("`{name}`"))
            .collect();
        writeln!(
            page,
            "\nInternal fields may change in any version: {}.",
            names.join(", ")
        )?;
    }
    for (name, (suffix, inner)) in nested {
        let path = format!("{path}.{name}{suffix}");
        write!(page, "\n### {path}\n")?;
        table(page, &path, inner)?;
    }
    Ok(())
}

/// Returns the type of a field as text. If the field contains objects with described fields, also
/// returns the suffix of their path and their schema.
fn kind(field: &Value) -> (String, Option<(&'static str, &Value)>) {
    if field["x-kubernetes-int-or-string"] == true {
        return ("integer or string".to_owned(), None);
    }
    if let Some(items) = field.get("items") {
        let (kind, inner) = kind(items);
        return (format!("[]{kind}"), inner.map(|(_, inner)| ("[]", inner)));
    }
    if let Some(values) = field
        .get("additionalProperties")
        .filter(|values| values.is_object())
    {
        let (kind, inner) = kind(values);
        return (
            format!("map of {kind}"),
            inner.map(|(_, inner)| (".*", inner)),
        );
    }
    match field["properties"].as_object() {
        Some(fields) if has_descriptions(fields) => ("object".to_owned(), Some(("", field))),
        Some(_) => ("Kubernetes type".to_owned(), None),
        None if field["format"].is_string() => {
            let format = text(&field["format"]);
            (format!("{} ({format})", text(&field["type"])), None)
        }
        None => (text(&field["type"]).to_owned(), None),
    }
}

/// Returns `true` if the fields of an object have descriptions. The fields of Kubernetes' own types
/// have none.
fn has_descriptions(fields: &Map<String, Value>) -> bool {
    fields
        .values()
        .any(|field| field["description"].is_string())
}

/// Returns the limits that the schema sets for a value.
fn limits(field: &Value) -> Vec<String> {
    let mut limits = Vec::new();
    let inner = field.get("items").unwrap_or(field);
    if let Some(values) = inner["enum"].as_array() {
        let values: Vec<String> = values
            .iter()
            .filter(|value| !value.is_null())
            .map(|value| {
                format!(
                    "`{}`",
                    value
                        .as_str()
                        .map_or_else(|| value.to_string(), str::to_owned)
                )
            })
            .collect();
        limits.push(format!("one of {}", values.join(", ")));
    }
    for (key, label) in [
        ("minimum", "at least"),
        ("maximum", "at most"),
        ("minLength", "characters, at least"),
        ("maxLength", "characters, at most"),
        ("minItems", "items, at least"),
        ("maxItems", "items, at most"),
        ("maxProperties", "entries, at most"),
        ("pattern", "matches"),
    ] {
        if let Some(value) = field.get(key) {
            limits.push(format!("{label} `{}`", format_limit(value)));
        }
    }
    limits
}

/// Formats a limit without a fractional part, because the schema stores all numbers as floats.
fn format_limit(value: &Value) -> String {
    match (value.as_str(), value.as_f64()) {
        (Some(text), _) => text.to_owned(),
        (None, Some(number)) => number.to_string(),
        (None, None) => value.to_string(),
    }
}

/// Returns the messages of the validation rules of this part of the schema. A message is followed
/// by the fields for which the API server reports it, if its rules name any.
fn rules(schema: &Value) -> Vec<String> {
    let rules = schema["x-kubernetes-validations"].as_array();
    rules
        .map_or(&[][..], Vec::as_slice)
        .chunk_by(|one, next| one["message"] == next["message"])
        .map(|rules| {
            let message = text(&rules[0]["message"]);
            let fields: Vec<String> = rules
                .iter()
                .filter_map(|rule| rule["fieldPath"].as_str())
                .map(|path| format!("`{}`", path.trim_start_matches('.')))
                .collect();
            if fields.is_empty() {
                message.to_owned()
            } else {
                format!("{message} ({})", fields.join(", "))
            }
        })
        .filter(|message| !message.is_empty())
        .collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns text for a table cell.
fn cell(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn crd(fields: &Value) -> Value {
        json!({"spec": {
            "group": "example.com", "names": {"kind": "Thing", "shortNames": ["th"]},
            "versions": [{"name": "v1", "schema": {"openAPIV3Schema": {
                "description": "A thing.",
                "properties": {
                    "spec": {
                        "description": "What it is.", "required": ["size"], "properties": fields,
                    },
                    "status": {
                        "description": "How it is.",
                        "properties": {"phase": {"type": "string", "description": "Where."}},
                    },
                },
            }}}],
        }})
    }

    #[test]
    fn row_has_type_default_rules_and_meaning() {
        let page = page(&crd(&json!({
            "size": {"type": "integer", "minimum": 1.0, "description": "How large,\nin units."},
            "mode": {
                "type": "string", "enum": ["a", "b"], "default": "a", "description": "One | other.",
            },
            "when": {
                "type": "string", "description": "When.",
                "x-kubernetes-validations": [{"rule": "x", "message": "write a time"}],
            },
        })))
        .unwrap();
        for line in [
            "| `size` | integer | required | at least `1` | How large, in units. |",
            "| `mode` | string | `\"a\"` | one of `a`, `b` | One \\| other. |",
            "| `when` | string | - | write a time | When. |",
        ] {
            assert!(
                page.lines().any(|found| found == line),
                "{line} is missing in\n{page}"
            );
        }
        assert!(page.contains("Short: `th`."), "{page}");
    }

    #[test]
    fn internal_fields_are_only_named() {
        let timers = json!({"type": "string", "description": "Unstable. Time so far."});
        let page = page(&crd(&json!({"timers": timers}))).unwrap();
        assert!(
            page.contains("any version: `timers`.") && !page.contains("so far"),
            "{page}"
        );
    }

    #[test]
    fn object_default_is_shown_per_field() {
        let force = json!({"type": "boolean", "default": true, "description": "d"});
        let drain = json!({"default": {"force": true}, "properties": {"force": force}});
        let page = page(&crd(&json!({"drain": drain}))).unwrap();
        assert!(
            page.contains("| `drain` | object | see its fields |"),
            "{page}"
        );
        assert!(page.contains("| `force` | boolean | `true` |"), "{page}");
    }

    #[test]
    fn only_own_types_get_tables() {
        let page = page(&crd(&json!({
            "steps": {
                "type": "array", "description": "d",
                "items": {"properties": {"name": {"type": "string", "description": "Its name."}}},
            },
            "pod": {
                "type": "object", "description": "d", "properties": {"image": {"type": "string"}},
            },
        })))
        .unwrap();
        assert!(page.contains("| `steps` | []object |"), "{page}");
        assert!(page.contains("\n### spec.steps[]\n"), "{page}");
        assert!(page.contains("| `pod` | Kubernetes type |"), "{page}");
        assert!(!page.contains("`image`"), "{page}");
    }
}
