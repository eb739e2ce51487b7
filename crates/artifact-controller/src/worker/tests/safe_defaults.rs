//! Tests that a build without further settings exposes no password and no Secret.

use serde_json::{Value, json};

use super::steps::run_step;
use super::*;
use crate::plan::steps::steps;

const IN_SECRET: &str = "/kairos/cloud-config/cloud-config.yaml";

/// Returns the value of a flag in the first command of a step that has this flag.
fn flag(spec: &str, step: StepName, name: &str) -> Option<String> {
    let step = steps(&plan(spec))
        .into_iter()
        .find(|found| found.name == step)?;
    let mut args = step.commands.into_iter().flatten();
    args.find(|arg| arg == name)?;
    args.next()
}

#[test]
fn default_disk_has_admin_without_password() {
    let spec = "{imageName: a, iso: true, cloudImage: true}";
    let path = flag(spec, StepName::BuildCloudImage, "--cloud-config").unwrap();
    let text = Sandbox::new(&[]).prepared(spec).read(&path);
    assert!(text.starts_with("#cloud-config\n"), "{text}");
    let config: Value = serde_saphyr::from_str(&text).unwrap();
    assert_eq!(
        config["stages"]["initramfs"][0]["users"],
        json!({"kairos": {"groups": ["admin"], "lock_passwd": true}})
    );
    assert_eq!(flag(spec, StepName::BuildIso, "--cloud-config"), None);
}

#[test]
fn auroraboot_renders_cloud_config_unchanged() {
    let text = "#cloud-config\na: '[[[ .X ]]] [[[[['\nb: [[[1]]]\n";
    let spec = "{imageName: a, iso: true, cloudImage: true, cloudConfigRef: {name: c}}";
    let sandbox = Sandbox::new(&[(IN_SECRET, text)]).prepared(spec);
    assert_eq!(sandbox.read(paths::CLOUD_CONFIG), text);
    for step in [StepName::BuildIso, StepName::BuildCloudImage] {
        let source = sandbox.read(&flag(spec, step, "--cloud-config").unwrap());
        let template = gotmpl::Template::new("config").delims("[[[", "]]]");
        let template = template.parse(&source).unwrap();
        assert_eq!(
            template.execute_to_string(&gotmpl::Value::Nil).unwrap(),
            text
        );
    }
}

#[test]
fn live_system_admits_only_keys_of_admins() {
    let config = "#cloud-config
ssh_authorized_keys: [everyone]
users:
- {name: bo, groups: [admin], passwd: horse, ssh_authorized_keys: ['github:bo']}
- {name: guest, ssh_authorized_keys: [guest]}
stages:
  boot:
  - authorized_keys: {kairos: [in-step], guest: [guest]}
";
    for (format, step) in [
        ("iso: true", StepName::BuildIso),
        ("uki: {iso: true, keysVolume: k}", StepName::BuildUki),
    ] {
        let spec =
            format!("{{image: {{ref: a}}, artifacts: {{{format}, cloudConfigRef: {{name: c}}}}}}");
        let sandbox = Sandbox::new(&[(paths::CLOUD_CONFIG, config), (paths::SECRET_VALUES, "{}")]);
        sandbox.write(paths::PLAN, serde_json::to_vec(&plan(&spec)).unwrap());
        let message = match step {
            StepName::BuildIso => run_step(&sandbox, step, "true"),
            _ => sandbox.run("signed-iso-overlay"),
        };
        assert_eq!(message, "");
        let overlay = flag(&spec, step, "--overlay-rootfs").unwrap();
        let text = sandbox.read(&format!("{overlay}/system/oem/89_live_system.yaml"));
        assert!(!text.contains("horse"), "{text}");
        let stages = serde_saphyr::from_str::<Value>(&text).unwrap()["stages"].take();
        let [early, late] = ["initramfs", "network"].map(|stage| &stages[stage][0]);
        assert_eq!(early["users"], json!({"kairos": {"passwd": "!"}}));
        let keys = json!({"kairos": ["everyone", "github:bo", "in-step"]});
        assert_eq!(late["authorized_keys"], keys);
        for step in [early, late] {
            assert!(step["if"].as_str().unwrap().contains("live_mode"), "{step}");
        }

        sandbox.write("/etc/kairos/agent.yaml", "fast: true");
        let command = early["commands"][0]
            .as_str()
            .unwrap()
            .replace("/etc", "./etc");
        super::images::shell(&sandbox, &format!("{command}\n{command}"));
        let settings: Value =
            serde_saphyr::from_str(&sandbox.read("/etc/kairos/agent.yaml")).unwrap();
        assert_eq!(settings, json!({"fast": true, "webui": {"disable": true}}));
    }
}

#[test]
fn netboot_files_come_from_iso_without_config() {
    let spec = "{imageName: a, iso: true, netboot: true, cloudConfigRef: {name: c}}";
    let step = StepName::BuildNetboot;
    assert_ne!(flag(spec, step, "--output").unwrap(), paths::ISO);
    for name in ["--cloud-config", "--overlay-rootfs"] {
        assert_eq!(flag(spec, step, name), None);
    }
    assert_eq!(
        flag("{imageName: a, netboot: true}", step, "--output"),
        None
    );
}

