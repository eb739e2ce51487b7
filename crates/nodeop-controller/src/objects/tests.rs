use api_types::names::LABEL_NODEOPUPGRADE;
use api_types::nodeop::NodeStep;
use fake_apiserver::{hostile, places};
use serde_json::{Value, json};

use super::*;
use crate::testing::{World, node, node_op, parse, settings};

/// Returns an operation with every field that reaches a Pod.
fn large() -> NodeOp {
    let limits = |memory: &str| json!({"limits": {"memory": memory}});
    node_op(&json!({"command": ["run", "--now"], "image": "tool:1",
            "imagePullSecrets": [{"name": "user"}],
        "hostMountPath": "/system", "cordon": true, "rebootOnSuccess": true,
        "drainOptions": {"enabled": true},
        "backoffLimit": 2, "activeDeadlineSeconds": 900, "ttlSecondsAfterFinished": 90_000,
        "preflight": {"command": ["check"], "image": "check:1", "privileged": true},
        "verify": {"command": ["verify"]},
        "resources": limits("1Gi"), "preflightResources": limits("2Gi"),
        "rebootResources": limits("3Gi")}))
}

fn limit() -> RebootDeadline {
    RebootDeadline {
        not_after: crate::testing::at(600),
        seconds: 600,
    }
}

fn flags() -> BuildSettings {
    BuildSettings {
        image_pull_secrets: vec!["operator".to_owned(), "user".to_owned()],
        priority_class_name: Some("high".to_owned()),
        agent_image: Some("operator:1".to_owned()),
        ..settings()
    }
}

#[test]
fn job_runs_command_once_in_one_boot() {
    let role = NodeRole::Worker;
    insta::assert_yaml_snapshot!(job(
        &large(),
        "worker.example",
        role,
        &flags(),
        Some(&node("a", &json!({})))
    ));
}

#[test]
fn images_need_no_host_namespaces() {
    for (subcommand, upgrade, reboots, purpose) in [
        ("chroot", None, true, Purpose::Command),
        ("rollback", None, true, Purpose::Rollback),
        ("rollback", Some("os"), true, Purpose::AutomaticRollback),
        ("upgrade", Some("os"), true, Purpose::Install),
        ("upgrade", Some("os"), false, Purpose::Recovery),
    ] {
        let spec = json!({"command": [AGENT_PATH, subcommand], "rebootOnSuccess": reboots});
        let mut node_op = node_op(&spec);
        let label = upgrade.map(|name| (LABEL_NODEOPUPGRADE.to_owned(), name.to_owned()));
        node_op.labels_mut().extend(label);
        assert_eq!(node_op.purpose(), purpose);
        let job = job(&node_op, "a", NodeRole::Worker, &flags(), None);
        let pod = job.spec.unwrap().template.spec.unwrap();
        let expected = match purpose {
            Purpose::Command => (Some(true), Some(true), Some("ClusterFirstWithHostNet")),
            _ => (None, None, None),
        };
        let found = (pod.host_pid, pod.host_network, pod.dns_policy.as_deref());
        assert_eq!(found, expected, "{purpose:?}");
    }
}

/// The Job never runs, but a policy sees its Pod in the dry run.
#[test]
fn image_check_asks_for_no_host_namespaces() {
    let node_op = node_op(&json!({"command": ["true", "image-check"]}));
    let job = job(&node_op, "a", NodeRole::Worker, &flags(), None);
    let pod = dry_run_pod(job).spec.unwrap();
    assert_eq!((pod.host_pid, pod.host_network), (None, None));
}

#[test]
fn preflight_pod_pulls_images_before_check() {
    let version = |name: &str, version: &str| {
        let labels = if name == "s" {
            json!({"node-role.kubernetes.io/control-plane": ""})
        } else {
            json!({})
        };
        let mut node = node(name, &labels);
        let status = Arc::make_mut(&mut node).status.as_mut().unwrap();
        version.clone_into(&mut status.node_info.as_mut().unwrap().kubelet_version);
        (name.to_owned(), node)
    };
    let nodes = [
        version("s", "v1.36.1"),
        version("a", "v1.35.0+k3s1"),
        version("b", "v1.9.0"),
    ];
    insta::assert_yaml_snapshot!(preflight_pod(&large(), "a", &flags(), &nodes.into(), None));
}

