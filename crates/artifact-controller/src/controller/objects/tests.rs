//! Tests the objects built for real manifests, with snapshots and with invariants for all of them.

use std::collections::BTreeSet;

use api_types::names::LABEL_ARTIFACT;
use api_types::osartifact::{ExporterStatus, OSArtifactStatus};
use fake_apiserver::{hostile, places};
use k8s_openapi::api::batch::v1::Job;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::exporter::exporter_job;
use super::*;
use crate::plan::plan;
use crate::testing::{artifact, settings};

/// Returns the `OSArtifacts` of users of the Go operator.
fn artifacts() -> Vec<OSArtifact> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../e2e/tests/data/compat");
    let mut found = Vec::new();
    for directory in ["", "nested", "v0.5"].map(|name| format!("{directory}/{name}")) {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_none_or(|extension| extension != "yaml") {
                continue;
            }
            let text = std::fs::read_to_string(path).unwrap();
            let documents: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
            found.extend(
                documents
                    .into_iter()
                    .filter(|document| document["kind"] == "OSArtifact")
                    .map(|mut artifact| {
                        artifact["metadata"]["uid"] = json!("uid-1");
                        serde_json::from_value::<OSArtifact>(artifact).unwrap()
                    }),
            );
        }
    }
    assert_eq!(found.len(), 24);
    found
}

/// Parses a value, as a flag would give it, from YAML.
fn yaml<T: DeserializeOwned>(text: &str) -> T {
    serde_saphyr::from_str(text).unwrap()
}

fn pod(artifact: &OSArtifact) -> Pod {
    pod_with(artifact, &settings())
}

fn pod_with(artifact: &OSArtifact, settings: &Settings) -> Pod {
    builder_pod(
        artifact,
        &plan(artifact, settings).unwrap(),
        "build-1",
        settings,
    )
}

fn containers(pod: &Pod) -> Vec<&Container> {
    let spec = pod.spec.as_ref().unwrap();
    spec.init_containers
        .iter()
        .flatten()
        .chain(&spec.containers)
        .collect()
}

/// Returns the Job of the first exporter, after a build on node-1.
fn job(mut artifact: OSArtifact, settings: &Settings) -> Job {
    artifact.status = Some(OSArtifactStatus {
        builder_node: Some("node-1".into()),
        image: artifact.status.and_then(|status| status.image),
        ..OSArtifactStatus::default()
    });
    let exporter = artifact.spec.exporters.as_ref().unwrap()[0].clone();
    let run = ExporterStatus {
        hash: "hash".into(),
        ..ExporterStatus::default()
    };
    exporter_job(&artifact, &exporter, &run, settings)
}

#[test]
fn builder_pods_match_snapshots() {
    let shown = [
        "advanced-build",
        "base-and-dockerfile",
        "every-format",
        "trusted-boot",
    ];
    for artifact in artifacts() {
        let name = artifact.name_any();
        let pod = pod(&artifact);
        if shown.contains(&&*name) {
            insta::assert_yaml_snapshot!(name, pod);
        }
    }
}

// Only the step that builds disk images is privileged, and no Pod has a ServiceAccount token.
#[test]
fn pods_have_least_privileges() {
    for artifact in artifacts() {
        let pod = pod(&artifact);
        let token = pod.spec.as_ref().unwrap().automount_service_account_token;
        assert_eq!(token, Some(false));
        for container in containers(&pod) {
            // An importer has the privileges that the user writes.
            let Some(context) = &container.security_context else {
                continue;
            };
            let disk = container.name == "build-cloud-image";
            assert_eq!(context.privileged == Some(true), disk, "{}", container.name);
        }
    }
}

#[test]
fn mounts_resolve_and_container_names_are_unique() {
    for artifact in artifacts() {
        let pod = pod(&artifact);
        let volumes: BTreeSet<&String> = pod
            .spec
            .as_ref()
            .unwrap()
            .volumes
            .iter()
            .flatten()
            .map(|volume| &volume.name)
            .collect();
        let containers = containers(&pod);
        let names: BTreeSet<_> = containers.iter().map(|container| &container.name).collect();
        assert_eq!(names.len(), containers.len());
        for mount in containers
            .iter()
            .flat_map(|container| container.volume_mounts.iter().flatten())
        {
            assert!(volumes.contains(&mount.name), "{}", mount.name);
        }
    }
}

