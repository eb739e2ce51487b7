//! The table that `cargo xtask test` prints at the end.

use std::{ops::AddAssign, process::ExitCode, time::Duration};

use crate::{output, suites::IGNORED};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) ignored: usize,
}

impl Counts {
    pub(super) fn new(passed: usize, failed: usize) -> Self {
        Self {
            passed,
            failed,
            ignored: 0,
        }
    }

    /// Returns the counts of a single check.
    pub(super) fn single(has_passed: bool) -> Self {
        Self::new(has_passed.into(), (!has_passed).into())
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.ignored += other.ignored;
    }
}

/// The result of a test file or of a check.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) counts: Counts,
    pub(super) elapsed: Duration,
}

impl Row {
    pub(super) fn ran(name: &str, counts: Counts, elapsed: Duration) -> Self {
        Self {
            name: name.to_owned(),
            counts,
            elapsed,
        }
    }

    pub(super) fn is_good(&self) -> bool {
        self.counts.failed == 0
    }
}

/// The outcome of a run.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The build and the RBAC audit. They do not count as tests.
    pub(super) checks: Vec<Row>,
    /// One row for each test file.
    pub(super) tests: Vec<Row>,
    /// What did not run and why, where that is allowed.
    pub(super) not_run: Vec<String>,
    /// The same for tests that were required to run. Each fails the run.
    pub(super) required_but_not_run: Vec<String>,
}

impl Report {
    /// Adds the row of a check that either passes or fails.
    pub(super) fn add_check(&mut self, name: &str, has_passed: bool, elapsed: Duration) {
        self.checks
            .push(Row::ran(name, Counts::single(has_passed), elapsed));
    }

    pub(super) fn print(&self) -> ExitCode {
        if let Some(time) = output::total_time() {
            let (minutes, seconds) = (time.as_secs() / 60, time.as_secs() % 60);
            println!("\nfinished after {minutes} min {seconds} s, including the compilation");
        }
        println!("{}", self.lines().join("\n"));
        if self.is_good() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        }
    }

    pub(super) fn is_good(&self) -> bool {
        self.checks.iter().chain(&self.tests).all(Row::is_good)
            && self.required_but_not_run.is_empty()
    }

    /// Returns the tables, the number of tests, and then any failure that this number does not
    /// show.
    fn lines(&self) -> Vec<String> {
        let mut lines = [table("checks", &self.checks), table("tests", &self.tests)].concat();
        lines.push(String::new());
        lines.extend(self.not_run.iter().map(|what| format!("not run: {what}")));
        let mut sum = Counts::default();
        for row in &self.tests {
            sum += row.counts;
        }
        let run_separately = self
            .tests
            .iter()
            .find(|row| row.name == IGNORED)
            .map_or(0, |row| row.counts.passed + row.counts.failed);
        let ignored = match sum.ignored.saturating_sub(run_separately) {
            0 => String::new(),
            count => format!(", {count} ignored"),
        };
        lines.push(format!(
            "{} passed, {} failed{ignored}",
            sum.passed, sum.failed
        ));
        lines.extend(
            self.checks
                .iter()
                .filter(|row| !row.is_good())
                .map(|row| format!("error: the check {} failed", row.name)),
        );
        lines.extend(
            self.required_but_not_run
                .iter()
                .map(|what| format!("error: not run: {what}")),
        );
        lines
    }
}

fn table(title: &str, rows: &[Row]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let lines = rows.iter().map(|row| {
        let Counts { passed, failed, .. } = row.counts;
        let name = &row.name;
        let seconds = row.elapsed.as_secs();
        format!("{name:<20}  {passed:>6}  {failed:>6}  {seconds:>7}")
    });
    let header = format!("\n{title:<20}  passed  failed  seconds");
    std::iter::once(header).chain(lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let row = |name, passed| Row::ran(name, Counts::new(passed, 0), Duration::ZERO);
        Report {
            checks: vec![row("build", 1), row("rbac", 86)],
            tests: vec![row("unit", 600), row("kwok_nodeop", 50)],
            not_run: vec!["tests with auroraboot".to_owned()],
            required_but_not_run: Vec::new(),
        }
    }

    #[test]
    fn total_counts_only_tests() {
        assert_eq!(report().lines().last().unwrap(), "650 passed, 0 failed");
        assert!(report().is_good());
    }

    #[test]
    fn failed_check_fails_run_and_comes_last() {
        let mut report = report();
        report.checks[0].counts.failed = 1;
        assert_eq!(
            report.lines().last().unwrap(),
            "error: the check build failed"
        );
        assert!(!report.is_good());
    }

    #[test]
    fn skipped_required_tests_fail_run() {
        let mut report = report();
        report.required_but_not_run.push("real nodes".to_owned());
        assert_eq!(report.lines().last().unwrap(), "error: not run: real nodes");
        assert!(!report.is_good());
    }
}
