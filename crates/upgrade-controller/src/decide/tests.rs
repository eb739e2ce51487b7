use api_types::conditions::add_kstatus;
use api_types::nodeop::{NodeOpStatus, NodePhase, NodeReason};
use api_types::nodeopupgrade::UpgradeResult;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_runtime::conditions;
use serde_json::{Value, json};

use super::*;
use crate::objects::BuildSettings;
use crate::testing::{at, node_op_status, upgrade};

mod digest;
mod edits;
mod followers;
mod gitops;
mod intent;
mod messages;
mod new_nodes;
mod precedence;
mod recovery;
mod rollback;

/// An upgrade and its NodeOp. Tests modify them as an administrator and the nodeop-controller
/// would.
struct Fixture {
    upgrade: NodeOpUpgrade,
    node_op: Option<NodeOp>,
    recovery_op: Option<NodeOp>,
    rollback_op: Option<NodeOp>,
    /// The NodeOps of the rollback's second and later rounds.
    later_rounds: Vec<Option<NodeOp>>,
    others: Vec<NodeOpUpgrade>,
    rejection: Option<&'static str>,
    second: i64,
    created: usize,
}

impl Fixture {
    fn new(spec: &str) -> Self {
        Self {
            upgrade: upgrade(spec),
            node_op: None,
            recovery_op: None,
            rollback_op: None,
            later_rounds: vec![None; 5],
            others: Vec::new(),
            rejection: None,
            second: 0,
            created: 0,
        }
    }

    /// Returns a fixture whose NodeOp has reported this status.
    fn with_status(spec: &str, conditions: [&str; 2], nodes: &str) -> Self {
        let mut fixture = Self::new(spec);
        fixture.reconcile();
        fixture.report(conditions, nodes);
        fixture
    }

    /// Reconciles like the controller, and returns a summary of the requests for the NodeOp.
    fn reconcile(&mut self) -> String {
        let mut requests = Vec::new();
        for _ in 0..12 {
            match self.plan() {
                Plan::Act(Action::Create(node_op)) => {
                    self.created += 1;
                    let mut created = *node_op;
                    created.metadata.uid = Some(format!("node-op-{}", self.created));
                    created.metadata.generation = Some(1);
                    created.metadata.creation_timestamp = Some(Time(at(self.second)));
                    let (stored, which) = self.stored(&created.name_any());
                    assert!(stored.replace(created).is_none(), "there is one already");
                    requests.push(format!("create{which}"));
                }
                Plan::Act(Action::Patch { name, patch }) => {
                    let (stored, which) = self.stored(&name);
                    let mut node_op = json!(stored);
                    fake_apiserver::merge(&mut node_op, &patch);
                    *stored = serde_json::from_value(node_op).unwrap();
                    let spec = patch.get("spec").map(Value::to_string);
                    let ends_wait = patch["metadata"]["annotations"]
                        .get(api_types::names::ANNOTATION_STOP_WAITING);
                    let annotation = ends_wait.map_or("replaced", |_| "stop waiting");
                    requests.push(spec.unwrap_or_else(|| annotation.to_owned()) + which);
                }
                Plan::Act(Action::Delete { name, uid }) => {
                    let (stored, which) = self.stored(&name);
                    assert_eq!(stored.take().unwrap().metadata.uid, Some(uid));
                    requests.push(format!("delete{which}"));
                }
                Plan::UpdateStatus(status, then) => {
                    if self.differs_from(&status) {
                        // The API server stores JSON.
                        self.upgrade.status = serde_json::from_value(json!(status)).unwrap();
                    }
                    if then != Then::DecideAgain {
                        let Plan::UpdateStatus(again, _) = self.plan() else {
                            panic!("it sends another request");
                        };
                        assert!(!self.differs_from(&again), "it writes forever");
                        return requests.join(", ");
                    }
                }
            }
        }
        panic!("it does not settle: {requests:?}");
    }

    /// Returns the NodeOp of this name, and how the summary of requests refers to it.
    fn stored(&mut self, name: &str) -> (&mut Option<NodeOp>, &'static str) {
        let round = (0..=self.later_rounds.len())
            .find(|round| name == crate::objects::node_op::rollback_name(&self.upgrade, *round));
        if name == self.upgrade.name_any() {
            (&mut self.node_op, "")
        } else if round == Some(0) {
            (&mut self.rollback_op, " rollback")
        } else if let Some(round) = round {
            (&mut self.later_rounds[round - 1], " round")
        } else {
            (&mut self.recovery_op, " recovery")
        }
    }

