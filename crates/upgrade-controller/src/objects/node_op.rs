//! Builds the NodeOps that perform an upgrade.

use std::collections::BTreeMap;

use api_types::ImageReference;
use api_types::agent::{SkipPolicy, Step, UnknownDigest, UpgradeOptions, UpgradeStage};
use api_types::names::LABEL_NODEOPUPGRADE;
use api_types::nodeop::{
    Advanced, DrainOptions, NodeOp, NodeOpSpec, NodePhase, PreflightCommand, VerifyCommand, no_node,
};
use api_types::nodeopupgrade::{
    AcceptedRequest, NodeOpUpgrade, NodeOpUpgradeSpec, keeps_kubernetes_minor,
};
use api_types::rollback::{self, RollbackScope};
use api_types::rollout::Rollout;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt as _};
use operator_runtime::names::{cut_with_hash, short_hash};

use super::settings::BuildSettings;

/// The maximum length of a label value.
/// <https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/>
const MAX_LABEL_VALUE_LENGTH: usize = 63;
/// The maximum length of an object's name.
const MAX_NAME_LENGTH: usize = 253;
/// Retries of a failed upgrade on one node, intended for Pods that were killed. Lower than the
/// NodeOp default of six, because the node stays drained and an image that does not fit fails every
/// time.
const BACKOFF_LIMIT: i32 = 2;

/// Returns the NodeOp of an upgrade. It has the upgrade's name, so it cannot be created twice.
///
/// Nodes in the upgrade's status go into `excludeNodes` if they are done, and into `includeNodes`
/// otherwise. A node that is done but still watched goes into neither list, because the NodeOp
/// inherits its status entry.
pub fn node_op(upgrade: &NodeOpUpgrade, settings: &BuildSettings) -> NodeOp {
    let status = upgrade.status.clone().unwrap_or_default();
    let mut exclude_nodes = Vec::new();
    let mut include_nodes = Vec::new();
    for (node, entry) in status.node_statuses {
        if entry.phase != NodePhase::Completed {
            include_nodes.push(node);
        } else if !entry.is_inherited() {
            exclude_nodes.push(entry.exclusion(&node, &upgrade.spec.rollout));
        }
    }
    let accepted = status.accepted.unwrap_or_default();
    let stage = upgrade.spec.first_stage();
    let spec = spec(upgrade, stage, &accepted, settings);
    NodeOp {
        metadata: metadata(upgrade, upgrade.name_any()),
        spec: NodeOpSpec {
            include_nodes,
            exclude_nodes,
            paused: spec.paused || upgrade.previews_edit(),
            image: accepted.pinned_image.or(spec.image),
            ..spec
        },
        status: None,
    }
}

/// Returns the name of the NodeOp that writes the recovery system after the active system. The hash
/// prevents a conflict with the NodeOp of an upgrade whose own name ends in `-recovery`.
pub fn recovery_name(upgrade: &NodeOpUpgrade) -> String {
    derived_name(upgrade, "recovery")
}

/// Returns the name of the NodeOp for one round of the rollback, like [`recovery_name`]. Round 0
/// has the failed nodes.
pub fn rollback_name(upgrade: &NodeOpUpgrade, round: usize) -> String {
    match round {
        0 => derived_name(upgrade, "rollback"),
        _ => derived_name(upgrade, &format!("rollback{}", round + 1)),
    }
}

fn derived_name(upgrade: &NodeOpUpgrade, purpose: &str) -> String {
    let hash = short_hash(&[&upgrade.uid().unwrap_or_default()]);
    let name = format!("{}-{purpose}-{}", upgrade.name_any(), &hash[..5]);
    cut_with_hash(&name, MAX_NAME_LENGTH)
}

/// Returns the ID under which nodes record the image of the accepted request. It changes with the
/// image, and when the upgrade is created again, but not with a retry.
fn request_id(upgrade: &NodeOpUpgrade) -> String {
    let requested_at = upgrade
        .status
        .as_ref()
        .and_then(|status| status.accepted.as_ref()?.requested_at.as_ref())
        .map(|time| time.0.as_second().to_string());
    short_hash(&[
        &upgrade.uid().unwrap_or_default(),
        &requested_at.unwrap_or_default(),
    ])
}

