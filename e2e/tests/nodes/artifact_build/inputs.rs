//! Tests builds from an existing image, with an overlay, a plain registry or a missing Secret.

use api_types::osartifact::ArtifactPhase;
use e2e::objects;
use e2e::wait::eventually;
use serde_json::json;

use super::images::{KAIROS, in_registry};
use super::site::Load::FewBuilds;
use super::site::shared;

/// The netboot files are extracted from an ISO, which must not be among the output files.
#[test]
fn netboot_keeps_owners_and_setuid_bits() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
        let command =
            "mkdir /files/etc; cd /files/etc; touch owned; chown 7:8 owned; chmod 6755 owned";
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
    });
}

/// The status includes the tool's output.
#[test]
fn registry_without_tls_is_rejected() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
        let spec = json!({"imageName": in_registry(KAIROS), "iso": true});
        fixture.create("plain", spec).await;
        let status = fixture.end("plain").await;
        assert_eq!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
        let message = status.message.unwrap();
        let expected = "server gave HTTP response to HTTPS client";
        assert!(message.contains(expected), "{message}");
    });
}

/// A Secret may be created after the artifact. The kubelet reports a missing one only in Events.
#[test]
fn build_waits_for_missing_secret() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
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
    });
}
