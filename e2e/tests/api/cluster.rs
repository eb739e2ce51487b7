//! Tests the embedded cluster, on which all other tests rely.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use e2e::assets::KUBERNETES_VERSION;
use e2e::cluster::{Cluster, dump_directory};
use e2e::command::Run as _;
use e2e::objects;
use e2e::supervisor::{Process, RUN_VARIABLE, Supervisor};
use e2e::wait::eventually;
use k8s_openapi::api::core::v1::{ConfigMap, Event};
use kube::Api;
use serde_json::json;

/// Environment variable naming the file to which the victim process writes its run directory. If it
/// is unset, there is no victim.
const VICTIM: &str = "KAIROS_E2E_TEST_VICTIM";

/// Does nothing in a normal run. The next test starts it as a process of its own, and kills it.
#[test]
fn victim_starts_processes_and_waits() {
    let Some(report) = env::var_os(VICTIM).map(PathBuf::from) else {
        return;
    };
    let supervisor = Supervisor::start().unwrap();
    // The first `sleep` runs in its own session, and outlives its parent.
    let script = "setsid sleep 600 & sleep 600";
    let process = Process::new(
        "shell",
        ["sh", "-c", script],
        supervisor.directory().join("log"),
    );
    supervisor.spawn(&process).unwrap();
    fs::write(report, supervisor.directory().display().to_string()).unwrap();
    thread::sleep(Duration::from_mins(10));
}

/// Counts the processes of a run.
fn processes(run: &Path) -> usize {
    let marker = format!("{RUN_VARIABLE}={}\0", run.display());
    fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| fs::read(entry.path().join("environ")).ok())
        .filter(|text| String::from_utf8_lossy(text).contains(&marker))
        .count()
}

/// Killing a test ends everything that the test started. If that fails, the next run cleans up.
#[tokio::test]
async fn killed_test_leaves_no_processes() {
    for kills_script in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let report = directory.path().join("report");
        let mut victim = Command::new(env::current_exe().unwrap())
            .args(["--exact", "api::cluster::victim_starts_processes_and_waits"])
            .env(VICTIM, &report)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let run = eventually("the victim has started its processes", async || {
            let run = PathBuf::from(fs::read_to_string(&report).ok()?);
            (processes(&run) == 3).then_some(run)
        })
        .await;
        if kills_script {
            let name = run.file_name().unwrap().to_str().unwrap();
            let script = name.trim_start_matches("kairos-");
            Command::new("kill").args(["-9", script]).status().unwrap();
        }
        victim.kill().unwrap();
        victim.wait().unwrap();
        let next = kills_script.then(|| Supervisor::start().unwrap());
        eventually("nothing is left", async || {
            (processes(&run) == 0 && !run.exists()).then_some(())
        })
        .await;
        drop(next);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn version_matches_and_failure_dumps_namespace() {
    let cluster = Cluster::builder().start().await.unwrap();
    let client = cluster.client().unwrap();
    let version = client.apiserver_version().await.unwrap().git_version;
    let wanted =
        env::var("KAIROS_E2E_KUBERNETES").unwrap_or_else(|_| KUBERNETES_VERSION.to_owned());
    // `v1.33` and `v1.33.x` mean the newest patch release.
    let newest_of = wanted.trim_end_matches(".x");
    let is_wanted = version == wanted || version.starts_with(&format!("{newest_of}."));
    assert!(is_wanted, "{version}, not {wanted}");

    let namespace = cluster.temp_namespace("failed").await.unwrap();
    let name = namespace.name().to_owned();
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), &name);
    objects::create(&maps, json!({"metadata": {"name": "evidence"}})).await;
    let events: Api<Event> = Api::namespaced(client, &name);
    let event = json!({
        "metadata": {"name": "event"}, "reason": "ItBroke", "message": "the evidence broke",
        "type": "Warning",
        "involvedObject": {"kind": "ConfigMap", "name": "evidence", "namespace": name},
    });
    objects::create(&events, event).await;
    let test = tokio::spawn(async move {
        let _namespace = namespace;
        panic!("this test fails on purpose");
    });
    test.await.unwrap_err();
    let directory = dump_directory(&name);
    for (file, expected) in [
        ("configmaps.yaml", "evidence"),
        ("events.txt", "evidence broke"),
    ] {
        let dumped = fs::read_to_string(directory.join(file)).unwrap();
        assert!(dumped.contains(expected), "{dumped}");
    }
    fs::remove_dir_all(directory).unwrap();
}

#[tokio::test]
async fn failed_start_shows_log_tail() {
    let builder = Cluster::builder().api_server_argument("--no-such-flag");
    let error = format!("{:#}", builder.start().await.err().unwrap());
    assert!(error.contains("unknown flag: --no-such-flag"), "{error}");
}

/// The demo itself checks the final status.
#[test]
fn demo_runs_without_real_nodes() {
    let mut demo = std::process::Command::new(e2e::operator::binary("demo").unwrap());
    let output = demo.arg("without-root").run().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(printed.contains("Left out here"), "{printed}");
}
