//! Edits a NodeConfig for a virtual machine, with GRUB and with Trusted Boot. One machine serves
//! all edits, and each result is printed as it ends. Only `cargo xtask test vm` runs it.

use std::time::Duration;

use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::{NodeOp, NodeStatus};
use e2e::machine::{Fixture, NODE};
use e2e::nodes::{BootMode, Distribution};
use e2e::{progress, wait};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

const NAME: &str = "tuning";
const TIMEOUT: Duration = Duration::from_mins(50);
/// `fallbackAfterSeconds` where the machine has to wait that long. The first boot has to join in
/// time, which takes almost five minutes without KVM. The number of boots shows if it has not.
const SHORT: u32 = 420;
/// The same with Trusted Boot, where a first boot can need more than seven minutes.
const SHORT_TRUSTED: u32 = 600;
/// `fallbackAfterSeconds` where it never passes.
const LONG: u32 = 900;
const SETTING: &str = "/etc/rancher/k3s/config.yaml.d/90-pods.yaml";
const CONTENT: &str = "kubelet-arg+: [max-pods=150]";
const FAILING_STEP: &str = "Enable a unit that does not exist";
/// Counts the boots, and gives systemd-sysext more than Kairos' five seconds, which an emulated
/// machine exceeds.
const PREPARE: &str = r"
printf '#cloud-config\nstages: {initramfs: [{commands: [echo >> /usr/local/boots]}]}\n' \
    > /oem/80_boots.yaml
mkdir -p /etc/systemd/system/systemd-sysext.service.d
printf '[Unit]\nJobRunningTimeoutSec=120\n[Service]\nTimeoutStartSec=120\n' \
    > /etc/systemd/system/systemd-sysext.service.d/slow.conf";
/// Prints what explains an unexpected result.
const DIAGNOSIS: &str = "
ls -lR /oem /run/extensions /var/lib/kairos/extensions /run/immucore
journalctl --boot --no-pager --lines 60 --unit systemd-sysext --unit 'cos-setup-*'
journalctl --no-pager --lines 80 --unit rollback-watchdog
true";

/// What an edit leads to.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    /// The node's phase, and its cause if it has failed.
    result: String,
    boots: usize,
    /// The content of [`SETTING`].
    setting: String,
    /// The output of the extension's command.
    extension: String,
    has_drop_in: bool,
}

impl Outcome {
    fn completed() -> Self {
        Self {
            result: "Completed".to_owned(),
            boots: 2,
            setting: CONTENT.to_owned(),
            extension: "good".to_owned(),
            has_drop_in: false,
        }
    }

    /// The third boot has the good edit again.
    fn undone() -> Self {
        Self {
            result: "Failed FellBack".to_owned(),
            boots: 3,
            ..Self::completed()
        }
    }

    fn without_good_edit(self) -> Self {
        Self {
            setting: String::new(),
            extension: String::new(),
            ..self
        }
    }
}

struct Test {
    fixture: Fixture,
    /// A drop-in for the unit that runs the kubelet.
    drop_in: String,
    /// The cases with an unexpected outcome. The edits take hours, so all of them run.
    failed: Vec<&'static str>,
}

impl Test {
    async fn start(log: &str, mode: BootMode) -> Self {
        Self::new(Fixture::start_with(log, mode, |_, _| Ok(())).await.unwrap()).await
    }

    async fn new(fixture: Fixture) -> Self {
        fixture.machine.run(PREPARE).await.unwrap();
        let (unit, _) = kubelet(&fixture.distribution);
        Self {
            fixture,
            drop_in: format!("/etc/systemd/system/{unit}.service.d/90-bad.conf"),
            failed: Vec::new(),
        }
    }

    async fn run(&self, script: &str) -> String {
        let output = self.fixture.machine.run(script).await;
        output.unwrap_or_else(|error| format!("{error:#}"))
    }

