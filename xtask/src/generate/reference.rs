//! Generates the tables of fields at the end of each kind's reference page. They contain the same
//! descriptions as `kubectl explain`, plus defaults and limits. The part of a page above [`MARKER`]
//! is written by hand.
//!
//! Each field is described once. A NodeOp shares many fields with an upgrade, so its page only
//! names those, and a type that several fields use has its table at the first of them. A flat field
//! of an OSArtifact is only named if `artifacts` has a field of the same name.

use std::fmt::Write as _;
use std::fs;

use anyhow::Context as _;
use serde_json::{Map, Value};

use super::output::Generated;
use crate::workspace::Workspace;

const DIRECTORY: &str = "docs/reference";
/// The line after which a page is generated.
const MARKER: &str = "<!-- `cargo xtask generate` writes the rest of this page from the CRD. -->\n";
/// The description prefix that marks a field as only a controller's bookkeeping.
pub(super) const INTERNAL: &str = "Unstable.";
/// The kind whose page describes the fields that it shares with another kind of its API group.
const MAIN_KIND: &str = "NodeOpUpgrade";
/// A longer list of values is left out. The reasons of a node have a page of their own.
const MAX_ENUM_VALUES: usize = 16;
const COLUMNS: [&str; 5] = ["field", "type", "default", "limits", "meaning"];

/// Returns the reference pages, with their handwritten parts unchanged.
pub(super) fn pages(workspace: &Workspace, crds: &[Value]) -> anyhow::Result<Vec<Generated>> {
    let main = crds.iter().find(|crd| kind_name(crd) == MAIN_KIND);
    let mut pages = Vec::new();
    for crd in crds {
        let path = format!("{DIRECTORY}/{}", file_name(crd));
        let page = fs::read_to_string(workspace.root.join(&path))
            .with_context(|| format!("failed to read {path}"))?;
        let (handwritten, _) = page
            .split_once(MARKER)
            .with_context(|| format!("{path} has lost this line: {MARKER}"))?;
        let shared =
            main.filter(|main| *main != crd && main["spec"]["group"] == crd["spec"]["group"]);
        let content = format!("{handwritten}{MARKER}{}", fields(crd, shared)?);
        pages.push(Generated { path, content });
    }
    Ok(pages)
}

pub(super) fn kind_name(crd: &Value) -> &str {
    text(&crd["spec"]["names"]["kind"])
}

fn file_name(crd: &Value) -> String {
    format!("{}.md", kind_name(crd).to_lowercase())
}

pub(super) fn parts(crd: &Value) -> &Value {
    &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
}

/// Returns the sections about the fields of a CRD, without those that `shared` has too.
fn fields(crd: &Value, shared: Option<&Value>) -> anyhow::Result<String> {
    let mut tables = Tables::default();
    if let Some(shared) = shared {
        // Only the links to the other page's tables are needed.
        tables.file = file_name(shared);
        for part in ["spec", "status"] {
            tables.write(part, &parts(shared)[part], None)?;
        }
        tables.file.clear();
        tables.text.clear();
    }
    for part in ["spec", "status"] {
        let object = &parts(crd)[part];
        write!(
            tables.text,
            "\n## {part}\n\n{}\n",
            text(&object["description"])
        )?;
        tables
            .write(part, object, shared)
            .with_context(|| format!("{}.{part}", kind_name(crd)))?;
    }
    Ok(format!(
        "{}\nA Kubernetes type has the same fields as in the Kubernetes API.{}\n",
        tables.text,
        short_names(&crd["spec"]["names"])
    ))
}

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
        format!(" kubectl also knows this kind as {}.", short.join(", "))
    }
}

/// The tables of a page.
#[derive(Default)]
struct Tables<'a> {
    text: String,
    /// The file to which links to new tables lead. Empty for links within the page.
    file: String,
    /// The fields of each type that has a table, and the link to that table.
    known: Vec<(&'a Value, String)>,
}

