//! Tests a NodeOp on three real nodes, with kubelet, containerd, and privileged Pods that see the
//! files of the node. Also tests that these nodes leave nothing behind.

use std::path::Path;

use api_types::nodeop::{ImageSource, NodeOp, NodeOpStatus, NodeReason, NodeStep, Phase};
use e2e::nodes::NodeSpec;
use e2e::operator;
use e2e::plugin::kairos;
use e2e::shared::{self, SharedCluster};
use e2e::supervisor::RUN_VARIABLE;
use e2e::wait::{TIMEOUT, eventually};
use e2e::world::{World, is_cordoned};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{ListParams, LogParams};
use serde_json::{Value, json};

const NODES: [&str; 3] = ["control-1", "worker-1", "worker-2"];

/// An example from `deploy`.
const EXAMPLE: &str = include_str!("../../../deploy/examples/nodeop.yaml");
/// A user's own NodeOp that rolls out a cloud config.
const CLOUD_CONFIG: &str = include_str!("../data/configuration/nodeop.yaml");
/// Reports any list as `kairos-agent run-stage` reports an error. `vm_guarded_nodeop` runs that.
const PARSER: &str = r#"#!/bin/sh
date "+  debug output that differs in each run: %N"
! grep -qF [ || printf "Some errors found\n  line 2: cannot unmarshal !!seq into string\n""#;
/// The smallest manifest for the Go operator.
const MINIMAL: &str = include_str!("../data/compat/nodeop-minimal.yaml");

/// No test affects another, so none reserves a node.
static CLUSTER: SharedCluster = SharedCluster::new(node_specs, &[]);

fn node_specs() -> Vec<NodeSpec> {
    let [control, first, second] =
        NODES.map(|node| NodeSpec::new(node).kairos_release(release(node)));
    vec![control.control_plane(), first, second]
}

fn release(node: &str) -> String {
    format!("KAIROS_ID=kairos\nKAIROS_VERSION=v3.5.0\nKAIROS_NOTE=\"this is {node}\"\n")
}

async fn operate(world: &World<NodeOp>, name: &str, spec: Value) -> NodeOpStatus {
    let node_op = json!({"metadata": {"name": name}, "spec": spec});
    world.create::<NodeOp>(node_op).await;
    world.finished(name).await
}

/// Returns the spec that runs a shell script once on one node.
fn script_on(node: &str, script: &str) -> Value {
    json!({
        "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
        "command": ["sh", "-ec", script], "backoffLimit": 0,
    })
}

/// Returns the Pods of a NodeOp.
async fn pods_of(world: &World<NodeOp>, name: &str) -> Vec<Pod> {
    let selector = ListParams::default().labels(&format!("kairos.io/nodeop={name}"));
    let pods = world.api::<Pod>();
    pods.list(&selector).await.unwrap().items
}

fn node_of(pod: &Pod) -> &str {
    pod.spec.as_ref().unwrap().node_name.as_deref().unwrap()
}

/// Needs a cluster of its own, because the shared one stops only with the process.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_leaves_nothing_behind() {
    let (cluster, nodes) = shared::start(&[NodeSpec::new(NODES[1])], &[]).await;
    let world = World::new(&cluster, "traces").await;
    // The preflight has a network of its own, and the command has that of the node.
    let spec = json!({"command": ["true"], "preflight": {"command": ["true"]}});
    let status = operate(&world, "any", spec).await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");

    let directory = cluster.directory().to_owned();
    let name = cluster.supervisor().run_name();
    assert!(!traces(&directory, &name).is_empty(), "this test sees none");
    drop((world, nodes, cluster));
    assert_eq!(traces(&directory, &name), Vec::<String>::new());
}

#[test]
fn plugin_prints_output_per_node() {
    CLUSTER.run(&[], async |world, _| {
        // The last lines of output must arrive even though the command exits immediately.
        let args = ["run", "--", "cat", "/host/etc/kairos-release"];
        let [stdout, progress] = kairos(&world.cluster, world.name(), TIMEOUT, &args).await;
        let mut lines: Vec<&str> = stdout.lines().collect();
        // The lines of different nodes are mixed. The stable sort keeps the order within a node.
        lines.sort_by_key(|line| line.split(':').next());
        let expected = NODES.map(|node| {
            let lines: Vec<String> = release(node)
                .lines()
                .map(|line| format!("{node}: {line}\n"))
                .collect();
            lines.concat()
        });
        assert_eq!(lines.join("\n") + "\n", expected.concat(), "{progress}");
        assert!(
            progress.contains("3 nodes Completed (control-1, worker-1, worker-2)"),
            "{progress}"
        );
        let left: Vec<NodeOp> = world.list().await;
        assert!(
            left.iter()
                .all(|left| left.metadata.generate_name.is_none()),
            "{left:?}"
        );
    });
}

