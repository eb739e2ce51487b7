//! Tests `logs`, `status --watch`, `configure` and `rollback` against a stub API server. They run
//! the binary, because they are about what reaches stdout and stderr.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::collections::VecDeque;
use std::fs;
use std::process::Command;

use fake_apiserver::socket::{Response, serve};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

/// The name of a node for which the plugin prints as if to a terminal with colors.
const COLORED: &str = "colored";

#[derive(Debug)]
struct Output {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

/// Runs the plugin. `respond` gets the path and query of each request, and returns the body.
fn kairos(args: &str, mut respond: impl FnMut(&str) -> String + Send + 'static) -> Output {
    kairos_with(args, move |path| Response::ok(respond(path)))
}

/// Like [`kairos`], for responses with any status.
fn kairos_with(args: &str, mut respond: impl FnMut(&str) -> Response + Send + 'static) -> Output {
    let runtime = Runtime::new().unwrap();
    let respond = move |_: &str, request: &str| respond(request.split(' ').nth(1).unwrap());
    let server = format!("http://{}", runtime.block_on(serve(respond)));
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    let config = json!({
        "current-context": "a",
        "clusters": [{"name": "a", "cluster": {"server": server}}],
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
    });
    fs::write(&kubeconfig, config.to_string()).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .args(args.split(' '))
        .env_clear()
        .env("KUBECONFIG", kubeconfig.path())
        .envs(args.ends_with(COLORED).then_some(("CLICOLOR_FORCE", "1")))
        .output()
        .unwrap();
    Output {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

fn object(name: &str, status: &Value) -> String {
    json!({"metadata": {"name": name}, "status": status}).to_string()
}

fn build(phase: &str, reason: &str, message: &str) -> String {
    let ready = json!({
        "type": "Ready", "status": "False", "reason": reason, "message": "",
        "lastTransitionTime": "2026-12-24T00:00:00Z",
    });
    object(
        "my",
        &json!({"phase": phase, "message": message, "conditions": [ready]}),
    )
}

/// Serves a build that is Pending for three reads, and then fails.
fn pending_build(reason: &'static str, message: &'static str) -> impl FnMut(&str) -> String {
    let mut pending = std::iter::repeat_n(build("Pending", reason, message), 3);
    move |_| {
        pending
            .next()
            .unwrap_or_else(|| build("Error", "Stuck", "gave up"))
    }
}

#[test]
fn rejected_builder_pod_fails_with_remedy() {
    for args in ["status osartifact/my --watch", "logs osartifact/my -f"] {
        let output = kairos(args, pending_build("PodRejected", "label the namespace"));
        let expected = "error: osartifact/my is blocked: label the namespace\n";
        assert!(output.stderr.ends_with(expected), "{output:?}");
        assert_eq!(output.code, Some(1));
    }
}

#[test]
fn pending_build_reports_wait_once() {
    let output = kairos(
        "logs osartifact/my -f",
        pending_build("Waiting", "no node has room"),
    );
    assert_eq!(
        output.stderr,
        "osartifact/my: Pending: no node has room\nerror: osartifact/my failed: gave up\n"
    );
    assert_eq!(output.stdout, "");
}

/// Returns the status of an operation that has run this Job on `worker-1`.
fn completed(job: &str) -> Value {
    let node = json!({"phase": "Completed", "jobName": job});
    json!({"phase": "Completed", "nodeStatuses": {"worker-1": node}})
}

/// Returns a list with the Pod of a Job, which has the same name.
fn pods(job: &str) -> String {
    let container = json!({
        "name": "nodeop", "image": "", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"terminated": {"exitCode": 0}},
    });
    let pod = json!({
        "metadata": {"name": job, "labels": {"batch.kubernetes.io/job-name": job}},
        "status": {"containerStatuses": [container]},
    });
    json!({"metadata": {}, "items": [pod]}).to_string()
}

fn silent_command(path: &str) -> String {
    match path {
        _ if path.contains("/nodeops/op") => object("op", &completed("job")),
        _ if path.contains("/pods?") => pods("job"),
        _ => String::new(),
    }
}

#[test]
fn empty_or_missing_logs_are_explained() {
    let empty = kairos("logs nodeop/op", silent_command);
    assert_eq!(empty.stderr, "the logs of nodeop/op are empty\n");
    assert_eq!(empty.code, Some(0));

    let missing = kairos("logs nodeop/op worker-2", silent_command);
    let expected = "error: nodeop/op has no logs for worker-2: no command has started, or its Pod \
                    was deleted. See `kubectl kairos status nodeop/op`.\n";
    assert_eq!(missing.stderr, expected);
    assert_eq!(missing.code, Some(1));
}

/// What the kubelet does with one request for a log. Each word of the text is a line, as
/// `SECOND:TEXT`.
#[derive(Clone, Copy)]
enum Stream {
    /// The connection breaks in the middle of a further line.
    Breaks(&'static str),
    /// The response ends in order. The container runs until the last stream has been read.
    Ends(&'static str),
    Fails,
}

/// Follows the log of a command, and returns its lines as words, with the rest of the output.
fn follow(streams: &[Stream]) -> (String, Output) {
    let mut streams: VecDeque<Stream> = streams.iter().copied().collect();
    let output = kairos_with("logs nodeop/op -f", move |path| {
        if !path.contains("/log?") {
            let state = if streams.is_empty() {
                "terminated"
            } else {
                "running"
            };
            return Response::ok(silent_command(path).replace("terminated", state));
        }
        let lines = |words: &str| -> String {
            let line = |word: &str| match word.split_once(':').unwrap() {
                (second, text) if path.contains("timestamps=true") => {
                    format!("2026-12-24T00:00:0{second}.000000000Z {text}\n")
                }
                (_, text) => format!("{text}\n"),
            };
            words.split_whitespace().map(line).collect()
        };
        match streams.pop_front() {
            Some(Stream::Ends(words)) => Response::ok(lines(words)),
            Some(Stream::Breaks(words)) => {
                // The last chunk is missing.
                let chunk = lines(words) + "20";
                let status = "200 OK\r\ntransfer-encoding: chunked".to_owned();
                Response::Whole(status, format!("{:x}\r\n{chunk}\r\n", chunk.len()))
            }
            Some(Stream::Fails) | None => Response::Whole("500 -".to_owned(), String::new()),
        }
    });
    let words = output.stdout.replace("worker-1: ", "").replace('\n', " ");
    (words.trim_end().to_owned(), output)
}

#[test]
fn reopened_log_has_every_line_once() {
    use Stream::{Breaks, Ends, Fails};
    let cases: [(&[Stream], &str); 7] = [
        (&[Breaks("1:a 2:b"), Ends("1:a 2:b 3:c")], "a b c"),
        // The log has rotated while it was followed.
        (&[Breaks("1:a 2:b 3:c"), Ends("3:c 4:error")], "a b c error"),
        (&[Breaks("1:a 2:a"), Ends("2:a 3:a")], "a a a"),
        // A runtime may give several lines one time, and stamps stdout and stderr separately.
        (&[Breaks("1:a 1:a"), Ends("1:a 1:a 1:a")], "a a a"),
        (&[Breaks("1:a 3:b"), Ends("1:a 3:b 2:c")], "a b c"),
        // The kubelet restarts.
        (&[Ends("1:a"), Fails, Ends("1:a 2:b")], "a b"),
        (&[Breaks("1:a 2:b"), Breaks("1:a"), Ends("1:a 2:b")], "a b"),
    ];
    let found = cases.map(|(streams, _)| {
        let (words, output) = follow(streams);
        (words + &output.stderr, output.code)
    });
    assert_eq!(found, cases.map(|(_, words)| (words.to_owned(), Some(0))));
}

#[test]
fn rotation_between_streams_is_reported() {
    for (second, expected) in [("5:error", "a b error"), ("", "a b")] {
        let (words, output) = follow(&[Stream::Breaks("1:a 2:b"), Stream::Ends(second)]);
        assert_eq!(words, expected);
        assert!(output.stderr.contains("may be missing"), "{output:?}");
    }
}

#[test]
fn only_colors_of_log_reach_terminal() {
    let respond = |path: &str| match path {
        _ if path.contains("/nodeops/op") => silent_command(path).replace("worker-1", COLORED),
        _ if path.contains("/log") => {
            "\x1b[31mred\x1b[0m \x1b]52;c;aGk=\x07 \x1b[2J \u{9b}2J \x1bc a\rb\x08".to_owned()
        }
        _ => silent_command(path),
    };
    let colored = kairos("logs nodeop/op colored", respond).stdout;
    let rest = colored.strip_prefix("colored: \x1b[31mred\x1b[0m");
    let plain = kairos("logs nodeop/op", respond).stdout;
    for text in [rest.unwrap(), &plain] {
        assert!(
            !text.trim_end_matches('\n').contains(char::is_control),
            "{text:?}"
        );
    }
}

#[test]
fn preview_fails_only_with_blocker() {
    for (blockers, code) in [(0, 0), (1, 1)] {
        let preview = json!({"nodes": 1, "blockerCount": blockers, "warningCount": 1});
        let status = json!({"phase": "Pending", "preview": preview});
        let output = kairos("upgrade os:1 --preview --no-preflight", move |path| {
            if path.contains("/nodes") {
                json!({"metadata": {}, "items": []}).to_string()
            } else {
                json!({"metadata": {"name": "kairos"}, "spec": {}, "status": status}).to_string()
            }
        });
        let count = format!("blockers: {blockers}");
        assert!(output.stdout.contains(&count), "{output:?}");
        assert_eq!(output.code, Some(code), "{output:?}");
    }
}

#[test]
fn upgrade_logs_include_recovery_stage() {
    let respond = |path: &str| match path {
        _ if path.contains("/nodeopupgrades/up") => {
            let mut status = completed("active");
            status["recovery"] = json!({"nodeOpName": "up-recovery"});
            object("up", &status)
        }
        _ if path.contains("/nodeops/up-recovery") => object("up-recovery", &completed("second")),
        _ if path.contains("/pods/active/log") => "wrote active.img".to_owned(),
        _ if path.contains("/pods/second/log") => "wrote recovery.img".to_owned(),
        _ if path.contains("up-recovery") => pods("second"),
        _ => pods("active"),
    };
    for args in ["logs up", "logs up worker-1"] {
        let output = kairos(args, respond);
        let expected = "worker-1: wrote active.img\nworker-1 (recovery): wrote recovery.img\n";
        assert_eq!(output.stdout, expected, "{output:?}");
    }
}

/// Serves the NodeConfig `c`, whose status describes the previous content, then the replacement of
/// its NodeOp, and then a failure.
fn edited_node_config() -> impl FnMut(&str) -> String {
    let mut reads = 0..;
    move |path| match path {
        _ if path.contains("/nodeconfigs/c") => {
            let status = match reads.next().unwrap() {
                0..4 => json!({"phase": "Running", "observedGeneration": 1, "nodeOpName": "c"}),
                4..6 => json!({"phase": "Pending", "observedGeneration": 2, "message": "Waiting."}),
                _ => json!({"phase": "Failed", "observedGeneration": 2, "nodeOpName": "c"}),
            };
            let metadata = json!({"name": "c", "generation": 2});
            let spec = json!({"cloudConfig": "password: hunter2"});
            json!({"metadata": metadata, "spec": spec, "status": status}).to_string()
        }
        _ if path.contains("/nodeops/c") => object("c", &completed("job")),
        _ if path.contains("/pods?") => pods("job"),
        _ if path.contains("/log") => "wrote the file".to_owned(),
        _ => json!({"metadata": {}, "items": []}).to_string(),
    }
}

#[test]
fn configure_reports_result_of_its_own_content() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "runcmd: [echo hunter2]").unwrap();
    let command = format!("configure c -f {}", file.path().display());
    let output = kairos(&command, edited_node_config());
    for line in ["nodeconfig/c edited", "nodeconfig/c: Failed", "worker-1"] {
        assert!(output.stdout.contains(line), "{output:?}");
    }
    assert!(!output.stdout.contains("Running"), "{output:?}");
    assert_eq!(output.stderr.matches("Waiting.").count(), 1, "{output:?}");
    assert_eq!(output.code, Some(1));

    let dry_run = kairos(&format!("{command} --dry-run=client"), |_| String::new());
    assert!(dry_run.stdout.contains("name: nodeop-c-"), "{dry_run:?}");
    assert!(!format!("{output:?}{dry_run:?}").contains("hunter2"));
}

#[test]
fn logs_of_node_config_come_from_its_node_op() {
    let output = kairos("logs nodeconfig/c", edited_node_config());
    assert_eq!(output.stdout, "worker-1: wrote the file\n", "{output:?}");
}

#[test]
fn commands_show_pause_of_failed_node_config() {
    for (command, expected) in [
        ("status", "nodeconfig/c: Failed (paused)"),
        ("pause", "nodeconfig/c paused"),
        ("resume", "nodeconfig/c resumed"),
        ("retry", "run `kubectl kairos resume nodeconfig/c`"),
    ] {
        let output = kairos(&format!("{command} nodeconfig/c"), |path| {
            let config = json!({"metadata": {"name": "c"}, "spec": {"paused": true},
                "status": {"phase": "Failed"}});
            if path.contains("/nodeconfigs/c") {
                return config.to_string();
            }
            json!({"metadata": {}, "items": []}).to_string()
        });
        assert!(format!("{output:?}").contains(expected), "{output:?}");
    }
}

#[test]
fn malformed_objects_do_not_prevent_rollback() {
    let output = kairos("rollback worker-1 --dry-run=client", |path| {
        let late = json!({"name": "late", "creationTimestamp": "9999-12-31T23:59:59Z"});
        let containers = json!([{"name": "nodeop-controller", "image": "the-agent"}]);
        let spec = json!({"template": {"spec": {"containers": containers}}});
        let items = match path {
            _ if path.contains("/nodeops?") => json!([{"metadata": late, "spec": {"command": 5}}]),
            _ if path.contains("/deployments?") => json!([{"metadata": late, "spec": spec}]),
            _ => json!([]),
        };
        json!({"metadata": {}, "items": items}).to_string()
    });
    assert!(
        output.stdout.contains("agentImage: the-agent"),
        "{output:?}"
    );
}
