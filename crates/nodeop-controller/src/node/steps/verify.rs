//! The `Verifying` step, which proves that a new Pod can run on the node.

use api_types::NodeExt as _;
use api_types::agent::UpgradeCode;
use api_types::names::WATCHDOG_CONTAINER;
use api_types::nodeop::{NodeOpSpec, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::{Node, Pod};
use kairos_host::version::KubernetesMinor;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use workload_rules::placement::has_substitute;
use workload_rules::record::RecordedWorkloads;

use super::pods::{self, Created};
use super::reboot::record_reports;
use crate::annotations::claims::{self, cordoned_by};
use crate::annotations::writer;
use crate::cleanup;
use crate::node::recheck::has_left_verified_boot;
use crate::node::unconfirmed::{SECOND_BOOT, STILL_CHECKING, until};
use crate::objects::{ANNOTATION_BOOT_ID, reboot_pod_name, verify_pod, verify_pod_name};
use crate::observe::capacity::takes_pods;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, set_warning, warning};
use crate::state::explanation::Explanation;
use crate::state::observed::{
    MIN_AGE, Progress, annotation, describe_failure, is_lost, progress, state,
};
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::stall::is_stalled;
use crate::state::text::sentences;
use crate::state::timeouts::restart_verification;
use crate::workloads::{soak, taints_and_devices};

/// Waits until a new Pod has started on the node, and its verify command has succeeded.
pub(super) async fn verifying(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let spec = &reconcile.node_op.spec;
    let name = node.name_any();
    // The kubelet reports a forced reboot only after it.
    if let Some(pod) = pods::cached_pod(reconcile, &reboot_pod_name(reconcile.node_op, &name)) {
        record_reports(&pod, entry);
    }
    if cordoned_by(node).is_some() && is_needed_for_pods(reconcile, &name, entry) {
        writer::update(reconcile.context, &name, |record| {
            record.uncordon(&reconcile.owner);
        })
        .await?;
    }
    let boot = if spec.reboot_on_success {
        node.boot_id()
    } else {
        None
    };
    let mut pod = verify_pod(reconcile.node_op, &name, &reconcile.context.settings);
    pod.annotations_mut()
        .extend(boot.map(|boot| (ANNOTATION_BOOT_ID.to_owned(), boot.to_owned())));
    let pod = match pods::create_pod(reconcile, pod).await? {
        Created::Pod(pod) => pod,
        Created::Rejected(outcome) => return Ok(outcome),
    };
    // The node may have fallen back since this Pod ran.
    if annotation(&*pod, ANNOTATION_BOOT_ID) != boot {
        cleanup::delete_pod(reconcile.context, &pod).await?;
        return Ok(StepOutcome::InProgress);
    }

    let confirmation = exit_code_of_confirmation(&pod);
    if confirmation == Some(0) && entry.internal.unconfirmed.take().is_some() {
        restart_verification(entry, reconcile.now);
    }
    // The second boot kills the confirming container, and the kubelet may report that before the
    // new boot ID. The agent itself exits only with 0 or 1.
    let is_killed = confirmation.is_some_and(|code| !matches!(code, 0 | 1));
    let may_be_booting = entry.internal.unconfirmed.is_some() && (is_killed || !node.is_ready());
    if is_killed || is_lost(&pod) {
        return Ok(match pods::replace_pod(reconcile, &pod).await? {
            StepOutcome::Wait(_, why) if may_be_booting => {
                let cause = format!("The last Pod was interrupted: {}", why.cause);
                await_confirmation(reconcile, &name, entry, &cause)
            }
            outcome => outcome,
        });
    }
    if matches!(progress(&pod), Progress::Succeeded(_)) {
        if spec.disrupts() {
            writer::update_from(reconcile.context, node, |record| {
                record.accept_system(reconcile.node_op);
            })
            .await?;
        }
        entry.internal.verified_boot_id = boot.map(str::to_owned);
    }
    if (spec.verify.is_some() || entry.internal.unconfirmed.is_some())
        && let Some(report) = pods::report(&pod)
    {
        entry.report = Some(report);
    }
    if let Some(warning) = pods::warning(&pod) {
        set_warning(entry, NodeReason::CommandWarning, Some(&warning));
    }
    warn_of_other_kubelet(node, entry);
    Ok(match progress(&pod) {
        Progress::Succeeded(_) if has_workloads(spec, node) => {
            soak::await_workloads(reconcile, node, entry);
            StepOutcome::Next(NodeStep::Soaking)
        }
        Progress::Succeeded(_) if taints_and_devices::have_changed(reconcile, node, entry) => {
            StepOutcome::Next(NodeStep::Soaking)
        }
        Progress::Succeeded(output) => after_verification(spec, output),
        Progress::Failed(why) => {
            let message = describe_failure("verification", &pod).unwrap_or_else(|| why.into());
            StepOutcome::failed(FailureReason::VerifyFailed, message)
        }
        Progress::Running => StepOutcome::InProgress,
        Progress::Starting(_) => not_started(reconcile, node, entry, &pod).await?,
    })
}

fn exit_code_of_confirmation(pod: &Pod) -> Option<i32> {
    let exit = state(pod, WATCHDOG_CONTAINER)?.terminated.as_ref()?;
    Some(exit.exit_code)
}

