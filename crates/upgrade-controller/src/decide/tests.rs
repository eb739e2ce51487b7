use api_types::conditions::add_kstatus;
use api_types::nodeop::{NodePhase, NodeReason};
use api_types::nodeopupgrade::UpgradeResult;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_runtime::conditions;
use serde_json::json;

use super::*;
use crate::testing::{at, node_op_status, upgrade};

mod gitops;
mod turns;

/// An upgrade and its NodeOp. Tests modify them as an administrator and the nodeop-controller
/// would.
struct Site {
    upgrade: NodeOpUpgrade,
    node_op: Option<NodeOp>,
    others: Vec<NodeOpUpgrade>,
    refusal: Option<&'static str>,
    second: i64,
    created: usize,
}

impl Site {
    fn new(spec: &str) -> Self {
        Self {
            upgrade: upgrade(spec),
            node_op: None,
            others: Vec::new(),
            refusal: None,
            second: 0,
            created: 0,
        }
    }

    /// Returns a fixture whose NodeOp has reported this status.
    fn at_work(spec: &str, conditions: [&str; 2], nodes: &str) -> Self {
        let mut site = Self::new(spec);
        site.reconcile();
        site.report(conditions, nodes);
        site
    }

    /// Reconciles like the controller, and returns a summary of the requests for the NodeOp.
    fn reconcile(&mut self) -> String {
        let mut requests = Vec::new();
        for _ in 0..8 {
            let plan = self.plan();
            match plan.action {
                Some(Action::Create(node_op)) => {
                    assert!(self.node_op.is_none(), "there is one already");
                    self.created += 1;
                    let mut created = *node_op;
                    created.metadata.uid = Some(format!("node-op-{}", self.created));
                    created.metadata.generation = Some(1);
                    created.metadata.creation_timestamp = Some(Time(at(self.second)));
                    self.node_op = Some(created);
                    requests.push("create".to_owned());
                }
                Some(Action::Patch(patch)) => {
                    let mut node_op = json!(self.node_op);
                    simulation::merge(&mut node_op, &patch);
                    self.node_op = serde_json::from_value(node_op).unwrap();
                    let spec = patch.get("spec").map(Value::to_string);
                    requests.push(spec.unwrap_or_else(|| "replaced".to_owned()));
                }
                Some(Action::Delete(uid)) => {
                    assert_eq!(self.node_op.take().unwrap().metadata.uid, Some(uid));
                    requests.push("delete".to_owned());
                }
                None => {
                    if plan.write_after.is_some() {
                        // The API server stores JSON.
                        let stored = json!(plan.status);
                        self.upgrade.status = serde_json::from_value(stored).unwrap();
                    }
                    if !plan.announces {
                        assert_eq!(self.plan().write_after, None, "it writes for ever");
                        return requests.join(", ");
                    }
                }
            }
        }
        panic!("it does not settle: {requests:?}");
    }

    fn plan(&self) -> Plan {
        let world = World {
            upgrade: &self.upgrade,
            node_op: self.node_op.as_ref(),
            others: &self.others,
            refusal: self.refusal,
            settings: &BuildSettings::default(),
        };
        decide(&world, at(self.second))
    }

    /// Sets the NodeOp's status: the condition that is True, its reason, and the nodes.
    fn report(&mut self, [holds, reason]: [&str; 2], nodes: &str) {
        let phase = match holds {
            "Complete" => "Completed",
            "Failed" => "Failed",
            _ => "Running",
        };
        let conditions = ["Complete", "Failed", "Progressing"].map(|name| {
            let status = if name == holds { "True" } else { "False" };
            format!("{{type: {name}, status: '{status}', reason: {reason}, message: m, lastTransitionTime: 2026-01-01T00:00:00Z}}")
        });
        let status = format!(
            "phase: {phase}\nobservedGeneration: 1\nmessage: m\ncompletionTime: 2026-01-01T00:00:00Z\n\
             summary: {{total: 1, completed: 1, done: 1/1}}\nconditions: [{}]\nnodeStatuses: {{{nodes}}}",
            conditions.join(", ")
        );
        let mut status = node_op_status(&status);
        add_kstatus(&mut status.conditions);
        self.node_op.as_mut().unwrap().status = Some(status);
    }