impl<'a> Tables<'a> {
    /// Writes the table of an object's fields, followed by the tables of the objects in it. Fields
    /// that the CRD `shared` has at the same path are only named.
    fn write(
        &mut self,
        path: &str,
        object: &'a Value,
        shared: Option<&Value>,
    ) -> anyhow::Result<()> {
        let fields = object["properties"]
            .as_object()
            .context("the schema has no properties")?;
        let mut rows = Vec::new();
        let mut nested = Vec::new();
        let mut internal = Vec::new();
        let mut common = Vec::new();
        let mut flat = Vec::new();
        for (name, field) in fields {
            if text(&field["description"]).starts_with(INTERNAL) {
                internal.push(format!("`{name}`"));
                continue;
            }
            if shared.is_some_and(|shared| parts(shared)[path]["properties"][name] == *field) {
                common.push(format!("`{name}`"));
                continue;
            }
            if text(&field["description"]).ends_with(&format!("Flat form of artifacts.{name}.")) {
                flat.push(format!("`{name}`"));
                continue;
            }
            let (mut kind, inner) = kind(field);
            if let Some((suffix, inner)) = inner {
                let path = format!("{path}.{name}{suffix}");
                let link = self.link(inner).unwrap_or_else(|| {
                    let link = format!("{}#{}", self.file, anchor(&path));
                    self.known.push((&inner["properties"], link.clone()));
                    nested.push((path, inner));
                    link
                });
                kind = kind.replace("object", &format!("[object]({link})"));
            }
            let limits = limits(field).join("; ");
            let meaning = text(&field["description"]).to_owned();
            rows.push([
                format!("`{name}`"),
                kind,
                default(object, name),
                limits,
                meaning,
            ]);
        }
        self.text.push_str(&table(&rows));
        if let Some(shared) = shared
            && !common.is_empty()
        {
            writeln!(
                self.text,
                "\nThese fields are the same as in [a {}]({}#{path}): {}.",
                kind_name(shared),
                file_name(shared),
                common.join(", ")
            )?;
        }
        if !flat.is_empty() {
            writeln!(
                self.text,
                "\nThese fields are the flat form of those in [artifacts](#specartifacts): {}.",
                flat.join(", ")
            )?;
        }
        if !internal.is_empty() {
            writeln!(
                self.text,
                "\nThese fields are internal, and may change in any version: {}.",
                internal.join(", ")
            )?;
        }
        for (path, inner) in nested {
            write!(self.text, "\n### {path}\n")?;
            self.write(&path, inner, None)?;
        }
        Ok(())
    }

    /// Returns the link to the table of an object with the same fields, if there is one.
    fn link(&self, object: &Value) -> Option<String> {
        self.known
            .iter()
            .find(|(fields, _)| **fields == object["properties"])
            .map(|(_, link)| link.clone())
    }
}

/// Returns the anchor of the heading with this path.
fn anchor(path: &str) -> String {
    path.to_lowercase().replace(['.', '[', ']', '*'], "")
}

/// Returns what applies if a field of an object is not set.
fn default(object: &Value, name: &str) -> String {
    let field = &object["properties"][name];
    let required = object["required"].as_array();
    match field.get("default") {
        // The object's own table shows the default of each field.
        Some(default) if default.is_object() && kind(field).1.is_some() => {
            "see its fields".to_owned()
        }
        Some(default) => format!("`{default}`"),
        None if required.is_some_and(|names| names.contains(&name.into())) => "required".to_owned(),
        None => String::new(),
    }
}

/// Returns a Markdown table without the columns that are empty.
fn table(rows: &[[String; COLUMNS.len()]]) -> String {
    let used: Vec<usize> = (0..COLUMNS.len())
        .filter(|&column| rows.iter().any(|row| !row[column].is_empty()))
        .collect();
    let head = [
        COLUMNS.map(str::to_owned),
        COLUMNS.map(|_| "---".to_owned()),
    ];
    let mut table = String::from("\n");
    for row in head.iter().chain(rows) {
        let cells: Vec<String> = used.iter().map(|&column| cell(&row[column])).collect();
        table.extend(["| ", &cells.join(" | "), " |\n"]);
    }
    table
}