/// Explains why the verify command has not started.
async fn not_started(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    pod: &Pod,
) -> Result<StepOutcome> {
    const RESTORES: &str = "If this lasts, the node restores its configuration by itself.";
    let name = node.name_any();
    if node.is_ready() && pods::runs_watchdog_container(pod) && pods::age(reconcile, pod) >= MIN_AGE
    {
        return Ok(await_confirmation(reconcile, &name, entry, STILL_CHECKING));
    }
    Ok(match pods::not_started(reconcile, node, pod).await? {
        outcome if entry.internal.unconfirmed.is_none() => outcome,
        // The second boot is no outage, so it must not call for an administrator.
        StepOutcome::Wait(WaitReason::NodeNotReady, why) => {
            await_confirmation(reconcile, &name, entry, &sentences([&*why.cause, RESTORES]))
        }
        StepOutcome::Wait(reason, why) => {
            StepOutcome::wait(reason, Explanation::new(why.cause, RESTORES))
        }
        outcome => outcome,
    })
}

fn await_confirmation(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
    cause: &str,
) -> StepOutcome {
    let reason = WaitReason::FallbackPending;
    let end = reconcile
        .timeouts(name, entry.step)
        .deadline(entry, reason, reconcile.now)
        .unwrap_or(reconcile.now);
    let what = format!("A Pod tries to confirm the change, {}", until(end));
    StepOutcome::wait(reason, sentences([&what, cause, SECOND_BOOT]))
}

/// Warns if the kubelet does not have the minor version that the upgrade has installed. A binary on
/// the persistent partition, for example, takes precedence over that of the image.
fn warn_of_other_kubelet(node: &Node, entry: &mut NodeStatus) {
    // The report is like `Upgraded v4.1.2-k3sv1.37.1+k3s1`, or has no version of Kubernetes.
    let installed = || {
        let (code, version) = entry.report.as_ref()?.split_once(' ')?;
        let (_, rest) = version.split_once('-')?;
        let minor = KubernetesMinor::parse(&rest[rest.rfind("v1.")?..])?;
        (code == UpgradeCode::Upgraded.to_string()).then_some(minor)
    };
    let running = KubernetesMinor::parse(node.kubelet_version());
    if let Some((installed, running)) = installed().zip(running)
        && installed != running
    {
        let message = format!(
            "The image has Kubernetes {installed}, but the kubelet reports {running}. Look for \
             another Kubernetes binary in /usr/local on the node."
        );
        set_warning(entry, NodeReason::KubeletVersionDiffers, Some(&message));
    }
}

/// Returns `true` if the node has to be uncordoned before its verification. A graceful shutdown
/// ends all Pods, and the verify Pod may depend on a Pod that can only run on this node, such as an
/// admission webhook.
fn is_needed_for_pods(reconcile: &ReconcileContext<'_>, name: &str, entry: &NodeStatus) -> bool {
    if !reconcile.node_op.spec.reboot_on_success {
        return false;
    }
    if is_stalled(entry, reconcile.now) {
        warning(entry, NodeReason::PodsKept).is_some()
            || !has_substitute(&reconcile.nodes, name, Node::is_schedulable)
    } else {
        !has_substitute(&reconcile.nodes, name, |other| {
            takes_pods(other, reconcile.now)
        })
    }
}

/// Returns `true` if the node has rebooted since its verification. A cache may show an earlier
/// boot, so the API server has to confirm it.
pub(super) async fn has_expired(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &NodeStatus,
) -> Result<bool> {
    if !has_left_verified_boot(cached, entry) {
        return Ok(false);
    }
    let live = claims::read_node(reconcile.context, &cached.name_any()).await?;
    Ok(live.is_some_and(|live| has_left_verified_boot(&live, entry)))
}

/// Lets a rebooted node succeed only if the API server shows it Ready in the verified boot.
pub(super) async fn confirm(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &NodeStatus,
    success: StepOutcome,
) -> Result<StepOutcome> {
    if entry.internal.verified_boot_id.is_none() {
        return Ok(success);
    }
    let live = claims::read_node(reconcile.context, &cached.name_any()).await?;
    Ok(
        match live.filter(|live| !has_left_verified_boot(live, entry)) {
            Some(live) => live
                .readiness()
                .map_or_else(|cause| pods::node_not_ready(&cause), |()| success),
            // The next reconcile sees this too.
            None => StepOutcome::InProgress,
        },
    )
}

/// Returns `true` if the node has to wait for workloads after its verification.
fn has_workloads(spec: &NodeOpSpec, node: &Node) -> bool {
    spec.reboot_on_success
        && spec.rollout.workload_timeout() > 0
        && (!RecordedWorkloads::from_node(node).ready.is_empty()
            || RecordedWorkloads::is_unreadable(node))
}

/// Returns what follows when all commands have succeeded. `output` is that of the verify command.
pub(super) fn after_verification(spec: &NodeOpSpec, output: String) -> StepOutcome {
    if spec.rollout.min_ready_seconds > Some(0) {
        StepOutcome::Next(NodeStep::Soaking)
    } else {
        StepOutcome::Completed(output)
    }
}

/// Returns the output of the verify command, whose Pod stays until the node has its result.
pub(super) fn verify_output(reconcile: &ReconcileContext<'_>, node: &Node) -> String {
    let pod = pods::cached_pod(
        reconcile,
        &verify_pod_name(reconcile.node_op, &node.name_any()),
    );
    match pod.as_deref().map(progress) {
        Some(Progress::Succeeded(output)) => output,
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{node_op, parse};

    #[test]
    fn zero_disables_workload_wait_and_soak() {
        let fields = json!({"command": ["true"], "rebootOnSuccess": true,
            "workloadTimeoutSeconds": 0, "minReadySeconds": 0});
        let spec = node_op(&fields).spec;
        let record = r#"{"ready":{"ReplicaSet shop/web":1}}"#;
        let annotations = json!({api_types::names::ANNOTATION_WORKLOADS: record});
        let node = parse(&json!({"metadata": {"annotations": annotations}}));
        assert!(!has_workloads(&spec, &node));
        let outcome = after_verification(&spec, String::new());
        assert!(matches!(outcome, StepOutcome::Completed(_)));
    }
}
