//! Workloads: their controllers and the scheduler.

mod objects;
mod pdbs;

use serde_json::{Value, json};

use crate::machines::{is_cordoned, is_ready};
use crate::scenario::Shape;
use crate::state::machine::Role;
use crate::state::pod::Run;
use crate::state::workload::{Profile, Workload};
use crate::store::{Kind, Object, items, text};
use crate::world::{Actor, Deletion, World};

/// Returns `true` if a Pod tolerates every taint, including that of a cordon.
pub(crate) fn tolerates_cordon(pod: &Object) -> bool {
    items(&pod["spec"]["tolerations"])
        .iter()
        .any(|toleration| toleration["key"].is_null())
}

/// Returns `true` if the API shows the Pod as Ready.
pub(crate) fn shows_ready(pod: &Object) -> bool {
    pod.is_ready()
}

impl World {
    pub(crate) fn add_workloads(&mut self) {
        let target = self.scenario.target();
        let hosts = self.scenario.shape.untainted();
        let mut homes = hosts.clone();
        if self.scenario.shape == Shape::Six {
            homes.reverse();
        }
        homes.truncate(2);
        self.add_workload(Profile::Web, &homes);
        self.add_workload(Profile::Daemon, &[target]);
        if self.scenario.role == Role::ControlPlane {
            self.add_workload(Profile::Dns, &[target]);
        }
        for (profile, nodes) in self.scenario.setting.workloads(&hosts) {
            self.add_workload(profile, &nodes);
        }
        for state in self.pods.values_mut() {
            state.run = Run::Running { since: 0 };
        }
    }

