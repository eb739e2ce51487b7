//! Reads what a drain depends on: the Pods of a node, and their PDBs, volumes and owners.
//!
//! Each kind of object is read only if some Pod of the node depends on it.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use api_types::nodeop::{DrainOptions, NodeStatus};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod, Volume};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use workload_rules::drain::facts::{Constraints, Facts, Mobility, PvcName, Target};
use workload_rules::drain::losses::Loss;
use workload_rules::drain::pdb::{self, Pdbs};
use workload_rules::drain::pod::{full_name, may_stay, pvc_names, trim_unless_finished, volumes};
use workload_rules::drain::rules::{Group, Rule, staying};
use workload_rules::health::SurveyedPod;
use workload_rules::owner::OwnerId;
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::{ReadyCounts, Workload};

use super::lookups::Lookups;
use super::volumes::{attached_pvcs, of_pvcs};
use crate::annotations::claims::{claimed_by, cordoned_by};
use crate::context::Context;
use crate::context::drain_memory_limit::{Reservation, Size};
use crate::context::listings::Listed as _;
use crate::observe::capacity::takes_pods;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::label_query::{self, LabelQuery, PodList};
use crate::state::observed::name;
use crate::workloads::survey::{Scope, Surveyor, on_node};

/// Maximum number of owners that one plan reads to learn whether they name the node.
const MAX_OWNERS_READ: usize = 16;

/// Returns what the caches say about the drain of a node.
pub(super) fn target<'a>(
    reconcile: &'a ReconcileContext<'_>,
    node: &'a Node,
    entry: Option<&NodeStatus>,
    options: &'a DrainOptions,
) -> Target<'a> {
    let other_nodes = reconcile
        .nodes
        .values()
        .map(AsRef::as_ref)
        .filter(|other: &&Node| name(*other) != name(node));
    Target {
        node: name(node),
        nodes: &reconcile.nodes,
        usable_nodes: other_nodes
            .clone()
            .filter(|other| takes_pods(other, reconcile.now))
            .collect(),
        claimed_nodes: other_nodes
            .filter(|other| claimed_by(other).is_some())
            .collect(),
        options,
        reboots: reconcile.node_op.spec.reboot_on_success,
        stays_cordoned: node.is_cordoned() && cordoned_by(node).is_none(),
        own_controllers: own_controllers(reconcile.context),
        own_namespace: &reconcile.context.requests.lease_namespace,
        // `claimTime` is missing if the status write after the claim was lost.
        since: entry.map(|entry| {
            entry
                .internal
                .claim_time
                .as_ref()
                .map_or(reconcile.now, |time| time.0)
        }),
        now: reconcile.now,
    }
}

/// Returns the Pods of the node, their PDBs, and the reservation of their memory.
pub(super) async fn pods_and_pdbs(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
) -> Result<(Vec<Pod>, Pdbs, Reservation)> {
    let mut reservation = reserve(reconcile.context, Size::Small).await?;
    let mut read = read_within(reconcile, lookups, target, &mut reservation).await;
    if reservation.is_exceeded() {
        drop(reservation);
        reservation = reserve(reconcile.context, Size::Large).await?;
        read = read_within(reconcile, lookups, target, &mut reservation).await;
    }
    read.map(|(pods, pdbs)| (pods, pdbs, reservation))
}

async fn read_within(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
    reservation: &mut Reservation,
) -> Result<(Vec<Pod>, Pdbs)> {
    let pods = pods(reconcile.context, target.node, reservation).await?;
    let nothing_read = Constraints::default();
    let disrupted: Vec<&Pod> = pods
        .iter()
        .filter(|pod| {
            let group = Group::for_pod(pod, target, &nothing_read);
            group == Group::Movable || group.goes_down_with_node(target)
        })
        .collect();
    let pdbs = pdbs_of(reconcile, lookups, &disrupted, reservation).await?;
    Ok((pods, Pdbs(pdbs)))
}

