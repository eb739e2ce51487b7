//! The controllers that create and delete the Pods of applications.

use serde_json::json;

use super::containers::CRASHED;
use super::{Member, objects};
use crate::scenario::OLD_IMAGE;
use crate::state::app::{Change, Feature, Function, Owner, Replica};
use crate::state::pod::Run;
use crate::store::{Kind, Object};
use crate::time::Seconds;
use crate::world::{Actor, World};

/// A crashed Pod is replaced after a delay, which grows by this much with each crash.
const BACKOFF: Seconds = 10;
const MAX_BACKOFF: Seconds = 60;

impl World {
    /// Applies the [`Change`] of each application, once the first node has booted a new image.
    pub(super) fn apply_changes(&mut self) {
        for machine in self.machines.values() {
            let image = &machine.booted.image;
            if image != OLD_IMAGE && !self.apps.images.contains_key(image) {
                self.apps.images.insert(image.clone(), self.now);
            }
        }
        for (index, app) in self.apps.all.iter().enumerate() {
            let is_due = |booted: &&Seconds| self.is_due(**booted + app.change_delay);
            let images = self.apps.images.values().filter(is_due).count();
            let is_reverted = app.function == Function::Addon && self.apps.has_reverted_addons;
            let revisions = images + 1 + usize::from(is_reverted && images > 0);
            let scale = &mut self.apps.scales[index];
            match app.change {
                None => {}
                Some(Change::Rolled | Change::RolledEagerly) => scale.sets.resize(revisions, 0),
                Some(Change::ScaledDown) => scale.replicas = app.nodes.len() - images.min(1),
            }
        }
    }

    pub(super) fn run_controller(&mut self, app: usize) {
        let members = self.members(app);
        let replicas = self.apps.scales[app].replicas;
        match self.apps.all[app].owner {
            Owner::Deployment => {
                self.roll_deployment(app, &members);
                let sets = self.apps.scales[app].sets.clone();
                self.publish_controller(app, Kind::Deployment, sets.len() - 1, replicas);
                for (revision, replicas) in sets.into_iter().enumerate() {
                    self.publish_controller(app, Kind::ReplicaSet, revision, replicas);
                    self.scale_pods(app, revision, replicas, &members);
                }
                self.publish_refusal(app);
            }
            Owner::Nobody => {}
            Owner::Job => {
                let is_done = members
                    .iter()
                    .any(|member| member.pod["status"]["phase"] == "Succeeded");
                self.scale_pods(app, 0, (!is_done).into(), &members);
            }
            Owner::StatefulSet => {
                self.publish_controller(app, Kind::StatefulSet, 0, replicas);
                self.replace_ordinals(app, &members);
            }
            Owner::DaemonSet => {
                if replicas == 0 {
                    let name = self.apps.all[app].name.clone();
                    self.discard(Kind::DaemonSet, &name);
                } else {
                    self.publish_controller(app, Kind::DaemonSet, 0, replicas);
                }
                self.replace_ordinals(app, &members);
            }
            Owner::Custom(_)
            | Owner::Ephemeral(_)
            | Owner::NodeProcess(_)
            | Owner::VirtualMachine(_) => {
                self.replace_ordinals(app, &members);
            }
        }
    }

    fn publish_controller(&mut self, app: usize, kind: Kind, revision: usize, replicas: usize) {
        let app = &self.apps.all[app];
        let set = objects::replica_set_name(app, revision);
        let known = self.store.get(
            kind,
            if kind == Kind::ReplicaSet {
                &set
            } else {
                &app.name
            },
        );
        let is_rolled =
            kind == Kind::Deployment && self.store.get(Kind::ReplicaSet, &set).is_none();
        let is_scaled =
            |known: Object| kind != Kind::DaemonSet && known["spec"]["replicas"] != replicas;
        if is_rolled || known.is_none_or(is_scaled) {
            self.publish(kind, objects::controller(app, kind, revision, replicas));
        }
    }

    /// Maintains the condition `ReplicaFailure` of a Deployment.
    fn publish_refusal(&mut self, app: usize) {
        let name = &self.apps.all[app].name;
        let conditions = match self.refusal(app) {
            Some(message) if self.pods_of(app).len() < self.apps.scales[app].replicas => json!([{
                "type": "ReplicaFailure", "status": "True", "reason": "FailedCreate",
                "message": message,
            }]),
            _ => json!(null),
        };
        let known = self.store.get(Kind::Deployment, name).unwrap();
        if known["status"]["conditions"] != conditions {
            let patch = json!({"status": {"conditions": conditions}});
            self.patch(Kind::Deployment, known.name(), &patch, Actor::Kubernetes);
        }
    }