    /// Edits the spec as an administrator would.
    fn edit(&mut self, spec: &str) {
        self.upgrade.spec = upgrade(spec).spec;
        *self.upgrade.metadata.generation.as_mut().unwrap() += 1;
    }

    fn retry(&mut self, value: &str) {
        let annotations = self.upgrade.metadata.annotations.get_or_insert_default();
        annotations.insert("operator.kairos.io/retry".to_owned(), value.to_owned());
    }

    fn status(&self) -> &NodeOpUpgradeStatus {
        self.upgrade.status.as_ref().unwrap()
    }

    /// Returns the reason of the Progressing condition, and the condition that kstatus evaluates.
    fn state(&self) -> [&str; 2] {
        let conditions = &self.status().conditions;
        let reason = &conditions::find(conditions, "Progressing").unwrap().reason;
        let holds = ["Ready", "Reconciling", "Stalled"]
            .into_iter()
            .find(|name| conditions::is_true(conditions, name));
        [reason, holds.unwrap_or_default()]
    }

    /// Returns the nodes that the NodeOp lists by name: included, then excluded.
    fn named(&self) -> [String; 2] {
        let spec = &self.node_op.as_ref().unwrap().spec;
        [spec.include_nodes.join(" "), spec.exclude_nodes.join(" ")]
    }
}

const RUNNING: [&str; 2] = ["Progressing", "Running"];
const COMPLETED: [&str; 2] = ["Complete", "Completed"];
const FAILED: [&str; 2] = ["Failed", "NodeFailed"];
const REPLACED: [&str; 2] = ["Failed", "Replaced"];

const ONE_DONE_ONE_FAILED: &str = "a: {phase: Completed}, b: {phase: Failed, reason: VerifyFailed}";

#[test]
fn a_new_upgrade_gets_a_node_op_and_shows_its_status() {
    let mut site = Site::new("image: i");
    assert_eq!(site.reconcile(), "create");
    assert_eq!(site.state(), ["Initializing", "Reconciling"]);
    assert_eq!(site.status().observed_generation, Some(1));
    site.report(RUNNING, "a: {phase: Running, step: Draining}");
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state(), ["Running", "Reconciling"]);
    assert_eq!(site.status().phase, Some(UpgradePhase::Running));
    assert_eq!(site.status().node_statuses.len(), 1);
    site.report(COMPLETED, "a: {phase: Completed}");
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state(), ["Completed", "Ready"]);
}

