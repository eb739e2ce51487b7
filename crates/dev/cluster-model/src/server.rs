//! The API server: translates the controllers' HTTP requests into reads and writes of the world.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use api_types::names::LABEL_NODECONFIG;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, unbounded};
use http::request::Parts;
use http::{Method, Request, Response};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::admission;
use crate::machines::HEARTBEAT_NAMESPACE;
use crate::state::faults::{Fault, Loss};
use crate::state::history::is_terminal;
use crate::state::processes::ProcessId;
use crate::state::watch::Watch;
use crate::store::{Filter, Kind, Object, text};
use crate::world::{Actor, Deletion, World};

/// How far watches lag behind while caches are stale.
pub(crate) const WATCH_LAG: u64 = 8;

/// Returns the client of one controller process.
pub(crate) fn client(world: &Arc<Mutex<World>>, process: ProcessId) -> Client {
    let world = Arc::clone(world);
    let service = tower::service_fn(move |request: Request<Body>| {
        let world = Arc::clone(&world);
        async move {
            let (parts, body) = request.into_parts();
            let body = body.collect_bytes().await.unwrap();
            let call = Call::parse(&parts, &body);
            let (reply, delay) = world.lock().serve_over_network(process, &call);
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let (code, body) = match reply {
                Reply::Json(code, json) => {
                    world.lock().sent_bytes += json.len();
                    (code, UnsyncBoxBody::new(Full::from(json)))
                }
                Reply::Watch(events) => {
                    let frames = events.map(|line| Ok::<_, Infallible>(Frame::data(line)));
                    (200, StreamBody::new(frames).boxed_unsync())
                }
                Reply::Never => std::future::pending().await,
            };
            Response::builder().status(code).body(body)
        }
    });
    Client::new(service, "default")
}

/// A parsed request.
struct Call {
    method: Method,
    path: String,
    kind: Kind,
    name: Option<String>,
    subresource: Option<String>,
    filter: Filter,
    query: HashMap<String, String>,
    metadata_only: bool,
    body: Value,
}

impl Call {
    fn parse(parts: &Parts, body: &[u8]) -> Self {
        let segments: Vec<&str> = parts.uri.path().split('/').collect();
        let (namespace, resource) = match segments.as_slice() {
            ["", "api", _, rest @ ..] | ["", "apis", _, _, rest @ ..] => match rest {
                ["namespaces", namespace, rest @ ..] if !rest.is_empty() => {
                    (Some((*namespace).to_owned()), rest)
                }
                _ => (None, rest),
            },
            // The controller asks for the version only if there is no control-plane Node, and then
            // the API server is down.
            ["", "version"] => (None, &["version"][..]),
            _ => panic!("the model does not serve {}", parts.uri),
        };
        let query = parts.uri.query().unwrap_or_default().as_bytes();
        let mut query: HashMap<_, _> = form_urlencoded::parse(query).into_owned().collect();
        let accept = parts.headers.get("accept");
        Self {
            method: parts.method.clone(),
            path: parts.uri.path().to_owned(),
            kind: resource
                .first()
                .map_or(Kind::Discovery, |plural| Kind::from_plural(plural)),
            name: resource.get(1).map(ToString::to_string),
            subresource: resource.get(2).map(ToString::to_string),
            filter: Filter {
                namespace,
                labels: query.remove("labelSelector").unwrap_or_default(),
                fields: query.remove("fieldSelector").unwrap_or_default(),
            },
            query,
            metadata_only: accept
                .is_some_and(|accept| accept.to_str().unwrap().contains("PartialObjectMetadata")),
            body: str::from_utf8(body).unwrap().parse().unwrap_or_default(),
        }
    }

    fn actor(&self) -> Actor<'_> {
        Actor::Operator(
            self.query
                .get("fieldManager")
                .map_or("unknown", |name| name),
        )
    }

    fn is_dry_run(&self) -> bool {
        self.query.contains_key("dryRun") || self.body["deleteOptions"]["dryRun"].is_array()
    }
}

enum Reply {
    Json(u16, String),
    Watch(UnboundedReceiver<Bytes>),
    /// The process that sent the request has crashed.
    Never,
}

fn failure(code: u16, reason: &str, message: &str) -> Reply {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure",
        "code": code, "reason": reason, "message": message,
    });
    Reply::Json(code, status.to_string())
}

