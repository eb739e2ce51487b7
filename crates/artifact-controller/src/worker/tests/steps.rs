//! Tests whole steps with the options that the controller gives them, and a script as their tool.

use super::*;
use crate::plan::run_option::RunOption;
use crate::plan::steps::steps;

/// Runs a step of the prepared plan. Returns its error or its termination message.
pub(super) fn run_step(sandbox: &Sandbox, name: StepName, script: &str) -> String {
    let top = sandbox.directory.path().display();
    let options: Vec<String> = steps(&sandbox.layout.plan().unwrap())
        .into_iter()
        .find(|step| step.name == name)
        .unwrap()
        .options
        .into_iter()
        // It needs buildah.
        .filter(|option| *option != RunOption::RecordOrigin)
        .flat_map(RunOption::into_args)
        .map(|option| option.replace("/build/", &format!("{top}/build/")))
        .collect();
    let script = format!("cd {top}; {script}");
    let args: Vec<&str> = ["run"]
        .into_iter()
        .chain(options.iter().map(String::as_str))
        .chain(["--", "sh", "-ec", &script])
        .collect();
    sandbox.run_logged(&args).0
}

/// As buildah 1.43 prints them.
const MISSING: &str = r#"time="2026-12-29T05:16:34Z" level=warning msg="missing \"NAME\" build argument. Try adding \"--build-arg NAME=<VALUE>\" to the command line""#;
const UNUSED: &str = "[Warning] one or more build args were not consumed: [VERSOIN X]";

#[test]
fn missing_and_unused_build_args_warn() {
    let [version, k3s] = ["VERSION", "K3S"].map(|name| MISSING.replace("NAME", name));
    let output = format!("{version}\n{k3s}\n{k3s}\n{UNUSED}\nlast line\n");
    let files = "artifacts: {iso: true}";
    let sandbox = Sandbox::new(&[("/output", &output)]).prepared(&format!(
        "{{image: {{ociSpec: {{inline: FROM a}}}}, {files}}}"
    ));
    for (script, end) in [("cat output", ".\n"), ("cat output; false", "\nlast line")] {
        let message = run_step(&sandbox, StepName::BuildImage, script);
        assert_eq!(report::parse_warnings(&message).count(), 2, "{message}");
        assert!(message.contains("no value: K3S, VERSION."), "{message}");
        assert!(message.contains("buildArgs: VERSOIN, X."), "{message}");
        assert!(message.ends_with(end), "{message}");
    }

    // The conversion declares VERSION.
    let image = "{buildOptions: {version: v1, baseImage: a}, ociSpec: {inline: ARG K3S}}";
    let sandbox = sandbox.prepared(&format!("{{image: {image}, {files}}}"));
    let message = run_step(&sandbox, StepName::ConvertImage, "cat output");
    assert!(message.contains("no value: K3S."), "{message}");
}

/// The API server rejects a spec that has fields of both forms.
#[test]
fn legacy_spec_warnings_name_legacy_fields() {
    let spec = "{baseImageDockerfile: {name: d}, iso: true}";
    let sandbox = Sandbox::new(&[
        ("/kairos/dockerfile/Dockerfile", "FROM a{{ .Tag }}"),
        ("/output", MISSING),
    ])
    .prepared(spec);
    let message = prepare(&sandbox.layout, &plan(spec)).unwrap();
    assert!(
        message.contains("Set them in dockerfileTemplateValues."),
        "{message}"
    );
    let message = run_step(&sandbox, StepName::BuildImage, "cat output");
    assert!(
        message.contains("no value: NAME. Give them default values"),
        "{message}"
    );
}

