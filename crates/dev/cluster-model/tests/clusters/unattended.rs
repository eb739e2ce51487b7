//! Upgrades generated clusters while nobody acts, and counts what stays broken.

use std::fmt::Write as _;

use cluster_model::{Cluster, DefectKind, Morning, Release, Rollback, in_parallel, unattended};

use crate::controllers::controllers;
use crate::environment::{number, variable};
use crate::exception::Exceptions;

/// Number of generated clusters, unless `MODEL_CLUSTERS` sets it.
const SAMPLE: u64 = 10;
/// Two nodes fail, and a PDB holds the first one. No cluster of the sample has that.
const TWO_FAILED_NODES: (u64, Release) = (66, Release::Defective);
const EXCEPTIONS: &str = include_str!("unattended-exceptions.txt");

/// One upgrade of one cluster.
struct Night {
    seed: u64,
    release: Release,
    morning: Morning,
}

/// Returns the releases that a cluster gets. The two defects that harm the operator take turns.
fn releases(seed: u64) -> Vec<Release> {
    let mut releases = vec![Release::Good, Release::Defective, Release::Fixed];
    releases.push(if seed.is_multiple_of(2) {
        Release::StartsNoPod
    } else {
        Release::CutsOffApi
    });
    if let Some(names) = variable("RELEASE") {
        releases.retain(|release| names.contains(&format!("{release:?}")));
    }
    releases
}

fn figures(nights: &[Night]) -> String {
    let columns: [&dyn Fn(&Night) -> bool; 6] = [
        &|night| night.release == Release::Good,
        &|night| {
            night.release == Release::Defective && night.morning.kind != DefectKind::FailedPods
        },
        &|night| {
            night.release == Release::Defective && night.morning.kind == DefectKind::FailedPods
        },
        &|night| night.release == Release::StartsNoPod,
        &|night| night.release == Release::CutsOffApi,
        &|night| night.release == Release::Fixed,
    ];
    let mut text =
        "Good images; defects in workloads; Pods that end Failed; no Pod starts; no Pod \
        reaches the API server; a defect and then its fix:\n"
            .to_owned();
    let mut row = |label: &str, holds: &dyn Fn(&Morning) -> bool| {
        for is_in_column in columns {
            let count = nights
                .iter()
                .filter(|night| is_in_column(night) && holds(&night.morning))
                .count();
            write!(text, "{count:>6}").unwrap();
        }
        writeln!(text, "  {label}").unwrap();
    };
    row("in all", &|_| true);
    row("complete", &|morning| morning.has_completed);
    row("complete, and reboot a node twice", &|morning| {
        morning.has_completed && morning.max_reboots > 1
    });
    row("leave a workload short", &|morning| {
        !morning.short.is_empty()
    });
    row("leave a workload down", &|morning| !morning.down.is_empty());
    row(
        "leave a workload short that was whole at the failure",
        &|morning| !morning.harmed_later.is_empty(),
    );
    row("roll a failed node back", &|morning| {
        !morning.rolled_back.is_empty()
    });
    row("roll a completed node back", &|morning| {
        !morning.followers.is_empty()
    });
    row("leave a failed node on the image", &|morning| {
        !morning.stranded.is_empty()
    });
    row("leave it there because of a PDB", &|morning| {
        morning.is_held_by_pdb
    });
    row("leave it there because of a webhook", &|morning| {
        morning.is_held_by_webhook
    });
    row("break a check", &|morning| !morning.violations.is_empty());
    text
}

/// Returns `true` if no webhook keeps a node from returning once the upgrade's namespace is exempt.
fn webhook_remedy_works(night: &Night, rollback: Rollback) -> bool {
    let cluster = Cluster::generate(night.seed).with_exempt_namespace();
    let morning = unattended(&cluster, night.release, rollback, controllers);
    morning.violations.is_empty() && (morning.stranded.is_empty() || morning.is_held_by_pdb)
}

/// Returns the class of the violation if a failed node has kept an image that it had to leave.
fn stranding(night: &Night, rollback: Rollback) -> Option<&'static str> {
    let morning = &night.morning;
    if morning.stranded.is_empty() {
        return None;
    }
    match night.release {
        Release::Good | Release::Fixed => None,
        // The watchdog needs no Pod and no drain, so nothing excuses the node.
        Release::StartsNoPod => Some("G12 stranded"),
        // A node on which Pods start may pass its verification, so only a rollback takes it back.
        _ if rollback == Rollback::Off => None,
        _ if morning.is_held_by_pdb => Some("G12 stranded-by-pdb"),
        _ if morning.is_held_by_webhook && webhook_remedy_works(night, rollback) => {
            Some("G12 stranded-by-webhook")
        }
        Release::Defective | Release::CutsOffApi => Some("G12 stranded"),
    }
}