#[test]
fn pulls_get_credentials_proxies_and_certificates() {
    let artifact = artifact(
        "my",
        "{image: {ref: a, buildEnv: [{name: HTTPS_PROXY, value: b}], caCertificatesVolume: c},
            imagePullSecrets: [{name: s}],
          artifacts: {iso: true, bundles: [b]}, volumes: [{name: c, secret: {secretName: c}}]}",
    );
    let pod = pod(&artifact);
    let names: Vec<&str> = containers(&pod)
        .into_iter()
        .filter(|container| {
            let names: BTreeSet<_> = container
                .env
                .iter()
                .flatten()
                .map(|variable| &*variable.name)
                .collect();
            let mounts: BTreeSet<_> = container
                .volume_mounts
                .iter()
                .flatten()
                .map(|mount| &*mount.mount_path)
                .collect();
            names.is_superset(
                &[
                    "HTTPS_PROXY",
                    "https_proxy",
                    "SSL_CERT_DIR",
                    "DOCKER_CONFIG",
                ]
                .into(),
            ) && mounts.is_superset(&["/registry-auth", "/kairos/certificates"].into())
        })
        .map(|container| &*container.name)
        .collect();
    assert_eq!(names, ["unpack-bundles", "unpack-image", "convert-image"]);
}

#[test]
fn spec_cannot_widen_build_nodes() {
    let spec = "{baseImageName: a, arch: arm64, nodeSelector: {disk: slow, zone: a},
        tolerations: [{key: own}],
        affinity: {podAffinity: {}}}";
    let spec_of = |settings: &Settings| pod_with(&artifact("my", spec), settings).spec.unwrap();
    let mut settings = settings();
    let free = spec_of(&settings);
    assert_eq!(free.tolerations, None);
    assert!(free.affinity.unwrap().pod_affinity.is_some());
    settings.node_selector = [("disk".into(), "fast".into())].into();
    settings.affinity = Some(yaml("podAntiAffinity: {}"));
    settings.tolerations = yaml("[{key: build}]");
    let limited = spec_of(&settings);
    let labels: Vec<_> = limited.node_selector.unwrap().into_iter().collect();
    let expected = [("disk", "fast"), (ARCH, "arm64"), ("zone", "a")];
    assert_eq!(
        labels,
        expected.map(|(key, value)| (key.to_owned(), value.to_owned()))
    );
    assert_eq!(limited.tolerations.unwrap().len(), 2);
    assert_eq!(limited.affinity.unwrap().pod_affinity, None);
}

// The exporter keeps its own fields, and gets the volume with the files read-only.
#[test]
fn exporter_job_matches_snapshot() {
    let exporter = "{imageName: a, exporters: [{completions: 3, ttlSecondsAfterFinished: 60,
        backoffLimit: 2,
        template: {
        metadata: {labels: {app: upload}}, spec: {restartPolicy: OnFailure,
        serviceAccountName: copier,
        containers: [{name: copy, image: b, volumeMounts: [{name: artifacts, mountPath: /out}]}],
        volumes: [{name: artifacts, hostPath: {path: /}}, {name: own, emptyDir: {}}]}}}]}";
    insta::assert_yaml_snapshot!(job(artifact("my", exporter), &settings()));
}

#[test]
fn exporter_runs_near_files() {
    let exporters = "exporters: [{template: {spec: {tolerations: [{key: own}],
        containers: [{name: a, image: b}]}}}]";
    let mut settings = settings();
    settings.tolerations = yaml("[{key: settings}]");
    for (volume, is_required) in [
        ("hostPath: {path: /a}", true),
        ("nfs: {server: a, path: /a}", false),
    ] {
        let files = "image: {ref: a}, artifacts: {iso: true, volume: v}";
        let spec = format!("{{{files}, volumes: [{{name: v, {volume}}}], {exporters}}}");
        let job = job(artifact("my", &spec), &settings);
        let pod = job.spec.unwrap().template.spec.unwrap();
        let nodes = pod.affinity.unwrap().node_affinity.unwrap();
        let required = nodes.required_during_scheduling_ignored_during_execution;
        assert_eq!(required.is_some(), is_required);
        assert_eq!(pod.tolerations.unwrap().len(), 2);
    }
}

