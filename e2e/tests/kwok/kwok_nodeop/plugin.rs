//! Tests the commands of `kubectl kairos` and their effect on the cluster.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use api_types::names::ANNOTATION_NEXT_BOOT;
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{NodeOp, NodeStep};
use api_types::nodeopupgrade::UpgradePhase;
use api_types::{NodeExt as _, NodeOpUpgrade, OSArtifact};
use e2e::assets::{self, Tool};
use e2e::command::RunAsync as _;
use e2e::objects;
use e2e::operator;
use e2e::wait::{TIMEOUT, eventually};
use e2e::world::LABEL;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{Patch, PatchParams};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::timeout;

use super::{World, cluster};

/// The label by which Flux marks its objects.
const FLUX: &str = "kustomize.toolkit.fluxcd.io/name";

/// Output and exit code of a command.
#[derive(Debug)]
struct Output {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

/// Runs the plugin in the namespace of the test.
async fn kairos(world: &World, args: &[&str]) -> Output {
    kairos_as(world, &world.cluster.kubeconfig(), args).await
}

async fn kairos_as(world: &World, kubeconfig: &Path, args: &[&str]) -> Output {
    let running = Command::new(operator::binary("kubectl-kairos").unwrap())
        .args(["--namespace", world.name()])
        .args(args)
        .env("KUBECONFIG", kubeconfig)
        .kill_on_drop(true)
        .output();
    let output = timeout(TIMEOUT, running).await.unwrap().unwrap();
    Output {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Runs the plugin, checks its exit code and a part of its output, and returns the output.
async fn expect(world: &World, line: &str, code: i32, expected: &str) -> String {
    expect_as(world, &world.cluster.kubeconfig(), line, code, expected).await
}

async fn expect_as(world: &World, user: &Path, line: &str, code: i32, expected: &str) -> String {
    let output = kairos_as(world, user, &line.split(' ').collect::<Vec<_>>()).await;
    let text = output.stdout + &output.stderr;
    println!("$ kubectl kairos {line}\n{text}");
    assert_eq!(output.code, Some(code));
    assert!(text.contains(expected), "{expected}");
    text
}

/// Returns the kubeconfig of a user who sees only the operations of this test. For an
/// administrator, `run --reboot` would be refused because of the other tests' reboots.
async fn confined_user(world: &World) -> PathBuf {
    let name = world.name();
    for line in [
        "create serviceaccount ann".to_owned(),
        "create role ann --verb=* --resource=nodeops,nodeopupgrades,pods,pods/log".to_owned(),
        format!("create rolebinding ann --role=ann --serviceaccount={name}:ann"),
        format!("create clusterrole {name} --verb=list --resource=nodes"),
        format!(
            "create clusterrolebinding {name} --clusterrole={name} --serviceaccount={name}:ann"
        ),
    ] {
        world.kubectl(&line.split(' ').collect::<Vec<_>>()).await;
    }
    let user = format!("system:serviceaccount:{name}:ann");
    for request in [
        json!({"group": "operator.kairos.io", "resource": "nodeops", "verb": "create",
            "namespace": name}),
        json!({"resource": "nodes", "verb": "list"}),
    ] {
        objects::until_permitted(&world.client, &user, request).await;
    }
    let kubeconfig = world.cluster.service_account_kubeconfig(name, "ann").await;
    kubeconfig.unwrap()
}

#[tokio::test]
async fn command_runs_everywhere_and_cleans_up() {
    let world = World::new(cluster().await, "plugin-run").await;
    world.nodes(3, &[]).await;
    let selector = format!("{LABEL}={}", world.name());
    let output = kairos(&world, &["run", "-l", &selector, "--", "true"]).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    assert!(output.stderr.contains("3 nodes Completed"), "{output:?}");
    let failing = ["run", "-l", &selector, "--image", "fails", "--", "true"];
    let output = kairos(&world, &failing).await;
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains(" nodes Failed"), "{output:?}");
    let blocked = ["run", "-l", "no=such", "--", "true"];
    let output = kairos(&world, &blocked).await;
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains("No node matches"), "{output:?}");
    assert_eq!(world.kubectl(&["get", "nodeops", "-o", "name"]).await, "");
    world
        .eventually("the Jobs are gone", async || {
            world.list::<Job>().await.is_empty().then_some(())
        })
        .await;
    for selector in [&*selector, "no=such"] {
        kairos(&world, &["run", "--keep", "-l", selector, "--", "true"]).await;
    }
    let kept: Vec<NodeOp> = world.list().await;
    assert_eq!(kept.len(), 2, "{kept:?}");
}

#[tokio::test]
async fn interrupt_stops_command_unless_kept() {
    let world = World::new(cluster().await, "plugin-interrupt").await;
    world.nodes(1, &[]).await;
    let selector = format!("{LABEL}={}", world.name());
    let user = confined_user(&world).await;
    // A shell makes background jobs ignore SIGINT, and the plugin handles it only without --keep.
    for (flag, signal, left) in [
        ("--stop-on-failure", Signal::INT, 0),
        ("--keep", Signal::TERM, 1),
        ("--reboot", Signal::TERM, 2),
    ] {
        let mut plugin = Command::new(operator::binary("kubectl-kairos").unwrap())
            .args(["--namespace", world.name(), "run", flag, "-l", &selector])
            .args(["--image", "hangs", "--", "true"])
            .env("KUBECONFIG", &user)
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        world
            .eventually("the NodeOp exists", async || {
                (world.list::<NodeOp>().await.len() == left.max(1)).then_some(())
            })
            .await;
        let process = Pid::from_raw(plugin.id().unwrap().cast_signed()).unwrap();
        kill_process(process, signal).unwrap();
        timeout(TIMEOUT, plugin.wait()).await.unwrap().unwrap();
        world
            .eventually("only what is to be kept is left", async || {
                (world.list::<NodeOp>().await.len() == left).then_some(())
            })
            .await;
    }
    let again = format!("run --reboot -l {selector}");
    expect_as(
        &world,
        &user,
        &again,
        1,
        "`kubectl kairos status nodeop/reboot-",
    )
    .await;
    let text = expect(&world, "pause", 1, "\n  nodeop/reboot-").await;
    assert!(text.contains("\n  nodeop/run-"));
    assert_eq!(world.list::<NodeOp>().await.len(), 2);
}

#[tokio::test]
async fn status_shows_steps_and_pause() {
    let world = World::new(cluster().await, "plugin-status").await;
    let nodes = world.nodes(2, &[("kairos.io/release", "v4.1.2")]).await;
    let spec = "{command: [run], image: hangs, concurrency: 1}";
    world.node_op("op", spec).await;
    world.step("op", &nodes[0], NodeStep::Running).await;
    let output = kairos(&world, &["status", "op"]).await;
    let head = "nodeop/op: Running, 0 of 2 nodes done";
    assert!(output.stdout.contains(head), "{output:?}");
    let row = |node: &str| {
        let line = output.stdout.lines().find(|line| line.starts_with(node));
        line.unwrap_or_default()
            .split_whitespace()
            .take(3)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        row(&nodes[0]),
        [&nodes[0], "v4.1.2", "Running"],
        "{output:?}"
    );
    assert_eq!(
        row(&nodes[1]),
        [&nodes[1], "v4.1.2", "NotStarted"],
        "{output:?}"
    );
    let output = kairos(&world, &["pause", "op"]).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    let output = kairos(&world, &["status", "nodeop/op"]).await;
    assert!(output.stdout.contains("nodeop/op: Paused"), "{output:?}");
    kairos(&world, &["resume", "op"]).await;
    assert!(!world.get("op").await.spec.paused);
    let output = kairos(&world, &["status"]).await;
    for expected in ["nodeop/op   Running   0/2", "\nv4.1.2 "] {
        assert!(output.stdout.contains(expected), "{output:?}");
    }
    let output = kairos(&world, &["status", "other"]).await;
    let missing = "no nodeopupgrade or nodeconfig or nodeop or osartifact named other";
    assert!(output.stderr.contains(missing), "{output:?}");
}

/// The plugin reads the table of `kubectl get nodes`, whose format only a real API server shows.
#[tokio::test]
async fn overview_agrees_with_node_objects() {
    let world = World::new(cluster().await, "plugin-overview").await;
    let names = world.nodes(2, &[("kairos.io/release", "v4.1.2")]).await;
    world.kubectl(&["cordon", &names[1]]).await;
    let nodes: Api<Node> = Api::all(world.client.clone());
    let cordoned = nodes.get(&names[1]).await.unwrap();
    let next_boot = NextBoot {
        image: "os:2".to_owned(),
        boot_id: cordoned.info().unwrap().boot_id.clone(),
        upgrade: "default/gone".to_owned(),
        installation: Installation::Finished,
    };
    let annotation = format!("{ANNOTATION_NEXT_BOOT}={}", next_boot.to_annotation());
    world
        .kubectl(&["annotate", "node", &names[1], &annotation])
        .await;

    let output = kairos(&world, &["status", "-o", "json"]).await;
    let overview: Value = serde_json::from_str(&output.stdout).unwrap();
    for (name, is_cordoned) in names.iter().zip([false, true]) {
        let expected = json!({
            "name": name, "kairos": "v4.1.2", "kubernetes": cordoned.kubelet_version(),
            "otherBootState": null, "ready": true, "cordoned": is_cordoned,
        });
        let shown = overview["nodes"].as_array().unwrap();
        assert!(shown.contains(&expected), "{expected} in {shown:?}");
    }
    let warning = format!("{} boots os:2 next", names[1]);
    expect(&world, "status", 0, &warning).await;
}

/// Runs `status op --watch` on a pseudo-terminal, with these environment variables.
async fn watch_on_terminal(world: &World, variables: &str) -> String {
    let plugin = operator::binary("kubectl-kairos").unwrap();
    let plugin = plugin.display();
    let namespace = world.name();
    let command =
        format!("stty cols 80 rows 24; {variables} '{plugin}' -n {namespace} status op -w");
    let running = Command::new("script")
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .env("KUBECONFIG", world.cluster.kubeconfig())
        .env("TERM", "xterm")
        .env_remove("NO_COLOR")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .read();
    timeout(TIMEOUT, running).await.unwrap().unwrap()
}

#[tokio::test]
async fn watch_redraws_terminal_and_logs_to_pipe() {
    const ERASE_LINE: &str = "\u{1b}[2K";
    const GREEN: &str = "\u{1b}[32m";
    let world = World::new(cluster().await, "plugin-watch").await;
    let nodes = world.nodes(2, &[]).await;
    world
        .node_op("op", "{command: [run], concurrency: 1}")
        .await;
    let (colored, colorless, piped) = tokio::join!(
        watch_on_terminal(&world, ""),
        watch_on_terminal(&world, "NO_COLOR=1"),
        kairos(&world, &["status", "op", "--watch"])
    );
    for (screen, has_colors) in [(colored, true), (colorless, false)] {
        assert!(
            screen.contains(ERASE_LINE) && screen.contains("100%"),
            "{screen}"
        );
        assert_eq!(screen.contains(GREEN), has_colors, "{screen}");
    }
    assert!(!piped.stdout.contains('\u{1b}'), "{piped:?}");
    let completed = format!(" {}: Completed", nodes[1]);
    let (before, _) = piped.stdout.split_once(&completed).unwrap();
    before.lines().last().unwrap().parse::<Timestamp>().unwrap();
}

#[tokio::test]
async fn completion_script_completes_names() {
    let world = World::new(cluster().await, "plugin-complete").await;
    let nodes = world.nodes(1, &[]).await;
    world.node_op("op", "{command: [run]}").await;
    world.finished("op").await;
    let directory = tempfile::tempdir().unwrap();
    let plugin = operator::binary("kubectl-kairos").unwrap();
    let kubectl = assets::tool(Tool::Kubectl).unwrap();
    let script = r#"
        PATH=$PWD:$(dirname "$1"):$(dirname "$2"):$PATH
        kubectl kairos completion > kubectl_complete-kairos
        chmod +x kubectl_complete-kairos
        kubectl __complete kairos -n "$3" pause ""
        kubectl __complete kairos logs --namespace "$3" op ""
    "#;
    let running = Command::new("sh")
        .args(["-ec", script, "sh"])
        .args([plugin.as_path(), kubectl.as_path(), Path::new(world.name())])
        .current_dir(&directory)
        .env("KUBECONFIG", world.cluster.kubeconfig())
        .output();
    let output = timeout(TIMEOUT, running).await.unwrap().unwrap();
    let expected = format!("op\n:4\n{}\n:4\n", nodes[0]);
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        expected,
        "{output:?}"
    );
}

