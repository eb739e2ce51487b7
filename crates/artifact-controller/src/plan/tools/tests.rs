//! Tests that the tools accept every command that a build runs, against the table of their flags.

mod stand_in;

use crate::args::Args;
use crate::plan::steps::steps;
use crate::plan::tools::command_line::Pull;
use crate::plan::tools::kairos_init::convert;
use crate::plan::tools::{buildah, tar};
use crate::plan::{paths, plan};
use api_types::osartifact::{BuildOptions, OSArtifact, OciSpec};
use clap::Parser as _;
use proptest::prelude::*;
use serde_json::{Value, json};
use tool_flags::check;

fn calls(spec: &Value, insecure_registries: bool) -> Vec<Vec<String>> {
    let artifact: OSArtifact = serde_json::from_value(json!({
        "apiVersion": "build.kairos.io/v1alpha2", "kind": "OSArtifact",
        "metadata": {"name": "my", "namespace": "shop"}, "spec": spec,
    }))
    .unwrap();
    let mut args = vec!["artifact-controller"];
    args.extend(insecure_registries.then_some("--allow-insecure-registries"));
    let settings = Args::parse_from(args).controller.settings;
    let plan = plan(&artifact, &settings).unwrap();
    steps(&plan)
        .into_iter()
        .flat_map(|step| step.commands)
        .filter(|call| call[0] != paths::WORKER)
        .collect()
}

/// Generates specs with any combination of fields.
fn specs() -> impl Strategy<Value = Value> {
    let source = prop_oneof![
        Just(json!({"imageName": "quay.io/kairos/opensuse:v3.6.0"})),
        Just(json!({"baseImageName": "opensuse/leap:15.6"})),
        Just(
            json!({"baseImageDockerfile": {"name": "d"}, "imageName": "registry.example.com/out"})
        ),
    ];
    let switches = proptest::collection::vec(any::<bool>(), 14);
    (source, switches).prop_map(|(mut spec, switches)| {
        let extras = [
            ("iso", json!(true)),
            ("cloudImage", json!(true)),
            ("azureImage", json!(true)),
            ("gceImage", json!(true)),
            ("netboot", json!(true)),
            ("netbootURL", json!("http://example.com/netboot")),
            ("diskSize", json!("16Gi")),
            ("arch", json!("arm64")),
            ("cloudConfigRef", json!({"name": "c"})),
            ("grubConfig", json!("set timeout=5")),
            ("kairosRelease", json!("v3.6.0")),
            ("bundles", json!(["docker", "k3s"])),
            ("imagePullSecrets", json!([{"name": "s"}])),
            ("osRelease", json!("A=b")),
        ];
        for ((key, value), on) in extras.into_iter().zip(switches) {
            if on {
                spec[key] = value;
            }
        }
        spec
    })
}

proptest! {
    #[test]
    fn tools_accept_all_planned_commands(
        spec in specs(), insecure_registries in any::<bool>(),
    ) {
        for call in calls(&spec, insecure_registries) {
            let checked = check(&call);
            prop_assert!(checked.is_ok(), "{call:?}: {}", checked.unwrap_err());
        }
    }
}

#[test]
fn disk_options_reach_auroraboot() {
    for (disk, expected) in [
        (json!({}), "efi=true"),
        (json!({"bios": false, "bootActive": false}), "efi=true"),
        (json!({"bios": true}), "bios=true"),
        (
            json!({"bootActive": true, "stateSlots": 1, "noRecovery": true}),
            "efi=true boot_active=true no_recovery=true state_slots=1",
        ),
    ] {
        let spec = json!({"image": {"ref": "a"}, "artifacts": {"qcow2": true, "disk": disk}});
        let calls = calls(&spec, false);
        let call = calls
            .iter()
            .find(|call| call[1] == "--cloud-config")
            .unwrap();
        check(call).unwrap();
        let settings: Vec<&str> = call
            .iter()
            .filter_map(|word| word.strip_prefix("disk."))
            .collect();
        assert_eq!(settings.join(" "), expected);
    }
}

