//! Reads the lines that a user wants in a release file, and writes them so that each value stays
//! text. A root shell and GRUB source that file, and Kairos reads it with godotenv.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};

use super::split_assignment;

/// Maximum size of the user's lines. Nodes read the first 64 KiB of a release file.
const MAX_BYTES: usize = 32 << 10;

/// New values for keys of a release file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes(BTreeMap<String, String>);

impl Changes {
    /// Parses lines of `KEY=value`, with or without quotes, and skips comments. Nothing in a value
    /// is expanded.
    ///
    /// # Errors
    ///
    /// Fails at the first other line. The message continues a sentence about the text.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        ensure!(text.len() <= MAX_BYTES, "is larger than 32 KiB");
        let mut changes = BTreeMap::new();
        for (line, number) in text.lines().zip(1..) {
            if line.trim().is_empty() || line.trim_start().starts_with('#') {
                continue;
            }
            let assignment = split_assignment(line).map(|(key, source)| (key.trim_end(), source));
            let Some((key, source)) = assignment.filter(|(key, _)| is_key(key)) else {
                bail!("has no KEY=value in line {number}");
            };
            ensure!(
                !has_assignment(source),
                "has a second KEY= in line {number}. Put each on its own line, with | instead of > \
                 in YAML, or put the whole value in quotes"
            );
            let Some(value) = unquote(source) else {
                bail!("has a value in line {number} that does not end with its quote");
            };
            // godotenv takes a last backslash for the escape of the closing quote.
            ensure!(
                !value.ends_with('\\') && !value.contains(char::is_control),
                "has a control character or a final backslash in line {number}"
            );
            changes.insert(key.to_owned(), value);
        }
        Ok(Self(changes))
    }

    /// Returns the new value of a key.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Returns the text of a release file with these changes. The other lines stay.
    pub fn apply(&self, file: &str) -> String {
        let is_kept = |line: &&str| {
            split_assignment(line).is_none_or(|(key, _)| !self.0.contains_key(key.trim_end()))
        };
        let kept = file.lines().filter(is_kept).map(|line| format!("{line}\n"));
        let changed = self
            .0
            .iter()
            .map(|(key, value)| format!("{key}={}\n", quote(value)));
        kept.chain(changed).collect()
    }
}

fn is_key(text: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || character == '_';
    text.chars().all(is_plain) && text.starts_with(|first: char| !first.is_ascii_digit())
}

/// Returns `true` if the text after a `=` has another `KEY=` outside of quotes, as in joined lines.
/// A URL may have `?key=`, and a list of options `,key=` in lowercase.
fn has_assignment(source: &str) -> bool {
    let outside: String = match source.trim_start().chars().next() {
        Some(quote @ ('"' | '\'')) => source.replace("\\\"", "").split(quote).step_by(2).collect(),
        _ => source.to_owned(),
    };
    let is_separator = |character: char| character.is_whitespace() || ",;\\".contains(character);
    let mut before_signs = without_comment(&outside)
        .rsplit('=')
        .skip(1)
        .map(str::trim_end);
    before_signs.any(|before| {
        let key = before.rsplit(is_separator).next().unwrap_or_default();
        let is_option = before.trim_end_matches(key).ends_with(',') && key != key.to_uppercase();
        key != before && is_key(key) && !is_option
    })
}

fn without_comment(source: &str) -> &str {
    let start = [" #", "\t#"]
        .iter()
        .filter_map(|mark| source.find(mark))
        .min();
    &source[..start.unwrap_or(source.len())]
}

/// Returns the value that follows a `=`. Without a leading quote, it reaches to the end of the line
/// or to a comment.
fn unquote(source: &str) -> Option<String> {
    let one_word = || match shlex::split(source)?.as_slice() {
        [word] => Some(word.clone()),
        _ => None,
    };
    if source.trim_start().starts_with(['"', '\'']) {
        return one_word();
    }
    let plain = without_comment(source).trim();
    let unescaped = plain.contains('\\').then(one_word).flatten();
    Some(unescaped.unwrap_or_else(|| plain.to_owned()))
}

