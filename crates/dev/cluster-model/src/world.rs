//! The state of the modeled cluster, and the one path by which API objects change.

use std::cell::Cell;
use std::collections::BTreeMap;

use fastrand::Rng;
use serde_json::{Value, json};

use crate::scenario::progress::Script;
use crate::scenario::{Scenario, seeded_by};
use crate::state::app::Apps;
use crate::state::faults::{Faults, RequestFault};
use crate::state::history::History;
use crate::state::machine::Machine;
use crate::state::pod::PodState;
use crate::state::processes::Processes;
use crate::state::watch::Watch;
use crate::store::{Kind, Object, Store, text};
use crate::time::{Seconds, timestamp};

/// The finalizer of a foreground deletion.
pub(crate) const FOREGROUND: &str = "foregroundDeletion";

/// Who writes an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Actor<'a> {
    /// A controller under test, with the field manager of its request.
    Operator(&'a str),
    Administrator,
    /// A kubelet or a built-in controller.
    Kubernetes,
}

/// How an object is deleted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Deletion {
    pub(crate) foreground: bool,
    /// Overrides the grace period of a Pod.
    pub(crate) grace: Option<Seconds>,
}

pub(crate) struct World {
    pub(crate) scenario: Scenario,
    pub(crate) now: Seconds,
    pub(crate) store: Store,
    pub(crate) watches: Vec<Watch>,
    /// The size of all responses and watch events that the controllers have got.
    pub(crate) sent_bytes: usize,
    pub(crate) machines: BTreeMap<String, Machine>,
    /// What really happens in each Pod, by name. The API may show it later, or never.
    pub(crate) pods: BTreeMap<String, PodState>,
    pub(crate) apps: Apps,
    /// How often the tags of the registry have moved to a new digest.
    pub(crate) tag_moves: u32,
    pub(crate) faults: Faults,
    /// The fault that has yet to occur in the upgrade of a generated cluster.
    pub(crate) request_fault: Option<RequestFault>,
    /// Chooses the requests that are unreliable.
    pub(crate) random: Rng,
    pub(crate) script: Script,
    pub(crate) processes: Processes,
    /// The node whose image can harm the controllers.
    pub(crate) operator_node: &'static str,
    pub(crate) history: History,
    /// Since when the API server has been up. `None` during an outage.
    pub(crate) api_up_since: Option<Seconds>,
    pub(crate) story: Vec<(Seconds, String)>,
    /// When [`World::tick`] has work next. Skipping idle seconds keeps long timeouts cheap.
    next_tick: Cell<Seconds>,
    /// When [`World::tick`] last had work.
    pub(crate) last_tick: Seconds,
    next_id: u64,
}