    /// Applies a cloud config, and returns the node's entry once it has finished.
    async fn apply(&self, config: &Value, seconds: u32) -> NodeStatus {
        let client = self.fixture.machine.client();
        let configs: Api<NodeConfig> = Api::namespaced(client.clone(), "default");
        let node_ops: Api<NodeOp> = Api::namespaced(client.clone(), "default");
        let manifest = Patch::Apply(json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeConfig",
            "metadata": {"name": NAME},
            "spec": {
                "cloudConfig": serde_saphyr::to_string(config).unwrap(),
                "fallbackAfterSeconds": seconds,
            },
        }));
        let params = PatchParams::apply("test");
        let applied = configs.patch(NAME, &params, &manifest).await.unwrap();
        // With k3s and k0s, the API server is down during each reboot.
        let current_entry = async || {
            let status = configs.get(NAME).await.ok()?.status?;
            if status.observed_generation != applied.metadata.generation {
                return None;
            }
            let node_op = node_ops.get(&status.node_op_name?).await.ok()?;
            node_op.status?.node_statuses.remove(NODE)
        };
        let mut entry = NodeStatus::default();
        let has_finished = wait::within(TIMEOUT, async || {
            if let Some(found) = current_entry().await {
                if (found.step, &found.message) != (entry.step, &entry.message) {
                    progress(format!("{:?} {:?}", found.step, found.message));
                }
                entry = found;
            }
            entry.is_finished()
        })
        .await;
        assert!(has_finished, "{entry:#?}\n{}", self.run(DIAGNOSIS).await);
        entry
    }

    /// Runs one case, and returns the node's message.
    async fn edit(
        &mut self,
        case: &'static str,
        config: &Value,
        seconds: u32,
        expected: Outcome,
    ) -> String {
        self.run(": > /usr/local/boots").await;
        let entry = self.apply(config, seconds).await;
        // After a restore, the late stages may still run.
        self.run("systemctl is-system-running --wait || true").await;
        let read = async |command: &str| {
            let output = self.run(&format!("{command} 2> /dev/null || true")).await;
            output.trim().to_owned()
        };
        let result = format!("{:?} {}", entry.phase, entry.cause().unwrap_or_default());
        let found = Outcome {
            result: result.trim().to_owned(),
            boots: self.run("cat /usr/local/boots").await.lines().count(),
            setting: read(&format!("cat {SETTING}")).await,
            extension: read("/usr/bin/tool").await,
            has_drop_in: !read(&format!("ls {}", self.drop_in)).await.is_empty(),
        };
        let message = entry.message.unwrap_or_default();
        self.fixture.times.end(case);
        if found == expected {
            progress(format!("PASSED {case}: {found:?}: {message}"));
        } else {
            progress(format!("FAILED {case}: {found:?}: {message}"));
            println!("expected {expected:?}\n{}", self.run(DIAGNOSIS).await);
            self.failed.push(case);
        }
        message
    }
}

/// Returns the steps with which docs/configuration.md installs an extension.
fn extension_stages(version: &str, url: &str) -> Value {
    let path = format!("/var/lib/kairos/extensions/tool-{version}.raw");
    let download = json!({"url": url, "path": path, "permissions": 0o644, "timeout": 120});
    let link = format!("ln -sf {path} /run/extensions/tool.raw");
    json!({
        "network": [{"name": "Download the extension", "downloads": [download]}],
        "initramfs": [{"name": "Activate the extension", "commands": [link]}],
    })
}

/// Returns the unit that runs the kubelet, and its binary.
fn kubelet(distribution: &Distribution) -> (&'static str, &'static str) {
    match distribution {
        Distribution::Kubelet => ("kubelet", "usr/bin/kubelet"),
        Distribution::K3s(_) => ("k3s", "usr/bin/k3s"),
        Distribution::K0s(_) => ("k0scontroller", "usr/bin/k0s"),
    }
}

async fn edits_are_kept_or_undone(log: &str, mode: BootMode, short: u32) {
    let mut test = Test::start(log, mode).await;
    let fixture = &test.fixture;
    let (_, binary) = kubelet(&fixture.distribution);
    let publish = |scripts: &[(&str, &str)]| fixture.publish_extension("tool", scripts).unwrap();
    let good_url = publish(&[("usr/bin/tool", "#!/bin/sh\necho good\n")]);
    let bad_url = publish(&[
        ("usr/bin/tool", "#!/bin/sh\necho bad\n"),
        (binary, "#!/bin/sh\nexit 1\n"),
    ]);

    let setting = json!({"path": SETTING, "permissions": "0600", "content": CONTENT});
    let good = json!({"write_files": [setting], "stages": extension_stages("1", &good_url)});
    let case = "good write_files and extension";
    test.edit(case, &good, LONG, Outcome::completed()).await;

    // In the first boot, the kubelet has started before this file exists.
    let content = "[Service]\nExecStart=\nExecStart=/usr/bin/false\n";
    let drop_in = json!({"path": test.drop_in, "permissions": "0644", "content": content});
    let mut bad = good.clone();
    bad["write_files"] = json!([setting, drop_in]);
    test.edit("bad write_files", &bad, short, Outcome::undone())
        .await;

    let mut bad = good.clone();
    bad["stages"]["boot"] = json!([{"name": FAILING_STEP, "systemctl": {"enable": ["none"]}}]);
    let message = test
        .edit("failing step", &bad, LONG, Outcome::undone())
        .await;

    let mut bad = good.clone();
    bad["stages"] = extension_stages("2", &bad_url);
    test.edit("bad extension", &bad, short, Outcome::undone())
        .await;

    // After the bad edits, so that the record of the good edit has to outlast three restores.
    let other = json!({"path": "/etc/rancher/other", "permissions": "0600", "content": "other"});
    let config = json!({"write_files": [other]});
    let expected = Outcome::completed().without_good_edit();
    test.edit("dropped file and extension", &config, LONG, expected)
        .await;

    println!("{}", test.fixture.times);
    assert_eq!(test.failed, Vec::<&str>::new());
    assert!(message.contains(FAILING_STEP), "{message}");
}

