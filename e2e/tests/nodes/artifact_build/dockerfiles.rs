//! Tests what only the real buildah and kubelet show: output, mounts and disk usage.

use api_types::osartifact::ArtifactPhase;
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::images::KAIROS;
use super::site::Load::FewBuilds;
use super::site::shared;

const PASSWORD: &str = "correct horse/battery";

#[test]
fn failures_are_explained_without_secrets() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
        let run = format!("FROM {KAIROS}\nRUN echo $((6 * 7)) is broken && false\n");
        let wrong_tag = "FROM quay.io/kairos/debian:no-such-tag\n";
        for (name, dockerfile, cause) in [
            (
                "failing-run",
                &*run,
                "an instruction RUN failed: exit status 1, after the output: 42 is broken",
            ),
            ("wrong-tag", wrong_tag, "no-such-tag"),
        ] {
            let message = fail(fixture, name, dockerfile, &Value::Null).await;
            let (error, _) = message.split_once(" For the log").unwrap();
            assert!(
                error.starts_with("Container build-image failed ") && error.contains(": Error: "),
                "{message}"
            );
            assert!(error.contains(cause), "{message}");
        }

        let values = json!({"Password": PASSWORD});
        fixture.secret("values", "Opaque", values).await;
        let dockerfile = format!(
            "FROM {KAIROS}\nRUN echo '{{{{ .Password }}}}' >&2 \
             && echo {{{{ urlquery .Password }}}} && false\n"
        );
        let message = fail(fixture, "secret", &dockerfile, &json!({"name": "values"})).await;
        let log = fixture.log("secret", "build-image").await;
        for text in [log, message] {
            assert!(text.contains("[the value of Password]"), "{text}");
            assert!(!text.contains("horse"), "{text}");
        }

        let literal = format!("FROM {KAIROS}\nRUN : '{PASSWORD}' && echo $((6 * 7)) && false\n");
        let message = fail(fixture, "literal", &literal, &Value::Null).await;
        let log = fixture.log("literal", "build-image").await;
        assert!(log.lines().any(|line| line == "42"), "{log}");
        for text in [log, message] {
            assert!(text.contains("RUN"), "{text}");
            assert!(!text.contains("horse"), "{text}");
        }
    });
}

/// Builds a Dockerfile that fails, checks the log command in the message, and returns the message.
async fn fail(fixture: &Fixture, name: &str, dockerfile: &str, values_from: &Value) -> String {
    fixture
        .secret(name, "Opaque", json!({"ociSpec": dockerfile}))
        .await;
    let oci_spec = json!({"ref": {"name": name}, "templateValuesFrom": values_from});
    fixture
        .create(name, json!({"image": {"ociSpec": oci_spec}}))
        .await;
    let status = fixture.end(name).await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
    let message = status.message.unwrap();
    let pod = status.builder_pod.unwrap();
    let command = format!("kubectl logs {pod} -c build-image -n {}", fixture.namespace);
    assert!(message.contains(&command), "{message}");
    message
}

/// A sidecar samples the Pod's emptyDir while the build handles 20 MB and an ISO overlay of 5 MB.
/// The Dockerfile also checks that `COPY .` of a ConfigMap copies only its files, and that a file
/// of it can be mounted.
#[test]
fn own_volumes_spare_node_disk() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        let name = "own-volumes";
        let context =
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: context}, data: {motd: hi}}";
        cluster.apply_yaml(context).await.unwrap();
        let dockerfile = format!(
            "FROM {KAIROS}\nCOPY . /context\n\
             RUN --mount=type=bind,source=motd,target=/motd grep hi /motd\n\
             RUN test \"$(ls -A /context)\" = motd && head -c 20000000 /dev/urandom > /large\n"
        );
        fixture
            .secret(name, "Opaque", json!({"ociSpec": dockerfile}))
            .await;
        // The worker binary in bin has debug information in tests.
        let sample = "trap exit TERM; cd /build; \
            while sleep 0.5; do du -csk /dev/null $(ls | grep -vx bin) 2>/dev/null | tail -1; done";
        let spec = json!({
            "image": {
                "ociSpec": {"ref": {"name": name}, "buildContextVolume": "context"},
                "storageVolume": "work",
            },
            "artifacts": {"iso": true, "rootfsVolume": "work", "overlayISOVolume": "overlay"},
            "volumes": [
                {"name": "overlay", "emptyDir": {}},
                {"name": "context", "configMap": {"name": "context"}},
                {
                    "name": "work",
                    "hostPath": {"path": "/var/lib/work", "type": "DirectoryOrCreate"},
                },
            ],
            "importers": [{
                "name": "sample", "image": "busybox", "restartPolicy": "Always",
                "command": ["sh", "-c", sample],
                "volumeMounts": [{"name": "rootfs", "mountPath": "/build"}],
            }, {
                "name": "write-overlay", "image": "busybox",
                "command": ["sh", "-c", "head -c 5000000 /dev/urandom > /overlay/large"],
                "volumeMounts": [{"name": "overlay", "mountPath": "/overlay"}],
            }],
        });
        fixture.create(name, spec).await;
        fixture.end_ready(name).await;
        let samples = fixture.log(name, "sample").await;
        let peak: u64 = samples
            .lines()
            .map(|line| line.split_whitespace().next()?.parse().ok())
            .max()
            .flatten()
            .unwrap();
        println!("{name}: the emptyDir had at most {peak} KiB");
        assert!((1..1024).contains(&peak), "{peak} KiB");
    });
}
