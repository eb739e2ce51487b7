use std::sync::Mutex;
use std::time::Duration;

use fake_apiserver::{ApiServer, Objects, Reply};
use k8s_openapi::api::batch::v1::{Job, JobStatus};
use kube::core::object::HasStatus;
use serde::Serialize;
use serde_json::json;

use super::*;
use crate::api::Requests;
use crate::stored::{self, Stored};

const PATH: &str = "/apis/batch/v1/namespaces/team/jobs/large";

/// Stands for a custom resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, kube::Resource)]
#[resource(inherit = Job)]
struct Custom {
    metadata: ObjectMeta,
    spec: Value,
    status: Option<JobStatus>,
}

impl HasStatus for Custom {
    type Status = JobStatus;

    fn status(&self) -> Option<&JobStatus> {
        self.status.as_ref()
    }

    fn status_mut(&mut self) -> &mut Option<JobStatus> {
        &mut self.status
    }
}

fn object(uid: &str, bytes: usize) -> Value {
    json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "large", "namespace": "team", "uid": uid, "resourceVersion": "0"},
        "spec": {"paused": false},
        "status": {"active": 1, "completedIndexes": "1".repeat(bytes)},
    })
}

struct Fixture {
    objects: Arc<Mutex<Objects>>,
    server: ApiServer,
    requests: Requests,
}

impl Fixture {
    /// The API server does not know the field `status.ready`, as with a CRD of an older version.
    fn new(bytes: usize) -> Self {
        let objects = Arc::new(Mutex::new(Objects::from([(PATH, object("1", bytes))])));
        let stored_objects = Arc::clone(&objects);
        let server = ApiServer::start(move |call| {
            let mut call = call.clone();
            let is_strict = call.parameter("fieldValidation").as_deref() == Some("Strict");
            let status = call.body.get_mut("status").and_then(Value::as_object_mut);
            if status.and_then(|status| status.remove("ready")).is_some() && is_strict {
                return Reply::rejection(422, "Invalid");
            }
            stored_objects.lock().unwrap().serve(&call).into()
        });
        let requests = Requests::for_tests(server.client(), Duration::from_secs(5));
        Self {
            objects,
            server,
            requests,
        }
    }

    async fn read(&self) -> Option<Custom> {
        match stored::read(&self.requests, "team", "large")
            .await
            .unwrap()?
        {
            Stored::Readable(object) => Some(object),
            Stored::Unreadable(unreadable) => panic!("{}", unreadable.message),
        }
    }

    async fn write(&self, object: &Custom, change: fn(&mut JobStatus)) -> Option<Custom> {
        let mut status = object.status.clone().unwrap();
        change(&mut status);
        self.requests.write_status(object, &status).await.unwrap()
    }

    fn stored(&self) -> Custom {
        Custom::deserialize(self.objects.lock().unwrap().get(PATH).unwrap()).unwrap()
    }
}

#[tokio::test]
async fn large_object_is_transferred_once() {
    for bytes in [50_000, 500_000] {
        let fixture = Fixture::new(bytes);
        for _ in 0..10 {
            let object = fixture.read().await.unwrap();
            assert_eq!(object, fixture.stored());
            let written = fixture.write(&object, |status| {
                status.failed = Some(status.failed.unwrap_or_default() + 1);
                status.active = None;
            });
            assert_eq!(written.await.unwrap(), fixture.stored());
        }
        assert_eq!(fixture.server.requests().len(), 20);
        let sent = fixture.server.sent_bytes();
        assert!((bytes..bytes + 5000).contains(&sent), "{sent}");
    }
}

#[tokio::test]
async fn changes_of_other_clients_are_never_missed() {
    let fixture = Fixture::new(50_000);
    let before = fixture.read().await.unwrap();
    let pause = json!({"spec": {"paused": true}});
    fixture.objects.lock().unwrap().write("PATCH", PATH, pause);
    let written = fixture.write(&before, |status| status.active = Some(2));
    assert_eq!(written.await, None);
    assert_eq!(fixture.read().await.unwrap().spec["paused"], true);

    let mut successor = object("2", 50_000);
    successor["metadata"]["resourceVersion"] = json!(fixture.stored().metadata.resource_version);
    *fixture.objects.lock().unwrap() = Objects::from([(PATH, successor)]);
    assert_eq!(fixture.read().await.unwrap(), fixture.stored());

    *fixture.objects.lock().unwrap() = Objects::default();
    assert_eq!(fixture.read().await, None);
}

#[tokio::test]
async fn copy_has_only_what_was_stored() {
    let fixture = Fixture::new(50_000);
    let mut object = fixture.read().await.unwrap();
    object.spec["paused"] = json!("changed in memory");
    let written = fixture.write(&object, |status| status.active = Some(2));
    let written = written.await.unwrap();
    assert_eq!(written, fixture.stored());

    let pruned = fixture.write(&written, |status| status.ready = Some(1));
    assert_eq!(pruned.await.unwrap().status.unwrap().ready, None);
    assert_eq!(fixture.read().await.unwrap(), fixture.stored());
}

#[test]
fn only_recent_large_objects_are_kept() {
    let copies = Copies::default();
    let key = |number: usize| Key::new::<Job>("team", &number.to_string());
    for (number, bytes) in [1 << 20, 1 << 20, 1 << 20, 1 << 20, 1000]
        .iter()
        .enumerate()
    {
        copies.keep(key(number), &object("1", *bytes));
    }
    let kept = [0, 1, 2, 3, 4].map(|number| copies.get(&key(number)).is_some());
    assert_eq!(kept, [false, true, true, true, false]);
}
