//! Tests a build with the real Kairos binaries: converts a Debian system into a Kairos image, an
//! ISO, a raw disk and netboot files. Only `cargo xtask test nodes --only kairos_build` runs it.

pub(crate) mod builder;
pub(crate) mod images;
mod plain;

use std::path::Path;

use api_types::osartifact::OSArtifact;
use e2e::nodes::GATEWAY;
use e2e::world::World;
use e2e::{assets, progress};
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};
use tokio::task::block_in_place;

use builder::{Builder, build, end_ready};
use images::VERSION;

/// Secrets with cloud configs that differ in a comment.
const CONFIG: &str = "cloud";
const OTHER_CONFIG: &str = "other-cloud";
/// The host name in the cloud configs.
const HOST: &str = "from-the-test";

/// Checks the files in a container. `set -x` shows in its log which check has failed.
const CHECKS: &str = r#"
set -o pipefail
version=${1#v}
cd /artifacts
is_release() {
  grep -E "^KAIROS_VERSION=\"?v?$version\"?\$" "$1"
  grep -E '^KAIROS_VARIANT="?core"?$' "$1"
}
is_kernel() { test "$(dd if="$1" bs=1 skip=514 count=4)" = HdrS; }
start_of() { sgdisk --print real.raw | awk -v name="$1" '$7 == name { print $2 * 512 }'; }

: the ISO
sha256sum --check real.iso.sha256
mkdir /tmp/iso
xorriso -osirrox on -indev real.iso -extract / /tmp/iso
grep from-the-test /tmp/iso/config.yaml
is_kernel /tmp/iso/boot/kernel
test -s /tmp/iso/boot/initrd
unsquashfs -cat /tmp/iso/rootfs.squashfs etc/kairos-release > /tmp/release
is_release /tmp/release

: the files for network boot
cmp real.squashfs /tmp/iso/rootfs.squashfs
cmp real-kernel /tmp/iso/boot/kernel
cmp real-initrd /tmp/iso/boot/initrd

: the raw disk, of 16 GiB
test "$(stat -c %s real.raw)" -ge 17179869184
mdir -b -i "real.raw@@$(start_of efi)" ::/EFI/BOOT/grub.cfg
debugfs -R 'cat /90_custom.yaml' "real.raw?offset=$(start_of oem)" | grep from-the-test
debugfs -R 'dump /cOS/recovery.img /tmp/recovery' "real.raw?offset=$(start_of recovery)"
debugfs -R 'cat /etc/kairos-release' /tmp/recovery > /tmp/release
is_release /tmp/release
"#;

#[tokio::test(flavor = "multi_thread")]
async fn debian_becomes_iso_disk_and_netboot() {
    let builder = Builder::start().await;
    let Builder {
        cluster,
        nodes,
        world,
        ..
    } = &builder;
    let kairos = block_in_place(|| images::put_debian(nodes.images(), &builder.kairos_init));
    for name in [CONFIG, OTHER_CONFIG] {
        add_cloud_config(world, name).await;
    }
    if kairos.exists() {
        progress(format!(
            "building from the Kairos image of an earlier run, {}",
            kairos.display()
        ));
    } else {
        let proxy = cluster.start_http_proxy().unwrap();
        convert(&builder, &proxy, &kairos).await;
    }
    nodes
        .images()
        .put_directory(images::KAIROS, &kairos)
        .unwrap();
    build_files(world).await;
}

fn cloud(name: &str) -> Value {
    json!({"name": name, "key": "userdata"})
}

async fn add_cloud_config(world: &World<OSArtifact>, name: &str) {
    let entries = json!({"userdata": format!("#cloud-config\nhostname: {HOST}\n# {name}\n")});
    let secret = json!({"metadata": {"name": name}, "stringData": entries});
    world.create::<Secret>(secret).await;
}

/// Makes a Kairos image and an ISO of the Debian system, and keeps the image in `directory`.
/// Then another cloud config makes another ISO of the same image.
async fn convert(builder: &Builder, proxy: &str, directory: &Path) {
    let world = &builder.world;
    let variable = |name: &str, value: &str| json!({"name": name, "value": value});
    let image = json!({
        "buildOptions": {"baseImage": images::DEBIAN, "version": VERSION},
        // Only packages come through the proxy. Images come from the registry at its address.
        "buildEnv": [variable("http_proxy", proxy), variable("no_proxy", &GATEWAY.to_string())],
    });
    let spec = json!({"image": image, "artifacts": {"iso": true, "cloudConfigRef": cloud(CONFIG)}});
    build(world, "converted", spec).await;
    let other = json!({"spec": {"artifacts": {"cloudConfigRef": cloud(OTHER_CONFIG)}}});
    world.patch("converted", other).await;
    end_ready(world, "converted").await;
    let archive = builder.file("converted", "tar");
    let source = format!("docker-archive:{}", archive.display());
    let directory = directory.to_owned();
    tokio::task::spawn_blocking(move || assets::copy_image(&source, &directory))
        .await
        .unwrap()
        .unwrap();
}

/// Makes the files of the Kairos image. An exporter checks them.
async fn build_files(world: &World<OSArtifact>) {
    let exporter = json!({"backoffLimit": 0, "template": {"spec": {"containers": [{
        "name": "checks", "image": images::TOOLS,
        "command": ["bash", "-euxc", CHECKS, "checks", VERSION],
        "volumeMounts": [{"name": "artifacts", "mountPath": "/artifacts"}],
    }]}}});
    let spec = json!({
        "image": {"ref": images::KAIROS},
        "artifacts": {
            "iso": true, "cloudImage": true, "diskSize": "16Gi", "netboot": true,
            "cloudConfigRef": cloud(CONFIG),
        },
        "exporters": [exporter],
    });
    let status = build(world, "real", spec).await;
    // The worker reads the minimum size from the partition table.
    assert!(status.min_disk_size.is_some(), "{status:#?}");
    plain::compare_with_plain_commands(world, &status).await;
    // Comparing the times of these two builds shows that all formats share one disk.
    let one = json!({"cloudImage": true});
    let all = json!({"cloudImage": true, "azureImage": true, "gceImage": true, "qcow2": true});
    for (name, formats) in [("one-format", one), ("all-formats", all)] {
        let spec = json!({"image": {"ref": images::KAIROS}, "artifacts": formats});
        build(world, name, spec).await;
    }
}