/// With k0s or a hosted control plane, no Node shows the version of the control plane.
#[tokio::test(start_paused = true)]
async fn preflight_gets_api_server_version() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    let version = k8s_openapi::apimachinery::pkg::version::Info {
        git_version: "v1.36.4+k0s".to_owned(),
        ..Default::default()
    };
    world.put("/version", json!(version));
    world.reach("a", NodeStep::Preflight).await;
    world.reconcile_after(1).await;
    let pod = world.get(&world.paths("-preflight")[0]);
    let environment = pod["spec"]["containers"][0]["env"].as_array().unwrap();
    let expected = json!({"name": "API_SERVER_VERSIONS", "value": "1.36"});
    assert!(environment.contains(&expected), "{environment:?}");
}

#[test]
fn preflight_pod_without_command_only_checks_images() {
    let node_op = node_op(
        &json!({"command": ["run"], "cordon": true, "verify": {"command": ["v"], "image": "v:1"}}),
    );
    let pod = preflight_pod(&node_op, "a", &flags(), &BTreeMap::new(), None)
        .spec
        .unwrap();
    let shown: Vec<String> = pod
        .init_containers
        .iter()
        .flatten()
        .chain(&pod.containers)
        .map(|container| {
            let image = container.image.clone();
            let arguments = container.args.clone();
            format!(
                "{}: {} {}",
                container.name,
                image.unwrap(),
                arguments.unwrap().join(" ")
            )
        })
        .collect();
    assert_eq!(
        shown,
        [
            "agent: operator:1 copy --to /tmp/kairos-node-agent/node-agent",
            "image-0: busybox:1.37 image --program run",
            "nodeop: v:1 image --program v",
        ]
    );
}

#[test]
fn idempotent_command_skips_boot_id_check() {
    let mut node_op = large();
    node_op.spec.idempotent = true;
    let job = job(
        &node_op,
        "a",
        NodeRole::Worker,
        &flags(),
        Some(&node("a", &json!({}))),
    )
    .spec
    .unwrap();
    assert_eq!(job.pod_failure_policy, None);
    assert_eq!(job.template.spec.unwrap().init_containers, None);
}

/// As in a rollback, for which the registry may be unreachable.
#[test]
fn spec_agent_image_overrides_controller_image() {
    let check = json!({"command": ["check"]});
    let node_op = node_op(&json!({"command": ["run"], "image": "old:latest",
        "advanced": {"agentImage": "old:latest", "mountAgent": true},
        "rebootOnSuccess": true, "preflight": check, "verify": check}));
    let flags = flags();
    for pod in [
        preflight_pod(&node_op, "a", &flags, &BTreeMap::new(), None),
        dry_run_pod(job(
            &node_op,
            "a",
            NodeRole::Worker,
            &flags,
            Some(&node("a", &json!({}))),
        )),
        reboot_pod(&node_op, "a", &flags, "boot-1", limit()),
        verify_pod(&node_op, "a", &flags),
    ] {
        let spec = pod.spec.unwrap();
        let mut names = BTreeSet::new();
        for container in spec
            .init_containers
            .iter()
            .flatten()
            .chain(&spec.containers)
        {
            assert_eq!(container.image.as_deref(), Some("old:latest"));
            assert_eq!(container.image_pull_policy.as_deref(), Some("IfNotPresent"));
            assert!(names.insert(&container.name), "{} twice", container.name);
        }
    }
}

#[test]
fn inputs_reach_only_main_containers() {
    let node_op = node_op(&json!({
        "command": ["run"], "rebootOnSuccess": true, "verify": {"command": ["check"]},
        "env": [{"name": "MODE", "value": "strict"}], "envFrom": [{"secretRef": {"name": "token"}}],
        "volumes": [{"name": "agent", "secret": {"secretName": "config"}}],
        "volumeMounts": [{"name": "agent", "mountPath": "/config"}],
    }));
    let flags = flags();
    for pod in [
        preflight_pod(&node_op, "a", &flags, &BTreeMap::new(), None),
        dry_run_pod(job(
            &node_op,
            "a",
            NodeRole::Worker,
            &flags,
            Some(&node("a", &json!({}))),
        )),
        verify_pod(&node_op, "a", &flags),
    ] {
        let spec = json!(pod.spec);
        let last = |list: &Value| list.as_array().unwrap().last().unwrap().clone();
        let main = &spec["containers"][0];
        let volume = json!({"name": "user-agent", "secret": {"secretName": "config"}});
        assert_eq!(last(&spec["volumes"]), volume);
        let mount = json!({"name": "user-agent", "mountPath": "/config", "readOnly": true});
        assert_eq!(last(&main["volumeMounts"]), mount);
        assert_eq!(last(&main["env"])["name"], "MODE");
        assert_eq!(main["envFrom"][0]["secretRef"]["name"], "token");
        let init = spec["initContainers"].to_string();
        assert!(!init.contains("user-agent") && !init.contains("token"));
    }
    let reboot = json!(reboot_pod(&node_op, "a", &flags, "boot-1", limit())).to_string();
    assert!(!reboot.contains("secret"), "{reboot}");
}