#[tokio::test]
async fn rollback_uncordons_failed_node() {
    let world = World::new(cluster().await, "plugin-rollback").await;
    let nodes = world.nodes(2, &[]).await;
    let fails = "command: [run]\nimage: fails\nbackoffLimit: 0\ncordon: true\nstopOnFailure: true";
    world.node_op("op", fails).await;
    world.finished("op").await;
    let is_cordoned =
        async || world.node(&nodes[0]).await.spec.unwrap().unschedulable == Some(true);
    assert!(is_cordoned().await);
    let args = [
        "rollback",
        &nodes[0],
        "--agent-image",
        operator::AGENT_IMAGE,
    ];
    let (output, ()) = tokio::join!(
        kairos(&world, &args),
        world.reboot_when_permitted(&nodes[0])
    );
    assert_eq!(output.code, Some(0), "{output:?}");
    assert!(!is_cordoned().await);
}

#[tokio::test]
async fn preview_shows_nodes_and_cleans_up() {
    let world = World::new(cluster().await, "plugin-preview").await;
    let nodes = world.nodes(2, &[]).await;
    let selector = format!("{LABEL}={}", world.name());
    let image = "registry.example.com/kairos:v2";
    let preview = ["upgrade", image, "--preview", "-l", &selector];
    let output = kairos(&world, &preview).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    let checked = format!("CHECK\n{}   Completed\n", nodes[0]);
    for shown in ["nodes in starting order: 2", &nodes[1], &checked] {
        assert!(output.stdout.contains(shown), "{output:?}");
    }
    // The garbage collector deletes the upgrade's dependents shortly afterwards.
    eventually("nothing is left", async || {
        let left = ["get", "nodeopupgrades,nodeops,pods", "-o", "name"];
        world.kubectl(&left).await.is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn preview_explains_waits_and_pull_errors() {
    let world = World::new(cluster().await, "plugin-no-image").await;
    world.nodes(1, &[]).await;
    let selector = format!("{LABEL}={}", world.name());
    let preview = ["upgrade", "os:unpullable", "--preview", "-l", &selector];
    let output = kairos(&world, &preview).await;
    assert_eq!(output.code, Some(1), "{output:?}");
    let announcement = "Pulling and checking the image";
    assert!(output.stderr.contains(announcement), "{output:?}");
    // The timeout says nothing about how long a check takes, so the plugin does not show it.
    assert!(!output.stderr.contains("at most"), "{output:?}");
    // The node has no copy of the image, so there is nothing to wait for.
    assert!(
        output.stderr.contains("The image cannot be pulled"),
        "{output:?}"
    );
    // The cause is shown at once, and again as the result.
    for shown in [&output.stderr, &output.stdout] {
        assert!(shown.contains("no such image"), "{output:?}");
    }
}

#[tokio::test]
async fn status_shows_command_retry() {
    let world = World::new(cluster().await, "plugin-retries").await;
    world.nodes(1, &[]).await;
    world.node_op("op", "{command: [run], image: fails}").await;
    eventually("the plugin shows the retry", async || {
        let output = kairos(&world, &["status", "op"]).await;
        let shown = output.stdout.contains("Retrying") && output.stdout.contains("exited with");
        shown.then_some(())
    })
    .await;
}

#[tokio::test]
async fn retry_selects_failed_nodes_despite_labels() {
    let world = World::new(cluster().await, "plugin-retry").await;
    let nodes = world.nodes(2, &[]).await;
    let fails =
        "{command: [run], image: fails, backoffLimit: 0, concurrency: 1, stopOnFailure: true}";
    world.node_op("op", fails).await;
    world.finished("op").await;
    let moved = json!({"metadata": {"labels": {LABEL: "elsewhere"}}});
    objects::patch(&world.node_api(), &nodes[0], moved).await;
    let output = kairos(&world, &["retry", "op"]).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    let retried = output.stdout.split(['/', ' ']).nth(1).unwrap();
    let status = world.finished(retried).await;
    assert!(status.node_statuses.contains_key(&nodes[0]), "{status:?}");
    assert_eq!(
        status.summary.unwrap().total,
        2,
        "with the node that was not started"
    );
    expect(&world, "retry op", 1, "was already retried").await;
}

#[tokio::test]
async fn logs_come_from_own_pods() {
    let world = World::new(cluster().await, "plugin-logs").await;
    let nodes = world.nodes(1, &[]).await;
    let container = json!({"name": "nodeop", "image": "hangs"});
    let stranger = json!({
        "metadata": {"name": "stranger", "labels": {"kairos.io/nodeop": "op"}},
        "spec": {"nodeName": nodes[0], "containers": [container]},
    });
    world.create::<Pod>(stranger).await;
    world.node_op("op", "{command: [run], image: hangs}").await;
    world
        .eventually("both Pods run", async || {
            let pods: Vec<Pod> = world.list().await;
            (pods
                .iter()
                .filter_map(|pod| pod.status.as_ref()?.phase.as_ref())
                .filter(|phase| *phase == "Running")
                .count()
                == 2)
                .then_some(())
        })
        .await;
    // The plugin reads only the Jobs that the status names.
    world.step("op", &nodes[0], NodeStep::Running).await;
    // Simulated nodes have no logs, so the plugin names each Pod whose log it has tried to read.
    let output = kairos(&world, &["logs", "op"]).await;
    assert!(output.stderr.contains("the log of Pod op-"), "{output:?}");
    assert!(!output.stderr.contains("stranger"), "{output:?}");
}

#[tokio::test]
async fn forbidden_user_is_shown_sufficient_role() {
    let world = World::new(cluster().await, "plugin-rbac").await;
    world.nodes(1, &[]).await;
    world.kubectl(&["create", "serviceaccount", "ann"]).await;
    let ann = world
        .cluster
        .service_account_kubeconfig(world.name(), "ann")
        .await
        .unwrap();
    let output = kairos_as(&world, &ann, &["status", "op"]).await;
    assert!(output.stderr.contains("kind: Role"), "{output:?}");
    let selector = format!("{LABEL}={}", world.name());
    let command = ["run", "-l", &selector, "--", "true"];
    let output = kairos_as(&world, &ann, &command).await;
    assert_eq!(output.code, Some(1), "{output:?}");
    let (_, role) = output.stderr.split_once("\n\n").unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), role).unwrap();
    let applied = world
        .kubectl(&["apply", "-f", file.path().to_str().unwrap()])
        .await;
    assert!(applied.contains("kubectl-kairos-run created"), "{applied}");
    let subject = format!("--serviceaccount={}:ann", world.name());
    let role = "--role=kubectl-kairos-run";
    let args = ["create", "rolebinding", "ann", role, &subject];
    world.kubectl(&args).await;
    let user = format!("system:serviceaccount:{}:ann", world.name());
    let request = json!({
        "group": "operator.kairos.io", "resource": "nodeops", "verb": "create",
        "namespace": world.name(),
    });
    objects::until_permitted(&world.client, &user, request).await;
    let output = kairos_as(&world, &ann, &command).await;
    assert_eq!(output.code, Some(0), "{output:?}");
}

/// The check passes once it has the permission that its message names.
#[tokio::test]
async fn health_check_names_missing_permission() {
    let world = World::new(cluster().await, "plugin-health").await;
    world.nodes(1, &[]).await;
    let spec = format!(
        "command: [run]
healthChecks:
- {{apiVersion: v1, kind: ServiceAccount, namespace: {}, name: checked, expression: 'true'}}",
        world.name()
    );
    world
        .kubectl(&["create", "serviceaccount", "checked"])
        .await;
    world.node_op("op", &spec).await;
    world.reason("op", "HealthCheck").await;
    let output = kairos(&world, &["status", "op"]).await;
    let label = "operator.kairos.io/health-checks=true";
    let words = output
        .stdout
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    for part in ["get and list on serviceaccounts", label] {
        assert!(words.contains(part), "{output:?}");
    }
    world
        .kubectl(&[
            "create",
            "clusterrole",
            world.name(),
            "--verb=get,list",
            "--resource=serviceaccounts",
        ])
        .await;
    world
        .kubectl(&["label", "clusterrole", world.name(), label])
        .await;
    world.reason("op", "Completed").await;
}

#[tokio::test]
async fn missing_controller_is_named_with_helm_value() {
    const EXPECTED: &str = "warning: the artifact-controller is not installed. Install it with \
                            the Helm value artifact.enabled=true.";
    let world = World::new(cluster().await, "plugin-missing").await;
    let build = json!({"metadata": {"name": "my"}, "spec": {"imageName": "a", "iso": true}});
    world.create::<OSArtifact>(build).await;
    let output = kairos(&world, &["status", "my"]).await;
    assert_eq!(output.stderr.trim(), EXPECTED, "{output:?}");

    let mut watch = Command::new(operator::binary("kubectl-kairos").unwrap())
        .args(["--namespace", world.name(), "status", "my", "--watch"])
        .env("KUBECONFIG", world.cluster.kubeconfig())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stderr.take().unwrap()).lines();
    // The watch gives up after a minute, with another message.
    while lines.next_line().await.unwrap().unwrap() != EXPECTED {}
}

