//! Tests OSArtifacts on a real node with what users of the Go operator have today: the manifests in
//! `data/compat`, the file server, and the official web UI. buildah builds images, stand-ins for
//! AuroraBoot and kairos-init write files, and a Pod reads them back from the volumes. All images
//! use their published names.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod dockerfiles;
mod fixture;
mod flat;
mod images;
mod interrupted;
mod manifests;
mod outputs;
mod plugin;
mod servers;
mod serving;
mod trusted_boot;
mod upgrade;
mod web_ui;

use api_types::osartifact::ArtifactPhase;
use e2e::cluster::Cluster;
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::objects;
use e2e::operator::{self, Controller};
use e2e::wait::eventually;
use futures::future::FutureExt as _;
use serde_json::json;

use fixture::{Fixture, run_all};
use images::{KAIROS, KAIROS_INIT, REGISTRY, TOOLS, in_registry};
use serving::WEB;

/// The package managers of Debian and openSUSE, as far as a build notices.
const PACKAGE_MANAGERS: [(&str, &[u8]); 2] = [
    ("bin/apt-get", b"#!/bin/sh\necho apt-get \"$@\"\n"),
    ("bin/zypper", b"#!/bin/sh\necho zypper \"$@\"\n"),
];

/// Runs the parts concurrently on one cluster, because starting a cluster is slow.
#[tokio::test(flavor = "multi_thread")]
async fn artifacts_are_built_on_a_real_node() {
    let node = NodeSpec::new("builder").label("disk", "fast");
    let (cluster, nodes) = Cluster::builder()
        // The web UI chooses the names of its builds, so their volumes come after the claims.
        .controller_manager_argument("--pvclaimbinder-sync-period=1s")
        .start_with_nodes(&[node])
        .await
        .unwrap();
    put_images(&nodes).await;
    cluster.start_dns().await.unwrap();
    let _running = controller(&cluster).await.start(&cluster).unwrap();
    let fixture = Fixture::new(&cluster).await;
    let certificate = servers::start(&cluster, &fixture).await;
    let builder = nodes.get("builder").unwrap();
    let parts = vec![
        web_ui::the_web_ui_builds_receives_and_cancels(&cluster, &fixture).boxed_local(),
        serving::files_are_served(&cluster, &fixture, builder).boxed_local(),
        servers::an_image_is_pushed_with_a_login_over_tls(&cluster, &fixture, &certificate)
            .boxed_local(),
        files_for_network_boot_keep_owners_and_set_user_id_bits(&fixture).boxed_local(),
        a_registry_without_tls_is_rejected(&fixture).boxed_local(),
        a_missing_secret_is_reported_while_the_build_waits(&fixture).boxed_local(),
        plugin::a_build_is_followed_and_its_files_are_downloaded(&cluster, &fixture).boxed_local(),
        plugin::a_failed_build_fails_the_plugin_with_its_cause(&cluster, &fixture).boxed_local(),
        dockerfiles::failures_are_explained_without_secrets(&fixture).boxed_local(),
        dockerfiles::own_volumes_spare_the_node_s_disk(&cluster, &fixture).boxed_local(),
    ];
    run_all(parts, 6).await;
    // Each starts many builds. Together with other parts, they would overload the only node.
    manifests::every_manifest_is_built(&cluster, &fixture, &certificate).await;
    flat::every_older_manifest_is_built(&cluster, &fixture).await;
    interrupted::a_build_starts_again_after_an_eviction_and_after_a_reboot(&fixture, builder).await;
}

/// Has its own cluster, because the upgrade reboots the node.
#[tokio::test(flavor = "multi_thread")]
async fn pushed_images_contain_what_was_asked_for_and_reach_a_node() {
    let node = NodeSpec::new("builder")
        .kairos_release(upgrade::release("v3.5.0"))
        .label("kairos.io/managed", "true");
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&[node]).await.unwrap();
    put_images(&nodes).await;
    let _running = controller(&cluster).await.start(&cluster).unwrap();
    let fixture = Fixture::new(&cluster).await;
    servers::start_registry(&cluster).await;
    upgrade::let_node_pull_pushed_images(&fixture).await;
    let parts = vec![
        outputs::concurrent_builds_each_have_one_system(&cluster, &fixture).boxed_local(),
        outputs::only_a_current_image_is_reused_or_tagged(&cluster, &fixture, &nodes).boxed_local(),
        trusted_boot::a_signed_system_is_pushed_and_passes_the_preflight(&fixture, &nodes)
            .boxed_local(),
        outputs::a_deleted_build_leaves_nothing_in_its_scratch_volume(&fixture).boxed_local(),
    ];
    run_all(parts, 3).await;
    upgrade::an_edit_of_the_dockerfile_reaches_the_node(&cluster, &fixture, &nodes).await;
}