/// Quotes a value. It avoids escapes where it can, because the readers differ in some of them.
fn quote(value: &str) -> String {
    const SPECIAL: [char; 4] = ['\\', '"', '$', '`'];
    if value.contains(SPECIAL) && !value.contains('\'') {
        return format!("'{value}'");
    }
    let escaped = SPECIAL.iter().fold(value.to_owned(), |text, special| {
        text.replace(*special, &format!("\\{special}"))
    });
    format!("\"{escaped}\"")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;
    use crate::release::Release;
    use crate::testing::seeded;

    #[test]
    fn values_are_read_as_users_write_them() {
        for (line, expected) in [
            ("NAME=Acme OS (edge)", "Acme OS (edge)"),
            ("NAME=Bo's and Cy's", "Bo's and Cy's"),
            ("  export NAME = v2 \r\n", "v2"),
            ("# NAME=a\n\nNAME=b\nNAME=c#1 # the last one", "c#1"),
            ("NAME = \" a \\\"b\\\" \" # comment", " a \"b\" "),
            ("NAME='Bo'\\''s'", "Bo's"),
            ("NAME=Acme\\ OS", "Acme OS"),
            ("NAME=\"$HOME\"", "$HOME"),
            ("NAME= # nothing", ""),
            ("NAME=a # was NAME=b", "a"),
            ("NAME=https://a/?b=c&D=e f", "https://a/?b=c&D=e f"),
            ("NAME=a=1,b=2", "a=1,b=2"),
            ("NAME=\"a \\\"b\\\" C=d\"", "a \"b\" C=d"),
        ] {
            let changes = Changes::parse(line).unwrap();
            assert_eq!(changes.get("NAME"), Some(expected), "{line:?}");
        }
    }

    #[test]
    fn other_lines_are_rejected() {
        for line in [
            "echo done",
            "MY-NAME=a",
            "=a",
            "NAME: a=b",
            "NAME=\"a",
            "NAME=\"a\" b",
            "NAME=a\\",
            "NAME=a\rB=c",
        ] {
            let error = Changes::parse(&format!("ID=a\n{line}\n")).unwrap_err();
            assert!(error.to_string().contains("line 2"), "{line:?}: {error}");
        }
        let error = Changes::parse(&"A=b\n".repeat(9000)).unwrap_err();
        assert_eq!(error.to_string(), "is larger than 32 KiB");
    }

    /// A folded scalar of YAML joins its lines with spaces, and a plain one keeps `\n`.
    #[test]
    fn joined_assignments_are_rejected() {
        for first in ["A=v2", "A=", "A=Acme OS", "A=\"v2\"", "export A='v2'"] {
            for separator in [" ", "\t", "\u{a0}", ";", ",", ", ", "\\n", " export "] {
                for second in ["B=c", "B = \"c d\"", "B="] {
                    let line = format!("{first}{separator}{second}");
                    let error = Changes::parse(&format!("ID=a\n{line}")).expect_err(&line);
                    let expected = "has a second KEY= in line 2";
                    assert!(error.to_string().starts_with(expected), "{line}: {error}");
                }
            }
        }
    }

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn shell_and_release_read_written_value(value in r#"[ané '"$`\\(){};#*~=]{0,8}"#) {
            let changes = Changes([("KAIROS_NAME".to_owned(), value.clone())].into());
            let file = changes.apply("export KAIROS_NAME = old\nID=kept");
            let script = format!("{file}printf '%s %s' \"$ID\" \"$KAIROS_NAME\"");
            let output = Command::new("sh").args(["-ec", &script]).output().unwrap();
            prop_assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("kept {value}"));
            let release = Release::parse(&file);
            prop_assert_eq!(release.assigned("NAME"), Some(&*value));
        }
    }
}
