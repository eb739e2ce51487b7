//! Counts the Pods of the whole cluster by their template, and compares two such counts.
//!
//! A template is *short* if it has fewer Ready Pods than at the first count, and more unready ones
//! that no missing node explains. A rollout is not: its old template loses Pods without gaining
//! unready ones, and its new template had none. Nor is a scale-up that finds no room, or a
//! scale-down beside a Pod that has never worked.
//!
//! Jobs end by themselves, and each node waits for its own DaemonSets, so neither is counted.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::Result;
use operator_runtime::names::short_hash;
use workload_rules::counts::{MissingReplicas, PodCounts};
use workload_rules::health::{Health, Proof, SurveyedPod};
use workload_rules::owner::Desired;
use workload_rules::unready::UnreadyPod;
use workload_rules::workload::{ReadyCounts, Workload};

use super::read::is_ignored;
use super::survey::{Scope, Surveyor};
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;

/// Maximum number of templates. Their counts take about 44 kB in the status.
pub(crate) const MAX_TEMPLATES: usize = 4000;
/// Maximum number of short templates whose owners are read, and whose workloads are remembered.
pub(crate) const MAX_NAMED: usize = 20;
/// The labels that identify the template of a Deployment's Pod, and of a StatefulSet's.
const TEMPLATE_LABELS: [&str; 2] = ["pod-template-hash", "controller-revision-hash"];

/// The Pods of one template.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    ready: u32,
    unready: u32,
}

/// The first count, by the ID of each template that had a Ready Pod.
#[derive(Debug, Default)]
pub(crate) struct Census(BTreeMap<String, Tally>);

/// What the place of a Pod means if the Pod is not Ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Its node has completed the operation.
    Rebooted,
    /// Its node works, or it has no node although none is missing.
    Elsewhere,
    /// A node that is missing or broken explains the Pod.
    Explained,
}

/// A template that is short.
#[derive(Debug)]
pub(crate) struct ShortTemplate {
    missing: MissingReplicas,
    example: UnreadyPod,
}

impl ShortTemplate {
    pub(crate) fn workload(&self) -> &Workload {
        &self.missing.workload
    }

    /// Returns the workload, its counts and the error of a Pod.
    pub(crate) fn describe(&self) -> String {
        self.missing.describe_with(Some(&self.example))
    }

    pub(crate) fn next_step(&self) -> String {
        self.example.next_step_during_wait()
    }
}

/// How the Pods differ from the first count.
#[derive(Debug, Default)]
pub(crate) struct Difference {
    /// The first few short templates.
    pub short: Vec<ShortTemplate>,
    /// The IDs of all short templates.
    pub ids: BTreeSet<String>,
    /// `true` if a template lacks a Ready Pod whose place explains that.
    pub has_explained_loss: bool,
}

/// The Pods that a template has now.
struct Found {
    workload: Workload,
    tally: Tally,
    has_explained_pod: bool,
    example: Option<UnreadyPod>,
}