#[test]
fn kairos_init_accepts_both_stages() {
    let usual = BuildOptions {
        version: "v3.6.0".into(),
        ..BuildOptions::default()
    };
    let options = BuildOptions {
        model: Some("rpi4".into()),
        trusted_boot: true,
        fips: true,
        kubernetes_distro: Some("k3s".into()),
        kubernetes_version: Some("v1.35.2+k3s1".into()),
        ..usual.clone()
    };
    for (stage, options) in [("install", usual), ("init", options)] {
        let call = convert(stage, &options);
        check(&call).unwrap_or_else(|error| panic!("{call:?}: {error}"));
    }
}

#[test]
fn tools_accept_worker_commands() {
    let pull = Pull {
        arch: Some("arm64"),
        insecure: true,
        auth_file: Some("/auth"),
    };
    for call in [
        buildah::pull("docker.io/library/debian:13", &pull),
        buildah::pull("docker-archive:/artifacts/my.tar", &Pull::default()),
        buildah::images(),
        tar::pack_listed("/rootfs", "/list", 1),
        tar::pack("/rootfs"),
    ] {
        check(&call).unwrap_or_else(|error| panic!("{call:?}: {error}"));
    }
}

/// Commands that the Go operator got wrong, and commands that the tools misread without an error.
const INVALID_COMMANDS: &[(&str, &str)] = &[
    (
        "auroraboot build-iso dir:/rootfs --output /artifacts",
        "silently dropped",
    ),
    (
        "auroraboot build-iso --output /artifacts",
        "0 positional arguments",
    ),
    (
        "auroraboot build-iso --name my dir:/rootfs",
        "--name is not a flag here",
    ),
    ("auroraboot build-iso --arch x86_64 dir:/rootfs", "none of"),
    (
        "auroraboot build-iso --cloud-config --output /artifacts dir:/rootfs",
        "a value is missing",
    ),
    ("auroraboot build-iso /rootfs", "is not an image source"),
    (
        "auroraboot build-uki --override-name my -t iso dir:/rootfs",
        "--override-name is not a flag here",
    ),
    (
        "auroraboot build-uki --arch amd64 -t iso dir:/rootfs",
        "--arch is not a flag here",
    ),
    ("auroraboot build-uki -t raw dir:/rootfs", "none of"),
    (
        "auroraboot build-uki --sb-key k --sb-cert c dir:/rootfs",
        "--tpm-pcr-private-key is missing",
    ),
    (
        "auroraboot build-uki --tpm-pcr-private-key p --sb-key k --sb-cert c -c a \
         --extend-cmdline b dir:/rootfs",
        "exclude each other",
    ),
    (
        "auroraboot build-uki --efi-size-warn large dir:/rootfs",
        "not a whole number",
    ),
    ("auroraboot genkey my -o /keys", "silently dropped"),
    ("auroraboot genkey -o /keys", "0 positional arguments"),
    ("auroraboot unpack quay.io/a:v1", "1 positional arguments"),
    (
        "auroraboot unpack quay.io/a:v1 /rootfs --arch arm64",
        "silently dropped",
    ),
    (
        "auroraboot unpack --tls-verify quay.io/a:v1 /rootfs",
        "--tls-verify is not a flag here",
    ),
    ("auroraboot netboot my.iso /out", "2 positional arguments"),
    (
        "auroraboot netboot --url http://a my.iso /out my",
        "--url is not a flag here",
    ),
    (
        "auroraboot --set disk.size=16G --set disk.efi=true",
        "not a whole number",
    ),
    (
        "auroraboot --set disk.size= --set disk.efi=true",
        "not a whole number",
    ),
    ("auroraboot --set disk.efi=yes", "neither true nor false"),
    ("auroraboot --set disk.vmdk=true", "has no key disk.vmdk"),
    ("auroraboot --set disk.efi", "is not key=value"),
    (
        "auroraboot --set container_image=/rootfs",
        "is not an image source",
    ),
    (
        "auroraboot --cloud-config c config.yaml --set disk.efi=true",
        "silently dropped",
    ),
    ("auroraboot build-vhd dir:/rootfs", "2 positional arguments"),
    ("kairos-init -s install -m generic", "--version is missing"),
    (
        "kairos-init -s install --version latest",
        "not a semantic version",
    ),
    ("kairos-init --version vlatest", "not a semantic version"),
    ("kairos-init --version 3.6.0.1", "not a semantic version"),
    (
        "kairos-init --version v3.6.0 --provider--version v1",
        "--provider--version is not a flag here",
    ),
    (
        "kairos-init validate --version v3.6.0",
        "--version is not a flag here",
    ),
    ("kairos-init -s build --version v3.6.0", "none of"),
    (
        "kairos-init -s install --version v3.6.0 --k8sversion v1.30",
        "--k8sversion is not a flag here",
    ),
    ("kairos-init -s install -m pc --version v3.6.0", "none of"),
    (
        "buildah build --isolation chroot -t a",
        "0 positional arguments",
    ),
    ("buildah build . --file Dockerfile", "silently dropped"),
    ("buildah build --isolation vm .", "none of"),
    (
        "buildah push --tls-verify=maybe a b",
        "neither true nor false",
    ),
    ("kaniko --destination a", "is not in the table"),
];