/// Returns `true` if a defect and its fix have left a workload short that was whole at the failure,
/// and that a good image leaves whole. Any reboot harms some workloads, such as a stuck rollout.
fn fix_leaves_damage(night: &Night, rollback: Rollback) -> bool {
    let morning = &night.morning;
    // A node that keeps the defect has a class of its own.
    if night.release != Release::Fixed
        || morning.harmed_later.is_empty()
        || !morning.stranded.is_empty()
    {
        return false;
    }
    let cluster = Cluster::generate(night.seed);
    let good = unattended(&cluster, Release::Good, rollback, controllers);
    morning
        .harmed_later
        .iter()
        .any(|workload| !good.short.contains(workload))
}

/// Returns the classes of all violations in a night.
fn violations(night: &Night, rollback: Rollback) -> impl Iterator<Item = &str> {
    let morning = &night.morning;
    let reboots_twice =
        night.release == Release::Good && morning.has_completed && morning.max_reboots > 1;
    morning
        .violations
        .iter()
        .map(String::as_str)
        .chain(stranding(night, rollback))
        .chain(fix_leaves_damage(night, rollback).then_some("G9 fix-harms-other-workload"))
        .chain(reboots_twice.then_some("G12 needless-reboot"))
}

/// The node passes its verification, so its watchdog ends. The image then breaks the only replica
/// of a webhook, which rejects the Pods of the rollback.
#[test]
fn exempt_namespace_lets_rollback_pass_broken_webhook() {
    let cluster = Cluster::generate(114_100_043);
    let run = |cluster: &Cluster| {
        unattended(cluster, Release::CutsOffApi, Rollback::Default, controllers)
    };
    assert!(run(&cluster).is_held_by_webhook);

    let exempt = cluster.with_exempt_namespace();
    let morning = run(&exempt);
    assert!(!morning.has_completed);
    assert_eq!(morning.stranded, [""; 0]);
    assert_eq!(morning.violations, [""; 0]);
}

#[test]
fn rare_timings_break_no_check() {
    let cases = [
        // More Pods restart in place than the status names, and one of the others has local data.
        (161_700_086, Release::Good),
        (160_500_700, Release::Good),
        // The same in a rollback.
        (160_500_230, Release::Defective),
        // The upgrade stops while a Pod serves between two crashes.
        (160_500_473, Release::Defective),
        // An evicted Pod crashes on a node that is still soaking when the wait for it times out.
        (160_500_084, Release::Defective),
        // A crashing Pod with a PDB starts again a second before its node reboots.
        (1274, Release::Defective),
    ];
    let violations = in_parallel(&cases, |&(seed, release)| {
        let cluster = Cluster::generate(seed);
        let morning = unattended(&cluster, release, Rollback::Default, controllers);
        println!("seed {seed}: short={:?} {}", morning.short, morning.message);
        let story = morning.story.into_iter();
        story
            .filter(|(_, line)| line.starts_with("VIOLATION"))
            .map(|(_, line)| format!("seed {seed}: {line}"))
            .collect::<Vec<_>>()
    });
    assert_eq!(violations.concat(), [""; 0]);
}

#[test]
fn bad_release_undoes_itself() {
    let rollback = match variable("ROLLBACK").as_deref() {
        Some("off") => Rollback::Off,
        _ => Rollback::Default,
    };
    let first = number("SEED").unwrap_or(0);
    let mut cases: Vec<(u64, Release)> = (first..first + number("CLUSTERS").unwrap_or(SAMPLE))
        .flat_map(|seed| {
            releases(seed)
                .into_iter()
                .map(move |release| (seed, release))
        })
        .collect();
    let is_fixed = ["CLUSTERS", "SEED", "ROLLBACK", "RELEASE"]
        .iter()
        .all(|name| variable(name).is_none());
    let sample = cases.len();
    if is_fixed {
        cases.push(TWO_FAILED_NODES);
    }
    let nights = in_parallel(&cases, |&(seed, release)| {
        let mut morning = unattended(&Cluster::generate(seed), release, rollback, controllers);
        if variable("LINES").is_some() || !morning.short.is_empty() {
            println!(
                "seed {seed}, {release:?}: completed={} short={:?} down={:?} stranded={:?} \
                 followers={:?} {}",
                morning.has_completed,
                morning.short,
                morning.down,
                morning.stranded,
                morning.followers,
                morning.message
            );
        }
        if variable("STORY").is_some() {
            for (at, line) in &morning.story {
                println!("{at:>6} s  {line}");
            }
        }
        morning.story = Vec::new();
        Night {
            seed,
            release,
            morning,
        }
    });
    let figures = figures(&nights[..sample]);
    print!("{figures}");
    let exceptions = Exceptions::parse(EXCEPTIONS);
    let mut found = Vec::new();
    let mut broken = Vec::new();
    for night @ Night { seed, release, .. } in &nights {
        for class in violations(night, rollback) {
            let case = format!("{seed}/{release:?}");
            if !exceptions.excuses(class, &case) {
                broken.push(format!(
                    "MODEL_SEED={seed} MODEL_CLUSTERS=1 MODEL_RELEASE={release:?} MODEL_STORY=1: \
                     {class}"
                ));
            }
            found.push((class, case));
        }
    }
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
    if is_fixed {
        assert_eq!(exceptions.outdated(&found), [""; 0]);
        insta::assert_snapshot!("unattended", figures);
    }
}
