//! Picks the cause of a failure from a command's output. Pure.

use console::strip_ansi_codes;

/// Maximum length of the result. The kubelet truncates the termination messages of a Pod to an
/// equal share of 12 KiB, which is about 900 bytes for the largest build.
const MAX_BYTES: usize = 600;
const ELLIPSIS: &str = " … ";

/// Returns the last line of `output` that says anything, which is where tools print their error.
/// A long line loses its middle, because Go errors start with the action and end with the cause.
pub(crate) fn last_error(output: &str) -> Option<String> {
    let output = strip_ansi_codes(output);
    let line = output
        .split(['\n', '\r'])
        .map(str::trim)
        .rfind(|line| !line.is_empty() && !is_bare_exit_status(line))?;
    if line.len() <= MAX_BYTES {
        return Some(line.to_owned());
    }
    let kept = (MAX_BYTES - ELLIPSIS.len()) / 2;
    let head = &line[..line.floor_char_boundary(kept)];
    let tail = &line[line.ceil_char_boundary(line.len() - kept)..];
    Some(format!("{head}{ELLIPSIS}{tail}"))
}

/// Reports whether the line only repeats an exit status, as buildah does after its error.
fn is_bare_exit_status(line: &str) -> bool {
    let text = line.rsplit_once("msg=").map_or(line, |(_, text)| text);
    let code = text.trim_matches('"').strip_prefix("exit status ");
    code.is_some_and(|code| code.parse::<u8>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_that_says_anything_is_the_error() {
        let step = "Error: building at STEP \"RUN false\": exit status 1";
        for output in [
            format!("STEP 2/2: RUN false\n{step}\n\n"),
            format!("50%\r\x1b[31m{step}\x1b[0m"),
            format!("{step}\nexit status 1\n"),
            format!("{step}\ntime=\"12:00\" level=error msg=\"exit status 1\"\n"),
        ] {
            assert_eq!(last_error(&output).as_deref(), Some(step), "{output}");
        }
        assert_eq!(last_error(" \n"), None);
    }

    #[test]
    fn a_long_error_keeps_its_action_and_its_cause() {
        let error = last_error(&format!("writing {}: no space left", "é".repeat(3000))).unwrap();
        assert!(error.starts_with("writing é") && error.ends_with("é: no space left"));
        assert!(error.len() <= MAX_BYTES);
    }
}
