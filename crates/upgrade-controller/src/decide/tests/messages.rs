//! A snapshot of the messages that the upgrade-controller writes for each wait and failure. `m`
//! stands for the message of the NodeOp.

use std::fmt::Write as _;

use super::*;

const SPEC: &str = "image: i";
const BOTH: &str = "image: 'i:2'\nupgradeRecovery: true";

/// The description of a situation, and a function that sets it up.
type Situation = (&'static str, fn() -> Fixture);

fn after(mut fixture: Fixture, change: impl FnOnce(&mut Fixture)) -> Fixture {
    fixture.reconcile();
    change(&mut fixture);
    fixture
}

fn running() -> Fixture {
    Fixture::with_status(SPEC, RUNNING, "a: {phase: Running}")
}

fn down() -> Fixture {
    let node = "a: {phase: Failed, reason: RebootTimedOut, state: Down, message: m}";
    Fixture::with_status(SPEC, FAILED, node)
}

#[rustfmt::skip]
const SITUATIONS: &[Situation] = &[
    ("the NodeOp is new", || Fixture::new(SPEC)),
    ("there is no nodeop-controller", || after(Fixture::new(SPEC), |fixture| {
        fixture.second = 60;
    })),
    ("a policy rejects the NodeOp", || Fixture { rejection: Some("CAUSE"), ..Fixture::new(SPEC) }),
    ("another upgrade goes first", || {
        precedence::beside(precedence::other("older", "image: v3", 0), SPEC)
    }),
    ("an edit waits for a node", || after(running(), |fixture| {
        fixture.edit("image: other");
    })),
    ("an edit follows a failure", || after(down(), |fixture| {
        fixture.edit("image: i\ndebug: true");
    })),
    ("a rollback runs", || rollback::started(rollback::SPEC)),
    ("a rollback has succeeded", || after(rollback::started(rollback::SPEC), |fixture| {
        fixture.report_rollback(COMPLETED, "b: {phase: Completed}");
    })),
    ("a rollback skips its node", || after(rollback::started(rollback::SPEC), |fixture| {
        let node = "b: {phase: Completed, reason: Skipped, message: WHY.}";
        fixture.report_rollback(COMPLETED, node);
    })),
    ("a rollback fails", || after(rollback::started(rollback::SPEC), |fixture| {
        fixture.report_rollback(FAILED, "b: {phase: Failed, message: CAUSE.}");
    })),
    ("a policy rejects a rollback", || Fixture {
        rejection: Some("CAUSE"),
        ..rollback::failed(rollback::SPEC, rollback::B_FAILED)
    }),
    ("a new image waits for a rollback", || after(rollback::started(rollback::SPEC), |fixture| {
        fixture.report_rollback(RUNNING, "b: {phase: Running, step: Rebooting}");
        fixture.edit("image: other");
    })),
    ("the NodeOp is deleted", || after(running(), |fixture| {
        fixture.node_op = None;
    })),
    ("the upgrade is deleted", || after(running(), |fixture| {
        fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
    })),
    ("the NodeOp of an earlier upgrade remains", || after(running(), |fixture| {
        fixture.upgrade = upgrade(SPEC);
        fixture.upgrade.metadata.uid = Some("uid-2".to_owned());
    })),
    ("another NodeOp has the name", || after(running(), |fixture| {
        fixture.upgrade = upgrade(SPEC);
        let metadata = &mut fixture.node_op.as_mut().unwrap().metadata;
        (metadata.owner_references, metadata.labels) = (None, None);
    })),
    ("a failed upgrade is restored", || after(intent::finished(SPEC, FAILED, ""), intent::restore)),
    ("the recovery system is written", || recovery::started(BOTH)),
    ("the recovery system fails", || after(recovery::started(BOTH), |fixture| {
        fixture.report_recovery(FAILED, "a: {phase: Failed}");
    })),
    ("the NodeOp for the recovery system is deleted", || after(recovery::started(BOTH), |fixture| {
        fixture.recovery_op = None;
    })),
    ("a later upgrade gets the new nodes", || {
        let spec = "image: i\nincludeNewNodes: true";
        after(intent::finished(spec, COMPLETED, ""), |fixture| {
            fixture.others = vec![precedence::other("later", "image: v3", 50)];
        })
    }),
];

#[test]
fn waits_and_failures_have_short_messages() {
    let mut text = String::new();
    for (situation, bring_about) in SITUATIONS {
        let mut fixture = bring_about();
        fixture.reconcile();
        let status = fixture.status();
        let phase = status.phase.unwrap();
        let message = status.message.as_deref().unwrap();
        let [reason, _] = fixture.state();
        writeln!(text, "\n# {situation}\n{phase:?}, {reason}: {message}").unwrap();
        let node_messages = status
            .node_statuses
            .iter()
            .filter_map(|(name, entry)| Some(format!("{name}: {}", entry.message.as_ref()?)));
        let exclusions = status
            .rollout
            .iter()
            .filter_map(|rollout| rollout.new_nodes_excluded.clone());
        for line in node_messages.chain(exclusions) {
            writeln!(text, "  {line}").unwrap();
        }
    }
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("messages", text.trim_start());
    });
    assert!(!text.contains(';'));
    assert!(text.lines().all(|line| line.len() <= 300));
}