/// Returns the NodeOp that rolls `nodes` back, if they still have the image of this upgrade.
pub fn rollback_node_op(
    upgrade: &NodeOpUpgrade,
    round: usize,
    nodes: Vec<String>,
    agent_image: &str,
) -> NodeOp {
    let scope = RollbackScope::InstalledFor(request_id(upgrade));
    let spec = NodeOpSpec {
        // A kubelet may ask for the credentials even if it has the image.
        image_pull_secrets: upgrade.spec.image_pull_secrets.clone(),
        ..rollback::spec(nodes, agent_image, &scope)
    };
    NodeOp {
        metadata: metadata(upgrade, rollback_name(upgrade, round)),
        spec: updated_rollback_spec(&upgrade.spec, spec),
        status: None,
    }
}

/// Returns the spec of a rollback with the settings that it takes from its upgrade. Maintenance
/// windows and health checks are not among them, because they depend on the damage that remains.
pub(crate) fn updated_rollback_spec(upgrade: &NodeOpUpgradeSpec, spec: NodeOpSpec) -> NodeOpSpec {
    NodeOpSpec {
        paused: upgrade.paused,
        drain_options: Some(DrainOptions::from(&upgrade.drain_options)),
        uncordon_on_failure: upgrade.uncordon_on_failure,
        reboot_timeout_seconds: upgrade.reboot_timeout_seconds(),
        verify: spec.verify.map(|verify| VerifyCommand {
            active_deadline_seconds: upgrade.verify_timeout_seconds,
            ..verify
        }),
        job_ttl_seconds_after_finished: upgrade.job_ttl_seconds_after_finished,
        pod_resources: upgrade.pod_resources.clone(),
        rollout: Rollout {
            workload_timeout_seconds: upgrade.rollout.workload_timeout_seconds,
            ..spec.rollout
        },
        ..spec
    }
}

/// Returns the NodeOp that writes `image` to the recovery system of `nodes`, whose active system
/// has been verified with it.
pub fn recovery_node_op(
    upgrade: &NodeOpUpgrade,
    image: String,
    nodes: Vec<String>,
    settings: &BuildSettings,
) -> NodeOp {
    NodeOp {
        metadata: metadata(upgrade, recovery_name(upgrade)),
        spec: NodeOpSpec {
            include_nodes: nodes,
            ..recovery_spec(upgrade, Some(image), settings)
        },
        status: None,
    }
}

/// Returns the spec of the recovery NodeOp, without its nodes.
pub(crate) fn recovery_spec(
    upgrade: &NodeOpUpgrade,
    image: Option<String>,
    settings: &BuildSettings,
) -> NodeOpSpec {
    let stage = UpgradeStage::RecoveryAfterActive;
    let accepted = AcceptedRequest {
        pinned_image: image.clone(),
        ..AcceptedRequest::default()
    };
    let spec = spec(upgrade, stage, &accepted, settings);
    NodeOpSpec {
        node_selector: Some(no_node()),
        image,
        // These settings apply only to the upgrade of the active system.
        rollout: Rollout {
            before_first_node: None,
            after_last_node: None,
            min_ready_seconds: None,
            include_new_nodes: false,
            ..spec.rollout
        },
        ..spec
    }
}

fn metadata(upgrade: &NodeOpUpgrade, node_op_name: String) -> ObjectMeta {
    let name = upgrade.name_any();
    let label = cut_with_hash(&name, MAX_LABEL_VALUE_LENGTH);
    let full_name = (label != name).then(|| (LABEL_NODEOPUPGRADE.to_owned(), name.clone()));
    ObjectMeta {
        name: Some(node_op_name),
        namespace: upgrade.metadata.namespace.clone(),
        labels: Some(BTreeMap::from([(LABEL_NODEOPUPGRADE.to_owned(), label)])),
        annotations: full_name.map(|annotation| BTreeMap::from([annotation])),
        owner_references: owner_references(upgrade),
        ..ObjectMeta::default()
    }
}

/// A foreground deletion of the owner waits until the NodeOp has released its nodes.
pub(crate) fn owner_references(
    owner: &impl Resource<DynamicType = ()>,
) -> Option<Vec<OwnerReference>> {
    Some(vec![OwnerReference {
        block_owner_deletion: Some(true),
        ..owner.controller_owner_ref(&())?
    }])
}

