use api_types::names::{ANNOTATION_REPLACED, LABEL_NODEOPUPGRADE, VALUE_TRUE};
use api_types::nodeop::NodeStep;
use kube::ResourceExt as _;
use operator_runtime::report::Report;
use serde_json::json;

use super::*;
use crate::rollout::audit;
use crate::state::entry::new_entry;
use crate::testing::{at, node_op};

fn at_work(step: NodeStep, reason: Option<NodeReason>, message: &str) -> NodeStatus {
    NodeStatus {
        reason,
        message: Some(message.to_owned()).filter(|text| !text.is_empty()),
        ..new_entry(step, Some("uid".to_owned()), at(0))
    }
}

fn running() -> NodeStatus {
    at_work(NodeStep::Running, None, "")
}

fn ended(phase: NodePhase, reason: Option<NodeReason>, message: &str) -> NodeStatus {
    NodeStatus {
        phase,
        step: None,
        ..at_work(NodeStep::Running, reason, message)
    }
}

fn done() -> NodeStatus {
    ended(NodePhase::Completed, None, "")
}

fn skipped() -> NodeStatus {
    let reason = Some(NodeReason::Skipped);
    ended(NodePhase::Completed, reason, "Skipped: up to date")
}

fn failed(message: &str) -> NodeStatus {
    ended(NodePhase::Failed, Some(NodeReason::CommandFailed), message)
}