#[test]
fn secret_instructions_disable_log_fallback() {
    let policy = |dockerfile: &str| {
        let spec = format!("image: {{ociSpec: {{{dockerfile}}}}}");
        let pod = pod(&artifact("my", &spec));
        let build = containers(&pod)
            .into_iter()
            .find(|container| container.name == "build-image");
        build.unwrap().termination_message_policy.clone().unwrap()
    };
    assert_eq!(policy("inline: FROM a"), "FallbackToLogsOnError");
    assert_eq!(policy("ref: {name: d}"), "File");
    assert_eq!(policy("inline: a, templateValuesFrom: {name: v}"), "File");
}

/// The other entries may be passwords that must stay out of the image.
#[test]
fn template_values_key_mounts_only_its_entry() {
    let one = json!({"secretName": "v", "items": [{"key": "Mirror", "path": "Mirror"}]});
    let all = json!({"secretName": "v"});
    for (key, expected) in [("key: Mirror", &one), ("key: ''", &all), ("", &all)] {
        for spec in [
            format!("image: {{ociSpec: {{inline: a, templateValuesFrom: {{name: v, {key}}}}}}}"),
            format!(
                "{{baseImageDockerfile: {{name: d}}, \
                 dockerfileTemplateValuesFrom: {{name: v, {key}}}}}"
            ),
        ] {
            let volumes = pod(&artifact("my", &spec)).spec.unwrap().volumes.unwrap();
            let values = volumes
                .iter()
                .find(|volume| volume.name == "kairos-build-values");
            assert_eq!(json!(values.unwrap().secret), *expected, "{spec}");
        }
    }
}

/// Another name means another build. These are the names that earlier versions have stored.
#[test]
fn operator_update_keeps_builder_names() {
    let mut disk = artifact(
        "my",
        "{image: {ref: a}, artifacts: {qcow2: true, diskSize: 10G}}",
    );
    for (name, value) in [
        ("state_slots", "1"),
        ("boot_active", "true"),
        ("no_recovery", "false"),
    ] {
        let key = format!("build.kairos.io/disk.{name}");
        disk.annotations_mut().insert(key, value.to_owned());
    }
    let signed = "{image: {ociSpec: {inline: a, templateValuesFrom: {name: v, key: k}}},
        artifacts: {uki: {iso: true, keysVolume: k}}, nameOverride: {uki: sealed}}";
    let converted = "{baseImageName: a, iso: true}";
    let newer_tools = Settings {
        auroraboot_image: "newer".to_owned(),
        kairos_init_image: "newer".to_owned(),
        default_version: "v99.0.0".to_owned(),
        ..settings()
    };
    for (artifact, stored) in [
        (disk, "my-beea0de6ac"),
        (artifact("my", signed), "my-a9a5dd4b52"),
        (artifact("my", converted), "my-9fd6f33160"),
    ] {
        for settings in [&settings(), &newer_tools] {
            let plan = plan(&artifact, settings).unwrap();
            assert_eq!(builder_name(&artifact, &plan, None), stored);
        }
    }
}

#[test]
fn long_artifact_name_goes_into_annotation() {
    let name = "n".repeat(200);
    let artifact = artifact(
        &name,
        "{imageName: a, podAnnotations: {a: b}, exporters: [{template: {}}]}",
    );
    let plan = plan(&artifact, &settings()).unwrap();
    assert!(builder_name(&artifact, &plan, None).len() <= 63);
    let job = job(artifact.clone(), &settings());
    assert!(job.name_any().len() <= 63);
    let template = job.spec.unwrap().template.metadata.unwrap();
    for metadata in [pod(&artifact).metadata, job.metadata, template] {
        assert_eq!(metadata.annotations.unwrap()[LABEL_ARTIFACT], name);
        assert_eq!(metadata.labels.unwrap()[LABEL_ARTIFACT].len(), 63);
    }
}

