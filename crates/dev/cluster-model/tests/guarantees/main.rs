//! Runs the nodeop-controller and the upgrade-controller against the model of a cluster.
//! `docs/decisions/cluster-model.md` describes the environment variables.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test")]

mod controllers;
mod diagram;
mod environment;
mod situations;

use std::fmt::Write as _;

use cluster_model::{
    Coverage, Scenario, SearchResult, Violation, random, rollback_table, search, shrink, table,
};
use controllers::controllers;
use environment::{number, variable};

/// Shorter than the default, like the other timeouts of the scenarios.
const POD_START_SECONDS: u32 = 120;

const KNOWN_VIOLATIONS: &str = include_str!("known-violations.txt");
/// Cases of the full table that have shown a bug in a controller, and so run on every change.
const REGRESSIONS: [&str; 8] = [
    "Reboot/Pair/ControlPlane/Failed+2:Restore",
    "Upgrade/Four/Worker/SlowStart/Draining+2:UnreliableRequests",
    "Upgrade/Four/Worker/SlowStart/Failed+2:SecondOperation",
    "Upgrade/Four/Worker/SlowStart/Preflight+2:NotReady",
    "Upgrade/Four/Worker/SlowStart/Rebooting+2:DeleteNode",
    "Upgrade/Four/Worker/SlowStart/Running+2:DeleteJob",
    "Upgrade/Four/Worker/SlowStart/Starting+0:Protect",
    "Upgrade/Four/Worker/TwoDatabases/Running+2:ChangeImage",
];
/// Cases that meet a documented corner case, each with the class that it has to show. That class
/// still fails the test in any other case.
const COINCIDENCES: [(&str, &str); 8] = [
    // A drained Node is deleted with its record, while a replacement is starting.
    (
        "Upgrade/Four/Worker/SlowStart/Failed+2:DeleteNode",
        "G9 last-ready-pod-evicted",
    ),
    // A drained node fails before its command starts, and so keeps no record.
    (
        "Upgrade/Four/Worker/SlowStart/Waiting+0:InjectFailingInit",
        "G9 last-ready-pod-evicted",
    ),
    (
        "Upgrade/Four/Worker/SlowStart/Draining+0:InjectFailingInit",
        "G9 last-ready-pod-evicted",
    ),
    (
        "Upgrade/Four/Worker/SlowStart/Starting+0:InjectFailingInit",
        "G9 last-ready-pod-evicted",
    ),
    (
        "Upgrade/Four/Worker/SlowStart/Running+0:InjectFailingInit",
        "G9 last-ready-pod-evicted",
    ),
    // The node is back from a power cut less than two minutes before its fallback is due.
    (
        "RollbackUpgrade/Four/Worker/ImageStartsNoPod/RollbackPreflight+0:PowerCut",
        "G12 wrong-fallback-shown",
    ),
    (
        "RollbackUpgrade/Four/Worker/ImageStartsNoPod/RollbackPreflight+2:PowerCut",
        "G12 wrong-fallback-shown",
    ),
    // A plain command gets its Job in the second in which the upgrade deletes its reboot Pod. That
    // Pod has never been able to start again.
    (
        "RollbackUpgrade/Four/Worker/ImageStartsNoPod/RollbackPreflight+0:SecondCommand",
        "G5 two-operations-on-one-node",
    ),
];
/// Number of random scenarios, unless `MODEL_TIMES` multiplies it.
const RANDOM_SCENARIOS: u64 = 60;
/// Like `RANDOM_SCENARIOS`, for the table of rollbacks.
const RANDOM_ROLLBACKS: u64 = 10;

/// Returns the classes of the known violations. A trailing `?` marks one that is not always found.
fn known_violations() -> impl Iterator<Item = &'static str> {
    KNOWN_VIOLATIONS
        .lines()
        .map(|line| line.split('#').next().unwrap().trim())
        .filter(|class| !class.is_empty())
}