/// Builds the spec. The destructuring is exhaustive, so that a new field cannot be overlooked.
fn spec(
    upgrade: &NodeOpUpgrade,
    stage: UpgradeStage,
    accepted: &AcceptedRequest,
    settings: &BuildSettings,
) -> NodeOpSpec {
    let options = options(upgrade, stage, accepted);
    let upgrade = &upgrade.spec;
    let NodeOpUpgradeSpec {
        image,
        image_pull_secrets,
        node_selector,
        concurrency,
        stop_on_failure,
        uncordon_on_failure,
        drain_options,
        paused,
        verify_timeout_seconds,
        active_deadline_seconds,
        job_ttl_seconds_after_finished,
        pod_resources,
        rollout,
        // Its default depends on another field.
        reboot_timeout_seconds: _,
        // This starts another NodeOp.
        rollback_on_failure: _,
        // These determine the stage.
        upgrade_active: _,
        upgrade_recovery: _,
        // These are arguments of the commands.
        fallback_after_seconds: _,
        force: _,
        allow: _,
        debug: _,
        exclude_paths: _,
    } = upgrade;
    // Only an upgrade of the active system disrupts the node.
    let active = stage.writes_active();
    // Objects created for the Go operator may have commas in their paths. kairos-agent splits
    // patterns at commas, so replace each with `?`, which matches any character.
    let excluded: Vec<String> = upgrade
        .exclude_paths
        .iter()
        .flatten()
        .map(|path| path.replace(',', "?"))
        .collect();
    NodeOpSpec {
        node_selector: node_selector.clone(),
        image: Some(image.clone()),
        image_pull_secrets: image_pull_secrets.clone(),
        command: options.command(Step::Apply, &excluded),
        idempotent: true,
        advanced: Advanced {
            agent_image: settings.agent_image.clone(),
            mount_agent: true,
            preflight_needs_image_digest: true,
            // A kubelet must not be newer than any API server.
            require_control_plane: true,
        },
        cordon: active,
        uncordon_on_failure: *uncordon_on_failure,
        drain_options: active.then(|| DrainOptions::from(drain_options)),
        reboot_on_success: active,
        backoff_limit: BACKOFF_LIMIT,
        concurrency: Some(concurrency.clone()),
        stop_on_failure: Some(stop_on_failure.unwrap_or(rollout.max_failures.is_none())),
        preflight: Some(PreflightCommand {
            command: options.command(Step::Preflight, &excluded),
            image: None,
            active_deadline_seconds: settings.preflight_deadline_seconds,
            // Needed to read the free space of the recovery partition, which the node does not
            // mount.
            privileged: stage.checks_recovery(),
        }),
        verify: active.then(|| VerifyCommand {
            command: options.command(Step::Verify, &[]),
            image: None,
            active_deadline_seconds: *verify_timeout_seconds,
        }),
        reboot_timeout_seconds: upgrade.reboot_timeout_seconds(),
        active_deadline_seconds: Some(*active_deadline_seconds),
        job_ttl_seconds_after_finished: *job_ttl_seconds_after_finished,
        paused: *paused,
        pod_resources: pod_resources.clone(),
        rollout: rollout.clone(),
        ..NodeOpSpec::default()
    }
}

/// Returns the options for the node agent.
fn options(
    upgrade: &NodeOpUpgrade,
    stage: UpgradeStage,
    accepted: &AcceptedRequest,
) -> UpgradeOptions {
    let request_id = stage.writes_active().then(|| request_id(upgrade));
    let keeps_kubernetes_minor = keeps_kubernetes_minor(&upgrade.metadata, &upgrade.spec.image);
    let upgrade = &upgrade.spec;
    // A recovery stage does not skip a node for being up to date, because the running version says
    // nothing about the version of the recovery system.
    let skip = if upgrade.force || !stage.writes_active() {
        SkipPolicy::Never
    } else if accepted.keeps_newer {
        SkipPolicy::SameOrNewerVersion
    } else {
        SkipPolicy::SameVersion
    };
    // Only a digest that the user has named counts, not one that a retry has pinned.
    let names_digest = ImageReference::new(&upgrade.image).digest().is_some();
    // If the nodes booted local copies of the image, the tag in the registry may name another
    // image. Matching release files then do not prove that a node runs the image.
    let follows_copies = stage == UpgradeStage::RecoveryAfterActive
        && accepted
            .pinned_image
            .as_deref()
            .and_then(|image| ImageReference::new(image).digest())
            .is_none();
    let unknown_digest = if names_digest || follows_copies {
        UnknownDigest::Upgrade
    } else {
        UnknownDigest::CompareRelease
    };

    let fallback_after_seconds = u32::try_from(upgrade.fallback_after_seconds).ok();
    UpgradeOptions {
        stage,
        skip,
        unknown_digest,
        new_nodes_since: accepted.requested_at.as_ref().map(|at| at.0.as_second()),
        allow: upgrade.allow.clone().unwrap_or_default(),
        is_reverted: accepted.is_reverted,
        keeps_kubernetes_minor,
        debug: upgrade.debug,
        fallback_after_seconds: fallback_after_seconds
            .filter(|seconds| stage.writes_active() && *seconds > 0),
        request_id,
    }
}

#[cfg(test)]
mod tests;
