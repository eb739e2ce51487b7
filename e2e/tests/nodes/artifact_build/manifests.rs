//! Applies the manifests in `data/compat/nested`, creates the objects that they reference, and
//! reads back the build output.

use std::fs;

use api_types::osartifact::ArtifactPhase;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use e2e::cluster::Cluster;
use e2e::nodes::Authority;
use e2e::wait;
use futures::future::FutureExt as _;
use kube::ResourceExt as _;
use kube::api::LogParams;
use serde_json::json;

use super::fixture::{Fixture, run_all};
use super::servers::{TOKEN, assert_pushed};
use super::site::Load::ManyBuilds;
use super::site::shared;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/compat/nested");
/// The manifest that needs a node with another architecture.
const JETSON: &str = "jetson";
/// Name of the OSArtifact in `web-ui.yaml`.
const WEB_UI: &str = "6f9619ff-8b86-4011-b42d-00c04fc964ff";
/// The files that each manifest except [`JETSON`] builds, in the order in which the status lists
/// them. `NAME` stands for the name of the OSArtifact.
const FILES: [(&str, &str); 9] = [
    ("base-and-dockerfile", "NAME.tar"),
    (
        "every-format",
        "NAME.tar edge-installer.iso edge-netboot.squashfs edge-netboot-kernel edge-netboot-initrd \
         edge-netboot.ipxe edge-disk.raw edge-azure.vhd edge-gce.gce.tar.gz",
    ),
    ("importers", "NAME.tar NAME.iso"),
    ("own-dockerfile", "NAME.tar NAME.iso"),
    ("proxy-and-ca", "NAME.tar NAME.iso"),
    ("ready-image", "NAME.tar NAME.iso"),
    ("trusted-boot", "NAME.tar NAME-uki.iso NAME-uki.tar"),
    ("vanilla-base", "NAME.tar NAME.raw"),
    ("web-ui", "NAME.tar NAME.iso"),
];

/// Reads the files on the volumes.
const SCRIPT: &str = r#"
export LC_ALL=C
cd /volumes
iso() { rm -rf /tmp/iso; mkdir /tmp/iso; xorriso -osirrox on -indev "$1" -extract / /tmp/iso; }
root() {
  iso "$1"; rm -rf /tmp/root
  unsquashfs -quiet -no-xattrs -dest /tmp/root /tmp/iso/rootfs.squashfs
}
iso ready-image-artifacts/ready-image.iso
grep -F 'hostname: edge-{{ trunc 4 .MachineID }}' /tmp/iso/config.yaml
root own-dockerfile-artifacts/own-dockerfile.iso
grep berlin-3 /tmp/root/etc/site
grep Welcome /tmp/root/etc/motd
root images/importers.iso
grep hello /tmp/root/etc/hello
root proxy-and-ca-artifacts/proxy-and-ca.iso
grep 'KAIROS_VERSION="v1.4.0"' /tmp/root/etc/kairos-release
debugfs -R 'cat /etc/kairos-release' vanilla-base-artifacts/vanilla-base.raw |
  grep 'KAIROS_VERSION="v1.4.0"'
grep ' root=live:http://boot.example/edge/edge-netboot.squashfs ' \
  every-format-artifacts/edge-netboot.ipxe
iso trusted-boot-artifacts/trusted-boot-uki.iso
grep kernel /tmp/iso/EFI/kairos/norole.efi
"#;

/// Builds every manifest in [`DIRECTORY`] and checks the output. `certificate` is the corporate CA
/// certificate.
#[test]
fn nested_manifests_are_built() {
    shared(ManyBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        let certificate = site.start_servers().await;
        let certificate = certificate
            .lines()
            .filter(|line| !line.starts_with('-'))
            .collect::<Vec<_>>()
            .join("\n    ");
        let mut builds = Vec::new();
        for entry in fs::read_dir(DIRECTORY).unwrap() {
            let path = entry.unwrap().path();
            let manifest = path.file_stem().unwrap().to_string_lossy().into_owned();
            let text = fs::read_to_string(&path)
                .unwrap()
                .replace("(the company's certificate)", &certificate)
                // Shrink the disk, because computing the checksum of a large one takes minutes.
                .replace("diskSize: \"40000\"", "diskSize: \"400\"");
            let applied = cluster.apply_yaml(&text).await.unwrap();
            let name = applied.last().unwrap().name_any();
            fixture.volume(&format!("{name}-artifacts")).await;
            let build = async move {
                if manifest == JETSON {
                    assert_unschedulable(fixture, &name).await;
                } else {
                    assert_built(fixture, &manifest, &name).await;
                }
            };
            builds.push(build.boxed_local());
        }
        create_referenced_objects(cluster, fixture).await;
        let count = builds.len();
        run_all(builds, count).await;
        fixture.read_volumes("read-files", SCRIPT).await;
        options_reach_tools(fixture).await;
        registry_proxy_and_exporter_are_used(cluster, fixture).await;
        files_edit_builds_no_image(fixture).await;
    });
}

