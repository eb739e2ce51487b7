//! Tests how a spec becomes a plan, and why it is rejected.

use api_types::osartifact::{FORMATS, UKI_FORMATS};
use strum::IntoEnumIterator as _;

use super::*;
use crate::plan::steps::steps;
use crate::testing::{artifact, settings};

fn validation_error(spec: &str) -> String {
    plan(&artifact("my", spec), &settings()).unwrap_err().0
}

fn planned(spec: &str) -> Plan {
    plan(&artifact("my", spec), &settings()).unwrap()
}

fn names(plan: &Plan) -> String {
    let names: Vec<&str> = steps(plan).iter().map(|step| step.name.name()).collect();
    names.join(" ")
}

#[test]
fn source_determines_steps() {
    let unpack = "unpack-image convert-image unpack-converted";
    for (spec, steps) in [
        ("{imageName: a, iso: true}", format!("{unpack} build-iso")),
        (
            "{image: {ref: a}, artifacts: {iso: true}}",
            format!("{unpack} build-iso pack-image"),
        ),
        ("imageName: a", format!("{unpack} pack-image")),
        (
            "{imageName: a, bundles: [b]}",
            format!("unpack-bundles {unpack} customize pack-image"),
        ),
        (
            "{baseImageName: a, iso: true}",
            "convert-image unpack-image build-iso".into(),
        ),
        (
            "{image: {buildOptions: {version: v1, baseImage: a}}}",
            "convert-image".into(),
        ),
        (
            "{image: {buildOptions: {version: v1, baseImage: a}}, artifacts: {osRelease: b}}",
            "convert-image unpack-image customize pack-image".into(),
        ),
        ("{image: {ociSpec: {ref: {name: d}}}}", "build-image".into()),
        (
            "{baseImageDockerfile: {name: d}, netboot: true}",
            format!("build-image {unpack} build-iso build-netboot"),
        ),
        (
            "{baseImageName: a, osRelease: b, cloudImage: true, azureImage: true}",
            "convert-image unpack-image customize build-cloud-image pack-image".into(),
        ),
    ] {
        assert_eq!(
            names(&planned(spec)),
            format!("prepare {steps} collect"),
            "{spec}"
        );
    }
}

#[test]
fn bundles_come_first_and_push_last() {
    let push = "push: true, buildImage: {registry: r.io, repository: a, tag: b}";
    let base = "buildOptions: {version: v1, baseImage: a}";
    for (source, files, steps) in [
        ("ociSpec: {ref: {name: d}}", "", "build-image"),
        (
            base,
            "iso: true, bundles: [b]",
            "unpack-bundles convert-image unpack-image customize build-iso pack-image",
        ),
        (
            base,
            "uki: {iso: true, keysVolume: k}",
            "convert-image unpack-image build-uki pack-image",
        ),
    ] {
        let spec = format!("{{image: {{{source}, {push}}}, artifacts: {{{files}}}}}");
        let expected = format!("prepare {steps} collect push-image");
        assert_eq!(names(&planned(&spec)), expected);
    }
}

#[test]
fn kubernetes_version_needs_distribution_suffix() {
    for (distro, version, advice) in [
        ("k3s", "v1.34.3", Some("v1.34.3+k3s1")),
        ("k0s", "v1.34.3", Some("v1.34.3+k0s.0")),
        ("k0s", "v1.34.3+k3s1", Some("v1.34.3+k0s.0")),
        ("k3s", "v1.34.3-k3s1", Some("v1.34.3+k3s1")),
        ("k3s", "v1.34.3-rc1+k3s2", None),
        ("k0s", "v1.34.3+k0s.1", None),
        ("k3s", "latest", None),
    ] {
        let options = format!("kubernetesDistro: {distro}, kubernetesVersion: {version}");
        let spec = format!("image: {{buildOptions: {{version: v1, baseImage: a, {options}}}}}");
        match advice {
            Some(advice) => assert!(validation_error(&spec).contains(advice), "{spec}"),
            None => drop(planned(&spec)),
        }
    }
}

