//! Runs `cargo test`, reads the summary lines, and prints the table at the end.

use std::{
    io::{BufRead, BufReader},
    ops::AddAssign,
    process::{ExitCode, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};

use crate::{
    parts,
    workspace::{Workspace, compile},
};

/// Time between two lines that say that tests still run.
const LINE_INTERVAL: Duration = Duration::from_secs(8);
/// Number of test files that run at once, because most of them wait for Pods, reboots and leases.
const AT_ONCE: usize = 4;
/// Ends a test file that hangs. Its output then names the test, which has been running for over 60
/// seconds. The longest file takes 10 minutes on a slow machine.
const LIMIT: [&str; 2] = [
    "--config",
    "target.'cfg(all())'.runner = ['timeout', '--foreground', '25m']",
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    passed: usize,
    failed: usize,
}

impl Counts {
    pub(super) fn new(passed: usize, failed: usize) -> Self {
        Self { passed, failed }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
    }
}

/// The result of a test file or a check.
#[derive(Clone, Debug)]
pub(super) struct Row {
    name: String,
    counts: Counts,
    elapsed: Duration,
    remark: String,
}

impl Row {
    pub(super) fn ran(name: &str, counts: Counts, elapsed: Duration) -> Self {
        Self {
            name: name.to_owned(),
            counts,
            elapsed,
            remark: String::new(),
        }
    }

    /// Returns the row of tests that cannot run on this machine. It is a failure only if the user
    /// has selected them.
    pub(super) fn not_run(name: &str, reason: &str, is_selected: bool) -> Self {
        Self {
            remark: format!("not run: {reason}"),
            ..Self::ran(name, Counts::new(0, is_selected.into()), Duration::ZERO)
        }
    }

    pub(super) fn is_good(&self) -> bool {
        self.counts.failed == 0
    }

    /// Reports whether all tests have run and passed.
    pub(super) fn has_passed(&self) -> bool {
        self.is_good() && self.remark.is_empty()
    }
}

/// Prints the table. Its last line is the sum of all rows.
pub(super) fn report(rows: &[Row]) -> ExitCode {
    println!("\n{:<20}  passed  failed  seconds", "");
    let mut sum = Counts::default();
    for row in rows {
        let Counts { passed, failed } = row.counts;
        let (name, seconds) = (&row.name, row.elapsed.as_secs());
        let line = format!("{name:<20}  {passed:>6}  {failed:>6}  {seconds:>7}  ");
        println!("{}", (line + &row.remark).trim_end());
        sum += row.counts;
    }
    println!("\n{} passed, {} failed", sum.passed, sum.failed);
    if sum.failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Builds all tests and the programs that tests start. Returns true if they compile. With several
/// calls, cargo would compile most dependencies twice.
pub(super) fn build(workspace: &Workspace) -> anyhow::Result<bool> {
    let cargo = workspace.cargo(["build", "--workspace", "--bins", "--tests"]);
    compile("compiling all tests", 400, cargo)
}

/// Starts these test files in their order, several at once. Prints the output of each when it ends,
/// and returns their rows.
pub(super) fn side_by_side(
    workspace: &Workspace,
    files: &[&str],
    skipped: &[&parts::OptIn],
    environment: &[(&str, String)],
) -> anyhow::Result<Vec<Row>> {
    let next = Mutex::new(files.iter());
    let rows = Mutex::new(Vec::new());
    let worker = || -> anyhow::Result<()> {
        loop {
            let taken = next.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some(file) = taken else {
                return Ok(());
            };
            println!("{file}: running");
            let start = Instant::now();
            let mut said = String::new();
            let is_machine = file.starts_with("vm_");
            // Most tests wait for Pods, so more of them run at once than there are processors.
            let threads = if is_machine { "1" } else { "6" };
            let mut selection = if *file == parts::UNIT {
                vec!["--lib", "--bins"]
            } else {
                vec!["--test", file]
            };
            selection.extend(["--", "--test-threads", threads]);
            let own = skipped.iter().filter(|opt_in| opt_in.file == *file);
            let names = own.flat_map(|opt_in| opt_in.tests);
            selection.extend(names.flat_map(|name| ["--skip", name]));
            let is_on_request = file.starts_with("kairos_") || is_machine;
            if is_on_request {
                // They print how long each step takes.
                selection.push("--nocapture");
            } else {
                selection.splice(..0, LIMIT);
            }
            let counts = run(workspace, &selection, environment, |line| {
                said.push_str(line);
                said.push('\n');
            })?;
            let row = Row::ran(file, counts, start.elapsed());
            println!("{file}: ended after {} s\n{said}", row.elapsed.as_secs());
            rows.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(row);
        }
    };
    let say = |seconds: u64| {
        let left = next.lock().unwrap_or_else(PoisonError::into_inner).len();
        let all = files.len();
        println!("running tests: {seconds} s, {left} of {all} files have not begun");
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(worker)).collect();
        meanwhile(LINE_INTERVAL, say, || {
            for worker in workers {
                match worker.join() {
                    Ok(ended) => ended?,
                    Err(_) => bail!("failed to read the output of tests: a thread has ended"),
                }
            }
            anyhow::Ok(())
        })
    })?;
    Ok(rows.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// Does `work`, and calls `say` with the elapsed seconds after each interval. Tests have lines on a
/// terminal too, because cargo and the test files would write into a bar.
fn meanwhile<T>(interval: Duration, say: impl Fn(u64) + Send, work: impl FnOnce() -> T) -> T {
    let (working, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            let begun = Instant::now();
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                say(begun.elapsed().as_secs());
            }
        });
        let done = work();
        drop(working);
        done
    })
}

