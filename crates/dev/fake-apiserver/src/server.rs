//! A fake API server whose responses come from a function.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::header::ACCEPT;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use tower_test::mock::SendResponse;

use crate::call::{Answer, Call, rejection};
use crate::objects::Objects;

const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// Sends the response to one request.
struct Responder {
    channel: SendResponse<Response<Body>>,
    format: Format,
    sent_bytes: Arc<AtomicUsize>,
}

/// What the header `Accept` of a request asks for.
#[derive(Clone, Copy)]
enum Format {
    Whole,
    /// Only the metadata of one object.
    Metadata,
}

impl Format {
    fn from_header(accept: &str) -> Self {
        if accept.contains("as=PartialObjectMetadata;") {
            Self::Metadata
        } else {
            Self::Whole
        }
    }
}

impl Responder {
    fn send_json(self, code: u16, body: &Value) {
        let text = match self.format {
            Format::Metadata if code < 300 => {
                let metadata = &body["metadata"];
                json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata",
                    "metadata": metadata})
                .to_string()
            }
            Format::Whole | Format::Metadata => body.to_string(),
        };
        self.send(code, text);
    }

    fn send(self, code: u16, body: String) {
        self.sent_bytes.fetch_add(body.len(), Ordering::Relaxed);
        let body = Body::from(body.into_bytes());
        let response = Response::builder().status(code).body(body);
        self.channel.send_response(response.unwrap());
    }
}

/// Returns a client whose requests go to `take`, in the order of their arrival.
fn connect(
    sent_bytes: Arc<AtomicUsize>,
    mut take: impl FnMut(Call, Responder) + Send + 'static,
) -> Client {
    let (service, mut handle) = tower_test::mock::pair::<Request<Body>, Response<Body>>();
    tokio::spawn(async move {
        while let Some((request, channel)) = handle.next_request().await {
            let (parts, body) = request.into_parts();
            let bytes = body.collect().await.unwrap().to_bytes();
            let call = Call {
                method: parts.method.to_string(),
                path: parts.uri.path().to_owned(),
                query: parts.uri.query().unwrap_or_default().to_owned(),
                body: serde_json::from_slice(&bytes).unwrap_or(Value::Null),
            };
            let accept = parts
                .headers
                .get(ACCEPT)
                .map(|value| value.to_str().unwrap());
            let responder = Responder {
                channel,
                format: Format::from_header(accept.unwrap_or_default()),
                sent_bytes: Arc::clone(&sent_bytes),
            };
            take(call, responder);
        }
    });
    Client::new(service, "default")
}

async fn watch(objects: Arc<Mutex<Objects>>, call: Call, responder: Responder) {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let events = objects.lock().unwrap().events(&call);
        if !events.is_empty() {
            return responder.send(200, events);
        }
    }
}

/// How an [`ApiServer`] reacts to a request.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Respond with this code and body.
    Json(u16, Value),
    /// Respond after this delay.
    Later(Duration, u16, Value),
    /// Answer a watch as soon as these objects have events for it. The client then resumes it.
    Watch(Arc<Mutex<Objects>>),
    /// Never respond.
    Never,
}

impl Reply {
    /// Returns an error like the API server.
    pub fn rejection(code: u16, reason: &str) -> Self {
        rejection(code, reason).into()
    }
}

impl From<Answer> for Reply {
    fn from((code, body): Answer) -> Self {
        Self::Json(code, Arc::unwrap_or_clone(body))
    }
}

/// An API server that handles requests immediately and records all of them. Clones share it.
#[derive(Clone)]
pub struct ApiServer {
    client: Client,
    requests: Arc<Mutex<Vec<Call>>>,
    in_flight: Arc<Mutex<InFlight>>,
    sent_bytes: Arc<AtomicUsize>,
}

/// Counts of requests in flight.
#[derive(Default)]
struct InFlight {
    current: usize,
    max: usize,
}

impl ApiServer {
    /// Starts a server on the current runtime. `reply` answers its requests.
    pub fn start(mut reply: impl FnMut(&Call) -> Reply + Send + 'static) -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let in_flight = Arc::new(Mutex::new(InFlight::default()));
        let log = Arc::clone(&requests);
        let waiting = Arc::clone(&in_flight);
        let mut unanswered = Vec::new();
        let sent_bytes = Arc::default();
        let client = connect(Arc::clone(&sent_bytes), move |call, responder| {
            let reply = reply(&call);
            log.lock().unwrap().push(call.clone());
            let mut in_flight = waiting.lock().unwrap();
            in_flight.max = in_flight.max.max(in_flight.current + 1);
            match reply {
                Reply::Json(code, body) => responder.send_json(code, &body),
                Reply::Later(delay, code, body) => {
                    in_flight.current += 1;
                    let waiting = Arc::clone(&waiting);
                    tokio::spawn(async move {
                        tokio::time::sleep(delay).await;
                        waiting.lock().unwrap().current -= 1;
                        responder.send_json(code, &body);
                    });
                }
                Reply::Watch(objects) => drop(tokio::spawn(watch(objects, call, responder))),
                Reply::Never => {
                    in_flight.current += 1;
                    unanswered.push(responder);
                }
            }
        });
        Self {
            client,
            requests,
            in_flight,
            sent_bytes,
        }
    }

    /// Starts a server with these objects, which the test can see and change.
    pub fn with(objects: &Arc<Mutex<Objects>>) -> Self {
        let objects = Arc::clone(objects);
        Self::start(move |call| objects.lock().unwrap().serve(call).into())
    }

    /// Returns a client of this server.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns all requests, in the order of their arrival.
    pub fn requests(&self) -> Vec<Call> {
        self.requests.lock().unwrap().clone()
    }

    /// Returns the paths of all requests, in the order of their arrival.
    pub fn paths(&self) -> Vec<String> {
        let requests = self.requests();
        requests.into_iter().map(|call| call.path).collect()
    }

    /// Returns the size of all response bodies so far.
    pub fn sent_bytes(&self) -> usize {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Returns the largest number of requests that were in flight at the same time.
    pub fn max_in_flight(&self) -> usize {
        self.in_flight.lock().unwrap().max
    }
}
