//! Asks the node's own kairos-agent whether yip would read all of a cloud config.
//!
//! yip discards all of `stages` after one wrong type, and ignores unknown keys, both without an
//! error. A copy of its schema would drift from each node's version. So the agent gets files for a
//! stage that does not exist, which makes it parse them and run nothing:
//!
//! - For the types, it gets the file. Without the header, yip also reports the errors in `stages`.
//! - For the keys, it gets one line for each key, with a value that fits no type. A line without
//!   an error has an unknown key.
//!
//! The agent's output quotes the file, so only line numbers leave this module. `--strict` keeps
//! those quotes out of the journal, and out of the agent's own log, which every user can read.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kairos_host::cloud_config::{self, HEADER, Mistake, MistakeKind};
use kairos_host::commands::Commands;
use serde_json::Value;

/// Neither a text, a number or a map, nor a list of those.
const IMPOSSIBLE: &str = "[[]]";
/// yip has no longer key, and none that is nested more deeply.
const MAX_KEY_LENGTH: usize = 40;
const MAX_PATH_LENGTH: usize = 10;

/// The warning for [`Checked::Skipped`].
pub(crate) const SKIPPED: &str = "The types and keys of the cloud config were not checked, because \
    the node's kairos-agent did not tell a good file from a bad one.";

/// Which unknown keys are mistakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope<'a> {
    /// Those below a key that yip knows, because other programs read keys such as `k3s`. A key that
    /// had its value in the text `before` does not keep the edit from having an effect.
    Steps { before: &'a str },
    /// All of them.
    WholeFile,
}

/// The result for a file without a known mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checked {
    Passed,
    /// Only the syntax was checked, because the agent's answers are of no use.
    Skipped,
}

/// Returns the first mistake of a file with this text. `commands` are those of the node, and
/// their timeout applies to each of at most six calls.
pub(crate) fn check(commands: &Commands, text: &str, scope: Scope<'_>) -> Result<Checked, Mistake> {
    let config = cloud_config::parse(text)?;
    let Some(agent) = Agent::test(commands) else {
        return Ok(Checked::Skipped);
    };
    let has_header = cloud_config::has_yip_header(text);
    let mut errors = agent.errors(&cloud_config::without_header(text));
    if has_header {
        errors.extend(agent.errors(text));
    }
    if let Some(error) = errors.first() {
        let line = match *error {
            Error::Line(line) => line,
            Error::Permissions => cloud_config::line_of(text, &bad_permissions(&config)),
        };
        let kind = MistakeKind::RejectedValue;
        return Err(Mistake { line, kind });
    }

    let config = match scope {
        Scope::Steps { before } => {
            let before = cloud_config::parse(before).unwrap_or_default();
            let mut old = Entries::new();
            collect_entries(&before, &[], &mut old);
            edited(&config, &[], &old)
        }
        Scope::WholeFile => config,
    };
    let cloud_init = has_header.then(|| Questions::about_cloud_init(&config));
    for questions in cloud_init
        .into_iter()
        .chain([Questions::about_stages(&config)])
    {
        let Some(unknown) = questions.unknown_keys(&agent.errors(&questions.text)) else {
            return Ok(Checked::Skipped);
        };
        let mistake = unknown
            .iter()
            .find(|path| scope == Scope::WholeFile || !unknown.contains(&path[..1]));
        if let Some(path) = mistake {
            let line = cloud_config::line_of(text, path);
            let kind = MistakeKind::UnknownKey;
            return Err(Mistake { line, kind });
        }
    }
    Ok(Checked::Passed)
}

/// The entries of all maps, each with the keys that lead to it. An edit may move the items of a
/// list, so their indexes do not count.
type Entries<'a> = HashSet<(Vec<&'a str>, &'a Value)>;

fn collect_entries<'a>(value: &'a Value, keys: &[&'a str], all: &mut Entries<'a>) {
    for item in value.as_array().into_iter().flatten() {
        collect_entries(item, keys, all);
    }
    for (key, value) in value.as_object().into_iter().flatten() {
        let keys = [keys, &[key]].concat();
        collect_entries(value, &keys, all);
        all.insert((keys, value));
    }
}

/// Returns `new`, to which `keys` lead, without the `old` entries. Items keep their indexes.
fn edited(new: &Value, keys: &[&str], old: &Entries<'_>) -> Value {
    match new {
        Value::Array(items) => items.iter().map(|item| edited(item, keys, old)).collect(),
        Value::Object(entries) => entries
            .iter()
            .filter_map(|(key, value)| {
                let entry = ([keys, &[key]].concat(), value);
                (!old.contains(&entry)).then(|| (key, edited(value, &entry.0, old)))
            })
            .collect(),
        _ => new.clone(),
    }
}

/// Returns the path of the first `permissions` in `write_files` that is not an octal number.
fn bad_permissions(config: &Value) -> Vec<String> {
    let is_bad = |file: &Value| {
        let text = file["permissions"].as_str();
        text.is_some_and(|text| u32::from_str_radix(text, 8).is_err())
    };
    let files = config["write_files"].as_array();
    let mut path = vec!["write_files".to_owned()];
    if let Some(index) = files.and_then(|files| files.iter().position(is_bad)) {
        path.extend([index.to_string(), "permissions".to_owned()]);
    }
    path
}

/// An error in the agent's output.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Error {
    Line(usize),
    /// yip converts the permissions of `write_files` later, and then names no line.
    Permissions,
}

impl Error {
    fn parse(line: &str) -> Option<Self> {
        let line = line.trim_start_matches([' ', '\t', '*']);
        if line.starts_with("converting permission") {
            return Some(Self::Permissions);
        }
        let number = line.trim_start_matches("yaml: ").strip_prefix("line ")?;
        Some(Self::Line(number.split_once(':')?.0.parse().ok()?))
    }
}

