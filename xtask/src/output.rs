//! What the commands print. Output of tools appears only if they fail, or with `--verbose`.

use std::{
    fs,
    io::{self, BufRead as _, BufReader},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use anyhow::Context as _;

/// The unit of the times in /proc, which is the same on all architectures that Kairos supports.
const TICKS_PER_SECOND: f64 = 100.0;

static IS_VERBOSE: AtomicBool = AtomicBool::new(false);

pub(crate) fn set_verbose(is_verbose: bool) {
    IS_VERBOSE.store(is_verbose, Ordering::Relaxed);
}

pub(crate) fn is_verbose() -> bool {
    IS_VERBOSE.load(Ordering::Relaxed)
}

/// Runs a command, and returns whether it has succeeded, and its stdout and stderr in the order in
/// which it wrote them. Calls `on_line` as soon as a line is complete.
pub(crate) fn capture(
    mut command: Command,
    mut on_line: impl FnMut(&str),
) -> anyhow::Result<(bool, String)> {
    let failed = format!("failed to run {}", command.get_program().display());
    let run = move || -> io::Result<(bool, String)> {
        let (reader, writer) = io::pipe()?;
        command
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer);
        let mut child = command.spawn()?;
        // The command holds the writing ends of the pipe, which would otherwise never close.
        drop(command);
        let mut output = String::new();
        for line in BufReader::new(reader).split(b'\n') {
            let line = line?;
            let line = String::from_utf8_lossy(&line);
            on_line(&line);
            output.extend([&line, "\n"]);
        }
        Ok((child.wait()?.success(), output))
    };
    run().context(failed)
}

/// Runs a command, and returns `true` if it has succeeded. Prints its output if it has not.
pub(crate) fn passes(command: Command) -> anyhow::Result<bool> {
    let (has_passed, output) = capture(command, |_| {})?;
    if (!has_passed || is_verbose()) && !output.is_empty() {
        assets::print(output.trim_end());
    }
    Ok(has_passed)
}

/// Returns the time since the user started this command. `cargo run` replaces itself with xtask, so
/// this includes the compilation of xtask. `None` without /proc.
pub(crate) fn total_time() -> Option<Duration> {
    let read = |path| fs::read_to_string(path).ok();
    age(&read("/proc/self/stat")?, &read("/proc/uptime")?)
}

/// Returns the age of a process from the files that proc(5) describes.
fn age(stat: &str, uptime: &str) -> Option<Duration> {
    // The start time is field 22. Field 2 is the name in parentheses, which may contain spaces.
    let (_, fields) = stat.rsplit_once(')')?;
    let started: f64 = fields.split_whitespace().nth(19)?.parse().ok()?;
    let now: f64 = uptime.split_whitespace().next()?.parse().ok()?;
    Duration::try_from_secs_f64(now - started / TICKS_PER_SECOND).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn captures_both_streams_in_order() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo a; echo b >&2; echo c; exit 1"]);
        let captured = capture(command, |_| {}).unwrap();
        assert_eq!(captured, (false, "a\nb\nc\n".to_owned()));
    }

    #[test]
    fn lines_arrive_while_command_runs() {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("timeout");
        let script = "echo seen; until [ -e seen ]; do sleep 0.1; done";
        command.args(["60", "sh", "-c", script]);
        command.current_dir(directory.path());
        let create = |name: &str| fs::write(directory.path().join(name), "").unwrap();
        let (has_passed, _) = capture(command, create).unwrap();
        assert!(has_passed);
    }

    #[test]
    fn process_age_counts_from_start() {
        let stat = "7 (a) b) R 1 7 7 0 -1 4194304 82 0 0 0 0 0 0 0 20 0 1 0 150000 3145728 200";
        assert_eq!(age(stat, "1530.00 99.00\n"), Some(Duration::from_secs(30)));
    }
}
