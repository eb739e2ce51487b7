//! Whether other nodes serve a workload while one node is away. Pure.

use std::collections::BTreeSet;

use api_types::PodExt as _;

use crate::health::{Proof, SurveyedPod};

/// Where the Pods of a workload are. Two nodes in a set are enough to show that one of them is not
/// the drained node.
#[derive(Debug, Default)]
pub struct Spread {
    has_unready_pod: bool,
    /// Up to two nodes with a Pod that is Ready and stays.
    serving: BTreeSet<String>,
    /// Up to two nodes with a Pod that is terminating, or is about to be evicted.
    leaving: BTreeSet<String>,
}

impl Spread {
    /// Counts a Pod. `is_losing_pods` says whether a drain is about to empty a node.
    pub fn add(&mut self, pod: &SurveyedPod<'_>, is_losing_pods: impl Fn(&str) -> bool) {
        if pod.has_ended() {
            return;
        }
        let host = pod.node_name().unwrap_or_default();
        self.has_unready_pod |= pod.is_unready();
        let hosts = if pod.works(Proof::Ready) && !is_losing_pods(host) {
            &mut self.serving
        } else {
            &mut self.leaving
        };
        if hosts.len() < 2 {
            hosts.insert(host.to_owned());
        }
    }

    /// All Pods have to be Ready, because an ordered StatefulSet creates none while one is not.
    pub fn is_served_without(&self, node: &str) -> bool {
        !self.has_unready_pod
            && self.leaving.iter().all(|host| host == node)
            && self.serving.iter().any(|host| host != node)
    }
}
