//! Runs `cargo test` for each test file, and reads the summary lines.

use std::{
    collections::VecDeque,
    iter,
    sync::{Mutex, PoisonError},
    thread,
    time::Instant,
};

use anyhow::bail;
use assets::Progress;

use super::report::{Counts, Row};
use crate::{
    output,
    root::Root,
    suites::{self, OptIn, Suite},
    workspace::{Workspace, compile},
};

/// The CPU cores for one file with real nodes and two other files, which mostly wait for Pods and
/// leases. Each real node has a cgroup of its own, so more nodes would starve all other processes.
const CORES_PER_GROUP: usize = 2;
/// Limits the memory and the inotify instances that a run needs on a large machine.
const MAX_GROUPS: usize = 2;
/// Kills a test file that hangs. Its output then names the test, which has been running for over 60
/// seconds. The longest file takes 20 minutes on a busy machine.
const TIMEOUT: [&str; 3] = ["timeout", "--foreground", "40m"];
/// The files for which an optimized build saves more time than it takes, and its arguments.
const OPTIMIZED_FILES: [&str; 2] = ["clusters", "guarantees"];
const OPTIMIZE: [&str; 2] = ["--config", ".cargo/model.toml"];

/// What to run, and how.
pub(super) struct Plan<'a> {
    /// The test files, in the order in which they start.
    pub(super) files: Vec<&'a str>,
    /// The tests whose Kairos binary was not supplied.
    pub(super) skipped: Vec<&'a OptIn>,
    pub(super) environment: Vec<(&'static str, String)>,
    /// How to run the files with real nodes.
    pub(super) root: Option<&'a Root>,
}

impl Plan<'_> {
    /// Returns the arguments of `cargo test` for one file.
    fn arguments(&self, file: &str) -> Vec<String> {
        let suite = Suite::for_file("e2e", file).unwrap_or(Suite::Unit);
        let is_on_request = suites::is_on_request(file);
        // Cargo itself runs as the user, and starts the test binary through this command line.
        let mut runner = match self.root {
            Some(root) if suite.needs_real_nodes() => root.prefix(&self.environment),
            _ => Vec::new(),
        };
        if !is_on_request {
            runner.extend(TIMEOUT.map(str::to_owned));
        }
        // An array of JSON strings is valid TOML.
        let config = format!("target.'cfg(all())'.runner = {}", serde_json::json!(runner));

        let mut arguments = Vec::new();
        if !runner.is_empty() {
            arguments.extend(["--config", &config]);
        }
        if OPTIMIZED_FILES.contains(&file) {
            arguments.extend(OPTIMIZE);
        }
        if file == suites::UNIT {
            arguments.extend(["--lib", "--bins"]);
        } else {
            arguments.extend(["--test", file]);
        }
        // Most tests wait for Pods, so more of them run at once than there are CPUs.
        let threads = if suite == Suite::Vm { "1" } else { "6" };
        arguments.extend(["--", "--test-threads", threads]);
        if is_on_request {
            // They print how long each step takes.
            arguments.push("--nocapture");
        }
        arguments.extend(
            self.skipped
                .iter()
                .filter(|opt_in| opt_in.file == file)
                .flat_map(|opt_in| opt_in.tests)
                .flat_map(|name| ["--skip", name]),
        );
        arguments.into_iter().map(str::to_owned).collect()
    }
}

/// Builds all tests and the binaries that tests start. Returns `true` if they compile. With several
/// calls, cargo would compile most dependencies twice.
pub(super) fn build(workspace: &Workspace) -> anyhow::Result<bool> {
    let cargo = workspace.cargo(["build", "--workspace", "--bins", "--tests"]);
    compile("compiling all tests", cargo)
}

/// Runs the unit tests, and then the other files, several at once. Returns their rows.
pub(super) fn run_files(workspace: &Workspace, plan: &Plan) -> anyhow::Result<Vec<Row>> {
    // Later, this build would hold cargo's lock and starve the tests that have deadlines.
    if plan.files.iter().any(|file| OPTIMIZED_FILES.contains(file)) {
        let mut cargo = workspace.cargo(["test", "--workspace", "--no-run"]);
        cargo
            .args(OPTIMIZE)
            .args(OPTIMIZED_FILES.map(|file| format!("--test={file}")));
        // If they do not compile, their rows say so.
        compile("optimizing the model", cargo)?;
    }
    let cores = thread::available_parallelism().map_or(1, usize::from);
    schedule(&plan.files, cores, |file| run_file(workspace, plan, file))
}

/// Calls `run` for each file, as many at once as these CPU cores allow.
fn schedule<T: Send>(
    files: &[&str],
    cores: usize,
    run: impl Fn(&str) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let mut results = Vec::new();
    if files.contains(&suites::UNIT) {
        results.push(run(suites::UNIT)?);
    }
    let (with_nodes, others): (VecDeque<&str>, _) = files
        .iter()
        .filter(|file| **file != suites::UNIT)
        .partition(|file| Suite::for_file("e2e", file).is_some_and(Suite::needs_real_nodes));
    let [with_nodes, others] = [with_nodes, others].map(Mutex::new);
    // The queues from which each worker of a group takes its files.
    let group: [&[_]; 3] = [&[&with_nodes, &others], &[&others], &[&others]];
    let groups = (cores / CORES_PER_GROUP).clamp(1, MAX_GROUPS);
    thread::scope(|scope| {
        let workers: Vec<_> = group
            .repeat(groups)
            .into_iter()
            .map(|queues| {
                scope.spawn(|| {
                    iter::from_fn(|| next_file(queues))
                        .map(&run)
                        .collect::<anyhow::Result<Vec<T>>>()
                })
            })
            .collect();
        for worker in workers {
            let Ok(finished) = worker.join() else {
                bail!("failed to read the output of tests: a thread panicked");
            };
            results.extend(finished?);
        }
        Ok(results)
    })
}