#[test]
fn registry_without_tls_gets_next_step() {
    let error = "Error: pinging container registry r.io:5000: Get \"https://r.io:5000/v2/\": http: \
        server gave HTTP response to HTTPS client";
    let helm = "the Helm value artifact.allowInsecureRegistries";
    let pushes = "{image: {ociSpec: {inline: FROM a}, push: true,
        buildImage: {registry: 'r.io:5000', repository: os, tag: v1}}}";
    let pull = format!("image.pullInsecureRegistry or {helm}");
    let push = format!("image.pushInsecureRegistry or {helm}");
    for (spec, step, setting) in [
        (pushes, StepName::BuildImage, &*pull),
        (pushes, StepName::PushImage, &*push),
        (
            "{baseImageDockerfile: {name: d}, iso: true}",
            StepName::BuildImage,
            helm,
        ),
    ] {
        let files = [
            ("/kairos/dockerfile/Dockerfile", "FROM a"),
            ("/output", error),
        ];
        let sandbox = Sandbox::new(&files).prepared(spec);
        assert_eq!(
            run_step(&sandbox, step, "cat output; false"),
            format!("{error}. To use a registry without TLS, set {setting}")
        );
    }
}

#[test]
fn build_arg_named_like_option_warns() {
    let plan = plan(
        "image: {buildOptions: {version: v1, baseImage: a},
            ociSpec: {inline: RUN true, buildArgs: {KUBERNETES_DISTRO: k3s, SITE: a}}}",
    );
    let message = prepare(&Sandbox::new(&[]).layout, &plan).unwrap();
    assert!(
        message.contains("buildArgs: KUBERNETES_DISTRO."),
        "{message}"
    );
}

#[test]
fn other_build_arg_prevents_reuse() {
    let hashes = ["", "A: ''", "A: b"].map(|arguments| {
        let spec = format!("image: {{ociSpec: {{inline: FROM a, buildArgs: {{{arguments}}}}}}}");
        Sandbox::new(&[]).prepared(&spec).read(paths::IMAGE_SOURCES)
    });
    assert_eq!(std::collections::BTreeSet::from(hashes).len(), 3);
}

/// Returns the hash of the sources with which a build looks for the previous image, after a script
/// has changed the build context.
fn sources_with_context(script: &str) -> String {
    let spec =
        "{image: {ociSpec: {inline: FROM a, buildContextVolume: c}}, artifacts: {iso: true}}";
    let sandbox = Sandbox::new(&[]).prepared(spec);
    let script = format!(
        "umask 022; mkdir -p kairos/context; cd kairos/context; mkdir etc .git; echo a > etc/motd
         ln -s etc/motd link; echo a > .git/index; echo /.git/ > .dockerignore; {script}"
    );
    super::images::shell(&sandbox, &script);
    assert_eq!(run_step(&sandbox, StepName::BuildImage, "true"), "");
    sandbox.read(paths::IMAGE_SOURCES)
}

#[test]
fn changed_context_prevents_reuse() {
    let changes = [
        "true",
        "echo b > etc/motd",
        "chmod +x etc/motd",
        "mv etc/motd etc/issue",
        "mv etc/motd motd",
        "touch etc/empty",
        "mkdir etc/empty",
        "ln -sf etc/issue link",
        "rm link",
        // A `!` pattern may re-include any ignored file.
        "echo '!.git/index' >> .dockerignore",
        "echo '!.git/index' >> .dockerignore; echo b > .git/index",
        // buildah prefers this file.
        "touch .containerignore",
        "touch .containerignore; echo b > .git/index",
    ];
    let hashes = std::collections::BTreeSet::from(changes.map(sources_with_context));
    assert_eq!(hashes.len(), changes.len());
}

/// An importer rewrites the context for each build, and the kubelet rewrites a ConfigMap volume.
#[test]
fn rewritten_context_permits_reuse() {
    let unchanged = sources_with_context("true");
    for script in [
        "touch -d 2001-01-01 etc etc/motd",
        "echo b > .git/index; touch .git/FETCH_HEAD",
        "mkdir ..2026; mv link etc .dockerignore ..2026; ln -s ..2026 ..data; ln -s ..data/etc etc",
    ] {
        assert_eq!(sources_with_context(script), unchanged, "{script}");
    }
}

