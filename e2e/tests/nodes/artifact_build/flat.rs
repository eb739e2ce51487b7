//! Applies the manifests in the older, flat form, creates the objects that they reference, and
//! reads back the build output. `serving.rs` tests the manifest that uploads to a web server.

use api_types::osartifact::ArtifactPhase;
use futures::future::FutureExt as _;
use kube::ResourceExt as _;
use serde_json::json;

use super::fixture::{Fixture, run_all};
use super::images::KAIROS;
use super::site::Load::ManyBuilds;
use super::site::shared;

const MANIFESTS: [&str; 4] = [
    include_str!("../../data/compat/osartifact-advanced.yaml"),
    include_str!("../../data/compat/osartifact-dockerfile.yaml"),
    include_str!("../../data/compat/osartifact-formats.yaml"),
    include_str!("../../data/compat/osartifact-iso.yaml"),
];
/// The files of each OSArtifact, in the order of the status.
const FILES: [(&str, &str); 9] = [
    (
        "advanced-build",
        "advanced-build.iso advanced-build.raw advanced-build.vhd",
    ),
    ("custom-build", "custom-build.tar custom-build.iso"),
    ("cloud", "cloud.raw"),
    ("azure", "azure.vhd"),
    ("gce", "gce.gce.tar.gz"),
    ("net", "net.iso net.squashfs net-kernel net-initrd net.ipxe"),
    ("vanilla", "vanilla.tar vanilla.iso"),
    ("image-only", "image-only.tar"),
    ("my-kairos-iso", "my-kairos-iso.iso"),
];

/// Reads the files on the volumes.
const SCRIPT: &str = r#"
cd /volumes
root() {
  rm -rf /tmp/iso /tmp/root
  mkdir /tmp/iso
  xorriso -osirrox on -indev "$1" -extract / /tmp/iso
  unsquashfs -quiet -no-xattrs -dest /tmp/root /tmp/iso/rootfs.squashfs
}
root advanced-build-artifacts/advanced-build.iso
grep 'linux /boot/kernel' /tmp/iso/boot/grub2/grub.cfg
grep 'set timeout=5' /tmp/iso/boot/grub2/grub.cfg
grep 'hostname: advanced' /tmp/iso/config.yaml
grep '"passwd": "!"' /tmp/root/system/oem/89_live_system.yaml
grep 'IMAGE_ID="opensuse-leap-15.6"' /tmp/root/usr/lib/os-release
grep docker /tmp/root/opt/docker
grep k3s /tmp/root/opt/k3s
root custom-build-artifacts/custom-build.iso
grep 'Version: 2.0.0' /tmp/root/etc/build-info
debugfs -R 'cat /cloud-config.yaml' cloud-artifacts/cloud.raw | grep 'lock_passwd: true'
test -e net-artifacts/net.squashfs.public
test ! -e advanced-build-artifacts/advanced-build.iso.public
"#;

#[test]
fn flat_manifests_are_built() {
    shared(ManyBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        create_referenced_objects(fixture).await;
        let mut builds = Vec::new();
        for text in MANIFESTS {
            // The checksum of such a large disk would take long.
            let text = text.replace("diskSize: \"10G\"", "diskSize: \"100M\"");
            for object in cluster.apply_yaml(&text).await.unwrap() {
                let types = object.types.as_ref();
                if types.is_some_and(|types| types.kind == "OSArtifact") {
                    let name = object.name_any();
                    fixture.volume(&format!("{name}-artifacts")).await;
                    builds.push(async move { assert_built(fixture, &name).await }.boxed_local());
                }
            }
        }
        assert_eq!(builds.len(), FILES.len());
        run_all(builds, FILES.len()).await;
        fixture.read_volumes("read-older-files", SCRIPT).await;
        let warnings = fixture.end_ready("advanced-build").await.warnings;
        let about_grub = warnings
            .iter()
            .find(|warning| warning.message.contains("GRUB"));
        assert_eq!(about_grub, None);

        let spec = json!({"imageName": KAIROS, "iso": true, "bundles": ["script"]});
        fixture.create("script-bundle", spec).await;
        let status = fixture.end("script-bundle").await;
        assert_eq!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
        let message = status.message.unwrap();
        assert!(message.contains("their /run.sh: script."), "{message}");
    });
}

/// Creates the Secrets that the manifests reference but do not define.
async fn create_referenced_objects(fixture: &Fixture) {
    let config = json!({"cloud-config.yaml": "#cloud-config\nhostname: advanced\n"});
    fixture
        .secret("cloud-config-secret", "Opaque", config)
        .await;
    let login =
        json!({".dockerconfigjson": r#"{"auths":{"registry.example":{"auth":"dXNlcjpwYXNz"}}}"#});
    let kind = "kubernetes.io/dockerconfigjson";
    fixture.secret("private-registry-secret", kind, login).await;
}

async fn assert_built(fixture: &Fixture, name: &str) {
    let (_, expected) = FILES.iter().find(|(known, _)| *known == name).unwrap();
    let status = fixture.end_ready(name).await;
    let files: Vec<&str> = status.artifacts.iter().map(|file| &*file.file).collect();
    assert_eq!(files.join(" "), *expected);
}