/// Reads the volumes and owners that may keep a Pod on the node. `replicated` are the workloads
/// whose last Ready Pod may have to wait.
pub(super) async fn constraints(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
    pods: &[Pod],
    pdbs: Pdbs,
    replicated: &BTreeSet<Workload>,
) -> Result<Constraints> {
    let mut constraints = Constraints {
        pdbs,
        ..Constraints::default()
    };
    if pods
        .iter()
        .any(|pod| may_be_pinned_by_volume(pod, target, &constraints, replicated))
    {
        let pvcs = pods
            .iter()
            .filter(|pod| !pod.is_terminating())
            .flat_map(pvc_names)
            .collect();
        for volume in of_pvcs(reconcile.context, pvcs).await? {
            if let Some(affinity) = volume.affinity {
                constraints.volumes.insert(volume.pvc.clone(), affinity);
            }
            if let Some(host_path) = volume.host_path {
                constraints.host_paths.insert(volume.pvc, host_path);
            }
        }
    }
    let possibly_bound = pods
        .iter()
        .filter(|pod| may_be_bound(pod, target, &constraints))
        .filter_map(Workload::for_long_running_pod)
        .collect();
    constraints.bound = bound_workloads(&mut lookups.surveyor, target.node, possibly_bound).await?;
    Ok(constraints)
}

/// Returns `true` if the node affinity of a volume could change the Pod's rule.
fn may_be_pinned_by_volume(
    pod: &Pod,
    target: &Target<'_>,
    constraints: &Constraints,
    replicated: &BTreeSet<Workload>,
) -> bool {
    if pvc_names(pod).next().is_none() || constraints.mobility(pod, target) != Mobility::Movable {
        return false;
    }
    let has_pdb = !constraints.pdbs.covering(pod).is_empty();
    match Group::for_pod(pod, target, constraints) {
        Group::Movable if target.reboots => true,
        // Without a reboot, a pinned Pod is evicted too, but it is never `LastReady`.
        Group::Movable => {
            !has_pdb
                && Workload::for_long_running_pod(pod)
                    .is_some_and(|workload| replicated.contains(&workload))
        }
        // A pinned Pod is never `Forbidden`.
        Group::Kept => target.reboots && has_pdb,
        Group::Decided | Group::Returns | Group::Pinned => false,
    }
}

/// Returns `true` if the Pod's owner is worth a request, to learn whether its template names the
/// node: the Pod has appeared since the cordon, or its PDB would otherwise fail the node.
fn may_be_bound(pod: &Pod, target: &Target<'_>, constraints: &Constraints) -> bool {
    let rule = Rule::for_pod(pod, &Facts::new(target, constraints));
    (rule.group() == Group::Movable && target.is_new(pod))
        || (rule == Rule::AlwaysDenied && target.reboots)
}

/// Reads what chooses a rule within its group, and returns all facts.
pub(super) async fn facts<'a>(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &'a Target<'a>,
    pods: &[Pod],
    constraints: &'a Constraints,
    record: &RecordedWorkloads,
    last_ready: BTreeMap<Workload, String>,
) -> Result<Facts<'a>> {
    let pdbs = &constraints.pdbs;
    let staying = staying(pods, constraints, target);
    let pinned: Vec<&Pod> = if target.is_only_node() {
        Vec::new()
    } else {
        pods.iter()
            .filter(|pod| Group::for_pod(pod, target, constraints) == Group::Pinned)
            .collect()
    };
    Ok(Facts {
        target,
        constraints,
        losses: pdbs
            .0
            .iter()
            .map(|pdb| Loss::new(pdb, pods, &staying))
            .collect(),
        served_elsewhere: served_elsewhere(
            reconcile,
            lookups,
            target.node,
            &pinned,
            pdbs,
            &record.ready,
        )
        .await?,
        awaited_volumes: awaited_volumes(reconcile, lookups, target.node, pods, &pinned, pdbs)
            .await?,
        last_ready,
        covered_by_role: covered_by_role(
            reconcile.context,
            &mut lookups.surveyor,
            target,
            pods,
            constraints,
        )
        .await?,
    })
}

