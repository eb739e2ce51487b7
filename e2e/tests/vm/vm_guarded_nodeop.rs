//! Changes the configuration of a virtual machine with a user's own NodeOp. The machine undoes the
//! changes with which it does not join. Only `cargo xtask test vm` runs it.

use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus};
use e2e::images::BUSYBOX;
use e2e::machine::{Fixture, NODE};
use e2e::nodes::BootMode;
use e2e::{objects, progress, wait};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::{Value, json};

const RECIPE: &str = include_str!("../data/configuration/nodeop.yaml");
const TIMEOUT: Duration = Duration::from_mins(50);
const TARGET: &str = "/oem/91_operator.yaml";
/// The settings of both network cards. The machine can reach the API server through either.
const NETWORK: &str = "/etc/systemd/network/10-*.network";
const SETTING: &str = "/etc/rancher/k3s/config.yaml.d/90-operator.yaml";
/// Valid YAML, which still makes Kairos skip all of /oem.
const INVALID: &str = "#cloud-config\nusers:\n- name: admin\n  shell: [/bin/bash]\n";

/// Returns a cloud config with one step.
pub(crate) fn cloud_config(step: &Value) -> String {
    format!(
        "#cloud-config\n{}\n",
        json!({"stages": {"initramfs": [step]}})
    )
}

/// The steps take an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn bad_configuration_undoes_itself() {
    let started = Fixture::start_with("guarded", BootMode::Grub, |_, _| Ok(()));
    let mut fixture = started.await.unwrap();
    let files = format!("ls /oem /usr/local/cloud-config | grep -v ^95_; cat {NETWORK}");
    let before = fixture.machine.run(&files).await.unwrap();

    let rejected = roll_out(&mut fixture, "rejected", INVALID, json!({})).await;
    let unchecked = json!({"fallbackAfterSeconds": 300, "preflight": null});
    let invalid = roll_out(
        &mut fixture,
        "invalid",
        "#cloud-config\nusers: [\n",
        unchecked,
    )
    .await;
    let network = cloud_config(&json!({"commands": [format!("sed -i s/=10/=11/ {NETWORK}")]}));
    let quick = json!({"fallbackAfterSeconds": 300});
    let addresses = roll_out(&mut fixture, "addresses", &network, quick).await;
    let after = fixture.machine.run(&files).await.unwrap();

    let break_oem = format!("printf '{INVALID}' > {TARGET}");
    fixture.machine.run(&break_oem).await.unwrap();
    let content = "kubelet-arg+: [max-pods=150]\n";
    let file = json!({"path": SETTING, "permissions": 0o600, "content": content});
    let good = cloud_config(&json!({"files": [file]}));
    let repaired = roll_out(&mut fixture, "repair", &good, json!({})).await;
    let kept = format!("sleep 30; cat {SETTING}; ls /oem | grep watchdog || true");
    let kept = fixture.machine.run(&kept).await.unwrap();
    println!("{}", fixture.times);

    assert_eq!(rejected.reason, Some(NodeReason::PreflightFailed));
    assert!(rejected.message.unwrap().contains("line 4"));
    assert_eq!([invalid.cause(), addresses.cause()], [Some("FellBack"); 2]);
    assert_eq!(after, before);
    assert_eq!(
        (repaired.phase, repaired.reason),
        (NodePhase::Completed, None)
    );
    assert_eq!(kept, content);
}

/// Runs the recipe with this cloud config and these changes of its spec.
pub(crate) async fn roll_out(
    fixture: &mut Fixture,
    name: &str,
    config: &str,
    changes: Value,
) -> NodeStatus {
    let client = fixture.machine.client().clone();
    let secret = json!({"metadata": {"name": name}, "stringData": {"config.yaml": config}});
    objects::create(
        &Api::<Secret>::namespaced(client.clone(), "default"),
        secret,
    )
    .await;
    let mut spec = serde_saphyr::from_str::<Value>(RECIPE).unwrap()["spec"].take();
    json_patch::merge(&mut spec, &changes);
    spec["image"] = json!(BUSYBOX);
    spec["env"][0]["value"] = json!("operator");
    spec["volumes"][0]["secret"]["secretName"] = json!(name);
    let api: Api<NodeOp> = Api::namespaced(client, "default");
    objects::create(&api, json!({"metadata": {"name": name}, "spec": spec})).await;
    let mut entry = NodeStatus::default();
    wait::within(TIMEOUT, async || {
        let status = api.get(name).await.ok().and_then(|node_op| node_op.status);
        let found = status.and_then(|mut status| status.node_statuses.remove(NODE));
        if let Some(found) = found.filter(|found| found.message != entry.message) {
            progress(format!("{name}: {:?} {:?}", found.step, found.message));
            entry = found;
        }
        entry.is_finished()
    })
    .await;
    fixture.times.end(name);
    entry
}
