//! Measures how upgrades end in the busy clusters that `kubectl drain` gets through.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::panic::catch_unwind;

use cluster_model::{BusyCluster, BusyEnd, BusyRun, Image, in_parallel};
use serde::{Deserialize, Serialize};

use crate::busy::{images, seeds, upgrade};
use crate::environment::variable;

/// Number of seeds, unless `MODEL_CLUSTERS` sets it. That is only enough to keep the command
/// working.
const SAMPLE: u64 = 3;

/// One line of the results.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Line {
    Upgrade(Box<Upgrade>),
    /// Whether `kubectl drain` gets through, which does not depend on the controllers.
    Reference {
        seed: u64,
        drainable: bool,
    },
}

/// The fields are those of [`BusyRun`].
#[derive(Clone, Serialize, Deserialize)]
struct Upgrade {
    seed: u64,
    image: String,
    /// Whether an incident, or else the bad image, makes pulls fail.
    pulls_fail: bool,
    end: BusyEnd,
    reason: String,
    waited: u64,
    reached: Vec<String>,
    rolled_back: Vec<String>,
    short: Vec<String>,
    down: Vec<String>,
    broken: Vec<String>,
    violations: BTreeSet<String>,
}

impl Upgrade {
    fn new(seed: u64, cluster: &BusyCluster, image: Image, run: BusyRun) -> Self {
        Self {
            seed,
            image: image.to_string(),
            pulls_fail: cluster.has_failed_pulls()
                || image == Image::Bad && cluster.has_image_that_breaks_pulls(),
            end: run.end,
            reason: run.reason,
            waited: run.waited,
            reached: run.reached,
            rolled_back: run.rolled_back,
            short: run.short,
            down: run.down,
            broken: run.broken,
            violations: run
                .counterexamples
                .into_iter()
                .map(|found| found.class)
                .collect(),
        }
    }
}

/// Returns the lines that earlier runs have left in the file `MODEL_RESULTS`, by seed.
fn earlier_lines() -> BTreeMap<u64, Vec<Line>> {
    let text = variable("RESULTS").and_then(|path| fs::read_to_string(path).ok());
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for json in text.iter().flat_map(|text| text.lines()) {
        let line = serde_json::from_str(json).unwrap();
        let seed = match &line {
            Line::Upgrade(upgrade) => upgrade.seed,
            Line::Reference { seed, .. } => *seed,
        };
        lines.entry(seed).or_default().push(line);
    }
    lines
}

fn record(line: &Line) {
    let json = serde_json::to_string(line).unwrap() + "\n";
    match variable("RESULTS") {
        Some(path) => {
            let file = OpenOptions::new().create(true).append(true).open(path);
            file.unwrap().write_all(json.as_bytes()).unwrap();
        }
        None => print!("{json}"),
    }
}

/// Returns the upgrades of a seed, and runs those that are not `known` yet.
fn measure(seed: u64, images: &[Image], known: &[Line]) -> Vec<Upgrade> {
    let cluster = BusyCluster::generate(seed);
    let reference = known.iter().find_map(|line| match line {
        Line::Reference { drainable, .. } => Some(*drainable),
        Line::Upgrade(_) => None,
    });
    let drainable = reference.unwrap_or_else(|| {
        let drainable = cluster.is_drainable();
        record(&Line::Reference { seed, drainable });
        drainable
    });
    if !drainable {
        return Vec::new();
    }
    let with_image = |&image: &Image| {
        let earlier = known.iter().find_map(|line| match line {
            Line::Upgrade(upgrade) if upgrade.image == image.to_string() => Some(upgrade),
            _ => None,
        });
        if let Some(upgrade) = earlier {
            return Upgrade::clone(upgrade);
        }
        let run = upgrade(&seed.to_string(), &cluster, image);
        let result = Upgrade::new(seed, &cluster, image, run);
        record(&Line::Upgrade(Box::new(result.clone())));
        result
    };
    images.iter().map(with_image).collect()
}

fn print_table(image: Image, upgrades: &[&Upgrade]) {
    println!("\n{image} images: without failed pulls, with them, and all");
    let sum = |label: &str, count: &dyn Fn(&Upgrade) -> usize| {
        let [without, with] = [false, true].map(|pulls_fail| {
            upgrades
                .iter()
                .filter(|upgrade| upgrade.pulls_fail == pulls_fail)
                .map(|upgrade| count(upgrade))
                .sum::<usize>()
        });
        println!("{without:>6}{with:>6}{:>6}  {label}", without + with);
    };
    let row = |label: &str, holds: &dyn Fn(&Upgrade) -> bool| {
        sum(label, &|upgrade| holds(upgrade).into());
    };
    row("clusters", &|_| true);
    let mut reasons = BTreeMap::<BusyEnd, BTreeSet<&str>>::new();
    for upgrade in upgrades {
        reasons
            .entry(upgrade.end)
            .or_default()
            .insert(&upgrade.reason);
    }
    for (end, reasons) in reasons {
        row(&end.to_string(), &|upgrade| upgrade.end == end);
        for reason in reasons.into_iter().filter(|reason| !reason.is_empty()) {
            row(&format!("  {reason}"), &|upgrade| {
                upgrade.end == end && upgrade.reason == reason
            });
        }
    }
    row("wait with ClusterDegraded", &|upgrade| upgrade.waited > 0);
    if image == Image::Bad {
        row("complete with a broken workload", &|upgrade| {
            upgrade.end == BusyEnd::Completed && !upgrade.broken.is_empty()
        });
        row("reach more than one node", &|upgrade| {
            upgrade.reached.len() > 1
        });
        sum("nodes reached", &|upgrade| upgrade.reached.len());
        sum("nodes that keep the image", &|upgrade| {
            upgrade.reached.len() - upgrade.rolled_back.len()
        });
    }
    sum("applications that stay short", &|upgrade| {
        upgrade.short.len()
    });
    sum("applications that stay down", &|upgrade| upgrade.down.len());
    let classes: BTreeSet<&String> = upgrades
        .iter()
        .flat_map(|upgrade| &upgrade.violations)
        .collect();
    for class in classes {
        row(&format!("violate {class}"), &|upgrade| {
            upgrade.violations.contains(class)
        });
    }
}

#[test]
fn table_of_endings() {
    let seeds = seeds(SAMPLE);
    let images = images(&[Image::Good, Image::Bad]);
    let earlier = earlier_lines();
    // A panic in one cluster must not cost the results of a long run.
    let results = in_parallel(&seeds, |&seed| {
        let known = earlier.get(&seed).map_or_default(Vec::as_slice);
        catch_unwind(|| measure(seed, &images, known)).map_err(|_| seed)
    });
    let drainable = || results.iter().flatten().filter(|all| !all.is_empty());
    println!(
        "kubectl drain gets through {} of {} busy clusters.",
        drainable().count(),
        seeds.len()
    );
    for (index, &image) in images.iter().enumerate() {
        let upgrades: Vec<_> = drainable().map(|all| &all[index]).collect();
        print_table(image, &upgrades);
    }
    let panicked: Vec<u64> = results.into_iter().filter_map(Result::err).collect();
    assert_eq!(panicked, [0; 0], "these seeds have panicked");
}
