//! What kubectl and Helm print for their user.

use std::process::Output;

/// Returns the standard output, followed by the standard error.
///
/// If the command succeeded, the errors that client-go has logged are left out: on a busy machine,
/// requests time out and are repeated. Its other lines stay, because they may contain warnings of
/// the API server.
pub fn text(output: &Output) -> String {
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.extend(
        String::from_utf8_lossy(&output.stderr)
            .split_inclusive('\n')
            .filter(|line| !(output.status.success() && is_logged_error(line))),
    );
    text
}

/// Returns `true` if the line starts as an error of klog does: with `E`, the month and the day.
fn is_logged_error(line: &str) -> bool {
    matches!(
        line.as_bytes().get(..6),
        Some([b'E', date @ .., b' ']) if date.iter().all(u8::is_ascii_digit)
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    const LOG: &str = "E1228 12:25:16.258780 12739 request.go:1196] \"Unexpected error\"\n";
    const WARNINGS: &str = "Warning: no node matches\n\
        W1228 12:25:17.000000 12739 warnings.go:70] unknown field\n\
        I1228 12:25:17.000000 12739 warnings.go:110] \"Warning: unknown field\"\n";

    fn output(status: i32) -> Output {
        Output {
            status: ExitStatus::from_raw(status),
            stdout: "nodeop/op configured\n".into(),
            stderr: format!("{LOG}{WARNINGS}").into(),
        }
    }

    #[test]
    fn success_keeps_warnings_and_drops_log() {
        let expected = format!("nodeop/op configured\n{WARNINGS}");
        assert_eq!(text(&output(0)), expected);
    }

    #[test]
    fn failure_keeps_log() {
        assert!(text(&output(1 << 8)).contains(LOG));
    }
}
