use api_types::Purpose;
use api_types::nodeop::Concurrency;
use fake_apiserver::merge;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::*;
use crate::testing::{at, node_config, node_op_status};

const RUNNING: (&str, Reason) = (types::PROGRESSING, Reason::Running);
const COMPLETED: (&str, Reason) = (types::COMPLETE, Reason::Completed);
const STOPPED: (&str, Reason) = (types::FAILED, Reason::Stopped);
const REBOOTING: &str = "a: {phase: Running, step: Rebooting}";
const DONE: &str = "a: {phase: Completed}";
const FAILED: &str = "a: {phase: Failed, state: Unverified}";
const OTHER_SELECTOR: &str = "nodeSelector: {matchLabels: {pool: b}}";

/// A NodeConfig and its NodeOp. Tests change them as a user and the nodeop-controller would.
struct Fixture {
    config: NodeConfig,
    node_op: Option<NodeOp>,
    has_older_upgrade: bool,
    rejection: Option<&'static str>,
    second: i64,
    created: usize,
}

impl Fixture {
    fn new(spec: &str) -> Self {
        Self {
            config: node_config(spec),
            node_op: None,
            has_older_upgrade: false,
            rejection: None,
            second: 0,
            created: 0,
        }
    }

    fn with_status(state: (&str, Reason), nodes: &str) -> Self {
        let mut fixture = Self::new("cloudConfig: first\nconcurrency: 5");
        assert_eq!(fixture.reconcile(), "create");
        fixture.report(state, nodes);
        fixture.reconcile();
        fixture
    }

    fn plan(&self) -> Plan {
        decide(&Observed {
            config: &self.config,
            node_op: self.node_op.as_ref(),
            has_older_upgrade: self.has_older_upgrade,
            rejection: self.rejection,
            now: at(self.second),
        })
    }

    /// Carries out one plan. Returns the request, or `None` once nothing is left to do. A deleted
    /// NodeOp stays until [`Self::release`].
    fn step(&mut self) -> Option<&'static str> {
        self.second += 1;
        match self.plan() {
            Plan::Act(Action::Create(mut node_op)) => {
                self.created += 1;
                node_op.metadata.uid = Some(format!("node-op-{}", self.created));
                node_op.metadata.generation = Some(1);
                node_op.metadata.creation_timestamp = Some(Time(at(self.second)));
                assert!(self.node_op.replace(*node_op).is_none());
                Some("create")
            }
            Plan::Act(Action::Patch { patch, .. }) => {
                let mut node_op = json!(self.node_op);
                merge(&mut node_op, &patch);
                self.node_op = serde_json::from_value(node_op).unwrap();
                Some("patch")
            }
            Plan::Act(Action::Delete { uid, .. }) => {
                let metadata = &mut self.node_op.as_mut().unwrap().metadata;
                assert_eq!(metadata.uid, Some(uid));
                metadata.deletion_timestamp = Some(Time(at(self.second)));
                Some("delete")
            }
            Plan::UpdateStatus(status, then) => {
                let status = serde_json::from_value(json!(status)).unwrap();
                let is_new = self.config.status != status;
                assert!(is_new || then != Then::DecideAgain, "it is stuck");
                self.config.status = status;
                is_new.then_some("")
            }
        }
    }

    fn reconcile(&mut self) -> String {
        let mut requests: Vec<_> = std::iter::from_fn(|| self.step()).take(12).collect();
        assert!(requests.len() < 12, "it does not settle: {requests:?}");
        requests.retain(|request| !request.is_empty());
        requests.join(", ")
    }

    /// Lets a deleted NodeOp disappear.
    fn release(&mut self) {
        self.node_op
            .take_if(|node_op| node_op.metadata.deletion_timestamp.is_some());
    }

    fn edit(&mut self, change: &str) {
        let mut spec = json!(self.config.spec);
        merge(&mut spec, &serde_saphyr::from_str::<Value>(change).unwrap());
        self.config.spec = serde_json::from_value(spec).unwrap();
        *self.config.metadata.generation.as_mut().unwrap() += 1;
    }

    fn retry(&mut self, value: &str) {
        let annotations = self.config.annotations_mut();
        annotations.insert(ANNOTATION_RETRY_NODES.to_owned(), value.to_owned());
    }

    fn report(&mut self, (holds, reason): (&str, Reason), nodes: &str) {
        let mut status = node_op_status(&format!(
            "contentHash: 0a1b\nobservedGeneration: 1\nmessage: Done.\nnodeStatuses: {{{nodes}}}"
        ));
        let known = &mut status.conditions;
        set_conditions(known, Some(1), Some(holds), reason, "m", at(self.second));
        add_kstatus(known);
        status.phase = Some(match holds {
            types::COMPLETE => Phase::Completed,
            types::FAILED => Phase::Failed,
            _ => Phase::Running,
        });
        status.completion_time = has_finished(&status.conditions).then(|| Time(at(self.second)));
        self.node_op.as_mut().unwrap().status = Some(status);
    }

    fn status(&self) -> &NodeConfigStatus {
        self.config.status.as_ref().unwrap()
    }

    fn spec(&self) -> &api_types::NodeOpSpec {
        &self.node_op.as_ref().unwrap().spec
    }

    /// Returns the condition that Flux reads, and its reason.
    fn state(&self) -> [&str; 2] {
        let status = self.status();
        assert_eq!(status.observed_generation, self.config.metadata.generation);
        let found = [types::READY, types::RECONCILING, types::STALLED]
            .into_iter()
            .filter_map(|name| conditions::find(&status.conditions, name))
            .find(|condition| condition.status == "True")
            .unwrap();
        [&found.type_, &found.reason]
    }

    /// Returns `true` if the nodeop-controller may start further nodes.
    fn starts_nodes(&self) -> bool {
        config_generation(self.node_op.as_ref().unwrap()) == self.config.metadata.generation
    }
}

