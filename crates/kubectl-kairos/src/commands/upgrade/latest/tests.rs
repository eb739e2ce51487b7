use api_types::nodeop::NodeReason;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde_json::json;

use super::*;
use crate::build::tags::tests::node;
use crate::testing::{self, operation};

const MIRROR: &str = "mirror.example.com:5000/quay/kairos/hadron";
const DIGEST: &str = "sha256:new";

/// Returns the tag for versions such as `4.7.0/1.37.2`.
fn tag(versions: &str) -> String {
    let (kairos, kubernetes) = versions.split_once('/').unwrap();
    format!("v0.6.3-standard-amd64-generic-v{kairos}-k3s-v{kubernetes}-k3s1")
}

fn image(versions: &str) -> String {
    format!("{MIRROR}:{}", tag(versions))
}

fn hadron(name: &str, versions: &str) -> Node {
    let (kairos, kubernetes) = versions.split_once('/').unwrap();
    node(
        name,
        ["hadron", "v0.5.1"],
        &format!("v{kairos}"),
        &format!("v{kubernetes}-k3s1"),
    )
}

fn completed(image: &str, history: &[&str]) -> Operation {
    let mut upgrade = operation("Completed", &[]);
    upgrade.spec = json!({"image": image});
    let history = history
        .iter()
        .map(|image| json!({"image": image, "result": "Failed"}));
    upgrade.status.history = serde_json::from_value(history.collect()).unwrap();
    upgrade
}

/// Returns what `--latest` does if the registry has these releases, and what Kairos publishes
/// beside each.
async fn outcome(upgrade: Option<&Operation>, nodes: &[Node], releases: &str) -> String {
    let tags: Vec<String> = releases
        .split_whitespace()
        .map(tag)
        .flat_map(|tag| {
            let k0s = tag.replace("k3s1", "k0s.0").replace("k3s", "k0s");
            [
                format!("{tag}-uki"),
                format!("{tag}-img"),
                tag.replace("amd64-generic", "arm64-rpi4"),
                k0s,
                tag,
            ]
        })
        .chain(["sha256-0123.sig", "v0.6.3-core-amd64-generic-v4.99.0"].map(str::to_owned))
        .collect();
    let body = json!({"metadata": {}, "items": nodes, "name": "kairos/hadron", "tags": tags});
    let head = format!("200 OK\r\ndocker-content-digest: {DIGEST}");
    let respond = move |_: &str, _: &str| (head.clone(), body.to_string());
    let flags = LatestFlags {
        latest: true,
        registry: Some(format!(
            "http://{}/kairos",
            testing::serve(respond.clone()).await
        )),
        ca_file: None,
    };
    let connection = testing::connection_to(PERMISSIONS, respond).await;
    let selector = json!({"matchExpressions": [{"key": "other", "operator": "DoesNotExist"}]});
    describe(match upgrade {
        Some(upgrade) => for_upgrade(&connection, &flags, upgrade, &selector).await,
        None => for_nodes(&connection, &flags, &selector).await,
    })
}

fn describe(choice: anyhow::Result<Choice>) -> String {
    match choice {
        Ok(Choice::Set(image)) => format!("set {image}"),
        Ok(Choice::Keep(why)) => format!("keep {why}"),
        Err(error) => format!("fail {error:#}"),
    }
}

#[track_caller]
fn check(outcome: &str, verb: &str, part: &str) {
    assert!(
        outcome.starts_with(verb) && outcome.contains(part),
        "expected {verb} {part}: {outcome}"
    );
}

/// If updates would stop until an administrator chooses an image, `--latest` fails.
#[tokio::test]
async fn picks_newest_untried_release_of_series() {
    let failed = format!("quay.io/kairos/hadron:{}@sha256:bad", tag("4.8.0/1.36.5"));
    let upgrade = completed(&image("4.7.0/1.36.5"), &[&failed]);
    let nodes = [hadron("a", "4.3.0/1.35.8"), Node::default()];
    for (releases, expected) in [
        (
            "4.9.0/1.36.6 4.10.0/1.36.10 4.10.0/1.37.3 5.0.0/1.36.11",
            "4.10.0/1.36.10",
        ),
        ("4.7.0/1.36.6", "4.7.0/1.36.6"),
        ("4.7.1/1.36.5 4.8.0/1.36.5 4.9.0/1.36.4", "4.7.1/1.36.5"),
    ] {
        assert_eq!(
            outcome(Some(&upgrade), &nodes, releases).await,
            format!("set {}", image(expected))
        );
    }
    for (releases, verb, part) in [
        ("4.6.0/1.36.9 4.7.0/1.36.5 4.7.0/1.37.2", "keep", "no newer"),
        ("4.7.0/1.36.5 4.9.0-rc1/1.36.5", "keep", "no newer"),
        ("4.8.0/1.36.5 4.8.0/1.37.2", "keep", "status.history"),
        ("4.8.0/1.36.5 4.9.0/1.37.2", "fail", "v4.9.0-k3s-v1.37.2"),
        ("4.7.0/1.36.5 5.0.0/1.36.5", "fail", "v5.0.0"),
        ("", "fail", "has no release"),
    ] {
        check(&outcome(Some(&upgrade), &nodes, releases).await, verb, part);
    }
}

