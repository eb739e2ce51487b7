//! Upgrades generated clusters to a good image among outages, rollouts, scaling, preemption, taints
//! and closing windows.

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use cluster_model::{BusyEnd, BusyRun, busy, in_parallel};

use crate::controllers::controllers;
use crate::environment::{number, variable};
use crate::exception::Exceptions;

/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 40;
const EXCEPTIONS: &str = include_str!("busy-exceptions.txt");

fn run(seed: u64) -> BusyRun {
    let mut run = busy(seed, controllers);
    if variable("LINES").is_some() {
        let BusyRun {
            reason,
            end,
            message,
            ..
        } = &run;
        println!("busy seed {seed}: {reason} {end:?}: {message}");
    }
    let story = std::mem::take(&mut run.story);
    if variable("STORY").is_some() {
        for (at, line) in story {
            println!("{at:>6} s  {line}");
        }
    }
    for found in &run.counterexamples {
        println!("{} (busy seed {seed})", found.explanation());
    }
    run
}

fn print_figures(runs: &[&BusyRun]) {
    let count = |holds: &dyn Fn(&BusyRun) -> bool| runs.iter().filter(|run| holds(run)).count();
    println!(
        "{} busy clusters, {} with a second window and {} with a preemption:",
        runs.len(),
        count(&|run| run.spans_windows),
        count(&|run| run.has_preemption),
    );
    let mut ends = BTreeMap::<(BusyEnd, &str), usize>::new();
    for run in runs {
        *ends.entry((run.end, &run.reason)).or_default() += 1;
    }
    for ((end, reason), count) in ends {
        println!("{count:>6}  {end:?}: {reason}");
    }
    let compared = |end| count(&|run| run.has_stopped_after_comparison() && run.end == end);
    println!(
        "A comparison with the earlier state stops {}: {} for a workload that was down for a whole \
         timeout, {} for a taint on the node in progress, and {} without such a cause.",
        count(&BusyRun::has_stopped_after_comparison),
        compared(BusyEnd::WorkloadDown),
        compared(BusyEnd::TaintInProgress),
        compared(BusyEnd::Unexplained),
    );
    println!(
        "{} fail a check.",
        count(&|run| !run.counterexamples.is_empty())
    );
}

/// The outage begins seven seconds into the wait for the replacements, and lasts for hours.
#[test]
fn outage_during_wait_explains_stop() {
    let ends = in_parallel(&[1077], |&seed| busy(seed, controllers).end);
    assert_eq!(ends, [BusyEnd::WorkloadStaysDown]);
}

/// Two workers have one replica each, and an administrator has tainted one of them.
#[test]
fn taint_does_not_lift_pdb() {
    let runs = in_parallel(&[161_901_323], |&seed| busy(seed, controllers));
    let found = runs.iter().flat_map(|run| &run.counterexamples);
    assert_eq!(found.map(ToString::to_string).collect::<String>(), "");
}

#[test]
fn busy_cluster_stops_only_for_real_damage() {
    let first = number("SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + number("CLUSTERS").unwrap_or(SAMPLE)).collect();
    // A panic in one cluster must not cost the results of a long run.
    let runs = in_parallel(&seeds, |&seed| catch_unwind(|| run(seed)).ok());
    print_figures(&runs.iter().flatten().collect::<Vec<_>>());

    let exceptions = Exceptions::parse(EXCEPTIONS);
    let mut panics = Vec::new();
    let mut stories = BTreeMap::new();
    for (seed, run) in seeds.iter().zip(&runs) {
        let Some(run) = run else {
            panics.push(format!("busy seed {seed} has panicked"));
            continue;
        };
        for found in &run.counterexamples {
            if !exceptions.excuses(&found.class, &seed.to_string()) {
                let key = (&found.class, variable("NO_SHRINK").map(|_| seed));
                stories
                    .entry(key)
                    .or_insert_with(|| format!("busy seed {seed}: {found}"));
            }
        }
    }
    let report: Vec<String> = stories.into_values().chain(panics).collect();
    assert!(report.is_empty(), "\n{}", report.join("\n"));
}
