//! Builds Dockerfiles with the structure of those that Kairos users have published. Their last
//! instructions check what Docker would have built.

use api_types::osartifact::{ArtifactPhase, OSArtifactStatus};
use futures::future::FutureExt as _;
use serde_json::{Value, json};

use super::fixture::{Fixture, run_all};
use super::images::{KAIROS, KAIROS_INIT, in_registry};
use super::outputs::is_reused;
use super::site::Load::FewBuilds;
use super::site::shared;

/// wyvernzora/k2: a stage for the builder's platform, images without a registry, and arguments
/// without a default.
const CROSS_COMPILED: &str = r#"# syntax=docker/dockerfile:1
FROM @INIT AS converter
FROM --platform=$BUILDPLATFORM compiler:1 AS tool
ARG TARGETOS
COPY check.sh ./
RUN echo $TARGETOS > /tool
FROM ubuntu:24.04
ARG VERSION
ARG PARTS=
COPY --from=tool /tool /bin/tool
RUN @MOUNT /convert --version "$VERSION"
RUN grep linux /bin/tool && grep v2.1.0 /etc/kairos-release && test "$PARTS" = 'a,b $$ $(TMPDIR)'
"#;

/// dead-rose-labs/dead-rose-os: an argument within another, a cache, a tree copied over the root,
/// and a mounted script.
const APPLIANCE: &str = r"ARG RELEASE=24.04
ARG SYSTEM=ubuntu:${RELEASE}
FROM debian:13 AS application
RUN --mount=type=cache,target=/cache touch /cache/package /application
FROM @INIT AS converter
FROM ${SYSTEM}
COPY --from=application /application /opt/application
COPY tree/ /
RUN @MOUNT /convert --version 0.1.0
RUN --mount=type=bind,source=check.sh,target=/tmp/check.sh,readonly sh /tmp/check.sh
STOPSIGNAL SIGRTMIN+3
";

/// kairos-community/hadron-desktop: an argument chooses a stage, and the other is never built.
const VARIANTS: &str = r"ARG VARIANT=large
FROM @KAIROS AS common
FROM common AS variant-large
RUN false
FROM scratch AS variant-small
COPY --from=common /etc/kairos-release /small
FROM variant-${VARIANT} AS chosen
FROM common
ARG VARIANT
COPY --from=chosen / /opt/
RUN test -f /opt/$VARIANT
";

/// spectrocloud/CanvOS: the base is an argument without a default, and others are optional.
const PROVIDER: &str = r#"ARG BASE
FROM $BASE
ARG FAMILY
ARG CERTIFICATE
ARG HTTPS_PROXY
RUN test "$FAMILY" = debian
"#;

/// A home network appliance: a base with both a tag and a digest, and no build context.
const PINNED: &str = r"FROM @INIT AS converter
FROM ubuntu:pinned@@DIGEST
ARG VERSION=0.1.0
RUN @MOUNT /convert --version $VERSION
";

#[test]
fn published_dockerfiles_build_as_in_docker() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
        let nodes = &site.nodes;
        let [_, digest] = ["compiler:1", "ubuntu:pinned"].map(|name| {
            let name = in_registry(&format!("docker.io/library/{name}"));
            nodes.images().put(&name, nodes.busybox().unwrap()).unwrap()
        });
        let files =
            json!({"check": "grep hello /etc/site && test -f /opt/application", "site": "hello"});
        fixture.secret("published", "Opaque", files).await;
        let cross_compiled = async {
            let name = "cross-compiled";
            let failed = build(fixture, name, CROSS_COMPILED, json!({})).await;
            assert_eq!(failed.phase, Some(ArtifactPhase::Error), "{failed:#?}");
            assert!(
                warnings(&failed).contains("no value: VERSION."),
                "{failed:#?}"
            );
            let arguments = json!({"VERSION": "v2.1.0", "PARTS": "a,b $$ $(TMPDIR)"});
            let edit = json!({"image": {"ociSpec": {"buildArgs": arguments}}});
            assert_clean(&fixture.edit(name, edit).await);
        };
        let appliance =
            async { assert_clean(&build(fixture, "appliance", APPLIANCE, json!({})).await) };
        let variants = async {
            assert_clean(&build(fixture, "variants", VARIANTS, json!({"VARIANT": "small"})).await);
        };
        let provider = async {
            let arguments = json!({"BASE": KAIROS, "FAMILY": "debian", "CERTIFCATE": "a"});
            let built = build(fixture, "provider", PROVIDER, arguments).await;
            let reused = fixture
                .edit("provider", json!({"artifacts": {"osRelease": "a"}}))
                .await;
            assert!(is_reused(&reused));
            for text in [warnings(&built), warnings(&reused)] {
                assert!(text.contains("no value: CERTIFICATE."), "{text}");
                assert!(text.contains("buildArgs: CERTIFCATE."), "{text}");
            }
        };
        let pinned = async {
            let dockerfile = PINNED.replace("@DIGEST", &digest);
            assert_clean(&build(fixture, "pinned", &dockerfile, json!({})).await);
            let edit = json!({"artifacts": {"osRelease": "a"}});
            assert!(is_reused(&fixture.edit("pinned", edit).await));
        };
        let builds = vec![
            cross_compiled.boxed_local(),
            appliance.boxed_local(),
            variants.boxed_local(),
            provider.boxed_local(),
            pinned.boxed_local(),
        ];
        run_all(builds, 3).await;
    });
}

/// Builds only the image. A Dockerfile that uses `check.sh` gets the build context.
async fn build(
    fixture: &Fixture,
    name: &str,
    dockerfile: &str,
    arguments: Value,
) -> OSArtifactStatus {
    let context = dockerfile.contains("check.sh").then_some("context");
    let dockerfile = dockerfile
        .replace("@INIT", KAIROS_INIT)
        .replace("@KAIROS", KAIROS)
        .replace(
            "@MOUNT",
            "--mount=type=bind,from=converter,src=/kairos-init,dst=/convert",
        );
    let items =
        json!([{"key": "check", "path": "check.sh"}, {"key": "site", "path": "tree/etc/site"}]);
    let spec = json!({
        "image": {"ociSpec": {
            "inline": dockerfile, "buildArgs": arguments, "buildContextVolume": context,
        }},
        "volumes": [{"name": "context", "secret": {"secretName": "published", "items": items}}],
    });
    fixture.create(name, spec).await;
    fixture.end(name).await
}

fn warnings(status: &OSArtifactStatus) -> String {
    status
        .warnings
        .iter()
        .map(|warning| &*warning.message)
        .collect()
}

fn assert_clean(status: &OSArtifactStatus) {
    assert_eq!(status.phase, Some(ArtifactPhase::Ready), "{status:#?}");
    assert_eq!(status.warnings, []);
}
