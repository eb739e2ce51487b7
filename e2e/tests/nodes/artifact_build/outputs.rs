//! Compares what builds have pushed with their other outputs, and with what was asked for.

use api_types::osartifact::{ArtifactPhase, OSArtifactStatus, WarningReason};
use e2e::assets::BUILDAH_VERSION;
use e2e::objects;
use e2e::wait::eventually;
use kube::api::LogParams;
use serde_json::{Value, json};

use super::fixture::{Driver, Fixture};
use super::images::{self, KAIROS, REGISTRY, in_registry};
use super::servers::{PUSHED, assert_pushed};
use super::site::Load::FewBuilds;
use super::site::shared;

pub(crate) const TOKEN: &str = "correct-horse-battery";

/// Unpacks every output of the builds `a` and `b`, and compares it with the pushed image.
const COMPARE: &str = r#"
for name in a b; do
  mkdir /tmp/$name; cd /tmp/$name
  files=/volumes/$name-artifacts
  auroraboot unpack --allow-insecure-registries oci:PUSHED/$name:v1 pushed
  for file in boot/vmlinuz etc/overlay; do test "$(cat pushed/$file)" = $name; done
  grep docker pushed/opt/docker
  grep "KAIROS_VERSION=\"team-$name\"" pushed/etc/kairos-release
  test -z "$(grep -rl cloud-config-of pushed)"

  auroraboot unpack ocifile:$files/$name.tar tar
  xorriso -osirrox on -indev $files/$name.iso -extract / iso-files
  grep cloud-config-of-$name iso-files/config.yaml
  unsquashfs -quiet -no-xattrs -dest iso iso-files/rootfs.squashfs
  rm iso/system/oem/89_live_system.yaml
  test -e pushed/system || rmdir iso/system/oem iso/system
  unsquashfs -quiet -no-xattrs -dest netboot $files/$name.squashfs
  mkdir disk; debugfs -R 'rdump / disk' $files/$name.raw
  rm -r disk/lost+found disk/cloud-config.yaml
  for output in tar iso netboot disk; do diff -r --no-dereference pushed $output; done
  for kernel in iso-files/boot/kernel $files/$name-kernel; do cmp pushed/boot/vmlinuz $kernel; done
done
test -z "$(ls -A /volumes/shared-scratch)"
"#;

/// Returns `spec.image` for a Dockerfile that is pushed as `edge/NAME:v1`.
pub(crate) fn pushed_image(name: &str, dockerfile: &str) -> Value {
    json!({
        "ociSpec": {"inline": dockerfile},
        "buildImage": {"registry": PUSHED, "repository": format!("edge/{name}"), "tag": "v1"},
        "push": true, "pushInsecureRegistry": true, "pullInsecureRegistry": true,
    })
}

fn scratch_volume(fixture: &Fixture, directory: &str) -> Value {
    let path = format!("{}/{directory}", fixture.volumes());
    json!({"name": "scratch", "hostPath": {"path": path, "type": "DirectoryOrCreate"}})
}

/// Both builds use one scratch volume. An edit of the formats keeps the digest.
#[test]
fn concurrent_builds_have_one_system_each() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        site.with_both_drivers(async |fixture| {
            let namespace = &fixture.namespace;
            for name in ["a", "b"] {
                let config = format!("#cloud-config\nhostname: cloud-config-of-{name}\n");
                let entries = json!({"cloud-config.yaml": config, "overlay": name});
                fixture.secret(name, "Opaque", entries).await;
                let dockerfile = format!("FROM {KAIROS}\nRUN echo {name} > /boot/vmlinuz\n");
                let mut image = pushed_image(&format!("{namespace}/{name}"), &dockerfile);
                image["storageVolume"] = json!("scratch");
                let items = json!([{"key": "overlay", "path": "etc/overlay"}]);
                let spec = json!({
                    "image": image,
                    "artifacts": {
                        "iso": true, "netboot": true, "cloudImage": true, "rootfsVolume": "scratch",
                        "bundles": ["docker"], "overlayRootfsVolume": "overlay",
                        "kairosRelease": format!("team-{name}"), "cloudConfigRef": {"name": name},
                    },
                    "volumes": [
                        scratch_volume(fixture, "shared-scratch"),
                        {"name": "overlay", "secret": {"secretName": name, "items": items}},
                    ],
                });
                fixture.create(name, spec).await;
            }
            for name in ["a", "b"] {
                let status = fixture.end_ready(name).await;
                assert_pushed(
                    cluster,
                    &status,
                    &format!("{PUSHED}/edge/{namespace}/{name}"),
                    "v1",
                )
                .await;
                let log = fixture.log(name, "build-image").await;
                assert_eq!(
                    log.contains("using vfs"),
                    fixture.driver == Driver::Vfs,
                    "{log}"
                );
            }
            let script = COMPARE.replace("PUSHED", &format!("{PUSHED}/edge/{namespace}"));
            fixture.read_volumes("compare-outputs", &script).await;

            let pushed = fixture.end_ready("a").await.image;
            let edit = json!({"artifacts": {"netboot": false, "cloudImage": false}});
            assert_eq!(fixture.edit("a", edit).await.image, pushed);
        })
        .await;
    });
}