#[test]
fn invalid_commands_are_rejected() {
    for (call, expected) in INVALID_COMMANDS {
        let argv: Vec<String> = call.split(' ').map(str::to_owned).collect();
        let error = check(&argv).expect_err(call);
        assert!(error.contains(expected), "{call}: {error}");
    }
}

#[test]
fn unused_valid_commands_are_accepted() {
    for call in [
        "auroraboot build-uki -n my -d /out -t iso -x one --sdboot-in-source --efi-size-warn \
         2048 --secure-boot-enroll off --public-keys /keys --tpm-pcr-private-key p --sb-key k \
         --sb-cert c dir:/rootfs",
        "auroraboot genkey -o /keys --expiration-in-days 365 my",
        "kairos-init --version 3.6 -p k3s --provider-k3s-version v1.33.1+k3s1 \
         --provider-k3s-config c --fips",
        "kairos-init validate",
        "kairos-init steps-info",
        "kairos-init version",
    ] {
        let argv: Vec<String> = call.split_whitespace().map(str::to_owned).collect();
        check(&argv).unwrap_or_else(|error| panic!("{call}: {error}"));
    }
}

#[test]
fn arguments_contain_no_shell_metacharacters() {
    let spec = json!({"imageName": "a", "cloudImage": true, "diskSize": "10G"});
    for call in calls(&spec, false) {
        assert!(
            !call
                .iter()
                .any(|word| word.contains(['\'', '"', '$', ';', '`'])),
            "{call:?}"
        );
        assert_ne!(call[0], "sh");
    }
    let disk = calls(&spec, false).pop().unwrap();
    assert!(disk.contains(&"disk.size=9537".to_owned()), "{disk:?}");
}

// In buildah's default format, the instruction SHELL has no effect.
#[test]
fn images_use_docker_format() {
    let build = buildah::build(
        "Dockerfile",
        ".",
        "my",
        &OciSpec::default(),
        false,
        &Pull::default(),
    );
    let format = build.iter().skip_while(|word| *word != "--format").nth(1);
    assert_eq!(format.unwrap(), "docker");
}

#[test]
fn tools_accept_signing_and_push_commands() {
    let spec = json!({
        "image": {
            "buildOptions": {"version": "v3.6.0", "baseImage": "ubuntu:24.04", "trustedBoot": true},
            "buildImage": {"registry": "registry.example.com", "repository": "a", "tag": "v1"},
            "push": true, "pushInsecureRegistry": true,
            "ociSpec": {
                "inline": "RUN true", "secrets": [{"id": "token", "name": "s"}],
                "buildArgs": {"A": "-b c", "_EMPTY": ""},
            },
            "imageCredentialsSecretRef": {"name": "login"},
        },
        "artifacts": {
            "uki": {"iso": true, "container": true, "efi": true, "keysVolume": "keys"},
            "cloudConfigRef": {"name": "c"},
        },
        "volumes": [{"name": "keys", "secret": {"secretName": "keys"}}],
    });
    for call in calls(&spec, false) {
        check(&call).unwrap_or_else(|error| panic!("{call:?}: {error}"));
    }
}
