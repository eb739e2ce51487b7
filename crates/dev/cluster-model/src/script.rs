//! Runs the script of a scenario: creates its operations, follows the target node, and applies each
//! disturbance when it is due.

use api_types::names::{
    ANNOTATION_DO_NOT_DISRUPT, ANNOTATION_PENDING_VERIFICATION, ANNOTATION_RETRY_NODES, LABEL_NODE,
};
use api_types::nodeop::NodeStep;
use api_types::rollback::{self, RollbackScope};
use serde_json::{Value, json};

use crate::admission;
use crate::commands::rollback_request;
use crate::disturbance::{Disturbance, Moment, SHORT_OUTAGE};
use crate::guarantees::RESTORED;
use crate::jobs::is_finished;
use crate::node_config::with_cloud_config;
use crate::profile::Profile;
use crate::scenario::{MAIN, OLD_IMAGE, Operation};
use crate::setting::{Setting, cloud_config};
use crate::state::faults::Fault;
use crate::state::history::{generator, is_terminal};
use crate::state::machine::{Health, Power};
use crate::state::pod::Purpose;
use crate::state::processes::Controller;
use crate::store::{Kind, Object};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::{Actor, Deletion, World};

/// How long an administrator keeps a pause, a closed window or a protection in place.
const HOLD: Seconds = 100;
/// Time after which [`Disturbance::IncludeLateNode`] lets its node join.
const LATE_JOIN: Seconds = 200;
/// Time from a restart until its owner retries. Any machine is back by then.
const RETRY_AFTER_RESTART: Seconds = 70;
/// Time after which the window of [`Disturbance::RenameInClosedWindow`] opens.
const UNTIL_WINDOW: Seconds = 500;
/// Time from an edit until the first node of an idle NodeConfig runs its command.
const UNTIL_COMMAND: Seconds = 15;
/// Time for which [`Disturbance::OffForHours`] keeps a machine off.
const HOURS: Seconds = 2 * 3600;
const FOREVER: Seconds = 1_000_000;
const FOREIGN_FINALIZER: &str = "example.com/hold";
/// Name of the operation that precedes a [`Operation::Repair`] or a [`Operation::NextUpgrade`].
const EARLIER: &str = "earlier";
/// Name of the operation after a [`Disturbance::Rename`].
const RENAMED: &str = "renamed";

pub(crate) fn closed_window() -> Value {
    json!([{"schedule": "0 22 * * *", "duration": "1h"}])
}

/// Returns an operation as the user has it in Git.
fn from_git(object: &Object) -> Value {
    json!({
        "apiVersion": object["apiVersion"], "kind": object["kind"], "spec": object["spec"],
        "metadata": {"name": object.name(), "namespace": object["metadata"]["namespace"]},
    })
}

/// Returns an operation as Velero restores it by default.
fn restored(object: &Object) -> Value {
    let mut copy = from_git(object);
    for field in ["labels", "annotations", "finalizers"] {
        let patch = json!({field: object["metadata"][field]});
        fake_apiserver::merge(&mut copy["metadata"], &patch);
    }
    copy["metadata"]["labels"][RESTORED] = json!("restore");
    copy
}

impl World {
    pub(crate) fn has_fault(&self, fault: Fault) -> bool {
        self.faults
            .0
            .iter()
            .any(|known| known.0 == fault && !self.is_due(known.2))
    }

    fn add_fault(&mut self, fault: Fault, duration: Seconds) {
        self.faults.0.push((fault, self.now, self.now + duration));
    }

    /// Records the moment that a status shows for the target.
    pub(crate) fn note_progress(&mut self, kind: Kind, operation: &Object) {
        if rollback_request(&operation["spec"]["command"]).is_some() {
            let entry = &operation["status"]["nodeStatuses"][self.scenario.target()];
            if let Ok(step) = serde_json::from_value(entry["step"].clone()) {
                self.script.reach(Moment::Rollback(step), self.now);
            }
        }
        if operation.name() != MAIN {
            return;
        }
        if kind == Kind::NodeOp && self.script.finished_at.is_none() {
            self.note_step(operation);
        }
        if kind == Kind::NodeConfig {
            self.plan_correction(operation);
        }
        if kind == self.scenario.operation.kind() && is_terminal(&operation["status"]) {
            self.script.reach(Moment::Finished, self.now);
        }
    }

