//! G2: drained means drained.

use api_types::nodeop::DrainOptions;

use crate::apps::tolerates_cordon;
use crate::disturbance::SHORT_OUTAGE;
use crate::machines::{claimant, is_cordoned, is_ready};
use crate::state::app::{App, Function, Owner, Placement, Replica, Storage};
use crate::state::history::{Action, track};
use crate::state::machine::Power;
use crate::state::pod::Purpose;
use crate::state::processes::Controller;
use crate::store::{Kind, Object, items, text};
use crate::world::World;

/// Returns `true` if the drain options forbid evicting the Pod.
fn is_protected(pod: &Object, options: &DrainOptions) -> bool {
    let has_empty_dir = pod["spec"]["volumes"][0]["emptyDir"].is_object();
    pod.owner().is_null() && !options.force
        || has_empty_dir && options.delete_empty_dir_data == Some(false)
}

/// Returns `true` if an application with this number of replicas has its data in an emptyDir, and
/// the user has not said what becomes of it.
fn has_local_data(app: &App, replicas: usize, options: &DrainOptions) -> bool {
    let is_unique =
        app.owner == Owner::StatefulSet || app.owner == Owner::Deployment && replicas == 1;
    app.storage == Some(Storage::EmptyDir)
        && is_unique
        && app.function != Function::Webhook
        && options.delete_empty_dir_data.is_none()
}

impl World {
    /// Tracks which nodes take Pods.
    pub(crate) fn observe_machines(&mut self) {
        for name in &self.machine_names() {
            let node = self.node(name);
            let is_schedulable = node
                .as_ref()
                .is_some_and(|node| is_ready(node) && !is_cordoned(node));
            let takes_pods = node.is_some_and(|node| self.takes_pods(&node));
            let now = self.now;
            let record = self.history.node(name);
            track(&mut record.schedulable_since, is_schedulable, now);
            track(&mut record.takes_pods_since, takes_pods, now);
        }
    }

    /// Returns `true` if a node takes Pods now, or will after an operation or a short outage.
    fn takes_pods(&self, node: &Object) -> bool {
        let since = self.history.nodes[node.name()].not_ready_since;
        let is_up = since.is_none_or(|since| !self.is_due(since + SHORT_OUTAGE));
        let is_dead = self.machines[node.name()].power == Power::Dead;
        is_up && !is_dead && (!is_cordoned(node) || claimant(node).is_some())
    }

    pub(super) fn fits_elsewhere(&self, pod: &Object, node: &str) -> bool {
        self.store.list(Kind::Node).iter().any(|other| {
            other.name() != node
                && self.takes_pods(other)
                && self.is_noticed(self.history.nodes[other.name()].takes_pods_since)
                && self.can_run_on(pod, other.name())
        })
    }

    /// Returns the options of the drain that the user expects on this node, or else those with
    /// which the NodeOp drains it anyway.
    fn drain_options(&self, operation: &str, node: &str) -> Option<DrainOptions> {
        let record = &self.history.operations[operation];
        let request = self.history.request(operation);
        let since = request
            .nodes
            .get(node)
            .map_or(0, |attempt| attempt.specs_since);
        let is_requested = request.is_relayed()
            && record.reboots()
            && request
                .specs_since(since)
                .all(|spec| spec["drainOptions"]["enabled"] == true);
        if is_requested {
            return Some(serde_json::from_value(request.spec()["drainOptions"].clone()).unwrap());
        }
        // If an edit has enabled the drain in this very second, it may have come between the
        // controller's last check and its action. No drain is expected then.
        let mut options = record
            .spec
            .drain_options
            .clone()
            .filter(|options| options.enabled && record.drain_enabled_at != Some(self.now))?;
        if !request.is_relayed() && !record.is_rollback {
            options.delete_empty_dir_data.get_or_insert(false);
        }
        Some(options)
    }

    /// Returns `true` if the replacement of a Pod would lack its data, or get a template that no
    /// serving Pod has tried.
    fn needs_node(&self, pod: &Object, options: &DrainOptions) -> bool {
        self.pods[pod.name()].replica.is_some_and(|replica| {
            let app = &self.apps.all[replica.app];
            has_local_data(app, self.apps.scales[replica.app].replicas, options)
                || app.update.is_some() && pod.is_ready() && self.serving_replicas(replica.app) <= 1
        })
    }

