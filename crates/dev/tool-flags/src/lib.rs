//! Checks a call of a tool against the table of flags in `tool-flags.yaml`. Stand-ins use it too,
//! to reject calls that the real tools would misread silently.

#![allow(
    clippy::missing_errors_doc,
    reason = "only tests call this, and they print the error"
)]

use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde::Deserialize;

/// The table, as YAML.
pub const TABLE: &str = include_str!("../tool-flags.yaml");

#[derive(Debug, Deserialize)]
struct Tool {
    flags_end_at_first_positional: bool,
    /// Flags before the subcommand. A star in the name of a flag stands for any word.
    global: BTreeMap<String, Value>,
    /// Flags that are required if there is no subcommand.
    #[serde(default)]
    required: Vec<String>,
    /// Allowed numbers of positional arguments.
    positional: Vec<usize>,
    #[serde(default)]
    set: BTreeMap<String, Value>,
    commands: BTreeMap<String, Command>,
}

#[derive(Debug, Deserialize)]
struct Command {
    flags: BTreeMap<String, Value>,
    #[serde(default)]
    required: Vec<String>,
    /// Two groups of flags that exclude each other.
    exclusive: Option<(Vec<String>, Vec<String>)>,
    positional: Vec<usize>,
    /// Index of the positional argument that is an image source.
    source: Option<usize>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Value {
    /// One of text, count, bool, version, source and set. A bool needs no value.
    Kind(String),
    /// The only allowed values.
    OneOf(Vec<String>),
}

/// A call that matches the table.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The subcommand, if there is one.
    pub command: Option<String>,
    /// Flags and their values, in order. A switch has an empty value.
    pub flags: Vec<(String, String)>,
    /// Positional arguments.
    pub positional: Vec<String>,
}

/// Parses a call, or returns the error in it.
pub fn check(argv: &[String]) -> Result<Checked, String> {
    static TOOLS: OnceLock<Result<BTreeMap<String, Tool>, String>> = OnceLock::new();
    let tools = TOOLS
        .get_or_init(|| {
            serde_saphyr::from_str(TABLE).map_err(|error| format!("the table of flags: {error}"))
        })
        .as_ref()?;
    let (program, arguments) = argv.split_first().ok_or("no program")?;
    let name = program.rsplit('/').next().unwrap_or_default();
    let tool = tools
        .get(name)
        .ok_or_else(|| format!("{name} is not in the table"))?;
    let mut call = Checked::default();
    let mut rest = flags(arguments, &tool.global, tool, &mut call.flags)?;
    let mut positional = &tool.positional;
    let mut required = &tool.required;
    let mut source = None;
    let mut exclusive = None;
    if let Some((command, after)) = rest.split_first()
        && let Some(found) = tool.commands.get(command)
    {
        call.command = Some(command.clone());
        rest = flags(after, &found.flags, tool, &mut call.flags)?;
        positional = &found.positional;
        required = &found.required;
        source = found.source;
        exclusive = found.exclusive.as_ref();
    }
    if let Some(flag) = rest.iter().find(|word| word.starts_with('-'))
        && tool.flags_end_at_first_positional
    {
        return Err(format!(
            "{flag} follows a positional argument, so it is silently dropped"
        ));
    }
    if !positional.contains(&rest.len()) {
        return Err(format!(
            "{} positional arguments, not {positional:?}: {rest:?}",
            rest.len()
        ));
    }
    if let Some(word) = source.and_then(|index| rest.get(index)) {
        check_source(word)?;
    }
    let has = |name: &String| call.flags.iter().any(|(flag, _)| flag == name);
    if let Some(missing) = required.iter().find(|name| !has(name)) {
        return Err(format!("{missing} is missing"));
    }
    if let Some((one, other)) = exclusive
        && one.iter().any(has)
        && other.iter().any(has)
    {
        return Err(format!("{one:?} and {other:?} exclude each other"));
    }
    call.positional = rest.to_vec();
    Ok(call)
}

