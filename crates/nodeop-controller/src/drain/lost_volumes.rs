//! Reports the volumes of Pods that were to restart in place, and were replaced instead.
//!
//! The drain cannot prevent that. The kubelet ends all Pods in a graceful node shutdown, and
//! Kubernetes deletes the Pods of a node that has been away for five minutes.

use api_types::PodExt as _;
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use operator_runtime::api::Result;

use crate::context::Context;
use crate::state::entry::set_warning;

/// Sets the warning `VolumeLost` for a node that is about to get its result.
pub(crate) async fn report_lost_volumes(context: &Context, entry: &mut NodeStatus) -> Result<()> {
    let kept = std::mem::take(&mut entry.internal.kept_volumes);
    if !entry.step.is_some_and(NodeStep::has_started_reboot) {
        return Ok(());
    }
    let mut lost = Vec::new();
    for kept in &kept {
        let Some((namespace, name)) = kept.pod.split_once('/') else {
            continue;
        };
        let pod: Option<Pod> = context.requests.get_in(namespace, name).await?;
        let has_survived = pod.is_some_and(|pod| {
            pod.uid().as_ref() == Some(&kept.uid) && !pod.is_terminating() && !pod.is_terminal()
        });
        if !has_survived {
            lost.push(format!("{} ({})", kept.pod, kept.volume));
        }
    }
    if !lost.is_empty() {
        let message = format!(
            "Kubernetes has ended Pods that were to restart in place. The data in an emptyDir is \
             lost, and a hostPath stays behind if the new Pod runs on another node. Check these \
             applications: {}.",
            lost.join(", ")
        );
        set_warning(entry, NodeReason::VolumeLost, Some(&message));
    }
    Ok(())
}
