//! Makes messages safe to show. Messages quote names, conditions and output that tenants and
//! kubelets write, so every status and Event passes through this module. Pure.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Maximum size of a message in a status, in bytes.
const MAX_MESSAGE_BYTES: usize = 4096;

/// Returns the text as one line without control characters, and of at most `max` bytes.
///
/// A longer text loses its middle: a chain of errors ends with its cause, and a message ends with
/// the next step.
pub fn one_line(text: &str, max: usize) -> String {
    const MARK: &str = "…";
    let line = text
        .lines()
        .collect::<Vec<_>>()
        .join(" | ")
        .replace(changes_layout, " ");
    if line.len() <= max {
        return line;
    }
    let room = max.saturating_sub(MARK.len());
    let head = &line[..line.floor_char_boundary(room / 3)];
    let tail = &line[line.ceil_char_boundary(line.len() - (room - head.len()))..];
    format!("{head}{MARK}{tail}")
}

/// Returns `true` for control characters, and for Unicode's line separators and overrides of the
/// writing direction.
fn changes_layout(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns a status as [`Requests::write_status`](crate::api::Requests::write_status) stores it, so
/// that it can be compared with a stored one.
pub fn as_stored<S: Serialize + DeserializeOwned>(status: S) -> S {
    let mut value = json!(status);
    if flatten_messages(&mut value) {
        serde_json::from_value(value).unwrap_or(status)
    } else {
        status
    }
}

/// Applies [`one_line`] to every message and warning in a status. Returns `true` if that changed
/// the status.
pub(crate) fn flatten_messages(status: &mut Value) -> bool {
    flatten_field("", status)
}

fn flatten_field(key: &str, value: &mut Value) -> bool {
    match value {
        Value::String(text) if matches!(key, "message" | "warnings") => {
            let line = one_line(text, MAX_MESSAGE_BYTES);
            let has_changed = line != *text;
            *text = line;
            has_changed
        }
        Value::Array(items) => items
            .iter_mut()
            .fold(false, |any, item| flatten_field(key, item) | any),
        Value::Object(fields) => fields
            .iter_mut()
            .fold(false, |any, (key, field)| flatten_field(key, field) | any),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn shortened_error_keeps_cause() {
        let error = format!("Cannot pull: {}not found", "failed to resolve: ".repeat(50));
        let line = one_line(&error, 60);
        assert!(
            line.starts_with("Cannot pull: ") && line.ends_with(": not found"),
            "{line}"
        );
    }

    #[test]
    fn only_messages_and_warnings_change() {
        let status =
            |text| json!({"retry": "a\nb", "warnings": [text], "nodes": [{"message": text}]});
        assert_eq!(as_stored(status("a\nb\u{1b}c")), status("a | b c"));
    }

    proptest! {
        #[test]
        fn one_line_is_bounded_and_idempotent(text in "(?s).{0,80}", max in 3_usize..90) {
            let line = one_line(&text, max);
            prop_assert!(line.len() <= max && !line.contains(char::is_control));
            prop_assert_eq!(one_line(&line, max), line);
        }
    }
}