/// Removes the flags at the beginning. Returns the other arguments.
fn flags<'a>(
    mut args: &'a [String],
    known: &BTreeMap<String, Value>,
    tool: &Tool,
    found: &mut Vec<(String, String)>,
) -> Result<&'a [String], String> {
    while let Some((word, after)) = args.split_first() {
        if !word.starts_with('-') {
            break;
        }
        let (flag, inline) = match word.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (word.as_str(), None),
        };
        let kind = find(known, flag).ok_or_else(|| format!("{flag} is not a flag here"))?;
        args = after;
        let value = match (kind, inline) {
            (Value::Kind(kind), inline) if kind == "bool" => inline.unwrap_or_default().to_owned(),
            (_, Some(value)) => value.to_owned(),
            (_, None) => {
                let (value, after) = after
                    .split_first()
                    .ok_or_else(|| format!("{flag} has no value"))?;
                args = after;
                value.clone()
            }
        };
        check_value(flag, &value, kind, tool)?;
        found.push((flag.to_owned(), value));
    }
    Ok(args)
}

/// Returns the kind of a flag. A star in the table stands for any name.
fn find<'a>(known: &'a BTreeMap<String, Value>, flag: &str) -> Option<&'a Value> {
    let matches = |pattern: &str| {
        let named = |(before, after)| flag.strip_prefix(before)?.strip_suffix(after);
        pattern
            .split_once('*')
            .and_then(named)
            .is_some_and(|name| !name.is_empty())
    };
    let patterns = known.iter().find(|(pattern, _)| matches(pattern));
    known.get(flag).or(patterns.map(|(_, kind)| kind))
}

fn check_value(flag: &str, value: &str, kind: &Value, tool: &Tool) -> Result<(), String> {
    let reject = |what: &str| Err(format!("{flag} has the value {value:?}, which is {what}"));
    match kind {
        Value::OneOf(allowed) if allowed.iter().any(|word| word == value) => Ok(()),
        Value::OneOf(allowed) => reject(&format!("none of {allowed:?}")),
        Value::Kind(kind) => match kind.as_str() {
            "bool" if ["", "true", "false"].contains(&value) => Ok(()),
            "bool" => reject("neither true nor false"),
            "count" if value.parse::<u32>().is_ok() => Ok(()),
            "count" => reject("not a whole number"),
            "version" if is_version(value) => Ok(()),
            "version" => reject("not a semantic version"),
            "source" => check_source(value),
            "set" => {
                let (key, value) = value
                    .split_once('=')
                    .ok_or_else(|| format!("{flag} {value:?} is not key=value"))?;
                let kind = tool
                    .set
                    .get(key)
                    .ok_or_else(|| format!("{flag} has no key {key}"))?;
                check_value(key, value, kind, tool)
            }
            _ if value.is_empty() => reject("empty"),
            _ if value.starts_with('-') && value != "-" => reject("a flag: a value is missing"),
            _ => Ok(()),
        },
    }
}

fn check_source(word: &str) -> Result<(), String> {
    let plain = |rest: &str| !rest.is_empty() && !rest.contains(char::is_whitespace);
    let is_valid = match word.split_once(':') {
        Some(("dir" | "ocifile" | "file", path)) => path.starts_with('/') && plain(path),
        Some(("docker" | "oci", image)) => plain(image),
        _ => plain(word) && !word.starts_with('/'),
    };
    if is_valid {
        Ok(())
    } else {
        Err(format!("{word:?} is not an image source"))
    }
}

/// Returns `true` if kairos-init accepts the version: `[v]N[.N[.N]][-WORDS][+WORDS]`.
fn is_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (text, build) = text.split_once('+').unwrap_or((text, "none"));
    let (numbers, pre_release) = text.split_once('-').unwrap_or((text, "none"));
    let is_number = |part: &str| {
        let number = part.parse::<u32>();
        number.is_ok_and(|number| number < 1_000_000_000 && number.to_string() == part)
    };
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .chars()
                .all(|sign| sign.is_ascii_alphanumeric() || sign == '-')
    };
    numbers.split('.').count() <= 3
        && numbers.split('.').all(is_number)
        && pre_release.split('.').chain(build.split('.')).all(is_word)
}