/// A kairos-agent that has told a good file from a bad one.
struct Agent {
    commands: Commands,
    /// How often each error appears for a good file. The agent also parses the node's own files,
    /// and a broken one must not keep the node from its repair.
    others: BTreeMap<Error, usize>,
}

impl Agent {
    fn test(commands: &Commands) -> Option<Self> {
        let mut agent = Self {
            commands: commands.clone(),
            others: BTreeMap::new(),
        };
        agent.others = agent.ask("name: good\n");
        let errors = agent.errors(&format!("unknown: {IMPOSSIBLE}\nname: {IMPOSSIBLE}\n"));
        (errors == [Error::Line(2)].into()).then_some(agent)
    }

    /// Returns the errors that a file with this text adds.
    fn errors(&self, text: &str) -> BTreeSet<Error> {
        self.ask(text)
            .into_iter()
            .filter(|(error, count)| self.others.get(error).is_none_or(|others| count > others))
            .map(|(error, _)| error)
            .collect()
    }

    fn ask(&self, text: &str) -> BTreeMap<Error, usize> {
        let Ok(commands) = self.commands.with_input(text.as_bytes()) else {
            return BTreeMap::new();
        };
        let output = commands.probe(
            "kairos-agent",
            &[
                &"run-stage",
                &"--strict",
                &"--cloud-init-paths",
                &"/dev/stdin",
                &"no-such-stage",
            ],
        );
        let mut counts = BTreeMap::new();
        for line in output.stdout.lines().chain(output.stderr.lines()) {
            if let Some(error) = Error::parse(line) {
                *counts.entry(error).or_default() += 1;
            }
        }
        counts
    }
}

/// A file that asks in each line whether yip knows one key. Pure.
struct Questions {
    text: String,
    /// For each line from the third, the path of its key in the cloud config, if it has one.
    paths: Vec<Option<Vec<String>>>,
}

impl Questions {
    /// The second line has a key that yip is sure to know, which shows that the agent has answered.
    fn new(first_line: &str, known_key: &str) -> Self {
        Self {
            text: format!("{first_line}\n{known_key}: {IMPOSSIBLE}\n"),
            paths: Vec::new(),
        }
    }

    fn about_stages(config: &Value) -> Self {
        let mut questions = Self::new("#", "name");
        questions.push("stages:", None);
        questions.push(" any:", None);
        let mut asked = BTreeSet::new();
        for (stage, steps) in config["stages"].as_object().into_iter().flatten() {
            questions.add_items(steps, &["stages".to_owned(), stage.clone()], &mut asked);
        }
        questions
    }

    fn about_cloud_init(config: &Value) -> Self {
        let mut questions = Self::new(HEADER, "hostname");
        for (index, (key, value)) in config.as_object().into_iter().flatten().enumerate() {
            if matches!(key.as_str(), "hostname" | "name" | "stages") {
                continue;
            }
            let path = vec![key.clone()];
            // A repeated key would hide all other errors.
            let name = quote(key).unwrap_or_else(|| format!("unknown {index}"));
            questions.push(&format!("{name}:"), None);
            questions.push(&format!(" - {IMPOSSIBLE}"), Some(path.clone()));
            questions.add_items(value, &path, &mut BTreeSet::new());
        }
        questions
    }

    fn push(&mut self, line: &str, path: Option<Vec<String>>) {
        self.text.extend([line, "\n"]);
        self.paths.push(path);
    }

    /// Adds a line for each key within the items of a list, unless `asked` has that line.
    fn add_items(&mut self, list: &Value, path: &[String], asked: &mut BTreeSet<String>) {
        for (index, item) in list.as_array().into_iter().flatten().enumerate() {
            let path = [path, &[index.to_string()]].concat();
            self.add_keys(item, &path, [" - ", ""], asked);
        }
    }

    /// `open` and `close` are the text around `value` in a line.
    fn add_keys(
        &mut self,
        value: &Value,
        path: &[String],
        [open, close]: [&str; 2],
        asked: &mut BTreeSet<String>,
    ) {
        if path.len() > MAX_PATH_LENGTH {
            return;
        }
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            let path = [path, &[index.to_string()]].concat();
            self.add_keys(
                item,
                &path,
                [&format!("{open}["), &format!("]{close}")],
                asked,
            );
        }
        for (key, value) in value.as_object().into_iter().flatten() {
            let path = [path, std::slice::from_ref(key)].concat();
            let key = quote(key).unwrap_or_else(|| "unknown".to_owned());
            let (open, close) = (format!("{open}{{{key}: "), format!("}}{close}"));
            let line = format!("{open}{IMPOSSIBLE}{close}");
            if asked.insert(line.clone()) {
                self.push(&line, Some(path.clone()));
            }
            self.add_keys(value, &path, [&open, &close], asked);
        }
    }

    /// Returns the paths of the keys whose lines have no error, each before those below it. Returns
    /// `None` if the agent has not answered.
    fn unknown_keys(&self, errors: &BTreeSet<Error>) -> Option<BTreeSet<&[String]>> {
        errors.contains(&Error::Line(2)).then(|| {
            (3..)
                .zip(&self.paths)
                .filter(|(line, _)| !errors.contains(&Error::Line(*line)))
                .filter_map(|(_, path)| path.as_deref())
                .collect()
        })
    }
}

/// Returns a key in quotes, or `None` if yip has no field with such a name.
fn quote(key: &str) -> Option<String> {
    let is_plain = key
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'\'');
    (is_plain && key.len() <= MAX_KEY_LENGTH).then(|| format!("'{key}'"))
}

#[cfg(test)]
mod tests;
