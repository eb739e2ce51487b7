//! Runs a controller as a separate process, with real signals, a real admin port, and an API server
//! that starts late.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "everything here is a test"
)]

use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, StatusCode, Uri};
use clap::Parser;
use fake_apiserver::{Call, Objects};
use operator_runtime::args::RuntimeArgs;
use operator_runtime::metrics::{Labels, ObjectGauge, ObjectSeries};
use operator_runtime::run::{Runtime, run};
use prometheus_client::metrics::counter::Counter;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Variable with the arguments of the controller, set in the child process.
const ARGUMENTS: &str = "OPERATOR_RUNTIME_TEST_ARGUMENTS";
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    runtime: RuntimeArgs,
    /// Number of nodes in the metrics. On a busy machine, an unoptimized scrape of thousands keeps
    /// the controller's only thread from renewing a short Lease.
    #[arg(long, default_value_t = 1)]
    nodes: usize,
}

const NODE: ObjectGauge = ObjectGauge {
    name: "node_info",
    help: "A node",
};

/// Returns series of nodes, of which 5,000 almost fill a scrape.
fn nodes(count: usize) -> Vec<ObjectSeries> {
    let node = |number: usize| {
        let labels = Labels::default()
            .with("node", format!("{number:0250}"))
            .with("image", "i".repeat(250));
        [labels.series(&NODE, 1)].into()
    };
    (0..count).map(node).collect()
}

/// Logs when it is dropped.
struct Background;

impl Drop for Background {
    fn drop(&mut self) {
        eprintln!("the background task has ended");
    }
}

/// Runs in the child process: a controller with a background task, which finishes its work one
/// second after it was asked to stop. Does nothing in a normal test run.
#[test]
fn controller_process() {
    let Ok(words) = std::env::var(ARGUMENTS) else {
        return;
    };
    let arguments = Arguments::parse_from(std::iter::once("controller").chain(words.split(' ')));
    let count = arguments.nodes;
    let result = run(
        "sample-controller",
        "1.2.3",
        &arguments.runtime,
        |runtime: Runtime| async move {
            runtime.readiness.wait_for("cache");
            runtime.metrics.register(|registry| {
                registry.register("work", "Work", Counter::<u64>::default());
            });
            runtime
                .metrics
                .describe_objects(&[&NODE], move || nodes(count));
            tokio::spawn(async {
                let _background = Background;
                std::future::pending::<()>().await;
            });
            runtime.requests.leadership.acquired().await;
            runtime.readiness.reached("cache");
            // The response is a Lease, and kube logs it because it is not a number.
            let path = "/apis/coordination.k8s.io/v1/namespaces/system/leases/sample-controller";
            let request = http::Request::get(path).body(Vec::new()).unwrap();
            let client = &runtime.requests.client_without_retry();
            client.request::<u8>(request).await.unwrap_err();
            eprintln!("a response could not be parsed");
            runtime.shutdown.cancelled().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            eprintln!("the running work is finished");
            Ok(())
        },
    );
    // The exit code of the test harness does not show the error.
    if let Err(error) = result {
        eprintln!("error: {error:#}");
        std::process::exit(3);
    }
}

/// A child process that is killed when dropped, even if the test fails.
struct Controller {
    child: Child,
    lines: Receiver<String>,
}