#[test]
fn restricted_nodes_forbid_exporter_node_name() {
    let artifact = artifact(
        "my",
        "{imageName: a, exporters: [{template: {spec: {nodeName: control, containers: []}}}]}",
    );
    let mut settings = settings();
    plan(&artifact, &settings).unwrap();
    settings.node_selector = [("builds".into(), "true".into())].into();
    let message = plan(&artifact, &settings).unwrap_err().0;
    assert!(message.contains("Remove nodeName"), "{message}");
}

#[test]
fn legacy_image_name_names_built_image() {
    for (spec, name) in [
        (
            "imageName: quay.io/kairos/opensuse:v3.6.0",
            Some("my:latest"),
        ),
        ("{imageName: a, iso: true}", None),
        ("{baseImageName: a, iso: true}", Some("my:latest")),
        (
            "{baseImageName: a, imageName: 'r.io/out:v1'}",
            Some("r.io/out:v1"),
        ),
        (
            "{baseImageDockerfile: {name: d}, baseImageName: a, imageName: r.io/out}",
            Some("r.io/out:latest"),
        ),
    ] {
        assert_eq!(planned(spec).archive.as_deref(), name, "{spec}");
    }
}

// The builder Pod would wait for a Secret that it mounts, so the plan drops an unused one.
#[test]
fn secrets_get_default_keys_or_are_dropped() {
    let plan = planned(
        "{baseImageDockerfile: {name: d}, iso: true, cloudConfigRef: {name: c, key: ''}, \
         imagePullSecrets: [{name: s}]}",
    );
    let key = |secret: SecretKeySelector| secret.key.unwrap_or_default();
    assert_eq!(
        key(plan.dockerfile.unwrap().reference.unwrap()),
        "Dockerfile"
    );
    assert_eq!(key(plan.pull_secrets[0].clone()), ".dockerconfigjson");
    let netboot = planned("{imageName: a, netboot: true, cloudConfigRef: {name: c}}");
    assert_eq!(netboot.files.cloud_config_ref, None);
}

#[test]
fn version_precedence_is_options_release_settings() {
    for (spec, version) in [
        ("{baseImageName: a}", "v9.9.9"),
        ("{baseImageName: a, kairosRelease: v3.5.1}", "v3.5.1"),
        ("{baseImageName: a, kairosRelease: team-a}", "v9.9.9"),
        ("{imageName: a, kairosRelease: team-a}", "v9.9.9"),
        (
            "{baseImageName: a, kairosRelease: \"KAIROS_NAME=x\\nKAIROS_VERSION='v3.5.1'\\n\"}",
            "v3.5.1",
        ),
        (
            "{baseImageName: a, kairosRelease: 'KAIROS_NAME=x'}",
            "v9.9.9",
        ),
        (
            "{image: {buildOptions: {version: latest, baseImage: a}}}",
            "v9.9.9",
        ),
        (
            "{image: {buildOptions: {version: v1, baseImage: a}}, artifacts: {kairosRelease: v2}}",
            "v1",
        ),
    ] {
        assert_eq!(planned(spec).conversion.version, version, "{spec}");
    }
}