/// Follows one OSArtifact through a refused push, a moved base image and a wrong bundle.
#[test]
fn only_current_image_is_reused_or_tagged() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let nodes = &site.nodes;
        site.with_both_drivers(async |fixture| {
            let name = "moving";
            let namespace = &fixture.namespace;
            let base = in_registry(&format!("{namespace}/base:stable"));
            let move_base = |content: &str| {
                let image = images::kairos(nodes).file("base", 0o644, content.as_bytes());
                nodes.images().put(&base, image.unwrap()).unwrap();
            };
            move_base("first");
            fixture.secret(name, "Opaque", json!({"key": TOKEN})).await;
            let dockerfile = format!(
                "ARG BASE={base}\nFROM $BASE\n\
                 RUN test $(ulimit -Hn) -lt 1048576\n\
                 RUN rm -r /boot && mkdir /boot\n\
                 RUN --mount=type=secret,id=token echo $(cat /run/secrets/token) is readable\n"
            );
            let mut image = pushed_image(&format!("{namespace}/{name}"), &dockerfile);
            image["ociSpec"]["secrets"] = json!([{"id": "token", "name": name, "key": "key"}]);
            image["buildImage"]["registry"] = json!(REGISTRY);
            image["storageVolume"] = json!("scratch");
            let spec = json!({
                "image": image, "artifacts": {"osRelease": "one"},
                "volumes": [scratch_volume(fixture, "own-scratch")],
            });
            fixture.create(name, spec).await;
            let refused = fixture.end(name).await;
            assert_fails_in(&refused, "push-image");
            assert_eq!(refused.artifacts[0].file, "moving.tar");
            let log = fixture.log(name, "build-image").await;
            assert!(log.contains("[the value of token] is readable"), "{log}");

            let registry = json!({"buildImage": {"registry": PUSHED}});
            let edit = json!({"image": registry, "artifacts": {"osRelease": "two"}});
            assert!(is_reused(&fixture.edit(name, edit).await));

            move_base("second");
            let edit = json!({"image": {"buildImage": {"tag": "v2"}}, "artifacts": null});
            assert!(!is_reused(&fixture.edit(name, edit).await));

            let bundles = json!({"bundles": ["docker:no-such-tag"]});
            let edit = json!({"image": {"buildImage": {"tag": "v3"}}, "artifacts": bundles});
            let failed = fixture.edit(name, edit).await;
            assert_fails_in(&failed, "unpack-bundles");
            assert_eq!(failed.steps.len(), 2, "{failed:#?}");
            assert!(failed.message.unwrap().contains("no-such-tag"));
            let tags = format!("http://{PUSHED}/v2/edge/{namespace}/{name}/tags/list");
            let tags: Value = serde_json::from_slice(&cluster.get(&tags).await.unwrap()).unwrap();
            assert_eq!(tags["tags"], json!(["v1", "v2"]));

            let script = format!(
                r#"
for tag in v1 v2; do
  auroraboot unpack --allow-insecure-registries oci:{PUSHED}/edge/{namespace}/{name}:$tag /tmp/$tag
done
test "$(cat /tmp/v1/base /tmp/v2/base)" = firstsecond
grep 'IMAGE_ID="two"' /tmp/v1/usr/lib/os-release
grep -a 'io.buildah.version":"{BUILDAH_VERSION}' -o /volumes/moving-artifacts/moving.tar
test -z "$(grep -rl {TOKEN} /tmp/v1 /volumes/moving-artifacts)"
grep -a boot/.wh.initrd -o /volumes/moving-artifacts/moving.tar
test -z "$(ls -A /volumes/own-scratch)"
"#
            );
            fixture.read_volumes("read-tags", &script).await;
        })
        .await;
    });
}

#[test]
fn deleted_build_cleans_scratch_volume() {
    shared(FewBuilds, async |site| {
        site.with_both_drivers(async |fixture| {
            let name = "deleted";
            let dockerfile = format!("FROM {KAIROS}\nRUN echo $((6 * 7)) && sleep 600\n");
            let spec = json!({
                "image": {"ociSpec": {"inline": dockerfile}, "storageVolume": "scratch"},
                "volumes": [scratch_volume(fixture, "deleted-scratch")],
            });
            fixture.create(name, spec).await;
            let pods = fixture.pods();
            let params = LogParams {
                container: Some("build-image".to_owned()),
                ..LogParams::default()
            };
            let pod = eventually("the instruction runs", async || {
                let pod = fixture
                    .artifacts()
                    .get(name)
                    .await
                    .unwrap()
                    .status?
                    .builder_pod?;
                let log = pods.logs(&pod, &params).await.ok()?;
                log.contains("\n42\n").then_some(pod)
            })
            .await;
            let running = pods.get(&pod).await.unwrap().status.unwrap();
            let sidecar = &running.init_container_statuses.unwrap()[1];
            assert_eq!((&*sidecar.name, sidecar.ready), ("kairos-clean-up", true));
            objects::delete(&fixture.artifacts(), name).await;
            eventually("the Pod is gone", async || {
                pods.get_opt(&pod).await.unwrap().is_none().then_some(())
            })
            .await;
            let script = r#"cd /volumes/deleted-scratch; test -z "$(ls -A)""#;
            fixture.read_volumes("read-scratch", script).await;
        })
        .await;
    });
}

fn assert_fails_in(status: &OSArtifactStatus, step: &str) {
    let message = status.message.as_deref().unwrap();
    assert_eq!(status.phase, Some(ArtifactPhase::Error), "{message}");
    assert!(
        message.starts_with(&format!("Container {step} failed ")),
        "{message}"
    );
    assert_eq!(status.image, None);
}

/// Returns `true` if the status of a successful build says that it reused an image.
pub(crate) fn is_reused(status: &OSArtifactStatus) -> bool {
    assert_eq!(status.phase, Some(ArtifactPhase::Ready), "{status:#?}");
    status
        .warnings
        .iter()
        .any(|warning| warning.reason == WarningReason::ImageReused)
}