#[test]
fn smallest_manifest_gets_guarded_node_op() {
    let mut fixture = Fixture::new("cloudConfig: first");
    assert_eq!(fixture.reconcile(), "create");
    assert_eq!(fixture.state(), ["Reconciling", "Pending"]);
    let node_op = fixture.node_op.as_ref().unwrap();
    assert_eq!(node_op.purpose(), Purpose::NodeConfig);
    assert_eq!(node_op.drain_options().delete_empty_dir_data, None);
    assert_eq!(config_name(node_op), Some("tuning"));
    let spec = &node_op.spec;
    assert_eq!(spec.fallback_after_seconds, Some(600));
    assert!(spec.drains() && spec.reboot_on_success && spec.stops_on_failure());
    assert!(spec.rollout.include_new_nodes && fixture.starts_nodes());
    assert_eq!(spec.slots(10), 1);

    fixture.report(COMPLETED, DONE);
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Ready", "Completed"]);
    assert_eq!(fixture.status().content_hash.as_deref(), Some("0a1b"));
}

/// An update of the operator must not take a stored request for a new one.
#[test]
fn hashes_of_request_never_change() {
    let hashes = |spec| {
        let config = node_config(spec);
        let request = request(&config, config.spec.source().unwrap(), None);
        format!("{} {}", request.source, request.fixed_fields)
    };
    assert_eq!(hashes("cloudConfig: first"), "d1c71ee448 3f3947e7f7");
    let secret = "cloudConfigRef: {name: a}\nnodeSelector: {matchLabels: {pool: b}}";
    assert_eq!(hashes(secret), "393e119b0e 007e1a4b30");
}

#[test]
fn new_content_or_retry_replaces_node_op_once_it_is_gone() {
    let changes: [fn(&mut Fixture); 4] = [
        |fixture| fixture.edit("cloudConfig: second"),
        |fixture| fixture.edit("cloudConfig: ''"),
        |fixture| fixture.edit("cloudConfig: null\ncloudConfigRef: {name: first}"),
        |fixture| fixture.retry("1"),
    ];
    for change in changes {
        for (state, nodes) in [(RUNNING, REBOOTING), (COMPLETED, DONE), (STOPPED, FAILED)] {
            let mut fixture = Fixture::with_status(state, nodes);
            change(&mut fixture);
            assert_eq!(fixture.reconcile(), "delete", "{nodes}");
            assert_eq!(fixture.state(), ["Reconciling", "Replaced"]);
            assert_eq!(fixture.status().node_op_name, None);
            fixture.release();
            assert_eq!(fixture.reconcile(), "create");
            assert_eq!(fixture.status().content_hash, None);
            assert_eq!(fixture.spec().concurrency, Some(Concurrency::nodes(5)));
        }
    }
}

