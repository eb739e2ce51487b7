use api_types::names::{ANNOTATION_CORDONED_BY, ANNOTATION_DO_NOT_DISRUPT, LABEL_NODEOPUPGRADE};
use api_types::nodeop::NodeState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::*;
use crate::rollout::validate;
use crate::state::entry::new_entry;
use crate::testing::{at, cordon, node, node_op, plain};

/// What a choice depends on.
struct Case {
    node_op: NodeOp,
    nodes: BTreeMap<String, Arc<Node>>,
    entries: BTreeMap<String, NodeStatus>,
    closed: Option<Blocker>,
    busy_nodes: BTreeMap<String, String>,
}

impl Case {
    /// Returns a case with Ready nodes. The names of control-plane nodes begin with `s`. All nodes
    /// have passed their preflight.
    fn new(spec: &Value, names: &[&str]) -> Self {
        let nodes = names.iter().map(|name| {
            let labels = if name.starts_with('s') {
                json!({"node-role.kubernetes.io/control-plane": ""})
            } else {
                json!({"zone": name})
            };
            ((*name).to_owned(), node(name, &labels))
        });
        let mut case = Self {
            node_op: node_op(spec),
            nodes: nodes.collect(),
            entries: BTreeMap::new(),
            closed: None,
            busy_nodes: BTreeMap::new(),
        };
        for name in names {
            case.step(name, NodeStep::Waiting);
        }
        case
    }

    fn step(&mut self, name: &str, step: NodeStep) {
        self.entries
            .insert(name.to_owned(), new_entry(step, None, at(0)));
    }

    fn end(&mut self, name: &str, reason: Option<NodeReason>) {
        let phase = if reason.is_some() {
            NodePhase::Failed
        } else {
            NodePhase::Completed
        };
        let entry = NodeStatus {
            phase,
            reason,
            state: reason.map(|reason| match reason {
                NodeReason::NodeNotReady => NodeState::NotStarted,
                _ => NodeState::Changed,
            }),
            ..NodeStatus::default()
        };
        self.entries.insert(name.to_owned(), entry);
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        change(Arc::make_mut(self.nodes.get_mut(name).unwrap()));
    }

    fn annotate(&mut self, name: &str, key: &str, value: &str) {
        self.change(name, |node| {
            node.annotations_mut().insert(key.into(), value.into());
        });
    }

    fn cordon_by(&mut self, name: &str, owner: &str) {
        self.annotate(name, ANNOTATION_CORDONED_BY, owner);
        self.change(name, |node| {
            node.spec.get_or_insert_default().unschedulable = Some(true);
        });
    }

    fn choose(&self) -> Selection {
        self.choose_beside(None)
    }

    fn choose_beside(&self, own_node: Option<&str>) -> Selection {
        self.with_view(own_node, select)
    }

    fn due(&self) -> Vec<String> {
        let outlook = self.with_view(None, Outlook::new);
        outlook.due_nodes.into_iter().collect()
    }

    fn with_view<T>(&self, own_node: Option<&str>, read: fn(&View<'_>) -> T) -> T {
        read(&View {
            node_op: &self.node_op,
            selector: &validate::selector(&self.node_op.spec).unwrap(),
            nodes: &self.nodes,
            entries: &self.entries,
            busy_nodes: &self.busy_nodes,
            closed_gate: self.closed.as_ref(),
            now: at(0),
            own_node,
        })
    }

    /// Returns the nodes in the order in which they start, if each succeeds.
    fn order(&mut self, own_node: Option<&str>) -> Vec<String> {
        let mut order = Vec::new();
        loop {
            let started = self.choose_beside(own_node).start;
            if started.is_empty() {
                return order;
            }
            for name in started {
                self.end(&name, None);
                order.push(name);
            }
        }
    }
}

fn reason(choice: &Selection) -> String {
    choice
        .blocker
        .as_ref()
        .map_or_default(|found| found.reason.to_string())
}

#[test]
fn orders_control_plane_repairs_workers_own_node() {
    let mut case = Case::new(&cordon(), &["a", "b", "c", "s1", "s2"]);
    case.cordon_by("c", "shop/rollout@uid-0");
    assert_eq!(case.order(Some("a")), ["s1", "s2", "c", "b", "a"]);
}

mod guarded {
    use api_types::names::ANNOTATION_UNVERIFIED_COMMANDS;

