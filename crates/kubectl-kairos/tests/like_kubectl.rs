//! Tests that the binary reads kubeconfigs and flags as kubectl does, and what it prints.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::fs;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fake_apiserver::socket::{Response, serve};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const TOKEN: &str = "hunter2";

/// An API server with a running upgrade in the namespace `other`, and a home directory.
struct World {
    home: TempDir,
    address: String,
    /// The heads of the requests, in lower case.
    requests: Arc<Mutex<String>>,
    _runtime: Runtime,
}

/// The exit code, and stdout followed by stderr.
type Output = (Option<i32>, String);

impl World {
    fn new() -> Self {
        Self::with(|_| None)
    }

    /// `intercept` gets the head of each request in lower case, and may replace the response.
    fn with(mut intercept: impl FnMut(&str) -> Option<Response> + Send + 'static) -> Self {
        let requests = Arc::<Mutex<String>>::default();
        let heads = Arc::clone(&requests);
        let runtime = Runtime::new().unwrap();
        let address = runtime.block_on(serve(move |_, request| {
            let (head, _) = request.split_once("\r\n\r\n").unwrap_or_default();
            let head = head.replace('\r', "").to_lowercase() + "\n";
            heads.lock().unwrap().push_str(&head);
            if let Some(response) = intercept(&head) {
                return response;
            }
            if head.contains("/namespaces/silent/") {
                return Response::Never;
            }
            Response::ok(respond(head.split([' ', '?']).nth(1).unwrap_or_default()).to_string())
        }));
        let world = Self {
            home: tempfile::tempdir().unwrap(),
            address,
            requests,
            _runtime: runtime,
        };
        world.write("config", world.kubeconfig(&json!({"token": TOKEN})));
        world
    }

    fn kubeconfig(&self, user: &Value) -> String {
        let context = json!({"cluster": "a", "user": "ann", "namespace": "team"});
        let server = format!("http://{}", self.address);
        let kubeconfig = json!({
            "current-context": "a",
            "clusters": [{"name": "a", "cluster": {"server": server}}],
            "users": [{"name": "ann", "user": user}],
            "contexts": [{"name": "a", "context": context}],
        });
        kubeconfig.to_string()
    }

    fn write(&self, file: &str, bytes: impl AsRef<[u8]>) {
        let path = self.home.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    fn run_with(&self, kubeconfigs: &str, args: &[&str]) -> Output {
        self.requests.lock().unwrap().clear();
        let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
            .args(args)
            .current_dir(self.home.path())
            .env_clear()
            .env("HOME", self.home.path())
            .env("KUBECONFIG", kubeconfigs)
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), text)
    }

    fn run(&self, args: &[&str]) -> Output {
        self.run_with("config", args)
    }

    fn count(&self, part: &str) -> usize {
        self.requests.lock().unwrap().matches(part).count()
    }

    #[track_caller]
    fn assert_sent(&self, output: &Output, parts: &[&str]) {
        assert_eq!(output.0, Some(0), "{output:?}");
        let requests = self.requests.lock().unwrap();
        for part in parts {
            assert!(requests.contains(part), "{part}: {requests}");
        }
    }
}

fn respond(path: &str) -> Value {
    let upgrade = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "kairos", "namespace": "other"},
        "spec": {"image": "os:1"},
        "status": {"phase": "Running"},
    });
    let node = json!({
        "metadata": {"name": "worker-1", "labels": {"kairos.io/release": "v4.7.0"}},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    });
    let items = match path.rsplit('/').next() {
        Some("kairos") => return upgrade,
        Some("nodeopupgrades") if !path.contains("/team/") => vec![upgrade],
        Some("nodes") => vec![node],
        _ => Vec::new(),
    };
    json!({"metadata": {}, "items": items})
}

#[track_caller]
fn assert_fails((code, text): &Output, cause: &str) {
    assert_eq!(*code, Some(1), "{text}");
    assert!(text.contains(cause) && !text.contains(TOKEN), "{text}");
}

#[test]
fn empty_namespace_means_that_of_context() {
    let world = World::new();
    assert_fails(&world.run(&["pause", "-n", ""]), "no upgrade was found");
    assert!(!world.requests.lock().unwrap().contains("patch "));
    let (_, manifest) = world.run(&["upgrade", "os:1", "-n", "", "--dry-run=client"]);
    assert!(!manifest.contains("namespace"), "{manifest}");
}

