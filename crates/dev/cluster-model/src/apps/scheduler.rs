//! The scheduler, and the controller that attaches volumes.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Member, objects, tolerates_cordon};
use crate::machines::{is_cordoned, is_ready};
use crate::scenario::NEW_IMAGE;
use crate::state::app::{Harm, Placement, Replica, Storage};
use crate::state::machine::Power;
use crate::state::pod::Run;
use crate::store::{Kind, Object};
use crate::world::{Actor, World};

/// The scheduler's reason for a node that has no room for a further large Pod.
const NO_ROOM: &str = "Insufficient cpu";

impl World {
    /// Binds each pending Pod to a node, or says in its status why none fits.
    pub(super) fn schedule_members(&mut self, app: usize) {
        for member in self
            .members(app)
            .iter()
            .filter(|member| member.node().is_empty())
        {
            if let Some(node) = self.best_node(member) {
                let name = member.pod.name();
                self.log(format!("{name} is scheduled on {}", node.name()));
                let state = self.pods.get_mut(name).unwrap();
                node.name().clone_into(&mut state.node);
                state.run = Run::Pending { since: self.now };
                let binding =
                    json!({"spec": {"nodeName": node.name()}, "status": {"conditions": null}});
                self.patch(Kind::Pod, name, &binding, Actor::Kubernetes);
                continue;
            }
            self.preempt_for(member);
            let message = self.explain_pending(member);
            if member.pod["status"]["conditions"][0]["message"] != message {
                let patch = json!({"status": {"conditions": [{
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                    "message": message,
                }]}});
                self.patch(Kind::Pod, member.pod.name(), &patch, Actor::Kubernetes);
            }
        }
    }

    /// Makes room for a Pod with a high priority, unless a large Pod is terminating already.
    /// <https://kubernetes.io/docs/concepts/scheduling-eviction/pod-priority-preemption/>
    fn preempt_for(&mut self, member: &Member) {
        if !self.apps.all[member.replica.app].preempts {
            return;
        }
        let lacks_only_room = |node: &str| {
            self.node(node)
                .is_some_and(|node| self.rejection(member, &node) == Some(NO_ROOM))
        };
        let victims: Vec<Member> = (0..self.apps.all.len())
            .filter(|&app| {
                self.apps.all[app].placement == Placement::Large && !self.apps.all[app].preempts
            })
            .flat_map(|app| self.members(app))
            .filter(|victim| !victim.is_finished() && lacks_only_room(victim.node()))
            .collect();
        if let Some(victim) = victims.last()
            && victims.iter().all(Member::is_active)
        {
            self.log(format!(
                "{} preempts {}",
                member.pod.name(),
                victim.pod.name()
            ));
            self.discard(Kind::Pod, victim.pod.name());
        }
    }

    /// Lets each running kubelet report its device, if the bad image loses one.
    pub(super) fn report_devices(&mut self) {
        if !self
            .apps
            .all
            .iter()
            .any(|app| app.harm == Some(Harm::NoDevice))
        {
            return;
        }
        for node in self.machine_names() {
            let machine = &self.machines[&node];
            if machine.power == Power::On {
                let count = if machine.booted.image == NEW_IMAGE {
                    "0"
                } else {
                    "1"
                };
                let patch = json!({"status": {"allocatable": {"example.com/device": count}}});
                self.patch(Kind::Node, &node, &patch, Actor::Kubernetes);
            }
        }
    }

    /// Returns the node with the fewest Pods of the application, unless they are packed. A tie goes
    /// to the first node by name, starting from [`World::home`] and wrapping around.
    fn best_node(&self, member: &Member) -> Option<Object> {
        let app = member.replica.app;
        let candidates = self
            .store
            .list(Kind::Node)
            .into_iter()
            .filter(|node| self.rejection(member, node).is_none());
        if self.apps.all[app].placement == Placement::Packed {
            return candidates.max_by_key(|node| node.name() == self.home(app));
        }
        candidates.min_by_key(|node| {
            let siblings = self
                .replicas_on(node.name())
                .filter(|replica| replica.app == app)
                .count();
            (siblings, node.name() < self.home(app))
        })
    }