#[test]
fn pacing_is_patched_and_restarts_nothing() {
    let pacing = "paused: true\nminReadySeconds: 9\nmaxFailures: 2\nworkloadTimeoutSeconds: 7\n\
        drainOptions: {force: true}\nmaintenanceWindows: [{schedule: '0 1 * * *', duration: 1h}]\n\
        healthChecks: [{apiVersion: v1, kind: Node, expression: 'true'}]";
    for (state, nodes) in [(RUNNING, REBOOTING), (COMPLETED, DONE), (STOPPED, FAILED)] {
        let mut fixture = Fixture::with_status(state, nodes);
        let before = fixture.state().join(" ");
        fixture.edit(pacing);
        assert!(!fixture.starts_nodes());
        assert_eq!(fixture.reconcile(), "patch");
        assert!(fixture.starts_nodes());
        assert_eq!(fixture.state().join(" "), before);
        let (wanted, found) = (json!(fixture.config.spec), json!(fixture.spec()));
        let edited: Value = serde_saphyr::from_str(pacing).unwrap();
        for field in edited.as_object().unwrap().keys() {
            assert_eq!(found[field], wanted[field], "{field}");
        }
    }
}

#[test]
fn selector_waits_for_changed_nodes_and_keeps_hash() {
    for edit in [OTHER_SELECTOR, "fallbackAfterSeconds: 900"] {
        let mut fixture = Fixture::with_status(RUNNING, REBOOTING);
        fixture.edit(edit);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["Reconciling", "Replaced"]);
        fixture.edit("paused: true");
        assert_eq!(fixture.reconcile(), "patch");
        assert!(fixture.spec().paused && !fixture.starts_nodes());
        fixture.report((types::PROGRESSING, Reason::AwaitingWorkloads), DONE);
        assert_eq!(fixture.reconcile(), "");
        // A drain may be blocked for an hour, and has changed nothing.
        fixture.report(RUNNING, "b: {phase: Running, step: Draining}");
        assert_eq!(fixture.reconcile(), "delete");
        fixture.release();
        assert_eq!(fixture.reconcile(), "create");
        assert_eq!(fixture.status().content_hash.as_deref(), Some("0a1b"));
        let wanted = &fixture.config.spec;
        assert_eq!(fixture.spec().node_selector, wanted.node_selector);
        let fallback = fixture.spec().fallback_after_seconds;
        assert_eq!(fallback, Some(wanted.fallback_after_seconds));
    }
}

#[test]
fn selector_fails_wait_for_cluster() {
    let mut fixture = Fixture::with_status(("", Reason::ClusterDegraded), DONE);
    fixture.edit(OTHER_SELECTOR);
    assert_eq!(fixture.reconcile(), "patch");
    fixture.report((types::FAILED, Reason::ClusterDegraded), DONE);
    assert!(!fixture.reconcile().contains("delete"));
    assert_eq!(fixture.state(), ["Stalled", "ClusterDegraded"]);
}

#[test]
fn reverted_selector_continues_with_same_node_op() {
    let mut fixture = Fixture::with_status(RUNNING, REBOOTING);
    fixture.edit(OTHER_SELECTOR);
    fixture.reconcile();
    fixture.edit("nodeSelector: null");
    assert_eq!(fixture.reconcile(), "patch");
    assert!(fixture.starts_nodes());
    assert_eq!(fixture.state(), ["Reconciling", "Running"]);
}

#[test]
fn after_failure_selector_waits_for_retry() {
    // With maxFailures, the NodeOp is still running.
    for state in [STOPPED, RUNNING] {
        let mut fixture = Fixture::with_status(RUNNING, REBOOTING);
        fixture.edit(OTHER_SELECTOR);
        fixture.reconcile();
        fixture.report(state, FAILED);
        assert!(!fixture.reconcile().contains("delete"));
        assert_eq!(fixture.state(), ["Stalled", "Stopped"]);
        assert!(!fixture.starts_nodes());
        assert!(fixture.status().message.as_ref().unwrap().contains(RETRY));
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "delete");
    }
}

#[test]
fn finished_rollout_names_its_pause() {
    for (state, nodes) in [(STOPPED, FAILED), (COMPLETED, DONE)] {
        let mut fixture = Fixture::with_status(state, nodes);
        for paused in [true, false] {
            fixture.edit(&format!("paused: {paused}"));
            fixture.reconcile();
            let message = fixture.status().message.as_ref().unwrap();
            assert_eq!(message.contains("spec.paused"), paused, "{message}");
        }
    }
}

#[test]
fn same_request_in_other_words_is_no_retry() {
    let mut fixture = Fixture::new("cloudConfigRef: {name: a}");
    fixture.retry("1");
    fixture.reconcile();
    fixture.report(STOPPED, FAILED);
    fixture.config.annotations_mut().clear();
    assert_eq!(fixture.reconcile(), "");
    fixture.retry("1");
    fixture.edit("cloudConfigRef: {key: cloud-config.yaml}");
    assert_eq!(fixture.reconcile(), "patch");
    assert_eq!(fixture.state(), ["Stalled", "Stopped"]);
}