    fn note_step(&mut self, operation: &Object) {
        let entry = &operation["status"]["nodeStatuses"][self.scenario.target()];
        if let Ok(step) = serde_json::from_value(entry["step"].clone()) {
            // A node that gets its slot at once passes through Waiting without a status write.
            if step == NodeStep::Draining {
                self.script.reach(Moment::Step(NodeStep::Waiting), self.now);
            }
            self.script.reach(Moment::Step(step), self.now);
        }
        if entry["phase"] == "Failed" || entry["phase"] == "Completed" {
            self.script.finished_at = Some(self.now);
            if entry["phase"] == "Failed" {
                self.script.reach(Moment::Failed, self.now);
            } else {
                self.script.reach(Moment::Succeeded, self.now);
            }
            for purpose in [Purpose::Preflight, Purpose::Command, Purpose::Verify] {
                self.faults.take(Fault::ContainerFails(purpose));
            }
        }
    }

    pub(crate) fn run_script(&mut self) {
        if !self.script.has_main && self.is_due(FIRST_OPERATION) && self.api_up_since.is_some() {
            self.create_operations();
        }
        self.apply_due_disturbances();
        if self.api_up_since.is_some() {
            self.restore_backup();
            let (due, later): (Vec<_>, _) = std::mem::take(&mut self.script.undo)
                .into_iter()
                .partition(|undo| self.is_due(undo.0));
            self.script.undo = later;
            for (_, kind, name, patch) in due {
                self.log(format!("* the administrator patches {name}: {patch}"));
                self.script.last_disturbance = self.now;
                self.edit(kind, name, &patch);
            }
        }
    }

    fn create_operations(&mut self) {
        let command_fails = Fault::ContainerFails(Purpose::Command);
        if self.scenario.operation == Operation::Repair {
            let Some(earlier) = self.store.get(Kind::NodeOp, EARLIER) else {
                let mut manifest = Operation::Command.manifest(EARLIER);
                manifest["spec"]["cordon"] = json!(true);
                manifest["spec"]["nodeSelector"] =
                    json!({"matchLabels": {"kubernetes.io/hostname": self.scenario.target()}});
                self.add_fault(command_fails, FOREVER);
                return self.create_operation(Kind::NodeOp, manifest);
            };
            if earlier["status"]["phase"] != "Failed" {
                return;
            }
            self.faults.take(command_fails);
        }
        if self.scenario.operation == Operation::NextUpgrade {
            let kind = Kind::NodeOpUpgrade;
            let Some(earlier) = self.store.get(kind, EARLIER) else {
                return self.create_operation(kind, Operation::Upgrade.manifest(EARLIER));
            };
            if !is_terminal(&earlier["status"]) {
                return;
            }
        }
        if self.scenario.starts_with_failure() {
            self.add_fault(command_fails, FOREVER);
        }
        self.script.has_main = true;
        let operation = self.scenario.operation;
        let mut manifest = operation.manifest(MAIN);
        if self
            .scenario
            .disturbances()
            .any(|disturbance| disturbance == Disturbance::EnableDrain)
        {
            manifest["spec"]["drainOptions"]["enabled"] = json!(false);
        }
        if self.scenario.setting == Setting::TwoDatabases {
            manifest["spec"]["concurrency"] = json!(2);
        }
        if operation == Operation::NodeConfig {
            manifest["spec"]["cloudConfig"] = json!(cloud_config(self.scenario.setting, 1));
        }
        self.create_operation(operation.kind(), manifest);
    }

    fn operations(&self) -> Vec<(Kind, Object)> {
        Kind::OPERATIONS
            .into_iter()
            .flat_map(|kind| {
                self.store
                    .list(kind)
                    .into_iter()
                    .map(move |object| (kind, object))
            })
            .collect()
    }

    /// Deletes all operations. `copy` returns the manifest from which each operation is created
    /// again, if any.
    fn back_up_and_delete(&mut self, copy: fn(&Object) -> Option<Value>) {
        self.note_user_deletion();
        for (kind, object) in self.operations() {
            if !object.is_terminating() {
                self.script
                    .backup
                    .extend(copy(&object).map(|manifest| (kind, manifest)));
                self.remove(kind, Some(object));
            }
        }
    }