/// Returns the `candidates` whose Pod template names the node.
async fn bound_workloads(
    surveyor: &mut Surveyor<'_>,
    node: &str,
    candidates: BTreeSet<Workload>,
) -> Result<BTreeSet<Workload>> {
    let mut bound = BTreeSet::new();
    for workload in candidates.into_iter().take(MAX_OWNERS_READ) {
        if surveyor.desired(&workload).await?.is_bound_to(node) {
            bound.insert(workload);
        }
    }
    Ok(bound)
}

/// Returns [`Facts::served_elsewhere`]. A workload that has one replica in `recorded` is skipped
/// without a request.
async fn served_elsewhere(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &str,
    pinned: &[&Pod],
    pdbs: &Pdbs,
    recorded: &ReadyCounts,
) -> Result<BTreeSet<Workload>> {
    let candidates = pinned
        .iter()
        .copied()
        .filter(|pod| pod.is_available() && !pdbs.is_protected(pod))
        .filter_map(Workload::for_long_running_pod)
        .filter(|workload| recorded.get(workload) != Some(&1))
        .collect();
    lookups.served_elsewhere(reconcile, node, candidates).await
}

/// Returns [`Facts::awaited_volumes`]. Longhorn, for example, lifts the PDB of its Pod only when no
/// volume is attached to the node. See `canDeleteInstanceManagerPDB`:
/// <https://github.com/longhorn/longhorn-manager/blob/002a6a67e4/controller/instance_manager_controller.go>
async fn awaited_volumes(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &str,
    pods: &[Pod],
    pinned: &[&Pod],
    pdbs: &Pdbs,
) -> Result<BTreeSet<PvcName>> {
    let is_managed = |pod: &Pod| pdbs.is_managed(pod);
    let may_hold_volume = |pod: &&Pod| pvc_names(pod).next().is_some() && !is_managed(pod);
    if pods.iter().any(|pod| pdbs.may_await_detach(pod)) && pinned.iter().any(may_hold_volume) {
        attached_pvcs(reconcile, lookups, node).await
    } else {
        Ok(BTreeSet::new())
    }
}

/// Subtracts finished Pods from `status.expectedPods` of the PDBs that select a staying Pod.
/// Finished Pods never become Ready, so the drain would otherwise wait for them forever.
pub(super) async fn discount_finished_pods(
    context: &Context,
    staying: &[&Pod],
    pdbs: &mut [PodDisruptionBudget],
) -> Result<()> {
    let doubtful = pdbs
        .iter_mut()
        .filter(|pdb| pdb::may_expect_finished_pods(pdb))
        .filter(|pdb| staying.iter().any(|pod| pdb::selects(pdb, pod)));
    let lists = pod_lists(doubtful);
    for mut list in lists {
        let subtract = |pod: Pod| {
            for pdb in &mut list.subjects {
                if may_stay(&pod) && pdb::selects(pdb, &pod) {
                    let expected = &mut pdb.status.get_or_insert_default().expected_pods;
                    *expected = expected.map(|count| count.saturating_sub(1));
                }
            }
            Ok(())
        };
        let params = list.params.fields("status.phase!=Running");
        context
            .for_each_in(&list.namespace, &params, subtract)
            .await?;
    }
    Ok(())
}

/// Reserves memory for a plan. Other drains hold their reservations while they wait for the API
/// server, so this wait has the same timeout as a request.
async fn reserve(context: &Context, size: Size) -> Result<Reservation> {
    let reservation = async { Ok(context.drain_memory.reserve(size).await) };
    let action = "list pods after the drains of other nodes";
    context.requests.read(action, reservation).await
}

/// Returns the PDBs that select one of the Pods.
async fn pdbs_of(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    pods: &[&Pod],
    reservation: &mut Reservation,
) -> Result<Vec<PodDisruptionBudget>> {
    let mut by_namespace: BTreeMap<String, Vec<&Pod>> = BTreeMap::new();
    for pod in pods {
        let namespace = pod.namespace().unwrap_or_default();
        by_namespace.entry(namespace).or_default().push(pod);
    }
    let mut found = Vec::new();
    for (namespace, pods) in by_namespace {
        let may_select = |query: &LabelQuery| pods.iter().any(|pod| query.matches(pod.labels()));
        let keep = |pdb: PodDisruptionBudget| {
            if pods.iter().any(|pod| pdb::selects(&pdb, pod)) {
                reservation.charge(&pdb, 0)?;
                found.push(pdb);
            }
            Ok(())
        };
        let query = lookups.query(reconcile, &namespace);
        let listings = &reconcile.context.pdbs;
        lookups.note(listings.visit(&query, may_select, keep).await?);
    }
    Ok(found)
}