/// Fields that accept any text.
const FREE_FORM: [&str; 9] = [
    "dockerfile",
    "values",
    "value-name",
    "value",
    "cloud-config",
    "grub",
    "secret",
    "importer",
    "exporter",
];

#[test]
fn hostile_strings_stay_in_their_fields() {
    let container = |word: &str| json!({"name": "own", "image": "b", "command": [hostile(word)]});
    let spec = json!({
        "baseImageDockerfile": {"name": hostile("dockerfile")},
        "dockerfileTemplateValuesFrom": {"name": hostile("values")},
        "dockerfileTemplateValues": {hostile("value-name"): hostile("value")},
        "cloudConfigRef": {"name": hostile("cloud-config")},
        "grubConfig": hostile("grub"),
        "imagePullSecrets": [{"name": hostile("secret")}],
        "importers": [container("importer")],
        "exporters": [{"template": {"spec": {"containers": [container("exporter")]}}}],
        "iso": true, "cloudImage": true,
    });
    let artifact = artifact("my", &spec.to_string());
    let mut pod = pod(&artifact);
    let first = pod.spec.as_mut().unwrap().init_containers.as_mut().unwrap();
    let plan = first[1].env.as_mut().unwrap().remove(0).value.unwrap();
    assert!(
        !plan.contains('$'),
        "Kubernetes would replace $(HOST_DIR): {plan}"
    );
    insta::assert_snapshot!(places(&pod, &FREE_FORM), @"
    .spec.imagePullSecrets[0].name is secret
    .spec.initContainers[0].command[0] is importer
    .spec.volumes[2].secret.secretName is dockerfile
    .spec.volumes[3].secret.secretName is values
    .spec.volumes[4].secret.secretName is cloud-config
    .spec.volumes[5].projected.sources[0].secret.name is secret
    ");
    let plan: Value = serde_json::from_str(&plan).unwrap();
    insta::assert_snapshot!(places(&plan, &FREE_FORM), @r#"
    .dockerfile.ref.name is dockerfile
    a key of .dockerfile.templateValues is value-name
    .dockerfile.templateValues.--value-name=/../../etc '"
    `reboot` $(HOST_DIR) ${IFS};# is value
    .dockerfile.templateValuesFrom.name is values
    .files.cloudConfigRef.name is cloud-config
    .files.grubConfig is grub
    .pullSecrets[0].name is secret
    "#);
    let job = job(artifact, &settings());
    insta::assert_snapshot!(
        places(&job, &FREE_FORM),
        @".spec.template.spec.containers[0].command[0] is exporter"
    );
}

#[test]
fn scratch_volumes_keep_large_files_off_node() {
    let spec = "{image: {ociSpec: {ref: {name: d}}, storageVolume: s},
        artifacts: {iso: true, netboot: true, cloudImage: true, rootfsVolume: r}}";
    let artifact = artifact("my", spec);
    let pod = pod(&artifact);
    let outputs = plan(&artifact, &settings()).unwrap().output_files();
    let outputs = outputs.iter().flat_map(|file| file.output.from);
    let temporary = [
        crate::plan::paths::TMP,
        crate::plan::paths::ISO_OVERLAY,
        crate::plan::paths::UKI_OVERLAY,
    ];
    let large: Vec<&str> = outputs.copied().chain(temporary).collect();
    let containers = containers(&pod);
    // The sidecar only deletes.
    for container in containers[1..]
        .iter()
        .filter(|container| container.restart_policy.is_none())
    {
        for path in &large {
            let innermost = container
                .volume_mounts
                .iter()
                .flatten()
                .filter(|mount| path.starts_with(&mount.mount_path))
                .max_by_key(|mount| mount.mount_path.len())
                .unwrap();
            assert_eq!(innermost.name, "r", "{path} in {}", container.name);
        }
    }
    let resources = containers.last().unwrap().resources.clone().unwrap();
    assert_eq!(resources.requests.unwrap()["ephemeral-storage"].0, "100Mi");
}

#[test]
fn output_steps_hide_cloud_config() {
    for (formats, steps) in [
        (
            "iso: true, netboot: true",
            ["build-iso", "build-netboot"].as_slice(),
        ),
        ("uki: {iso: true, keysVolume: k}", &["build-uki"]),
    ] {
        let files = format!("{formats}, cloudConfigRef: {{name: c}}");
        let spec = format!("{{image: {{ref: a}}, artifacts: {{{files}}}}}");
        let pod = pod(&artifact("my", &spec));
        let mut hiding = containers(&pod);
        hiding.retain(|container| json!(container).to_string().contains("\"--hide\""));
        let names: Vec<&str> = hiding.iter().map(|container| &*container.name).collect();
        assert_eq!(names, steps);
    }
}

// If the Pod ends between two steps, only the sidecar is left to clear the volume.
#[test]
fn scratch_volume_adds_cleanup_sidecar() {
    let scratch = "image: {ociSpec: {inline: FROM a}, storageVolume: s}\nartifacts: {iso: true}\n\
                   volumes: [{name: s, persistentVolumeClaim: {claimName: c}}]";
    let with_volume = pod(&artifact("my", scratch));
    let sidecar = containers(&with_volume)[1];
    assert_eq!(sidecar.restart_policy.as_deref(), Some("Always"));
    let mounts = sidecar.volume_mounts.as_deref().unwrap();
    assert!(
        mounts
            .iter()
            .any(|mount| mount.name == "s" && mount.sub_path.is_none())
    );
    let without = pod(&artifact("my", "{imageName: a, iso: true}"));
    assert!(
        containers(&without)
            .iter()
            .all(|container| container.restart_policy.is_none())
    );
}

#[test]
fn artifacts_share_no_scratch_directory() {
    let spec = "{image: {ociSpec: {ref: {name: d}}, storageVolume: big},
        artifacts: {iso: true, rootfsVolume: big}}";
    let [first, second] = ["uid-1", "uid-2"].map(|uid| {
        let mut artifact = artifact("my", spec);
        artifact.metadata.uid = Some(uid.to_owned());
        containers(&pod(&artifact))
            .iter()
            .flat_map(|container| container.volume_mounts.iter().flatten())
            .filter_map(|mount| mount.sub_path.clone())
            .collect::<BTreeSet<_>>()
    });
    assert_eq!(first.len(), 3);
    assert!(first.is_disjoint(&second), "{first:?}");
}

