//! What kubectl and Helm print for their user.

use std::process::Output;

/// Returns the standard output, followed by the standard error.
///
/// If the command succeeded, the log of client-go is left out. On a busy machine it reports
/// requests that timed out and were then repeated, which is not part of the answer.
pub fn text(output: &Output) -> String {
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.extend(
        String::from_utf8_lossy(&output.stderr)
            .split_inclusive('\n')
            .filter(|line| !(output.status.success() && is_log(line))),
    );
    text
}

/// Reports whether the line starts as those of klog do: with a severity, the month and the day.
fn is_log(line: &str) -> bool {
    matches!(
        line.as_bytes().get(..6),
        Some([b'E' | b'W' | b'I', date @ .., b' ']) if date.iter().all(u8::is_ascii_digit)
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    const LOG: &str = "E1228 12:25:16.258780 12739 request.go:1196] \"Unexpected error\"\n";

    fn output(status: i32) -> Output {
        Output {
            status: ExitStatus::from_raw(status),
            stdout: "nodeop/op configured\n".into(),
            stderr: format!("{LOG}Warning: no node matches\n").into(),
        }
    }

    #[test]
    fn a_success_keeps_warnings_and_drops_the_log() {
        let expected = "nodeop/op configured\nWarning: no node matches\n";
        assert_eq!(text(&output(0)), expected);
    }

    #[test]
    fn a_failure_keeps_the_log() {
        assert!(text(&output(1 << 8)).contains(LOG));
    }
}