fn strings(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn left(names: &[&str]) -> Selection {
    Selection {
        pending: strings(names),
        ..Selection::default()
    }
}

fn protected(names: &[&str]) -> Selection {
    Selection {
        protected: strings(names),
        ..Selection::default()
    }
}

fn next_status(
    node_op: &NodeOp,
    entries: &[(&str, NodeStatus)],
    choice: &Selection,
) -> NodeOpStatus {
    next(
        node_op,
        entries
            .iter()
            .cloned()
            .map(|(name, entry)| (name.to_owned(), entry))
            .collect(),
        choice,
        RolloutStatus::default(),
        at(9),
    )
}

fn status(entries: &[(&str, NodeStatus)], choice: &Selection) -> NodeOpStatus {
    let node_op = node_op(&json!({"command": ["true"], "cordon": true}));
    next_status(&node_op, entries, choice)
}

/// Returns phase, reason and message.
fn said(status: &NodeOpStatus) -> String {
    let phase = status.phase.unwrap();
    let progressing = conditions::find(&status.conditions, types::PROGRESSING).unwrap();
    let message = status.message.as_deref().unwrap();
    format!("{phase:?}, {}: {message}", progressing.reason)
}

#[test]
fn each_selected_node_is_counted_once() {
    let choice = Selection {
        protected: strings(&["p"]),
        ..left(&["waits", "new"])
    };
    let waits = at_work(NodeStep::Waiting, None, "");
    let entries = [
        ("done", done()),
        ("skipped", skipped()),
        ("failed", failed("broken")),
        ("runs", running()),
        ("waits", waits),
    ];
    let status = status(&entries, &choice);
    let counts = json!({"total": 7, "pending": 3, "running": 1, "completed": 2, "failed": 1,
        "skipped": 1,
        "done": "2/7"});
    assert_eq!(json!(status.summary), counts);
    assert_eq!(status.current.as_deref(), Some("runs (Running)"));
    let text = "Running, Running: 2 of 7 nodes completed (1 skipped), 1 running, 1 failed.";
    assert_eq!(said(&status), text);
}

#[test]
fn conditions_show_whether_operation_continues() {
    let holds = |status: &NodeOpStatus| {
        status
            .conditions
            .iter()
            .filter(|known| known.status == "True")
            .map(|known| known.type_.clone())
            .collect::<Vec<_>>()
    };
    let none = Selection::default();
    let running = status(&[("a", running())], &none);
    assert_eq!(holds(&running), ["Progressing", "Reconciling"]);
    assert_eq!(holds(&status(&[], &none)), ["Reconciling"]);
    assert_eq!(
        holds(&status(&[("a", done())], &none)),
        ["Complete", "Ready"]
    );
    assert_eq!(
        holds(&status(&[("a", failed("x"))], &none)),
        ["Failed", "Stalled"]
    );
    let mut blocked = running.clone();
    block(
        &mut blocked,
        Some(2),
        Blocker::new(Reason::InvalidSpec, "wrong"),
        at(10),
    );
    assert_eq!(holds(&blocked), ["Stalled"]);
    assert_eq!(said(&blocked), "Running, InvalidSpec: wrong.");
    assert_eq!(blocked.node_statuses, running.node_statuses);
}

#[test]
fn completes_when_all_nodes_are_done() {
    let none = Selection::default();
    let two = status(&[("a", done()), ("b", done())], &none);
    assert_eq!(said(&two), "Completed, Completed: All 2 nodes completed.");
    assert_eq!(two.completion_time, Some(Time(at(9))));
    assert_eq!(
        said(&status(&[("a", skipped())], &none)),
        "Completed, Completed: 1 node completed (1 skipped). a: Skipped: up to date"
    );
    assert_eq!(
        said(&status(&[("a", done())], &protected(&["b"]))),
        "Completed, Completed: 1 of 2 nodes completed. Not started because of the annotation \
         operator.kairos.io/do-not-disrupt: b."
    );
}

#[test]
fn failure_message_has_cause_remainder_and_retry() {
    let server = Some(Stop::ControlPlane("s".to_owned()));
    let old = ", because control-plane node s was not changed, and no kubelet may be newer than \
               its API server";
    let again = "To retry, run `kubectl kairos retry rollout -n shop`.";
    for (stop, reason, why) in [
        (Some(Stop::Failure), "Stopped", " (stopOnFailure)"),
        (Some(Stop::TooManyFailures), "Stopped", " (maxFailures)"),
        (server, "Stopped", old),
    ] {
        let mut choice = left(&["b"]);
        choice.stop = stop;
        let found = said(&status(&[("a", failed("broken"))], &choice));
        let nodes = "1 of 2 nodes failed, and 1 node was not started";
        assert_eq!(
            found,
            format!("Failed, {reason}: {nodes}{why}. a: broken. {again}")
        );
    }
}

#[test]
fn replaced_operation_fails_unless_all_nodes_completed() {
    let mut node_op = node_op(&json!({"command": ["true"]}));
    let annotations = node_op.annotations_mut();
    annotations.insert(ANNOTATION_REPLACED.to_owned(), VALUE_TRUE.to_owned());
    for (entries, names, beginning) in [
        (vec![], &[][..], "Failed, Replaced: "),
        (vec![], &["a"], "Failed, Replaced: "),
        (vec![("a", done())], &["b"], "Failed, Replaced: "),
        (vec![("a", done())], &[], "Completed, Completed: "),
    ] {
        let choice = Selection {
            stop: Some(Stop::Replaced),
            ..left(names)
        };
        let message = said(&next_status(&node_op, &entries, &choice));
        assert!(message.starts_with(beginning), "{message}");
        assert!(!message.contains("retry"), "{message}");
    }
}

#[test]
fn empty_operation_waits_unless_named_or_started() {
    let none = Selection::default();
    let waits = said(&status(&[], &none));
    assert!(waits.starts_with("Pending, NoMatchingNodes: "), "{waits}");
    let waits = said(&status(&[], &protected(&["a"])));
    assert!(waits.starts_with("Pending, Protected: "), "{waits}");
    let named = node_op(&json!({"command": ["true"], "excludeNodes": ["a"]}));
    let mut started_at = node_op(&json!({"command": ["true"]}));
    started_at.status.get_or_insert_default().start_time = Some(Time(at(0)));
    for node_op in [named, started_at] {
        let done = said(&next_status(&node_op, &[], &none));
        assert_eq!(done, "Completed, Completed: No node was left to run on.");
    }
}

#[test]
fn blocker_is_shown_only_when_idle() {
    let choice = Selection {
        blocker: Some(Blocker::new(Reason::WindowClosed, "closed")),
        ..left(&["a", "b"])
    };
    let waits = at_work(NodeStep::Waiting, None, "");
    let idle = said(&status(&[("a", waits.clone())], &choice));
    assert_eq!(idle, "Running, WindowClosed: closed.");
    let busy = said(&status(&[("a", waits), ("c", running())], &choice));
    assert_eq!(
        busy,
        "Running, Running: 0 of 3 nodes completed, 1 running, 0 failed."
    );
}

#[test]
fn message_shows_wait_if_all_nodes_wait() {
    let blocked = at_work(NodeStep::Draining, Some(NodeReason::DrainBlocked), "1 Pod.");
    let message = |entries: &[_]| status(entries, &Selection::default()).message.unwrap();
    let one = message(&[("a", blocked.clone())]);
    assert_eq!(one, "0 of 1 node completed. a: 1 Pod.");
    let two = message(&[("a", blocked.clone()), ("b", blocked.clone())]);
    assert_eq!(two, "0 of 2 nodes completed. a: 1 Pod. 1 more node waits.");
    let other = message(&[("a", blocked), ("b", running())]);
    assert_eq!(other, "0 of 2 nodes completed, 2 running, 0 failed.");
}

#[test]
fn start_time_is_recorded_once_at_first_node() {
    let mut node_op = node_op(&json!({"command": ["true"]}));
    let skipped = NodeStatus {
        internal: InternalStatus {
            node_uid: None,
            ..skipped().internal
        },
        ..skipped()
    };
    let choice = left(&["b"]);
    assert_eq!(
        next_status(&node_op, &[("a", skipped)], &choice).start_time,
        None
    );
    let mut started_at = next_status(&node_op, &[("a", running())], &choice);
    assert_eq!(started_at.start_time, Some(Time(at(9))));
    started_at.start_time = Some(Time(at(1)));
    node_op.status = Some(started_at.clone());
    assert_eq!(
        started_at,
        next_status(&node_op, &[("a", running())], &choice)
    );
}

#[test]
fn large_status_fits_and_keeps_results() {
    let names: Vec<String> = (0..5000).map(|number| format!("node-{number}")).collect();
    let failed = failed(&"x".repeat(1000));
    let all: Vec<_> = names
        .iter()
        .map(|name| (name.as_str(), failed.clone()))
        .collect();
    let status = status(&all, &Selection::default());
    assert!(compaction::size(&status.node_statuses) < compaction::FULL_BYTES);
    let entry = &status.node_statuses["node-4999"];
    assert_eq!((entry.phase, entry.reason), (failed.phase, failed.reason));
    assert!(
        status
            .conditions
            .iter()
            .map(|known| known.message.len())
            .all(|bytes| bytes <= MAX_CONDITION_BYTES)
    );
}

/// Returns reason and text of each Event, warnings with a `!`.
fn events(before: &NodeOpStatus, after: &NodeOpStatus) -> Vec<String> {
    let text = |report: Report| {
        let prefix = if report.warning { "!" } else { "" };
        format!("{prefix}{}: {}", report.reason, report.note)
    };
    let spec = node_op(&json!({"command": ["true"], "cordon": true})).spec;
    let events = audit::events(&spec, before, after);
    events.into_iter().map(text).collect()
}

#[test]
fn each_result_and_new_cause_is_one_event() {
    let one = |entry| status(&[("a", entry)], &Selection::default());
    let blocked = |pod| {
        one(at_work(
            NodeStep::Draining,
            Some(NodeReason::DrainBlocked),
            pod,
        ))
    };
    let first = blocked("web");
    let second = blocked("db");
    assert_eq!(
        events(&NodeOpStatus::default(), &first),
        [
            "NodeDraining: a entered the step Draining",
            "!DrainBlocked: a: web",
            "Running: 0 of 1 node completed. a: web"
        ]
    );
    assert_eq!(events(&first, &first), [""; 0]);
    assert_eq!(events(&first, &second), ["!DrainBlocked: a: db"]);
    let found = events(&second, &one(failed("too long")));
    assert_eq!(found[0], "!NodeFailed: a failed: too long");
    assert!(found[1].starts_with("!OperationFailed: 1 of 1 node failed"));
    let done = one(done());
    let found = events(&second, &done);
    assert_eq!(
        found,
        ["NodeCompleted: a completed", "Completed: 1 node completed."]
    );
    assert_eq!(events(&done, &done), [""; 0]);
}

#[test]
fn plain_command_publishes_only_failures_and_phases() {
    let spec = node_op(&json!({"command": ["true"]})).spec;
    let entries = [("a", done()), ("b", running()), ("c", failed("broken"))];
    let after = status(&entries, &Selection::default());
    let events = audit::events(&spec, &NodeOpStatus::default(), &after);
    let reasons: Vec<&str> = events.iter().map(|event| &*event.reason).collect();
    assert_eq!(reasons, ["NodeFailed", "Running"]);
}

#[test]
fn compacted_status_is_stable() {
    let mut node_op = node_op(&json!({"command": ["true"]}));
    let running = at_work(NodeStep::Running, None, &"x".repeat(1000));
    let names = (0..600).map(|number| format!("node-{number}"));
    let entries: BTreeMap<_, _> = names.map(|name| (name, running.clone())).collect();
    let selection = Selection::default();
    let first = next(
        &node_op,
        entries.clone(),
        &selection,
        RolloutStatus::default(),
        at(0),
    );
    node_op.status = Some(first.clone());
    let second = next(
        &node_op,
        entries,
        &selection,
        RolloutStatus::default(),
        at(9),
    );
    assert_eq!(first, second);
}

#[test]
fn conditions_keep_end_of_long_message() {
    let cause = format!("{}: not found", "x".repeat(2000));
    let status = status(&[("a", failed(&cause))], &Selection::default());
    assert_eq!(status.conditions.len(), 5);
    for condition in &status.conditions {
        assert!(condition.message.len() <= MAX_CONDITION_BYTES);
        assert!(condition.message.contains(": not found"), "{condition:?}");
    }
    assert!(status.message.unwrap().contains(&cause));
}

#[test]
fn common_version_needs_all_nodes_up_to_date() {
    let skipped = |report| serde_json::json!({"reason": "Skipped", "report": report});
    for (first, second, expected) in [
        ("UpToDate v2", "UpToDate v2", Some("v2")),
        ("UpToDate v2", "NewerVersion v3", None),
        ("NewerVersion v3", "NewerVersion v3", None),
    ] {
        let entries = serde_json::json!({"a": skipped(first), "b": skipped(second)});
        assert_eq!(common_version(&crate::testing::parse(&entries)), expected);
    }
}

#[test]
fn refreshed_message_ignores_relabeled_nodes() {
    let mut node_op = node_op(&json!({"command": ["true"]}));
    node_op
        .labels_mut()
        .insert(LABEL_NODEOPUPGRADE.to_owned(), "up".to_owned());
    let stopped = |pending: &[&str]| Selection {
        stop: Some(Stop::Failure),
        ..left(pending)
    };
    let entries = [("a".to_owned(), failed("No network."))].into();
    let before = next(
        &node_op,
        entries,
        &stopped(&["b"]),
        RolloutStatus::default(),
        at(0),
    );
    for pending in [&["b", "c", "d"][..], &[]] {
        let mut after = before.clone();
        refresh_message(&node_op, &mut after, stopped(pending));
        assert_eq!(after, before);
    }
}
