//! Checks today's types against what each format has stored.
//!
//! `samples/format-N/KIND.jsonl` has one stored value per line. A file of a released format never
//! changes. `docs/contributing/stored-facts.md` says how to add a sample.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "these are the assertions of tests"
)]

mod trace;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use trace::{Name, Trace};

/// The format that the next release stores. Only its samples may still change.
pub const UNRELEASED: u32 = 4;

/// One stored value.
#[derive(Debug)]
pub struct Sample {
    /// The number of the format that has written it.
    pub format: u32,
    /// The value. A text is a JSON string.
    pub value: Value,
    /// Its file and line.
    pub place: String,
}

impl Sample {
    /// Returns the value, which has to be a text.
    pub fn text(&self) -> &str {
        self.value.as_str().unwrap()
    }
}

fn file(format: u32, kind: &str) -> String {
    format!("samples/format-{format}/{kind}.jsonl")
}

/// Returns the samples of all formats, oldest first. There is at least one.
pub fn read(kind: &str) -> Vec<Sample> {
    let mut samples = Vec::new();
    for format in 1..=UNRELEASED {
        let file = file(format, kind);
        let lines = match fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            lines => lines.unwrap(),
        };
        for (number, line) in (1..).zip(lines.lines()) {
            let place = format!("{file}:{number}");
            let value = line
                .parse()
                .unwrap_or_else(|error| panic!("{place}: {error}"));
            samples.push(Sample {
                format,
                value,
                place,
            });
        }
    }
    require_samples(kind, samples.is_empty().then(|| "VALUE".to_owned()));
    samples
}

/// Requires that `T` reads each sample and writes all its values again, and that each field and
/// each enum value within `T` has a sample. It does not see the fields behind `#[serde(flatten)]`.
pub fn check<T: DeserializeOwned + Serialize>(kind: &str) {
    let mut samples = read(kind);
    // A missing name is then shown in the shortest sample that has a place for it.
    samples.sort_by_cached_key(|sample| sample.value.to_string().len());
    let mut covered = BTreeSet::new();
    let mut names: Vec<(Name, &Sample)> = Vec::new();
    for sample in &samples {
        let trace = Trace::default();
        let read: T = trace
            .read(&sample.value)
            .unwrap_or_else(|error| incompatible(sample, &format!("cannot be read: {error}")));
        if let Some(pointer) = lost(&sample.value, &json!(read)) {
            incompatible(sample, &format!("loses or changes {pointer}"));
        }
        for name in trace.into_names() {
            if name.is_present {
                covered.insert(name.id.clone());
            } else {
                names.push((name, sample));
            }
        }
    }
    let missing = names
        .into_iter()
        .filter(|(name, _)| covered.insert(name.id.clone()))
        .map(|(name, sample)| name.add_to(&sample.value).to_string());
    require_samples(kind, missing);
}

/// Like [`check`], and requires that `T` also reads enum values that a later version may add.
pub fn check_open<T: DeserializeOwned + Serialize>(kind: &str) {
    check::<T>(kind);
    for sample in read(kind) {
        if let Err(error) = Trace::with_unknown_values().read::<T>(&sample.value) {
            panic!("{kind}: {error}\nGive that enum a last variant with #[serde(other)].");
        }
    }
}

/// Requires that the samples are exactly these words, apart from repetitions.
pub fn check_words(kind: &str, words: impl IntoIterator<Item = impl ToString>) {
    let mut words: BTreeSet<String> = words.into_iter().map(|word| word.to_string()).collect();
    let samples = read(kind);
    for sample in &samples {
        if !words.contains(sample.text()) {
            incompatible(sample, &format!("is no longer known: {}", sample.value));
        }
    }
    words.retain(|word| samples.iter().all(|sample| sample.text() != word));
    require_samples(kind, words.iter().map(|word| json!(word).to_string()));
}

/// Fails unless `lines` is empty, and says where they belong.
pub fn require_samples(kind: &str, lines: impl IntoIterator<Item = String>) {
    let lines = Vec::from_iter(lines).join("\n");
    assert!(
        lines.is_empty(),
        "Something new is stored without a sample. Append these lines to \
         crates/dev/contracts/{}, and replace each VALUE with what the code writes, neither empty \
         nor a default:\n{lines}\n",
        file(UNRELEASED, kind)
    );
}

fn incompatible(sample: &Sample, problem: &str) -> ! {
    panic!(
        "{} {problem}\nClusters and nodes still have such data. Keep the old name, make the new \
         field optional, or migrate. Edit a sample only in format-{UNRELEASED}.",
        sample.place
    )
}

/// Returns the JSON pointer of the first value in `stored` that `written` does not have.
fn lost(stored: &Value, written: &Value) -> Option<String> {
    match stored {
        Value::Object(fields) => fields
            .iter()
            .find_map(|(key, value)| Some(format!("/{key}{}", lost(value, &written[key])?))),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| Some(format!("/{index}{}", lost(item, &written[index])?))),
        _ => (stored != written).then(String::new),
    }
}
