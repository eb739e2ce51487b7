//! Runs the test binaries of each test file, and reads their summary lines.

use std::{ffi::OsString, process::Command, thread, time::Instant};

use anyhow::{Context as _, ensure};
use assets::Progress;

use super::{
    binaries::Binary,
    gate,
    report::{Counts, Row},
    schedule,
};
use crate::{
    output,
    root::Root,
    suites::{IGNORED, OptIn, Suite, TestFile},
    workspace::Workspace,
};

/// Kills a test file that hangs. Its output then names the test, which has been running for over 60
/// seconds. The longest file takes 37 minutes if one of two cores is busy.
const TIMEOUT: [&str; 3] = ["timeout", "--foreground", "60m"];

/// What to run, and how.
pub(super) struct Plan<'a> {
    pub(super) files: Vec<TestFile<'a>>,
    /// Restricts the files with a cluster to [the tests of the gate](gate::has_test).
    pub(super) is_gate: bool,
    /// The tests whose Kairos binary was not supplied.
    pub(super) skipped: Vec<&'a OptIn>,
    pub(super) environment: Vec<(&'static str, String)>,
    /// How to run the files with real nodes.
    pub(super) root: Option<&'a Root>,
}

impl<'a> Plan<'a> {
    /// Returns the files of the suites for which `is_selected` is true.
    pub(super) fn select(&self, is_selected: impl Fn(Suite) -> bool) -> Vec<TestFile<'a>> {
        self.files
            .iter()
            .copied()
            .filter(|file| is_selected(file.suite))
            .collect()
    }

    /// Returns the part of the command line that comes before the test binary.
    fn prefix(&self, file: TestFile) -> Vec<String> {
        let mut prefix = match self.root {
            Some(root) if file.suite.needs_real_nodes() => root.prefix(&self.environment),
            _ => Vec::new(),
        };
        if !file.is_on_request() {
            prefix.extend(TIMEOUT.map(str::to_owned));
        }
        prefix
    }

    /// Returns the tests of a file in `e2e/tests`, given the output of `--list`. A filter would not
    /// do, because it matches anywhere in a name: `cluster::` also selects `chart_cluster::`.
    fn tests_in<'list>(&self, file: TestFile, list: &'list str) -> Vec<&'list str> {
        let skipped: Vec<&str> = self
            .skipped
            .iter()
            .filter(|opt_in| opt_in.file == file.name)
            .flat_map(|opt_in| opt_in.tests)
            .copied()
            .collect();
        list.lines()
            .filter_map(|line| line.strip_suffix(": test"))
            .filter(|test| test.split("::").nth(1) == Some(file.name))
            .filter(|test| !self.is_gate || gate::has_test(test))
            .filter(|test| !skipped.iter().any(|text| test.contains(text)))
            .collect()
    }

    /// Returns the command that runs those tests of a binary that belong to this file.
    fn command(
        &self,
        workspace: &Workspace,
        file: TestFile,
        binary: &Binary,
    ) -> anyhow::Result<Command> {
        let mut words = self
            .prefix(file)
            .into_iter()
            .map(OsString::from)
            .chain([binary.path.clone().into()]);
        let mut command = workspace.command(words.next().unwrap_or_default());
        // Most tests wait for Pods, so more of them run at once than there are CPUs.
        let threads = if file.suite == Suite::Vm { "1" } else { "6" };
        command
            .args(words)
            .args(["--test-threads", threads])
            .current_dir(&binary.directory)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            // Otherwise insta would ask cargo.
            .env("INSTA_WORKSPACE_ROOT", &workspace.root);
        // Tests may rely on this variable, because `cargo test` sets it.
        let manifest = binary.directory.join("Cargo.toml");
        command.envs(
            workspace
                .packages
                .iter()
                .filter(|package| package.manifest_path == manifest)
                .map(|package| ("CARGO_PKG_NAME", package.name.as_str())),
        );
        if file.name == IGNORED {
            command.arg("--ignored");
        }
        if file.is_on_request() {
            // They print how long each step takes.
            command.arg("--nocapture");
        }
        if file.suite.needs_cluster() {
            let list = list_tests(binary)?;
            let tests = self.tests_in(file, &list);
            // Without a name, the binary would run the tests of all files.
            ensure!(!tests.is_empty(), "the file {} has no test", file.name);
            command.arg("--exact").args(tests);
        }
        Ok(command)
    }
}

