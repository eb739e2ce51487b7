//! The one reader of workloads. It lists their Pods, classifies each Pod once, and shows it to a
//! judge. Pods are visited one at a time and never held, so memory does not grow with the cluster.
//!
//! The API server cannot list Pods by their owner. A built-in owner has a selector, and disowns a
//! Pod that stops matching it. Any other owner cannot be read, so its whole namespace is listed: a
//! label that its Pods happen to share could hide the one Pod that has lost it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use operator_runtime::api::Result;
use workload_rules::health::SurveyedPod;
use workload_rules::owner::Desired;
use workload_rules::workload::{ADDON_NAMESPACE, LABEL_TEMPLATE_HASH, Workload};

use super::owners::Owners;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::label_query::{PodList, pod_lists};
use crate::state::timeouts::workload_timeout;

/// The Pods that a survey visits. It never visits a Pod that belongs to no workload.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope<'a> {
    /// Each Pod of these workloads, once.
    Workloads(&'a BTreeSet<Workload>),
    Addons,
    Node(&'a str),
    /// The Pods of this namespace that match the parameters.
    Namespace(&'a str, &'a ListParams),
    Cluster,
}

/// Reads workloads for one decision, and each of their owners only once. The next decision needs a
/// new surveyor, so that it sees a scale-down or a new selector.
pub(crate) struct Surveyor<'a> {
    context: &'a Context,
    nodes: &'a BTreeMap<String, Arc<Node>>,
    timeout: SignedDuration,
    now: Timestamp,
    owners: Owners,
}

impl<'a> Surveyor<'a> {
    pub(crate) fn for_pass(reconcile: &'a ReconcileContext<'_>) -> Self {
        Self {
            timeout: workload_timeout(&reconcile.node_op.spec),
            ..Self::without_timeout(reconcile.context, &reconcile.nodes, reconcile.now)
        }
    }

    /// For a judge that treats all ended Pods alike, and so needs no operation.
    pub(super) fn without_timeout(
        context: &'a Context,
        nodes: &'a BTreeMap<String, Arc<Node>>,
        now: Timestamp,
    ) -> Self {
        Self {
            context,
            nodes,
            timeout: SignedDuration::ZERO,
            now,
            owners: Owners::default(),
        }
    }

    /// Reads the owners of these workloads concurrently, unless they are known.
    pub(crate) async fn read_owners(&mut self, workloads: &BTreeSet<Workload>) -> Result<()> {
        self.owners.read(self.context, workloads).await
    }

    /// Returns what the owner of a workload asks for.
    pub(crate) async fn desired(&mut self, workload: &Workload) -> Result<Desired> {
        self.read_owners(&BTreeSet::from([workload.clone()]))
            .await?;
        Ok(self.owners.desired(workload))
    }

    /// Folds the Pods of each workload with `add`. A workload without Pods has no entry.
    pub(crate) async fn tally<T: Default>(
        &mut self,
        workloads: &BTreeSet<Workload>,
        mut add: impl FnMut(&mut T, &SurveyedPod<'_>),
    ) -> Result<BTreeMap<Workload, T>> {
        let mut tallies = BTreeMap::new();
        self.visit(Scope::Workloads(workloads), |workload, pod| {
            add(tallies.entry(workload).or_default(), pod);
        })
        .await?;
        Ok(tallies)
    }

    /// Calls `visit` with each Pod in the scope.
    pub(crate) async fn visit(
        &mut self,
        scope: Scope<'_>,
        mut visit: impl FnMut(Workload, &SurveyedPod<'_>),
    ) -> Result<()> {
        for list in self.lists(scope).await? {
            let is_in_scope = |workload: &Workload| match scope {
                // The subjects have the order of the workloads.
                Scope::Workloads(_) => list.subjects.binary_search(&workload).is_ok(),
                Scope::Addons => workload.is_addon(),
                Scope::Node(_) | Scope::Namespace(..) | Scope::Cluster => true,
            };
            let classify = |pod: Pod| {
                if let Some(workload) = Workload::for_pod(&pod).filter(is_in_scope) {
                    let host = pod.node_name().and_then(|host| self.nodes.get(host));
                    let host = host.map(AsRef::as_ref);
                    visit(
                        workload,
                        &SurveyedPod::new(&pod, host, self.timeout, self.now),
                    );
                }
                Ok(())
            };
            let (context, params) = (self.context, &list.params);
            if matches!(scope, Scope::Node(_) | Scope::Cluster) {
                context.for_each(params, classify).await?;
            } else {
                context
                    .for_each_in(&list.namespace, params, classify)
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the requests that find all Pods in the scope.
    async fn lists<'s>(&mut self, scope: Scope<'s>) -> Result<Vec<PodList<&'s Workload>>> {
        let all = ListParams::default();
        let (namespace, params) = match scope {
            Scope::Workloads(workloads) => {
                self.read_owners(workloads).await?;
                return Ok(pod_lists(workloads.iter().map(|workload| {
                    let query = self.owners.query(workload).unwrap_or_default();
                    (workload.namespace.clone(), query, workload)
                })));
            }
            // The label leaves out the Pods of DaemonSets, of which each node has several.
            Scope::Addons => (ADDON_NAMESPACE, all.labels(LABEL_TEMPLATE_HASH)),
            Scope::Node(node) => ("", on_node(node)),
            Scope::Namespace(namespace, params) => (namespace, params.clone()),
            Scope::Cluster => ("", all),
        };
        Ok(vec![PodList {
            namespace: namespace.to_owned(),
            params,
            subjects: Vec::new(),
        }])
    }
}

pub(crate) fn on_node(node: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.nodeName={node}"))
}