#[test]
fn new_nodes_go_one_at_a_time() {
    let mut fixture = Fixture::with_status(COMPLETED, DONE);
    assert_eq!(fixture.spec().slots(10), 1);
    fixture.report(RUNNING, REBOOTING);
    let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    status.scope.get_or_insert_default().resumed = true;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Reconciling", "Running"]);
}

/// An edit may arrive between any two requests, also one that reverts the previous edit.
#[test]
fn last_edit_wins_at_every_step_of_replacement() {
    for first in ["cloudConfig: second", OTHER_SELECTOR] {
        for last in [
            "cloudConfig: third",
            "cloudConfig: first\nnodeSelector: null",
        ] {
            for steps in 0..7 {
                let mut fixture = Fixture::with_status(COMPLETED, DONE);
                fixture.edit(first);
                for _ in 0..steps {
                    fixture.release();
                    fixture.step();
                }
                fixture.edit(last);
                fixture.reconcile();
                fixture.release();
                fixture.reconcile();
                let config = &fixture.config;
                let wanted = node_op::node_op(config, config.spec.source().unwrap()).spec;
                let found = fixture.spec();
                let case = format!("{first}, {steps} steps, {last}");
                assert_eq!(found.inputs, wanted.inputs, "{case}");
                assert_eq!(found.node_selector, wanted.node_selector, "{case}");
                assert!(fixture.starts_nodes(), "{case}");
                assert_ne!(fixture.state()[0], "Stalled", "{case}");
                let is_pinned = fixture.status().content_hash.is_some();
                assert!(!is_pinned || last.contains("first"), "{case}");
            }
        }
    }
}

#[test]
fn late_creation_with_old_content_is_replaced() {
    let mut fixture = Fixture::new("cloudConfig: first");
    while fixture.step() != Some("create") {}
    let late = fixture.node_op.take();
    fixture.edit("cloudConfig: second");
    fixture.step();
    fixture.node_op = late;
    assert!(!fixture.starts_nodes());
    assert_eq!(fixture.reconcile(), "delete");
}

#[test]
fn deleted_node_op_returns_only_with_retry() {
    let mut fixture = Fixture::with_status(STOPPED, FAILED);
    fixture.node_op = None;
    fixture.edit(OTHER_SELECTOR);
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Stalled", "NodeOpDeleted"]);
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "create");
}

#[test]
fn only_node_op_with_label_is_deleted_for_its_name() {
    for (has_label, requests) in [(false, ""), (true, "delete")] {
        let mut fixture = Fixture::with_status(COMPLETED, DONE);
        fixture.config.status = None;
        let metadata = &mut fixture.node_op.as_mut().unwrap().metadata;
        metadata.owner_references = None;
        metadata.labels.take_if(|_| !has_label);
        assert_eq!(fixture.reconcile(), requests);
        assert_eq!(fixture.state()[1] == "NodeOpNameTaken", !has_label);
        fixture.node_op = None;
        assert_eq!(fixture.reconcile(), "create");
    }
}

#[test]
fn older_upgrade_keeps_name_without_node_op() {
    let mut fixture = Fixture::new("cloudConfig: first");
    fixture.has_older_upgrade = true;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state()[1], "NodeOpNameTaken");
    let message = fixture.config.status.clone().unwrap().message.unwrap();
    assert!(message.ends_with("under another name."), "{message}");
    fixture.has_older_upgrade = false;
    assert_eq!(fixture.reconcile(), "create");
}

#[test]
fn deletion_creates_nothing() {
    for (finalizer, requests) in [("example.com/hold", "delete"), ("orphan", "")] {
        let mut fixture = Fixture::with_status(COMPLETED, DONE);
        fixture.config.metadata.deletion_timestamp = Some(Time(at(0)));
        fixture.config.finalizers_mut().push(finalizer.to_owned());
        assert_eq!(fixture.reconcile(), requests);
        fixture.release();
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state()[1], "Deleting");
    }
}

#[test]
fn problems_before_first_node_reach_status() {
    let mut fixture = Fixture::new("paused: false");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Stalled", "InvalidSpec"]);
    fixture.edit("cloudConfig: first");
    fixture.rejection = Some("denied");
    fixture.reconcile();
    let message = fixture.status().message.as_deref();
    assert_eq!(message, Some("Cannot create nodeop/tuning: denied"));
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), "create");
    fixture.second += 60;
    fixture.reconcile();
    assert_eq!(fixture.state()[1], "NodeOpControllerMissing");
}
