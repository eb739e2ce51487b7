//! Finds user input in a built object, where it must remain a plain value.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

/// Returns a string for this field with characters that a shell, a flag parser, a path, a template
/// or the kubelet could interpret.
pub fn hostile(field: &str) -> String {
    format!("--{field}=/../../etc '\"\n`reboot` $(HOST_DIR) ${{IFS}};#")
}

/// Returns a line for each field of `object` that contains the [`hostile`] text of one of `fields`:
/// `PATH is FIELD` if the text is the whole value, else the path with the whole value.
pub fn places(object: &impl Serialize, fields: &[&str]) -> String {
    let texts: BTreeMap<String, &str> = fields
        .iter()
        .map(|field| (hostile(field), *field))
        .collect();
    let mut found = Vec::new();
    visit(
        &serde_json::to_value(object).unwrap(),
        "",
        &texts,
        &mut found,
    );
    found.join("\n")
}

fn visit(value: &Value, path: &str, texts: &BTreeMap<String, &str>, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                compare(key, &format!("a key of {path}"), texts, found);
                visit(value, &format!("{path}.{key}"), texts, found);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                visit(item, &format!("{path}[{index}]"), texts, found);
            }
        }
        Value::String(text) => compare(text, path, texts, found),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn compare(text: &str, path: &str, texts: &BTreeMap<String, &str>, found: &mut Vec<String>) {
    if let Some(field) = texts.get(text) {
        found.push(format!("{path} is {field}"));
    } else if texts
        .values()
        .any(|field| text.contains(&format!("--{field}=/..")))
    {
        found.push(format!("{path} holds {text:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_values_substrings_and_keys() {
        let a = hostile("a");
        let b = hostile("b");
        let object =
            serde_json::json!({"x": [1, a], "y": {"z": format!("sh -c {b}"), b.clone(): "plain"}});
        let found = places(&object, &["a", "b"]);
        let lines: Vec<&str> = found.lines().collect();
        assert_eq!(lines[0], ".x[1] is a");
        assert_eq!(lines[1], "a key of .y is b");
        assert!(lines[2].starts_with(".y.z holds \"sh -c --b="), "{found}");
        assert_eq!(lines.len(), 3, "{found}");
    }
}
