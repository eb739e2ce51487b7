//! Compares the state diagram of a node with the transitions that the model observes.

use std::collections::{BTreeMap, BTreeSet};

use cluster_model::Transition;

const PAGE: &str = include_str!("../../../../../docs/decisions/nodeop.md");

/// Returns the edges of the diagram, without their labels.
fn edges() -> BTreeSet<&'static str> {
    let (_, diagram) = PAGE.split_once("stateDiagram-v2\n").unwrap();
    diagram
        .lines()
        .take_while(|line| *line != "```")
        .map(|line| line.split(':').next().unwrap().trim())
        .collect()
}

/// Returns a line for each transition that is not drawn, and for each edge that is not observed.
pub(crate) fn differences(observed: &BTreeMap<Transition, BTreeSet<String>>) -> Vec<String> {
    let mut unobserved = edges();
    let mut differences = Vec::new();
    for (transition, cases) in observed {
        if !unobserved.remove(transition.to_string().as_str()) {
            let case = cases.first().unwrap();
            differences.push(format!(
                "{transition} occurs in {case}; add it to the diagram in docs/decisions/nodeop.md"
            ));
        }
    }
    differences.extend(unobserved.into_iter().map(|edge| {
        format!(
            "{edge} occurs in no case; remove it from the diagram in docs/decisions/nodeop.md, \
             or extend the table, for example in Disturbance::depends_on_operation"
        )
    }));
    differences
}
