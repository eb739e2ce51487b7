//! Changes the configuration of a virtual machine with the NodeOp of docs/configuration.md. The
//! machine undoes the changes with which it does not join. Only `cargo xtask test vm` runs it.

use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus};
use e2e::images::BUSYBOX;
use e2e::machine::{Fixture, NODE};
use e2e::nodes::BootMode;
use e2e::{objects, progress, wait};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::{Value, json};

const RECIPE: &str = include_str!("../../../deploy/examples/configuration/nodeop.yaml");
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
    let started = Fixture::start_with("configuration", BootMode::Grub, |_, _| Ok(()));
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

/// The guide says which parts of a cloud config the reboot tries. Each part adds an address to the
/// network card, with a file that systemd-networkd reads only when it starts.
#[tokio::test(flavor = "multi_thread")]
async fn later_stages_change_network_only_in_next_boot() {
    const PARTS: [&str; 4] = ["initramfs", "boot", "network", "write_files"];
    const DROP_INS: &str = "/etc/systemd/network/10-card.network.d";
    let started = Fixture::start_with("stages", BootMode::Grub, |_, _| Ok(()));
    let machine = &started.await.unwrap().machine;
    for (number, part) in (1..).zip(PARTS) {
        let path = format!("{DROP_INS}/{part}.conf");
        let content = format!("[Network]\nAddress=192.0.2.{number}/32\n");
        let config = if part == "write_files" {
            json!({part: [{"path": path, "permissions": "0644", "content": content}]})
        } else {
            let file = json!({"path": path, "permissions": 0o644, "content": content});
            json!({"stages": {part: [{"files": [file]}]}})
        };
        let write = format!("printf '#cloud-config\\n%s\\n' '{config}' > /oem/91_{part}.yaml");
        let script = format!("mkdir -p {DROP_INS}; chmod 755 {DROP_INS}; {write}");
        machine.run(&script).await.unwrap();
    }

    let times = format!(
        "booted=$(sed -n 's/^btime //p' /proc/stat)
        for file in {DROP_INS}/*; do
            echo \"$file was written after $(($(stat -c %Y $file) - booted)) s\"
        done
        for unit in systemd-networkd kubelet cos-setup-boot cos-setup-network; do
            started=$(systemctl show --value -p InactiveExitTimestampMonotonic $unit)
            echo \"$unit was started after $((started / 1000000)) s\"
        done"
    );
    let addresses = "ip address | grep -o '192.0.2.[0-9]' | sort | xargs";
    let mut boots = Vec::new();
    for _ in 0..2 {
        machine.reboot().await.unwrap();
        let wait_for_stages = "systemctl is-system-running --wait || true";
        machine.run(wait_for_stages).await.unwrap();
        println!("{}", machine.run(&times).await.unwrap());
        boots.push(machine.run(addresses).await.unwrap());
    }
    let all = "192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4\n";
    assert_eq!(boots, ["192.0.2.1\n", all]);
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