/// Each row: an edit, and what is copied to the NodeOp.
const STEERING: [(&str, &str); 7] = [
    ("paused: true", r#"{"paused":true}"#),
    ("concurrency: 50%", r#"{"concurrency":"50%"}"#),
    ("stopOnFailure: false", r#"{"stopOnFailure":false}"#),
    (
        "maxFailures: 2",
        r#"{"maxFailures":2,"stopOnFailure":false}"#,
    ),
    ("minReadySeconds: 5", r#"{"minReadySeconds":5}"#),
    (
        "maintenanceWindows: [{schedule: '0 22 * * *', duration: 2h}]",
        r#"{"maintenanceWindows":[{"duration":"2h","schedule":"0 22 * * *"}]}"#,
    ),
    (
        "healthChecks: [{apiVersion: v1, kind: Pod, expression: 'true'}]",
        r#"{"healthChecks":[{"apiVersion":"v1","expression":"true","kind":"Pod"}]}"#,
    ),
];

#[test]
fn what_only_steers_is_copied_into_the_running_node_op_and_starts_nothing_after_its_end() {
    for (field, copied) in STEERING {
        let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
        site.edit(&format!("image: i\n{field}"));
        assert_eq!(site.reconcile(), copied);
        assert_eq!(site.reconcile(), "", "{field} is copied once");
        // The next edit reverts it.
        site.edit("image: i");
        assert!(site.reconcile().starts_with('{'), "{field}");
        site.report(COMPLETED, "a: {phase: Completed}");
        site.reconcile();
        site.edit(&format!("image: i\n{field}"));
        assert_eq!(site.reconcile(), "", "{field}");
        assert_eq!(site.state(), ["Completed", "Ready"], "{field}");
        assert_eq!(site.status().observed_generation, Some(4), "{field}");
    }
}

#[test]
fn a_node_op_that_somebody_pauses_by_hand_stays_paused() {
    let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
    site.node_op.as_mut().unwrap().spec.paused = true;
    assert_eq!(site.reconcile(), "");
    assert!(site.node_op.unwrap().spec.paused);
}

#[test]
fn any_other_edit_replaces_the_node_op_by_a_new_one_after_its_end() {
    for field in [
        "image: other",
        "image: i\nimagePullSecrets: [{name: x}]",
        "image: i\nupgradeRecovery: true",
        "image: i\nforce: true",
        "image: i\nallow: [KubernetesSkew]",
        "image: i\ndebug: true",
        "image: i\nexcludePaths: [/a]",
        "image: i\nuncordonOnFailure: true",
        "image: i\ndrainOptions: {timeoutSeconds: 5}",
        "image: i\nfallbackAfterSeconds: 0",
        "image: i\nrebootTimeoutSeconds: 5",
        "image: i\nbeforeFirstNode: {cronJob: backup}",
        "image: i\nresources: {limits: {memory: 1Gi}}",
    ] {
        let nodes = "a: {phase: Completed}, b: {phase: Running}";
        let mut site = Site::at_work("image: i", RUNNING, nodes);
        site.edit(field);
        assert_eq!(site.reconcile(), "replaced", "{field}");
        assert_eq!(site.reconcile(), "", "it waits for the end");
        assert_eq!(site.state(), ["Replaced", "Reconciling"], "{field}");
        assert_eq!(site.status().observed_generation, Some(2));
        let nodes = "a: {phase: Completed}, b: {phase: Failed, reason: Replaced}";
        site.report(REPLACED, nodes);
        assert_eq!(site.reconcile(), "delete, create", "{field}");
        assert_eq!(site.state(), ["Initializing", "Reconciling"], "{field}");
        assert_eq!(site.named()[0], "b", "it is handed over");
        site.report(COMPLETED, nodes);
        site.reconcile();
        assert_eq!(site.state(), ["Completed", "Ready"], "{field}");
    }
}

/// The NodeOp stops early, although the upgrade's request is the same as before.
#[test]
fn an_edit_that_is_taken_back_at_once_lets_the_upgrade_go_on() {
    let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
    site.edit("image: other");
    assert_eq!(site.reconcile(), "replaced");
    site.edit("image: i");
    assert_eq!(site.reconcile(), "");
    site.report(
        REPLACED,
        "a: {phase: Failed, reason: Replaced}, b: {phase: Completed}",
    );
    assert_eq!(site.reconcile(), "delete, create");
    assert_eq!(site.named(), ["a", "b"]);
    assert_eq!(site.node_op.unwrap().spec.image.as_deref(), Some("i"));
}

#[test]
fn an_edit_of_a_finished_upgrade_begins_again_and_the_results_of_nodes_do_not_count() {
    let mut site = Site::at_work("image: v1", COMPLETED, "a: {phase: Completed}");
    site.reconcile();
    site.edit("image: v2");
    assert_eq!(site.reconcile(), "delete, create");
    assert_eq!(site.named(), ["", ""], "the preflight says which are done");
    assert_eq!(site.status().phase, Some(UpgradePhase::Initializing));
    assert_eq!(site.status().completion_time, None);
}

#[test]
fn a_finished_upgrade_stays_finished_whatever_happens_to_its_node_op() {
    for end in [COMPLETED, FAILED] {
        let mut site = Site::at_work("image: i", end, ONE_DONE_ONE_FAILED);
        site.reconcile();
        let before = site.upgrade.status.clone();
        site.report(RUNNING, "a: {phase: Running}");
        assert_eq!(site.reconcile(), "");
        site.node_op = None;
        assert_eq!(site.reconcile(), "");
        assert_eq!(site.upgrade.status, before);
        // A later release has another default for a field.
        site.upgrade.spec.fallback_after_seconds = 7;
        assert_eq!(site.reconcile(), "");
    }
}

/// A later release compares with a spec that does not have its new fields.
#[test]
fn a_field_that_the_accepted_spec_lacks_is_no_edit() {
    let mut site = Site::at_work("image: i", COMPLETED, "a: {phase: Completed}");
    site.reconcile();
    let accepted = site.upgrade.status.as_mut().unwrap().accepted.as_mut();
    let spec = accepted.unwrap().spec.as_object_mut().unwrap();
    assert!(spec.remove("fallbackAfterSeconds").is_some());
    site.edit("image: i\npaused: true");
    assert_eq!(site.reconcile(), "");
}

#[test]
fn a_retry_leaves_out_nodes_that_are_done_and_includes_the_others_by_name() {
    for field in ["", "force: true", "upgradeRecovery: true"] {
        let spec = format!("image: i\n{field}");
        let mut site = Site::at_work(&spec, FAILED, ONE_DONE_ONE_FAILED);
        site.reconcile();
        for (value, begins) in [("monday", true), ("monday", false), ("tuesday", true)] {
            site.retry(value);
            let requests = if begins { "delete, create" } else { "" };
            assert_eq!(site.reconcile(), requests, "{value}, {field}");
            assert_eq!(site.named(), ["b", "a"], "{field}");
            assert_eq!(site.status().node_statuses["a"].phase, NodePhase::Completed);
            let state = if begins { "Reconciling" } else { "Stalled" };
            assert_eq!(site.state()[1], state);
            site.report(FAILED, "b: {phase: Failed, reason: DrainTimedOut}");
            site.reconcile();
            assert_eq!(site.status().summary.as_ref().unwrap().done, "2/2");
        }
        // Removing the annotation does not request a retry.
        site.upgrade.metadata.annotations = None;
        assert_eq!(site.reconcile(), "");
    }
}

#[test]
fn a_value_of_the_annotation_that_is_there_from_the_start_asks_for_nothing() {
    let mut site = Site::new("image: i");
    site.retry("exported");
    assert_eq!(site.reconcile(), "create");
    site.report(FAILED, ONE_DONE_ONE_FAILED);
    assert_eq!(site.reconcile(), "");
}

#[test]
fn nodes_that_a_node_op_has_by_name_are_not_forgotten_before_it_begins_there() {
    let mut site = Site::at_work(
        "image: i",
        FAILED,
        "b: {phase: Failed, reason: VerifyFailed}",
    );
    site.reconcile();
    site.retry("monday");
    site.reconcile();
    site.report(RUNNING, "a: {phase: Running}");
    site.reconcile();
    assert_eq!(site.status().node_statuses["b"].phase, NodePhase::Pending);
    site.edit("image: other");
    site.reconcile();
    site.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
    assert_eq!(site.reconcile(), "delete, create");
    assert_eq!(site.named(), ["a b", ""]);
    // Node b no longer exists.
    site.report(COMPLETED, "a: {phase: Completed}");
    site.reconcile();
    assert_eq!(site.status().node_statuses.len(), 1);
}

#[test]
fn another_selector_chooses_the_nodes_anew_except_those_that_were_interrupted() {
    let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
    site.edit("image: i\nnodeSelector: {matchLabels: {a: b}}");
    site.reconcile();
    let nodes =
        "a: {phase: Failed, reason: Replaced}, b: {phase: Failed, reason: WrongArchitecture}";
    site.report(REPLACED, nodes);
    site.reconcile();
    assert_eq!(site.named(), ["a", ""]);
}

/// The preflight cannot see that such a node is done.
#[test]
fn an_edit_of_how_nodes_are_drained_does_not_repeat_a_forced_upgrade() {
    for (before, after, left_out) in [
        (
            "force: true",
            "force: true\ndrainOptions: {timeoutSeconds: 5}",
            "a",
        ),
        ("force: true", "force: true\nexcludePaths: [/a]", ""),
        ("debug: true", "drainOptions: {timeoutSeconds: 5}", ""),
    ] {
        let before = format!("image: i\n{before}");
        let mut site = Site::at_work(&before, FAILED, ONE_DONE_ONE_FAILED);
        site.reconcile();
        site.edit(&format!("image: i\n{after}"));
        site.reconcile();
        assert_eq!(site.named(), ["b", left_out], "{after}");
    }
}

#[test]
fn the_history_has_the_last_ten_images_with_result_time_and_failed_nodes() {
    let mut site = Site::at_work("image: v0", FAILED, ONE_DONE_ONE_FAILED);
    site.reconcile();
    site.retry("again");
    site.reconcile();
    site.report(COMPLETED, "b: {phase: Completed}");
    site.reconcile();
    assert_eq!(site.status().history.len(), 1, "one entry for each image");
    for version in 1..12 {
        site.edit(&format!("image: v{version}"));
        site.reconcile();
        let (end, nodes) = match version {
            10 => (REPLACED, "a: {phase: Failed, reason: Replaced}"),
            11 => (FAILED, ONE_DONE_ONE_FAILED),
            _ => (COMPLETED, "a: {phase: Completed}"),
        };
        site.report(end, nodes);
        site.reconcile();
    }
    let history = &site.status().history;
    assert_eq!(history.len(), 10);
    assert_eq!((&*history[0].image, &*history[9].image), ("v11", "v2"));
    assert_eq!(history[0].result, UpgradeResult::Failed);
    assert_eq!(history[0].failed_nodes, ["b"]);
    assert!(history[0].time.is_some());
    assert_eq!(history[2].result, UpgradeResult::Completed);
}

/// Without this, Flux would keep reporting a validation error after the spec was corrected.
#[test]
fn a_report_from_before_an_edit_does_not_count_for_the_edit() {
    let mut site = Site::at_work("image: i", RUNNING, "");
    site.reconcile();
    site.edit("image: i\npaused: true");
    site.node_op.as_mut().unwrap().metadata.generation = Some(2);
    site.reconcile();
    assert_eq!(site.status().observed_generation, Some(1));
    site.node_op
        .as_mut()
        .unwrap()
        .status
        .as_mut()
        .unwrap()
        .observed_generation = Some(2);
    site.reconcile();
    assert_eq!(site.status().observed_generation, Some(2));
}

#[test]
fn a_node_op_without_a_status_for_a_minute_means_that_the_controller_is_missing() {
    let mut site = Site::new("image: i");
    site.reconcile();
    assert_eq!(site.plan().wake_after, Some(SignedDuration::from_secs(60)));
    site.second = 60;
    site.reconcile();
    assert_eq!(site.state()[0], "NodeOpControllerMissing");
    let message = site.status().message.as_deref().unwrap();
    assert!(message.contains("check that it runs"), "{message}");
    // This NodeOp can be replaced without waiting for anything to finish.
    site.edit("image: other");
    assert_eq!(site.reconcile(), "delete, create");
}

#[test]
fn a_refused_request_is_reported_and_tried_again() {
    let mut site = Site::new("image: i");
    site.refusal = Some("quota");
    site.reconcile();
    assert_eq!(site.state(), ["NodeOpRefused", "Reconciling"]);
    let message = site.status().message.as_deref().unwrap();
    assert_eq!(message, "failed to create nodeop/to-v2: quota");
    site.refusal = None;
    assert_eq!(site.reconcile(), "create");
    site.report(RUNNING, "a: {phase: Running}");
    site.edit("image: i\npaused: true");
    site.refusal = Some("policy");
    site.reconcile();
    assert_eq!(site.state()[0], "NodeOpRefused");
    assert_eq!(site.status().node_statuses.len(), 1, "its progress shows");
    site.refusal = None;
    assert_eq!(site.reconcile(), r#"{"paused":true}"#);
}

#[test]
fn a_node_op_that_somebody_deletes_fails_the_upgrade_until_a_retry() {
    let mut site = Site::at_work(
        "image: i",
        RUNNING,
        "a: {phase: Completed}, b: {phase: Running}",
    );
    site.reconcile();
    site.node_op = None;
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state(), ["NodeOpDeleted", "Stalled"]);
    site.retry("monday");
    assert_eq!(site.reconcile(), "create");
    assert_eq!(site.named(), ["b", "a"]);
}

#[test]
fn a_foreign_node_op_with_the_name_of_the_upgrade_fails_it_and_is_left_alone() {
    let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
    site.upgrade = upgrade("image: i");
    site.node_op.as_mut().unwrap().metadata.owner_references = None;
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state(), ["NodeOpNameTaken", "Stalled"]);
    assert_eq!(
        site.status().node_statuses.len(),
        0,
        "they are not its nodes"
    );
    // Deleting the other NodeOp must not start the upgrade.
    site.node_op = None;
    assert_eq!(site.reconcile(), "");
    site.retry("now");
    assert_eq!(site.reconcile(), "create");
}

#[test]
fn an_upgrade_waits_until_the_node_op_of_an_earlier_upgrade_is_gone() {
    let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
    site.upgrade = upgrade("image: i");
    site.upgrade.metadata.uid = Some("uid-2".to_owned());
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state(), ["Initializing", "Reconciling"]);
    assert_eq!(site.plan().wake_after, Some(GONE_POLL));
    site.node_op = None;
    assert_eq!(site.reconcile(), "create");
}

#[test]
fn an_upgrade_that_is_being_deleted_gets_no_node_op() {
    let mut site = Site::new("image: i");
    site.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.upgrade.status, None);
}

/// There is often one object per version. Rerunning them all would reinstall the first version.
#[test]
fn an_upgrade_that_the_go_operator_has_finished_stays_finished_until_an_edit() {
    for (phase, state) in [("Completed", "Ready"), ("Failed", "Stalled")] {
        let mut site = Site::new("image: i");
        let status = json!({"phase": phase, "nodeOpName": "to-v2", "observedGeneration": -1});
        site.upgrade.status = serde_json::from_value(status).unwrap();
        assert_eq!(site.reconcile(), "");
        assert_eq!(site.state()[1], state);
        assert_eq!(site.reconcile(), "");
        site.edit("image: other");
        assert_eq!(site.reconcile(), "create");
    }
}

/// The controller may be killed between any two requests.
#[test]
fn a_crash_between_two_requests_loses_no_node() {
    for crash in 0..8 {
        let mut site = Site::at_work("image: i", RUNNING, "a: {phase: Running}");
        site.edit("image: other");
        site.reconcile();
        site.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
        for _ in 0..crash {
            let plan = site.plan();
            match plan.action {
                Some(Action::Delete(_)) => site.node_op = None,
                Some(Action::Create(node_op)) => site.node_op = Some(*node_op),
                Some(Action::Patch(_)) => panic!("it has ended"),
                None => site.upgrade.status = Some(plan.status),
            }
        }
        site.reconcile();
        assert_eq!(site.named(), ["a", ""], "after {crash} steps");
        let spec = &site.node_op.as_ref().unwrap().spec;
        assert_eq!(spec.image.as_deref(), Some("other"));
        let entry = &site.status().node_statuses["a"];
        assert_eq!(entry.reason, Some(NodeReason::Replaced));
    }
}
