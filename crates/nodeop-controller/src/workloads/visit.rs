//! Lists the Pods of nodes and of workloads. Pods are visited one at a time and never held, so
//! memory does not grow with the cluster.
//!
//! The API server cannot list Pods by their owner. A built-in owner has a selector, and disowns a
//! Pod that stops matching it. Any other owner cannot be read, so its whole namespace is listed: a
//! label that its Pods happen to share could hide the one Pod that has lost it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use operator_runtime::api::Result;

use super::owners::Owners;
use super::pods::is_finishing;
use super::workload::{ADDON_NAMESPACE, LABEL_TEMPLATE_HASH, Workload};
use crate::context::Context;
use crate::state::label_query::pod_lists;

/// Returns a visitor that skips the finished Pods.
pub(crate) fn unfinished(mut visit: impl FnMut(Workload, &Pod)) -> impl FnMut(Workload, &Pod) {
    move |workload, pod| {
        if !is_finishing(pod) {
            visit(workload, pod);
        }
    }
}

pub(crate) fn on_node(node: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.nodeName={node}"))
}

/// Calls `visit` with each Pod on the node that belongs to a workload.
pub(super) async fn node(
    context: &Context,
    node: &str,
    visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    context.for_each(&on_node(node), owned(visit)).await
}

/// Like [`node`], in the whole cluster.
pub(super) async fn cluster(context: &Context, visit: impl FnMut(Workload, &Pod)) -> Result<()> {
    context.for_each(&ListParams::default(), owned(visit)).await
}

/// Like [`node`], for the Pods of a namespace that match `params`.
pub(crate) async fn namespace(
    context: &Context,
    namespace: &str,
    params: &ListParams,
    visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    context.for_each_in(namespace, params, owned(visit)).await
}

/// Calls `visit` with each Pod of an addon. The label leaves out the Pods of DaemonSets, of which
/// the namespace has several for each node.
pub(super) async fn addons(context: &Context, mut visit: impl FnMut(Workload, &Pod)) -> Result<()> {
    let params = ListParams::default().labels(LABEL_TEMPLATE_HASH);
    let visit_addon = |workload: Workload, pod: &Pod| {
        if workload.is_addon() {
            visit(workload, pod);
        }
    };
    namespace(context, ADDON_NAMESPACE, &params, visit_addon).await
}

/// Calls `visit` once with each Pod of these workloads, and adds their owners to `owners`.
pub(crate) async fn workloads(
    context: &Context,
    owners: &mut Owners,
    workloads: &BTreeSet<Workload>,
    mut visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    owners.read(context, workloads).await?;
    let lists = pod_lists(workloads.iter().map(|workload| {
        let query = owners.query(workload).unwrap_or_default();
        (workload.namespace.clone(), query, workload)
    }));
    for list in lists {
        let visit_wanted = |workload: Workload, pod: &Pod| {
            // The subjects have the order of `workloads`.
            if list.subjects.binary_search(&&workload).is_ok() {
                visit(workload, pod);
            }
        };
        namespace(context, &list.namespace, &list.params, visit_wanted).await?;
    }
    Ok(())
}

fn owned(mut visit: impl FnMut(Workload, &Pod)) -> impl FnMut(Pod) -> kube::Result<()> {
    move |pod| {
        if let Some(workload) = Workload::for_pod(&pod) {
            visit(workload, &pod);
        }
        Ok(())
    }
}