    /// Starts a workload with one Pod on each of these nodes, whether or not they are cordoned.
    pub(crate) fn add_workload(&mut self, profile: Profile, nodes: &[&'static str]) {
        if self.workload(profile).is_some() {
            return;
        }
        let workload = Workload {
            profile,
            nodes: nodes.to_vec(),
        };
        self.workloads.push(workload.clone());
        for (kind, object) in objects::owners_and_volumes(&workload) {
            self.create(kind, object, Actor::Kubernetes);
        }
        for (replica, node) in nodes.iter().enumerate() {
            let mut pod = objects::pod(&workload, replica, self.new_id());
            pod["spec"]["nodeName"] = json!(node);
            if profile == Profile::Database && replica == 0 {
                pod["metadata"]["labels"]["role"] = json!("primary");
            }
            self.create_replica(&workload, replica, pod);
        }
        self.create_pdb(profile);
        self.update_pdbs();
    }

    fn create_replica(&mut self, workload: &Workload, replica: usize, pod: Value) {
        let pod = self.create(Kind::Pod, pod, Actor::Kubernetes);
        let state = self.pods.get_mut(pod.name()).unwrap();
        state.profile = Some(workload.profile);
        state.pin = workload
            .profile
            .is_pinned()
            .then(|| workload.nodes[replica]);
    }

    pub(crate) fn workload(&self, profile: Profile) -> Option<&Workload> {
        self.workloads
            .iter()
            .find(|workload| workload.profile == profile)
    }

    /// Deletes the DaemonSet, and scales each Deployment down to one replica.
    pub(crate) fn shrink_workloads(&mut self) {
        for mut workload in std::mem::take(&mut self.workloads) {
            let profile = workload.profile;
            let replicas = match profile {
                Profile::Daemon => 0,
                Profile::Web | Profile::Slow | Profile::Cache => 1,
                _ => {
                    self.workloads.push(workload);
                    continue;
                }
            };
            let mut pods = self.pods_of(profile);
            pods.sort_by_key(|pod| !shows_ready(pod));
            for pod in pods.iter().skip(replicas) {
                self.delete(Kind::Pod, pod, Deletion::default(), Actor::Kubernetes);
            }
            for (kind, owner) in self.owners_of(profile) {
                if replicas == 0 {
                    self.delete(kind, &owner, Deletion::default(), Actor::Kubernetes);
                } else {
                    let patch = json!({"spec": {"replicas": replicas}});
                    self.patch(kind, owner.name(), &patch, Actor::Kubernetes);
                }
            }
            if replicas > 0 {
                workload.nodes.truncate(replicas);
                self.workloads.push(workload);
            }
        }
        self.update_pdbs();
    }

    fn owners_of(&self, profile: Profile) -> Vec<(Kind, Object)> {
        let app = profile.app();
        [
            Kind::Deployment,
            Kind::ReplicaSet,
            Kind::StatefulSet,
            Kind::DaemonSet,
        ]
        .into_iter()
        .filter_map(|kind| Some((kind, self.store.get(kind, &app)?)))
        .collect()
    }

    /// Returns the Pods of a workload that are not terminating.
    pub(crate) fn pods_of(&self, profile: Profile) -> Vec<Object> {
        self.pods
            .iter()
            .filter(|(_, state)| state.profile == Some(profile))
            .filter_map(|(name, _)| self.store.get(Kind::Pod, name))
            .filter(|pod| !pod.is_terminating())
            .collect()
    }

    /// Returns `true` if a Pod is Ready, and the API shows that.
    pub(crate) fn is_serving(&self, pod: &Object) -> bool {
        self.pods[pod.name()].is_ready && shows_ready(pod) && !pod.is_terminating()
    }

    /// Counts the Pods of a workload that are serving.
    pub(crate) fn serving(&self, profile: Profile) -> usize {
        self.pods_of(profile)
            .iter()
            .filter(|pod| self.is_serving(pod))
            .count()
    }

    pub(crate) fn run_workloads(&mut self) {
        for workload in self.workloads.clone() {
            let pods = self.pods_of(workload.profile);
            if let Some(replica) = self.missing_replica(&workload, &pods) {
                let pod = objects::pod(&workload, replica, self.new_id());
                self.create_replica(&workload, replica, pod);
            }
            for pod in pods.iter().filter(|pod| pod["spec"]["nodeName"].is_null()) {
                self.schedule(pod, workload.nodes[0]);
            }
            match workload.profile {
                Profile::Database => self.switch_primary(&pods),
                Profile::VolumeEngine => self.update_volume_engine_pdb(workload.nodes[0]),
                _ => {}
            }
            self.update_owners(&workload, &pods);
        }
        self.update_pdbs();
    }

    /// Returns a replica that the workload's controller creates now.
    fn missing_replica(&self, workload: &Workload, pods: &[Object]) -> Option<usize> {
        let profile = workload.profile;
        if pods.len() >= workload.nodes.len() || profile.is_daemon() {
            return None;
        }
        let node = self.node(workload.nodes[0]);
        match profile {
            Profile::Bare | Profile::Stuck => None,
            Profile::Device => node.map(|_| 0),
            Profile::VolumeEngine => node.filter(|node| !is_cordoned(node)).map(|_| 0),
            // A Pod with a stable name can be replaced only when the previous Pod is gone.
            _ if profile.has_local_volume() => (0..workload.nodes.len()).find(|replica| {
                !self
                    .pods
                    .contains_key(&format!("{}-{replica}", profile.app()))
            }),
            _ => Some(0),
        }
    }

    fn update_owners(&mut self, workload: &Workload, pods: &[Object]) {
        let ready = pods.iter().filter(|pod| shows_ready(pod)).count();
        for (kind, owner) in self.owners_of(workload.profile) {
            let field = if kind == Kind::DaemonSet {
                "numberReady"
            } else {
                "readyReplicas"
            };
            if owner["status"][field] != ready {
                let patch = json!({"status": {field: ready}});
                self.patch(kind, owner.name(), &patch, Actor::Kubernetes);
            }
        }
    }

    /// Returns `true` if the taints of a node and the Pod's volume or template let it run there.
    pub(crate) fn can_run_on(&self, pod: &Object, node: &str) -> bool {
        self.pods[pod.name()].pin.is_none_or(|pin| pin == node)
            && (!self.machines[node].is_tainted || pod["spec"]["tolerations"].is_array())
    }

    fn schedule(&mut self, pod: &Object, home: &str) {
        let mut nodes = self.store.list(Kind::Node);
        nodes.retain(|node| {
            is_ready(node)
                && (!is_cordoned(node) || tolerates_cordon(pod))
                && self.can_run_on(pod, node.name())
        });
        let preferred = nodes.iter().find(|node| node.name() == home);
        if let Some(node) = preferred.or(nodes.last()) {
            let state = self.pods.get_mut(pod.name()).unwrap();
            node.name().clone_into(&mut state.node);
            state.run = Run::Pending { since: self.now };
            let binding = json!({"spec": {"nodeName": node.name()}});
            self.patch(Kind::Pod, pod.name(), &binding, Actor::Kubernetes);
        }
    }

    fn switch_primary(&mut self, pods: &[Object]) {
        let is_schedulable = |pod: &&Object| {
            let node = self.node(text(&pod["spec"]["nodeName"]));
            node.is_some_and(|node| !is_cordoned(&node))
        };
        let primary = pods.iter().find(|pod| pod.label("role").is_some());
        let standby = pods
            .iter()
            .filter(is_schedulable)
            .find(|pod| shows_ready(pod));
        if let (Some(old), Some(new)) = (primary.filter(|pod| !is_schedulable(pod)), standby) {
            for (pod, role) in [(old, Value::Null), (new, json!("primary"))] {
                let patch = json!({"metadata": {"labels": {"role": role}}});
                self.patch(Kind::Pod, pod.name(), &patch, Actor::Kubernetes);
            }
        }
    }
}