#[test]
fn validation_errors_suggest_fix() {
    let base = "image: {buildOptions: {version: v1, baseImage: a";
    let files = "artifacts: {iso: true";
    for (spec, expected) in [
        ("iso: true", "Set image.ref or imageName to a Kairos image"),
        ("{image: {}, artifacts: {iso: true}}", "Set image.ref"),
        (
            "imageName: '--insecure'",
            "for example, registry.example.com",
        ),
        (
            "{baseImageName: a, imageName: 'b@sha256:00'}",
            "cannot be the name of a built image",
        ),
        (
            "{baseImageName: a, imageName: r.io/Team/a}",
            "lower-case letters",
        ),
        (
            "{imageName: a, cloudImage: true, diskSize: 16k}",
            "for example \"16Gi\"",
        ),
        (
            "{image: {buildOptions: {version: stable, baseImage: a}}}",
            "for example, \"v3.6.0\"",
        ),
        ("{imageName: a, osRelease: 'two expected'}", "or one word"),
        (
            "{imageName: a, bundles: ['a b']}",
            "is not an image reference",
        ),
        (
            "{imageName: a, netboot: true, netbootURL: example.com}",
            "begins with http://",
        ),
        (
            "{imageName: a, netboot: true, netbootURL: 'http://a/ ${net0/mac}'}",
            "encode special characters",
        ),
        ("{image: {ref: a}}", "for example artifacts.iso: true"),
        (
            "image: {ociSpec: {inline: a, ref: {name: d}}}",
            "both inline and ref",
        ),
        (
            "image: {ociSpec: {inline: a, secrets: [{id: 'a,src=/b', name: s}]}}",
            "its own word",
        ),
        (
            "image: {ociSpec: {inline: a, secrets: [{id: a, name: s}, {id: a, name: t}]}}",
            "its own word",
        ),
        (
            &format!(
                "{{image: {{ref: a, buildImage: {{registry: r, repository: a, tag: b}}}}, \
                 {files}}}}}"
            ),
            "Remove one of them",
        ),
        (
            "{image: {buildOptions: {version: v1}}}",
            "image.buildOptions.baseImage is missing",
        ),
        (
            "{image: {buildOptions: {version: '', baseImage: a}}}",
            "Set a version such as",
        ),
        (
            &format!("{{{base}, model: --version}}}}}}"),
            "is not one word",
        ),
        (
            &format!("{{{base}, kubernetesVersion: v1}}}}}}"),
            "Set kubernetesDistro",
        ),
        (
            &format!("{{{base}}}, push: true}}}}"),
            "Set image.buildImage",
        ),
        (
            &format!(
                "{{image: {{ref: a}}, {files}, volume: x}}, volumes: [{{name: x, emptyDir: \
                 {{}}}}]}}"
            ),
            "such as a persistentVolumeClaim",
        ),
        (
            &format!("{{image: {{ref: a}}, {files}, uki: {{iso: true}}}}}}"),
            "Set artifacts.uki.keysVolume",
        ),
        (
            &format!(
                "{{image: {{ref: a}}, {files}, uki: {{iso: true, keysVolume: k}}}}, \
                 nameOverride: {{iso: my-uki}}}}"
            ),
            "Two files have the name my-uki.iso",
        ),
    ] {
        let message = validation_error(spec);
        assert!(message.contains(expected), "{spec}: {message}");
    }
}

// The Go operator ignores the other sources too.
#[test]
fn image_ref_overrides_other_sources() {
    let others = "push: true, buildOptions: {version: v1}, ociSpec: {ref: {name: d}}";
    let plan = planned(&format!(
        "{{image: {{ref: a, {others}}}, artifacts: {{iso: true}}}}"
    ));
    assert_eq!(plan.source, Source::Image("a".into()));
    assert_eq!((plan.dockerfile, plan.image.push), (None, false));
}

#[test]
fn trusted_boot_allows_only_signed_formats() {
    let signed = "uki: {iso: true, keysVolume: k}";
    let spec = |boot: bool, files: &str| {
        let options = format!("buildOptions: {{version: v1, baseImage: a, trustedBoot: {boot}}}");
        artifact(
            "my",
            &format!("{{image: {{{options}}}, artifacts: {{{files}}}}}"),
        )
    };
    for (boot, files, is_allowed) in [
        (true, "iso: true", false),
        (true, &*format!("iso: true, {signed}"), false),
        (false, &*format!("iso: true, {signed}"), false),
        (true, signed, true),
        (false, signed, true),
        (true, "", true),
    ] {
        let plan = plan(&spec(boot, files), &settings());
        assert_eq!(plan.is_ok(), is_allowed, "{boot} {files}: {plan:?}");
        assert!(plan.is_err() || plan.unwrap().conversion.trusted_boot);
    }
}

#[test]
fn signing_keys_default_to_settings() {
    let artifact = artifact(
        "my",
        "{image: {ref: a}, artifacts: {uki: {iso: true, keysVolume: ''}}}",
    );
    let mut settings = settings();
    settings.keys_secret = Some("keys".into());
    let plan = plan(&artifact, &settings).unwrap();
    assert_eq!(plan.keys_volume(), Some(KEYS_VOLUME));
}

#[test]
fn board_model_defaults_to_arm64() {
    let plan = planned("{image: {buildOptions: {version: v1, baseImage: a, model: rpi4}}}");
    assert_eq!(plan.arch(), Some("arm64"));
    assert_eq!(planned("baseImageName: a").arch(), None);
}

