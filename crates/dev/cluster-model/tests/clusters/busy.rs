//! Upgrades generated clusters to a good image among outages, rollouts, scaling, preemption, taints
//! and closing windows.

use std::collections::BTreeMap;

use cluster_model::{BusyEnd, BusyRun, busy, in_parallel};

use crate::controllers::controllers;
use crate::environment::{number, variable};
use crate::exception::Exceptions;

/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 40;
const EXCEPTIONS: &str = include_str!("busy-exceptions.txt");

#[test]
fn busy_cluster_stops_only_for_real_damage() {
    let first = number("SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + number("CLUSTERS").unwrap_or(SAMPLE)).collect();
    let runs = in_parallel(&seeds, |&seed| {
        let run = busy(seed, controllers);
        if variable("LINES").is_some() {
            println!("busy seed {seed}: {} {:?}", run.reason, run.end);
        }
        for found in &run.counterexamples {
            println!("{} (busy seed {seed})", found.explanation());
        }
        run
    });
    let count = |holds: fn(&BusyRun) -> bool| runs.iter().filter(|run| holds(run)).count();
    println!(
        "{} busy clusters, {} with a second window and {} with a preemption:",
        runs.len(),
        count(|run| run.spans_windows),
        count(|run| run.has_preemption),
    );
    let mut ends = BTreeMap::<(BusyEnd, &str), usize>::new();
    for run in &runs {
        *ends.entry((run.end, &run.reason)).or_default() += 1;
    }
    for ((end, reason), count) in ends {
        println!("{count:>6}  {end:?}: {reason}");
    }

    let exceptions = Exceptions::parse(EXCEPTIONS);
    let mut stories = BTreeMap::new();
    for (seed, run) in seeds.iter().zip(&runs) {
        for found in &run.counterexamples {
            let case = format!("seed {seed}");
            if !exceptions.excuses(&found.class, &case) {
                let key = (&found.class, variable("NO_SHRINK").map(|_| seed));
                stories
                    .entry(key)
                    .or_insert(format!("busy {case}: {found}"));
            }
        }
    }
    let report: Vec<String> = stories.into_values().collect();
    assert!(report.is_empty(), "\n{}", report.join("\n"));
}
