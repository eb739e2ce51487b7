//! Upgrades generated clusters, and compares the result with `kubectl drain`.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test")]

mod busy;
#[path = "../guarantees/controllers.rs"]
mod controllers;
mod endings;
#[path = "../guarantees/environment.rs"]
mod environment;
#[path = "../guarantees/exception.rs"]
mod exception;
mod figures;
mod mornings;
mod situations;
mod tolerance;
mod unattended;

use std::collections::BTreeMap;

use cluster_model::{Cluster, Comparison, Counterexample, compare, in_parallel};

use crate::controllers::controllers;
use crate::environment::{number, variable};
use crate::exception::{Exceptions, lines};
use crate::tolerance::Rate;

/// Half of the default, like the timeout for workloads in these upgrades.
const POD_START_SECONDS: u32 = 300;

/// Clusters that have revealed a problem before. They stay the same when the generator changes.
const REGRESSIONS: &str = include_str!("clusters.txt");
/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 40;
const EXCEPTIONS: &str = include_str!("exceptions.txt");

struct Case {
    name: String,
    cluster: Cluster,
    /// Whether nobody has reviewed the cluster, so that it may meet a coincidence.
    is_new: bool,
}

impl Case {
    fn from_json(name: String, json: &str) -> Self {
        Self {
            name,
            cluster: json.parse().unwrap(),
            is_new: false,
        }
    }
}

fn parse(text: &str) -> impl Iterator<Item = Case> {
    lines(text).map(|(number, json)| Case::from_json(format!("line {number}"), json))
}

fn cases(is_fixed: bool, exceptions: &Exceptions) -> Vec<Case> {
    if let Some(lines) = variable("CLUSTER") {
        return parse(&lines).collect();
    }
    let first = number("SEED").unwrap_or(0);
    let generated = |count| {
        (first..first + count).map(|seed| Case {
            name: format!("seed {seed}"),
            cluster: Cluster::generate(seed),
            is_new: !is_fixed,
        })
    };
    let excused = exceptions
        .cases()
        .map(|json| Case::from_json("exception".to_owned(), json));
    match number("CLUSTERS") {
        Some(count) => generated(count).collect(),
        None => generated(SAMPLE)
            .chain(parse(REGRESSIONS))
            .chain(excused)
            .collect(),
    }
}

/// Returns the findings that fail the run.
fn failures<'a>(
    results: impl Iterator<Item = (&'a Case, &'a Comparison)>,
    exceptions: &Exceptions,
) -> Vec<&'a Counterexample> {
    let mut failures = Vec::new();
    let mut new_seed_findings = Vec::new();
    for (case, comparison) in results {
        let (coincidences, others): (Vec<_>, Vec<_>) = comparison
            .counterexamples
            .iter()
            .filter(|found| !exceptions.excuses(&found.class, &found.cluster.to_string()))
            .partition(|found| case.is_new && found.may_be_coincidence());
        failures.extend(others);
        if case.is_new {
            new_seed_findings.push(coincidences);
        }
    }
    let seeds = new_seed_findings.len().try_into().unwrap();
    let tolerated =
        Rate::from_exceptions(exceptions).map_or(0, |rate| rate.tolerance(seeds)) as usize;
    let affected = new_seed_findings
        .iter()
        .filter(|findings| !findings.is_empty())
        .count();
    println!(
        "{affected} of {seeds} new seeds may have met a coincidence, and {tolerated} are tolerated."
    );
    for found in new_seed_findings.into_iter().flatten() {
        println!("{} | {}", found.class, found.cluster);
        failures.extend((affected > tolerated).then_some(found));
    }
    failures
}

/// Returns the smallest cluster of each class with its story, or all stories if that is requested.
fn stories(failures: Vec<&Counterexample>) -> Vec<String> {
    if variable("NO_SHRINK").is_some() {
        return failures.iter().map(ToString::to_string).collect();
    }
    let mut classes = BTreeMap::<&str, Vec<&Counterexample>>::new();
    for found in failures {
        classes.entry(&found.class).or_default().push(found);
    }
    in_parallel(&classes.into_values().collect::<Vec<_>>(), |all| {
        let shortest = all
            .iter()
            .copied()
            .min_by_key(|found| found.size())
            .unwrap();
        shortest.clone().shrink(controllers).to_string()
    })
}

#[test]
fn good_image_completes_and_bad_image_stops() {
    let is_fixed = ["CLUSTER", "CLUSTERS", "SEED"]
        .iter()
        .all(|name| variable(name).is_none());
    let exceptions = Exceptions::parse(EXCEPTIONS);
    let cases = cases(is_fixed, &exceptions);
    let comparisons = in_parallel(&cases, |Case { name, cluster, .. }| {
        let comparison = compare(cluster, controllers);
        if variable("LINES").is_some() {
            println!("{name}: {}", figures::line(&comparison));
        }
        for found in &comparison.counterexamples {
            println!("{} ({name})\n    {cluster}", found.explanation());
        }
        comparison
    });
    let results = || cases.iter().zip(&comparisons);
    let counts = figures::counts(&comparisons);
    print!("{counts}");
    if let Some(seconds) =
        figures::seconds_per_node(results().map(|(case, comparison)| (&case.cluster, comparison)))
    {
        println!("A good image takes {seconds} s for each node.");
    }

    let all = || {
        comparisons
            .iter()
            .flat_map(|comparison| &comparison.counterexamples)
    };
    let mut report = stories(match variable("GUARANTEE") {
        Some(prefix) => all()
            .filter(|found| found.class.starts_with(&prefix))
            .collect(),
        None => failures(results(), &exceptions),
    });
    if is_fixed {
        let found: Vec<_> = all()
            .map(|found| (found.class.as_str(), found.cluster.to_string()))
            .collect();
        report.extend(exceptions.outdated(&found));
    }
    assert!(report.is_empty(), "\n{}", report.join("\n"));
    if is_fixed {
        insta::assert_snapshot!("counts", counts);
    }
}
