//! Runs the applications of a cluster, as Kubernetes does.

mod containers;
mod controllers;
mod fixed;
mod health;
mod objects;
mod pdbs;
mod pulls;
mod scheduler;

use serde_json::{Value, json};

use crate::machines::is_cordoned;
use crate::state::app::{App, Function, Replica, Scale};
use crate::state::faults::Fault;
use crate::state::pod::{PodState, Run};
use crate::store::{Kind, Object, items, text};
use crate::world::{Actor, Deletion, World};

/// Returns `true` if a Pod tolerates every taint, including that of a cordon.
pub(crate) fn tolerates_cordon(pod: &Object) -> bool {
    items(&pod["spec"]["tolerations"])
        .iter()
        .any(|toleration| toleration["key"].is_null())
}

/// A Pod of an application, as the API shows it.
pub(crate) struct Member {
    pub(crate) pod: Object,
    pub(crate) replica: Replica,
}

impl Member {
    /// Empty while the Pod is not scheduled.
    pub(crate) fn node(&self) -> &str {
        text(&self.pod["spec"]["nodeName"])
    }

    fn is_finished(&self) -> bool {
        matches!(text(&self.pod["status"]["phase"]), "Succeeded" | "Failed")
    }

    pub(crate) fn is_active(&self) -> bool {
        !self.is_finished() && !self.pod.is_terminating()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.pod["status"]["phase"] == "Running" && !self.pod.is_terminating()
    }

    pub(crate) fn is_available(&self) -> bool {
        self.pod.is_ready() && !self.pod.is_terminating()
    }
}

impl World {
    /// Adds an application with its Pods, whether or not their nodes are cordoned. At the start of
    /// a scenario, these Pods are running already.
    pub(crate) fn add_app(&mut self, app: &App) {
        let index = self.apps.all.len();
        self.apps.all.push(app.clone());
        self.apps.scales.push(Scale {
            replicas: app.nodes.len(),
            sets: vec![app.nodes.len()],
            ..Scale::default()
        });
        for (kind, object) in [objects::volumes(app), objects::webhook(app)].concat() {
            self.create(kind, object, Actor::Kubernetes);
        }
        for (position, node) in app.nodes.iter().enumerate() {
            let replica = Replica {
                app: index,
                ordinal: position % app.ordinals(),
                revision: app.first_revision(position),
            };
            let pod = self.create_member(replica, Some(node));
            if self.now == 0 {
                self.pods.get_mut(pod.name()).unwrap().run = Run::Running { since: 0 };
                self.note_pulled(replica, node);
            }
        }
    }

    /// Runs Kubernetes' controllers and the operators of the catalog for one tick.
    pub(crate) fn run_apps(&mut self) {
        if self.apps.all.is_empty() {
            return;
        }
        self.apply_changes();
        self.report_devices();
        for app in 0..self.apps.all.len() {
            self.run_controller(app);
            self.schedule_members(app);
            self.publish_health(app);
        }
        self.attach_volumes();
        let managed = self.run_operators();
        self.set_pdbs(managed);
    }

    pub(crate) fn apps_with(&self, function: Function) -> Vec<usize> {
        (0..self.apps.all.len())
            .filter(|&app| self.apps.all[app].function == function)
            .collect()
    }