#[test]
fn inline_dockerfile_without_values_is_literal() {
    // Kairos renders these on each machine.
    let dockerfile = "RUN echo edge-{{ .MachineID }} {{ trunc 4 .MachineID }}";
    let spec = format!("image: {{ociSpec: {{inline: '{dockerfile}'}}}}");
    let sandbox = Sandbox::new(&[]).prepared(&spec);
    assert_eq!(sandbox.read(paths::DOCKERFILE), dockerfile);
    let escaped = plan(r#"image: {ociSpec: {inline: 'RUN echo {{ "{{" }} .MachineID }}'}}"#);
    let message = prepare(&sandbox.layout, &escaped).unwrap();
    assert!(message.contains("Write plain braces"), "{message}");
}

#[test]
fn missing_template_value_warns_only_if_printed() {
    let plan = plan("image: {ociSpec: {ref: {name: d}, templateValues: {Set: a, Empty: ''}}}");
    for (template, warns) in [
        ("{{ .Absent }}", true),
        ("{{ with .Set }}{{ $.Absent }}{{ end }}", true),
        ("{{ index . \"Absent\" }}", true),
        ("{{ printf \"%s:%s\" .Set (urlquery .Absent) }}", true),
        ("{{ $x := .Absent }}{{ $x }}", true),
        ("{{ .Set }}{{ .Empty }}", false),
        ("{{ or .Absent \"default\" }}", false),
        ("{{ if .Absent }}{{ .Absent }}{{ end }}", false),
        (
            "{{ $x := .Absent }}{{ if not $x }}{{ $x = 1 }}{{ end }}{{ $x }}",
            false,
        ),
    ] {
        let sandbox = Sandbox::new(&[("/kairos/dockerfile/Dockerfile", template)]);
        let message = prepare(&sandbox.layout, &plan).unwrap();
        assert_eq!(
            message.contains(": Absent."),
            warns,
            "{template}: {message}"
        );
        assert_eq!(message.is_empty(), !warns, "{template}: {message}");
    }
}

/// Does what AuroraBoot does with the menu, and then calls xorriso in the same way.
const BUILD_ISO: &str = r#"mkdir -p tree/boot/grub2 tools
echo 'menuentry default { linux /boot/kernel; }' > tree/boot/grub2/grub.cfg
cp -R build/scratch/overlay-iso/. tree
ln -s /bin/true tools/xorriso
PATH=$PWD/build/bin:$PWD/tools:$PATH xorriso -outdev my.iso -map "$PWD/tree" / -chmod 0755 --"#;

#[test]
fn grub_config_without_entry_extends_default_menu() {
    for (config, boots) in [
        // From the Go operator's README.
        ("set timeout=5\nset default=0\n", false),
        ("# a; linux /boot/kernel\nset default=linux\n", false),
        ("menuentry \"Leave linux\" {\n  reboot\n}\n", false),
        ("menuentry a {\n\tlinux ($root)/boot/kernel\n}\n", true),
        ("menuentry a { $linux /boot/kernel; }", true),
        ("if true; then configfile /boot/site.cfg; fi", true),
        (
            "linux_gfx_mode=keep\nset gfxpayload=${linux_gfx_mode}",
            false,
        ),
        ("source /boot/site.cfg", true),
    ] {
        for field in [&format!("grubConfig: {config:?}"), "overlayISOVolume: o"] {
            let sandbox = Sandbox::new(&[("/kairos/overlay-iso/boot/grub2/grub.cfg", config)])
                .prepared(&format!(
                    "{{image: {{ref: a}}, artifacts: {{iso: true, {field}}}}}"
                ));
            let message = run_step(&sandbox, StepName::BuildIso, BUILD_ISO);
            assert_eq!(message.contains("of its own"), config.contains("site.cfg"));
            assert_eq!(
                message.is_empty(),
                !config.contains("site.cfg"),
                "{message}"
            );
            let menu = sandbox.read("/tree/boot/grub2/grub.cfg");
            assert!(menu.trim_end().ends_with(config.trim_end()), "{menu}");
            assert_eq!(menu.starts_with("menuentry default"), !boots, "{menu}");
        }
    }
}

#[test]
fn unused_grub_settings_warn() {
    let sandbox = Sandbox::new(&[]).prepared("{imageName: a, iso: true, grubConfig: set a=b}");
    let message = run_step(&sandbox, StepName::BuildIso, "true");
    assert!(message.contains("could not be added"), "{message}");
}

#[test]
fn signing_requires_trusted_boot_image() {
    let signed = "uki: {efi: true, keysVolume: k}";
    for (files, release, expected) in [
        (
            signed,
            "KAIROS_TRUSTED_BOOT=\"false\"",
            "the image was not built for Trusted Boot",
        ),
        (signed, "KAIROS_VERSION=v3.2.1", "SuspiciousInput: "),
        (signed, "KAIROS_TRUSTED_BOOT=\"true\"", ""),
        ("iso: true", "KAIROS_TRUSTED_BOOT=\"false\"", ""),
    ] {
        let sandbox = Sandbox::new(&[
            ("/build/rootfs/etc/kairos-release", release),
            ("/build/rootfs/boot/vmlinuz", ""),
            ("/build/rootfs/boot/initrd", ""),
        ]);
        let plan = plan(&format!("{{image: {{ref: a}}, artifacts: {{{files}}}}}"));
        sandbox.write(paths::PLAN, serde_json::to_vec(&plan).unwrap());
        let message = run_step(&sandbox, StepName::UnpackConverted, "true");
        assert!(message.starts_with(expected), "{release}: {message}");
        assert_eq!(message.is_empty(), expected.is_empty(), "{message}");
    }
}

#[test]
fn unneeded_system_copies_are_removed() {
    let [layers, root] = ["/build/storage/layer", "/build/rootfs/etc/kairos-release"];
    let spec = "{image: {ociSpec: {inline: FROM a}}, artifacts: {iso: true}}";
    for (release, is_converted) in [("KAIROS_VERSION=v1", false), ("", true)] {
        let sandbox = Sandbox::new(&[(layers, ""), (root, release), (paths::BUILT_ARCHIVE, "")])
            .prepared(spec);
        let convert = format!("test -e .{layers}");
        assert_eq!(run_step(&sandbox, StepName::ConvertImage, &convert), "");
        assert!(!sandbox.exists(layers));
        for unconverted in [root, paths::BUILT_ARCHIVE] {
            assert_eq!(sandbox.exists(unconverted), !is_converted, "{unconverted}");
        }
        sandbox.write(root, "");
        let build = format!("test -e .{root}");
        assert_eq!(run_step(&sandbox, StepName::BuildIso, &build), "");
        assert!(!sandbox.exists(root));
    }
}

#[test]
fn bundle_for_cloud_config_fails() {
    let spec = "{image: {ref: a}, artifacts: {iso: true, bundles: [overlay, second]}}";
    for (files, fails) in [
        // The layouts of calico, flux and multus in kairos-io/community-bundles.
        ("run.sh assets/calico.yaml", true),
        ("run.sh flux flux-bootstrap.service flux-bootstrap.sh", true),
        ("run.sh manifests.yaml multus plugins/bridge", true),
        ("usr/bin/tool", false),
        ("assets/logo.png", false),
        ("site/run.sh", false),
        ("run.sh etc/systemd/system/site.service", false),
        ("run.sh system/oem/site.yaml", false),
    ] {
        let sandbox = Sandbox::new(&[("/build/scratch/bundles/0/etc/motd", "")]).prepared(spec);
        for file in files.split(' ') {
            sandbox.write(&format!("{}/{file}", paths::bundle(1)), "");
        }
        let message = run_step(&sandbox, StepName::UnpackBundles, "true");
        let is_error = message.starts_with("these bundles install nothing");
        assert_eq!(
            (is_error, message.is_empty()),
            (fails, !fails),
            "{files}: {message}"
        );
        assert_eq!(message.contains(": second. Move"), fails, "{message}");
    }
}