    fn differs_from(&self, status: &NodeOpUpgradeStatus) -> bool {
        let before = self.upgrade.status.clone().unwrap_or_default();
        status::write_after(&before, status, at(self.second)).is_some()
    }

    /// Returns the delay after which the controller polls.
    fn poll_delay(&self) -> Option<SignedDuration> {
        match self.plan() {
            Plan::UpdateStatus(_, Then::Poll(delay)) => Some(delay),
            _ => None,
        }
    }

    fn plan(&self) -> Plan {
        let mut precedence = Precedence::default();
        for other in &self.others {
            precedence.add(&self.upgrade, other, at(self.second));
        }
        let rollback_ops: Vec<NodeOp> = self
            .rollback_op
            .iter()
            .chain(self.later_rounds.iter().flatten())
            .cloned()
            .collect();
        let observed = Observed {
            upgrade: &self.upgrade,
            node_op: self.node_op.as_ref(),
            recovery_op: self.recovery_op.as_ref(),
            rollback_ops: &rollback_ops,
            precedence: &precedence,
            rejection: self.rejection,
            settings: &BuildSettings::default(),
        };
        decide(&observed, at(self.second))
    }

    /// Sets the NodeOp's status: the condition that is True, its reason, and the nodes.
    fn report(&mut self, conditions: [&str; 2], nodes: &str) {
        self.node_op.as_mut().unwrap().status = Some(Self::node_op_status(conditions, nodes));
    }

    fn node_op_status([true_condition, reason]: [&str; 2], nodes: &str) -> NodeOpStatus {
        let phase = match true_condition {
            "Complete" => "Completed",
            "Failed" => "Failed",
            _ => "Running",
        };
        let conditions = ["Complete", "Failed", "Progressing"].map(|name| {
            let status = if name == true_condition {
                "True"
            } else {
                "False"
            };
            format!(
                "{{type: {name}, status: '{status}', reason: {reason}, message: m, \
                 lastTransitionTime: 2026-01-01T00:00:00Z}}"
            )
        });
        let status = format!(
            "phase: {phase}\nobservedGeneration: 1\nmessage: m\n\
             completionTime: 2026-01-01T00:00:00Z\n\
             summary: {{total: 1, completed: 1, done: 1/1}}\n\
             conditions: [{}]\nnodeStatuses: {{{nodes}}}",
            conditions.join(", ")
        );
        let mut status = node_op_status(&status);
        add_kstatus(&mut status.conditions);
        status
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
        let true_condition = ["Ready", "Reconciling", "Stalled"]
            .into_iter()
            .find(|name| conditions::is_true(conditions, name));
        [reason, true_condition.unwrap_or_default()]
    }

