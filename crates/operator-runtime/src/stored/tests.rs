use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;

use super::*;
use fake_apiserver::{ApiServer, Objects, Reply};

const LIMIT: Duration = Duration::from_secs(5);

/// Returns a Job whose field `spec.backoffLimit` contains a secret instead of a number.
fn unreadable_job() -> Value {
    json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "old", "namespace": "team", "uid": "u", "resourceVersion": "7",
        "generation": 3},
        "spec": {"backoffLimit": "hunter2"},
        "status": {"conditions": [
            {"type": "Other", "status": "True", "reason": "R", "message": "",
            "lastTransitionTime": "2026-01-01T00:00:00Z"},
            {"type": "Ready", "status": 5},
        ]},
    })
}

/// Serves the Job, and answers writes with `rejected` if given.
fn server(rejected: Option<(u16, &'static str)>) -> ApiServer {
    let path = "/apis/batch/v1/namespaces/team/jobs/old";
    let mut objects = Objects::from([(path, unreadable_job())]);
    ApiServer::start(move |call| match rejected {
        Some((code, reason)) if call.method == "PATCH" => Reply::rejection(code, reason),
        _ => objects.serve(call).into(),
    })
}

fn requests(server: &ApiServer) -> Requests {
    Requests::for_tests(server.client(), LIMIT)
}

async fn reject(server: &ApiServer) -> api::Result<()> {
    let requests = requests(server);
    let found = read::<Job>(&requests, "team", "old").await.unwrap();
    let Some(Stored::Unreadable(unreadable)) = found else {
        panic!("the object is readable");
    };
    let said = unreadable.reject::<Job>(&requests, "Ready", "InvalidSpec");
    said.await
}

#[tokio::test(start_paused = true)]
async fn unreadable_object_is_reported_once() {
    let server = server(None);
    let counted = untrusted::UNREADABLE_OBJECTS.get();
    reject(&server).await.unwrap();
    assert!(untrusted::UNREADABLE_OBJECTS.get() > counted);
    let requests = server.requests();
    let methods: Vec<&str> = requests.iter().map(|seen| seen.method.as_str()).collect();
    assert_eq!(methods, ["GET", "PATCH", "POST"]);
    let patch = &requests[1].body;
    assert_eq!(
        patch["metadata"],
        json!({"uid": "u", "resourceVersion": "7"})
    );
    let status = &patch["status"];
    assert_eq!(status["conditions"][0]["type"], "Other");
    assert_eq!(status["conditions"][1]["reason"], "InvalidSpec");
    let message = status["message"].as_str().unwrap();
    // The value may be a secret.
    let expected =
        "spec.backoffLimit is missing or has another type. See `kubectl explain job.spec`";
    assert_eq!(message, expected);
    assert_eq!(requests[2].body["note"], expected);
    assert_eq!(requests[2].body["regarding"]["uid"], "u");

    reject(&server).await.unwrap();
    assert_eq!(server.requests().len(), 4, "it was reported before");
}

#[tokio::test(start_paused = true)]
async fn rejected_status_write_falls_back_to_event() {
    for (answer, requests) in [
        ((422, "Invalid"), 3),
        ((409, "Conflict"), 2),
        ((404, "NotFound"), 2),
    ] {
        let server = server(Some(answer));
        reject(&server).await.unwrap();
        assert_eq!(server.requests().len(), requests, "{answer:?}");
    }
    let server = server(Some((500, "InternalError")));
    assert!(reject(&server).await.is_err(), "it is retried");
}

#[tokio::test(start_paused = true)]
async fn read_again_ignores_recreated_object() {
    let server = server(None);
    let mut shown = Job::default();
    shown.metadata.name = Some("old".to_owned());
    shown.metadata.namespace = Some("team".to_owned());
    for (uid, is_found) in [("u", true), ("other", false)] {
        shown.metadata.uid = Some(uid.to_owned());
        let found = read_again::<Job>(&requests(&server), &shown).await;
        assert_eq!(found.unwrap().is_some(), is_found);
    }
}

#[test]
fn message_names_missing_field_and_is_short() {
    let missing = message(
        "nodeop",
        "spec",
        "missing field `command` at line 1 column 9",
    );
    assert!(missing.starts_with("spec.command is missing"), "{missing}");
    let status = message("nodeop", "status.scope", "invalid type");
    assert!(status.contains("Install the version"), "{status}");
    let long = format!("spec.{}", "ä".repeat(100_000));
    assert!(message("nodeop", &long, "invalid type: map, expected i64").len() < 1000);
}
