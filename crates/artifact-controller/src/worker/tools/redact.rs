//! Keeps the content of Secrets out of the build log, which more people can read than the Secrets.
//! SECURITY.md lists what this cannot catch.

use std::collections::BTreeMap;

use gotmpl::{html_escape, js_escape, url_encode};

use super::last_error::Instruction;

/// Minimum length of a value to redact. Shorter values would match everywhere.
const MIN_VALUE_BYTES: usize = 3;
/// Minimum length of a secret line that is also matched inside a longer line. This is the length of
/// `#node-config`, the shortest header of a cloud config. Shorter lines, such as `install:`, can be
/// part of any message.
const MIN_QUOTED_LINE_BYTES: usize = 12;
/// The encodings that a template can apply to a value.
const ENCODINGS: [fn(&str) -> String; 5] =
    [str::to_owned, url_encode, html_escape, js_escape, escaped];

/// Filters text for secret values and for the lines of a secret file.
#[derive(Debug, Default)]
pub(crate) struct Redactor {
    /// The name of the value, for each text to replace.
    names: BTreeMap<String, String>,
    /// The lines of secret files, trimmed.
    secret_lines: Vec<String>,
    /// Whether the error of a step may quote an instruction.
    pub(crate) instruction: Instruction,
}

impl Redactor {
    /// Adds a value that is replaced by its name. Output is filtered line by line, so each line of
    /// the value is matched separately.
    pub(crate) fn add_value(&mut self, name: &str, value: &str) {
        // buildah drops the backslash that continues a line.
        let lines = value
            .lines()
            .map(|line| line.trim_end_matches('\\').trim())
            .filter(|line| line.len() >= MIN_VALUE_BYTES);
        for line in lines {
            for encode in ENCODINGS {
                self.names.insert(encode(line), name.to_owned());
            }
        }
    }

    /// Adds a file. Output lines that quote one of its lines are omitted.
    pub(crate) fn add_file(&mut self, content: &str) {
        self.secret_lines.extend(
            content
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty())
                .map(str::to_owned),
        );
    }

    /// Returns a line of output with the values replaced, or `None` if it quotes a secret file.
    pub(crate) fn filter_line(&self, line: &str) -> Option<String> {
        let is_quoted = |secret: &String| {
            line.trim() == secret
                || secret.len() >= MIN_QUOTED_LINE_BYTES && line.contains(secret.as_str())
        };
        (!self.secret_lines.iter().any(is_quoted)).then(|| self.redact(line))
    }

    /// Replaces each value by its name. Values that overlap are replaced together.
    pub(crate) fn redact(&self, text: &str) -> String {
        let mut matches = Vec::new();
        for (secret, name) in &self.names {
            matches.extend(
                text.match_indices(secret.as_str())
                    .map(|(start, _)| (start, start + secret.len(), name)),
            );
        }
        matches.sort_by_key(|&(start, end, _)| (start, std::cmp::Reverse(end)));
        let mut redacted = String::new();
        let mut position = 0;
        for (start, end, name) in matches {
            if start >= position {
                redacted.extend([&text[position..start], "[the value of ", name, "]"]);
            }
            position = position.max(end);
        }
        redacted + &text[position..]
    }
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
