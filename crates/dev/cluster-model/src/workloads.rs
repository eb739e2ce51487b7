//! Workloads: their controllers, the scheduler, and PodDisruptionBudgets.

use serde_json::{Value, json};

use crate::machines::{CONTROL_PLANE, is_cordoned, is_ready};
use crate::scenario::Role;
use crate::state::pod::Run;
use crate::state::workload::{Profile, Workload};
use crate::store::{Kind, Object, items, text};
use crate::world::{Actor, World};

const NAMESPACE: &str = "shop";

/// Reports whether a Pod tolerates every taint, including that of a cordon.
pub(crate) fn tolerates_cordon(pod: &Object) -> bool {
    items(&pod["spec"]["tolerations"])
        .iter()
        .any(|toleration| toleration["key"].is_null())
}

impl World {
    pub(crate) fn add_workloads(&mut self) {
        let target = self.scenario.target();
        let mut workers = self.scenario.shape.nodes().to_vec();
        workers.retain(|(name, _)| !self.machines[*name].is_tainted);
        let homes: Vec<_> = workers
            .iter()
            .rev()
            .take(2)
            .map(|(name, _)| *name)
            .collect();
        self.add_workload(Profile::Web, &homes);
        self.add_workload(Profile::Daemon, &[target]);
        if self.scenario.role == Role::ControlPlane {
            self.add_workload(Profile::Dns, &[target]);
        }
        for state in self.pods.values_mut() {
            state.run = Run::Running { since: 0 };
        }
    }