#[tokio::test]
async fn upgrade_command_can_create_preview_and_edit() {
    const FIXED: &str = "registry.example.com/kairos:v3";
    let world = World::new(cluster().await, "plugin-edit").await;
    let nodes = world.nodes(1, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let run = async |line: &str, code, expected: &str| expect(&world, line, code, expected).await;
    let create = format!(
        "upgrade os:fails -l {LABEL}={} --force --detach",
        world.name()
    );
    run(&create, 0, "nodeopupgrade/kairos created").await;
    run("upgrade os:fails -l no=such", 1, "has yet to upgrade").await;
    world
        .eventually("the node has a Job", async || {
            world.list::<Job>().await.pop()
        })
        .await;
    let preview = format!("upgrade {FIXED} --preview --no-preflight");
    let text = run(&preview, 1, "nodes in starting order: 1").await;
    assert!(text.contains("NodeClaimed"), "{text}");
    assert_eq!(
        upgrades.get("kairos").await.unwrap().metadata.generation,
        Some(1)
    );
    // The Job needs three attempts to fail, with growing pauses.
    for attempts in 1..=3 {
        world
            .eventually("the command has failed again", async || {
                let failed = world.list::<Job>().await.pop()?.status?.failed?;
                (failed >= attempts).then_some(())
            })
            .await;
    }
    run("status --watch", 1, "no space left").await;
    run("upgrade status", 2, "expected REGISTRY/REPOSITORY:TAG").await;
    run("logs", 1, "the log of Pod kairos-").await;
    let by_flux = |value| json!({"metadata": {"labels": {FLUX: value}}});
    objects::patch(&upgrades, "kairos", by_flux(Some("apps"))).await;
    run("retry", 1, "operator.kairos.io/retry a new value in Git").await;
    objects::patch(&upgrades, "kairos", by_flux(None)).await;
    run(
        "upgrade os:fails",
        1,
        "To start another, run `kubectl kairos retry",
    )
    .await;
    run("upgrade os:fails --allow NoFips", 1, "waits for a retry").await;
    assert_eq!(world.list::<Job>().await.len(), 1, "its logs are kept");

    let repair = format!("upgrade {FIXED}");
    let (text, ()) = tokio::join!(
        run(&repair, 0, "force: true -> false"),
        world.reboot_when_permitted(&nodes[0])
    );
    assert!(!text.contains("no space left"));
    run(&repair, 0, "If the tag has moved").await;

    let by_argo_cd = [
        "label",
        "nodeopupgrade/kairos",
        "a=b",
        "--field-manager=argocd-controller",
    ];
    world.kubectl(&by_argo_cd).await;
    run("upgrade os:other", 1, "Argo CD manages").await;
}

#[tokio::test]
async fn second_upgrade_is_not_created() {
    let own = World::new(cluster().await, "plugin-own").await;
    let world = World::new(cluster().await, "plugin-second").await;
    let selector = json!({"matchLabels": {LABEL: own.name()}});
    let spec = json!({"image": "os:1", "paused": true, "nodeSelector": selector});
    for metadata in [
        json!({"name": "kairos-upgrade"}),
        json!({"generateName": "preview-"}),
    ] {
        own.create::<NodeOpUpgrade>(json!({"metadata": metadata, "spec": spec}))
            .await;
    }
    let upgrade = format!("upgrade os:2 -l {LABEL}={}", own.name());
    let namespace = format!("--namespace {}`", own.name());
    let text = expect(&world, &upgrade, 1, "upgrade os:2 --name kairos-upgrade").await;
    assert!(text.contains(&namespace) && !text.contains("preview"));
    assert!(text.contains("keeps that selector"));
    let twin = format!("{upgrade} --name kairos-upgrade");
    expect(&world, &twin, 1, &namespace).await;
    let flags = "--dry-run=client --registry mirror --ca-file ca.pem";
    let latest = format!("upgrade --latest -l {LABEL}={} {flags}", own.name());
    let text = expect(&world, &latest, 1, "--latest --name kairos-upgrade").await;
    assert!(text.replace('\'', "").contains(flags), "{text}");
    let by_flux = json!({"metadata": {"labels": {FLUX: "apps"}}});
    objects::patch(&own.api::<NodeOpUpgrade>(), "kairos-upgrade", by_flux).await;
    expect(&world, &upgrade, 1, "Flux manages it").await;
    expect(
        &world,
        &format!("{upgrade} --preview"),
        1,
        "--preview --namespace",
    )
    .await;
    expect(&world, "pause", 1, "no upgrade was found").await;
    expect(&own, "pause", 0, "nodeopupgrade/kairos-upgrade paused").await;

    let for_other_nodes = format!("upgrade os:2 -l {LABEL}={} --detach", world.name());
    expect(&world, &for_other_nodes, 0, "kairos created").await;
    expect(
        &world,
        &format!("{upgrade} --name second --detach"),
        0,
        "second created",
    )
    .await;
    let text = expect(&world, "resume", 1, "/second --namespace").await;
    assert!(text.contains("/kairos --namespace"));
}

/// For an object that is managed in Git, the plugin ends only its own pause.
#[tokio::test]
async fn resume_keeps_pause_from_git() {
    let world = World::new(cluster().await, "plugin-git").await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let apply = async |manifest: &serde_json::Value| {
        let flux = PatchParams::apply("kustomize-controller").force();
        upgrades
            .patch("os", &flux, &Patch::Apply(manifest))
            .await
            .unwrap();
    };
    let running = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "os", "labels": {FLUX: "apps"}},
        "spec": {"image": "os:1", "nodeSelector": {"matchLabels": {LABEL: world.name()}}},
    });
    let mut paused = running.clone();
    paused["spec"]["paused"] = json!(true);
    apply(&running).await;
    expect(&world, "pause", 0, "paused").await;
    apply(&paused).await;
    expect(&world, "resume", 1, "Remove spec.paused from its manifest").await;
    apply(&running).await;
    expect(&world, "resume", 0, "resumed").await;
    assert!(!upgrades.get("os").await.unwrap().spec.paused);
    paused["spec"]["paused"] = json!(false);
    apply(&paused).await;
    expect(&world, "pause", 0, "which will end this pause").await;
}