#[test]
fn instructions_from_secret_stay_out_of_history_and_status() {
    let failure = r#"echo 'Error: building at STEP "RUN login horse": exit status 1'; false"#;
    for (dockerfile, is_secret) in [
        ("ref: {name: d}", true),
        ("inline: FROM a, templateValuesFrom: {name: v}", true),
        ("inline: FROM a, templateValues: {A: b}", false),
    ] {
        let spec = format!("{{image: {{ociSpec: {{{dockerfile}}}}}, artifacts: {{iso: true}}}}");
        let files = [
            ("/kairos/dockerfile/Dockerfile", "FROM a"),
            ("/kairos/values/A", ""),
        ];
        let sandbox = Sandbox::new(&files).prepared(&spec);
        for step in [StepName::BuildImage, StepName::ConvertImage] {
            let omits_history = flag(&spec, step, "--omit-history").is_some();
            let error = run_step(&sandbox, step, failure);
            assert!(error.contains("RUN"), "{error}");
            assert_eq!(
                (omits_history, !error.contains("horse")),
                (is_secret, is_secret)
            );
        }
    }
}

/// A forgotten backslash turns the arguments of a command into an instruction.
#[test]
fn malformed_instruction_from_secret_is_not_quoted() {
    // As buildah 1.43 prints them, without some fields.
    let unknown = r#"level=error msg="&imagebuilder.Step{Original:\"--login horse\"}"
Error: building at STEP "--LOGIN ": Build error: Unknown instruction: Step{Original:"--login horse"}"#;
    let syntax = r#"Error: parsing main Dockerfile: D: Syntax error - can't find = in "horse"."#;
    for (output, expected) in [(unknown, "unknown instruction"), (syntax, "is malformed")] {
        let files = [
            ("/kairos/dockerfile/Dockerfile", "FROM a"),
            ("/output", output),
        ];
        let sandbox = Sandbox::new(&files).prepared("image: {ociSpec: {ref: {name: d}}}");
        let error = run_step(&sandbox, StepName::BuildImage, "cat output; false");
        assert!(
            error.ends_with(expected) && !error.contains("horse"),
            "{error}"
        );
    }
}

#[test]
fn default_disk_fits_its_first_boot() {
    let table = crate::worker::inspect::disk::tests::table(&[("recovery", 100 * 2048)]);
    for (size, expected) in [("", 2 << 30), (", diskSize: 1Gi", 17 << 10)] {
        let sandbox = Sandbox::new(&[]);
        sandbox.write("/build/scratch/disk/kairos-x.raw", &table);
        let plan = plan(&format!(
            "{{image: {{ref: a}}, artifacts: {{qcow2: true{size}}}}}"
        ));
        sandbox.write(paths::PACKED_ARCHIVE, "image");
        collect(&sandbox.layout, &plan).unwrap();
        let image = std::fs::read(sandbox.layout.path("/artifacts/my.qcow2")).unwrap();
        assert_eq!(image[24..32], u64::to_be_bytes(expected));
    }
}

#[test]
fn only_files_without_secrets_are_marked_public() {
    let all = "my-initrd my-kernel my.iso my.iso.sha256 my.raw my.squashfs my.tar";
    let netboot_and_image = "my-initrd my-kernel my.squashfs my.tar";
    let variable = "buildEnv: [{name: A, valueFrom: {secretKeyRef: {name: s, key: k}}}]";
    // Each build finds the marks of the one before.
    let sandbox = Sandbox::new(&[]);
    for (image, files, expected) in [
        ("ref: a, imageCredentialsSecretRef: {name: s}", "", all),
        ("ref: a", "cloudConfigRef: {name: c}", netboot_and_image),
        (
            "ref: a",
            "overlayISOVolume: v",
            "my-initrd my-kernel my.raw my.squashfs my.tar",
        ),
        ("ref: a", "overlayRootfsVolume: v", ""),
        ("ociSpec: {inline: FROM a, templateValues: {A: b}}", "", all),
        ("ociSpec: {ref: {name: d}}", "", ""),
        (
            "ociSpec: {inline: FROM a, templateValuesFrom: {name: v}}",
            "",
            "",
        ),
        (
            "ociSpec: {inline: FROM a, secrets: [{id: a, name: s}]}",
            "",
            "",
        ),
        ("ociSpec: {inline: FROM a, buildContextVolume: v}", "", ""),
        (&format!("ociSpec: {{inline: FROM a}}, {variable}"), "", ""),
    ] {
        let formats = "iso: true, netboot: true, cloudImage: true";
        let plan = plan(&format!(
            "{{image: {{{image}}}, artifacts: {{{formats}, {files}}}}}"
        ));
        for file in plan.output_files() {
            sandbox.write(&file.output.from[0].replace('*', "x"), "content");
        }
        collect(&sandbox.layout, &plan).unwrap();
        let finished = sandbox.finished();
        let public: Vec<&str> = finished
            .split(' ')
            .filter_map(|name| name.strip_suffix(".public"))
            .collect();
        assert_eq!(public.join(" "), expected, "{image}, {files}");
    }
}