#[test]
fn example_reads_node_files() {
    CLUSTER.run(&[], async |world, _| {
        let mut spec = serde_saphyr::from_str::<NodeOp>(EXAMPLE).unwrap().spec;
        // The request to the Service of the API server needs kube-proxy and routes.
        // A node can be Ready before kube-proxy has written its rules.
        spec.command[2]
            .push_str(" && until echo | nc -w 30 10.96.0.1 443 2> /dev/null; do sleep 1; done");
        let status = operate(world, "read", json!(spec)).await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        let pods = pods_of(world, "read").await;
        assert_eq!(pods.len(), NODES.len(), "one Pod per node");
        let api = world.api::<Pod>();
        for pod in &pods {
            let log = api.logs(&pod.name_any(), &LogParams::default()).await;
            let node = node_of(pod);
            assert_eq!(
                log.unwrap(),
                format!("hello from {node}\n{}", release(node))
            );
            assert_eq!(
                pod.spec.as_ref().unwrap().automount_service_account_token,
                Some(false)
            );
        }
    });
}

#[test]
fn minimal_manifest_runs_on_all_nodes() {
    CLUSTER.run(&[], async |world, _| {
        let name = world.apply(MINIMAL).await;
        let status = world.finished(&name).await;
        assert_eq!(status.summary.as_ref().unwrap().done, "3/3", "{status:#?}");
    });
}

#[test]
fn command_shares_node_namespaces() {
    CLUSTER.run(&[], async |world, nodes| {
        const SYSCTL: &str = "/proc/sys/net/core/somaxconn";
        let node = NODES[1];
        world.cluster.start_dns().await.unwrap();
        let on_machine = std::fs::read_to_string(SYSCTL).unwrap();
        let change = "hostname > /host/run/seen-name; cat /proc/1/cmdline > /host/run/seen-init
            sysctl -w net.core.somaxconn=9999
            until nslookup kubernetes.default.svc.cluster.local | grep -w 10.96.0.1
            do sleep 1; done";
        // A second Pod would not see a setting of the first Pod's own network.
        let read = format!("cat {SYSCTL} > /host/run/seen-sysctl");
        for (name, script) in [("change", change), ("read-back", &read)] {
            let status = operate(world, name, script_on(node, script)).await;
            assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        }
        let seen = |path| nodes.get(node).unwrap().seen_file(path).unwrap();
        assert_eq!(seen("/run/seen-name").trim(), node);
        assert_eq!(seen("/run/seen-init"), seen("/proc/1/cmdline"));
        assert_eq!(seen("/run/seen-sysctl"), "9999\n");
        assert_eq!(std::fs::read_to_string(SYSCTL).unwrap(), on_machine);
    });
}

/// In the node's PID namespace, the kernel no longer ends them together with the first process.
#[test]
fn deadline_and_deletion_end_detached_children() {
    CLUSTER.run(&[], async |world, nodes| {
        let node = nodes.get(NODES[2]).unwrap();
        let start = async |name: &str| {
            let script = format!("setsid sleep 9000 & echo $! > /host/run/{name}; wait");
            let spec = script_on(node.name(), &script);
            let node_op = json!({"metadata": {"name": name}, "spec": spec});
            world.create::<NodeOp>(node_op).await;
            eventually("the child runs", async || {
                let pid = node.seen_file(&format!("/run/{name}"))?;
                let path = format!("/proc/{}/comm", pid.trim());
                (node.seen_file(&path)? == "sleep\n").then_some(path)
            })
            .await
        };
        let (late, deleted) = tokio::join!(start("late"), start("deleted"));
        // A deadline in the spec could expire before a slow node has started the command.
        let entry = world.step("late", node.name(), NodeStep::Running).await;
        let deadline = json!({"spec": {"activeDeadlineSeconds": 1}});
        e2e::objects::patch(&world.api::<Job>(), &entry.job_name.unwrap(), deadline).await;
        world.delete("deleted").await;
        for child in [late, deleted] {
            let has_ended = async || node.seen_file(&child).is_none().then_some(());
            eventually("the child has ended", has_ended).await;
        }
        assert_eq!(world.finished("late").await.phase, Some(Phase::Failed));
    });
}

