//! What other operations do on a node, or have done there.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::names::LABEL_NODE;
use api_types::nodeop::{NodeOpSpec, NodeStatus, PreflightBasis};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::ListParams;
use operator_runtime::api::Result;

use crate::annotations::claims::{Owner, other_claimant};
use crate::context::Context;
use crate::objects::label_value;
use crate::state::entry::has_preflight;
use crate::state::observed::{is_ended, job_result, label};

/// The Jobs that other operations have on one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeJobs {
    /// An operation whose Job has no result yet, as `namespace/name`.
    pub running: Option<String>,
    /// The creation time of the newest Job.
    newest: Option<Time>,
}

impl NodeJobs {
    fn add(&mut self, job: &Job, owner: &Owner) {
        // A Job that its operation has given up on gets no result while its node is down.
        if job_result(job).is_none() && !is_ended(job) {
            self.running = Some(owner.display());
        }
        let created = job.metadata.creation_timestamp.clone();
        self.newest = self.newest.take().max(created);
    }

    /// Returns the basis of a preflight that starts now.
    pub(crate) fn preflight_basis(&self, node: &Node) -> PreflightBasis {
        PreflightBasis {
            boot_id: node.boot_id().map(str::to_owned),
            last_job_time: self.newest.clone(),
        }
    }

    /// Returns `true` if the node has rebooted since its preflight started, or has got another Job.
    pub(crate) fn has_preflight_expired(&self, entry: &NodeStatus, node: &Node) -> bool {
        // The status stores whole seconds.
        let second = |time: &Option<Time>| time.as_ref().map(|time| time.0.as_second());
        entry.internal.preflight.as_ref().is_none_or(|basis| {
            basis.boot_id.as_deref() != node.boot_id()
                || second(&self.newest) > second(&basis.last_job_time)
        })
    }
}

/// What other operations do on all nodes, according to the caches.
#[derive(Debug, Default)]
pub(crate) struct OtherOperations {
    /// Maps each node that is busy with another operation to that operation's `namespace/name`.
    pub busy_nodes: BTreeMap<String, String>,
    jobs: BTreeMap<String, NodeJobs>,
}

impl OtherOperations {
    /// Reads the caches. Every operation waits for the claim of another one. An operation that
    /// disrupts nodes also waits for running Jobs, because it would interrupt their commands.
    pub(crate) fn from_cache(
        context: &Context,
        owner: &Owner,
        spec: &NodeOpSpec,
        nodes: &BTreeMap<String, Arc<Node>>,
    ) -> Self {
        let mut others = Self::default();
        let operations = other_operations(context, owner);
        // A large operation has a Job for each of its finished nodes.
        if has_preflight(spec) && !operations.is_empty() {
            for job in context.caches.jobs.state() {
                if let Some((node, other)) = node_and_owner(&job, &operations) {
                    let jobs = others.jobs.entry(node.to_owned()).or_default();
                    jobs.add(&job, &other);
                }
            }
        }
        if spec.disrupts() {
            let running = others
                .jobs
                .iter()
                .filter_map(|(node, jobs)| Some((node.clone(), jobs.running.clone()?)));
            others.busy_nodes.extend(running);
        }
        for (name, node) in nodes {
            if let Some(other) = other_claimant(node, owner) {
                others.busy_nodes.insert(name.clone(), other);
            }
        }
        others
    }

    /// Returns the Jobs on a node. They are known only to an operation with a preflight.
    pub(crate) fn jobs(&self, node: &str) -> NodeJobs {
        self.jobs.get(node).cloned().unwrap_or_default()
    }
}

/// Reads from the API server which Jobs other operations have on a node.
///
/// Only namespaces with a NodeOp are listed, so Jobs that a tenant has labeled cannot slow this
/// down.
pub(crate) async fn read_jobs(context: &Context, owner: &Owner, node: &str) -> Result<NodeJobs> {
    let requests = &context.requests;
    let operations = other_operations(context, owner);
    let namespaces: BTreeSet<&String> = operations.iter().map(|other| &other.namespace).collect();
    let params = ListParams::default().labels(&format!("{LABEL_NODE}={}", label_value(node)));
    let mut jobs = NodeJobs::default();
    for namespace in namespaces {
        for job in requests.list_in::<Job>(namespace, &params).await? {
            if let Some((job_node, other)) = node_and_owner(&job, &operations)
                && job_node == node
            {
                jobs.add(&job, &other);
            }
        }
    }
    Ok(jobs)
}

fn other_operations(context: &Context, owner: &Owner) -> HashSet<Owner> {
    let node_ops = context.caches.node_ops.state();
    node_ops
        .iter()
        .map(|node_op| Owner::from_node_op(&**node_op))
        .filter(|other| other != owner)
        .collect()
}

/// Returns the node and the owner of a Job of one of these operations. Anyone can write labels and
/// owner references, so they count only if they match an existing NodeOp.
fn node_and_owner<'a>(job: &'a Job, operations: &HashSet<Owner>) -> Option<(&'a str, Owner)> {
    let owner = Owner::named_by(&job.metadata).filter(|owner| operations.contains(owner))?;
    Some((label(job, LABEL_NODE)?, owner))
}
