//! Provokes each wait and failure of a build, and keeps what an administrator then reads in a
//! snapshot.

use std::fmt::Write as _;

use fake_apiserver::Reply;
use serde_json::{Value, json};

use super::exporter_tests::{add_pod, change_job, end, exporting};
use super::tests::{ISO, PVC, building, failed, make_unschedulable, ready};
use crate::controller::state::status;
use crate::testing::{World, at};

async fn append_status(text: &mut String, world: &World, situation: &str) {
    let status = world.settle().await;
    let phase = status.phase.unwrap();
    let reason = status::reason(&status);
    let message = status.message.as_deref().unwrap();
    writeln!(text, "\n# {situation}\n{phase:?}, {reason}: {message}").unwrap();
}

fn rejecting_pods(code: u16, reason: &str, message: &str) -> World {
    let body = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code,
        "reason": reason, "message": message});
    World::intercepting(ISO, move |call| {
        let is_pod = call.method == "POST" && call.path.ends_with("/pods");
        is_pod.then(|| Reply::Json(code, body.clone()))
    })
}

async fn before_the_build(text: &mut String) {
    append_status(text, &World::new("{iso: true}"), "the spec names no image").await;
    append_status(text, &World::new(ISO), "the Pod is new").await;
    for (situation, code, reason, message) in [
        (
            "Pod Security rejects the Pod",
            403,
            "Forbidden",
            "violates PodSecurity \"baseline\"",
        ),
        (
            "a quota rejects the Pod",
            403,
            "Forbidden",
            "exceeded quota",
        ),
        ("the Pod is invalid", 422, "Invalid", "CAUSE"),
    ] {
        append_status(text, &rejecting_pods(code, reason, message), situation).await;
    }
    let world = World::new(ISO);
    let owner = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "theirs"}]);
    world.change(PVC, |pvc| {
        *pvc = json!({"metadata": {"name": "my-artifacts", "uid": "u", "ownerReferences": owner}});
    });
    append_status(text, &world, "another claim has the name").await;
    let world = World::new(ISO);
    world.settle().await;
    make_unschedulable(&world);
    for (seconds, situation) in [
        (100, "no node fits"),
        (1801, "no node fits, until the timeout"),
    ] {
        world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-seconds)));
        append_status(text, &world, situation).await;
    }
}

async fn in_the_build(text: &mut String) {
    let no_image = json!({"waiting": {"reason": "ImagePullBackOff", "message": "CAUSE"}});
    for (situation, phase, state) in [
        ("a tool cannot be pulled", "Pending", no_image),
        ("a step fails", "Failed", failed(1, "Error", "CAUSE")),
        (
            "a step runs out of memory",
            "Failed",
            failed(137, "OOMKilled", ""),
        ),
    ] {
        let (world, _) = building(ISO).await;
        world.report(phase, 2, &state);
        append_status(text, &world, situation).await;
    }
    let keep = |pod: &mut Value| pod["metadata"]["finalizers"] = json!(["kubelet"]);
    let (world, _) = building(ISO).await;
    world.change_pod(keep);
    let evicted = json!({"type": "DisruptionTarget", "status": "True", "message": "CAUSE"});
    world.change_pod(|pod| pod["status"]["conditions"] = json!([evicted]));
    append_status(text, &world, "the Pod is evicted").await;
    let (world, _) = building(ISO).await;
    world.change_pod(keep);
    world.edit(|artifact| artifact["spec"]["grubConfig"] = json!("x"));
    append_status(text, &world, "an edit waits for the previous build").await;
}

async fn after_the_build(text: &mut String) {
    let world = exporting("").await;
    append_status(text, &world, "an exporter runs").await;
    add_pod(&world, "Failed", 22, 10);
    end(&world, "Failed").await;
    append_status(text, &world, "an exporter fails").await;
    let world = exporting("").await;
    *world.events.lock().unwrap() = vec![json!({"metadata": {}, "eventTime": at(-6),
        "type": "Warning", "reason": "FailedCreate", "note": "exceeded quota"})];
    change_job(&world, |job| {
        job["metadata"]["creationTimestamp"] = json!(at(-1801));
    });
    append_status(text, &world, "an exporter gets no Pod, until the timeout").await;
    let (world, _) = ready(ISO).await;
    world.remove(PVC);
    append_status(text, &world, "the claim is deleted").await;
}

#[tokio::test]
async fn messages_are_short_and_match_snapshot() {
    let mut text = String::new();
    Box::pin(before_the_build(&mut text)).await;
    Box::pin(in_the_build(&mut text)).await;
    Box::pin(after_the_build(&mut text)).await;
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("messages", text.trim_start());
    });
    assert!(text.lines().all(|line| line.len() <= 300));
}