impl Census {
    /// Counts all Pods. Also returns whether templates were left out.
    pub(crate) async fn take(reconcile: &ReconcileContext<'_>) -> Result<(Self, bool)> {
        let mut tallies: BTreeMap<String, Tally> = BTreeMap::new();
        let mut is_incomplete = false;
        let count = |workload: Workload, pod: &SurveyedPod<'_>| {
            if !is_counted(reconcile.context, &workload, pod) || pod.has_ended() {
                return;
            }
            let id = template_id(reconcile, &workload, pod);
            if tallies.len() >= MAX_TEMPLATES && !tallies.contains_key(&id) {
                is_incomplete = true;
                return;
            }
            let tally = tallies.entry(id).or_default();
            if pod.works(Proof::Settled) {
                tally.ready += 1;
            } else {
                tally.unready += 1;
            }
        };
        Surveyor::for_pass(reconcile)
            .visit(Scope::Cluster, count)
            .await?;
        tallies.retain(|_, tally| tally.ready > 0);
        Ok((Self(tallies), is_incomplete))
    }

    /// Parses words such as `1a2b3c4d:3`, or `1a2b3c4d:2:1` with an unready Pod.
    pub(crate) fn from_status(text: &str) -> Self {
        let parse = |word: &str| {
            let (id, counts) = word.split_once(':')?;
            let (ready, unready) = counts.split_once(':').unwrap_or((counts, "0"));
            let tally = Tally {
                ready: ready.parse().ok()?,
                unready: unready.parse().ok()?,
            };
            Some((id.to_owned(), tally))
        };
        Self(text.split_whitespace().filter_map(parse).collect())
    }

    /// Returns `true` if [`Self::from_status`] reads every word.
    pub(crate) fn is_readable(text: &str) -> bool {
        Self::from_status(text).0.len() == text.split_whitespace().count()
    }

    pub(crate) fn to_status(&self) -> String {
        self.0
            .iter()
            .map(|(id, Tally { ready, unready })| match unready {
                0 => format!("{id}:{ready}"),
                _ => format!("{id}:{ready}:{unready}"),
            })
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Returns the part about the templates with these IDs.
    pub(crate) fn only<'a>(&self, ids: impl Iterator<Item = &'a str>) -> Self {
        Self(
            ids.filter_map(|id| Some((id.to_owned(), *self.0.get(id)?)))
                .collect(),
        )
    }

    /// Returns the workloads of all templates, if earlier comparisons have found them all short.
    fn known_workloads(&self, context: &Context) -> Option<BTreeSet<Workload>> {
        self.0
            .keys()
            .map(|id| context.hints.short_templates.get(id)?.try_into().ok())
            .collect()
    }

    /// Counts the Pods again, in one namespace or in all. Sends no request if no Pod was Ready.
    ///
    /// A wait for short templates reads only their workloads, and in one namespace only the first
    /// few of them.
    pub(crate) async fn compare(
        &self,
        reconcile: &ReconcileContext<'_>,
        namespace: Option<&str>,
        place: impl Fn(&Pod) -> Place,
    ) -> Result<Difference> {
        if self.0.is_empty() {
            return Ok(Difference::default());
        }
        let context = reconcile.context;
        let mut found: BTreeMap<String, Found> = BTreeMap::new();
        let count = |workload: Workload, pod: &SurveyedPod<'_>| {
            let id = template_id(reconcile, &workload, pod);
            if is_counted(context, &workload, pod) && self.0.contains_key(&id) {
                let template = found.entry(id).or_insert_with(|| Found::new(workload));
                template.add(pod, place(pod));
            }
        };
        let mut known = self.known_workloads(context);
        if let (Some(known), Some(namespace)) = (&mut known, namespace) {
            known.retain(|workload| workload.namespace == namespace);
            *known = known.iter().take(MAX_NAMED).cloned().collect();
        }
        let scope = match (&known, namespace) {
            (Some(known), _) => Scope::Workloads(known),
            (None, Some(namespace)) => Scope::Namespace(namespace, &ListParams::default()),
            (None, None) => Scope::Cluster,
        };
        let mut surveyor = Surveyor::for_pass(reconcile);
        surveyor.visit(scope, count).await?;

        let mut hints = Vec::new();
        let mut difference = Difference::default();
        for (id, found) in found {
            let before = self.0.get(&id).copied().unwrap_or_default();
            if found.tally.ready >= before.ready {
                continue;
            }
            difference.has_explained_loss |= found.has_explained_pod;
            if found.tally.unready <= before.unready {
                continue;
            }
            let workload = found.workload.to_string();
            if difference.short.len() < MAX_NAMED {
                let desired = surveyor.desired(&found.workload).await?;
                match found.into_short(&desired, before) {
                    Some(short) => difference.short.push(short),
                    None => continue,
                }
            }
            hints.push((id.clone(), workload));
            difference.ids.insert(id);
        }
        context.hints.short_templates.learn(hints);
        Ok(difference)
    }
}

impl Found {
    fn new(workload: Workload) -> Self {
        Self {
            workload,
            tally: Tally::default(),
            has_explained_pod: false,
            example: None,
        }
    }

    fn add(&mut self, pod: &SurveyedPod<'_>, place: Place) {
        let has_failed = place == Place::Rebooted && pod.health == Health::JustFailed;
        if pod.has_ended() && !has_failed {
            return;
        }
        if pod.works(Proof::SurvivedCrash) {
            self.tally.ready += 1;
        } else if place == Place::Explained {
            self.has_explained_pod = true;
        } else {
            self.tally.unready += 1;
            self.example.get_or_insert_with(|| {
                if pod.works(Proof::Ready) {
                    UnreadyPod::flapping(pod)
                } else {
                    UnreadyPod::from_pod(pod)
                }
            });
        }
    }