#[test]
fn exporter_is_confined_to_build_nodes() {
    let spec = "{image: {ref: a}, artifacts: {iso: true, volume: v},
        volumes: [{name: v, hostPath: {path: /a}}],
        exporters: [{template: {spec: {containers: [], nodeSelector: {pool: control, zone: a},
            affinity: {nodeAffinity: {}, podAffinity: {}}}}}]}";
    let pools = json!([{"key": "pool", "operator": "Exists"}]);
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let mut settings = settings();
    settings.node_selector = [("pool".into(), "build".into())].into();
    let nodes = json!({required: {"nodeSelectorTerms": [{"matchExpressions": pools}]}});
    settings.affinity = serde_json::from_value(json!({"nodeAffinity": nodes})).unwrap();
    let pod = json!(job(artifact("my", spec), &settings))["spec"]["template"]["spec"].take();
    assert_eq!(pod["nodeSelector"], json!({"pool": "build", "zone": "a"}));
    let builder = json!([{"key": "metadata.name", "operator": "In", "values": ["node-1"]}]);
    assert_eq!(
        pod["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"],
        json!([{"matchExpressions": pools, "matchFields": builder}])
    );
    assert_eq!(pod["affinity"]["podAffinity"], json!({}));
}

#[test]
fn exporter_gets_one_attempt_and_pushed_image() {
    let container = "{name: a, env: [{name: OWN, value: $(PUSHED_IMAGE)}]}";
    let template = format!("{{spec: {{restartPolicy: OnFailure, containers: [{container}]}}}}");
    let mut artifact = artifact(
        "my",
        &format!("{{imageName: a, exporters: [{{template: {template}}}]}}"),
    );
    artifact.status = Some(yaml("image: r.io/a@sha256:01"));
    let spec = json!(job(artifact, &settings()))["spec"].take();
    assert_eq!(spec["backoffLimit"], 0);
    let pod = &spec["template"]["spec"];
    assert_eq!(pod["restartPolicy"], "Never");
    assert_eq!(
        pod["containers"][0]["env"][0],
        json!({"name": "PUSHED_IMAGE", "value": "r.io/a@sha256:01"})
    );
}