    use super::*;

    fn case(names: &[&str]) -> Case {
        let spec = json!({"command": ["true"], "cordon": true, "rebootOnSuccess": true,
            "fallbackAfterSeconds": 300, "concurrency": 3, "stopOnFailure": false});
        Case::new(&spec, names)
    }

    #[test]
    fn one_worker_goes_first_and_alone() {
        let mut case = case(&["a", "b", "c", "s1", "s2"]);
        assert_eq!(case.due(), ["a"]);
        assert_eq!(case.choose().start, ["a"]);
        case.step("a", NodeStep::Soaking);
        assert_eq!(case.choose().start, [""; 0]);
        case.end("a", None);
        assert_eq!(case.choose().start, ["s1"]);
        case.end("s1", None);
        case.end("s2", None);
        assert_eq!(case.choose().start, ["b", "c"]);
    }

    #[test]
    fn skipped_or_failed_worker_does_not_count() {
        let mut case = case(&["a", "b", "c", "d", "s1"]);
        case.end("a", None);
        case.entries.get_mut("a").unwrap().reason = Some(NodeReason::Skipped);
        case.end("b", Some(NodeReason::VerifyFailed));
        assert_eq!(case.order(None), ["c", "s1", "d"]);
    }

    #[test]
    fn control_plane_waits_only_for_worker_that_will_start() {
        let mut case = case(&["a", "b", "s1"]);
        case.change("a", |node| node.status = None);
        case.annotate("b", ANNOTATION_DO_NOT_DISRUPT, "true");
        assert_eq!(case.choose().start, ["s1"]);
        case.busy_nodes.insert("a".into(), "shop/other".into());
        assert_eq!(case.choose().start, [""; 0]);
    }

    #[test]
    fn failed_and_unverified_nodes_precede_all() {
        let mut case = case(&["a", "b", "c", "s1", "s2"]);
        let marks = r#"[{"namespace":"shop","name":"rollout"}]"#;
        case.annotate("s2", ANNOTATION_UNVERIFIED_COMMANDS, marks);
        assert_eq!(case.choose().start, ["s2"]);
        case.cordon_by("c", "shop/rollout@uid-0");
        assert_eq!(case.order(None), ["s2", "c", "s1", "a", "b"]);
    }

    #[test]
    fn required_control_plane_still_goes_first() {
        let mut case = case(&["a", "s1"]);
        case.node_op.spec.advanced.require_control_plane = true;
        assert_eq!(case.order(None), ["s1", "a"]);
    }

