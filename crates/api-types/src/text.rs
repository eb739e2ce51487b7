//! Turns the bytes of a user's file, Secret or ConfigMap into text, and passes text to a container.

use std::fmt;

/// The bytes are not text in an encoding that [`decode`] reads. Callers name the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText;

impl fmt::Display for NotText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the text is not valid UTF-8 or UTF-16; save the file as UTF-8")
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
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(NotText),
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
        for bytes in [&b"n\xe9\n"[..], b"\xff\xfen"] {
            assert_eq!(decode(bytes), Err(NotText), "{bytes:?}");
        }
    }
}