    pub(super) fn check_drained(&mut self, action: Action, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let Some(options) = self.drain_options(operation, node) else {
            // After an edit has switched the drain off, all Pods stay at the user's request.
            self.history.work(operation, node).kept_pods.clear();
            return;
        };
        let reboots = record.reboots();
        let started_at = record.work[node].started_at;
        if self.node(node).is_some_and(|node| !is_cordoned(&node)) {
            self.violate(
                format!("G2 not-cordoned-at-{action}"),
                format!("{node} is schedulable"),
            );
        }
        // The controller compares a Pod's creation time with the time of the claim by its own
        // clock, so allow for that clock's error.
        let lag = self
            .scenario
            .setting
            .controller_clock_error(Controller::NodeOp)
            .unsigned_abs();
        let mut kept = Vec::new();
        for pod in self.store.list(Kind::Pod) {
            let state = &self.pods[pod.name()];
            let is_finished = state.has_finished() && !pod.is_terminating();
            let ignores_cordon = tolerates_cordon(&pod)
                || self
                    .app_of(state)
                    .is_some_and(|app| app.placement == Placement::NodeName);
            let has_returned = ignores_cordon && Some(state.created + lag) >= started_at;
            let is_exempt = state.node != node
                || state.purpose != Purpose::Workload
                || is_finished
                || has_returned
                || pod.owner()["kind"] == "DaemonSet" && options.ignore_daemon_sets;
            let is_stuck = state.has_finished() && pod.is_terminating();
            if is_exempt || reboots && (is_stuck || is_protected(&pod, &options)) {
                continue;
            }
            let is_held_in_vain = !pod.is_ready() && !self.pdb_allows_eviction(&pod);
            let cannot_move = !self.fits_elsewhere(&pod, node) || self.needs_node(&pod, &options);
            if reboots && (is_held_in_vain || cannot_move) {
                kept.push(pod.name().to_owned());
                continue;
            }
            let class = if Some(state.created) < started_at {
                "G2 pod-never-evicted".to_owned()
            } else {
                format!("G2 new-pod-at-{action}")
            };
            self.violate(class, format!("{} is still on {node}", pod.name()));
        }
        self.history.work(operation, node).kept_pods = kept;
        if action == Action::Reboot && !self.scenario.is_generated() {
            self.check_pdbs(node);
        }
    }

    pub(super) fn check_kept_pods_are_named(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        // Only this warning counts, because the internal fields of the status name Pods too.
        let warning = items(&record.entry(node)["warnings"])
            .iter()
            .find(|warning| warning["reason"] == "PodsKept")
            .map_or("", |warning| text(&warning["message"]));
        let is_running = |pod: &str| {
            self.store
                .get(Kind::Pod, pod)
                .is_some_and(|pod| !pod.is_terminating())
        };
        let (named, unnamed): (Vec<_>, Vec<_>) = record.work[node]
            .kept_pods
            .iter()
            .partition(|pod| warning.contains(&format!("/{pod} (")));
        // The status truncates a long list, and ends it with the number of remaining Pods.
        let is_counted =
            !named.is_empty() && warning.ends_with(&format!("and {} more", unnamed.len()));
        if let Some(pod) = unnamed.iter().find(|pod| is_running(pod))
            && !is_counted
        {
            let explanation = format!("{pod} restarts in place, and the status says: {warning}");
            self.violate("G2 kept-pod-not-named", explanation);
        }
    }

    /// Checks that an eviction is one that the drain options of the model allow.
    pub(super) fn check_evictable(&mut self, pod: &Object) {
        let node = self.node(text(&pod["spec"]["nodeName"]));
        let options = node
            .as_ref()
            .and_then(|node| self.drain_options(claimant(node)?, node.name()));
        let replica = self.pods[pod.name()].replica;
        let is_forbidden = options.is_some_and(|options| {
            is_protected(pod, &options)
                || replica.is_some_and(|Replica { app, .. }| {
                    // A Deployment that its user has scaled up is no single replica any more.
                    let replicas = self.apps.scales[app].replicas;
                    let app = &self.apps.all[app];
                    has_local_data(app, replicas.max(app.nodes.len()), &options)
                })
        });
        let is_unmanaged = pod.owner().is_null() || pod.owner()["kind"] == "DaemonSet";
        if is_forbidden || is_unmanaged || self.pods[pod.name()].purpose != Purpose::Workload {
            self.violate("G2 forbidden-eviction", format!("{} must stay", pod.name()));
        }
    }

    pub(crate) fn check_pod_deletion(&mut self, pod: &Object) {
        if self.pods[pod.name()].purpose == Purpose::Workload {
            let node = text(&pod["spec"]["nodeName"]);
            let explanation = format!("{} on {node} is deleted, not evicted", pod.name());
            self.violate("G2 eviction-api-bypassed", explanation);
        }
    }
}