    #[test]
    fn waiting_workers_leave_preflight_to_control_plane() {
        let workers: Vec<String> = (10..30).map(|number| format!("n{number}")).collect();
        let names: Vec<&str> = workers.iter().map(String::as_str).chain(["s1"]).collect();
        let mut case = case(&names);
        case.entries.remove("s1");
        assert_eq!(case.choose().preflight, [""; 0]);
        case.end("n10", None);
        assert_eq!(case.choose().preflight, ["s1"]);
    }
}

#[test]
fn selector_combines_with_named_nodes() {
    let mut spec = plain();
    spec["nodeSelector"] =
        json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a", "b"]}]});
    spec["includeNodes"] = json!(["d", "gone"]);
    spec["excludeNodes"] = json!(["b"]);
    let case = Case::new(&spec, &["a", "b", "c", "d"]);
    assert_eq!(case.choose().start, ["a", "d"]);
}

#[test]
fn nodes_created_after_start_are_excluded() {
    let mut case = Case::new(&plain(), &["a", "b"]);
    case.change("b", |node| {
        node.metadata.creation_timestamp = Some(Time(at(10)));
    });
    assert_eq!(case.choose().start, ["a", "b"]);
    case.node_op.status.get_or_insert_default().start_time = Some(Time(at(9)));
    assert_eq!(case.choose().start, ["a"]);
    // A script may create a node and the operation within one second.
    case.node_op.status.get_or_insert_default().start_time = Some(Time(at(10)));
    assert_eq!(case.choose().start, ["a", "b"]);
}

#[test]
fn concurrency_limits_nodes_and_serializes_control_plane() {
    for (spec, started) in [
        (plain(), &["s1", "s2", "a", "b"][..]),
        (json!({"command": ["true"], "concurrency": 1}), &["s1"]),
        (cordon(), &["s1"]),
        (
            json!({"command": ["true"], "cordon": true, "concurrency": 3}),
            &["s1"],
        ),
        (
            json!({"command": ["true"], "cordon": true, "concurrency": 3,
                "allowControlPlaneParallel": true}),
            &["s1", "s2"],
        ),
    ] {
        let case = Case::new(&spec, &["a", "b", "s1", "s2"]);
        assert_eq!(case.choose().start, started, "{spec}");
    }
    let mut case = Case::new(
        &json!({"command": ["true"], "cordon": true, "concurrency": 2}),
        &["a", "b", "c"],
    );
    assert_eq!(case.choose().start, ["a", "b"]);
    case.step("a", NodeStep::Soaking);
    assert_eq!(case.choose().start, ["b"]);
}

// The deleted node may have been a control-plane node.
#[test]
fn deleted_node_in_progress_holds_control_plane() {
    let mut case = Case::new(
        &json!({"command": ["true"], "cordon": true, "concurrency": 3}),
        &["s1", "s2"],
    );
    case.step("s1", NodeStep::Rebooting);
    case.nodes.remove("s1");
    assert_eq!(case.choose().start, [""; 0]);
}

#[test]
fn disruptive_operation_leaves_out_protected_node() {
    for (spec, started, protected) in [(plain(), &["a", "b"][..], 0), (cordon(), &["b"], 1)] {
        let mut case = Case::new(&spec, &["a", "b"]);
        case.annotate("a", ANNOTATION_DO_NOT_DISRUPT, "true");
        let choice = case.choose();
        assert_eq!(choice.start, started, "{spec}");
        assert_eq!(choice.protected.len(), protected, "{spec}");
    }
}

#[test]
fn unready_node_lets_next_one_start() {
    let mut case = Case::new(&cordon(), &["a", "b"]);
    case.change("a", |node| node.status = None);
    let choice = case.choose();
    assert_eq!(choice.start, ["b"]);
    assert_eq!(reason(&choice), Reason::NodeNotReady);
}

#[test]
fn non_linux_node_is_skipped() {
    let mut case = Case::new(&plain(), &["a", "b"]);
    case.change("a", |node| {
        let info = node.status.as_mut().unwrap().node_info.as_mut().unwrap();
        "windows".clone_into(&mut info.operating_system);
    });
    let choice = case.choose();
    let why = "The node runs windows, and the command needs Linux.".to_owned();
    assert_eq!(
        choice.results,
        [("a".to_owned(), StepOutcome::Skipped(why))]
    );
}

#[test]
fn failures_stop_operation_at_limit() {
    let limited = |max: Value| json!({"command": ["true"], "cordon": true, "maxFailures": max});
    let failed = Some(NodeReason::CommandFailed);
    let down = Some(NodeReason::NodeNotReady);
    let stops = json!({"command": ["true"], "stopOnFailure": true});
    let continues = json!({"command": ["true"], "cordon": true, "stopOnFailure": false});
    let drains = json!({"command": ["true"], "drainOptions": {"enabled": true}});
    let reboots = json!({"command": ["true"], "rebootOnSuccess": true});
    for (spec, ended, expected) in [
        (continues, &[("a", failed), ("b", failed)][..], None),
        (json!({"command": ["true"]}), &[("a", failed)], None),
        (cordon(), &[("a", failed)], Some(Stop::Failure)),
        (drains, &[("a", failed)], Some(Stop::Failure)),
        (reboots, &[("a", failed)], Some(Stop::Failure)),
        (stops.clone(), &[("a", failed)], Some(Stop::Failure)),
        (stops.clone(), &[("a", down)], None),
        (stops, &[("s1", down)], Some(Stop::Failure)),
        (limited(json!(1)), &[("a", failed)], None),
        (
            limited(json!(1)),
            &[("a", failed), ("b", failed)],
            Some(Stop::TooManyFailures),
        ),
        (limited(json!("50%")), &[("a", failed), ("b", failed)], None),
        (
            limited(json!("49%")),
            &[("a", failed), ("b", failed)],
            Some(Stop::TooManyFailures),
        ),
        (
            limited(json!("100%")),
            &[("s1", failed)],
            Some(Stop::TooManyFailures),
        ),
    ] {
        let mut case = Case::new(&spec, &["a", "b", "c", "d", "s1"]);
        case.end("s1", None);
        for (name, reason) in ended {
            case.end(name, *reason);
        }
        let choice = case.choose();
        assert_eq!(choice.stop, expected, "{spec} {ended:?}");
        assert_eq!(
            choice.start.is_empty(),
            expected.is_some(),
            "{spec} {ended:?}"
        );
    }
}

#[test]
fn control_plane_failure_stops_worker_reboots() {
    let reboot = json!({"command": ["true"], "rebootOnSuccess": true});
    let stop = Some(Stop::ControlPlane("s1".to_owned()));
    for (mut spec, expected) in [(reboot, stop), (cordon(), None)] {
        spec["stopOnFailure"] = json!(false);
        let mut case = Case::new(&spec, &["a", "s1"]);
        case.end("s1", Some(NodeReason::VerifyFailed));
        assert_eq!(case.choose().stop, expected, "{spec}");
    }
}

#[test]
fn protected_control_plane_stops_upgrade_of_workers() {
    let mut case = Case::new(
        &json!({"command": ["true"], "rebootOnSuccess": true}),
        &["a", "s1"],
    );
    case.annotate("s1", ANNOTATION_DO_NOT_DISRUPT, "true");
    assert_eq!(case.choose().start, ["a"]);
    case.node_op.spec.advanced.require_control_plane = true;
    assert_eq!(
        case.choose().stop,
        Some(Stop::ControlPlane("s1".to_owned()))
    );
}

#[test]
fn ten_preflights_run_ahead_unless_paused() {
    let names: Vec<String> = (10..30).map(|number| format!("n{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut case = Case::new(&cordon(), &names);
    case.entries.clear();
    let choice = case.choose();
    assert_eq!(choice.preflight, names[..10]);
    assert_eq!(choice.start, [""; 0]);
    case.step("n10", NodeStep::Waiting);
    case.step("n11", NodeStep::Preflight);
    let choice = case.choose();
    assert_eq!(choice.preflight.len(), 8);
    assert_eq!(choice.start, ["n10"]);
    for (closed, ahead) in [(Reason::WindowClosed, 8), (Reason::Paused, 0)] {
        case.closed = Some(Blocker::new(closed, "closed"));
        let choice = case.choose();
        assert_eq!(
            (choice.preflight.len(), choice.start.len()),
            (ahead, 0),
            "{closed}"
        );
        assert_eq!(reason(&choice), closed);
    }
}

#[test]
fn worker_preflights_wait_for_control_plane() {
    let mut case = Case::new(&cordon(), &["a", "s1", "s2"]);
    case.entries.clear();
    assert_eq!(case.choose().preflight, ["s1", "s2"]);
    case.end("s1", None);
    case.end("s2", None);
    assert_eq!(case.choose().preflight, ["a"]);
}

#[test]
fn unfinished_nodes_inherit_cordon_from_same_name() {
    let mut case = Case::new(&cordon(), &["a", "b", "c", "d", "e"]);
    case.cordon_by("a", "shop/rollout@uid-0");
    case.cordon_by("b", "shop/rollout@uid-0");
    case.end("b", Some(NodeReason::PreflightFailed));
    case.cordon_by("c", "shop/other@uid-0");
    case.cordon_by("d", "shop/rollout@uid-1");
    assert_eq!(case.choose().inherited_cordons, ["a"]);
}

#[test]
fn due_nodes_are_first_available_for_free_slots() {
    let spec = json!({"command": ["true"], "cordon": true, "concurrency": 3});
    let mut case = Case::new(&spec, &["a", "b", "c", "d", "e", "f", "g"]);
    case.end("a", None);
    case.step("b", NodeStep::Running);
    case.entries.get_mut("c").unwrap().reason = Some(NodeReason::NodeNotReady);
    case.entries.get_mut("d").unwrap().reason = Some(NodeReason::NodeClaimed);
    case.step("e", NodeStep::Preflight);
    assert_eq!(case.due(), ["e", "f"]);
    case.closed = Some(Blocker::new(Reason::WindowClosed, "closed"));
    assert_eq!(case.due(), [""; 0]);
}

#[test]
fn deferred_node_loses_slot_but_keeps_entry() {
    let case = Case::new(&plain(), &["a", "b"]);
    let mut choice = case.choose();
    choice.preflight.push("c".to_owned());
    choice.defer(|name| name == "a", Blocker::new(Reason::Paused, "paused"));
    assert_eq!(choice.pending, ["a"]);
    assert_eq!(choice.start, ["b"]);
    assert_eq!(choice.preflight, ["c"]);
    assert_eq!(reason(&choice), Reason::Paused);
    let kept = |choice: &Selection| ["a", "b", "gone"].map(|name| choice.keeps(&name.to_owned()));
    assert_eq!(kept(&choice), [true, true, false]);

    choice.defer_all(Blocker::new(Reason::PodRejected, "rejected"));
    assert_eq!(choice.pending, ["a", "b"]);
    assert!(choice.start.is_empty() && choice.preflight.is_empty());
    choice.stop = Some(Stop::Failure);
    assert_eq!(kept(&choice), [false; 3]);
}

#[test]
fn degraded_control_plane_always_stops_operation() {
    let name = || "s1".to_owned();
    for (reason, stop) in [
        (NodeReason::ControlPlaneNotReady, Stop::ControlPlane(name())),
        (
            NodeReason::ControlPlaneNodeLost,
            Stop::ControlPlaneNodeLost(name()),
        ),
    ] {
        let mut case = Case::new(&cordon(), &["s1", "s2"]);
        case.end("s1", Some(reason));
        assert_eq!(case.choose().stop, Some(stop));
    }
}

#[test]
fn worker_outage_after_start_counts_as_failure() {
    let spec = json!({"command": ["true"], "stopOnFailure": true});
    let mut case = Case::new(&spec, &["a", "b"]);
    case.end("a", Some(NodeReason::NodeNotReady));
    case.entries.get_mut("a").unwrap().state = Some(NodeState::Changed);
    assert_eq!(case.choose().stop, Some(Stop::Failure));
}

#[test]
fn plain_workers_await_control_plane_if_it_matters() {
    for spec in [
        json!({"command": ["true"], "stopOnFailure": true}),
        json!({"command": ["true"], "maxFailures": 1}),
    ] {
        assert_eq!(Case::new(&spec, &["a", "s1"]).choose().start, ["s1"]);
    }
    let mut case = Case::new(&plain(), &["a", "s1"]);
    case.node_op.spec.advanced.require_control_plane = true;
    assert_eq!(case.choose().start, ["s1"]);
}

#[test]
fn unready_node_gets_entry_unless_gate_is_closed() {
    let mut case = Case::new(&cordon(), &["a"]);
    case.change("a", |node| node.status = None);
    assert_eq!(case.choose().preflight, [""; 0]);
    case.entries.clear();
    assert_eq!(case.choose().preflight, ["a"]);
    case.closed = Some(Blocker::new(Reason::Paused, "paused"));
    assert_eq!(case.choose().preflight, [""; 0]);
}

#[test]
fn preflight_holds_order_for_five_minutes() {
    let mut case = Case::new(&cordon(), &["a", "b"]);
    case.entries.remove("a");
    assert_eq!(case.choose().start, [""; 0]);
    for (age, start) in [(299, &[][..]), (300, &["b"])] {
        let entry = new_entry(NodeStep::Preflight, None, at(-age));
        case.entries.insert("a".to_owned(), entry);
        assert_eq!(case.choose().start, start, "{age}");
    }
}

#[test]
fn automatic_rollback_continues_after_unchanged_node() {
    let spec = json!({"command": ["/node-agent", "rollback"], "rebootOnSuccess": true});
    for (label, state, continues) in [
        (LABEL_NODEOPUPGRADE, NodeState::Unchanged, true),
        (LABEL_NODEOPUPGRADE, NodeState::NotRebooted, false),
        ("by-hand", NodeState::Unchanged, false),
    ] {
        for first in ["a", "s"] {
            let mut case = Case::new(&spec, &[first, "b"]);
            case.node_op
                .labels_mut()
                .insert(label.into(), "kairos".into());
            case.end(first, Some(NodeReason::DrainTimedOut));
            case.entries.get_mut(first).unwrap().state = Some(state);
            assert_eq!(
                case.choose().start == ["b"],
                continues,
                "{label} {first} {state:?}"
            );
        }
    }
}