/// Returns the type of a field as text. If the field contains objects with described fields, also
/// returns the suffix of their path and their schema.
fn kind(field: &Value) -> (String, Option<(&'static str, &Value)>) {
    if field["x-kubernetes-int-or-string"] == true {
        return ("integer or string".to_owned(), None);
    }
    if let Some(items) = field.get("items") {
        let (kind, inner) = kind(items);
        return (
            format!("list of {kind}"),
            inner.map(|(_, inner)| ("[]", inner)),
        );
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
    if let Some(values) = inner["enum"].as_array()
        && values.len() <= MAX_ENUM_VALUES
    {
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
    for (key, prefix, unit) in [
        ("minimum", "at least", ""),
        ("maximum", "at most", ""),
        ("minLength", "at least", " characters"),
        ("maxLength", "at most", " characters"),
        ("minItems", "at least", " items"),
        ("maxItems", "at most", " items"),
        ("maxProperties", "at most", " entries"),
        ("pattern", "matches", ""),
    ] {
        if let Some(value) = field.get(key) {
            limits.push(format!("{prefix} `{}`{unit}", format_limit(value)));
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

    fn page(crd: &Value) -> anyhow::Result<String> {
        fields(crd, None)
    }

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
    fn row_has_limits_but_no_error_message() {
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
            "| `when` | string |  |  | When. |",
        ] {
            assert!(
                page.lines().any(|found| found == line),
                "{line} is missing in\n{page}"
            );
        }
        assert!(page.contains("this kind as `th`."), "{page}");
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
    fn flat_field_with_same_name_is_only_named() {
        let flat = |of: &str| json!({"description": format!("Builds. Flat form of {of}.")});
        let fields = json!({"iso": flat("artifacts.iso"), "imageName": flat("image.ref")});
        let page = page(&crd(&fields)).unwrap();
        assert!(page.contains("(#specartifacts): `iso`."), "{page}");
        assert!(page.contains("| `imageName` |"), "{page}");
        assert!(!page.contains("| `iso` |"), "{page}");
    }

    #[test]
    fn object_default_is_shown_per_field() {
        let force = json!({"type": "boolean", "default": true, "description": "d"});
        let drain = json!({"default": {"force": true}, "properties": {"force": force}});
        let page = page(&crd(&json!({"drain": drain}))).unwrap();
        assert!(
            page.contains("| `drain` | [object](#specdrain) | see its fields |"),
            "{page}"
        );
        assert!(page.contains("| `force` | boolean | `true` |"), "{page}");
    }

    #[test]
    fn shared_fields_and_types_are_described_once() {
        let secret = |description: &str| {
            let name = json!({"type": "string", "description": "The name of the Secret."});
            json!({"description": description, "properties": {"name": name}})
        };
        let paused = json!({"type": "boolean", "description": "Stops it."});
        let main = crd(&json!({"paused": paused, "pull": secret("a"), "push": secret("b")}));
        let own = page(&main).unwrap();
        assert_eq!(own.matches("The name of the Secret.").count(), 1, "{own}");
        assert!(own.contains("| `push` | [object](#specpull) |"), "{own}");

        let other = crd(&json!({"paused": paused, "login": secret("c")}));
        let other = fields(&other, Some(&main)).unwrap();
        assert!(other.contains("(thing.md#spec): `paused`."), "{other}");
        assert!(other.contains("[object](thing.md#specpull)"), "{other}");
        assert!(
            !other.contains("Stops it.") && !other.contains("Secret"),
            "{other}"
        );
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
        assert!(
            page.contains("| `steps` | list of [object](#specsteps) |"),
            "{page}"
        );
        assert!(page.contains("\n### spec.steps[]\n"), "{page}");
        assert!(page.contains("| `pod` | Kubernetes type |"), "{page}");
        assert!(!page.contains("`image`"), "{page}");
    }
}