fn scenarios() -> Vec<Scenario> {
    let coverage = match variable("TABLE").as_deref() {
        Some("full") => Coverage::Full,
        _ => Coverage::Rotating,
    };
    let mut scenarios = table(controllers, coverage);
    println!("{} cases in the table", scenarios.len());
    let first = number("SEED").unwrap_or(0);
    let seeds = first..first + RANDOM_SCENARIOS * number("TIMES").unwrap_or(1);
    let combined: Vec<_> = seeds.map(|seed| random(&scenarios, seed)).collect();
    scenarios.extend(combined);
    let rollbacks = rollback_table(controllers, coverage);
    println!("{} cases in the table of rollbacks", rollbacks.len());
    let seeds = first..first + RANDOM_ROLLBACKS * number("TIMES").unwrap_or(1);
    scenarios.extend(seeds.map(|seed| random(&rollbacks, seed)));
    scenarios.extend(rollbacks);
    if coverage == Coverage::Rotating {
        let mut found = table(controllers, Coverage::Full);
        found.retain(|case| REGRESSIONS.contains(&case.to_string().as_str()));
        assert_eq!(found.len(), REGRESSIONS.len());
        scenarios.extend(found);
    }
    if let Some(patterns) = variable("CASE") {
        scenarios.retain(|scenario| {
            let name = scenario.to_string();
            let has = |text: &str| match text.strip_prefix('!') {
                Some(text) => !name.contains(text),
                None => name.contains(text),
            };
            patterns.split('|').any(|texts| texts.split(',').all(has))
        });
    }
    // Shuffle, so that any prefix is a sample of the whole.
    fastrand::Rng::with_seed(0).shuffle(&mut scenarios);
    if let Some(shard) = variable("SHARD") {
        let (index, count) = shard.split_once('/').unwrap();
        let [index, count] = [index, count].map(|part| part.parse::<usize>().unwrap());
        assert!(index < count, "MODEL_SHARD counts from 0");
        scenarios = scenarios.into_iter().skip(index).step_by(count).collect();
    }
    if let Some(limit) = number("LIMIT") {
        scenarios.truncate(limit.try_into().unwrap());
    }
    assert!(!scenarios.is_empty(), "no case matches MODEL_CASE");
    scenarios
}

#[test]
fn guarantees_hold_under_every_disturbance() {
    let mut scenarios = scenarios();
    for (case, class) in COINCIDENCES {
        for known in scenarios.extract_if(.., |scenario| scenario.to_string() == case) {
            let findings = search(&[known], controllers, |_| false).findings;
            let classes: Vec<_> = findings
                .iter()
                .map(|finding| &finding.violation.class)
                .collect();
            assert_eq!(classes, [class], "{case}");
        }
    }
    println!("running {} scenarios", scenarios.len());
    let prefix = variable("GUARANTEE");
    let is_reported = |violation: &Violation| match &prefix {
        Some(prefix) => violation.class.starts_with(prefix),
        None => known_violations().all(|known| known.trim_end_matches('?') != violation.class),
    };
    let fails_fast = variable("FAIL_FAST").is_some();
    let SearchResult {
        findings,
        transitions,
    } = search(&scenarios, controllers, |found| {
        fails_fast && is_reported(found)
    });

    let mut report = String::new();
    for finding in &findings {
        let examples = finding.cases[..finding.cases.len().min(8)].join("\n    ");
        let class = &finding.violation.class;
        let cases = finding.cases.len();
        println!("{class}: {cases} cases, such as\n    {examples}");
        if is_reported(&finding.violation) {
            writeln!(report, "{}", shrink(finding.clone(), controllers)).unwrap();
        }
    }
    let is_complete = ["CASE", "SHARD", "LIMIT", "FAIL_FAST"]
        .iter()
        .all(|name| variable(name).is_none());
    for known in known_violations().filter(|known| is_complete && !known.ends_with('?')) {
        if findings.iter().all(|found| found.violation.class != known) {
            writeln!(
                report,
                "{known} no longer occurs; remove it from known-violations.txt"
            )
            .unwrap();
        }
    }
    for (transition, cases) in &transitions {
        println!("{transition}: {} cases", cases.len());
    }
    if is_complete {
        for difference in diagram::differences(&transitions) {
            writeln!(report, "{difference}").unwrap();
        }
    }
    assert!(report.is_empty(), "\n{report}");
}