#[test]
fn one_build_can_have_every_format() {
    let wanted = |field: &str| format!("{field}: true");
    let formats = FORMATS.map(wanted).join(", ");
    let signed = UKI_FORMATS.map(wanted).join(", ");
    let plan = planned(&format!(
        "{{image: {{ref: a}}, artifacts: {{{formats}, netbootURL: 'http://a.example', uki: \
         {{{signed}, keysVolume: k}}}}}}"
    ));
    assert_eq!(plan.formats, Format::iter().collect::<Vec<_>>());
}

#[test]
fn disk_settings_are_validated() {
    let mut artifact = artifact("my", "{imageName: a, cloudImage: true, diskSize: 10G}");
    for (name, value, is_known) in [
        ("boot_active", "true", true),
        ("state_slots", "4", false),
        ("other", "true", false),
    ] {
        let annotation = (format!("{ANNOTATION_DISK_PREFIX}{name}"), value.to_owned());
        artifact.metadata.annotations = Some([annotation].into());
        let plan = plan(&artifact, &settings());
        assert_eq!(plan.is_ok(), is_known);
        if let Ok(plan) = plan {
            assert_eq!(plan.disk_settings, ["size=9537", "boot_active=true"]);
        }
    }
}

#[test]
fn bios_disk_is_built_on_amd64() {
    let files = "artifacts: {qcow2: true, disk: {bios: true}";
    let plan = planned(&format!("{{image: {{ref: a}}, {files}}}}}"));
    assert_eq!(plan.arch(), Some("amd64"));
    assert!(plan.needs_architecture());
    for spec in [
        format!("{{image: {{ref: a}}, {files}, arch: arm64}}}}"),
        format!(
            "{{image: {{buildOptions: {{version: v1, baseImage: a, model: rpi4}}}}, {files}}}}}"
        ),
    ] {
        assert!(validation_error(&spec).starts_with("Only amd64"), "{spec}");
    }
}

#[test]
fn bios_excludes_annotation_for_boot_active() {
    let spec = "{image: {ref: a}, artifacts: {qcow2: true, disk: {bios: true}}}";
    let mut artifact = artifact("my", spec);
    for (value, is_valid) in [("true", false), ("false", true)] {
        let key = format!("{ANNOTATION_DISK_PREFIX}boot_active");
        artifact.metadata.annotations = Some([(key, value.to_owned())].into());
        assert_eq!(plan(&artifact, &settings()).is_ok(), is_valid);
    }
}

#[test]
fn uki_override_is_whole_base_name() {
    for (names, expected) in [
        ("{}", ["my.tar", "my-uki.iso", "my-uki.tar", "my-uki"]),
        (
            "{uki: sealed}",
            ["my.tar", "sealed.iso", "sealed.tar", "sealed"],
        ),
    ] {
        let plan = planned(&format!(
            "{{image: {{ref: a}}, nameOverride: {names}, \
             artifacts: {{uki: {{iso: true, container: true, efi: true, keysVolume: k}}}}}}"
        ));
        let files: Vec<String> = plan
            .output_files()
            .into_iter()
            .map(|file| file.name)
            .collect();
        assert_eq!(files, expected);
    }
}

#[test]
fn build_args_need_dockerfile_and_plain_names() {
    for (fields, expected) in [
        ("buildArgs: {A: b}", "but no Dockerfile"),
        (
            "inline: RUN true, buildArgs: {A=b: c}",
            "cannot have the name",
        ),
    ] {
        let options = "buildOptions: {version: v1, baseImage: a}";
        let artifact = artifact(
            "my",
            &format!("image: {{{options}, ociSpec: {{{fields}}}}}"),
        );
        let error = plan(&artifact, &settings()).unwrap_err();
        assert!(error.0.contains(expected), "{error}");
    }
}

#[test]
fn legacy_spec_errors_name_legacy_fields() {
    for field in ["imageName", "baseImageName"] {
        let error = validation_error(&format!("{{{field}: 'a b', iso: true}}"));
        assert!(error.starts_with(&format!("{field} \"a b\"")), "{error}");
    }
}
