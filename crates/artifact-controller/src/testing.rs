//! Fixtures for the tests of this crate: short YAML, parsed into the real types, and a cluster that
//! consists of a simulated API server.

use std::cmp::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api_types::osartifact::{OSArtifact, OSArtifactStatus};
use clap::Parser as _;
use fake_apiserver::{ApiServer, Call, Objects, Reply};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Requests;
use operator_runtime::reconcile::Next;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use crate::args::{Args, Settings};
use crate::controller::cluster::context::Context;
use crate::controller::cluster::metrics::Metrics;
use crate::controller::cluster::polls::Polls;
use crate::controller::reconcile::reconcile;

/// The path of the artifact `shop/my`.
const ARTIFACT: &str = "/apis/build.kairos.io/v1alpha2/namespaces/shop/osartifacts/my";
const PODS: &str = "/api/v1/namespaces/shop/pods";
/// The report of the collector for one ISO.
pub(crate) const REPORT: &str = r#"{"files":[[12,"q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s"]]}"#;

/// Returns an `OSArtifact` in namespace `shop` with UID `uid-1` and this spec.
pub(crate) fn artifact(name: &str, spec: &str) -> OSArtifact {
    let spec: Value = serde_saphyr::from_str(spec).unwrap();
    serde_json::from_value(json!({
        "apiVersion": "build.kairos.io/v1alpha2", "kind": "OSArtifact",
        "metadata": {
            "name": name, "namespace": "shop", "uid": "uid-1",
            "resourceVersion": "1", "generation": 1,
        },
        "spec": spec,
    }))
    .unwrap()
}

/// Returns settings with image names that differ from all real ones.
pub(crate) fn settings() -> Settings {
    let images = ["worker", "auroraboot", "buildah", "kairos-init"];
    let images = images.map(|name| format!("--{name}-image={name}-image"));
    let program = ["artifact-controller", "--default-kairos-version=v9.9.9"];
    let args = program.map(str::to_owned).into_iter().chain(images);
    Args::parse_from(args).controller.settings
}