    /// Returns `true` if the taints of a node and the Pod's volume or template let it run there.
    pub(crate) fn can_run_on(&self, pod: &Object, node: &str) -> bool {
        self.pods[pod.name()].pin.is_none_or(|pin| pin == node)
            && (!self.machines[node].is_tainted || pod["spec"]["tolerations"].is_array())
            && (!self.apps.tainted_by_hand.contains(node) || tolerates_cordon(pod))
    }

    /// Returns the scheduler's message for a Pod that fits no node.
    fn explain_pending(&self, member: &Member) -> String {
        let nodes = self.store.list(Kind::Node);
        let mut counts = BTreeMap::<_, usize>::new();
        for reason in nodes.iter().filter_map(|node| self.rejection(member, node)) {
            *counts.entry(reason).or_default() += 1;
        }
        let reasons: Vec<_> = counts
            .iter()
            .map(|(reason, count)| format!("{count} {reason}"))
            .collect();
        format!(
            "0/{} nodes are available: {}.",
            nodes.len(),
            reasons.join(", ")
        )
    }

    pub(crate) fn replicas_on(&self, node: &str) -> impl Iterator<Item = Replica> {
        self.pods
            .values()
            .filter(move |pod| pod.node == node && !pod.has_finished())
            .filter_map(|pod| pod.replica)
    }

    /// Returns the scheduler's reason why a Pod does not fit on a node.
    fn rejection(&self, member: &Member, node: &Object) -> Option<&'static str> {
        let name = node.name();
        let replica = member.replica;
        let app = &self.apps.all[replica.app];
        let is_large = |other: &Replica| self.apps.all[other.app].placement == Placement::Large;
        Some(match app.placement {
            _ if is_cordoned(node) && !tolerates_cordon(&member.pod) => {
                "node(s) were unschedulable"
            }
            _ if app.pin(replica.ordinal).is_some_and(|pin| pin != name) => {
                "node(s) didn't match Pod's node affinity/selector"
            }
            _ if !is_ready(node) || !self.can_run_on(&member.pod, name) => {
                "node(s) had untolerated taint(s)"
            }
            _ if self.harm_on(replica, name) == Some(Harm::NoDevice) => {
                "Insufficient example.com/device"
            }
            Placement::OnePerNode
                if self.replicas_on(name).any(|other| other.app == replica.app) =>
            {
                "node(s) didn't match pod anti-affinity rules"
            }
            Placement::Large
                if self.replicas_on(name).filter(is_large).count() >= self.apps.capacity =>
            {
                NO_ROOM
            }
            Placement::Oversized if !app.nodes.contains(&name) => "Insufficient memory",
            _ => return None,
        })
    }

    /// Detaches each volume that no Pod on its node uses, and attaches it to the node of a Pod that
    /// needs it.
    pub(super) fn attach_volumes(&mut self) {
        let users: Vec<(String, String)> = (0..self.apps.all.len())
            .filter(|&app| self.apps.all[app].storage == Some(Storage::Attached))
            .flat_map(|app| self.members(app))
            .filter(|member| !member.is_finished() && !member.node().is_empty())
            .filter_map(|member| {
                let volume = self.apps.all[member.replica.app].pvc_name(member.replica.ordinal)?;
                Some((volume, member.node().to_owned()))
            })
            .collect();
        for attachment in self.apps.attachments.clone() {
            if !users.contains(&attachment) {
                self.apps.attachments.remove(&attachment.0);
                self.discard(Kind::VolumeAttachment, &attachment.0);
            }
        }
        for (volume, node) in users {
            if !self.apps.attachments.contains_key(&volume) && self.has_volume_engine(&node) {
                let attachment = objects::attachment(&volume, &node);
                self.create(Kind::VolumeAttachment, attachment, Actor::Kubernetes);
                self.apps.attachments.insert(volume, node);
            }
        }
    }
}
