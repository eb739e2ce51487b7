//! Upgrades generated clusters to a good image among outages, rollouts, scaling, preemption,
//! taints, failed pulls and closing windows.

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use cluster_model::{BusyCluster, BusyEnd, BusyRun, Cause, Image, in_parallel};

use crate::controllers::controllers;
use crate::environment::{number, variable};
use crate::exception::{Exceptions, lines};

/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 40;
const EXCEPTIONS: &str = include_str!("busy-exceptions.txt");

/// Returns the seeds that `MODEL_SEEDS` lists, or else a range of them.
pub(crate) fn seeds(default_count: u64) -> Vec<u64> {
    if let Some(list) = variable("SEEDS") {
        return list.split(',').map(|seed| seed.parse().unwrap()).collect();
    }
    let first = number("SEED").unwrap_or(0);
    (first..first + number("CLUSTERS").unwrap_or(default_count)).collect()
}

/// Returns the images that `MODEL_IMAGE` chooses.
pub(crate) fn images(default: &[Image]) -> Vec<Image> {
    match variable("IMAGE").as_deref() {
        None => default.to_vec(),
        Some("good") => vec![Image::Good],
        Some("bad") => vec![Image::Bad],
        Some(other) => panic!("MODEL_IMAGE is good or bad, not {other}"),
    }
}

pub(crate) fn story(cluster: &BusyCluster, run: &BusyRun) -> String {
    let events = run
        .story
        .iter()
        .map(|(at, line)| format!("{at:>6} s  {line}"));
    let mut lines = vec![format!("MODEL_BUSY='{cluster}'")];
    lines.extend(events);
    lines.join("\n")
}

/// Upgrades a cluster, and prints the story if that is requested.
pub(crate) fn upgrade(name: &str, cluster: &BusyCluster, image: Image) -> BusyRun {
    let mut run = cluster.upgrade(image, controllers);
    if variable("STORY").is_some() {
        println!("busy {name}, {image} image:\n{}", story(cluster, &run));
    }
    run.story = Vec::new();
    run
}

fn run(name: &str, cluster: &BusyCluster, image: Image) -> BusyRun {
    let run = upgrade(name, cluster, image);
    if variable("LINES").is_some() {
        let BusyRun {
            end,
            reason,
            cause,
            reached,
            short,
            message,
            ..
        } = &run;
        println!("busy {name}: {end} {reason} {cause:?} {reached:?} short={short:?}: {message}");
    }
    for found in &run.counterexamples {
        println!("{} (busy {name})", found.explanation());
    }
    run
}

fn print_figures(runs: &[&BusyRun]) {
    println!("{} busy clusters:", runs.len());
    let mut ends = BTreeMap::<_, usize>::new();
    for run in runs {
        *ends.entry((run.cause, run.end, &run.reason)).or_default() += 1;
    }
    for ((cause, end, reason), count) in ends {
        let cause = cause.map_or_default(|cause| format!(": {reason}, {cause:?}"));
        println!("{count:>6}  {end}{cause}");
    }
    let failing = runs.iter().filter(|run| !run.counterexamples.is_empty());
    println!("{} fail a check.", failing.count());
}

fn run_seed(seed: u64) -> BusyRun {
    BusyCluster::generate(seed).upgrade(Image::Good, controllers)
}

/// The outage begins seven seconds into the wait for the replacements, and outlasts it.
#[test]
fn outage_during_wait_explains_stop() {
    assert_eq!(run_seed(1077).cause, Some(Cause::WorkloadStaysDown));
}

/// A workload has two outages three seconds apart, which together outlast the timeout.
#[test]
fn upgrade_outlasts_two_outages() {
    assert_eq!(run_seed(162_101_916).end, BusyEnd::Completed);
}

/// Two workers have one replica each, and an administrator has tainted one of them.
#[test]
fn taint_does_not_lift_pdb() {
    let found = run_seed(161_901_323).counterexamples;
    assert_eq!(
        found.iter().map(ToString::to_string).collect::<String>(),
        ""
    );
}

/// Returns the clusters of a run, each with its name.
fn cases(is_fixed: bool, exceptions: &Exceptions) -> Vec<(String, BusyCluster)> {
    if let Some(text) = variable("BUSY") {
        return lines(&text)
            .map(|(number, json)| (format!("line {number}"), json.parse().unwrap()))
            .collect();
    }
    let mut seeds = seeds(SAMPLE);
    if is_fixed {
        seeds.extend(exceptions.cases().map(|seed| seed.parse::<u64>().unwrap()));
    }
    seeds
        .into_iter()
        .map(|seed| (seed.to_string(), BusyCluster::generate(seed)))
        .collect()
}

#[test]
fn busy_cluster_stops_only_for_real_damage() {
    let is_fixed = ["BUSY", "CLUSTERS", "IMAGE", "SEED", "SEEDS"]
        .iter()
        .all(|name| variable(name).is_none());
    let exceptions = Exceptions::parse(EXCEPTIONS);
    let cases = cases(is_fixed, &exceptions);
    let image = images(&[Image::Good])[0];
    // A panic in one cluster must not cost the results of a long run.
    let runs = in_parallel(&cases, |(name, cluster)| {
        catch_unwind(|| run(name, cluster, image)).ok()
    });
    print_figures(&runs.iter().flatten().collect::<Vec<_>>());

    let mut report = Vec::new();
    let mut stories = BTreeMap::new();
    let mut found = Vec::new();
    for ((name, _), run) in cases.iter().zip(&runs) {
        let Some(run) = run else {
            report.push(format!("busy {name} has panicked"));
            continue;
        };
        for violation in &run.counterexamples {
            found.push((violation.class.as_str(), name.clone()));
            if !exceptions.excuses(&violation.class, name) {
                let key = (&violation.class, variable("NO_SHRINK").map(|_| name));
                stories
                    .entry(key)
                    .or_insert_with(|| format!("busy {name}: {violation}"));
            }
        }
    }
    report.extend(stories.into_values());
    if is_fixed {
        report.extend(exceptions.outdated(&found));
    }
    assert!(report.is_empty(), "\n{}", report.join("\n"));
}