    /// Returns `None` if the owner wants no more Pods than are Ready.
    fn into_short(self, desired: &Desired, before: Tally) -> Option<ShortTemplate> {
        let expected = desired.expected(before.ready);
        if self.tally.ready >= expected {
            return None;
        }
        let mut pods = PodCounts::default();
        pods.ready = self.tally.ready;
        let missing = MissingReplicas {
            workload: self.workload,
            expected,
            pods,
        };
        self.example
            .map(|example| ShortTemplate { missing, example })
    }
}

/// Returns how many Ready Pods the workloads of these templates need, with all their templates.
pub(crate) async fn needed_pods(
    reconcile: &ReconcileContext<'_>,
    short: &[ShortTemplate],
) -> Result<ReadyCounts> {
    let workloads = short.iter().map(|short| short.workload().clone()).collect();
    let found = count_whole(&mut Surveyor::for_pass(reconcile), &workloads).await?;
    let mut needed: ReadyCounts = found
        .into_iter()
        .map(|(workload, found)| (workload, found.tally.ready))
        .collect();
    for ShortTemplate { missing, .. } in short {
        *needed.entry(missing.workload.clone()).or_default() +=
            missing.expected.saturating_sub(missing.pods.ready);
    }
    Ok(needed)
}

/// Returns a workload that has an unready Pod, and fewer Ready ones than it needs. No node explains
/// a Pod here.
pub(crate) async fn first_short(
    reconcile: &ReconcileContext<'_>,
    needed: &ReadyCounts,
) -> Result<Option<ShortTemplate>> {
    let mut surveyor = Surveyor::for_pass(reconcile);
    let workloads = needed.keys().cloned().collect();
    for (workload, found) in count_whole(&mut surveyor, &workloads).await? {
        let ready = needed.get(&workload).copied().unwrap_or_default();
        let desired = surveyor.desired(&workload).await?;
        if let Some(short) = found.into_short(&desired, Tally { ready, unready: 0 }) {
            return Ok(Some(short));
        }
    }
    Ok(None)
}

/// Counts the Pods of these workloads, whatever their templates are.
async fn count_whole(
    surveyor: &mut Surveyor<'_>,
    workloads: &BTreeSet<Workload>,
) -> Result<BTreeMap<Workload, Found>> {
    let mut found = BTreeMap::new();
    let count = |workload: Workload, pod: &SurveyedPod<'_>| {
        if !pod.is_terminating() {
            let known = found
                .entry(workload.clone())
                .or_insert_with(|| Found::new(workload));
            known.add(pod, Place::Rebooted);
        }
    };
    surveyor.visit(Scope::Workloads(workloads), count).await?;
    Ok(found)
}

/// Returns those of these workloads that still have a Pod that is unready or may crash again.
pub(crate) async fn still_down(
    reconcile: &ReconcileContext<'_>,
    names: &[String],
) -> Result<Vec<String>> {
    let workloads: BTreeSet<Workload> = names
        .iter()
        .take(MAX_NAMED)
        .filter_map(|name| name.clone().try_into().ok())
        .collect();
    let mut down = BTreeSet::new();
    let note = |workload: Workload, pod: &SurveyedPod<'_>| {
        if pod.is_unready() || pod.health == Health::Works(Proof::Ready) {
            down.insert(workload.to_string());
        }
    };
    let mut surveyor = Surveyor::for_pass(reconcile);
    surveyor.visit(Scope::Workloads(&workloads), note).await?;
    Ok(down.into_iter().collect())
}

fn is_counted(context: &Context, workload: &Workload, pod: &Pod) -> bool {
    !workload.is_daemon_set() && !is_ignored(context, workload) && !pod.is_terminating()
}

/// Returns a hash of the workload and the template of a Pod. The images tell the templates of a
/// custom resource apart. In an upgrade, all templates of an addon count as one, because the new
/// k3s or k0s may be what rolls it out.
fn template_id(reconcile: &ReconcileContext<'_>, workload: &Workload, pod: &Pod) -> String {
    let name = workload.to_string();
    let mut parts = vec![name.as_str()];
    if !(workload.is_addon() && reconcile.node_op.purpose().boots_new_image()) {
        let labels = TEMPLATE_LABELS
            .iter()
            .filter_map(|label| pod.labels().get(*label));
        let images = pod
            .spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .filter_map(|container| container.image.as_ref());
        parts.extend(labels.chain(images).map(String::as_str));
    }
    format!("{:.8}", short_hash(&parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_word_is_noticed() {
        assert!(Census::is_readable(""));
        assert!(Census::is_readable("1a2b3c4d:3 5e6f7a8b:2:1"));
        assert!(!Census::is_readable("1a2b3c4d:3 5e6f7a8b:two"));
    }
}