/// A rolling reboot leaves out the nodes that may boot a bad image.
#[tokio::test]
async fn reboot_skips_risky_nodes_and_stops_on_failure() {
    let world = World::new(cluster().await, "plugin-reboot").await;
    let nodes = world.nodes(4, &[]).await;
    let passive = json!({"labels": {"kairos.io/boot-state": "passive"}});
    let mark = json!({
        "image": "os:2", "bootID": world.boot_id(&nodes[1]).await, "upgrade": "default/gone",
        "installation": "Finished",
    });
    let marked = json!({"annotations": {"operator.kairos.io/next-boot": mark.to_string()}});
    for (node, metadata) in nodes.iter().zip([&passive, &marked, &passive]) {
        objects::patch(&world.node_api(), node, json!({"metadata": metadata})).await;
    }
    // The other passive node is in service, as after a rollback.
    let cordon = json!({"spec": {"unschedulable": true}});
    objects::patch(&world.node_api(), &nodes[0], cordon).await;
    let reboot = format!("run --reboot -l {LABEL}={}", world.name());
    let user = confined_user(&world).await;
    let rebooting = expect_as(&world, &user, &reboot, 1, "2 nodes Completed");
    let (text, ()) = tokio::join!(rebooting, async {
        world.reboot_when_permitted(&nodes[2]).await;
        world.reboot_when_permitted(&nodes[3]).await;
    });
    for node in &nodes[..2] {
        assert!(text.contains(&format!("{node} is left out")));
    }
    assert!(text.contains(&format!("has left out {}", nodes[0])));
    let failing = format!("{reboot} --image fails -- false");
    let text = expect_as(&world, &user, &failing, 1, "1 not started").await;
    assert!(!text.contains("--chroot"));
    expect(&world, "run --reboot -l no=such", 1, "no node matches").await;
}

