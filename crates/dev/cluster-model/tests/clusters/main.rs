//! Upgrades generated clusters, and compares the result with `kubectl drain`.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test")]

#[path = "../guarantees/controllers.rs"]
mod controllers;
#[path = "../guarantees/environment.rs"]
mod environment;
mod figures;
mod tolerance;
mod unattended;

use std::collections::BTreeMap;

use cluster_model::{Cluster, Comparison, Counterexample, compare, in_parallel};

use crate::controllers::controllers;
use crate::environment::{number, variable};

/// Half of the default, like the timeout for workloads in these upgrades.
const POD_START_SECONDS: u32 = 300;

/// Clusters that have revealed a problem before. They stay the same when the generator changes.
const REGRESSIONS: &str = include_str!("clusters.txt");
/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 40;
const KNOWN_VIOLATIONS: &str = include_str!("known-violations.txt");

struct Case {
    name: String,
    cluster: Cluster,
    expected: Expected,
}

/// The coincidences that a cluster may show.
enum Expected {
    /// Exactly these classes.
    Listed(Vec<String>),
    /// Any coincidence, as long as few clusters have one. This applies to seeds that nobody has
    /// reviewed.
    Rare,
}

/// Returns the lines that are neither empty nor comments, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Parses lines of the form `[CLASS] [CLASS] JSON`, with any number of classes.
fn parse(text: &str) -> Vec<Case> {
    lines(text)
        .map(|(number, line)| {
            let (classes, json) = line.split_at(line.find('{').unwrap());
            let classes = classes.split(['[', ']']).skip(1).step_by(2);
            Case {
                name: format!("line {number}"),
                cluster: json.parse().unwrap(),
                expected: Expected::Listed(classes.map(str::to_owned).collect()),
            }
        })
        .collect()
}

fn cases(is_fixed: bool) -> Vec<Case> {
    if let Some(lines) = variable("CLUSTER") {
        return parse(&lines);
    }
    let first = number("SEED").unwrap_or(0);
    let generated = |count| {
        (first..first + count).map(|seed| Case {
            name: format!("seed {seed}"),
            cluster: Cluster::generate(seed),
            expected: if is_fixed {
                Expected::Listed(Vec::new())
            } else {
                Expected::Rare
            },
        })
    };
    match number("CLUSTERS") {
        Some(count) => generated(count).collect(),
        None => generated(SAMPLE).chain(parse(REGRESSIONS)).collect(),
    }
}

/// Returns the findings that fail the run.
fn failures<'a>(
    results: impl Iterator<Item = (&'a Case, &'a Comparison)>,
) -> Vec<&'a Counterexample> {
    let mut failures = Vec::new();
    let mut new_seed_findings = Vec::new();
    for (case, comparison) in results {
        let (coincidences, others): (Vec<_>, Vec<_>) = comparison
            .counterexamples
            .iter()
            .filter(|found| {
                !found.is_limit() && lines(KNOWN_VIOLATIONS).all(|known| known.1 != found.class)
            })
            .partition(|found| found.may_be_coincidence());
        failures.extend(others);
        match &case.expected {
            Expected::Listed(classes) => {
                failures.extend(
                    coincidences
                        .into_iter()
                        .filter(|found| !classes.contains(&found.class)),
                );
            }
            Expected::Rare => new_seed_findings.push(coincidences),
        }
    }
    let seeds = new_seed_findings.len().try_into().unwrap();
    let tolerated = tolerance::MEASURED.tolerance(seeds) as usize;
    let affected = new_seed_findings
        .iter()
        .filter(|findings| !findings.is_empty())
        .count();
    println!(
        "{affected} of {seeds} new seeds may have met a coincidence, and {tolerated} are tolerated."
    );
    for found in new_seed_findings.into_iter().flatten() {
        println!("[{}] {}", found.class, found.cluster);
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
    let cases = cases(is_fixed);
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
        None => failures(results()),
    });
    for (case, comparison) in results() {
        let Expected::Listed(classes) = &case.expected else {
            continue;
        };
        for class in classes {
            if comparison
                .counterexamples
                .iter()
                .all(|found| found.class != *class)
            {
                report.push(format!("{} no longer shows {class}", case.name));
            }
        }
    }
    for (_, known) in lines(KNOWN_VIOLATIONS) {
        if is_fixed && all().all(|found| found.class != known) {
            report.push(format!(
                "{known} no longer occurs; remove it from known-violations.txt"
            ));
        }
    }
    assert!(report.is_empty(), "\n{}", report.join("\n"));
    if is_fixed {
        insta::assert_snapshot!("counts", counts);
    }
}