#[test]
fn empty_flags_are_unset() {
    let world = World::new();
    for flag in ["--kubeconfig", "--context", "--cluster", "--user", "--as"] {
        let output = world.run(&["status", flag, ""]);
        world.assert_sent(&output, &["/namespaces/team/", "bearer hunter2\n"]);
        assert!(!world.requests.lock().unwrap().contains("impersonate"));
    }
}

#[test]
fn last_of_repeated_flags_wins() {
    let world = World::new();
    let output = world.run(&["status", "-n", "first", "-n", "last"]);
    world.assert_sent(&output, &["/namespaces/last/"]);
}

#[test]
fn names_stay_out_of_other_paths() {
    let world = World::new();
    assert_fails(
        &world.run(&["status", "-n", "a/b"]),
        "not a valid namespace",
    );
    assert_fails(&world.run(&["pause", "kairos?a"]), "named kairos?a");
    assert_eq!(*world.requests.lock().unwrap(), "");
}

#[test]
fn as_flag_impersonates() {
    let world = World::new();
    let output = world.run(&["status", "--as", "bob", "--as-group", "ops"]);
    world.assert_sent(
        &output,
        &["impersonate-user: bob", "impersonate-group: ops"],
    );
}

#[test]
fn request_timeout_ends_wait() {
    let world = World::new();
    let output = world.run(&["status", "a", "-n", "silent", "--request-timeout=250ms"]);
    assert_fails(&output, "within 0.25 s");
    for timeout in ["0", "0s", "90", "1m30s"] {
        world.assert_sent(&world.run(&["status", "--request-timeout", timeout]), &[]);
    }
}

#[test]
fn list_of_kubeconfigs_is_merged() {
    let world = World::new();
    // This is what kubectl writes into a file without contexts.
    world.write("unset", "current-context: \"\"\nclusters: null\n");
    world.write("empty", "");
    for list in ["missing:config", ":config:", "unset:empty:config"] {
        world.assert_sent(&world.run_with(list, &["status"]), &["/namespaces/team/"]);
    }
    assert_fails(&world.run_with("missing", &["status"]), "missing");
    assert_fails(&world.run(&["status", "--kubeconfig=missing"]), "missing");
}

#[test]
fn empty_fields_are_unset() {
    let world = World::new();
    let user = json!({"token": TOKEN, "username": "", "password": "", "tokenFile": "", "as": ""});
    world.write("config", world.kubeconfig(&user).replace("team", ""));
    let expected = ["/namespaces/default/", "bearer hunter2\n"];
    world.assert_sent(&world.run(&["status"]), &expected);
}

#[test]
fn token_may_have_line_end_or_byte_order_mark() {
    let world = World::new();
    world.write(
        ".kube/config",
        world.kubeconfig(&json!({"tokenFile": "token"})),
    );
    let utf16: Vec<u8> = "\u{feff}hunter2\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for bytes in [
        &b"hunter2"[..],
        b"hunter2\n",
        b"\xef\xbb\xbfhunter2",
        &utf16,
    ] {
        world.write(".kube/token", bytes);
        world.assert_sent(&world.run_with("", &["status"]), &["bearer hunter2\n"]);
    }
    world.write("config", world.kubeconfig(&json!({"token": "hunter2\n"})));
    world.assert_sent(&world.run(&["status"]), &["bearer hunter2\n"]);
}