    fn restore_backup(&mut self) {
        if !self.script.backup.is_empty() && self.operations().is_empty() {
            self.script.last_disturbance = self.now;
            // If the upgrade-controller was stopped between its last status write and the
            // annotation, the backup shows the upgrade as unfinished.
            if self.processes.last_start(Controller::Upgrade) > self.now {
                for request in self.history.requests.values_mut() {
                    request
                        .end
                        .take_if(|end| end.at >= self.history.relayed_until);
                }
            }
            for (kind, manifest) in std::mem::take(&mut self.script.backup) {
                self.create_operation(kind, manifest);
            }
        }
    }

    /// Notes whether a disturbance that happens now excuses the failure of a node.
    fn note_harm(&mut self, disturbance: Disturbance) {
        let (moment, _) = *self.script.reached.last().unwrap();
        let target = Some(self.scenario.target());
        let interrupts_command = matches!(
            disturbance,
            Disturbance::PowerCut | Disturbance::RestartAndRetry
        ) && self
            .store
            .list(Kind::Job)
            .iter()
            .any(|job| job.label(LABEL_NODE) == target && !is_finished(job));
        let script = &mut self.script;
        script.delays += usize::from(disturbance.uses_up_time());
        script.has_harmful_disturbance |=
            disturbance.may_fail_a_node(moment) || interrupts_command || script.delays > 1;
        script.may_fail_a_node |=
            script.has_harmful_disturbance || disturbance == Disturbance::BreakConfig;
    }

    pub(crate) fn create_operation(&mut self, kind: Kind, mut manifest: Value) {
        let name = manifest["metadata"]["name"].as_str().unwrap();
        if self.store.get(kind, name).is_none() {
            self.log(format!("* the administrator creates {kind:?} {name}"));
            admission::apply_defaults(kind, &mut manifest);
            self.create(kind, manifest, Actor::Administrator);
        }
    }

    /// Applies the disturbances whose time has come. During an outage, they wait.
    pub(crate) fn apply_due_disturbances(&mut self) {
        while self.api_up_since.is_some() {
            let is_due = |event| self.script.due_at(event).is_some_and(|at| self.is_due(at));
            let Some(index) = self.script.pending.iter().position(is_due) else {
                return;
            };
            let disturbance = self.script.pending.remove(index).disturbance;
            self.log(format!("* {disturbance:?}"));
            self.script.last_disturbance = self.now;
            self.note_harm(disturbance);
            self.apply(disturbance);
            self.wake();
        }
    }