    /// Takes one step of a rolling update.
    /// <https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#rolling-update-deployment>
    fn roll_deployment(&mut self, app: usize, members: &[Member]) {
        let scale = &mut self.apps.scales[app];
        let replicas = scale.replicas;
        let minimum = match self.apps.all[app].change {
            Some(Change::RolledEagerly) => replicas - 1,
            _ => replicas - replicas / 4,
        };
        let available = |revision| {
            members
                .iter()
                .filter(|member| member.replica.revision == revision && member.is_available())
                .count()
        };
        let (new, old) = scale.sets.split_last_mut().unwrap();
        let old_total: usize = old.iter().sum();
        *new = replicas.min((replicas + replicas.div_ceil(4)).saturating_sub(old_total));
        let mut spare = (old_total + available(old.len())).saturating_sub(minimum);
        // Unavailable Pods are scaled down first.
        for keeps_available in [true, false] {
            for (revision, count) in old.iter_mut().enumerate() {
                let kept = if keeps_available {
                    available(revision)
                } else {
                    0
                };
                let removed = count.saturating_sub(kept).min(spare);
                *count -= removed;
                spare -= removed;
            }
        }
    }

    /// Creates or deletes interchangeable Pods until `replicas` are active. Finished Pods stay in
    /// the API.
    fn scale_pods(&mut self, app: usize, revision: usize, replicas: usize, members: &[Member]) {
        let mut active: Vec<&Member> = members
            .iter()
            .filter(|member| member.replica.revision == revision && member.is_active())
            .collect();
        active.sort_by_key(|member| (member.node().is_empty(), !member.is_available()));
        for member in active.iter().skip(replicas) {
            self.log(format!("{} is scaled away", member.pod.name()));
            self.discard(Kind::Pod, member.pod.name());
        }
        for _ in active.len()..replicas {
            self.request_member(Replica {
                app,
                ordinal: 0,
                revision,
            });
        }
    }

    /// Keeps one Pod for each ordinal. A replacement is created only when the previous Pod is gone.
    fn replace_ordinals(&mut self, app: usize, members: &[Member]) {
        let owner = self.apps.all[app].owner;
        let is_ordered = owner == Owner::StatefulSet
            && self.apps.all[app].feature != Some(Feature::ParallelStart);
        for (ordinal, node) in self.apps.all[app].nodes.clone().into_iter().enumerate() {
            let replica = Replica {
                app,
                ordinal,
                revision: self.apps.all[app].next_revision(ordinal),
            };
            let mut member = members
                .iter()
                .find(|member| member.replica.ordinal == ordinal);
            if let Some(crashed) = member
                && let Some(at) = self.crashed_at(crashed)
            {
                let backoff = BACKOFF * (self.apps.scales[app].crashes + 1);
                if !self.is_due(at + backoff.min(MAX_BACKOFF)) {
                    continue;
                }
                self.apps.scales[app].crashes += 1;
                self.discard(Kind::Pod, crashed.pod.name());
                member = None;
            }
            let is_wanted = ordinal < self.apps.scales[app].replicas;
            match (member, owner) {
                (Some(member), _) if member.is_finished() || !is_wanted => {
                    self.discard(Kind::Pod, member.pod.name());
                }
                (Some(_), _) => {}
                (None, _) if !is_wanted => {}
                (None, Owner::NodeProcess(_)) if self.is_cordoned(node) => {}
                (None, _) => self.request_member(replica),
            }
            if is_ordered && !member.is_some_and(Member::is_available) {
                return;
            }
        }
    }

    /// Returns when a Pod has crashed, if the API shows it as `Failed` for that reason.
    pub(crate) fn crashed_at(&self, member: &Member) -> Option<Seconds> {
        match &self.pods.get(member.pod.name())?.run {
            Run::Ended { at, exit } if exit.code == CRASHED && member.is_finished() => Some(*at),
            _ => None,
        }
    }

    fn request_member(&mut self, replica: Replica) {
        let app = &self.apps.all[replica.app];
        let node = app.bypasses_scheduler().then(|| app.nodes[replica.ordinal]);
        let is_node_gone = node.is_some_and(|node| self.node(node).is_none());
        if !is_node_gone && self.refusal(replica.app).is_none() {
            self.create_member(replica, node);
        }
    }

    pub(super) fn create_member(&mut self, replica: Replica, node: Option<&str>) -> Object {
        let app = &self.apps.all[replica.app];
        let pin = app.pin(replica.ordinal);
        let serial = &mut self.apps.scales[replica.app].created;
        let mut pod = objects::pod(app, replica, *serial);
        *serial += 1;
        if let Some(node) = node {
            pod["spec"]["nodeName"] = json!(node);
        }
        let pod = self.create(Kind::Pod, pod, Actor::Kubernetes);
        let state = self.pods.get_mut(pod.name()).unwrap();
        state.replica = Some(replica);
        state.pin = pin;
        pod
    }
}