#[test]
fn verify_pod_only_reads_host() {
    insta::assert_yaml_snapshot!(verify_pod(&large(), "a", &flags()));
}

#[test]
fn default_verify_pod_has_no_host_access() {
    let pod = verify_pod(
        &node_op(&json!({"command": ["run"], "cordon": true})),
        "a",
        &flags(),
    );
    let spec = pod.spec.unwrap();
    assert_eq!(spec.volumes, None);
    let container = &spec.containers[0];
    assert_eq!(
        (container.image.as_deref(), &container.volume_mounts),
        (Some("operator:1"), &None)
    );
}

#[test]
fn reboot_pod_targets_one_boot() {
    insta::assert_yaml_snapshot!(reboot_pod(&large(), "a", &flags(), "boot-1", limit()));
}

#[test]
fn pre_rollout_job_copies_cron_job_template() {
    let template = json!({"metadata": {"labels": {"team": "db"}, "annotations": {"note": "x"}},
        "spec": {"ttlSecondsAfterFinished": 5, "backoffLimit": 1,
        "template": {"spec": {"containers": []}}}});
    let cron_job: CronJob =
        parse(&json!({"spec": {"schedule": "@daily", "jobTemplate": template}}));
    insta::assert_yaml_snapshot!(pre_rollout_job(&large(), cron_job));
}

#[test]
fn job_names_are_stable_and_fit_labels() {
    let mut long = large();
    long.metadata.name = Some("n".repeat(253));
    let name = job_name(&long, &format!("{}.example", "w".repeat(100)));
    assert!(name.len() + "-12345".len() <= LABEL_VALUE_LENGTH, "{name}");
    assert_eq!(job_name(&large(), "a"), job_name(&large(), "a"));
    assert_ne!(job_name(&large(), "a"), job_name(&large(), "b"));
    let mut other = large();
    other.metadata.uid = Some("uid-2".to_owned());
    assert_ne!(job_name(&large(), "a"), job_name(&other, "a"));
    assert_ne!(job_name(&large(), "before"), pre_rollout_job_name(&large()));
}

#[test]
fn spec_text_reaches_only_intended_fields() {
    let fields = [
        "image",
        "secret",
        "command",
        "argument",
        "mount",
        "check-image",
        "check",
    ];
    let check = json!({"image": hostile("check-image"), "command": [hostile("check")]});
    let node_op = node_op(
        &json!({"image": hostile("image"), "imagePullSecrets": [{"name": hostile("secret")}],
        "command": [hostile("command"), hostile("argument")], "hostMountPath": hostile("mount"),
        "rebootOnSuccess": true, "preflight": check, "verify": check}),
    );
    let flags = flags();
    let all: [Value; 4] = [
        json!(job(
            &node_op,
            "a",
            NodeRole::Worker,
            &flags,
            Some(&node("a", &json!({})))
        )),
        json!(preflight_pod(&node_op, "a", &flags, &BTreeMap::new(), None)),
        json!(verify_pod(&node_op, "a", &flags)),
        json!(reboot_pod(&node_op, "a", &flags, "boot-1", limit())),
    ];
    insta::assert_snapshot!(all.map(|object| places(&object, &fields)).join("\n\n"));
}

/// The kubelet expands `$` in a variable, but not in the path of a mount.
#[test]
fn host_dir_names_mount_with_dollars() {
    let node_op = node_op(&json!({"command": ["true"], "hostMountPath": "/a$$b"}));
    let job = job(&node_op, "a", NodeRole::Worker, &flags(), None);
    let pod = job.spec.unwrap().template.spec.unwrap();
    let mut variables = pod.containers[0].env.iter().flatten();
    let host_dir = variables.find(|variable| variable.name == ENV_HOST_DIR);
    assert_eq!(host_dir.unwrap().value.as_deref(), Some("/a$$$$b"));
}

#[test]
fn resource_claims_are_left_out() {
    let named = json!({"limits": {"cpu": "1"}, "claims": [{"name": "gpu"}]});
    let used = resources(Some(&crate::testing::parse(&named)));
    assert_eq!(json!(used), json!({"limits": {"cpu": "1"}}));
}