fn success() -> Reply {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Success"});
    Reply::Json(200, status.to_string())
}

/// Lists the resources that health checks read, whatever the group.
fn discovery(group_version: &str) -> Reply {
    let kinds = [
        ("volumes", "Volume"),
        ("cephclusters", "CephCluster"),
        ("deployments", "Deployment"),
    ];
    let resources = kinds.map(|(name, kind)| {
        json!({"name": name, "singularName": "", "kind": kind, "namespaced": true, "verbs": []})
    });
    let list = json!({"groupVersion": group_version, "resources": resources});
    Reply::Json(200, list.to_string())
}

fn render(object: &Object, metadata_only: bool) -> String {
    if metadata_only {
        let kind = r#""apiVersion":"meta.k8s.io/v1","kind":"PartialObjectMetadata""#;
        format!(r#"{{{kind},"metadata":{}}}"#, object["metadata"])
    } else {
        object.json().to_owned()
    }
}

/// Returns `true` if the object has the UID and resource version that a request expects.
fn meets_preconditions(object: &Object, preconditions: &Value) -> bool {
    ["uid", "resourceVersion"].iter().all(|field| {
        preconditions[field].is_null() || preconditions[field] == object["metadata"][field]
    })
}

impl World {
    /// Returns the reply that the controller gets, and how long it takes to arrive.
    fn serve_over_network(&mut self, process: ProcessId, call: &Call) -> (Reply, Duration) {
        if let Some(loss) = self.take_request_fault(process, call) {
            return (self.lose(loss, process, call), Duration::ZERO);
        }
        if !self.has_fault(Fault::UnreliableRequests) {
            return (self.serve(process, call), Duration::ZERO);
        }
        let latency = Duration::from_millis(self.random.u64(..100));
        match self.random.u32(..20) {
            0 => (failure(500, "InternalError", "etcd is busy"), latency),
            1 => {
                drop(self.serve(process, call));
                (failure(504, "Timeout", "the request timed out"), latency)
            }
            2 => (self.serve(process, call), 20 * latency),
            _ => (self.serve(process, call), latency),
        }
    }

    /// Counts a write, and returns the fault if this request is the one to fail. Watches and Events
    /// never fail.
    fn take_request_fault(&mut self, process: ProcessId, call: &Call) -> Option<Loss> {
        let fault = self.request_fault.as_mut()?;
        let arrives = self.processes.is_running(process) && self.api_up_since.is_some();
        if !arrives || call.kind == Kind::Empty || call.query.contains_key("watch") {
            return None;
        }
        if call.method != Method::GET && !call.is_dry_run() {
            fault.write = fault.write.saturating_sub(1);
        }
        // If the upgrade finishes before the chosen write, the fault hits the write of its terminal
        // status.
        let is_last = is_terminal(&call.body["status"]);
        Some(
            self.request_fault
                .take_if(|fault| fault.write == 0 || is_last)?
                .loses,
        )
    }

    fn lose(&mut self, loss: Loss, process: ProcessId, call: &Call) -> Reply {
        self.log(format!("* {loss:?} lost at {} {}", call.method, call.path));
        self.script.last_disturbance = self.now;
        if loss != Loss::Request {
            drop(self.serve(process, call));
        }
        if loss == Loss::Controllers {
            self.crash_controllers();
            return Reply::Never;
        }
        failure(504, "Timeout", "the request timed out")
    }

    fn serve(&mut self, process: ProcessId, call: &Call) -> Reply {
        if !self.processes.is_running(process) || !self.count_request() {
            return Reply::Never;
        }
        if self.api_up_since.is_none() {
            return failure(503, "ServiceUnavailable", "the API server is down");
        }
        if call.method == Method::GET {
            return self.read(call);
        }
        if self.has_fault(Fault::WritesFail) {
            return failure(500, "InternalError", "etcdserver: leader changed");
        }
        let version = self.store.log.len();
        let reply = self.write(call);
        if self.store.log.len() == version {
            return reply;
        }
        let crashes = self.faults.take(Fault::CrashAfterWrite);
        let is_lost = self.faults.take(Fault::ResponseLost);
        if crashes {
            self.crash_controllers();
        }
        // A disturbance that is due at the start of a step precedes the controller's next request.
        self.apply_due_disturbances();
        self.deliver_watch_events();
        if !self.processes.is_running(process) {
            Reply::Never
        } else if is_lost {
            failure(504, "Timeout", "the request timed out")
        } else {
            reply
        }
    }

    fn read(&mut self, call: &Call) -> Reply {
        if call.kind == Kind::Discovery {
            return discovery(call.path.trim_start_matches("/apis/"));
        }
        let namespace = call.filter.namespace.as_deref();
        if call.kind == Kind::Lease && namespace == Some(HEARTBEAT_NAMESPACE) {
            self.publish_heartbeats();
        }
        if call.name.is_some() {
            return match self.find(call) {
                Some(object) => Reply::Json(200, render(&object, call.metadata_only)),
                None => failure(404, "NotFound", "not found"),
            };
        }
        if call.query.contains_key("watch") {
            let (events, receiver) = unbounded();
            self.watches.push(Watch {
                kind: call.kind,
                filter: call.filter.clone(),
                metadata_only: call.metadata_only,
                position: call.query["resourceVersion"].parse().unwrap(),
                events,
            });
            self.deliver_watch_events();
            return Reply::Watch(receiver);
        }
        let mut objects = self.store.list(call.kind);
        objects.retain(|object| call.filter.matches(object));
        let items = objects
            .iter()
            .map(|item| render(item, call.metadata_only))
            .collect::<Vec<_>>()
            .join(",");
        let metadata = json!({"resourceVersion": self.store.log.len().to_string()});
        let list = format!(
            r#"{{"apiVersion":"v1","kind":"List","metadata":{metadata},"items":[{items}]}}"#
        );
        Reply::Json(200, list)
    }

    fn find(&self, call: &Call) -> Option<Object> {
        let object = self.store.get(call.kind, call.name.as_ref()?)?;
        call.filter.matches(&object).then_some(object)
    }

    fn write(&mut self, call: &Call) -> Reply {
        if call.name.is_none() {
            assert_eq!(call.method, Method::POST, "unsupported request");
            return self.post(call);
        }
        let Some(object) = self.find(call) else {
            return failure(404, "NotFound", "not found");
        };
        let preconditions = match call.method {
            Method::POST => &call.body["deleteOptions"]["preconditions"],
            Method::DELETE => &call.body["preconditions"],
            _ => &call.body["metadata"],
        };
        if !meets_preconditions(&object, preconditions) {
            return failure(409, "Conflict", "the object has been modified");
        }
        match (&call.method, call.subresource.as_deref()) {
            (&Method::PATCH, _) => self.merge(call, &object),
            (&Method::POST, Some("eviction")) => self.evict(call, &object),
            (&Method::DELETE, None) => {
                if call.kind == Kind::Pod {
                    self.check_pod_deletion(&object);
                }
                let how = Deletion {
                    foreground: call.body["propagationPolicy"] == "Foreground",
                    grace: call.body["gracePeriodSeconds"].as_u64(),
                };
                self.delete(call.kind, &object, how, call.actor());
                success()
            }
            other => panic!("the model does not serve {other:?}"),
        }
    }

    fn post(&mut self, call: &Call) -> Reply {
        let mut value = call.body.clone();
        value["metadata"]["namespace"] = json!(call.filter.namespace);
        if call.kind == Kind::Pod
            && let Err(message) = self.admit_pod(&value)
        {
            return failure(403, "Forbidden", message);
        }
        if call.kind == Kind::Pod && self.is_webhook_down(text(&value["metadata"]["namespace"])) {
            let message = "Internal error occurred: failed calling webhook \"pods.example.com\": \
                           no endpoints available for service \"webhook\"";
            return failure(500, "InternalError", message);
        }
        let name = text(&value["metadata"]["name"]);
        if self.store.get(call.kind, name).is_some() {
            return failure(409, "AlreadyExists", "already exists");
        }
        if call.is_dry_run() || call.kind == Kind::Empty {
            return Reply::Json(201, value.to_string());
        }
        if call.kind == Kind::NodeOp {
            // An upgrade cannot set this timeout, and an hour of polling is slow to simulate.
            value["spec"]["nodeReadyTimeoutSeconds"] = json!(crate::scenario::NODE_READY_TIMEOUT);
            // Nor can a NodeConfig set this one.
            if value["metadata"]["labels"][LABEL_NODECONFIG].is_string() {
                value["spec"]["rebootTimeoutSeconds"] = json!(crate::scenario::REBOOT_TIMEOUT);
            }
        }
        let created = self.create(call.kind, value, call.actor());
        Reply::Json(201, created.json().to_owned())
    }

    /// Simulates the admission plugins for a Pod of an operation.
    pub(crate) fn admit_pod(&self, pod: &Value) -> Result<(), &'static str> {
        if self.has_fault(Fault::QuotaExceeded) {
            Err("exceeded quota: pods")
        } else if self.has_fault(Fault::HostPidDenied) && pod["spec"]["hostPID"] == true {
            Err("a policy denies hostPID")
        } else {
            Ok(())
        }
    }

    fn merge(&mut self, call: &Call, object: &Object) -> Reply {
        let is_target = call.kind == Kind::Node && object.name() == self.scenario.target();
        if is_target && self.has_fault(Fault::NodePatchesDenied) {
            return failure(403, "Forbidden", "a policy denies changes of this Node");
        }
        assert!(call.body.is_object(), "only merge patches are supported");
        let mut value = object.to_value();
        if call.subresource.is_some() {
            fake_apiserver::merge(&mut value["status"], &call.body["status"]);
        } else {
            fake_apiserver::merge(&mut value, &call.body);
            if call.kind == Kind::NodeOp
                && call.body["spec"].is_object()
                && let Err(message) = admission::validate_edit(object, &value)
            {
                return failure(422, "Invalid", &message);
            }
        }
        let updated = self.update(call.kind, object, value, call.actor());
        Reply::Json(200, render(&updated, call.metadata_only))
    }

    fn evict(&mut self, call: &Call, pod: &Object) -> Reply {
        if !self.pdb_allows_eviction(pod) {
            let status = json!({
                "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 429,
                "reason": "TooManyRequests",
                "message": "Cannot evict pod as it would violate the pod's disruption budget.",
                "details": {"causes": [{"reason": "DisruptionBudget"}]},
            });
            return Reply::Json(429, status.to_string());
        }
        if !call.is_dry_run() {
            self.check_eviction(pod);
            let grace = call.body["deleteOptions"]["gracePeriodSeconds"].as_u64();
            self.delete_by_eviction(pod, grace, call.actor());
        }
        success()
    }

    /// Carries out an eviction that the PDBs allow.
    pub(crate) fn delete_by_eviction(
        &mut self,
        pod: &Object,
        grace: Option<u64>,
        actor: Actor<'_>,
    ) {
        let how = Deletion {
            foreground: false,
            grace,
        };
        self.pods.get_mut(pod.name()).unwrap().was_evicted = true;
        self.delete(Kind::Pod, pod, how, actor);
        self.publish_pdbs();
    }

    /// Ends all watches with 410 Gone, like an API server that has compacted their history.
    pub(crate) fn expire_watches(&mut self) {
        let event = json!({"type": "ERROR", "object": {
            "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 410,
            "reason": "Expired", "message": "too old resource version",
        }});
        for watch in std::mem::take(&mut self.watches) {
            drop(watch.events.unbounded_send(format!("{event}\n").into()));
        }
    }

    /// Sends each watch the changes that it has not seen. During an outage, watches hang.
    pub(crate) fn deliver_watch_events(&mut self) {
        if self.api_up_since.is_none() {
            return;
        }
        let mut watches = std::mem::take(&mut self.watches);
        watches.retain(|watch| !watch.events.is_closed());
        for watch in &mut watches {
            let is_stale = self.has_fault(Fault::StaleCache(watch.kind));
            while let Some(change) = self.store.log.get(watch.position) {
                if change.kind == watch.kind && watch.filter.matches(&change.object) {
                    if is_stale && !self.is_due(change.at + WATCH_LAG) {
                        break;
                    }
                    let object = render(&change.object, watch.metadata_only);
                    let line = format!("{{\"type\":\"{}\",\"object\":{object}}}\n", change.event);
                    self.sent_bytes += line.len();
                    drop(watch.events.unbounded_send(line.into()));
                }
                watch.position += 1;
            }
        }
        self.watches = watches;
    }
}