    fn start_short_outage(&mut self, node: &str) {
        let until = self.now + SHORT_OUTAGE;
        self.machine(node).health = Health::NotReady { until };
        self.run_machines();
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each disturbance")]
    fn apply(&mut self, disturbance: Disturbance) {
        use Disturbance as D;
        let target = self.scenario.target();
        let peer = self.scenario.peer().unwrap_or(target);
        let operation = self.scenario.operation;
        let kind = operation.kind();
        let spec = |spec: Value| json!({"spec": spec});
        let annotation =
            |key: &str, value: Value| json!({"metadata": {"annotations": {key: value}}});
        match disturbance {
            D::Uncordon => self.edit(Kind::Node, target, &spec(json!({"unschedulable": null}))),
            D::Cordon => {
                self.apply(D::Uncordon);
                self.edit(Kind::Node, target, &spec(json!({"unschedulable": true})));
            }
            D::Protect => {
                let values = [json!("true"), Value::Null];
                let patches = values.map(|value| annotation(ANNOTATION_DO_NOT_DISRUPT, value));
                self.hold(Kind::Node, target, patches);
            }
            D::KeepImage => {
                let patch = annotation(ANNOTATION_PENDING_VERIFICATION, Value::Null);
                self.edit(Kind::Node, target, &patch);
            }
            D::Relabel => {
                let patch = json!({"metadata": {"labels": {"pool": null}}});
                self.edit(Kind::Node, target, &patch);
            }

            D::NewPod => self.add_workload(Profile::Batch, &[target]),
            D::UnevictablePod => self.add_workload(Profile::Unevictable, &[target]),
            D::BarePod => self.add_workload(Profile::Bare, &[target]),
            D::TolerantPod => self.add_workload(Profile::Tolerant, &[target]),
            D::StuckPod => self.add_workload(Profile::Stuck, &[target]),
            D::DatabasePrimary => self.add_workload(Profile::Database, &[target, peer]),
            D::ShrinkWorkloads => self.shrink_workloads(),
            D::RefusePods => self.add_fault(Fault::PodsRefused, FOREVER),
            D::AdmitPods => drop(self.faults.take(Fault::PodsRefused)),
            D::BreakApps => self.break_apps_on(target),

            D::NotReady => self.start_short_outage(target),
            D::PeerNotReady => self.start_short_outage(peer),
            D::Flap => self.machine(target).health = Health::Flapping,
            D::PowerCut => self.reboot(target),
            D::OffForHours => {
                let until = self.now + HOURS;
                self.script.time_off += HOURS;
                self.power_off(target, Power::Rebooting { until });
            }
            D::FallBack => self.fall_back(target),
            D::Die => self.power_off(target, Power::Dead),
            D::Revive => {
                self.machine(target).power = Power::On;
                self.fall_back(target);
            }
            D::DeleteNode => {
                self.remove(Kind::Node, self.node(target));
                self.power_off(target, Power::Dead);
            }
            D::PeerDies => self.power_off(peer, Power::Dead),
            D::NodeJoins => self.add_new_machine(),
            D::IncludeNewNode | D::IncludeLateNode => {
                self.edit_spec(&json!({"includeNewNodes": true}));
                let is_late = disturbance == D::IncludeLateNode;
                let delay = if is_late { LATE_JOIN } else { 1 };
                self.script.schedule(D::NodeJoins, self.now + delay);
            }

            D::SlowPull => self.add_fault(Fault::SlowPull, 30),
            D::RegistryOutage => self.add_fault(Fault::RegistryDown, 45),
            D::MoveTag => self.tag_moves += 1,
            D::StaleImage => self.add_fault(Fault::StaleImage, FOREVER),
            D::ContainerFails => {
                let purpose = match self.script.reached.last() {
                    Some((Moment::Step(NodeStep::Preflight), _)) => Purpose::Preflight,
                    _ if self.history.command_has_succeeded(target) => Purpose::Verify,
                    _ => Purpose::Command,
                };
                self.add_fault(Fault::ContainerFails(purpose), FOREVER);
            }
            D::RejectReboot => self.add_fault(Fault::RebootRejected, FOREVER),
            D::InjectFailingInit => self.add_fault(Fault::InjectedInitFails, FOREVER),
            D::InjectSidecar => self.add_fault(Fault::SidecarInjected, FOREVER),

            D::Pause => {
                let patches = [true, false].map(|paused| spec(json!({"paused": paused})));
                self.hold(kind, MAIN, patches);
            }
            D::CloseWindow => {
                let values = [closed_window(), Value::Null];
                let patches = values.map(|value| spec(json!({"maintenanceWindows": value})));
                self.hold(kind, MAIN, patches);
            }
            D::CloseWindowInRestart => {
                self.apply(D::CloseWindow);
                self.apply(D::Crash);
            }
            D::RaiseConcurrency => self.edit_spec(&json!({"concurrency": 2})),
            D::DisableDrain => self.edit_spec(&json!({"drainOptions": {"enabled": false}})),
            D::EnableDrain => self.edit_spec(&json!({"drainOptions": {"enabled": true}})),
            D::ShortenTimeouts => self.shorten_timeouts(),
            D::RaiseMinReady => self.edit_spec(&json!({"minReadySeconds": 30})),
            D::StopOnFailure => {
                let patch = spec(json!({"stopOnFailure": true, "maxFailures": null}));
                self.edit(kind, MAIN, &patch);
            }
            D::UncordonOnFailure => self.edit_spec(&json!({"uncordonOnFailure": true})),
            D::SetRollback => self.edit_spec(&json!({"rollbackOnFailure": true})),
            D::RollBackByHand => self.roll_back_by_hand(target),
            D::ChangeImage => self.edit_spec(&json!({"image": operation.newer_image()})),
            D::RevertImage => {
                self.edit_spec(&json!({"image": OLD_IMAGE, "allow": ["Downgrade"]}));
            }
            D::LowerImage => self.edit_spec(&json!({"image": OLD_IMAGE})),
            D::AddPullSecret => {
                let patch = spec(json!({"imagePullSecrets": [{"name": "registry"}]}));
                for upgrade in self.store.list(kind) {
                    self.edit(kind, upgrade.name(), &patch);
                }
            }
            D::EditConfig => self.edit_config(Setting::Basic),
            D::BreakConfig => self.edit_config(Setting::LateStepStopsKubelet),
            D::EmptyConfig => self.edit_spec(&with_cloud_config("")),
            D::EditAndRevertConfig => {
                self.apply(D::EditConfig);
                let first = spec(with_cloud_config(&cloud_config(self.scenario.setting, 1)));
                let at = self.now + UNTIL_COMMAND;
                self.script.undo.push((at, kind, MAIN, first));
            }
            D::Retry => self.edit(kind, MAIN, &annotation(ANNOTATION_RETRY_NODES, json!("1"))),
            D::RestartAndRetry => {
                self.apply(D::PowerCut);
                self.script
                    .schedule(D::Retry, self.now + RETRY_AFTER_RESTART);
            }
            D::Rename => self.rename(json!([])),
            D::RenameInClosedWindow => {
                self.rename(closed_window());
                let open = spec(json!({"maintenanceWindows": null}));
                self.script
                    .undo
                    .push((self.now + UNTIL_WINDOW, kind, RENAMED, open));
            }
            D::Delete => {
                self.note_user_deletion();
                self.remove(kind, self.store.get(kind, MAIN));
            }
            D::DeleteWithFinalizer => {
                self.edit_finalizers(|finalizers| finalizers.push(json!(FOREIGN_FINALIZER)));
                self.apply(D::Delete);
                self.script.schedule(D::RemoveFinalizer, self.now + HOLD);
            }
            D::RemoveFinalizer => {
                self.edit_finalizers(|finalizers| {
                    finalizers.retain(|finalizer| finalizer != FOREIGN_FINALIZER);
                });
            }
            D::Replace => {
                if self
                    .store
                    .get(kind, MAIN)
                    .is_some_and(|object| !object.is_terminating())
                {
                    let patch = json!({"metadata": {"annotations": null, "finalizers": null}});
                    self.edit(kind, MAIN, &patch);
                }
            }
            D::Restore => self.back_up_and_delete(|object| Some(restored(object))),
            D::Recreate => self
                .back_up_and_delete(|object| generator(object).is_none().then(|| from_git(object))),
            D::LaterUpgrade => {
                let mut manifest = operation.manifest("later");
                manifest["spec"]["image"] = json!(operation.newer_image());
                self.create_operation(kind, manifest);
            }
            D::DeleteJob => {
                self.remove(
                    Kind::Job,
                    self.store
                        .list(Kind::Job)
                        .into_iter()
                        .rfind(|job| job.label(LABEL_NODE) == Some(target)),
                );
            }
            D::SecondOperation => self.create_operation(kind, operation.manifest("second")),
            D::RebootPeer => {
                let mut manifest = Operation::Reboot.manifest("peer");
                manifest["spec"]["nodeSelector"] =
                    json!({"matchLabels": {"kubernetes.io/hostname": peer}});
                self.create_operation(Kind::NodeOp, manifest);
            }
            D::SecondCommand => {
                self.create_operation(Kind::NodeOp, Operation::Command.manifest("plain"));
            }

            D::ExceedQuota => self.add_fault(Fault::QuotaExceeded, FOREVER),
            D::DenyHostPid => self.add_fault(Fault::HostPidDenied, FOREVER),
            D::DenyNodePatches => self.add_fault(Fault::NodePatchesDenied, HOLD),
            D::FailWrites => self.add_fault(Fault::WritesFail, 25),
            D::LoseResponse => self.add_fault(Fault::ResponseLost, FOREVER),
            D::UnreliableRequests => self.add_fault(Fault::UnreliableRequests, 3 * HOLD),
            D::ApiOutage => {
                self.add_fault(Fault::ApiOutage, HOLD);
                self.update_connectivity();
            }
            D::PeerDiesInApiOutage => {
                self.apply(D::PeerDies);
                self.apply(D::ApiOutage);
            }

            D::Crash => self.crash_controllers(),
            D::CrashNodeOpController => self.crash_controller(Controller::NodeOp),
            D::StopUpgradeController => self
                .processes
                .crash(Controller::Upgrade, self.now + 2 * HOLD),
            D::ExpireWatches => self.expire_watches(),
            D::CrashAfterWrite => self.add_fault(Fault::CrashAfterWrite, FOREVER),
            D::TwoLeaders => self.start_controllers(),
            D::StaleNodes => self.add_fault(Fault::StaleCache(Kind::Node), FOREVER),
            D::StaleWork => {
                for kind in [Kind::Job, Kind::Pod, Kind::NodeOp] {
                    self.add_fault(Fault::StaleCache(kind), FOREVER);
                }
            }
        }
    }

    /// Creates the NodeOp of `kubectl kairos rollback`.
    pub(crate) fn roll_back_by_hand(&mut self, node: &str) {
        let (nodes, agent) = (vec![node.to_owned()], "example.com/agent:v1");
        let mut manifest = Operation::Reboot.manifest("by-hand");
        manifest["spec"] = json!(rollback::spec(nodes, agent, &RollbackScope::AnyImage));
        self.create_operation(Kind::NodeOp, manifest);
    }

    fn edit_config(&mut self, setting: Setting) {
        self.edit_spec(&with_cloud_config(&cloud_config(setting, self.now)));
    }

    fn rename(&mut self, windows: Value) {
        let operation = self.scenario.operation;
        let mut manifest = operation.manifest(RENAMED);
        if operation.is_upgrade() {
            manifest["spec"]["image"] = json!(operation.newer_image());
        }
        manifest["spec"]["maintenanceWindows"] = windows;
        self.create_operation(operation.kind(), manifest);
        self.apply(Disturbance::Delete);
    }

    fn shorten_timeouts(&mut self) {
        let mut timeouts = json!({"rebootTimeoutSeconds": 150});
        // An operation without drain options has no such timeout.
        if self.scenario.operation.manifest(MAIN)["spec"]["drainOptions"].is_object() {
            timeouts["drainOptions"] = json!({"timeoutSeconds": 60});
        }
        self.edit_spec(&timeouts);
    }

    fn edit_finalizers(&mut self, change: fn(&mut Vec<Value>)) {
        let kind = self.scenario.operation.kind();
        if let Some(object) = self.store.get(kind, MAIN) {
            let mut finalizers = object.finalizers().to_vec();
            change(&mut finalizers);
            self.edit(kind, MAIN, &json!({"metadata": {"finalizers": finalizers}}));
        }
    }

    pub(crate) fn edit_spec(&mut self, spec: &Value) {
        self.edit(self.scenario.operation.kind(), MAIN, &json!({"spec": spec}));
    }

    /// Patches an object as an administrator, if the API server accepts the edit.
    fn edit(&mut self, kind: Kind, name: &str, patch: &Value) {
        let Some(before) = self.store.get(kind, name) else {
            return;
        };
        let mut after = before.to_value();
        fake_apiserver::merge(&mut after, patch);
        if kind != Kind::Node {
            admission::apply_defaults(kind, &mut after);
            if let Err(message) = admission::validate_edit(&before, &after) {
                return self.log(format!("the API server rejects the edit: {message}"));
            }
        }
        self.update(kind, &before, after, Actor::Administrator);
    }

    /// Applies `patch` now, and `undo` after [`HOLD`] seconds.
    fn hold(&mut self, kind: Kind, name: &'static str, [patch, undo]: [Value; 2]) {
        self.edit(kind, name, &patch);
        self.script.undo.push((self.now + HOLD, kind, name, undo));
    }

    fn remove(&mut self, kind: Kind, object: Option<Object>) {
        if let Some(object) = object {
            self.delete(kind, &object, Deletion::default(), Actor::Administrator);
        }
    }
}
