//! Tests that the pushed image of a build with a UKI is an upgrade image for Trusted Boot.
//!
//! The stand-in for AuroraBoot signs nothing: its UKI is the kernel. So the base image has files
//! that sbsign has signed as its kernel and boot loader.

use std::fs;
use std::path::Path;

use api_types::agent::{AGENT_PATH, MOUNTED_AGENT_PATH, Step, UpgradeOptions};
use e2e::images::{self, Image, Upgrade};
use e2e::nodes::RealNodes;
use e2e::operator;
use serde_json::{Value, json};

use super::images::in_registry;
use super::outputs::{TOKEN, pushed_image};
use super::servers::PUSHED;
use super::site::Load::FewBuilds;
use super::site::shared;

const BASE: &str = "edge/trusted:v2";
/// The release file in the UKI `v2`.
const RELEASE: &str = "KAIROS_VERSION=v2\nKAIROS_SOFTWARE_VERSION=v1.36.0\n";

/// Returns a signed file of the node agent's tests.
fn signed(name: &str) -> Vec<u8> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/node-agent/tests/data");
    fs::read(data.join(format!("trusted-boot/{name}.efi"))).unwrap()
}

/// Returns a Kairos image with version v2. Its directory /node has the files of a node that has
/// booted v1 with Trusted Boot, which a container cannot do.
fn base(nodes: &RealNodes) -> Image {
    let text = |text: &str| text.as_bytes().to_vec();
    let files = [
        ("boot/vmlinuz", signed("v2")),
        ("boot/initrd", text("initrd")),
        (
            "usr/lib/systemd/boot/efi/systemd-bootx64.efi",
            signed("loader-259"),
        ),
        ("node/efi/EFI/BOOT/BOOTX64.EFI", signed("loader-257")),
        ("node/efi/EFI/kairos/active.efi", signed("v1")),
        (
            "node/efi/loader/entries/active.conf",
            text("efi /EFI/kairos/active.efi\n"),
        ),
        (
            "node/etc/kairos-release",
            text("KAIROS_VERSION=v1\nKAIROS_SOFTWARE_VERSION=v1.35.0\n"),
        ),
        ("node/proc/cmdline", text("rd.immucore.uki\n")),
        ("node/run/cos/active_mode", text("1")),
        (
            "node/run/systemd/tpm2-pcr-signature.json",
            text("policy of v1\0"),
        ),
    ];
    let image = images::kairos(nodes.busybox().unwrap(), RELEASE, Upgrade::Works).unwrap();
    files.iter().fold(image, |image, (path, content)| {
        image.file(path, 0o644, content).unwrap()
    })
}

#[test]
fn signed_system_passes_preflight() {
    shared(FewBuilds, async |site| {
        let nodes = &site.nodes;
        site.with_both_drivers(async |fixture| {
            nodes.images().put(&in_registry(BASE), base(nodes)).unwrap();
            let keys = json!({
                "PK.auth": "a", "KEK.auth": "a", "db.auth": "a", "db.pem": "a",
                "db.key": TOKEN, "tpm2-pcr-private.pem": TOKEN,
            });
            fixture.secret("keys", "Opaque", keys).await;
            let spec = json!({
                "image": pushed_image("signed", &format!("FROM {}\n", in_registry(BASE))),
                "artifacts": {"uki": {"iso": true, "keysVolume": "keys"}},
                "volumes": [{"name": "keys", "secret": {"secretName": "keys"}}],
            });
            fixture.create("signed", spec).await;
            let pushed = fixture.end_ready("signed").await.image.unwrap();
            let script = format!(
                r#"
auroraboot unpack --allow-insecure-registries oci:{PUSHED}/edge/signed:v1 /tmp/pushed
xorriso -osirrox on -indev /volumes/signed-artifacts/signed-uki.iso -extract / /tmp/iso
diff -r /tmp/iso /tmp/pushed/trusted-boot
cmp /tmp/pushed/boot/vmlinuz /tmp/pushed/trusted-boot/EFI/kairos/norole.efi
test -z "$(grep -rl {TOKEN} /tmp/pushed)"
"#
            );
            fixture.read_volumes("read-signed", &script).await;

            let agent = operator::agent_image(nodes).unwrap();
            let log = fixture.run("preflight", preflight(agent, &pushed)).await;
            println!("the preflight of {pushed}:\n{log}");
            let (of_image, without_files) = log.split_once("exit 0\n").unwrap_or_default();
            assert!(of_image.contains("check signed files: passed"), "{log}");
            assert!(of_image.contains("check kernel arguments: passed"), "{log}");
            assert!(without_files.contains("NoSignedFiles; "), "{log}");
        })
        .await;
    });
}

/// Returns a Pod that runs the preflight of an upgrade in this image, and then again without the
/// image's signed files.
fn preflight(agent: &str, image: &str) -> Value {
    let script =
        r#"exec 2>&1; "$@"; echo exit $?; rm -r /trusted-boot; "$@"; cat /dev/termination-log"#;
    let directory = Path::new(MOUNTED_AGENT_PATH).parent().unwrap();
    let mounts = json!([{"name": "agent", "mountPath": directory}]);
    let variables = [
        ("HOST_DIR", "/node"),
        ("NODE_ROLE", "worker"),
        ("API_SERVER_VERSIONS", ""),
        ("WORKER_VERSIONS", ""),
    ];
    json!({
        "initContainers": [{
            "name": "copy", "image": agent, "volumeMounts": mounts,
            "command": [AGENT_PATH, "copy", "--to", MOUNTED_AGENT_PATH],
        }],
        "containers": [{
            "name": "preflight", "image": image, "volumeMounts": mounts,
            "command": ["sh", "-c", script, "sh"],
            "args": UpgradeOptions::default().command(Step::Preflight, &[]),
            "env": variables.map(|(name, value)| json!({"name": name, "value": value})),
        }],
        "restartPolicy": "Never",
        "volumes": [{"name": "agent", "emptyDir": {}}],
    })
}
