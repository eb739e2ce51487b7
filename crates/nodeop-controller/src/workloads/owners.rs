//! Reads the owners of workloads: what they ask for, and how to find their Pods.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::Resource;
use operator_runtime::api::Result;
use operator_runtime::names::truncate;
use operator_runtime::untrusted;
use workload_rules::owner::{Desired, Wanted};
use workload_rules::workload::Workload;

use crate::context::{Context, READS_IN_FLIGHT};
use crate::state::label_query::LabelQuery;

/// The reason of the condition `ReplicaFailure`, and of the Event, for a Pod that was refused.
pub(super) const FAILED_CREATE: &str = "FailedCreate";
/// Number of owners beyond which [`Owners`] drops those that it has read earlier.
const MAX_OWNERS: usize = 4000;
/// Maximum size of the error that a Deployment gets for its new Pods, in bytes.
const MAX_REFUSAL_BYTES: usize = 1024;

#[derive(Debug)]
struct Found {
    desired: Desired,
    /// `None` if the owner is gone or cannot be read.
    query: Option<LabelQuery>,
}

/// The owners that a `Surveyor` has read.
#[derive(Debug, Default)]
pub(super) struct Owners(BTreeMap<Workload, Found>);

impl Owners {
    /// Returns what an owner that was read asks for.
    pub(super) fn desired(&self, workload: &Workload) -> Desired {
        self.0
            .get(workload)
            .map_or_default(|found| found.desired.clone())
    }

    /// Reads the owners of these workloads, unless they are known.
    pub(super) async fn read(
        &mut self,
        context: &Context,
        workloads: &BTreeSet<Workload>,
    ) -> Result<()> {
        let requests: Vec<_> = workloads
            .iter()
            .filter(|workload| !self.0.contains_key(workload))
            .map(|workload| read_owner(context, workload.clone()))
            .collect();
        if !requests.is_empty() && self.0.len() + requests.len() > MAX_OWNERS {
            self.0.retain(|workload, _| workloads.contains(workload));
        }
        let found: Vec<(Workload, Found)> = stream::iter(requests)
            .buffered(READS_IN_FLIGHT)
            .try_collect()
            .await?;
        self.0.extend(found);
        Ok(())
    }

    /// Returns the query for the Pods of an owner that was read, if it has a selector.
    pub(super) fn query(&self, workload: &Workload) -> Option<LabelQuery> {
        self.0.get(workload)?.query.clone()
    }
}

async fn read_owner(context: &Context, workload: Workload) -> Result<(Workload, Found)> {
    let requests = &context.requests;
    let Workload {
        namespace, name, ..
    } = &workload;
    let found = match workload.kind.as_str() {
        "Deployment" => requests.get_in(namespace, name).await?.map(deployment),
        "ReplicaSet" => requests.get_in(namespace, name).await?.map(replica_set),
        "StatefulSet" => requests.get_in(namespace, name).await?.map(stateful_set),
        "DaemonSet" => requests.get_in(namespace, name).await?.map(daemon_set),
        _ => Some(Found::without_selector(Desired::Unknown)),
    };
    let found = found.unwrap_or(Found::without_selector(Desired::Nothing));
    Ok((workload, found))
}

fn deployment(mut owner: Deployment) -> Found {
    let refusal = owner
        .status
        .take()
        .and_then(|status| status.conditions)
        .into_iter()
        .flatten()
        .find(|condition| condition.reason.as_deref() == Some(FAILED_CREATE))
        .and_then(|condition| condition.message);
    let wanted = Wanted {
        refusal: refusal.map(|message| truncate(&message, MAX_REFUSAL_BYTES)),
        ..pods(owner.spec.replicas, Some(&owner.spec.template))
    };
    Found::new(&owner, &owner.spec.selector, wanted)
}

fn replica_set(mut owner: ReplicaSet) -> Found {
    let template = owner.spec.template.take();
    let wanted = pods(owner.spec.replicas, template.as_ref());
    Found::new(&owner, &owner.spec.selector, wanted)
}

fn stateful_set(mut owner: StatefulSet) -> Found {
    let ready = owner.status.take().and_then(|status| status.ready_replicas);
    let wanted = Wanted {
        reported_ready: u32::try_from(ready.unwrap_or_default()).unwrap_or_default(),
        ..pods(owner.spec.replicas, Some(&owner.spec.template))
    };
    Found::new(&owner, &owner.spec.selector, wanted)
}

fn daemon_set(mut owner: DaemonSet) -> Found {
    let mut wanted = pods(None, Some(&owner.spec.template));
    let spec = owner.spec.template.spec.take().unwrap_or_default();
    wanted.daemon = Some(Box::new(spec));
    Found::new(&owner, &owner.spec.selector, wanted)
}

fn pods(replicas: Option<i32>, template: Option<&PodTemplateSpec>) -> Wanted {
    Wanted {
        replicas: u32::try_from(replicas.unwrap_or(1)).unwrap_or_default(),
        node: template.and_then(|template| template.spec.as_ref()?.node_name.clone()),
        ..Wanted::default()
    }
}

impl Found {
    fn new(owner: &impl Resource, selector: &LabelSelector, wanted: Wanted) -> Self {
        let desired = if owner.meta().deletion_timestamp.is_some() {
            Desired::Nothing
        } else if untrusted::unreadable_reason(owner).is_some() {
            return Self::without_selector(Desired::Unknown);
        } else {
            Desired::Pods(wanted)
        };
        Self {
            desired,
            query: Some(LabelQuery::from_selector(selector)),
        }
    }

    fn without_selector(desired: Desired) -> Self {
        Self {
            desired,
            query: None,
        }
    }
}
