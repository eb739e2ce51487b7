//! An API server that stores anything, with lists, watches and selectors for all kinds. The server
//! of the model has only the kinds of a NodeOp, and names that are unique across namespaces.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fake_apiserver::{Call, Objects};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};

/// The kinds that a controller lists or watches.
const PLURALS: [&str; 10] = [
    "nodes",
    "pods",
    "jobs",
    "events",
    "poddisruptionbudgets",
    "persistentvolumes",
    "volumeattachments",
    "nodeops",
    "nodeopupgrades",
    "osartifacts",
];
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// The objects of a cluster, by request path.
#[derive(Default)]
pub(crate) struct Store {
    objects: Objects,
    /// Path and watch event of each change. Its resourceVersion is its index plus one.
    log: Vec<(String, Value)>,
    /// Method and path of each write by a controller.
    pub(crate) writes: Vec<(String, String)>,
}

impl Store {
    /// Returns an object, or null.
    pub(crate) fn get(&self, path: &str) -> &Value {
        self.objects.get(path).unwrap_or(&Value::Null)
    }

    /// Returns the paths of all objects whose path contains this text.
    pub(crate) fn paths(&self, part: &str) -> Vec<String> {
        self.objects
            .objects
            .keys()
            .filter(|path| path.contains(part))
            .cloned()
            .collect()
    }

    /// Creates an object in the collection with this path, and returns its own path.
    pub(crate) fn create(&mut self, collection: &str, object: Value) -> String {
        let path = format!("{collection}/{}", text(&object["metadata"]["name"]));
        assert_eq!(self.write("POST", collection, object).0, 201, "{path}");
        path
    }

    /// Sends a write, and returns the status code and the body of the response.
    pub(crate) fn write(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let stored_at = match method {
            "POST" => format!("{path}/{}", text(&body["metadata"]["name"])),
            _ => path.trim_end_matches("/status").to_owned(),
        };
        let (code, mut object) = self.serve(method, path, body);
        if code >= 300 {
            return (code, object);
        }
        object["metadata"]["resourceVersion"] = json!((self.log.len() + 1).to_string());
        let event = match self.objects.objects.get_mut(&stored_at) {
            Some(stored) => {
                stored.clone_from(&object);
                "MODIFIED"
            }
            None => "DELETED",
        };
        let event = json!({"type": event, "object": object});
        self.log.push((stored_at, event));
        (code, object)
    }

    fn serve(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let (code, object) = self.objects.serve(&Call {
            method: method.to_owned(),
            path: path.to_owned(),
            query: String::new(),
            body,
        });
        (code, Arc::unwrap_or_clone(object))
    }

    fn list(&self, filter: &Filter<'_>) -> String {
        let items: Vec<String> = self
            .objects
            .objects
            .iter()
            .filter(|(path, object)| filter.matches(path, object))
            .map(|(_, object)| object.to_string())
            .collect();
        let metadata = json!({"resourceVersion": self.log.len().to_string()});
        format!(r#"{{"metadata":{metadata},"items":[{}]}}"#, items.join(","))
    }

    /// Returns the watch events after this resourceVersion.
    fn events(&self, filter: &Filter<'_>, version: usize) -> Vec<String> {
        self.log[version..]
            .iter()
            .filter(|(path, event)| filter.matches(path, &event["object"]))
            .map(|(_, event)| event.to_string())
            .collect()
    }
}

/// Returns a JSON string, or "" for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The collection and the selectors of a list or watch.
struct Filter<'a> {
    collection: &'a str,
    query: &'a BTreeMap<String, String>,
}

impl Filter<'_> {
    fn matches(&self, path: &str, object: &Value) -> bool {
        let (collection, _) = path.rsplit_once('/').unwrap();
        let is_across_namespaces = !self.collection.contains("/namespaces/")
            && collection.rsplit('/').next() == self.collection.rsplit('/').next();
        let field = |path: &str| path.split('.').fold(object, |value, key| &value[key]);
        (collection == self.collection || is_across_namespaces)
            && self.selects("labelSelector", |key| &object["metadata"]["labels"][key])
            && self.selects("fieldSelector", field)
    }

    fn selects<'a>(&self, parameter: &str, value_of: impl Fn(&str) -> &'a Value) -> bool {
        self.query
            .get(parameter)
            .into_iter()
            .flat_map(|selector| selector.split(','))
            .all(|term| match term.split_once('=') {
                Some((key, value)) => value_of(key) == value,
                None => !value_of(term).is_null(),
            })
    }
}

/// Returns a client of an API server with these objects and this clock.
pub(crate) fn client(
    store: &Arc<Mutex<Store>>,
    now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
) -> Client {
    let store = Arc::clone(store);
    let service = tower::service_fn(move |request: Request<Body>| {
        let store = Arc::clone(&store);
        let now = now();
        async move {
            let (code, body) = respond(&store, request, now).await;
            let response = Response::builder().status(code);
            Ok::<_, Infallible>(response.body(Body::from(body.into_bytes())).unwrap())
        }
    });
    Client::new(service, "default")
}

async fn respond(store: &Mutex<Store>, request: Request<Body>, now: Timestamp) -> (u16, String) {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let mut body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let method = parts.method.as_str();
    let path = parts.uri.path();
    let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
    let query: BTreeMap<String, String> = query.into_owned().collect();
    let filter = Filter {
        collection: path,
        query: &query,
    };
    // A watch ends after its first events, and the controller resumes it.
    if query.contains_key("watch") {
        let mut version = query["resourceVersion"].parse().unwrap();
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let store = store.lock();
            let events = store.events(&filter, version);
            if !events.is_empty() {
                return (200, events.join("\n"));
            }
            version = store.log.len();
        }
    }

    let mut store = store.lock();
    let last = path.rsplit('/').next().unwrap();
    let (code, object) = match method {
        "GET" if PLURALS.contains(&last) => return (200, store.list(&filter)),
        "GET" => store.serve(method, path, body),
        _ if query.contains_key("dryRun") || path.contains("/events") => (201, body),
        _ if last == "eviction" => {
            store.write("DELETE", path.trim_end_matches("/eviction"), Value::Null)
        }
        _ => {
            if method == "POST" {
                body["metadata"]["creationTimestamp"] = json!(now);
            }
            store.writes.push((method.to_owned(), path.to_owned()));
            store.write(method, path, body)
        }
    };
    (code, object.to_string())
}