/// Acts as a registry in which every tag has one digest. `meanwhile` runs before each response.
async fn serve_digest(listener: &TcpListener, meanwhile: impl AsyncFn()) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        while !lines.next_line().await.unwrap().unwrap().is_empty() {}
        meanwhile().await;
        let digest = format!("docker-content-digest: sha256:{}", "1".repeat(64));
        let response = format!("HTTP/1.1 200 OK\r\n{digest}\r\nconnection: close\r\n\r\n");
        lines
            .get_mut()
            .write_all(response.as_bytes())
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn latest_edits_paused_upgrade_unless_changed() {
    let world = World::new(cluster().await, "plugin-latest").await;
    world.nodes(1, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let latest = format!(
        "upgrade --latest --no-create --registry=http://{}",
        listener.local_addr().unwrap()
    );
    let run = async |flags: &str, labels: serde_json::Value, code, expected: &str| {
        let line = format!("{latest} {flags}");
        let label = async || {
            objects::patch(&upgrades, "kairos", json!({"metadata": {"labels": labels}})).await;
        };
        tokio::select! {
            _ = expect(&world, &line, code, expected) => {}
            () = serve_digest(&listener, label) => {}
        }
    };
    run("--detach", json!({}), 1, "there is no nodeopupgrade/kairos").await;
    let spec = json!({
        "image": "example.com/os:stable", "paused": true, "force": true, "allow": ["Downgrade"],
        "nodeSelector": {"matchLabels": {LABEL: world.name()}},
    });
    world
        .create::<NodeOpUpgrade>(json!({"metadata": {"name": "kairos"}, "spec": spec}))
        .await;
    eventually("the upgrade has its preview", async || {
        upgrades.get("kairos").await.unwrap().status?.preview
    })
    .await;
    expect(
        &world,
        "upgrade --latest --registry=http://127.0.0.1:1",
        1,
        "failed to get the digest",
    )
    .await;
    run("--detach", json!({FLUX: "apps"}), 1, "Flux manages").await;
    run(
        "--preview --no-preflight",
        json!({FLUX: null}),
        0,
        "would be edited",
    )
    .await;
    run(
        "--detach",
        json!({"a": "b"}),
        1,
        "has changed since it was read",
    )
    .await;
    assert_eq!(
        upgrades.get("kairos").await.unwrap().metadata.generation,
        Some(1)
    );

    run("--detach", json!({}), 0, "The upgrade stays paused").await;
    let spec = upgrades.get("kairos").await.unwrap().spec;
    assert_eq!(
        spec.image,
        format!("example.com/os:stable@sha256:{}", "1".repeat(64))
    );
    assert_eq!((spec.paused, spec.force, spec.allow), (true, false, None));
}

/// Acts as a registry that has these versions, each with a digest of its own.
async fn serve_tags(listener: &TcpListener, tags: &[&str]) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        let request = lines.next_line().await.unwrap().unwrap();
        while !lines.next_line().await.unwrap().unwrap().is_empty() {}
        let is_requested = |tag: &&&str| request.contains(&format!("/manifests/{tag} "));
        let head = if let Some(tag) = tags.iter().find(is_requested) {
            let digits = tag.replace('.', "");
            format!("200 OK\r\ndocker-content-digest: sha256:{digits:0>64}")
        } else if !request.contains("/manifests/") {
            "200 OK".to_owned()
        } else {
            "404 Not Found".to_owned()
        };
        let body = json!({"name": "os", "tags": tags});
        let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
        lines.get_mut().write_all(response.as_bytes()).await.ok();
    }
}