impl World {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let mut world = Self::without_workloads(scenario);
        world.add_workloads();
        world
    }

    pub(crate) fn without_workloads(scenario: &Scenario) -> Self {
        let mut world = Self {
            scenario: scenario.clone(),
            now: 0,
            store: Store::default(),
            watches: Vec::new(),
            sent_bytes: 0,
            machines: BTreeMap::new(),
            pods: BTreeMap::new(),
            apps: Apps::default(),
            tag_moves: 0,
            faults: Faults::default(),
            request_fault: None,
            random: seeded_by(&scenario.to_string()),
            script: Script::new(scenario),
            processes: Processes::default(),
            operator_node: "cp1",
            history: History::default(),
            api_up_since: Some(0),
            story: Vec::new(),
            next_tick: Cell::new(0),
            last_tick: 0,
            next_id: 0,
        };
        world.start_controllers();
        world.add_machines();
        world
    }

    /// Runs everything except the controllers under test once.
    pub(crate) fn tick(&mut self) {
        if self.now < self.next_tick.get() {
            return;
        }
        self.next_tick.set(Seconds::MAX);
        self.last_tick = self.now;
        self.run_script();
        self.run_machines();
        self.run_kubelets();
        if self.api_up_since.is_some() {
            if self.has_controller_manager() {
                self.run_job_controller();
            }
            self.run_garbage_collector();
            self.run_apps();
        }
        self.observe_machines();
        self.observe_workloads();
        self.observe_apps();
        self.observe_losses();
        self.observe_wait();
        self.deliver_watch_events();
    }

    /// Returns `true` if the time `at` has come. Otherwise, schedules a tick for that time.
    pub(crate) fn is_due(&self, at: Seconds) -> bool {
        if self.now < at {
            self.next_tick.set(self.next_tick.get().min(at));
        }
        self.now >= at
    }

    /// Requests a tick in the next second, because something has changed.
    pub(crate) fn wake(&self) {
        self.next_tick.set(0);
    }

    /// Adds a line to the story that explains a violation.
    pub(crate) fn log(&mut self, line: impl Into<String>) {
        self.story.push((self.now, line.into()));
    }

    pub(crate) fn pod(&self, name: &str) -> Option<Object> {
        self.store.get(Kind::Pod, name)
    }

    pub(crate) fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    pub(crate) fn create(&mut self, kind: Kind, mut value: Value, actor: Actor<'_>) -> Object {
        let metadata = &mut value["metadata"];
        // The objects of a workload already have UIDs, because they refer to each other by UID.
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(format!("uid-{}", self.new_id()));
        }
        metadata["creationTimestamp"] = timestamp(self.now);
        metadata["generation"] = json!(1);
        if kind == Kind::Pod {
            value["status"] = json!({"phase": "Pending"});
        }
        let object = self.store.put(kind, value, self.now);
        if kind == Kind::Pod {
            let state = self.new_pod_state(&object);
            self.pods.insert(object.name().to_owned(), state);
        }
        self.written(kind, None, Some(&object), actor);
        object
    }

    /// Applies a JSON merge patch. Returns `None` if there is no such object.
    pub(crate) fn patch(
        &mut self,
        kind: Kind,
        name: &str,
        patch: &Value,
        actor: Actor<'_>,
    ) -> Option<Object> {
        let before = self.store.get(kind, name)?;
        let mut value = before.to_value();
        fake_apiserver::merge(&mut value, patch);
        Some(self.update(kind, &before, value, actor))
    }

    /// Replaces an object, and removes it if that completes its deletion.
    pub(crate) fn update(
        &mut self,
        kind: Kind,
        before: &Object,
        mut value: Value,
        actor: Actor<'_>,
    ) -> Object {
        if kind == Kind::Node {
            track_cordon_manager(before, &mut value, actor, self.now);
        }
        if value == **before {
            return before.clone();
        }
        let starts_deletion =
            value["metadata"]["deletionTimestamp"].is_string() && !before.is_terminating();
        if starts_deletion || value["spec"] != before["spec"] {
            let generation = before["metadata"]["generation"].as_u64().unwrap();
            value["metadata"]["generation"] = json!(generation + 1);
        }
        let metadata = &value["metadata"];
        if metadata["deletionGracePeriodSeconds"] == 0 && metadata["finalizers"][0].is_null() {
            let last = self.store.remove(kind, value, self.now);
            if kind == Kind::Pod {
                self.pods.remove(last.name());
            }
            self.written(kind, Some(before), None, actor);
            return last;
        }
        let after = self.store.put(kind, value, self.now);
        self.written(kind, Some(before), Some(&after), actor);
        after
    }

    /// Starts a deletion. A Pod that may be running stays until its kubelet confirms the end.
    pub(crate) fn delete(&mut self, kind: Kind, object: &Object, how: Deletion, actor: Actor<'_>) {
        let is_finished = matches!(text(&object["status"]["phase"]), "Succeeded" | "Failed");
        let grace = if kind == Kind::Pod && !is_finished && object["spec"]["nodeName"].is_string() {
            let own = object["spec"]["terminationGracePeriodSeconds"].as_u64();
            how.grace.or(own).unwrap_or(30)
        } else {
            0
        };
        let pending = object["metadata"]["deletionGracePeriodSeconds"].as_u64();
        if pending.is_some_and(|pending| pending <= grace) {
            return;
        }
        let mut value = object.to_value();
        value["metadata"]["deletionTimestamp"] = timestamp(self.now + grace);
        value["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
        if how.foreground {
            let finalizers = [object.finalizers(), &[json!(FOREGROUND)]].concat();
            value["metadata"]["finalizers"] = json!(finalizers);
        }
        self.update(kind, object, value, actor);
    }

    fn written(
        &mut self,
        kind: Kind,
        before: Option<&Object>,
        after: Option<&Object>,
        actor: Actor<'_>,
    ) {
        self.wake();
        self.check_write(kind, before, after, actor);
        if Kind::OPERATIONS.contains(&kind)
            && let Some(operation) = after
        {
            self.note_progress(kind, operation);
        }
    }
}

/// Maintains `managedFields` for `spec.unschedulable`: the manager whose write sets the field owns
/// it, until the field is removed. The API server stores `false` as an absent field.
fn track_cordon_manager(before: &Object, node: &mut Value, actor: Actor<'_>, now: Seconds) {
    if node["spec"]["unschedulable"] != true {
        for (parent, field) in [("spec", "unschedulable"), ("metadata", "managedFields")] {
            node[parent].as_object_mut().unwrap().remove(field);
        }
    } else if before["spec"]["unschedulable"] != true {
        let manager = match actor {
            Actor::Operator(manager) => manager,
            Actor::Administrator | Actor::Kubernetes => "kubectl",
        };
        node["metadata"]["managedFields"] = json!([{
            "manager": manager, "operation": "Update", "apiVersion": "v1", "time": timestamp(now),
            "fieldsType": "FieldsV1", "fieldsV1": {"f:spec": {"f:unschedulable": {}}},
        }]);
    }
}