fn next_file<'a>(queues: &[&Mutex<VecDeque<&'a str>>]) -> Option<&'a str> {
    queues.iter().find_map(|queue| {
        queue
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    })
}

/// Runs a test file, and prints its result. Also prints its output if it fails. A file that runs
/// only on request can take hours, so its output appears as it is written.
fn run_file(workspace: &Workspace, plan: &Plan, file: &str) -> anyhow::Result<Row> {
    let _shown = Progress::show(&format!("testing {file}"));
    let start = Instant::now();
    let is_live = suites::is_on_request(file);
    let on_line = |line: &str| {
        if is_live {
            assets::print(line);
        }
    };
    let (counts, text) = run(workspace, &plan.arguments(file), &plan.environment, on_line)?;
    let row = Row::ran(file, counts, start.elapsed());
    if !is_live && (!row.is_good() || output::is_verbose()) {
        assets::print(text);
    }
    let Counts { passed, failed, .. } = counts;
    let seconds = row.elapsed.as_secs();
    assets::print(format!(
        "{file}: {passed} passed, {failed} failed in {seconds} s"
    ));
    Ok(row)
}

/// Runs one selection, and returns its counts and its output. If the run fails without a failed
/// test, or a test binary exits without a summary, this counts as one failure.
fn run(
    workspace: &Workspace,
    selection: &[String],
    environment: &[(&str, String)],
    mut on_line: impl FnMut(&str),
) -> anyhow::Result<(Counts, String)> {
    let mut cargo = workspace.cargo(["test", "--workspace", "--no-fail-fast"]);
    cargo
        .args(selection)
        .envs(environment.iter().map(|(name, value)| (name, value)));
    let (has_passed, mut text) = output::capture(cargo, &mut on_line)?;
    let mut counts = Counts::default();
    let mut without_summary = 0;
    for line in text.lines() {
        if is_header(line) {
            without_summary += 1;
        }
        if let Some(summary) = summary(line) {
            counts += summary;
            without_summary -= 1;
        }
    }
    let mut add_line = |line: &str| {
        on_line(line);
        text.extend([line, "\n"]);
    };
    if without_summary > 0 {
        add_line(
            "a test binary exited without its summary: one of its tests aborted the process, \
             or hung",
        );
    }
    if counts == Counts::default() {
        add_line("no test has run");
    }
    let is_good = has_passed && without_summary == 0 && counts.passed > 0;
    if !is_good && counts.failed == 0 {
        counts.failed = 1;
    }
    Ok((counts, text))
}

/// Returns `true` if this is the first line of a test binary: `running 3 tests`.
fn is_header(line: &str) -> bool {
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
        ignored: number("ignored")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_summary_line() {
        let line = "test result: FAILED. 12 passed; 3 failed; 1 ignored; 0 measured; \
                    7 filtered out; finished in 0.01s";
        assert_eq!(
            summary(line),
            Some(Counts {
                passed: 12,
                failed: 3,
                ignored: 1
            })
        );
    }

    #[test]
    fn only_real_nodes_run_under_sudo() {
        let root = Root::Sudo(vec!["sudo".to_owned()]);
        let plan = Plan {
            files: Vec::new(),
            skipped: Vec::new(),
            environment: Vec::new(),
            root: Some(&root),
        };
        for (file, expected) in [
            ("node_reboot", true),
            ("artifact_build", true),
            ("vm_upgrade", true),
            ("kwok_nodeop", false),
            ("process", false),
            (suites::UNIT, false),
        ] {
            let line = plan.arguments(file).join(" ");
            assert_eq!(line.contains(r#"runner = ["sudo""#), expected, "{line}");
        }
    }

    /// Two cores run only one file with real nodes at a time.
    #[test]
    fn schedules_unit_first_and_real_nodes_serially() {
        let files = [
            "artifact_a",
            "node_b",
            "node_c",
            "kwok_a",
            "kwok_b",
            suites::UNIT,
        ];
        let started = Mutex::new(Vec::new());
        // Lets no worker take a second file before each has one.
        let all_busy = std::sync::Barrier::new(3);
        let threads = schedule(&files, 2, |file| {
            let mut started = started.lock().unwrap();
            started.push(file.to_owned());
            let count = started.len();
            drop(started);
            if (2..=4).contains(&count) {
                all_busy.wait();
            }
            Ok((file.to_owned(), thread::current().id()))
        })
        .unwrap();
        assert_eq!(started.lock().unwrap()[0], suites::UNIT);
        assert_eq!(threads.len(), files.len());
        let thread_of = |name| threads.iter().find(|(file, _)| file == name).unwrap().1;
        assert_eq!(
            ["node_b", "node_c"].map(thread_of),
            [thread_of("artifact_a"); 2]
        );
    }

    #[test]
    fn recognizes_header_line() {
        assert!(is_header("running 1 test") && is_header("running 12 tests"));
        assert!(!is_header("running the tests") && !is_header("running 3 tests at once"));
    }

    #[test]
    fn other_lines_are_no_summary() {
        for line in ["test a ... ok", "running 3 tests", "test result: ok", ""] {
            assert_eq!(summary(line), None, "{line}");
        }
    }
}
