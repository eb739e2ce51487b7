//! Turns the bytes of a user's file, Secret or ConfigMap into text, and passes text to a container.

use std::fmt;

/// The bytes are not text in an encoding that [`decode`] reads. Callers name the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText {
    /// The line of the first malformed byte, from 1.
    pub line: usize,
}

impl fmt::Display for NotText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.line;
        write!(
            formatter,
            "line {line} is not valid UTF-8 or UTF-16; save the file as UTF-8"
        )
    }
}

impl std::error::Error for NotText {}

/// Decodes UTF-8, or the UTF-16 with a byte order mark that Windows PowerShell writes. The result
/// has no byte order mark, and keeps its line ends and its whitespace.
///
/// # Errors
///
/// Fails if the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut decoder = encoding_rs::UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.unwrap_or_default());
    match decoder.decode_to_string_without_replacement(bytes, &mut text, true) {
        (encoding_rs::DecoderResult::InputEmpty, _) => Ok(text),
        _ => Err(NotText {
            line: text.split('\n').count(),
        }),
    }
}

/// Escapes text for the command, the arguments or a variable of a container, so that the process
/// gets it unchanged. The kubelet expands `$(NAME)` there, and turns `$$` into `$`.
pub fn escape_for_kubelet(text: &str) -> String {
    text.replace('$', "$$")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_give_same_text() {
        let text = " né\r\n";
        for bytes in [
            text.as_bytes(),
            b"\xef\xbb\xbf n\xc3\xa9\r\n",
            b"\xff\xfe \0n\0\xe9\0\r\0\n\0",
            b"\xfe\xff\0 \0n\0\xe9\0\r\0\n",
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
        }
    }

    #[test]
    fn malformed_bytes_are_rejected() {
        for (bytes, line) in [
            (&b"n\xe9\n"[..], 1),
            (b"\xff\xfen", 1),
            (b"a\r\n\r\n# \xe9\r\n\xe9", 3),
            // The file may contain the replacement character itself.
            (b"\xef\xbb\xbf\xef\xbf\xbd\n\xc3", 2),
            // U+010A has the byte of a line feed.
            (b"\xff\xfe\n\x01\n\0\0\xd8a\0", 2),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(
                error.contains(&format!("line {line} ")),
                "{bytes:?}: {error}"
            );
        }
    }
}