/// Runs one selection and passes each line of output to `say`. If the run fails without a failed
/// test, or a test binary ends without a summary, this counts as one failure.
fn run(
    workspace: &Workspace,
    selection: &[&str],
    environment: &[(&str, String)],
    mut say: impl FnMut(&str),
) -> anyhow::Result<Counts> {
    let mut child = workspace
        .cargo(["test", "--workspace", "--no-fail-fast"])
        .args(selection)
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .stdout(Stdio::piped())
        .spawn()
        .context("failed to start `cargo test`")?;
    let Some(output) = child.stdout.take() else {
        bail!("failed to read the output of `cargo test`")
    };
    let mut counts = Counts::default();
    let mut without_summary = 0;
    for line in BufReader::new(output).split(b'\n') {
        let bytes = line.context("failed to read the output of `cargo test`")?;
        let line = String::from_utf8_lossy(&bytes);
        say(&line);
        if begins(&line) {
            without_summary += 1;
        }
        if let Some(summary) = summary(&line) {
            counts += summary;
            without_summary -= 1;
        }
    }
    let status = child.wait().context("failed to wait for `cargo test`")?;
    if without_summary > 0 {
        say(
            "a test binary has ended without its summary: one of its tests ended the process, or hung",
        );
    }
    if counts == Counts::default() {
        say("no test has run");
    }
    let is_good = status.success() && without_summary == 0 && counts.passed > 0;
    if !is_good && counts.failed == 0 {
        counts.failed = 1;
    }
    Ok(counts)
}

/// Reports whether this is the first line of a test binary: `running 3 tests`.
fn begins(line: &str) -> bool {
    let count = line.strip_prefix("running ").and_then(|rest| {
        let number = rest.strip_suffix(" tests").or(rest.strip_suffix(" test"))?;
        number.parse::<usize>().ok()
    });
    count.is_some()
}

/// Parses the summary line: `test result: ok. 3 passed; 0 failed; 0 ignored; …`.
fn summary(line: &str) -> Option<Counts> {
    let (_, numbers) = line.strip_prefix("test result: ")?.split_once(". ")?;
    let number = |word: &str| {
        numbers.split("; ").find_map(|field| {
            field
                .trim()
                .strip_suffix(word)?
                .trim()
                .parse::<usize>()
                .ok()
        })
    };
    Some(Counts {
        passed: number("passed")?,
        failed: number("failed")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runners_summary_line_is_read() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 7 filtered out; finished in 0.01s";
        assert_eq!(
            summary(line),
            Some(Counts {
                passed: 12,
                failed: 3
            })
        );
    }

    #[test]
    fn the_first_line_of_a_test_binary_is_known() {
        assert!(begins("running 1 test") && begins("running 12 tests"));
        assert!(!begins("running the tests") && !begins("running 3 tests at once"));
    }

    #[test]
    fn lines_are_printed_while_tests_are_silent() {
        let (said, heard) = mpsc::channel();
        let say = move |_: u64| said.send(()).unwrap();
        let silent = || heard.recv_timeout(Duration::from_mins(1));
        assert_eq!(meanwhile(Duration::from_millis(1), say, silent), Ok(()));
    }

    #[test]
    fn other_lines_are_not_a_summary() {
        for line in ["test a ... ok", "running 3 tests", "test result: ok", ""] {
            assert_eq!(summary(line), None, "{line}");
        }
    }
}