    /// Starts a workload with one Pod on each of these nodes, whether or not they are cordoned.
    pub(crate) fn add_workload(&mut self, profile: Profile, nodes: &[&'static str]) {
        if self.workloads.iter().any(|known| known.profile == profile) {
            return;
        }
        self.workloads.push(Workload {
            profile,
            replicas: nodes.len(),
            home: nodes[0],
        });
        for (index, node) in nodes.iter().enumerate() {
            let mut pod = self.workload_pod(profile);
            pod["spec"]["nodeName"] = json!(node);
            if profile == Profile::Database && index == 0 {
                pod["metadata"]["labels"]["role"] = json!("primary");
            }
            self.create(Kind::Pod, pod, Actor::Kubernetes);
        }
        let mut spec = match profile {
            Profile::Web | Profile::Dns => json!({"maxUnavailable": 1}),
            Profile::Unevictable => json!({"maxUnavailable": 0}),
            Profile::Database => {
                json!({"minAvailable": 1, "selector": {"matchLabels": {"role": "primary"}}})
            }
            _ => return,
        };
        spec["selector"]["matchLabels"]["app"] = json!(profile.app());
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"name": profile.app(), "namespace": NAMESPACE}, "spec": spec,
        });
        self.create(Kind::PodDisruptionBudget, budget, Actor::Kubernetes);
        self.update_budgets();
    }

    fn workload_pod(&mut self, profile: Profile) -> Value {
        let app = profile.app();
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": format!("{app}-{}", self.new_id()), "namespace": NAMESPACE,
                "labels": {"app": app},
            },
            "spec": {"containers": []},
        });
        let owner = match profile {
            Profile::Bare => return pod,
            Profile::Daemon => "DaemonSet",
            Profile::Database => "StatefulSet",
            _ => "ReplicaSet",
        };
        pod["metadata"]["ownerReferences"] = json!([
            {"apiVersion": "apps/v1", "kind": owner, "name": app, "uid": app, "controller": true},
        ]);
        match profile {
            Profile::Dns => {
                pod["spec"]["tolerations"] = json!([{"key": CONTROL_PLANE, "operator": "Exists"}]);
            }
            Profile::Daemon | Profile::Tolerant => {
                pod["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
            }
            Profile::Stuck => pod["metadata"]["finalizers"] = json!(["example.com/stuck"]),
            _ => {}
        }
        pod
    }

    fn pods_of(&self, app: &str) -> Vec<Object> {
        let mut pods = self.store.list(Kind::Pod);
        pods.retain(|pod| pod.label("app") == Some(app) && !pod.is_terminating());
        pods
    }

    pub(crate) fn run_workloads(&mut self) {
        for workload in self.workloads.clone() {
            let pods = self.pods_of(&workload.profile.app());
            let is_replaced = !matches!(
                workload.profile,
                Profile::Bare | Profile::Daemon | Profile::Stuck
            );
            if is_replaced && pods.len() < workload.replicas {
                let pod = self.workload_pod(workload.profile);
                self.create(Kind::Pod, pod, Actor::Kubernetes);
            }
            for pod in pods.iter().filter(|pod| pod["spec"]["nodeName"].is_null()) {
                self.schedule(pod, workload.home);
            }
            if workload.profile == Profile::Database {
                self.switch_primary(&pods);
            }
        }
        self.update_budgets();
    }

    /// Reports whether the taints of a node let this Pod be scheduled there.
    pub(crate) fn tolerates_taints(&self, pod: &Object, node: &str) -> bool {
        !self.machines[node].is_tainted || pod["spec"]["tolerations"].is_array()
    }

    fn schedule(&mut self, pod: &Object, home: &str) {
        let mut nodes = self.store.list(Kind::Node);
        nodes.retain(|node| {
            is_ready(node)
                && (!is_cordoned(node) || tolerates_cordon(pod))
                && self.tolerates_taints(pod, node.name())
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
            .find(|pod| self.is_healthy(pod));
        if let (Some(old), Some(new)) = (primary.filter(|pod| !is_schedulable(pod)), standby) {
            for (pod, role) in [(old, Value::Null), (new, json!("primary"))] {
                let patch = json!({"metadata": {"labels": {"role": role}}});
                self.patch(Kind::Pod, pod.name(), &patch, Actor::Kubernetes);
            }
        }
    }

    fn is_healthy(&self, pod: &Object) -> bool {
        let node = self.node(text(&pod["spec"]["nodeName"]));
        pod["status"]["phase"] == "Running" && node.is_some_and(|node| is_ready(&node))
    }

    /// Returns the Pods that a PDB covers, the number that it expects, and the number that must
    /// stay healthy.
    fn coverage(&self, budget: &Object) -> (Vec<Object>, usize, usize) {
        let mut pods = self.pods_of(budget.name());
        let Some(unavailable) = budget["spec"]["maxUnavailable"].as_u64() else {
            pods.retain(|pod| pod.label("role").is_some());
            return (pods, 1, 1);
        };
        let workload = self
            .workloads
            .iter()
            .find(|workload| workload.profile.app() == budget.name());
        let expected = workload.unwrap().replicas;
        (
            pods,
            expected,
            expected - usize::try_from(unavailable).unwrap(),
        )
    }

    fn update_budgets(&mut self) {
        for budget in self.store.list(Kind::PodDisruptionBudget) {
            let (pods, expected, desired) = self.coverage(&budget);
            let healthy = pods.iter().filter(|pod| self.is_healthy(pod)).count();
            if budget["status"]["currentHealthy"] != healthy {
                let patch = json!({"status": {
                    "observedGeneration": 1, "expectedPods": expected, "desiredHealthy": desired,
                    "currentHealthy": healthy,
                    "disruptionsAllowed": healthy.saturating_sub(desired),
                }});
                self.patch(
                    Kind::PodDisruptionBudget,
                    budget.name(),
                    &patch,
                    Actor::Kubernetes,
                );
            }
        }
    }

    /// Decides as the Eviction API does, with the default policy for unhealthy Pods.
    pub(crate) fn budget_allows_eviction(&self, pod: &Object) -> bool {
        let app = pod.label("app").unwrap_or_default();
        let Some(budget) = self.store.get(Kind::PodDisruptionBudget, app) else {
            return true;
        };
        let (mut others, _, desired) = self.coverage(&budget);
        let is_covered = others.iter().any(|covered| covered.uid() == pod.uid());
        others.retain(|other| other.uid() != pod.uid() && self.is_healthy(other));
        !is_covered || pod["status"]["phase"] != "Running" || others.len() >= desired
    }
}
