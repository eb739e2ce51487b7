use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, LABEL_BOOT_STATE, LABEL_NODEOPUPGRADE,
};
use api_types::rollback::{self, RollbackScope};
use fake_apiserver::merge;
use serde_json::{Value, json};

use super::*;
use crate::testing::{as_read, at, node, node_op, parse, settings};

const OWN: &str = "shop/rollout@uid-1";

fn install() -> NodeOp {
    let mut node_op = command();
    let labels = node_op.labels_mut();
    labels.insert(LABEL_NODEOPUPGRADE.to_owned(), "rollout".to_owned());
    node_op
}

fn command() -> NodeOp {
    node_op(&json!({"command": ["true"], "image": "os:v2", "rebootOnSuccess": true}))
}

fn rollback() -> NodeOp {
    let spec = rollback::spec(Vec::new(), "agent", &RollbackScope::AnyImage);
    node_op(&json!(spec))
}

/// Returns a Node in its first boot with these marks.
fn marked(marks: &str) -> Value {
    let fallback = json!({"image": "os:v1", "seconds": 1800, "bootID": "boot-1",
        "time": at(1800), "hasForeignCordon": false});
    let next_boot = |boot| {
        json!({"image": "os:v1", "bootID": boot, "upgrade": "shop/old",
            "installation": "Finished"})
    };
    let mut node = json!(*node("a", &json!({})));
    for mark in marks.split_whitespace() {
        let (key, value) = match mark {
            "claim" => (ANNOTATION_CLAIMED_BY, OWN.to_owned()),
            "uncordoned" => (ANNOTATION_CORDONED_BY, OWN.to_owned()),
            "pending" => (
                ANNOTATION_PENDING_VERIFICATION,
                json!({"operation": OWN}).to_string(),
            ),
            "fallback" => {
                let pending = json!({"operation": "shop/old@0", "fallback": fallback});
                (ANNOTATION_PENDING_VERIFICATION, pending.to_string())
            }
            "unverified" => (ANNOTATION_UNVERIFIED, "shop/old".to_owned()),
            "failed" => (ANNOTATION_FAILED_SYSTEM, "boot/versions".to_owned()),
            "Finished" => (ANNOTATION_NEXT_BOOT, next_boot("boot-1").to_string()),
            "outdated" => (ANNOTATION_NEXT_BOOT, next_boot("boot-0").to_string()),
            other => panic!("{other}"),
        };
        node["metadata"]["annotations"][key] = json!(value);
    }
    node
}