/// Returns all NodeOps, and the Jobs that belong to one of them.
fn own_controllers(context: &Context) -> BTreeSet<OwnerId> {
    let node_ops = context.caches.node_ops.state();
    let mut owners: BTreeSet<OwnerId> = node_ops
        .iter()
        .map(|node_op| OwnerId::from_object(&**node_op))
        .collect();
    let mut jobs = context.caches.jobs.state();
    jobs.retain(|job| {
        OwnerId::named_by(&job.metadata).is_some_and(|owner| owners.contains(&owner))
    });
    owners.extend(jobs.iter().map(|job| OwnerId::from_object(&**job)));
    owners
}

/// Returns the unfinished Pods of a node, with the fields that a drain reads.
async fn pods(context: &Context, node: &str, reservation: &mut Reservation) -> Result<Vec<Pod>> {
    let mut pods = Vec::new();
    let keep = |pod| {
        if let Some(pod) = trim_unless_finished(pod) {
            reservation.charge(&pod, volumes(&pod).count() * size_of::<Volume>())?;
            pods.push(pod);
        }
        Ok(())
    };
    context.for_each(&on_node(node), keep).await?;
    Ok(pods)
}

/// Returns [`Facts::covered_by_role`]. After the cordon, the drain requests these evictions in any
/// case, so it saves the lists.
async fn covered_by_role(
    context: &Context,
    surveyor: &mut Surveyor<'_>,
    target: &Target<'_>,
    pods: &[Pod],
    constraints: &Constraints,
) -> Result<BTreeSet<String>> {
    let facts = Facts::new(target, constraints);
    let mut denied = Vec::new();
    for pod in pods {
        if target.since.is_none()
            && Rule::for_pod(pod, &facts) == Rule::AlwaysDenied
            && let [pdb] = constraints.pdbs.covering(pod)[..]
            && let Some(owner) = OwnerId::named_by(&pod.metadata)
        {
            denied.push((pod, owner, pdb));
        }
    }
    if denied.is_empty() {
        return Ok(BTreeSet::new());
    }
    let lists = with_sibling_outside(surveyor, denied);
    context.in_one_timeout("list pods", lists).await
}

/// Returns the names of the Pods whose controller has another running Pod that their PDB does not
/// select.
async fn with_sibling_outside(
    surveyor: &mut Surveyor<'_>,
    mut candidates: Vec<(&Pod, OwnerId, &PodDisruptionBudget)>,
) -> Result<BTreeSet<String>> {
    let workloads = candidates
        .iter()
        .filter_map(|(pod, ..)| Workload::for_pod(pod))
        .collect();
    let mut found = BTreeSet::new();
    let examine = |_: Workload, other: &SurveyedPod<'_>| {
        if other.phase() != Some("Running") {
            return;
        }
        let controller = OwnerId::named_by(&other.metadata);
        let siblings = candidates.extract_if(.., |(_, owner, pdb)| {
            controller.as_ref() == Some(owner) && !pdb::selects(pdb, other)
        });
        found.extend(siblings.map(|(pod, ..)| full_name(pod)));
    };
    surveyor
        .visit(Scope::Workloads(&workloads), examine)
        .await?;
    Ok(found)
}

/// Returns the lists that have the Pods of these PDBs.
pub(super) fn pod_lists<P: Borrow<PodDisruptionBudget>>(
    pdbs: impl IntoIterator<Item = P>,
) -> Vec<PodList<P>> {
    label_query::pod_lists(pdbs.into_iter().map(|subject| {
        let pdb: &PodDisruptionBudget = subject.borrow();
        (pdb.namespace().unwrap_or_default(), pdb.key(), subject)
    }))
}