#[tokio::test]
async fn release_must_fit_every_selected_node() {
    let upgrade = completed(&image("4.6.0/1.36.5"), &[]);
    let mut arm = hadron("b", "4.6.0/1.36.5");
    arm.labels_mut()
        .insert("kairos.io/arch".into(), "arm64".into());
    let mut unselected = arm.clone();
    unselected
        .labels_mut()
        .insert("other".into(), String::new());
    for (second, verb, part) in [
        (arm, "fail", "b: hadron standard-arm64-generic k3s"),
        (unselected, "set", "v4.7.0"),
        (hadron("b", "4.7.0/1.36.5"), "set", "v4.7.0"),
        (hadron("b", "4.8.0/1.36.5"), "fail", "would downgrade b"),
        (hadron("b", "4.6.0/1.37.1"), "fail", "would downgrade b"),
    ] {
        let nodes = [hadron("a", "4.6.0/1.36.5"), second];
        check(
            &outcome(Some(&upgrade), &nodes, "4.7.0/1.36.5").await,
            verb,
            part,
        );
    }
    check(
        &outcome(Some(&upgrade), &[Node::default()], "").await,
        "fail",
        "node-labeller",
    );
}

#[tokio::test]
async fn new_upgrade_starts_from_oldest_node() {
    for (second, verb, part) in [
        ("4.6.0/1.36.5", "set", "v4.7.0-k3s-v1.36.5"),
        ("4.7.0/1.36.5", "keep", "no newer"),
        ("4.6.0/1.35.8", "fail", "b: Kairos 4 with Kubernetes 1.35"),
        ("4.6.0-rc1/1.36.5", "fail", "b does not run a release"),
    ] {
        let nodes = [hadron("a", "4.7.0/1.36.5"), hadron("b", second)];
        check(
            &outcome(None, &nodes, "4.7.0/1.36.5 4.7.0/1.37.2").await,
            verb,
            part,
        );
    }
}

#[test]
fn end_of_kairos_3_images_fails() {
    let nodes = [node("a", ["ubuntu", "24.04"], "v3.4.2", "v1.33.1-k3s1")];
    let selection = Selection::new(&nodes, &Value::Null).unwrap();
    let last = "24.04-standard-amd64-generic-v3.7.2-k3s-v1.33.7-k3s3";
    for (current, verb, part) in [
        (
            "24.04-standard-amd64-generic-v3.4.2-k3sv1.33.1-k3s1",
            "set",
            last,
        ),
        (last, "fail", "only Hadron"),
    ] {
        let current = selection.release_in(current).unwrap();
        let next =
            selection.next_release("quay.io/kairos/ubuntu", &current, &[last.to_owned()], &[]);
        check(&describe(next), verb, part);
    }
}

#[tokio::test]
async fn image_reference_decides_what_is_followed() {
    let nodes = [hadron("a", "4.6.0/1.36.5")];
    let pinned = format!("{}@sha256:old", image("4.6.0/1.36.5"));
    for (image, verb, part) in [
        ("os:stable", "set", " os:stable@sha256:new"),
        ("os:stable@sha256:old", "set", " os:stable@sha256:new"),
        ("os:core-amd64", "set", " os:core-amd64@sha256:new"),
        ("os:stable@sha256:new", "keep", "is still"),
        ("example.com:5000/os", "fail", "no tag"),
        ("os@sha256:old", "fail", "no tag"),
        (&pinned, "set", "v4.7.0-k3s-v1.36.5-k3s1@sha256:new"),
        (
            "os:v0.6.3-core-amd64-generic-v4.6.0",
            "fail",
            "not a release",
        ),
    ] {
        check(
            &outcome(Some(&completed(image, &[])), &nodes, "4.7.0/1.36.5").await,
            verb,
            part,
        );
    }
}

