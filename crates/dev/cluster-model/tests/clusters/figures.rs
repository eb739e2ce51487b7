//! The figures that a run prints.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use cluster_model::{BadImage, Cluster, Comparison, DefectKind, Image, Verdict};

/// Returns the results of one cluster on one line, by which two runs can be compared.
pub(crate) fn line(comparison: &Comparison) -> String {
    let mut line = format!("kubectl={:?}", comparison.reference);
    match comparison.duration {
        Some(seconds) => write!(line, " good=completed seconds={seconds}").unwrap(),
        None => line.push_str(" good=stopped"),
    }
    if let Some(bad) = &comparison.bad_image {
        let failed = bad.failed.join(",");
        write!(
            line,
            " bad={:?} booted={} failed={failed}",
            bad.kind, bad.booted
        )
        .unwrap();
    }
    for found in &comparison.counterexamples {
        write!(line, " [{}]", found.class).unwrap();
    }
    line
}

/// Returns how often each result and each class occurs.
pub(crate) fn counts(comparisons: &[Comparison]) -> String {
    let mut text = format!(
        "{} clusters. With a good image, this gets through:\n",
        comparisons.len()
    );
    for (label, results) in [
        ("both", (true, true)),
        ("only the operator", (true, false)),
        ("only kubectl drain", (false, true)),
        ("neither", (false, false)),
    ] {
        let count = comparisons
            .iter()
            .filter(|comparison| {
                (
                    comparison.duration.is_some(),
                    comparison.reference == Verdict::Completed,
                ) == results
            })
            .count();
        writeln!(text, "{count:>6}  {label}").unwrap();
    }

    text.push_str("Bad images: ordinary ones, lost devices, and Pods that end Failed:\n");
    let mut row = |label: &str, holds: &dyn Fn(&Comparison, &BadImage) -> bool| {
        for kind in [
            DefectKind::Ordinary,
            DefectKind::LostDevice,
            DefectKind::FailedPods,
        ] {
            let count = comparisons
                .iter()
                .filter(|comparison| {
                    comparison
                        .bad_image
                        .as_ref()
                        .is_some_and(|bad| bad.kind == kind && holds(comparison, bad))
                })
                .count();
            write!(text, "{count:>6}").unwrap();
        }
        writeln!(text, "  {label}").unwrap();
    };
    row("in all", &|_, _| true);
    for (label, is_limit) in [("meet a limit", true), ("break a check", false)] {
        row(label, &|comparison, _| {
            comparison
                .counterexamples
                .iter()
                .any(|found| found.image == Image::Bad && found.is_limit() == is_limit)
        });
    }
    row("end Completed with a broken workload", &|_, bad| {
        bad.has_completed_broken
    });
    row(
        "boot on another node after the first damage, with one node at a time",
        &|_, bad| bad.has_spread,
    );
    row(
        "stop, but a node with a broken Pod is not Failed",
        &|_, bad| bad.has_missed_broken_node,
    );

    text.push_str("Violations and limits:\n");
    let mut classes = BTreeMap::<&str, usize>::new();
    for found in comparisons
        .iter()
        .flat_map(|comparison| &comparison.counterexamples)
    {
        *classes.entry(&found.class).or_default() += 1;
    }
    for (class, count) in classes {
        writeln!(text, "{count:>6}  {class}").unwrap();
    }
    text
}

/// Returns the simulated time of all completed upgrades with a good image, divided by their nodes.
pub(crate) fn seconds_per_node<'a>(
    results: impl Iterator<Item = (&'a Cluster, &'a Comparison)>,
) -> Option<u64> {
    let (seconds, nodes) = results
        .filter_map(|(cluster, comparison)| {
            Some((comparison.duration?, cluster.nodes().len() as u64))
        })
        .fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    seconds.checked_div(nodes)
}
