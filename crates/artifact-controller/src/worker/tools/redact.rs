//! Keeps the content of Secrets out of the build log, which more people can read than the Secrets.
//! SECURITY.md lists what this cannot catch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use gotmpl::{html_escape, js_escape, url_encode};

use super::instructions::Instructions;

/// Minimum length of a value to redact. Shorter values would match everywhere.
const MIN_VALUE_BYTES: usize = 3;
/// Minimum length of a secret line that is also matched inside a longer line. This is the length of
/// `#node-config`, the shortest header of a cloud config. Shorter lines, such as `install:`, can be
/// part of any message.
const MIN_QUOTED_LINE_BYTES: usize = 12;
/// A longer text is matched in pieces, which limits the work for each byte of the output.
const PIECE_BYTES: usize = 256;
/// The encodings that a template can apply to a value.
const ENCODINGS: [fn(&str) -> String; 5] =
    [str::to_owned, url_encode, html_escape, js_escape, escaped];

/// Filters text for secret values and for the lines of a secret file.
#[derive(Default)]
pub(crate) struct Redactor {
    /// The name of the value, for each text to replace.
    names: BTreeMap<String, String>,
    /// The lines of secret files, trimmed.
    secret_lines: BTreeSet<String>,
    /// The [`pieces`] of the long ones among them.
    #[expect(clippy::zero_sized_map_values, reason = "`find_keys` takes a map")]
    quotes: BTreeMap<String, ()>,
    /// The instructions of a Dockerfile, if they must stay out of the log.
    pub(crate) instructions: Option<Instructions>,
}

impl Redactor {
    /// Adds a value that is replaced by its name.
    pub(crate) fn add_value(&mut self, name: &str, value: &str) {
        self.names
            .extend(printed_forms(value).map(|form| (form, name.to_owned())));
    }

    /// Adds a file. Output lines that quote one of its lines are omitted.
    pub(crate) fn add_file(&mut self, content: &str) {
        for line in content
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
        {
            self.secret_lines.insert(line.to_owned());
            if line.len() >= MIN_QUOTED_LINE_BYTES {
                self.quotes
                    .extend(pieces(line).into_iter().map(|piece| (piece, ())));
            }
        }
    }

    /// Returns a line of output with the values replaced, or `None` if it quotes a secret file.
    pub(crate) fn filter_line(&self, line: &str) -> Option<String> {
        let is_quote = self.secret_lines.contains(line.trim())
            || find_keys(&self.quotes, line).next().is_some();
        (!is_quote).then(|| self.redact(line))
    }

    /// Replaces each value by its name. Values that overlap are replaced together.
    pub(crate) fn redact(&self, text: &str) -> String {
        let mut redacted = String::new();
        let mut position = 0;
        for (start, secret, name) in find_keys(&self.names, text) {
            if start >= position {
                redacted.extend([&text[position..start], "[the value of ", name, "]"]);
            }
            position = position.max(start + secret.len());
        }
        redacted + &text[position..]
    }

    /// Removes from `values` those of which the text shows nothing.
    pub(crate) fn retain_shown(&self, values: &mut BTreeMap<String, String>, text: &str) {
        let shown: BTreeSet<_> = find_keys(&self.names, text)
            .map(|(_, form, _)| form)
            .collect();
        values.retain(|_, value| printed_forms(value).any(|form| shown.contains(&form)));
    }
}

/// Returns for each offset of the text the longest key that starts there, with its value. The
/// automaton of aho-corasick is no alternative: building it takes quadratic time for short lines.
fn find_keys<'a, T>(
    map: &'a BTreeMap<String, T>,
    text: &'a str,
) -> impl Iterator<Item = (usize, &'a String, &'a T)> {
    text.char_indices().filter_map(|(start, _)| {
        let mut rest = &text[start..];
        loop {
            let up_to_rest = (Bound::Unbounded, Bound::Included(rest));
            let (key, value) = map.range::<str, _>(up_to_rest).next_back()?;
            if rest.starts_with(key.as_str()) {
                return Some((start, key, value));
            }
            // In this order, each key that `rest` starts with is also a prefix of that key.
            let common = rest
                .bytes()
                .zip(key.bytes())
                .take_while(|(own, other)| own == other)
                .count();
            rest = &rest[..rest.floor_char_boundary(common)];
        }
    })
}

/// Returns each line of a value in each encoding, because output is filtered line by line.
fn printed_forms(value: &str) -> impl Iterator<Item = String> {
    value
        .lines()
        // buildah drops the backslash that continues a line.
        .map(|line| line.trim_end_matches('\\').trim())
        .filter(|line| line.len() >= MIN_VALUE_BYTES)
        .flat_map(|line| ENCODINGS.map(|encode| encode(line)))
        .flat_map(|form| pieces(&form))
}

/// Cuts a text into pieces of about [`PIECE_BYTES`]. They overlap, so they are replaced together.
fn pieces(text: &str) -> Vec<String> {
    let last = text.len().saturating_sub(PIECE_BYTES);
    let piece = |start| {
        &text[text.floor_char_boundary(start)..text.ceil_char_boundary(start + PIECE_BYTES)]
    };
    (0..last)
        .step_by(PIECE_BYTES - 1)
        .chain([last])
        .map(piece)
        .map(str::to_owned)
        .collect()
}

/// Returns the text as it appears between quotes: in JSON, and from Go's `%q`.
fn escaped(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_redacted_in_every_encoding() {
        let mut redactor = Redactor::default();
        redactor.add_value("Password", "p@ss \"<word>\"\n");
        redactor.add_value("Key", "first line \\\n  second line\n}");
        for (text, name) in [
            ("p@ss \"<word>\"", "Password"),
            ("p%40ss+%22%3Cword%3E%22", "Password"),
            ("p@ss &#34;&lt;word&gt;&#34;", "Password"),
            (r#"p@ss \"<word>\""#, "Password"),
            ("first line", "Key"),
            ("second line", "Key"),
        ] {
            let redacted = redactor.redact(&format!("RUN a {text} b }}"));
            assert_eq!(redacted, format!("RUN a [the value of {name}] b }}"));
        }
    }

    #[test]
    fn overlapping_values_are_fully_redacted() {
        let mut redactor = Redactor::default();
        for (name, value) in [("A", "abcdef"), ("B", "defghi"), ("C", "value")] {
            redactor.add_value(name, value);
        }
        assert_eq!(redactor.redact("-abcdefghi-"), "-[the value of A]-");
    }

    #[test]
    fn value_is_found_among_similar_ones() {
        let long: String = (0..999)
            .flat_map(|number| [number.to_string(), "é".to_owned()])
            .collect();
        let mut redactor = Redactor::default();
        for (name, value) in [("A", "abc"), ("B", "abcdè"), ("C", "abca"), ("D", &long)] {
            redactor.add_value(name, value);
        }
        assert_eq!(
            redactor.redact(&format!("ab abcdé abcdè <{long}>")),
            "ab [the value of A]dé [the value of B] <[the value of D]>"
        );
    }

    #[test]
    fn lines_quoting_cloud_config_are_dropped() {
        let mut redactor = Redactor::default();
        redactor.add_file("install:\npassword: correct-horse\n  pin: 1234\n");
        let output = "begin install:\nmsg=\"password: correct-horse\"\n pin: 1234\nend";
        assert_eq!(
            output
                .lines()
                .filter_map(|line| redactor.filter_line(line))
                .collect::<Vec<_>>(),
            ["begin install:", "end"]
        );
    }
}