impl Controller {
    fn start(arguments: &str) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "controller_process", "--nocapture"])
            .env(ARGUMENTS, arguments)
            .env_remove("LOG_LEVEL")
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let log = BufReader::new(child.stderr.take().unwrap()).lines();
        let (read, lines) = mpsc::channel();
        std::thread::spawn(move || log.map(Result::unwrap).try_for_each(|line| read.send(line)));
        Self { child, lines }
    }

    /// Reads log lines up to the first one that contains the text.
    fn line_with(&self, text: &str) -> String {
        let mut before = String::new();
        let started_at = Instant::now();
        while let Ok(line) = self
            .lines
            .recv_timeout(TIMEOUT.saturating_sub(started_at.elapsed()))
        {
            if line.contains(text) {
                return line;
            }
            before.push_str(&line);
            before.push('\n');
        }
        panic!("no line with \"{text}\" within {TIMEOUT:?} in\n{before}");
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    fn exit_code(&mut self) -> Option<i32> {
        let started_at = Instant::now();
        while started_at.elapsed() < TIMEOUT {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("the process does not end");
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// An API server that answers all requests with an error until it is up.
struct Server {
    port: u16,
    is_up: Arc<AtomicBool>,
}

impl Server {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let is_up = Arc::new(AtomicBool::new(false));
        let answers = Arc::clone(&is_up);
        let objects = Arc::new(Mutex::new(Objects::default()));
        let router = Router::new().fallback(async move |method: Method, uri: Uri, body: Bytes| {
            if !answers.load(Ordering::Relaxed) {
                return (StatusCode::SERVICE_UNAVAILABLE, String::new());
            }
            let call = Call {
                method: method.to_string(),
                path: uri.path().to_owned(),
                query: String::new(),
                body: serde_json::from_slice(&body).unwrap_or_default(),
            };
            let (code, body) = objects.lock().unwrap().serve(&call);
            (StatusCode::from_u16(code).unwrap(), body.to_string())
        });
        std::thread::spawn(move || serve(listener, router));
        Self { port, is_up }
    }

    fn set_up(&self, is_up: bool) {
        self.is_up.store(is_up, Ordering::Relaxed);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn serve(listener: TcpListener, router: Router) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    axum::serve(listener, router).await.unwrap();
}

/// Returns a kubeconfig for this server. The file exists until it is dropped.
fn kubeconfig(server: &Server) -> tempfile::NamedTempFile {
    let port = server.port;
    let mut file = tempfile::NamedTempFile::new().unwrap();
    write!(
        file,
        r#"{{"apiVersion":"v1","kind":"Config","current-context":"c",
            "clusters":[{{"name":"c","cluster":{{"server":"http://127.0.0.1:{port}"}}}}],
            "users":[{{"name":"c","user":{{"token":"t"}}}}],
            "contexts":[{{"name":"c","context":{{"cluster":"c","user":"c"}}}}]}}"#
    )
    .unwrap();
    file
}

fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn wait_until_ready(address: &str) {
    let started_at = Instant::now();
    loop {
        let answer = get(address, "/readyz");
        if answer.starts_with("HTTP/1.1 200") {
            return;
        }
        assert!(started_at.elapsed() < TIMEOUT, "never ready: {answer}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn admin_address(line: &str) -> String {
    let line: serde_json::Value = serde_json::from_str(line).unwrap();
    line["admin_address"].as_str().unwrap().to_owned()
}

#[test]
fn controller_leads_again_after_losing_lease() {
    let server = Server::start();
    let file = kubeconfig(&server);
    let mut controller = Controller::start(&format!(
        "--log-format=json --admin-address=127.0.0.1:0 --lease-namespace=system --identity=a \
         --lease-duration-seconds=8 --kubeconfig={}",
        file.path().display()
    ));
    let address = admin_address(&controller.line_with("starting"));
    controller.line_with("failed to read lease");
    assert!(get(&address, "/livez").starts_with("HTTP/1.1 200"));
    assert!(get(&address, "/readyz").ends_with("waiting for: api-server, cache\n"));

    server.set_up(true);
    controller.line_with("acquired leadership");
    wait_until_ready(&address);

    server.set_up(false);
    let line = controller.line_with("lost the lease");
    assert!(line.contains("accepted no renewal in time"), "{line}");
    controller.line_with("the background task has ended");
    controller.line_with("failed to read lease");
    assert!(get(&address, "/livez").starts_with("HTTP/1.1 200"));

    server.set_up(true);
    controller.line_with("acquired leadership");
    wait_until_ready(&address);
    let metrics = get(&address, "/metrics");
    let work = "\nkairos_work_total{controller=\"sample-controller\"} 0\n";
    assert_eq!(metrics.matches(work).count(), 1);
    let changes = "_leader_election_transitions_total{controller=\"sample-controller\"} 3\n";
    assert!(metrics.contains(changes), "{metrics:.5000}");

    controller.signal(Signal::TERM);
    controller.line_with("the running work is finished");
    assert_eq!(controller.exit_code(), Some(0));
}

#[test]
fn controller_stops_while_api_server_is_down() {
    let file = kubeconfig(&Server::start());
    let mut controller = Controller::start(&format!(
        "--log-format=json --admin-address=127.0.0.1:0 --lease-namespace=system --identity=a \
         --kubeconfig={}",
        file.path().display()
    ));
    controller.line_with("failed to read lease");
    controller.signal(Signal::INT);
    assert_eq!(controller.exit_code(), Some(0));
}

#[test]
fn response_bodies_are_never_logged() {
    let server = Server::start();
    server.set_up(true);
    let file = kubeconfig(&server);
    let controller = Controller::start(&format!(
        "--log-level=trace,kube_client::client=trace --admin-address=127.0.0.1:0 \
         --lease-namespace=system --identity=a --kubeconfig={}",
        file.path().display()
    ));
    loop {
        let line = controller.line_with("");
        assert!(!line.contains("holderIdentity"), "{line}");
        if line.contains("a response could not be parsed") {
            return;
        }
    }
}

#[test]
fn controller_runs_without_leader_election() {
    // This server fails every request, so no Lease can be acquired.
    let file = kubeconfig(&Server::start());
    let mut controller = Controller::start(&format!(
        "--log-format=json --admin-address=127.0.0.1:0 --leader-elect=false --kubeconfig={}",
        file.path().display()
    ));
    wait_until_ready(&admin_address(&controller.line_with("starting")));
    controller.signal(Signal::TERM);
    controller.line_with("the running work is finished");
    assert_eq!(controller.exit_code(), Some(0));
}

#[test]
fn invalid_argument_exits_with_message() {
    let mut controller =
        Controller::start("--log-level=loud,,= --lease-namespace=system --identity=a");
    let line = controller.line_with("error: ");
    assert!(line.contains("write error, warn, info"), "{line}");
    assert_eq!(controller.exit_code(), Some(3));
}

#[test]
fn scrape_flood_takes_little_memory() {
    let server = Server::start();
    let file = kubeconfig(&server);
    let controller = Controller::start(&format!(
        "--log-format=json --admin-address=127.0.0.1:0 --leader-elect=false --nodes=5000 \
         --kubeconfig={}",
        file.path().display()
    ));
    let address = admin_address(&controller.line_with("starting"));
    controller.line_with("a response could not be parsed");
    assert!(get(&address, "/metrics").len() > 2_500_000);
    // These clients read one byte, so the server holds the rest of each response.
    let scrape = |_| {
        let mut stream = TcpStream::connect(&address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    };
    let _flood: Vec<TcpStream> = (0..128).map(scrape).collect();

    let path = format!("/proc/{}/status", controller.child.id());
    let status = std::fs::read_to_string(path).unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    let kibibytes: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    println!("peak memory: {} MiB", kibibytes / 1024);
    assert!(kibibytes / 1024 < 100);
}