fn list_tests(binary: &Binary) -> anyhow::Result<String> {
    let output = Command::new(&binary.path)
        .arg("--list")
        .output()
        .with_context(|| format!("failed to run {}", binary.path.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs these files, several at once, and returns their rows.
pub(super) fn run_files(
    workspace: &Workspace,
    plan: &Plan,
    files: &[TestFile],
    binaries: &[Binary],
) -> anyhow::Result<Vec<Row>> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    schedule::run_all(files, cores, |file| {
        run_file(workspace, plan, file, binaries)
    })
}

/// Runs a test file, and prints its result. Also prints its output if it fails. A file that runs
/// only on request can take hours, so its output appears as it is written.
fn run_file(
    workspace: &Workspace,
    plan: &Plan,
    file: TestFile,
    binaries: &[Binary],
) -> anyhow::Result<Row> {
    let name = file.name;
    let _shown = Progress::show(&format!("testing {name}"));
    let start = Instant::now();
    let is_live = file.is_on_request();
    let mut counts = Counts::default();
    for binary in binaries.iter().filter(|binary| binary.contains(file)) {
        let command = plan.command(workspace, file, binary)?;
        let (has_passed, text) = output::capture(command, |line| {
            if is_live {
                assets::print(line);
            }
        })?;
        let (result, problem) = evaluate(has_passed, &text);
        if !is_live && (result.failed > 0 || output::is_verbose()) {
            assets::print(text);
        }
        if let Some(problem) = problem {
            assets::print(format!("{}: {problem}", binary.path.display()));
        }
        counts += result;
    }
    if counts.passed + counts.failed == 0 {
        assets::print(format!("{name}: no test has run"));
        counts.failed = 1;
    }
    let row = Row::ran(name, counts, start.elapsed());
    let Counts { passed, failed, .. } = counts;
    let seconds = row.elapsed.as_secs();
    assets::print(format!(
        "{name}: {passed} passed, {failed} failed in {seconds} s"
    ));
    Ok(row)
}

/// Counts the tests in the output of one binary. If the binary has failed without a failed test, or
/// has exited without a summary, this counts as one failure, and the second value says why.
fn evaluate(has_passed: bool, text: &str) -> (Counts, Option<&'static str>) {
    let summaries: Vec<Counts> = text.lines().filter_map(summary).collect();
    let headers = text.lines().filter(|line| is_header(line)).count();
    let mut counts = Counts::default();
    for summary in &summaries {
        counts += *summary;
    }
    let problem = if summaries.len() < headers.max(1) {
        Some("exited without its summary: one of its tests aborted the process, or hung")
    } else if !has_passed && counts.failed == 0 {
        Some("failed although its tests have passed")
    } else {
        None
    };
    if problem.is_some() {
        counts.failed = counts.failed.max(1);
    }
    (counts, problem)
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

    fn plan<'a>(root: Option<&'a Root>, skipped: Vec<&'a OptIn>) -> Plan<'a> {
        Plan {
            files: Vec::new(),
            is_gate: false,
            skipped,
            environment: Vec::new(),
            root,
        }
    }

    #[test]
    fn only_real_nodes_run_under_sudo() {
        let root = Root::Sudo(vec!["sudo".to_owned()]);
        for (suite, name, expected) in [
            (Suite::Nodes, "node_reboot", "sudo"),
            (Suite::Nodes, "artifact_build", "sudo"),
            (Suite::Vm, "vm_upgrade", "sudo"),
            (Suite::Kwok, "kwok_nodeop", "timeout"),
            (Suite::Unit, "process", "timeout"),
            (Suite::Unit, crate::suites::UNIT, "timeout"),
        ] {
            let prefix = plan(Some(&root), Vec::new()).prefix(TestFile { suite, name });
            assert_eq!(prefix[0], expected, "{name}");
        }
    }

    #[test]
    fn file_has_only_tests_of_its_module() {
        let list = "api::chart_cluster::installs: test\napi::cluster::starts: test\n\
                    api::cluster::tools::real_agent_runs: test\napi::cluster_two::starts: test\n\n\
                    4 tests, 0 benchmarks\n";
        let file = TestFile {
            suite: Suite::Api,
            name: "cluster",
        };
        assert_eq!(
            plan(None, Vec::new()).tests_in(file, list),
            [
                "api::cluster::starts",
                "api::cluster::tools::real_agent_runs"
            ]
        );
        let opt_in = OptIn {
            binary: "kairos-agent",
            file: "cluster",
            tests: &["real_agent"],
        };
        assert_eq!(
            plan(None, vec![&opt_in]).tests_in(file, list),
            ["api::cluster::starts"]
        );
    }

    #[test]
    fn abnormal_exit_counts_as_failure() {
        let complete = "running 1 test\ntest result: ok. 1 passed; 0 failed; 0 ignored";
        assert_eq!(evaluate(true, complete), (Counts::new(1, 0), None));
        assert_eq!(evaluate(false, complete).0, Counts::new(1, 1));
        for text in ["running 1 test", ""] {
            assert_eq!(evaluate(true, text).0, Counts::new(0, 1), "{text}");
        }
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
