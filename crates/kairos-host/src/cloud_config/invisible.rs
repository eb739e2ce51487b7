//! Finds the invisible characters that break a cloud config from a web page or a chat. Pure.
//!
//! To YAML, a no-break space is a letter. After a colon, it turns a map into a text. In an
//! indentation, it starts a new key, so the file is valid but its settings have no effect. In a
//! comment or within a text, it does no harm. Only the parser can tell these places apart, so it
//! reads the file with and without such characters.

use serde_json::Value;

use super::{MAX_BYTES, Mistake, MistakeKind, parse};

/// Like [`parse`], for a file that a user has just supplied.
///
/// # Errors
///
/// Also fails if the file would be valid and have another structure without invisible characters.
pub fn parse_strictly(text: &str) -> Result<Value, Mistake> {
    let config = parse(text);
    let suspects: Vec<(usize, char)> = text
        .char_indices()
        .filter(|(_, character)| visible_form(*character).is_some())
        .collect();
    if suspects.is_empty() || text.len() > MAX_BYTES {
        return config;
    }
    let as_written = config.as_ref().ok().map(structure);
    let corrected_from = |offset: usize| {
        let mut corrected = text[..offset].to_owned();
        for character in text[offset..].chars() {
            let mut buffer = [0; 4];
            corrected += visible_form(character).unwrap_or(character.encode_utf8(&mut buffer));
        }
        parse(&corrected).ok().as_ref().map(structure)
    };
    let as_seen = corrected_from(0);
    if as_seen.is_none() || as_seen == as_written {
        return config;
    }
    // Keep more and more suspects. The one before `next` is the first that makes a difference.
    let next = suspects.partition_point(|(offset, _)| corrected_from(*offset) == as_seen);
    let (offset, character) = suspects[next.saturating_sub(1)];
    Err(Mistake {
        line: text[..offset].split('\n').count(),
        kind: MistakeKind::InvisibleCharacter(character),
    })
}

/// Returns what an editor shows for a special space, or for a character without width.
fn visible_form(character: char) -> Option<&'static str> {
    match character {
        '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => Some(" "),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => Some(""),
        _ => None,
    }
}

/// Returns the value with each text emptied. A command such as `echo Note: a` is a map to YAML, but
/// is meant as a text.
fn structure(value: &Value) -> Value {
    match value {
        Value::String(_) => "".into(),
        Value::Object(map) if map.keys().all(|key| key.contains(' ')) => "".into(),
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| (key, structure(value)))
            .collect(),
        Value::Array(items) => items.iter().map(structure).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}