#[test]
fn exporter_tests_pushed_digest() {
    let mut artifact = artifact(
        "my",
        "{image: {ref: base, push: true, buildImage: {registry: r.io, repository: a, tag: new}}, \
         exporters: [{template: {spec: {initContainers: [{name: test, image: 'r.io/a:new'}], \
         containers: [{name: compare, image: 'r.io/a:old'}]}}}]}",
    );
    artifact.status = Some(yaml("image: r.io/a@sha256:01"));
    let pod = json!(job(artifact, &settings()))["spec"]["template"]["spec"].take();
    assert_eq!(pod["initContainers"][0]["image"], "r.io/a@sha256:01");
    assert_eq!(pod["containers"][0]["image"], "r.io/a:old");
}

#[test]
fn exporter_may_spell_pushed_tag_differently() {
    for (registry, repository, tag, image, pinned) in [
        (
            "docker.io",
            "me/os",
            "stable",
            "me/os:stable",
            Some("me/os"),
        ),
        ("index.docker.io", "me/os", "latest", "me/os", Some("me/os")),
        ("docker.io", "library/os", "v1", "os:v1", Some("os")),
        (
            "r.io:5000",
            "os",
            "latest",
            "r.io:5000/os",
            Some("r.io:5000/os"),
        ),
        ("r.io:5000", "os", "v1", "r.io/os:v1", None),
        ("r.io", "os", "stable", "r.io/os", None),
        ("r.io", "os", "v1", "os:v1", None),
        ("r.io", "os", "v1", "r.io/os:v1@sha256:02", None),
    ] {
        let name = json!({"registry": registry, "repository": repository, "tag": tag});
        let containers = json!([{"name": "test", "image": image}]);
        let pod = json!({"initContainers": containers, "containers": containers});
        let spec = json!({
            "image": {"ref": "base", "push": true, "buildImage": name},
            "exporters": [{"template": {"spec": pod}}],
        });
        let mut artifact = artifact("my", &spec.to_string());
        artifact.status = Some(yaml(&format!("image: {registry}/{repository}@sha256:01")));
        let pod = json!(job(artifact, &settings()))["spec"]["template"]["spec"].take();
        let expected = pinned.map_or(image.to_owned(), |name| format!("{name}@sha256:01"));
        assert_eq!(pod["initContainers"][0]["image"], expected);
        assert_eq!(pod["containers"][0]["image"], expected);
    }
}

/// The operator cannot know that two names mean one registry, such as an address and a host name.
#[test]
fn weekly_example_never_tests_cached_image() {
    let example = include_str!("../../../../../deploy/examples/weekly-rebuild.yaml");
    let artifact: serde_json::Value = yaml(example.split("\n---\n").next().unwrap());
    let pod = &artifact["spec"]["exporters"][0]["template"]["spec"];
    assert_eq!(pod["containers"][0]["imagePullPolicy"], "Always");
}

#[test]
fn storage_request_matches_guide() {
    let guide = include_str!("../../../../../docs/reference/osartifact.md");
    for (spec, row) in [
        ("image: {ociSpec: {inline: FROM a}}", "only an image"),
        (
            "{image: {ref: a}, artifacts: {iso: true}}",
            "an ISO from `image.ref`",
        ),
        ("{baseImageName: a, iso: true}", "an image and an ISO"),
    ] {
        let collector = pod(&artifact("my", spec))
            .spec
            .unwrap()
            .containers
            .remove(0);
        let request = &collector.resources.unwrap().requests.unwrap()["ephemeral-storage"].0;
        assert!(
            guide.contains(&format!("| {row} | `{request}` |")),
            "{row}: {request}"
        );
    }
}