#[test]
fn unstartable_command_is_reported() {
    CLUSTER.run(&[], async |world, _| {
        let spec = json!({
            "command": ["/no/such/binary"], "backoffLimit": 0, "concurrency": 1,
            "stopOnFailure": true,
        });
        let status = operate(world, "unstartable", spec).await;
        let message = status.node_statuses[NODES[0]].message.as_ref().unwrap();
        assert!(message.contains("/no/such/binary"), "{message}");
    });
}

#[test]
fn command_runs_as_root_despite_image_user() {
    CLUSTER.run(&[], async |world, _| {
        let image = operator::AGENT_IMAGE;
        let command = ["/node-agent", "chroot", "--", "sh", "-c", "true"];
        let spec = json!({"image": image, "command": command, "backoffLimit": 0});
        let status = operate(world, "root", spec).await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    });
}

/// All nodes run one image, despite a stale copy and a tag that moves.
/// Guarantee G8, with the image IDs that containerd really reports.
#[test]
fn all_nodes_run_same_digest() {
    CLUSTER.run(&[], async |world, nodes| {
        const IMAGE: &str = "registry.example.com/tool:moving";
        let push = |build: &str| {
            let image = nodes.busybox().unwrap();
            let image = image.file("build", 0o644, build.as_bytes()).unwrap();
            nodes.images().put(IMAGE, image).unwrap()
        };
        // All nodes get a copy that is about to be stale.
        push("stale");
        operate(world, "stale", json!({"image": IMAGE, "command": ["true"]})).await;

        // The workers wait for the command on the control plane, which waits for the tag to move.
        let digest = push("intended");
        let script =
            "cat /build; until [ $NODE_ROLE = worker -o -e /host/run/moved ]; do sleep 1; done";
        let spec = json!({
            "image": IMAGE, "command": ["sh", "-c", script], "preflight": {"command": ["true"]},
            "stopOnFailure": true,
        });
        let node_op = json!({"metadata": {"name": "one-image"}, "spec": spec});
        world.create::<NodeOp>(node_op).await;
        eventually("the tag is resolved", async || {
            let node_op = world.api::<NodeOp>().get("one-image").await.unwrap();
            node_op.status?.image
        })
        .await;
        push("later");
        let control_plane = nodes.get(NODES[0]).unwrap();
        control_plane.write_seen_file("/run/moved", "").unwrap();

        let status = world.finished("one-image").await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        let image = status.image.unwrap();
        assert_eq!(image.source, ImageSource::Registry);
        assert_eq!(image.digest, Some(digest));
        let mut builds = Vec::new();
        for pod in pods_of(world, "one-image").await {
            if pod.owner_references()[0].kind == "Job" {
                let api = world.api::<Pod>();
                let params = LogParams::default();
                builds.push(api.logs(&pod.name_any(), &params).await.unwrap());
            }
        }
        assert_eq!(builds, ["intended"; 3]);
    });
}

#[test]
fn missing_secret_is_awaited_before_cordon() {
    CLUSTER.run(&[], async |world, _| {
        let node = NODES[1];
        let script = r#"[ "$TOKEN $(cat /config/TOKEN) $ON" = "a a $NODE_NAME" ]"#;
        let spec = json!({
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
            "command": ["sh", "-c", script], "cordon": true, "backoffLimit": 0,
            "env": [{"name": "ON", "value": "$(NODE_NAME)"}],
            "envFrom": [{"secretRef": {"name": "inputs"}}],
            "volumes": [{"name": "config", "secret": {"secretName": "inputs"}}],
            "volumeMounts": [{"name": "config", "mountPath": "/config"}],
        });
        let node_op = json!({"metadata": {"name": "inputs"}, "spec": spec});
        world.create::<NodeOp>(node_op).await;
        eventually("the status names the Secret", async || {
            let node_op = world.api::<NodeOp>().get("inputs").await.unwrap();
            let message = node_op.status?.node_statuses.remove(node)?.message?;
            message
                .contains("secret \"inputs\" not found")
                .then_some(())
        })
        .await;
        assert!(!is_cordoned(&world.node_api().get(node).await.unwrap()));
        let secret = json!({"metadata": {"name": "inputs"}, "stringData": {"TOKEN": "a"}});
        e2e::objects::create(&world.api::<Secret>(), secret).await;
        let status = world.finished("inputs").await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    });
}