#[test]
fn errors_name_cause_without_credential() {
    let world = World::new();
    let exec = |script: &str| {
        let version = "client.authentication.k8s.io/v1";
        let exec = json!({"apiVersion": version, "command": "/bin/sh", "args": ["-c", script]});
        world.kubeconfig(&json!({"exec": exec}))
    };
    let missing = json!({"exec": {"apiVersion": "client.authentication.k8s.io/v1",
        "command": "./cloud-login", "installHint": "Ask the platform team."}});
    let with_password = world
        .kubeconfig(&json!({}))
        .replace("http://", "https://ann:hunter2@");
    for (kubeconfig, cause) in [
        (
            "users:\n- name: ann\n  user:\n    token: hunter2\n\tas: bob\n".to_owned(),
            "from line 4 on",
        ),
        (
            "users:\n- name: ann\n  user: hunter2\n".to_owned(),
            "line 3",
        ),
        (world.kubeconfig(&json!({"token": "hunter2\nb"})), "token"),
        (
            world.kubeconfig(&json!({"tokenFile": "/dev/null"})),
            "no token",
        ),
        (exec("echo hunter2; exit 3"), "/bin/sh"),
        (exec(r#"echo '{"status": {"token": "hunter2"'"#), "plugin"),
        (
            exec(r#"printf %s '{"status": {"token": "hunter2\n"}}'"#),
            "token",
        ),
        (world.kubeconfig(&missing), "cloud-login"),
        (world.kubeconfig(&missing), "Ask the platform team."),
        (with_password, "is reachable"),
        ("#".repeat(17 << 20), "16 MiB"),
    ] {
        world.write("config", kubeconfig);
        assert_fails(&world.run(&["status"]), cause);
    }
}

#[test]
fn dry_run_rejects_invalid_flags() {
    let world = World::new();
    for (flag, code) in [
        ("--name=", 2),
        ("--name=Site_A", 2),
        ("--name=site-a.1", 0),
        ("--concurrency=150%", 2),
        ("--concurrency=0%", 2),
        ("--concurrency=-1", 2),
        ("--concurrency=all", 2),
        ("--concurrency=100%", 0),
        ("--concurrency=0", 0),
    ] {
        for command in [["upgrade", "--", "os:1"], ["run", "--", "true"]] {
            let args = [&[command[0], flag, "--dry-run=client"], &command[1..]].concat();
            let (found, text) = world.run(&args);
            assert_eq!(found, Some(code), "{args:?}: {text}");
        }
    }
}

#[test]
fn unknown_user_is_not_anonymous() {
    assert_fails(&World::new().run(&["status", "--user=an"]), "no user an");
}

#[test]
fn advised_command_quotes_flags() {
    let world = World::new();
    world.write("my $config", world.kubeconfig(&json!({})));
    let (_, text) = world.run(&["pause", "-n", "team", "--kubeconfig", "my $config"]);
    let words = shlex::split(text.split('`').nth(1).unwrap()).unwrap();
    assert!(words.contains(&"my $config".to_owned()), "{text}");
}

#[test]
fn status_prints_json() {
    let world = World::new();
    let json = |args: &[&str]| {
        let (_, text) = world.run(args);
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let upgrade = json(&["status", "kairos", "-o", "json"]);
    assert_eq!(upgrade["kind"], "NodeOpUpgrade");
    assert_eq!(upgrade["status"], json!({"phase": "Running"}));
    let overview = json(&["status", "-A", "-o", "json"]);
    assert_eq!(overview["items"], json!([upgrade]));
    let node = &overview["nodes"][0];
    assert_eq!(
        json!([node["name"], node["kairos"], node["ready"]]),
        json!(["worker-1", "v4.7.0", true])
    );
}

/// Returns a world that gives this response to the first `count` requests with this method.
fn rejecting(method: &'static str, count: usize, status: &str, body: &str) -> World {
    let mut responses = std::iter::repeat_n((status.to_owned(), body.to_owned()), count);
    World::with(move |head| {
        let (status, body) = head.starts_with(method).then(|| responses.next())??;
        Some(Response::Whole(status, body))
    })
}

const STATUS: [&str; 3] = ["status", "nodeopupgrade/kairos", "--request-timeout=2s"];
const RUN: [&str; 5] = ["run", "--keep", "--request-timeout=2s", "--", "true"];
const PAUSE: [&str; 3] = ["pause", "nodeopupgrade/kairos", "--request-timeout=2s"];

#[test]
fn busy_server_is_quoted_with_its_delay() {
    let stored = json!({"kind": "Status", "code": 503, "message": "etcd is down"}).to_string();
    for (status, body, expected, requests) in [
        ("429 -\r\nretry-after: 60", "Slow down.", "after 60 s", 1..2),
        (
            "429 -\r\nretry-after: 1",
            "Slow down.",
            "Slow down. (429",
            2..3,
        ),
        ("503 -", &stored, "etcd is down (503", 2..6),
        ("504 -", r#"{"error": "late"}"#, r#""late"} (504"#, 2..6),
        ("302 -", "Log in first.", "Log in first. (302", 1..2),
    ] {
        let world = rejecting("get", 1000, status, body);
        let output = world.run(&STATUS);
        assert_fails(&output, expected);
        assert!(!output.1.contains("is reachable"), "{output:?}");
        assert!(requests.contains(&world.count("get /")), "{status}");
    }
}

#[test]
fn throttled_request_is_repeated_after_its_delay() {
    for (method, args) in [("get", &STATUS[..]), ("patch", &PAUSE), ("post", &RUN)] {
        let world = rejecting(method, 1, "429 -\r\nretry-after: 1", "");
        let start = Instant::now();
        let (_, text) = world.run(args);
        assert!(!text.contains("429"), "{text}");
        assert!(start.elapsed() >= Duration::from_secs(1), "{method}");
    }
}

#[test]
fn write_with_unknown_result_is_reported_and_not_repeated() {
    for (status, body) in [
        ("504 -", r#"{"message": "Endpoint request timed out"}"#),
        ("502 -", r#"{"code": 14}"#),
        ("503 -", "{}"),
        ("500 -\r\nretry-after: 1", "<html>"),
    ] {
        for (method, args) in [("post /", &RUN[..]), ("patch /", &PAUSE)] {
            let world = rejecting(method, 1, status, body);
            assert_fails(&world.run(args), "anyway, so check");
            assert_eq!(world.count(method), 1, "{status}");
        }
    }
}

#[test]
fn watch_waits_for_retry_after() {
    let mut reads = 0..;
    let mut throttled = None;
    let world = World::with(move |head| {
        if !head.contains("/nodeopupgrades/kairos") {
            return None;
        }
        if reads.next()? == 2 {
            throttled = Some(Instant::now());
            let status = "429 -\r\nretry-after: 5".to_owned();
            return Some(Response::Whole(status, String::new()));
        }
        let has_waited = throttled?.elapsed() >= Duration::from_secs(5);
        let mut upgrade = respond("kairos");
        upgrade["status"]["phase"] = json!(if has_waited { "Completed" } else { "Failed" });
        Some(Response::ok(upgrade.to_string()))
    });
    world.assert_sent(&world.run(&[&STATUS[..], &["--watch"]].concat()), &[]);
}

#[test]
fn command_builds_one_client() {
    let build = json!({
        "metadata": {"name": "my"},
        "spec": {"image": {"push": true}},
        "status": {"phase": "Ready", "image": "os@sha256:1"},
    });
    let world = World::with(move |head| {
        let is_build = head.contains("/osartifacts/my");
        is_build.then(|| Response::ok(build.to_string()))
    });
    let script = r#"echo >> runs; echo '{"status": {"token": "hunter2"}}'"#;
    let version = "client.authentication.k8s.io/v1";
    let exec = json!({"apiVersion": version, "command": "/bin/sh", "args": ["-c", script]});
    world.write("config", world.kubeconfig(&json!({"exec": exec})));
    for args in [&["status"][..], &["upgrade", "osartifact/my", "--detach"]] {
        world.write("runs", "");
        let output = world.run(args);
        assert!(world.count("/nodeopupgrades") > 0, "{output:?}");
        // kube runs the credential plugin three times for each client.
        let runs = fs::read(world.home.path().join("runs")).unwrap().len();
        assert!((1..=3).contains(&runs), "{args:?}: {runs}");
    }
}

#[test]
fn base64_may_have_line_breaks() {
    let world = World::new();
    let certified = rcgen::generate_simple_self_signed(["ann".to_owned()]).unwrap();
    for line_end in ["\n", "\r\n"] {
        let wrapped = |pem: String| {
            let text = BASE64_STANDARD.encode(pem);
            let lines = text.as_bytes().chunks(76);
            let lines = lines.map(|line| str::from_utf8(line).unwrap().to_owned() + line_end);
            lines.collect::<String>()
        };
        let user = json!({
            "client-certificate-data": wrapped(certified.cert.pem()),
            "client-key-data": wrapped(certified.signing_key.serialize_pem()),
        });
        let mut config: Value = serde_json::from_str(&world.kubeconfig(&user)).unwrap();
        config["clusters"][0]["cluster"]["certificate-authority-data"] =
            json!(wrapped(certified.cert.pem()));
        world.write("config", config.to_string());
        world.assert_sent(&world.run(&["status"]), &[]);
    }
}