/// Creates the objects that the manifests reference but do not define. The builds wait for them.
async fn create_referenced_objects(cluster: &Cluster, fixture: &Fixture) {
    let config = json!({"cloud-config": "#cloud-config\nhostname: from-the-ui\n"});
    fixture
        .secret(&format!("{WEB_UI}-cloud-config"), "Opaque", config)
        .await;
    let upload = json!({"TOKEN": TOKEN, "URL": "http://registry.example"});
    fixture
        .secret(&format!("{WEB_UI}-upload"), "Opaque", upload)
        .await;

    let own = Authority::new().unwrap().issue("db", None, &[]).unwrap();
    // The header of a signed variable: 20 bytes of time and length, then revision and type.
    let content = [&[0_u8; 20][..], &[0x00, 0x02, 0xf1, 0x0e]].concat();
    let variable = BASE64_STANDARD.encode(content);
    fixture
        .create_secret(json!({
            "metadata": {"name": "uki-keys"},
            "data": {"PK.auth": variable, "KEK.auth": variable, "db.auth": variable},
            "stringData": {
                "db.key": own.key, "db.pem": own.certificate, "tpm2-pcr-private.pem": own.key,
            },
        }))
        .await;

    fixture.volume("images").await;
    let pvc = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: images}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
";
    cluster.apply_yaml(pvc).await.unwrap();
}

async fn assert_built(fixture: &Fixture, manifest: &str, name: &str) {
    let Some((_, expected)) = FILES.iter().find(|(known, _)| *known == manifest) else {
        panic!("{manifest} is new: write its files into FILES")
    };
    let status = fixture.end_ready(name).await;
    let files: Vec<&str> = status.artifacts.iter().map(|file| &*file.file).collect();
    assert_eq!(files.join(" "), expected.replace("NAME", name));
}

async fn assert_unschedulable(fixture: &Fixture, name: &str) {
    let artifacts = fixture.artifacts();
    let mut message = String::new();
    let is_reported = wait::until(async || {
        let status = artifacts.get(name).await.unwrap().status;
        message = status.and_then(|status| status.message).unwrap_or_default();
        message.contains("cannot be scheduled") && message.contains("node affinity")
    })
    .await;
    assert!(is_reported, "{name}: {message}");
}

async fn options_reach_tools(fixture: &Fixture) {
    let conversion = "convert-image";
    for (name, step, expected) in [
        (
            "vanilla-base",
            conversion,
            r#""-p","k3s","--provider-k3s-version","v1.35.2+k3s1""#,
        ),
        (
            "vanilla-base",
            "build-cloud-image",
            "--set disk.boot_active=true --set disk.state_slots=2",
        ),
        ("trusted-boot", conversion, r#""-t","true""#),
        ("base-and-dockerfile", conversion, "apt-get install -y"),
    ] {
        let log = fixture.log(name, step).await;
        assert!(log.contains(expected), "{name}: {log}");
    }
}

/// The previous build left the image in the volume, and the edit does not change its sources.
async fn files_edit_builds_no_image(fixture: &Fixture) {
    let name = "vanilla-base";
    let edit = json!({"artifacts": {"cloudImage": false, "iso": true}});
    let status = fixture.edit(name, edit).await;
    assert_eq!(status.phase, Some(ArtifactPhase::Ready), "{status:#?}");
    let log = fixture.log(name, "convert-image").await;
    assert!(log.contains("reusing the previous build's image"), "{log}");
}

async fn registry_proxy_and_exporter_are_used(cluster: &Cluster, fixture: &Fixture) {
    let artifacts = fixture.artifacts();
    let pushed = artifacts.get("base-and-dockerfile").await.unwrap();
    let image = "registry.example:5000/edge/debian";
    assert_pushed(cluster, &pushed.status.unwrap(), image, "v1.4.0").await;

    let pods = fixture.pods();
    let log = pods.logs("proxy", &LogParams::default()).await.unwrap();
    assert!(log.contains("CONNECT registry.example:443"), "{log}");

    let exported = artifacts.get(WEB_UI).await.unwrap().status.unwrap();
    let server = pods.get("registry").await.unwrap().status.unwrap();
    let url = format!("http://{}/{WEB_UI}.iso.sha256", server.pod_ip.unwrap());
    let login = format!("Authorization: Bearer {TOKEN}");
    let call = ["curl", "-fsS", "-H", &login, &url];
    let received = cluster.within_network(&call).await.unwrap();
    let checksum = String::from_utf8(received).unwrap();
    assert!(checksum.starts_with(&exported.artifacts[1].sha256));
}
