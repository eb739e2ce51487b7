//! Renders a template file with values from a YAML file, for the subcommand `render`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use crate::worker::prepare::template;

/// Renders the template in the file `dockerfile` with the values in the YAML file `values`, and
/// prints the result.
///
/// # Errors
///
/// Fails if a file cannot be read, if the values are invalid, or if the template cannot be parsed
/// or rendered.
pub fn print_file(dockerfile: &Path, values: Option<&Path>) -> anyhow::Result<()> {
    let values = values.map(read_values).transpose()?.unwrap_or_default();
    let source = read_text(dockerfile)?.replace("\r\n", "\n");
    let rendered = template::render(&source, &values)?;
    print!("{}", rendered.text);
    for warning in rendered.warnings("the file of --values") {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

/// Reads a file that would fit into a Secret.
fn read_text(path: &Path) -> anyhow::Result<String> {
    let read = || {
        let mut bytes = Vec::new();
        let limit = template::MAX_INPUT_BYTES;
        File::open(path)?
            .take(limit as u64 + 1)
            .read_to_end(&mut bytes)?;
        ensure!(bytes.len() <= limit, "it is larger than {limit} bytes");
        Ok(api_types::text::decode(&bytes)?)
    };
    read().with_context(|| format!("failed to read {}", path.display()))
}

fn read_values(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let file = path.display();
    let text = read_text(path)?;
    let values: Option<BTreeMap<String, Value>> =
        serde_saphyr::from_str(&text).with_context(|| {
            format!(
                "failed to read values from {file}: write a map of strings, such as `Version: \
                 \"1.0\"`"
            )
        })?;
    let mut strings = BTreeMap::new();
    for (key, value) in values.unwrap_or_default() {
        let Value::String(text) = value else {
            let kind = kind(&value);
            bail!("value of {key:?} in {file} is {kind}, not a string; put it in quotes");
        };
        strings.insert(key, text);
    }
    Ok(strings)
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "empty",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "a map",
    }
}