    /// Returns the node on which the first replica has started.
    pub(crate) fn home(&self, app: usize) -> &'static str {
        self.apps.all[app].nodes[0]
    }

    pub(crate) fn is_cordoned(&self, node: &str) -> bool {
        self.node(node).is_some_and(|node| is_cordoned(&node))
    }

    /// Returns all Pods of an application, including those that are finished or terminating.
    pub(crate) fn members(&self, app: usize) -> Vec<Member> {
        self.pods
            .iter()
            .filter_map(|(name, state)| {
                let replica = state.replica.filter(|replica| replica.app == app)?;
                let pod = self.pod(name)?;
                Some(Member { pod, replica })
            })
            .collect()
    }

    /// Returns the Pods of an application that are neither finished nor terminating.
    pub(crate) fn pods_of(&self, app: usize) -> Vec<Object> {
        self.members(app)
            .into_iter()
            .filter(Member::is_active)
            .map(|member| member.pod)
            .collect()
    }

    pub(crate) fn app_of(&self, pod: &PodState) -> Option<&App> {
        Some(&self.apps.all[pod.replica?.app])
    }

    /// Returns `true` if a Pod is Ready, and the API shows that.
    pub(crate) fn is_serving(&self, pod: &Object) -> bool {
        self.pods[pod.name()].is_ready && pod.is_ready() && !pod.is_terminating()
    }

    pub(crate) fn serving_replicas(&self, app: usize) -> usize {
        self.pods
            .iter()
            .filter(|(_, state)| {
                state.is_ready && state.replica.is_some_and(|replica| replica.app == app)
            })
            .filter_map(|(name, _)| self.pod(name))
            .filter(|pod| pod.is_ready() && !pod.is_terminating())
            .count()
    }

    /// Returns `true` if a storage daemon is serving, and has had time to resync its data since it
    /// started.
    pub(crate) fn has_recovered(&self, app: usize) -> bool {
        let time = self.apps.storage_recovery;
        self.members(app).iter().any(|member| {
            let run = &self.pods[member.pod.name()].run;
            self.is_serving(&member.pod)
                && matches!(run, Run::Running { since } if *since == 0 || self.is_due(since + time))
        })
    }

    /// Returns `true` if no Pod can be created in this namespace, because an admission webhook has
    /// no serving Pod.
    pub(crate) fn is_webhook_down(&self, namespace: &str) -> bool {
        self.apps_with(Function::Webhook).into_iter().any(|app| {
            let exempt = ["kube-system", self.apps.all[app].namespace];
            !exempt.contains(&namespace)
                && self.apps.exempt_namespace != Some(namespace)
                && self.serving_replicas(app) == 0
        })
    }

    /// Returns why the API server refuses the new Pods of an application, if it does.
    pub(crate) fn refusal(&self, app: usize) -> Option<&'static str> {
        if self.has_fault(Fault::PodsRefused) {
            Some("pods \"app\" is forbidden: violates PodSecurity \"restricted:latest\"")
        } else if self.is_webhook_down(self.apps.all[app].namespace) {
            Some("Internal error occurred: failed calling webhook \"policy.example.com\"")
        } else {
            None
        }
    }

    /// Creates an object, or replaces the spec and the status of the existing one.
    fn publish(&mut self, kind: Kind, mut object: Value) {
        let Some(known) = self.store.get(kind, text(&object["metadata"]["name"])) else {
            object["status"]["observedGeneration"] = json!(1);
            self.create(kind, object, Actor::Kubernetes);
            return;
        };
        let generation = known["metadata"]["generation"].as_u64().unwrap();
        let is_edited = known["spec"] != object["spec"];
        object["status"]["observedGeneration"] = json!(generation + u64::from(is_edited));
        object["metadata"] = known["metadata"].clone();
        self.update(kind, &known, object, Actor::Kubernetes);
    }

    /// Writes a custom resource of which only the status matters.
    pub(crate) fn publish_status(
        &mut self,
        kind: Kind,
        api_version: &str,
        namespace: &str,
        name: &str,
        status: &Value,
    ) {
        let is_current = |known: Object| {
            status
                .as_object()
                .unwrap()
                .iter()
                .all(|(field, value)| known["status"][field] == *value)
        };
        if self.store.get(kind, name).is_some_and(is_current) {
            return;
        }
        let mut object = objects::object(api_version, kind, namespace, name);
        object["status"] = status.clone();
        self.publish(kind, object);
    }

    fn discard(&mut self, kind: Kind, name: &str) {
        if let Some(object) = self.store.get(kind, name) {
            self.delete(kind, &object, Deletion::default(), Actor::Kubernetes);
        }
    }
}