/// The image 1.20.0 fails its preflight, which leaves the node unchanged.
#[tokio::test]
async fn upgrade_latest_handles_deleted_tags_and_failed_preflight() {
    let world = World::new(cluster().await, "plugin-versions").await;
    let nodes = world.nodes(1, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let latest = format!("upgrade --latest --detach --registry=http://{address}");
    let run = async |tags: &[&str], code, expected: &str| {
        tokio::select! {
            _ = expect(&world, &latest, code, expected) => {}
            () = serve_tags(&listener, tags) => {}
        }
    };
    let reaches = async |reason: &str| {
        world
            .eventually(reason, async || {
                let upgrade = upgrades.get("kairos").await.unwrap();
                let status = upgrade.status?;
                let is_current = status.observed_generation == upgrade.metadata.generation;
                let has_reason = status.conditions.iter().any(|found| found.reason == reason);
                (is_current && has_reason).then_some(status)
            })
            .await
    };
    let set_windows = async |windows: serde_json::Value| {
        objects::patch(
            &upgrades,
            "kairos",
            json!({"spec": {"maintenanceWindows": windows}}),
        )
        .await;
    };
    let closed = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
    let age_failure = async || {
        let aged = json!({"status": {"completionTime": "2020-01-01T00:00:00Z"}});
        let parameters = PatchParams::default();
        let patched = upgrades
            .patch_status("kairos", &parameters, &Patch::Merge(aged))
            .await;
        patched.unwrap();
    };

    let selector = format!("-l {LABEL}={}", world.name());
    expect(
        &world,
        &format!("{latest} {selector}"),
        1,
        "has no image to follow",
    )
    .await;
    let create = format!("upgrade example.com/os:1.0.0 {selector}");
    tokio::join!(
        expect(&world, &create, 0, "Completed"),
        world.reboot_when_permitted(&nodes[0])
    );
    set_windows(closed.clone()).await;
    reaches("Completed").await;

    // Releases that no node has started do not hide the image to return to.
    for tag in ["1.1.0", "1.2.0", "1.3.0"] {
        run(&["1.0.0", tag], 0, &format!("-> example.com/os:{tag}")).await;
        assert_eq!(reaches("WindowClosed").await.history.len(), 1);
    }
    run(&["1.0.0"], 0, "-> example.com/os:1.0.0").await;
    reaches("WindowClosed").await;

    run(&["1.20.0"], 0, "-> example.com/os:1.20.0").await;
    set_windows(json!(null)).await;
    reaches("NodeFailed").await;
    run(&["1.20.0"], 0, "The next attempt is due in 23h").await;
    age_failure().await;
    run(&["1.20.0"], 0, "kairos retried").await;
    world
        .eventually("the retry has failed", async || {
            let status = upgrades.get("kairos").await.unwrap().status?;
            status.accepted?.retry?;
            (status.phase == Some(UpgradePhase::Failed)).then_some(())
        })
        .await;
    set_windows(closed).await;
    reaches("NodeFailed").await;
    age_failure().await;

    // After a failure, there is no image to return to.
    run(&["1.21.0"], 0, "-> example.com/os:1.21.0").await;
    reaches("WindowClosed").await;
    run(&["1.20.0"], 1, "kairos paused").await;
    reaches("Paused").await;
    run(&["1.22.0"], 0, "paused: true -> false").await;
}