#[test]
fn known_digest_is_not_set() {
    for (status, part) in [
        (
            "image: {name: 'os:stable', digest: 'sha256:new'}",
            "is still",
        ),
        (
            "history: [{image: 'os:1', digest: 'sha256:new', result: Installed}]",
            "history",
        ),
        (
            "history: [{image: 'os:1@sha256:new', result: Failed}]",
            "history",
        ),
    ] {
        let mut upgrade = completed("os:stable", &[]);
        upgrade.status = serde_saphyr::from_str(status).unwrap();
        check(
            &describe(choose::next_digest(&upgrade, "os:stable", DIGEST)),
            "keep",
            part,
        );
    }
}

#[test]
fn withdrawn_image_fails_waiting_upgrade() {
    let history = "[{image: 'os:stable@sha256:new', result: Installed}, \
                   {image: 'os:stable@sha256:old', result: Installed}]";
    for (phase, digest, verb, part) in [
        ("Pending", "withdrawn", "fail", "has moved back"),
        ("Completed", "withdrawn", "keep", "history"),
        ("Running", "old", "keep", "history"),
    ] {
        let mut upgrade = operation(phase, &[]);
        upgrade.spec = json!({"image": format!("os:stable@sha256:{digest}")});
        upgrade.status.history = serde_saphyr::from_str(history).unwrap();
        let choice = choose::next_digest(&upgrade, "os:stable", DIGEST);
        check(&describe(choice), verb, part);
    }
}

/// The pause stops all further updates, so an unattended run has to report it.
#[tokio::test]
async fn pause_during_rollout_fails() {
    for (state, verb, part) in [("Completed", "fail", "resume"), ("Waiting", "set", DIGEST)] {
        let mut upgrade = operation("Running", &[("a".to_owned(), testing::node(state, ""))]);
        upgrade.spec = json!({"image": "os:stable", "paused": true});
        check(&outcome(Some(&upgrade), &[], "").await, verb, part);
    }
}

/// The history is lost, so the newest image may have failed before.
#[tokio::test]
async fn restored_upgrade_gets_no_image() {
    let mut upgrade = completed("os:stable", &[]);
    let conditions = json!([{"type": "Complete", "status": "True", "message": "",
        "reason": "Restored", "lastTransitionTime": "2026-01-01T00:00:00Z"}]);
    upgrade.status.conditions = serde_json::from_value(conditions).unwrap();
    check(&outcome(Some(&upgrade), &[], "").await, "fail", "restored");
}

#[tokio::test]
async fn failed_or_started_upgrade_is_unchanged() {
    let entry = |state| testing::node(state, "");
    let mut skipped = entry("Completed");
    skipped.reason = Some(NodeReason::Skipped);
    for (phase, entry, verb, part) in [
        ("Failed", entry("Failed"), "fail", "has failed"),
        ("Running", entry("Draining"), "keep", "has started"),
        ("Running", entry("Completed"), "keep", "has started"),
        ("Running", entry("Failed"), "keep", "has started"),
        ("Running", entry("Waiting"), "set", DIGEST),
        ("Running", skipped, "set", DIGEST),
        ("Completed", entry("Completed"), "set", DIGEST),
    ] {
        let mut upgrade = operation(phase, &[("a".to_owned(), entry)]);
        upgrade.spec = json!({"image": "os:stable"});
        check(&outcome(Some(&upgrade), &[], "").await, verb, part);
        upgrade.status.observed_generation = Some(1);
        upgrade.metadata.generation = Some(2);
        check(
            &outcome(Some(&upgrade), &[], "").await,
            "fail",
            "not current",
        );
    }
}

#[tokio::test]
async fn conflict_is_retried_only_while_unchanged() {
    for (generation, phase, state, is_patched) in [
        (1, "Running", "Waiting", true),
        (2, "Running", "Waiting", false),
        (1, "Running", "Draining", false),
        (1, "Failed", "Failed", false),
    ] {
        let mut read = operation("Pending", &[]);
        read.metadata =
            serde_saphyr::from_str("{name: a, generation: 1, resourceVersion: old}").unwrap();
        let current = json!({
            "metadata": {"name": "a", "generation": generation, "resourceVersion": "new"},
            "status": {"phase": phase, "nodeStatuses": {"a": testing::node(state, "")}},
        });
        let connection = testing::connection_to(PERMISSIONS, move |_, request| {
            if request.contains(r#""resourceVersion":"old""#) {
                let conflict = json!({"code": 409, "reason": "Conflict"});
                return ("409 -".to_owned(), conflict.to_string());
            }
            ("200 OK".to_owned(), current.to_string())
        })
        .await;
        let result = patch_unless_changed(&connection, &read, &json!({})).await;
        assert_eq!(
            result.is_ok(),
            is_patched,
            "{generation} {state}: {result:?}"
        );
    }
}
