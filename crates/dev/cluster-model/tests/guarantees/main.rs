//! Runs the nodeop-controller and the upgrade-controller against the model of a cluster.
//! `docs/decisions/cluster-model.md` describes the environment variables.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test")]

mod controllers;
mod cost;
mod diagram;
mod environment;
mod exception;
mod situations;

use std::fmt::Write as _;

use cluster_model::{
    Controllers, Coverage, Judgment, Scenario, SearchResult, configuration_table,
    interruption_table, node_config_table, random, rollback_table, search, shrink, table,
};
use controllers::controllers;
use environment::{number, variable};
use exception::Exceptions;

/// Shorter than the default, like the other timeouts of the scenarios.
const POD_START_SECONDS: u32 = 120;

const EXCEPTIONS: &str = include_str!("exceptions.txt");
/// Cases of the full table that have shown a bug in a controller, and so run on every change.
const REGRESSIONS: [&str; 14] = [
    "Configure/Pair/Worker/CommandStopsKubelet/Running+2:DenyHostPid",
    "Configure/Servers/ControlPlane/ChangeLosesGateway/AwaitingReboot+0:ExceedQuota",
    "Reboot/Pair/ControlPlane/Failed+2:Restore",
    "Upgrade/Four/Worker/SlowStart/Draining+0:InjectFailingInit",
    "Upgrade/Four/Worker/SlowStart/Draining+2:UnreliableRequests",
    "Upgrade/Four/Worker/SlowStart/Failed+2:SecondOperation",
    "Upgrade/Four/Worker/SlowStart/Preflight+2:NotReady",
    "Upgrade/Four/Worker/SlowStart/Rebooting+2:DeleteNode",
    "Upgrade/Four/Worker/SlowStart/Running+0:InjectFailingInit",
    "Upgrade/Four/Worker/SlowStart/Running+2:DeleteJob",
    "Upgrade/Four/Worker/SlowStart/Starting+0:InjectFailingInit",
    "Upgrade/Four/Worker/SlowStart/Starting+0:Protect",
    "Upgrade/Four/Worker/SlowStart/Waiting+0:InjectFailingInit",
    "Upgrade/Four/Worker/TwoDatabases/Running+2:ChangeImage",
];

type Table = fn(Controllers, Coverage) -> Vec<Scenario>;

/// The tables, each with its number of random scenarios, which `MODEL_TIMES` multiplies.
const TABLES: [(&str, Table, u64); 5] = [
    ("disturbances", table, 60),
    ("rollbacks", rollback_table, 10),
    ("configurations", configuration_table, 10),
    ("interruptions", interruption_table, 0),
    ("node-configs", node_config_table, 5),
];

fn scenarios(exceptions: &Exceptions) -> Vec<Scenario> {
    let coverage = match variable("TABLE").as_deref() {
        Some("full") => Coverage::Full,
        _ => Coverage::Rotating,
    };
    let only = variable("ONLY");
    let first = number("SEED").unwrap_or(0);
    let mut scenarios = Vec::new();
    for (name, table, combinations) in TABLES {
        if only.as_ref().is_some_and(|only| !only.contains(name)) {
            continue;
        }
        let cases = table(controllers, coverage);
        println!("{} cases in the table of {name}", cases.len());
        let seeds = first..first + combinations * number("TIMES").unwrap_or(1);
        scenarios.extend(seeds.map(|seed| random(&cases, seed)));
        scenarios.extend(cases);
    }
    if coverage == Coverage::Rotating && only.is_none() {
        let named = REGRESSIONS.into_iter().chain(exceptions.cases());
        scenarios.extend(named.map(|case| case.parse::<Scenario>().unwrap()));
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
    let exceptions = Exceptions::parse(EXCEPTIONS);
    let scenarios = scenarios(&exceptions);
    println!("running {} scenarios", scenarios.len());
    let prefix = variable("GUARANTEE");
    let is_excused = |class: &str, case: &str| match &prefix {
        Some(prefix) => !class.starts_with(prefix),
        None => exceptions.excuses(class, case),
    };
    let fails_fast = variable("FAIL_FAST").is_some();
    let judge = |class: &str, case: &str| {
        if is_excused(class, case) {
            Judgment::Excuse
        } else if fails_fast {
            Judgment::ReportAndStop
        } else {
            Judgment::Report
        }
    };
    let SearchResult {
        findings,
        transitions,
    } = search(&scenarios, controllers, judge);

    let mut report = String::new();
    for finding in &findings {
        let examples = finding.cases[..finding.cases.len().min(8)].join("\n    ");
        let class = &finding.violation.class;
        let cases = finding.cases.len();
        println!("{class}: {cases} cases, such as\n    {examples}");
        if !finding.is_excused {
            writeln!(report, "{}", shrink(finding.clone(), controllers)).unwrap();
        }
    }
    let is_complete = ["ONLY", "CASE", "SHARD", "LIMIT", "FAIL_FAST"]
        .iter()
        .all(|name| variable(name).is_none());
    for (transition, cases) in &transitions {
        println!("{transition}: {} cases", cases.len());
    }
    if is_complete {
        let found: Vec<_> = findings
            .iter()
            .flat_map(|finding| {
                let class = finding.violation.class.as_str();
                finding.cases.iter().map(move |case| (class, case.clone()))
            })
            .collect();
        for outdated in exceptions.outdated(&found) {
            writeln!(report, "{outdated}").unwrap();
        }
        for difference in diagram::differences(&transitions) {
            writeln!(report, "{difference}").unwrap();
        }
    }
    assert!(report.is_empty(), "\n{report}");
}