    /// Returns the nodes that the NodeOp lists by name: included, then excluded.
    fn listed_nodes(&self) -> [String; 2] {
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
fn new_upgrade_creates_and_mirrors_node_op() {
    let mut fixture = Fixture::new("image: i");
    assert_eq!(fixture.reconcile(), "create");
    assert_eq!(fixture.state(), ["Pending", "Reconciling"]);
    assert_eq!(fixture.status().observed_generation, Some(1));
    fixture.report(RUNNING, "a: {phase: Running, step: Draining}");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Running", "Reconciling"]);
    assert_eq!(fixture.status().phase, Some(UpgradePhase::Running));
    assert_eq!(fixture.status().node_statuses.len(), 1);
    fixture.report(COMPLETED, "a: {phase: Completed}");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
}

/// Each row contains an edit of the upgrade's spec, and the fields that it changes in the NodeOp.
const IN_PLACE_FIELDS: [(&str, &str); 10] = [
    (
        "jobTTLSecondsAfterFinished: 0",
        r#"{"jobTTLSecondsAfterFinished":0}"#,
    ),
    (
        "activeDeadlineSeconds: 90",
        r#"{"activeDeadlineSeconds":90}"#,
    ),
    ("paused: true", r#"{"paused":true}"#),
    ("concurrency: 50%", r#"{"concurrency":"50%"}"#),
    ("stopOnFailure: false", r#"{"stopOnFailure":false}"#),
    (
        "maxFailures: 2",
        r#"{"maxFailures":2,"stopOnFailure":false}"#,
    ),
    ("minReadySeconds: 5", r#"{"minReadySeconds":5}"#),
    (
        "workloadTimeoutSeconds: 0",
        r#"{"workloadTimeoutSeconds":0}"#,
    ),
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
fn in_place_edits_patch_only_running_node_op() {
    for (field, copied) in IN_PLACE_FIELDS {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.edit(&format!("image: i\n{field}"));
        assert_eq!(fixture.reconcile(), copied);
        assert_eq!(fixture.reconcile(), "", "{field} is copied once");
        // The next edit reverts it.
        fixture.edit("image: i");
        assert!(fixture.reconcile().starts_with('{'), "{field}");
        fixture.report(COMPLETED, "a: {phase: Completed}");
        fixture.reconcile();
        fixture.edit(&format!("image: i\n{field}"));
        assert_eq!(fixture.reconcile(), "", "{field}");
        assert_eq!(fixture.state(), ["Completed", "Ready"], "{field}");
        assert_eq!(fixture.status().observed_generation, Some(4), "{field}");
    }
}

#[test]
fn manual_pause_of_node_op_is_kept() {
    let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
    fixture.node_op.as_mut().unwrap().spec.paused = true;
    assert_eq!(fixture.reconcile(), "");
    assert!(fixture.node_op.unwrap().spec.paused);
}

#[test]
fn other_edits_replace_stopped_node_op() {
    for field in [
        "image: other",
        "image: i\nimagePullSecrets: [{name: x}]",
        "image: i\nupgradeRecovery: true",
        "image: i\nforce: true",
        "image: i\nallow: [KubernetesSkew]",
        "image: i\ndebug: true",
        "image: i\nexcludePaths: [/a]",
        "image: i\nfallbackAfterSeconds: 0",
    ] {
        let nodes = "a: {phase: Completed}, b: {phase: Running}";
        let mut fixture = Fixture::with_status("image: i", RUNNING, nodes);
        fixture.edit(field);
        assert_eq!(fixture.reconcile(), "replaced", "{field}");
        assert_eq!(fixture.reconcile(), "", "it waits for the end");
        assert_eq!(fixture.state(), ["Replaced", "Reconciling"], "{field}");
        assert_eq!(fixture.status().observed_generation, Some(2));
        let nodes = "a: {phase: Completed}, b: {phase: Failed, reason: Replaced}";
        fixture.report(REPLACED, nodes);
        assert_eq!(fixture.reconcile(), "delete, create", "{field}");
        assert_eq!(fixture.state(), ["Pending", "Reconciling"], "{field}");
        assert_eq!(fixture.listed_nodes()[0], "b", "it is handed over");
        fixture.report(COMPLETED, nodes);
        if fixture.reconcile() == "create recovery" {
            fixture.report_recovery(COMPLETED, "a: {phase: Completed}");
        }
        assert_eq!(fixture.state(), ["Completed", "Ready"], "{field}");
    }
}

/// The NodeOp stops early, although the upgrade's request is the same as before.
#[test]
fn upgrade_continues_after_reverted_edit() {
    let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
    fixture.edit("image: other");
    assert_eq!(fixture.reconcile(), "replaced");
    fixture.edit("image: i");
    assert_eq!(fixture.reconcile(), "");
    fixture.report(
        REPLACED,
        "a: {phase: Failed, reason: Replaced}, b: {phase: Completed}",
    );
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(fixture.listed_nodes(), ["a", "b"]);
    assert_eq!(fixture.node_op.unwrap().spec.image.as_deref(), Some("i"));
}

#[test]
fn new_image_restarts_finished_upgrade() {
    let mut fixture = Fixture::with_status("image: v1", COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    fixture.edit("image: v2");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(
        fixture.listed_nodes(),
        ["", ""],
        "the preflight says which are done"
    );
    assert_eq!(fixture.status().phase, Some(UpgradePhase::Initializing));
    assert_eq!(fixture.status().completion_time, None);
}

#[test]
fn finished_upgrade_ignores_node_op_changes() {
    for end in [COMPLETED, FAILED] {
        let mut fixture = Fixture::with_status("image: i", end, ONE_DONE_ONE_FAILED);
        fixture.reconcile();
        let before = fixture.upgrade.status.clone();
        fixture.report(RUNNING, "a: {phase: Running}");
        assert_eq!(fixture.reconcile(), "");
        fixture.node_op = None;
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.upgrade.status, before);
        // A later release has another default for a field.
        fixture.upgrade.spec.fallback_after_seconds = 7;
        assert_eq!(fixture.reconcile(), "");
    }
}

/// After an update of the operator, the accepted spec lacks the fields that the release has added.
#[test]
fn field_missing_from_accepted_spec_is_no_edit() {
    let mut fixture = Fixture::with_status("image: i", COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    let accepted = fixture.upgrade.status.as_mut().unwrap().accepted.as_mut();
    let spec = accepted.unwrap().spec.as_object_mut().unwrap();
    assert!(spec.remove("fallbackAfterSeconds").is_some());
    fixture.edit("image: i\npaused: true");
    assert_eq!(fixture.reconcile(), "");
}

#[test]
fn new_selector_carries_over_only_interrupted_nodes() {
    let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
    fixture.edit("image: i\nnodeSelector: {matchLabels: {a: b}}");
    fixture.reconcile();
    let nodes =
        "a: {phase: Failed, reason: Replaced}, b: {phase: Failed, reason: WrongArchitecture}";
    fixture.report(REPLACED, nodes);
    fixture.reconcile();
    assert_eq!(fixture.listed_nodes(), ["a", ""]);
}

/// The preflight would not skip a node with `force`, or one that was rolled back.
#[test]
fn completed_nodes_stay_excluded_unless_installation_changes() {
    for (before, after, excluded) in [
        (
            "force: true",
            "force: true\ndrainOptions: {timeoutSeconds: 5}",
            "a",
        ),
        ("force: true", "force: true\nexcludePaths: [/a]", ""),
        ("debug: true", "drainOptions: {timeoutSeconds: 5}", "a"),
        ("debug: true", "excludePaths: [/a]", ""),
    ] {
        let before = format!("image: i\n{before}");
        let mut fixture = Fixture::with_status(&before, FAILED, ONE_DONE_ONE_FAILED);
        fixture.reconcile();
        fixture.edit(&format!("image: i\n{after}"));
        fixture.reconcile();
        assert_eq!(fixture.listed_nodes(), ["b", excluded], "{after}");
    }
}

#[test]
fn history_keeps_last_ten_images() {
    let mut fixture = Fixture::with_status("image: v0", FAILED, ONE_DONE_ONE_FAILED);
    fixture.reconcile();
    fixture.retry("again");
    fixture.reconcile();
    fixture.report(COMPLETED, "b: {phase: Completed}");
    fixture.reconcile();
    assert_eq!(
        fixture.status().history.len(),
        1,
        "one entry for each image"
    );
    for version in 1..12 {
        fixture.edit(&format!("image: v{version}"));
        fixture.reconcile();
        let (end, nodes) = match version {
            10 => (REPLACED, "a: {phase: Failed, reason: Replaced}"),
            11 => (FAILED, ONE_DONE_ONE_FAILED),
            _ => (COMPLETED, "a: {phase: Completed}"),
        };
        fixture.report(end, nodes);
        fixture.reconcile();
    }
    let history = &fixture.status().history;
    assert_eq!(history.len(), 10);
    assert_eq!((&*history[0].image, &*history[9].image), ("v11", "v2"));
    assert_eq!(history[0].result, UpgradeResult::Failed);
    assert_eq!(history[0].failed_nodes, ["b"]);
    assert!(history[0].time.is_some());
    assert_eq!(history[2].result, UpgradeResult::Installed);
}

#[test]
fn history_omits_images_that_no_node_started() {
    let mut fixture = Fixture::with_status("image: v0", COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    for version in 1..=12 {
        fixture.edit(&format!("image: v{version}"));
        fixture.reconcile();
        fixture.report(
            REPLACED,
            "a: {phase: Failed, reason: Replaced, state: NotStarted}",
        );
        fixture.reconcile();
    }
    assert_eq!(fixture.status().history.len(), 1);
    assert!(fixture.status().has_completed_with("v0"));
}

/// Without this, Flux would keep reporting a validation error after the spec was corrected.
#[test]
fn stale_report_does_not_advance_observed_generation() {
    let mut fixture = Fixture::with_status("image: i", RUNNING, "");
    fixture.reconcile();
    fixture.edit("image: i\npaused: true");
    fixture.node_op.as_mut().unwrap().metadata.generation = Some(2);
    fixture.reconcile();
    assert_eq!(fixture.status().observed_generation, Some(1));
    fixture
        .node_op
        .as_mut()
        .unwrap()
        .status
        .as_mut()
        .unwrap()
        .observed_generation = Some(2);
    fixture.reconcile();
    assert_eq!(fixture.status().observed_generation, Some(2));
}

#[test]
fn missing_status_reports_missing_controller() {
    let mut fixture = Fixture::new("image: i");
    fixture.reconcile();
    assert_eq!(fixture.poll_delay(), Some(SignedDuration::from_secs(60)));
    fixture.second = 60;
    fixture.reconcile();
    assert_eq!(fixture.state()[0], "NodeOpControllerMissing");
    let message = fixture.status().message.as_deref().unwrap();
    assert!(message.contains("Check that it runs"), "{message}");
    // This NodeOp can be replaced without waiting for anything to finish.
    fixture.edit("image: other");
    assert_eq!(fixture.reconcile(), "delete, create");
}

#[test]
fn rejected_request_is_reported_and_retried() {
    let mut fixture = Fixture::new("image: i");
    fixture.rejection = Some("quota");
    fixture.reconcile();
    assert_eq!(fixture.state(), ["NodeOpRejected", "Reconciling"]);
    let message = fixture.status().message.as_deref().unwrap();
    assert_eq!(message, "Cannot create nodeop/to-v2: quota");
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), "create");
    fixture.report(RUNNING, "a: {phase: Running}");
    fixture.edit("image: i\npaused: true");
    fixture.rejection = Some("policy");
    fixture.reconcile();
    assert_eq!(fixture.state()[0], "NodeOpRejected");
    assert_eq!(
        fixture.status().node_statuses.len(),
        1,
        "its progress shows"
    );
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), r#"{"paused":true}"#);
}

#[test]
fn deleted_node_op_fails_upgrade_until_retry() {
    let mut fixture = Fixture::with_status(
        "image: i",
        RUNNING,
        "a: {phase: Completed}, b: {phase: Running}",
    );
    fixture.reconcile();
    fixture.node_op = None;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["NodeOpDeleted", "Stalled"]);
    fixture.retry("monday");
    assert_eq!(fixture.reconcile(), "create");
    assert_eq!(fixture.listed_nodes(), ["b", "a"]);
}

#[test]
fn terminating_upgrade_creates_no_node_op() {
    let mut fixture = Fixture::new("image: i");
    fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.upgrade.status, None);
}

/// The controller may be killed between any two requests.
#[test]
fn crash_between_requests_loses_no_node() {
    for crash in 0..8 {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.edit("image: other");
        fixture.reconcile();
        fixture.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
        for _ in 0..crash {
            match fixture.plan() {
                Plan::Act(Action::Delete { .. }) => fixture.node_op = None,
                Plan::Act(Action::Create(node_op)) => fixture.node_op = Some(*node_op),
                Plan::Act(Action::Patch { .. }) => panic!("it has ended"),
                Plan::UpdateStatus(status, _) => fixture.upgrade.status = Some(*status),
            }
        }
        fixture.reconcile();
        assert_eq!(fixture.listed_nodes(), ["a", ""], "after {crash} steps");
        let spec = &fixture.node_op.as_ref().unwrap().spec;
        assert_eq!(spec.image.as_deref(), Some("other"));
        let entry = &fixture.status().node_statuses["a"];
        assert_eq!(entry.reason, Some(NodeReason::Replaced));
    }
}

#[test]
fn empty_status_is_awaited_without_recreating() {
    let mut fixture = Fixture::new("image: i");
    fixture.reconcile();
    fixture.node_op.as_mut().unwrap().status = Some(NodeOpStatus::default());
    fixture.second = 20;
    assert_eq!(fixture.poll_delay(), Some(SignedDuration::from_secs(40)));
    fixture.node_op = None;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["NodeOpDeleted", "Stalled"]);
}

mod retries {
    use super::*;

    #[test]
    fn retry_excludes_completed_nodes() {
        for field in ["", "force: true", "upgradeRecovery: true"] {
            let spec = format!("image: i\n{field}");
            let mut fixture = Fixture::with_status(&spec, FAILED, ONE_DONE_ONE_FAILED);
            fixture.reconcile();
            for (value, restarts) in [("monday", true), ("monday", false), ("tuesday", true)] {
                fixture.retry(value);
                let requests = if restarts { "delete, create" } else { "" };
                assert_eq!(fixture.reconcile(), requests, "{value}, {field}");
                assert_eq!(fixture.listed_nodes(), ["b", "a"], "{field}");
                assert_eq!(
                    fixture.status().node_statuses["a"].phase,
                    NodePhase::Completed
                );
                let state = if restarts { "Reconciling" } else { "Stalled" };
                assert_eq!(fixture.state()[1], state);
                fixture.report(FAILED, "b: {phase: Failed, reason: DrainTimedOut}");
                fixture.reconcile();
                assert_eq!(fixture.status().summary.as_ref().unwrap().done, "2/2");
            }
            // Removing the annotation does not request a retry.
            fixture.upgrade.metadata.annotations = None;
            assert_eq!(fixture.reconcile(), "");
        }
    }

    #[test]
    fn initial_retry_annotation_is_ignored() {
        let mut fixture = Fixture::new("image: i");
        fixture.retry("exported");
        assert_eq!(fixture.reconcile(), "create");
        fixture.report(FAILED, ONE_DONE_ONE_FAILED);
        assert_eq!(fixture.reconcile(), "");
    }

    #[test]
    fn included_nodes_are_remembered_until_started() {
        let mut fixture = Fixture::with_status(
            "image: i",
            FAILED,
            "b: {phase: Failed, reason: VerifyFailed}",
        );
        fixture.reconcile();
        fixture.retry("monday");
        fixture.reconcile();
        fixture.report(RUNNING, "a: {phase: Running}");
        fixture.reconcile();
        assert_eq!(
            fixture.status().node_statuses["b"].phase,
            NodePhase::Pending
        );
        fixture.edit("image: other");
        fixture.reconcile();
        fixture.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
        assert_eq!(fixture.reconcile(), "delete, create");
        assert_eq!(fixture.listed_nodes(), ["a b", ""]);
        // Node b no longer exists.
        fixture.report(COMPLETED, "a: {phase: Completed}");
        fixture.reconcile();
        assert_eq!(fixture.status().node_statuses.len(), 1);
    }
}

mod name_conflicts {
    use super::*;

    /// A NodeOp that another client has created must be neither edited nor deleted.
    #[test]
    fn name_conflict_fails_upgrade() {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.upgrade = upgrade("image: i");
        fixture.node_op.as_mut().unwrap().metadata.owner_references = None;
        fixture.node_op.as_mut().unwrap().metadata.labels = None;
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["NodeOpNameTaken", "Stalled"]);
        assert_eq!(
            fixture.status().node_statuses.len(),
            0,
            "they are not its nodes"
        );
        // Deleting the other NodeOp must not start the upgrade.
        fixture.node_op = None;
        assert_eq!(fixture.reconcile(), "");
        fixture.retry("now");
        assert_eq!(fixture.reconcile(), "create");
    }

    #[test]
    fn node_op_of_node_config_is_not_to_be_deleted() {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.upgrade = upgrade("image: i");
        let metadata = &mut fixture.node_op.as_mut().unwrap().metadata;
        let label = api_types::names::LABEL_NODECONFIG.to_owned();
        metadata.owner_references = None;
        metadata.labels = Some([(label, "to-v2".to_owned())].into());
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["NodeOpNameTaken", "Stalled"]);
        assert_eq!(
            fixture.status().message.as_deref().unwrap(),
            "Cannot create nodeop/to-v2, because nodeconfig/to-v2 needs that name. Delete this \
             object, and create it under another name."
        );
    }

    #[test]
    fn waits_for_node_op_of_previous_owner() {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.upgrade = upgrade("image: i");
        fixture.upgrade.metadata.uid = Some("uid-2".to_owned());
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["Pending", "Reconciling"]);
        assert_eq!(fixture.poll_delay(), Some(DELETION_POLL));
        fixture.node_op = None;
        assert_eq!(fixture.reconcile(), "create");
    }

