//! Reads a cloud config as Kairos does. Pure.
//!
//! Kairos has two readers. kairos-agent takes its settings from each file with a header. yip, which
//! creates the users at each boot, is stricter about the header, and skips a whole directory if one
//! file has a mistake. Neither reports an error. Both use go-yaml, a port of libyaml, so this
//! module uses libyaml too: parsers of YAML 1.2 accept and reject other files.

mod declared;
mod invisible;
mod rejection;
mod tree;

use std::borrow::Cow;
use std::fmt;

use serde_json::Value;

pub use declared::{BOOT_STAGES, File, SshKey, Step, boot_order, steps};
pub use invisible::parse_strictly;
pub use rejection::{Rejection, check_for_boot};

/// kairos-agent skips larger files.
pub const MAX_BYTES: usize = (2 << 20) - 1;
/// The only header that both readers know.
pub const HEADER: &str = "#cloud-config";
const AGENT_HEADERS: [&str; 3] = [HEADER, "#kairos-config", "#node-config"];
/// Both readers look for the header in this many lines.
const HEADER_LINES: usize = 9;
/// Well above the limit of nesting, because brackets in scripts count too.
const MAX_OPEN_BRACKETS: usize = 1000;

/// A reason why Kairos would ignore a cloud config, or a part of it. It never quotes the file,
/// which may contain passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong there.
    pub kind: MistakeKind,
}

/// The kind of a [`Mistake`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MistakeKind {
    /// The text is not YAML.
    Syntax,
    /// The text has a character that YAML forbids.
    ControlCharacter,
    /// A character that looks like a space, or like nothing, changes the structure.
    InvisibleCharacter(char),
    /// A map has a key twice.
    RepeatedKey,
    /// A document after the first one is not empty.
    SecondDocument,
    /// The top level, `users` or a field of a user has another type than Kairos needs.
    WrongType {
        /// The name of the value.
        field: &'static str,
        /// The type that Kairos needs.
        expected: &'static str,
    },
    /// The text is too large or too deeply nested.
    Limit,
    /// The node's kairos-agent cannot read a value.
    RejectedValue,
    /// The node's kairos-agent does not know a key.
    UnknownKey,
}

impl fmt::Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.line;
        formatter.write_str(&match self.kind {
            MistakeKind::Syntax => format!("is not valid YAML in line {line}"),
            MistakeKind::ControlCharacter => {
                format!("has a control character in line {line}, or was not saved as UTF-8")
            }
            MistakeKind::InvisibleCharacter(character) => format!(
                "has a no-break space or another invisible character (U+{:04X}) in line {line}",
                u32::from(character)
            ),
            MistakeKind::RepeatedKey => format!("repeats a key in line {line}"),
            MistakeKind::SecondDocument => {
                format!("continues in line {line}, after a --- or ... that ends it for Kairos")
            }
            MistakeKind::WrongType { field, expected } => {
                format!("needs {expected} for {field} in line {line}")
            }
            MistakeKind::RejectedValue => {
                format!("has a value of the wrong type or format in line {line}")
            }
            MistakeKind::UnknownKey => format!("has a key that no boot reads in line {line}"),
            MistakeKind::Limit => format!(
                "passes a limit in line {line}: 2 MiB, {} levels of nesting, or {} values with \
                 aliases expanded",
                tree::MAX_DEPTH,
                tree::MAX_VALUES
            ),
        })
    }
}

impl std::error::Error for Mistake {}

/// Returns `true` if kairos-agent takes its settings from a file with this text.
pub fn has_agent_header(text: &str) -> bool {
    first_lines(text).any(|line| AGENT_HEADERS.contains(&line))
}

/// Returns `true` if yip reads the keys of cloud-init, such as `users`, from a file with this text.
/// yip allows only comments and empty lines above the header.
pub fn has_yip_header(text: &str) -> bool {
    first_lines(text)
        .take_while(|line| line.is_empty() || line.starts_with('#'))
        .any(|line| line == HEADER)
}

/// Returns the text with a header that both of Kairos' readers find.
pub fn with_header(text: &str) -> Cow<'_, str> {
    if has_yip_header(text) {
        text.into()
    } else {
        format!("{HEADER}\n{text}").into()
    }
}

/// Returns the text with an empty comment in place of each header. yip then reads only `name` and
/// `stages`, and reports their mistakes.
pub fn without_header(text: &str) -> String {
    let mut is_above_content = true;
    text.split_inclusive('\n')
        .map(|line| {
            is_above_content &= line.starts_with('#') || line.trim_end().is_empty();
            if is_above_content && line.trim_end() == HEADER {
                "#\n"
            } else {
                line
            }
        })
        .collect()
}

/// Returns the line of the key at this path, which consists of keys and of indexes in lists.
/// Returns 1 if the text has no such key.
pub fn line_of(text: &str, path: &[String]) -> usize {
    let mistake = tree::read(&with_go_escapes(text), path).err();
    mistake.map_or(1, |mistake| mistake.line)
}

fn first_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').take(HEADER_LINES).map(str::trim_end)
}

/// Returns the content of a cloud config, with aliases and merge keys resolved. It checks the
/// syntax and the types in `users`, and leaves the rest of the schema to Kairos.
///
/// # Errors
///
/// Returns the first mistake.
pub fn parse(text: &str) -> Result<Value, Mistake> {
    // libyaml reports no line for these characters.
    let is_forbidden = |character: char| {
        character.is_control() && !"\t\n\r\u{85}".contains(character)
            || matches!(character, '\u{fffe}' | '\u{ffff}')
    };
    let (offset, kind) = if text.len() > MAX_BYTES {
        (MAX_BYTES, MistakeKind::Limit)
    } else if let Some(offset) = text.find(is_forbidden) {
        (offset, MistakeKind::ControlCharacter)
    } else if let Some(offset) = deep_bracket(text) {
        (offset, MistakeKind::Limit)
    } else {
        return read_with_go_escapes(text);
    };
    let line = text.as_bytes()[..offset]
        .split(|byte| *byte == b'\n')
        .count();
    Err(Mistake { line, kind })
}

/// In double quotes, go-yaml rejects `\/` and accepts `\'`, and libyaml does the opposite. So
/// libyaml judges a text with an invalid and a valid escape in their places. Elsewhere, both are
/// plain text.
fn read_with_go_escapes(text: &str) -> Result<Value, Mistake> {
    let judged = with_go_escapes(text);
    let content = tree::read(&judged, &[])?;
    if judged == text {
        return Ok(content);
    }
    Ok(tree::read(text, &[]).unwrap_or(content))
}

fn with_go_escapes(text: &str) -> String {
    text.replace("\\/", "\\q").replace("\\'", "\\ '")
}

/// Returns the offset of a bracket that is nested far too deeply. libyaml reads a whole document
/// before its depth can be checked, in a time that grows with the square of that depth.
fn deep_bracket(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut previous = b',';
    text.bytes().position(|byte| {
        match byte {
            // After other characters, as in the escape code of a color, a bracket is only text.
            b'[' | b'{' if b"[{,:".contains(&previous) => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if !byte.is_ascii_whitespace() {
            previous = byte;
        }
        depth > MAX_OPEN_BRACKETS
    })
}

#[cfg(test)]
mod tests;