/// Returns the marks that a transition leaves on a Node.
fn after(node: &Value, transition: impl FnOnce(&mut NodeRecord<'_>)) -> String {
    let node: Node = as_read(node);
    let mut record = NodeRecord::new(&node, at(60));
    transition(&mut record);
    let node = record.node();
    let has = |key, mark: &str| annotation(node, key).map(|_| mark.to_owned());
    let pending = PendingVerification::from_node(node).map(|pending| match pending.fallback {
        None => "pending".to_owned(),
        Some(fallback) if fallback.image == "os:v1" => "fallback".to_owned(),
        Some(fallback) if fallback.time.is_some() => "timed".to_owned(),
        Some(_) => "untimed".to_owned(),
    });
    let next_boot = NextBoot::from_node(node).map(|mark| format!("{:?}", mark.installation));
    let marks = [
        pending,
        has(ANNOTATION_UNVERIFIED, "unverified"),
        has(ANNOTATION_FAILED_SYSTEM, "failed"),
        next_boot.or(has(ANNOTATION_NEXT_BOOT, "outdated")),
    ];
    marks.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Returns the entry of a node with a watchdog, whose command ran in this boot.
fn entry(step: &str, state: Option<&str>, boot: &str) -> NodeStatus {
    parse(
        &json!({"phase": "Running", "step": step, "state": state, "since": at(0),
        "internal": {"bootID": boot, "nodeUID": "uid-of-a", "watchdog": {"seconds": 1800}}}),
    )
}

#[test]
fn new_image_replaces_earlier_fallback_only_once_written() {
    let owner = Owner::parse(OWN).unwrap();
    for (before, claimed, written) in [
        ("", "pending", ""),
        ("pending", "pending", "pending"),
        ("fallback", "fallback", "pending"),
    ] {
        let node = marked(before);
        let found = after(&node, |record| record.announce_verification(&owner));
        assert_eq!(found, claimed);
        assert_eq!(
            after(&node, |record| record.forget_fallback(&owner)),
            written
        );
        assert_eq!(
            after(&node, |record| {
                record.keep_image();
            }),
            ""
        );
    }
}

#[test]
fn failure_marks_node_and_decides_fallback() {
    use Service::{Limited, Resumed};
    for (before, step, state, service, expected) in [
        ("pending", "Draining", "Unchanged", Limited, "pending"),
        (
            "pending",
            "Running",
            "Changed",
            Limited,
            "unverified Interrupted",
        ),
        (
            "pending",
            "AwaitingReboot",
            "NotRebooted",
            Limited,
            "untimed unverified Finished",
        ),
        (
            "pending",
            "Rebooting",
            "Down",
            Limited,
            "untimed unverified Finished",
        ),
        (
            "pending",
            "Verifying",
            "Unverified",
            Limited,
            "timed unverified failed",
        ),
        (
            "pending",
            "Verifying",
            "Unverified",
            Resumed,
            "unverified failed",
        ),
        (
            "fallback",
            "Verifying",
            "Unverified",
            Limited,
            "fallback unverified failed",
        ),
        // The node has been verified, or an administrator keeps the image.
        ("", "Soaking", "Unverified", Limited, "unverified failed"),
    ] {
        let (node_op, settings) = (install(), settings());
        let entry = entry(step, Some(state), "boot-1");
        let found = after(&marked(&format!("claim {before}")), |record| {
            record.fail(Attempt::new(&node_op, &settings, &entry), service);
        });
        assert_eq!(found, expected, "{before} {step} {service:?}");
    }
}

#[test]
fn next_boot_mark_needs_claim_and_same_boot() {
    for (before, step, boot, expected) in [
        ("claim", "Rebooting", "boot-1", "unverified Finished"),
        ("", "Rebooting", "boot-1", ""),
        ("claim", "Rebooting", "boot-0", "unverified"),
        ("claim", "Verifying", "boot-1", "unverified"),
    ] {
        let (node_op, settings, entry) = (install(), settings(), entry(step, None, boot));
        let found = after(&marked(before), |record| {
            record.mark_unverified(Attempt::new(&node_op, &settings, &entry));
        });
        assert_eq!(found, expected, "{before} {step} {boot}");
    }
}

#[test]
fn cancellation_removes_only_marks_of_image() {
    for (before, expected) in [
        ("claim pending", ""),
        ("claim fallback unverified Finished", ""),
        ("claim pending unverified", "unverified"),
        (
            "fallback unverified Finished",
            "fallback unverified Finished",
        ),
    ] {
        let (node_op, settings) = (install(), settings());
        let entry = entry("Running", None, "boot-1");
        let found = after(&marked(before), |record| {
            record.cancel_image(Attempt::new(&node_op, &settings, &entry));
        });
        assert_eq!(found, expected, "{before}");
    }
}

#[test]
fn late_fallback_marks_node_of_upgrade() {
    for (node_op, expected) in [(install(), "unverified FellBack"), (rollback(), "")] {
        let (settings, entry) = (settings(), NodeStatus::default());
        let found = after(&marked(""), |record| {
            record.fall_back_after_success(Attempt::new(&node_op, &settings, &entry));
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn late_failure_marks_node_of_upgrade() {
    for (node_op, expected) in [(install(), "unverified failed"), (rollback(), "")] {
        let found = after(&marked(""), |record| record.fail_after_success(&node_op));
        assert_eq!(found, expected);
    }
}

#[test]
fn success_removes_marks_that_operation_heeds() {
    let cordon = node_op(&json!({"command": ["true"], "cordon": true}));
    for (node_op, is_heeded, expected) in [
        (install(), true, ""),
        (rollback(), true, "unverified"),
        (command(), false, "unverified Finished"),
        (cordon, false, "unverified failed Finished"),
    ] {
        let node = marked("fallback unverified failed Finished");
        assert_eq!(needs_verification(&node_op, &as_read(&node)), is_heeded);
        let (settings, entry) = (settings(), entry("Verifying", None, "boot-0"));
        let found = after(&node, |record| {
            record.succeed(Attempt::new(&node_op, &settings, &entry));
            assert!(!needs_verification(&node_op, record.node()));
        });
        assert_eq!(found, expected, "{:?}", node_op.purpose());
    }
}

#[test]
fn review_follows_the_node() {
    let detected = json!({"boot": "boot-2", "result": "Kairos"}).to_string();
    let passive = json!({"status": {"nodeInfo": {"bootID": "boot-2"}},
        "metadata": {"labels": {LABEL_BOOT_STATE: "passive"},
            "annotations": {api_types::detection::ANNOTATION_DETECTED: detected}}});
    let same = json!({});
    for (before, change, expected) in [
        ("Finished", &same, "Finished"),
        ("outdated", &same, ""),
        ("claim pending", &same, "pending"),
        ("pending", &same, ""),
        ("fallback failed", &same, "fallback failed"),
        ("fallback uncordoned", &same, ""),
        ("fallback failed", &passive, "FellBack"),
        ("claim fallback", &passive, "fallback"),
    ] {
        let mut node = marked(before);
        merge(&mut node, change);
        assert_eq!(
            after(&node, |record| {
                record.review();
            }),
            expected,
            "{before} {change}"
        );
    }
}