    #[test]
    fn node_op_of_other_upgrade_fails_upgrade() {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.upgrade = upgrade("image: i");
        let owner = &mut fixture.node_op.as_mut().unwrap().owner_references_mut()[0];
        (owner.name, owner.uid) = ("other".to_owned(), "other".to_owned());
        fixture.reconcile();
        assert_eq!(fixture.state(), ["NodeOpNameTaken", "Stalled"]);
    }
}

mod go_operator {
    use super::*;

    /// There is often one object per version. Rerunning them all would reinstall the first version.
    #[test]
    fn finished_upgrade_stays_finished_until_edit() {
        for (phase, state) in [
            ("Completed", ["Completed", "Ready"]),
            ("Failed", ["Adopted", "Stalled"]),
        ] {
            let mut fixture = Fixture::new("image: i");
            let status = json!({"phase": phase, "nodeOpName": "to-v2", "observedGeneration": -1});
            fixture.upgrade.status = serde_json::from_value(status).unwrap();
            assert_eq!(fixture.reconcile(), "");
            assert_eq!(fixture.state(), state);
            assert_eq!(fixture.reconcile(), "");
            fixture.edit("image: other");
            assert_eq!(fixture.reconcile(), "create");
        }
    }

    #[test]
    fn finished_upgrade_survives_invalid_spec() {
        let mut fixture = Fixture::new("image: i");
        let rejected = json!({"type": "Progressing", "status": "False", "reason": "InvalidSpec",
            "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let status = json!({"phase": "Completed", "nodeOpName": "to-v2", "conditions": [rejected]});
        fixture.upgrade.status = serde_json::from_value(status).unwrap();
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state()[1], "Ready");
    }

    #[test]
    fn upgrade_of_no_system_fails_until_corrected() {
        for status in [
            json!(null),
            json!({"phase": "Running"}),
            json!({"phase": "Failed"}),
        ] {
            let mut fixture = Fixture::new("image: i\nupgradeActive: false");
            fixture.upgrade.status = serde_json::from_value(status).unwrap();
            for attempt in ["1", "2"] {
                assert_eq!(fixture.reconcile(), "");
                assert_eq!(fixture.state(), ["InvalidSpec", "Stalled"]);
                fixture.retry(attempt);
            }
            fixture.reconcile();
            fixture.edit("image: i");
            assert_eq!(fixture.reconcile(), "create");
        }
    }

    #[test]
    fn malformed_image_fails_until_corrected() {
        for image in ["'Quay.io/Kairos OS:v1'", "''", "https://quay.io/kairos/os"] {
            let mut fixture = Fixture::new(&format!("image: {image}"));
            assert_eq!(fixture.reconcile(), "");
            assert_eq!(fixture.state(), ["InvalidSpec", "Stalled"]);
            fixture.edit("image: i");
            assert_eq!(fixture.reconcile(), "create");
        }
    }

    #[test]
    fn corrected_spec_names_superseding_upgrade() {
        let mut fixture = Fixture::new("image: v1\nupgradeActive: false");
        fixture.reconcile();
        let mut later = intent::finished("image: v2", COMPLETED, "a: {phase: Completed}").upgrade;
        later.metadata.name = Some("z".to_owned());
        fixture.others = vec![later];
        fixture.edit("image: v1");
        assert_eq!(fixture.reconcile(), "");
        let message = fixture.upgrade.status.unwrap().message.unwrap();
        assert!(message.contains("/z has superseded"), "{message}");
    }

    #[test]
    fn completed_upgrade_of_no_system_fails_only_when_retried() {
        let mut fixture = Fixture::new("image: i\nupgradeActive: false");
        fixture.upgrade.status = serde_json::from_value(json!({"phase": "Completed"})).unwrap();
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["Completed", "Ready"]);
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["InvalidSpec", "Stalled"]);
    }

    /// The Go operator writes no conditions.
    #[test]
    fn phase_without_conditions_is_mirrored() {
        let mut fixture = Fixture::new("image: i");
        fixture.reconcile();
        let status = node_op_status("phase: Running\nnodeStatuses: {a: {phase: Running}}");
        fixture.node_op.as_mut().unwrap().status = Some(status);
        fixture.reconcile();
        assert_eq!(fixture.status().node_statuses.len(), 1);
    }
}