/// Installs what the controller needs, and returns it with the images of the tools.
async fn controller(cluster: &Cluster) -> Controller {
    let name = "artifact-controller";
    operator::install_controllers(cluster, &[name])
        .await
        .unwrap();
    let controller = Controller::new(cluster, name, None).await.unwrap();
    controller
        .argument(&format!("--worker-image={TOOLS}"))
        .argument(&format!("--auroraboot-image={TOOLS}"))
        .argument(&format!("--buildah-image={TOOLS}"))
        .argument(&format!("--kairos-init-image={KAIROS_INIT}"))
}

/// Stores images for the kubelet under their names. The tools find theirs in a mirror, as the
/// kubelet does.
async fn put_images(nodes: &RealNodes) {
    let store = nodes.images();
    let mirrors = ["docker.io", "quay.io", "registry.opensuse.org"].map(|host| {
        format!(
            "[[registry]]\nprefix = \"{host}\"\nlocation = \"{REGISTRY}/{host}\"\ninsecure = true\n"
        )
    });
    let made = tokio::task::spawn_blocking(|| (images::tools(), images::web().finish().unwrap()));
    let (tools, web) = made.await.unwrap();
    let path = "etc/containers/registries.conf.d/mirrors.conf";
    let with_mirrors = tools.file(path, 0o644, mirrors.concat().as_bytes());
    store.put(TOOLS, with_mirrors.unwrap()).unwrap();
    for name in [
        WEB,
        "docker.io/curlimages/curl:8.15.0",
        "docker.io/curlimages/curl:latest",
        "docker.io/library/debian:latest",
    ] {
        store.put_blobs(name, &web).unwrap();
    }
    let kairos = images::kairos(nodes).finish().unwrap();
    for system in ["debian:13", "opensuse:leap-15.6", "ubuntu:24.04"] {
        let name = format!("quay.io/kairos/{system}-core-amd64-generic-v3.6.0");
        store.put_blobs(&in_registry(&name), &kairos).unwrap();
    }
    let mut image = nodes.busybox().unwrap();
    for (path, script) in PACKAGE_MANAGERS {
        image = image.file(path, 0o755, script).unwrap();
    }
    let vanilla = image.finish().unwrap();
    for name in [
        "registry.example/debian:13",
        &in_registry("docker.io/library/debian:13"),
        &in_registry("docker.io/library/ubuntu:24.04"),
        &in_registry("docker.io/opensuse/leap:15.6"),
        // buildah knows this short name.
        &in_registry("registry.opensuse.org/opensuse/leap:15.6"),
    ] {
        store.put_blobs(name, &vanilla).unwrap();
    }
    for bundle in ["docker", "k3s"] {
        let name = in_registry(&format!("docker.io/library/{bundle}:latest"));
        store.put(&name, images::bundle(bundle)).unwrap();
    }
    let kairos_init = in_registry(KAIROS_INIT);
    store.put(&kairos_init, images::kairos_init()).unwrap();
}

/// They come from an ISO, which must not be among the files.
async fn files_for_network_boot_keep_owners_and_set_user_id_bits(fixture: &Fixture) {
    let command = "mkdir /files/etc; cd /files/etc; touch owned; chown 7:8 owned; chmod 6755 owned";
    let spec = json!({
        "imageName": KAIROS, "netboot": true,
        "volumes": [{"name": "files", "emptyDir": {}}],
        "importers": [{
            "name": "write", "image": "busybox", "command": ["sh", "-ec", command],
            "volumeMounts": [{"name": "files", "mountPath": "/files"}],
        }],
        "volumeBindings": {"overlayRootfs": "files"},
    });
    fixture.create("owners", spec).await;
    fixture.end_ready("owners").await;
    let script = r#"
cd /volumes/owners-artifacts
test "$(LC_ALL=C ls)" = "$(printf 'owners-initrd\nowners-kernel\nowners.squashfs')"
unsquashfs -quiet -no-xattrs -dest /tmp/root owners.squashfs
test "$(stat -c '%u:%g %a' /tmp/root/etc/owned)" = '7:8 6755'
"#;
    fixture.read_volumes("read-owners", script).await;
}

/// The status includes the tool's output.
async fn a_registry_without_tls_is_rejected(fixture: &Fixture) {
    let spec = json!({"imageName": in_registry(KAIROS), "iso": true});
    fixture.create("plain", spec).await;
    let status = fixture.end("plain").await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
    let message = status.message.unwrap();
    let expected = "server gave HTTP response to HTTPS client";
    assert!(message.contains(expected), "{message}");
}

/// A Secret may be created after the artifact. The kubelet reports a missing one only in Events.
async fn a_missing_secret_is_reported_while_the_build_waits(fixture: &Fixture) {
    let spec = json!({"imageName": KAIROS, "iso": true, "cloudConfigRef": {"name": "nowhere"}});
    fixture.create("missing", spec).await;
    let artifacts = fixture.artifacts();
    eventually("the missing Secret is reported", async || {
        let status = artifacts.get("missing").await.unwrap().status?;
        assert_ne!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
        let message = status.message?;
        let is_reported =
            message.contains("FailedMount") && message.contains("\"nowhere\" not found");
        is_reported.then_some(())
    })
    .await;
    objects::delete(&artifacts, "missing").await;
}