/// Leaves out the drain and the reboot, which other tests cover.
#[test]
fn recipe_validates_and_writes_cloud_config_once() {
    CLUSTER.run(&[], async |world, nodes| {
        let node = NODES[2];
        let selector = json!({"matchLabels": {"kubernetes.io/hostname": node}});
        let mut spec = serde_saphyr::from_str::<Value>(CLOUD_CONFIG).unwrap()["spec"].take();
        spec["nodeSelector"] = selector;
        spec["rebootOnSuccess"] = json!(false);
        spec["fallbackAfterSeconds"].take();
        spec["drainOptions"]["enabled"] = json!(false);
        spec["env"][0]["value"] = json!("mine");
        let valid = "#cloud-config\nhostname: a\n";
        let typo = "#cloud-config\nhostname: [a]\n";
        let no_effect = "#cloud-config\nname: a\nk3s-agent:\n  args:\n  - --debug\n";
        let pasted =
            "#cloud-config\ninstall:\n  auto: true\nk3s:\n  enabled: true\nusers:\n- name: a\n";
        let failed = Some(NodeReason::PreflightFailed);
        for (name, config, reason, message, written) in [
            ("no-agent", valid, failed, "No such file", None),
            ("invalid", "a", failed, "#cloud-config", None),
            ("typo", typo, failed, "line 2", None),
            ("no-effect", no_effect, failed, "config.yaml.d", None),
            ("pasted", pasted, None, "", Some(pasted)),
            ("valid", valid, None, "", Some(valid)),
            ("untried", valid, None, "", Some(valid)),
            ("again", valid, Some(NodeReason::Skipped), "", Some(valid)),
        ] {
            if name == "invalid" {
                let agent = "/host/usr/bin/kairos-agent";
                let script =
                    format!("mkdir -p /host/oem; echo '{PARSER}' > {agent}; chmod +x {agent}");
                operate(world, "oem", script_on(node, &script)).await;
            } else if name == "again" {
                let reboot = script_on(node, "rm /host/run/mine-untried");
                operate(world, "as-after-reboot", reboot).await;
            }
            let secret = json!({"metadata": {"name": name}, "stringData": {"config.yaml": config}});
            e2e::objects::create(&world.api::<Secret>(), secret).await;
            spec["volumes"][0]["secret"]["secretName"] = json!(name);
            let status = operate(world, name, spec.clone()).await;
            let entry = &status.node_statuses[node];
            assert_eq!(entry.reason, reason, "{status:#?}");
            let shown = entry.message.clone().unwrap_or_default();
            assert!(shown.contains(message), "{shown}");
            let file = nodes.get(node).unwrap().seen_file("/oem/91_mine.yaml");
            assert_eq!(file.as_deref(), written, "{name}");
        }
    });
}

/// Finds a test run's resources on this machine: files, network namespaces, cgroups, mounts and
/// processes.
fn traces(directory: &Path, name: &str) -> Vec<String> {
    // The name ends with a process ID, which can be a prefix of another run's process ID.
    let has_name = |text: &str| {
        text.split(name)
            .skip(1)
            .any(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    };
    let mut traces = Vec::new();
    if directory.exists() {
        traces.push(directory.display().to_string());
    }
    let groups = Path::new("/sys/fs/cgroup");
    let directories = names_in(groups)
        .into_iter()
        .map(|name| groups.join(name))
        .chain([groups.to_owned(), "/run/netns".into()]);
    for place in directories {
        traces.extend(names_in(&place).into_iter().filter(|found| has_name(found)));
    }
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let directory = directory.display().to_string();
    let ours = |line: &&str| has_name(line) || line.contains(&directory);
    traces.extend(mounts.lines().filter(ours).map(str::to_owned));
    let marker = format!("{RUN_VARIABLE}={directory}\0");
    for process in names_in(Path::new("/proc")) {
        let environment = std::fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
        if String::from_utf8_lossy(&environment).contains(&marker) {
            traces.push(format!("process {process}"));
        }
    }
    traces
}

fn names_in(directory: &Path) -> Vec<String> {
    std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect()
}