/// Returns the status of a builder Pod as the kubelet writes it: `done` containers have succeeded,
/// and the next one is in the state `current`.
pub(crate) fn pod_status(pod: &Value, phase: &str, done: usize, current: &Value) -> Value {
    let names = |field: &str| {
        pod["spec"][field]
            .as_array()
            .into_iter()
            .flatten()
            .map(|container| container["name"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let first = names("initContainers");
    let main = names("containers");
    let status = |(index, name): (usize, &String)| {
        let message = if name == "collect" { REPORT } else { "" };
        let ended =
            json!({"exitCode": 0, "startedAt": at(-60), "finishedAt": at(-50), "message": message});
        let state = match index.cmp(&done) {
            Ordering::Less => json!({"terminated": ended}),
            Ordering::Equal => current.clone(),
            Ordering::Greater => json!({"waiting": {"reason": "PodInitializing"}}),
        };
        json!({
            "name": name, "image": "i", "imageID": "", "ready": false, "restartCount": 0,
            "state": state,
        })
    };
    let all: Vec<Value> = first.iter().chain(&main).enumerate().map(status).collect();
    let (init, main) = all.split_at(first.len());
    json!({"phase": phase, "initContainerStatuses": init, "containerStatuses": main})
}

/// Returns the time that is this many seconds from now.
pub(crate) fn at(seconds: i64) -> String {
    (Timestamp::now() + SignedDuration::from_secs(seconds)).to_string()
}

/// A cluster with the artifact `shop/my`.
pub(crate) struct World {
    pub(crate) objects: Arc<Mutex<Objects>>,
    /// The Events that every list of Events returns.
    pub(crate) events: Arc<Mutex<Vec<Value>>>,
    pub(crate) server: ApiServer,
    pub(crate) context: Context,
}

impl World {
    /// Returns a cluster whose artifact has this spec.
    pub(crate) fn new(spec: &str) -> Self {
        Self::intercepting(spec, |_| None)
    }

    /// Returns a cluster in which `answer` can override the reply to a request.
    pub(crate) fn intercepting(
        spec: &str,
        answer: impl Fn(&Call) -> Option<Reply> + Send + 'static,
    ) -> Self {
        let objects = Objects::from([(ARTIFACT, json!(artifact("my", spec)))]);
        let objects = Arc::new(Mutex::new(objects));
        let events = Arc::new(Mutex::new(Vec::new()));
        let stored = Arc::clone(&objects);
        let reported = Arc::clone(&events);
        let server = ApiServer::start(move |call| match answer(call) {
            Some(reply) => reply,
            None => serve(&mut stored.lock().unwrap(), &reported.lock().unwrap(), call),
        });
        let client = server.client();
        let timeout = Duration::from_secs(5);
        let context = Context {
            requests: Requests::for_tests(client.clone(), timeout),
            settings: settings(),
            metrics: Metrics::register(&mut Registry::default()),
            polls: Polls::default(),
        };
        Self {
            objects,
            events,
            server,
            context,
        }
    }

    /// Reconciles the artifact once. Returns its status and the requeue.
    pub(crate) async fn reconcile(&self) -> (OSArtifactStatus, Next) {
        let object = self.object(ARTIFACT).unwrap();
        let watched = serde_json::from_value(object).unwrap();
        let next = Box::pin(reconcile(&watched, &self.context)).await.unwrap();
        let status = self.object(ARTIFACT).unwrap()["status"].take();
        (serde_json::from_value(status).unwrap_or_default(), next)
    }

    /// Reconciles the artifact until its status stops changing.
    pub(crate) async fn settle(&self) -> OSArtifactStatus {
        let mut before = None;
        for _ in 0..10 {
            let (status, _) = self.reconcile().await;
            if before.as_ref() == Some(&status) {
                return status;
            }
            before = Some(status);
        }
        panic!("the status changes with each reconcile: {before:#?}");
    }

    pub(crate) fn object(&self, path: &str) -> Option<Value> {
        self.objects.lock().unwrap().get(path).cloned()
    }

    /// Changes the artifact as a user would.
    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Value)) {
        let mut objects = self.objects.lock().unwrap();
        let artifact = objects.objects.get_mut(ARTIFACT).unwrap();
        let before = artifact["spec"].clone();
        edit(artifact);
        if artifact["spec"] != before {
            let generation = artifact["metadata"]["generation"].as_i64().unwrap();
            artifact["metadata"]["generation"] = json!(generation + 1);
        }
    }

    /// Sets the retry annotation.
    pub(crate) fn retry(&self, value: &str) {
        self.annotate("build.kairos.io/retry", Some(value));
    }

    /// Sets or removes an annotation of the artifact.
    pub(crate) fn annotate(&self, key: &str, value: Option<&str>) {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        self.edit(|artifact| fake_apiserver::merge(artifact, &patch));
    }

    /// Stores or changes the object with this path, as another client would.
    pub(crate) fn change(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut objects = self.objects.lock().unwrap();
        change(objects.objects.entry(path.to_owned()).or_default());
    }

    pub(crate) fn remove(&self, path: &str) {
        self.objects.lock().unwrap().objects.remove(path);
    }

    /// Returns the Events that the controller has published, in order, as `TYPE REASON`.
    pub(crate) fn published(&self) -> Vec<String> {
        let objects = self.objects.lock().unwrap();
        let mut events: Vec<_> = objects
            .objects
            .iter()
            .filter(|(path, _)| path.contains("/events/"))
            .collect();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let version = |event: &Value| text(&event["metadata"]["resourceVersion"]).parse::<u64>();
        events.sort_by_key(|(_, event)| version(event).unwrap());
        let describe = |event: &Value| text(&event["type"]) + " " + &text(&event["reason"]);
        events
            .into_iter()
            .map(|(_, event)| describe(event))
            .collect()
    }

    /// Returns the paths of all Pods.
    pub(crate) fn pods(&self) -> Vec<String> {
        let objects = self.objects.lock().unwrap();
        objects
            .objects
            .keys()
            .filter(|path| path.starts_with(PODS))
            .cloned()
            .collect()
    }

    /// Changes the only Pod.
    pub(crate) fn change_pod(&self, change: impl FnOnce(&mut Value)) {
        let pods = self.pods();
        assert_eq!(pods.len(), 1, "{pods:?}");
        let mut objects = self.objects.lock().unwrap();
        change(objects.objects.get_mut(&pods[0]).unwrap());
    }

    /// Sets the status of the only Pod, see [`pod_status`].
    pub(crate) fn report(&self, phase: &str, done: usize, current: &Value) {
        self.change_pod(|pod| pod["status"] = pod_status(pod, phase, done, current));
    }
}

fn serve(objects: &mut Objects, events: &[Value], call: &Call) -> Reply {
    let kind = call.path.rsplit('/').next().unwrap();
    if call.method == "GET" && kind == "events" {
        return Reply::Json(200, json!({"metadata": {}, "items": events}));
    }
    if call.method == "GET"
        && ["pods", "jobs"].contains(&kind)
        && call.path.contains("/namespaces/")
    {
        let prefix = format!("{}/", call.path);
        let items: Vec<&Value> = objects
            .objects
            .iter()
            .filter(|(path, _)| path.starts_with(&prefix))
            .map(|(_, object)| object)
            .collect();
        return Reply::Json(200, json!({"metadata": {}, "items": items}));
    }
    let mut call = call.clone();
    if call.method == "POST" {
        call.body["metadata"]["creationTimestamp"] = json!(at(-10));
    }
    objects.serve(&call).into()
}