/// This case has a machine of its own, because the edits alone take over two hours without KVM.
async fn lost_partition_is_undone(log: &str, mode: BootMode) {
    const EARLIER: &str = "#cloud-config\nname: earlier\n";
    let mut test = Test::start(log, mode).await;
    let file = format!("/oem/91_{NAME}.yaml");
    test.run(&format!("printf '{EARLIER}' > {file}")).await;

    let layout = json!({
        "environment_file": "/run/cos/cos-layout.env", "environment": {"VOLUMES": ""},
    });
    let bad = json!({"stages": {"rootfs": [layout]}});
    // The bad boot has no place to be counted.
    let rescued = Outcome {
        boots: 1,
        ..Outcome::undone().without_good_edit()
    };
    test.edit("lost persistent partition", &bad, SHORT, rescued)
        .await;

    println!("{}", test.fixture.times);
    assert_eq!(test.failed, Vec::<&str>::new());
    assert_eq!(test.run(&format!("cat {file}")).await, EARLIER);
}

/// Since Kairos v4.4.0, a failed mount ends the boot before the watchdog's stage.
pub(crate) async fn mistyped_mount_is_undone(fixture: Fixture) {
    let mut test = Test::new(fixture).await;
    let volumes = "LABEL=COS_PERSISTENT:/usr/local LABEL=DAAT:/var/lib/data";
    let layout = json!({
        "environment_file": "/run/cos/cos-layout.env", "environment": {"VOLUMES": volumes},
    });
    let bad = json!({"stages": {"rootfs": [layout]}});
    let rescued = Outcome {
        boots: 1,
        ..Outcome::undone().without_good_edit()
    };
    let message = test.edit("mistyped mount", &bad, SHORT, rescued).await;

    println!("{}", test.fixture.times);
    assert_eq!(test.failed, Vec::<&str>::new());
    assert!(message.contains("has failed to mount"), "{message}");
}

/// Since Kairos v4.4.0, systemd kills the stage `fs` after 90 seconds, and a host name persists.
#[tokio::test(flavor = "multi_thread")]
async fn killed_stage_and_host_name_are_undone() {
    let mut test = Test::start("stage-and-name", BootMode::Grub).await;
    let undone = || Outcome::undone().without_good_edit();
    let hangs = json!({"stages": {"fs": [{"name": "Wait", "commands": ["sleep 1d"]}]}});
    let message = test.edit("hang in fs", &hangs, LONG, undone()).await;
    let renames = json!({"runcmd": ["hostnamectl hostname other"]});
    test.edit("host name", &renames, SHORT, undone()).await;

    println!("{}", test.fixture.times);
    assert_eq!(test.failed, Vec::<&str>::new());
    assert!(message.contains("\"Wait\" in the stage fs"), "{message}");
    assert_eq!(test.run("cat /etc/hostname").await.trim(), NODE);
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_with_grub() {
    edits_are_kept_or_undone("configuration", BootMode::Grub, SHORT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_with_trusted_boot() {
    edits_are_kept_or_undone(
        "trusted-configuration",
        BootMode::TrustedBoot,
        SHORT_TRUSTED,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_partition_with_grub() {
    lost_partition_is_undone("partition", BootMode::Grub).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_partition_with_trusted_boot() {
    lost_partition_is_undone("trusted-partition", BootMode::TrustedBoot).await;
}
