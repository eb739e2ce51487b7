//! Tests the steps of the worker in temporary directories.

mod images;
mod steps;

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

use api_types::osartifact::OSArtifact;
use sha2::{Digest as _, Sha256};

use super::collect::collect;
use super::customize::customize;
use super::fs::{create_directory, entries, set_mode};
use super::prepare::prepare;
use super::report::{BuildReport, hex};
use super::root::{Root, is_kairos};
use super::*;
use crate::plan::Plan;
use crate::testing::{artifact, settings};

struct Sandbox {
    directory: tempfile::TempDir,
    layout: Layout,
}

impl Sandbox {
    fn new(files: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::under(directory.path());
        let sandbox = Self { directory, layout };
        for path in [
            "/registry-auth",
            "/artifacts",
            "/build/scratch/disk",
            "/build/rootfs/etc",
        ] {
            create_directory(&sandbox.layout.path(path)).unwrap();
        }
        for (path, text) in files {
            sandbox.write(path, text);
        }
        sandbox
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        write(&self.layout.path(path), content).unwrap();
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.layout.path(path)).unwrap()
    }

    fn exists(&self, path: &str) -> bool {
        self.layout.path(path).symlink_metadata().is_ok()
    }

    /// Returns the names in the volume for finished files, in their order.
    fn finished(&self) -> String {
        let entries = entries(&self.layout.path("/artifacts")).unwrap();
        let mut names: Vec<String> = entries.into_iter().map(|(name, _)| name).collect();
        names.sort();
        names.join(" ")
    }

    /// Runs the worker with these arguments. Returns its error or its termination message.
    fn run(&self, args: &str) -> String {
        self.run_logged(&args.split(' ').collect::<Vec<_>>()).0
    }

    /// Like [`Self::run`], and also returns the log.
    fn run_logged(&self, args: &[&str]) -> (String, String) {
        let mut log = Vec::new();
        let done = match StepArgs::parse_from(["worker"].iter().chain(args)) {
            StepArgs::Run(run) => run.run(&self.layout, &mut log),
            other => run_and_clean_up(&self.layout, other),
        };
        let message = done.unwrap_or_else(|error| error.to_string());
        (message, String::from_utf8(log).unwrap())
    }

    /// Runs the first step for this spec.
    fn prepared(self, spec: &str) -> Self {
        self.write(paths::PLAN, serde_json::to_vec(&plan(spec)).unwrap());
        prepare(&self.layout, &plan(spec)).unwrap();
        self
    }
}

fn plan(spec: &str) -> Plan {
    let artifact: OSArtifact = artifact("my", spec);
    crate::plan::plan(&artifact, &settings()).unwrap()
}

const TEMPLATE: &str = "{baseImageDockerfile: {name: d}, dockerfileTemplateValuesFrom: {name: v},
    dockerfileTemplateValues: {Version: '{{ .Base }} 2'}, iso: true}";

#[test]
fn the_dockerfile_is_rendered_and_values_of_the_spec_win() {
    let sandbox = Sandbox::new(&[
        (
            "/kairos/dockerfile/Dockerfile",
            "FROM {{ .Base }}\nRUN echo {{ .Version }}\n",
        ),
        ("/kairos/values/Base", "opensuse/leap:15.6"),
        ("/kairos/values/Version", "1.0.0"),
    ]);
    assert_eq!(prepare(&sandbox.layout, &plan(TEMPLATE)).unwrap(), "");
    assert_eq!(
        sandbox.read("/build/dockerfiles/Dockerfile"),
        "FROM opensuse/leap:15.6\nRUN echo {{ .Base }} 2\n",
        "values are never parsed again"
    );
    let sources = sandbox.read("/build/image-sources");
    sandbox.write("/kairos/values/Base", "opensuse/leap:16.0");
    prepare(&sandbox.layout, &plan(TEMPLATE)).unwrap();
    assert_ne!(sandbox.read("/build/image-sources"), sources);
}

#[test]
fn an_empty_from_is_named_as_the_cause() {
    for (dockerfile, is_empty) in [
        ("FROM {{ .Misspelled }}\nRUN true", true),
        ("# base\nfrom --platform=linux/arm64", true),
        ("FROM \\\n  {{ .Base }}", false),
        ("FROM a\nRUN sqlite3 <<EOF\nSELECT 1\nFROM\nt\nEOF", false),
    ] {
        let sandbox = Sandbox::new(&[
            ("/kairos/dockerfile/Dockerfile", dockerfile),
            ("/kairos/values/Base", "debian:13"),
        ]);
        let error = prepare(&sandbox.layout, &plan(TEMPLATE)).err();
        let error = error.map(|error| error.to_string()).unwrap_or_default();
        let is_named = error.starts_with("the first FROM of the Dockerfile names no image");
        assert_eq!(is_named, is_empty, "{dockerfile}: {error}");
    }
}

#[test]
fn a_template_error_names_secret_and_line_and_hides_secret_values() {
    let sandbox = Sandbox::new(&[
        ("/kairos/dockerfile/Dockerfile", "FROM a\n{{ printf . }}"),
        ("/kairos/values/Password", "correct horse"),
    ]);
    let error = prepare(&sandbox.layout, &plan(TEMPLATE))
        .unwrap_err()
        .to_string();
    assert!(
        error.starts_with("failed to render the Dockerfile of the Secret \"d\": template: 2: "),
        "{error}"
    );
    assert!(
        error.contains("[the value of Password]") && !error.contains("horse"),
        "{error}"
    );
}

#[test]
fn instructions_without_from_go_between_the_base_image_and_its_conversion() {
    let spec = "{image: {buildOptions: {version: v1, baseImage: a}, ociSpec: {ref: {name: d}}}}";
    let path = "/kairos/dockerfile/Dockerfile";
    let sandbox = Sandbox::new(&[(path, "RUN echo \\\n  from b")]);
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    let text = sandbox.read("/build/dockerfiles/Dockerfile.convert");
    assert!(text.contains("RUN echo \\\n  from b\nUSER 0\n"), "{text}");
    sandbox.write(path, "RUN python3 <<-'EOF'\nfrom os import path\n\tEOF\n");
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    sandbox.write(path, "RUN <<EOF cat\nEOF\nFROM debian");
    prepare(&sandbox.layout, &plan(spec)).unwrap_err();
    sandbox.write(path, "RUN true\n from debian");
    let error = prepare(&sandbox.layout, &plan(spec))
        .unwrap_err()
        .to_string();
    assert!(error.contains("Remove one of the two"), "{error}");
}

#[test]
fn suspicious_input_becomes_a_warning() {
    let spec =
        "{imageName: a, iso: true, cloudConfigRef: {name: c}, imagePullSecrets: [{name: s}]}";
    let config = "/kairos/cloud-config/cloud-config.yaml";
    for (text, expected) in [
        ("users: []", "Kairos ignores its users"),
        ("#cloud-config\na: '[[[ .X ]]]'", "contains \"[[[\""),
        (
            "## template: jinja\n#cloud-config \nusers: []",
            "The pull Secret \"s\" is missing",
        ),
    ] {
        let warnings = prepare(&Sandbox::new(&[(config, text)]).layout, &plan(spec)).unwrap();
        assert!(warnings.contains(expected), "{warnings}");
        assert_eq!(
            warnings.matches("The cloud config").count(),
            usize::from(!text.starts_with("##"))
        );
    }
    let error = prepare(&Sandbox::new(&[(config, " \n")]).layout, &plan(spec)).unwrap_err();
    assert!(error.to_string().contains("is empty"), "{error}");
}

#[test]
fn the_iso_gets_the_overlay_and_the_grub_config_of_the_spec() {
    let sandbox = Sandbox::new(&[
        ("/kairos/overlay-iso/..2026/README", "hello"),
        ("/kairos/overlay-iso/boot/grub2/grub.cfg", "other"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-iso");
    symlink("..2026", volume.join("..data")).unwrap();
    symlink("..data/README", volume.join("README")).unwrap();
    let spec = "{imageName: a, iso: true, netboot: true, netbootURL: 'http://a/b/',
        grubConfig: source x, volumeBindings: {overlayISO: o}}";
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    overlay::iso(&sandbox.layout, &plan(spec)).unwrap();
    assert_eq!(
        sandbox.read("/build/scratch/overlay-iso/boot/grub2/grub.cfg"),
        "source x"
    );
    let readme = sandbox.layout.path("/build/scratch/overlay-iso/README");
    assert!(readme.symlink_metadata().unwrap().is_file());
    assert!(!sandbox.exists("/build/scratch/overlay-iso/..data"));
    assert!(
        sandbox
            .read("/build/net.ipxe")
            .contains("http://a/b/my-kernel")
    );
}

#[test]
fn symlinks_of_the_iso_overlay_are_resolved_within_its_volume() {
    let plan = plan("{imageName: a, iso: true, volumeBindings: {overlayISO: o}}");
    for target in ["../keys", "../keys/db.key", "{}", "{}/db.key", "link"] {
        let sandbox = Sandbox::new(&[
            ("/kairos/keys/db.key", "secret"),
            ("/kairos/overlay-iso/..2026/boot/run.sh", "hello"),
        ]);
        let volume = sandbox.layout.path("/kairos/overlay-iso");
        set_mode(&volume.join("..2026/boot/run.sh"), 0o755).unwrap();
        symlink("..2026", volume.join("..data")).unwrap();
        symlink("..data/boot", volume.join("boot")).unwrap();
        overlay::iso(&sandbox.layout, &plan).unwrap();
        let copy = "/build/scratch/overlay-iso/boot/run.sh";
        assert_eq!(sandbox.read(copy), "hello");
        let mode = sandbox.layout.path(copy).metadata().unwrap().mode();
        assert_eq!(mode & 0o777, 0o755);

        let keys = sandbox.layout.path("/kairos/keys").display().to_string();
        symlink(target.replace("{}", &keys), volume.join("link")).unwrap();
        let error = overlay::iso(&sandbox.layout, &plan).unwrap_err();
        let expected = "failed to copy the ISO overlay's ./link: ";
        assert!(error.to_string().starts_with(expected), "{error}");
        assert!(!sandbox.exists("/build/scratch/overlay-iso/link"));
    }
}

#[test]
fn a_forged_data_symlink_does_not_lead_out_of_a_volume() {
    let sandbox = Sandbox::new(&[("/volume/file", "")]);
    let volume = sandbox.layout.path("/volume");
    symlink("../registry-auth", volume.join("..data")).unwrap();
    assert_eq!(fs::volume_content(&volume), volume);
}

#[test]
fn keys_that_are_missing_are_named_and_the_signed_iso_gets_the_cloud_config() {
    let spec = "{image: {ref: a}, artifacts: {uki: {iso: true, keysVolume: k},
        cloudConfigRef: {name: c}}}";
    let sandbox = Sandbox::new(&[("/kairos/cloud-config/cloud-config.yaml", "#cloud-config")]);
    for name in ["PK.auth", "KEK.auth", "db.auth", "db.key", "db.pem"] {
        sandbox.write(&format!("/kairos/keys/{name}"), "");
    }
    let error = prepare(&sandbox.layout, &plan(spec))
        .unwrap_err()
        .to_string();
    assert!(error.contains("has no tpm2-pcr-private.pem"), "{error}");
    sandbox.write("/kairos/keys/tpm2-pcr-private.pem", "");
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    overlay::signed_iso(&sandbox.layout, &plan(spec)).unwrap();
    assert_eq!(
        sandbox.read("/build/scratch/overlay-uki/config.yaml"),
        "#cloud-config"
    );
}

#[test]
fn files_are_moved_and_hashed_and_those_of_the_previous_build_are_removed() {
    let sandbox = Sandbox::new(&[
        ("/build/scratch/iso/installer.iso", "abc"),
        ("/artifacts/my.iso", "old"),
        ("/artifacts/previous.iso", "old"),
        ("/artifacts/previous.iso.sha256", "old"),
        ("/artifacts/my-uki/old", "old"),
        ("/artifacts/other.txt", "mine"),
    ]);
    let mut disk = vec![0; 32 << 20];
    disk[5 << 20] = 1;
    sandbox.write("/build/scratch/disk/kairos-x.raw", &disk);
    let mut plan = plan("{imageName: a, iso: true, cloudImage: true}");
    plan.previous_files = ["my.iso", "previous.iso", "my-uki", "gone.raw"]
        .map(str::to_owned)
        .into();
    let report = BuildReport::parse(&collect(&sandbox.layout, &plan).unwrap()).unwrap();
    assert_eq!(sandbox.finished(), "my.iso my.iso.sha256 my.raw other.txt");
    let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(
        (report.files[0].0, report.files[0].sha256()),
        (3, sum.to_owned())
    );
    let written = sandbox.read("/artifacts/my.iso.sha256");
    assert_eq!(
        written,
        format!("{sum}  my.iso\n"),
        "as sha256sum --check wants it"
    );
    assert_eq!(report.files[1].sha256(), hex(&Sha256::digest(&disk)));
    let copy = sandbox.layout.path("/artifacts/my.raw");
    let taken = copy.metadata().unwrap().blocks() * 512;
    assert!(taken <= 2 << 20, "empty parts take no space: {taken} bytes");
    assert!(std::fs::read(copy).unwrap() == disk, "the same content");
}

#[test]
fn a_missing_empty_or_ambiguous_output_is_an_error_and_touches_nothing() {
    let plan = plan("{imageName: a, iso: true, cloudImage: true}");
    let iso = "/build/scratch/iso/installer.iso";
    let disk = "/build/scratch/disk/kairos-x.raw";
    for (files, expected) in [
        (&[(disk, "raw")][..], "my.iso was not built"),
        (&[(iso, ""), (disk, "raw")], "my.iso is empty"),
        (&[(iso, "abc")], "my.raw was not built"),
        (
            &[
                (iso, "abc"),
                (disk, "a"),
                ("/build/scratch/disk/kairos-y.raw", "b"),
            ],
            "2 files could be my.raw",
        ),
    ] {
        let sandbox = Sandbox::new(files);
        sandbox.write("/artifacts/my.iso", "old");
        let error = collect(&sandbox.layout, &plan).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
        assert_eq!(
            (sandbox.finished(), sandbox.read("/artifacts/my.iso")),
            ("my.iso".into(), "old".into())
        );
    }
}

#[test]
fn a_directory_as_output_has_the_checksum_of_its_list_of_files() {
    let sandbox = Sandbox::new(&[
        ("/build/scratch/signed/trusted-boot/EFI/BOOT/a.efi", "a"),
        ("/build/scratch/signed/trusted-boot/loader/b.conf", "bc"),
        ("/build/scratch/signed/trusted-boot/EFI-x", "d"),
        ("/artifacts/my-uki/old", "old"),
        ("/build/scratch/images/packed.tar", "image"),
    ]);
    let plan = plan("{image: {ref: a}, artifacts: {uki: {efi: true, keysVolume: k}}}");
    let report = BuildReport::parse(&collect(&sandbox.layout, &plan).unwrap()).unwrap();
    assert_eq!(report.files[1].0, 4);
    // find * -type f | LC_ALL=C sort | xargs sha256sum | sha256sum
    let sum = "3c731a0a9a375e7385695a8fc784eec2dd324b31df1aece94cb504e2b2411746";
    assert_eq!(report.files[1].sha256(), sum);
    assert!(!sandbox.exists("/artifacts/my-uki/old"));
    assert_eq!(sandbox.read("/artifacts/my-uki/EFI/BOOT/a.efi"), "a");
}

#[test]
fn the_report_of_the_largest_build_fits_into_its_share_of_the_termination_messages() {
    let entry = report::FileDigest::new(64 << 40, &[0xab; 32]);

    let report = BuildReport {
        files: vec![entry; 13],
        min_disk: Some(99_999),
    };
    let message = report.message();
    // Kubernetes has 12 KiB for all containers: 14 steps.
    assert!(message.len() <= 12 * 1024 / 14, "{}", message.len());
    assert_eq!(BuildReport::parse(&message), Some(report));
    assert_eq!(BuildReport::parse(&message[..800]), None);
}

#[test]
fn release_fields_set_their_keys_over_the_overlay() {
    let sandbox = Sandbox::new(&[
        ("/build/rootfs/etc/os-release", "ID=x\nIMAGE_ID=old\nNAME=y"),
        (
            "/build/rootfs/etc/kairos-release",
            "# KAIROS_NAME=x\nKAIROS_ARCH=amd64\nKAIROS_VERSION=v1\n",
        ),
        ("/build/rootfs/usr/lib/old", "old"),
        (
            "/kairos/overlay-rootfs/etc/kairos-release",
            "KAIROS_ARCH=amd64\nKAIROS_VERSION=v2\n",
        ),
        ("/kairos/overlay-rootfs/lib/a.so", "a"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-rootfs");
    symlink("a.so", volume.join("lib/b.so")).unwrap();
    std::fs::set_permissions(volume.join("lib/a.so"), Permissions::from_mode(0o4750)).unwrap();
    symlink("usr/lib", sandbox.layout.path("/build/rootfs/lib")).unwrap();
    let release = "kairosRelease: \"KAIROS_NAME=mine\\nKAIROS_VERSION=v3\\n\"";
    let plan = plan(&format!(
        "{{imageName: a, osRelease: leap-15.6, {release}, volumeBindings: {{overlayRootfs: o}}}}"
    ));
    customize(&sandbox.layout, &plan).unwrap();
    let read = |name: &str| sandbox.read(&format!("/build/rootfs/{name}"));
    assert_eq!(
        read("etc/os-release"),
        "ID=x\nNAME=y\nIMAGE_ID=\"leap-15.6\"\n"
    );
    assert_eq!(
        read("etc/kairos-release"),
        "KAIROS_ARCH=amd64\nKAIROS_NAME=mine\nKAIROS_VERSION=v3\n"
    );
    assert!(
        sandbox.layout.path("/build/rootfs/lib").is_symlink(),
        "a link to a directory stays"
    );
    let library = sandbox.layout.path("/build/rootfs/usr/lib/a.so");
    assert_eq!(library.metadata().unwrap().mode() & 0o7777, 0o4750);
    assert!(
        sandbox
            .layout
            .path("/build/rootfs/usr/lib/b.so")
            .is_symlink()
    );
    assert_eq!(read("usr/lib/old"), "old");
}

#[test]
fn the_architecture_is_that_of_the_binaries_whatever_the_release_file_says() {
    let program = |machine: u8| [b"\x7fELF".as_slice(), &[0; 14], &[machine, 0]].concat();
    for (machine, arch, advice) in [
        (62, "amd64", ""),
        (183, "arm64", ""),
        (62, "arm64", "or set arch to amd64"),
        (0, "arm64", ""),
    ] {
        let sandbox = Sandbox::new(&[("/build/rootfs/etc/kairos-release", "KAIROS_ARCH=arm64")]);
        sandbox.write("/build/rootfs/usr/bin/busybox", program(machine));
        symlink("usr/bin", sandbox.layout.path("/build/rootfs/bin")).unwrap();
        symlink(
            "/bin/busybox",
            sandbox.layout.path("/build/rootfs/usr/bin/sh"),
        )
        .unwrap();
        let message = sandbox.run(&format!("check-architecture --arch {arch}"));
        assert!(
            message.ends_with(advice) && message.is_empty() == advice.is_empty(),
            "{message}"
        );
    }
}

#[test]
fn commands_run_only_if_the_conditions_are_met() {
    let sandbox = Sandbox::new(&[("/old/file", "old")]).prepared("imageName: a");
    let old = sandbox.layout.path("/old");
    let new = sandbox.layout.path("/new");
    let old = old.display();
    let new = new.display();
    assert_eq!(sandbox.run(&format!("run --if-exists {new} -- false")), "");
    let secret = sandbox.layout.path("/secret");
    sandbox.write("/secret", "password: correct-horse");
    let hide = format!("--hide {}", secret.display());
    assert_eq!(
        sandbox.run(&format!(
            "run --clear {old} {hide} -- touch {new} --then cat {new}"
        )),
        ""
    );
    assert!(sandbox.exists("/new") && !sandbox.exists("/old/file"));
    assert_eq!(
        sandbox.run(&format!("run {hide} -- false --then true")),
        "false failed with exit status: 1"
    );
    sandbox.write("/build/rootfs/etc/kairos-release", "KAIROS_NAME=x\n");
    assert_eq!(sandbox.run("run --unless-kairos -- false"), "");
}

#[test]
fn links_of_an_image_are_followed_below_its_own_root() {
    let sandbox = Sandbox::new(&[("/outside", "outside"), ("/build/rootfs/usr/lib/x", "")]);
    let path = sandbox.layout.path("/build/rootfs");
    symlink(
        sandbox.layout.path("/outside"),
        path.join("etc/kairos-release"),
    )
    .unwrap();
    symlink("/usr/lib/os-release", path.join("etc/os-release")).unwrap();
    let root = Root::open(&path).unwrap();
    assert!(root.write("etc/kairos-release", "x").is_err());
    assert_eq!(sandbox.read("/outside"), "outside");
    assert!(!is_kairos(&path).unwrap());
    root.write("etc/os-release", "KAIROS_VERSION=v1\n").unwrap();
    assert!(path.join("usr/lib/os-release").is_file());
    assert!(is_kairos(&path).unwrap());
    drop(sandbox.directory);
}

#[test]
fn an_overlay_cannot_follow_a_symlink_of_the_image_out_of_the_root_file_system() {
    let sandbox = Sandbox::new(&[
        ("/outside/kept", ""),
        ("/kairos/overlay-rootfs/var/run/absolute", "a"),
        ("/kairos/overlay-rootfs/up/relative", "b"),
        ("/kairos/overlay-rootfs/etc/motd", "c"),
    ]);
    let root = sandbox.layout.path("/build/rootfs");
    let outside = sandbox.layout.path("/outside");
    // The image has a directory of the same name, as it has /run for /var/run -> /run.
    let inside = root.join(outside.strip_prefix("/").unwrap());
    create_directory(&inside).unwrap();
    create_directory(&root.join("var")).unwrap();
    symlink(&outside, root.join("var/run")).unwrap();
    symlink("../..", root.join("up")).unwrap();
    symlink(outside.join("kept"), root.join("etc/motd")).unwrap();

    let plan = plan("{imageName: a, volumeBindings: {overlayRootfs: o}}");
    customize(&sandbox.layout, &plan).unwrap();

    assert!(!sandbox.exists("/outside/absolute") && !sandbox.exists("/relative"));
    assert_eq!(sandbox.read("/outside/kept"), "");
    assert!(inside.join("absolute").is_file());
    assert_eq!(sandbox.read("/build/rootfs/relative"), "b");
    assert_eq!(sandbox.read("/build/rootfs/etc/motd"), "c");
}

#[test]
fn an_overlay_keeps_modes_and_times_and_leaves_existing_directories_unchanged() {
    let sandbox = Sandbox::new(&[
        ("/kairos/overlay-rootfs/..2026/etc/new/file", "a"),
        ("/kairos/overlay-rootfs/..2026/lost+found/file", "b"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-rootfs");
    symlink("..2026", volume.join("..data")).unwrap();
    set_mode(&volume.join("..data/etc"), 0o777).unwrap();
    set_mode(&volume.join("..data/etc/new"), 0o750).unwrap();
    let file = std::fs::File::open(volume.join("..data/etc/new/file")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    set_mode(&sandbox.layout.path("/build/rootfs/etc"), 0o755).unwrap();

    let plan = plan("{imageName: a, volumeBindings: {overlayRootfs: o}}");
    customize(&sandbox.layout, &plan).unwrap();

    let metadata = |path: &str| sandbox.layout.path(path).metadata().unwrap();
    assert_eq!(metadata("/build/rootfs/etc").mode() & 0o7777, 0o755);
    assert_eq!(metadata("/build/rootfs/etc/new").mode() & 0o7777, 0o750);
    assert_eq!(metadata("/build/rootfs/etc/new/file").mtime(), 0);
    assert!(!sandbox.exists("/build/rootfs/lost+found") && !sandbox.exists("/build/rootfs/..data"));
}

#[test]
fn values_from_a_secret_are_redacted_on_both_streams_of_every_command() {
    let dockerfile = "RUN login {{ .Password }} https://u:{{ urlquery .Token }}@host\n";
    let sandbox = Sandbox::new(&[
        ("/kairos/dockerfile/Dockerfile", dockerfile),
        ("/kairos/values/Password", "correct horse"),
        ("/kairos/values/Token", "battery/staple"),
        ("/kairos/values/Unused", "never rendered"),
    ])
    .prepared(TEMPLATE);
    assert!(!sandbox.read(paths::SECRET_VALUES).contains("never"));
    let path = sandbox.layout.path(paths::DOCKERFILE).display().to_string();
    let script = format!("cat {path} >&2; exit 3");
    let commands = ["--", "cat", &path, THEN, "sh", "-c", &script];

    let (error, log) = sandbox.run_logged(&[&["run"], &commands[..]].concat());
    let line = "RUN login [the value of Password] https://u:[the value of Token]@host";
    assert_eq!(log, format!("{line}\n{line}\n"));
    assert_eq!(error, line);

    // A template can transform a value, so that the filter misses it in the instruction.
    let script =
        r#"echo denied: correct horse; echo 'Error: building at STEP "RUN corr": 3'; false"#;
    let (error, _) = sandbox.run_logged(&["run", "--omit-instruction", "--", "sh", "-c", script]);
    assert_eq!(
        error,
        "Error: an instruction failed: 3, after the output: denied: [the value of Password]"
    );
}

#[test]
fn the_cloud_config_and_secret_variables_are_kept_out_of_stderr_too() {
    // cargo sets this variable for tests, as the kubelet does for a container.
    let spec = "{image: {ref: a, buildEnv: [{name: CARGO_PKG_NAME,
        valueFrom: {secretKeyRef: {name: s, key: k}}}]}, artifacts: {iso: true}}";
    let sandbox = Sandbox::new(&[("/config", "passwd: correct-horse\n")]).prepared(spec);
    let path = sandbox.layout.path("/config").display().to_string();
    let script = format!("cat {path} >&2; echo $CARGO_PKG_NAME >&2");
    let args = [
        "run", "--hide", &path, "--", "sh", "-c", &script, THEN, "true",
    ];
    let (_, log) = sandbox.run_logged(&args);
    assert_eq!(log, "[the value of CARGO_PKG_NAME]\n");
}

#[test]
fn a_tool_whose_stdout_is_captured_has_its_stderr_filtered() {
    let mut redactor = redact::Redactor::default();
    redactor.add_value("Token", "abc");
    let mut log = Vec::new();
    let argv = ["sh", "-c", "echo abc123; echo abc >&2"];
    let image_id = process::capture_stdout(&argv, &redactor, &mut log).unwrap();
    assert_eq!(image_id, "abc123\n");
    assert_eq!(log, b"[the value of Token]\n");
}

#[test]
fn the_error_of_a_step_is_the_last_error_of_its_tool_unless_that_was_killed() {
    let sandbox = Sandbox::new(&[]).prepared("imageName: a");
    for (script, expected) in [
        ("echo step 1; echo no such tag >&2; exit 125", "no such tag"),
        (
            "echo step 1; kill -9 $$",
            "sh failed with signal: 9 (SIGKILL)",
        ),
        ("head -c 3000000 /dev/zero; echo; echo full; false", "full"),
    ] {
        let (error, log) = sandbox.run_logged(&["run", "--", "sh", "-c", script]);
        assert_eq!(error, expected);
        assert!(log.len() < 100, "{}", log.len());
    }
}

#[test]
fn a_config_map_as_the_build_context_contains_only_its_files() {
    let sandbox = Sandbox::new(&[("/kairos/context/..2026/motd", "")]).prepared("imageName: a");
    let volume = sandbox.layout.path(paths::CONTEXT_VOLUME);
    symlink("..2026", volume.join("..data")).unwrap();
    symlink("..data/motd", volume.join("motd")).unwrap();
    let (_, log) = sandbox.run_logged(&["run", "--", "ls", "-AF", paths::CONTEXT_VOLUME]);
    assert_eq!(log, "motd\n");
}

#[test]
fn a_step_ends_with_its_tool_even_if_a_daemon_keeps_the_output_open() {
    let sandbox = Sandbox::new(&[("/running", "")]).prepared("imageName: a");
    // The daemon ends when the test removes its directory.
    let running = sandbox.layout.path("/running").display().to_string();
    let script = format!("while test -e {running}; do sleep 1; done & echo started");
    let (error, log) = sandbox.run_logged(&["run", "--", "sh", "-c", &script]);
    assert_eq!((&*error, &*log), ("", "started\n"));
}

/// Returns the warnings or the error about a cloud config for these formats.
fn check_cloud_config(formats: &str, text: &str) -> Result<String, String> {
    let config = format!("#cloud-config\n{text}");
    let sandbox = Sandbox::new(&[("/kairos/cloud-config/cloud-config.yaml", &config)]);
    for name in "PK.auth KEK.auth db.auth db.key db.pem tpm2-pcr-private.pem".split(' ') {
        sandbox.write(&format!("/kairos/keys/{name}"), "");
    }
    let files = format!("{formats}, cloudConfigRef: {{name: c}}");
    let plan = plan(&format!("{{image: {{ref: a}}, artifacts: {{{files}}}}}"));
    prepare(&sandbox.layout, &plan).map_err(|error| error.to_string())
}

#[test]
fn a_cloud_config_that_is_not_yaml_fails_the_first_step_without_being_quoted() {
    let error = check_cloud_config("iso: true", "a: b\npasswd: horse: battery\n").unwrap_err();
    assert!(error.contains("not valid YAML in line 3"), "{error}");
    assert!(!error.contains("horse"), "{error}");
    let error = check_cloud_config("iso: true", "horse: 1\nhorse: 2\n").unwrap_err();
    assert!(error.contains("repeats a key in line 3"), "{error}");
    assert!(!error.contains("horse"), "{error}");
    for text in [
        "",
        "hostname: edge-{{ trunc 4 .MachineID }}",
        "k3s:\n  args: [\n    a,\n  ]\n",
        "args: [\n  a\n]\n",
        "a: &a {1: .inf}\nb:\n  <<: *a\n---\nc: !!binary aGk=\n",
    ] {
        assert_eq!(
            check_cloud_config("iso: true", text),
            Ok(String::new()),
            "{text}"
        );
    }
}

#[test]
fn an_automatic_installation_without_an_admin_user_is_a_warning() {
    let auto = "install: {auto: true}";
    for (text, warns) in [
        (
            format!("{auto}\nusers: [{{name: horse, groups: [wheel]}}]"),
            true,
        ),
        (
            format!("{auto}\nusers: [{{name: a, groups: [admin]}}]"),
            false,
        ),
        (
            format!("{auto}\nstages: {{boot: [{{users: {{a: {{groups: [admin]}}}}}}]}}"),
            false,
        ),
        (format!("{auto}\nconfig_url: http://example.com"), false),
        ("install: {auto: true, nousers: true}".to_owned(), false),
        ("install: {device: auto}".to_owned(), false),
    ] {
        let warnings = check_cloud_config("iso: true", &text).unwrap();
        assert_eq!(warnings.contains("group admin"), warns, "{text}");
        assert!(!warnings.contains("horse"), "{warnings}");
    }
}

#[test]
fn selinux_in_the_cloud_config_of_signed_images_is_a_warning() {
    let text = "install: {selinux: {enabled: true}}";
    let warnings = check_cloud_config("uki: {iso: true, keysVolume: k}", text).unwrap();
    assert!(warnings.contains("install.selinux"), "{warnings}");
    assert_eq!(check_cloud_config("iso: true", text), Ok(String::new()));
}

#[test]
fn the_error_of_a_failed_instruction_has_its_own_output_without_the_usage_text() {
    // As buildah 1.43 prints it, for the failure of kairos#3703.
    let output = "STEP 1/2: RUN true\nearlier\n[2/2] STEP 2/2: RUN /kairos-init\ninstalling k3s\n\
        Error: download failed\nUsage:\n  kairos-init [flags]\n\nFlags:\n  -h, --help\n\
        Use \"kairos-init [command] --help\" for more.\nsubprocess exited with status 1\n\
        Error: building at STEP \"RUN /kairos-init\": exit status 1\n";
    let sandbox = Sandbox::new(&[("/output", output)]).prepared("imageName: a");
    let script = format!("cat {}; false", sandbox.layout.path("/output").display());
    assert_eq!(
        sandbox.run_logged(&["run", "--", "sh", "-c", &script]).0,
        "Error: building at STEP \"RUN /kairos-init\": exit status 1, after the output: \
         installing k3s | Error: download failed"
    );
}

#[test]
fn a_failed_conversion_starts_with_the_errors_of_the_package_manager_without_secrets() {
    // What apt 2.6 prints without a network. The update succeeds.
    let apt = r#"if [ $1 = update ]; then
  echo "Err:1 http://mirror/horse trixie InRelease"
  echo "W: Failed to fetch http://mirror/horse/InRelease  Temporary failure resolving 'mirror'"
  exit
fi
echo "Reading package lists..."
echo "E: Unable to locate package dracut"
echo "E: Unable to locate package grub2"
exit 100"#;
    let files = [
        ("/stand-in-apt-get", apt),
        ("/kairos/build-secrets/token", "horse"),
    ];
    let sandbox = Sandbox::new(&files).prepared("baseImageName: a");
    let root = format!("STAND_IN_ROOT={}", sandbox.layout.path("/").display());
    let options = api_types::osartifact::BuildOptions {
        version: "v3.6.0".into(),
        ..Default::default()
    };
    let call = crate::plan::tools::kairos_init::convert("install", &options);
    let script = include_str!("../../../../e2e/tests/data/stand-in-kairos-init.sh");
    let args: Vec<&str> = ["run", "--", "env", &root, "sh", "-c", script]
        .into_iter()
        .chain(call.iter().map(String::as_str))
        .collect();
    let (error, log) = sandbox.run_logged(&args);
    let cause = "W: Failed to fetch http://mirror/[the value of token]/InRelease  Temporary \
        failure resolving 'mirror' | E: Unable to locate package dracut | ";
    assert!(error.starts_with(cause), "{error}");
    assert!(
        log.contains("package grub2") && !log.contains("horse"),
        "{log}"
    );
}

#[test]
fn one_word_sets_the_version_and_the_release_that_labels_the_node() {
    let path = "/build/rootfs/etc/kairos-release";
    let sandbox = Sandbox::new(&[(path, "KAIROS_RELEASE=v3.6.0\nKAIROS_VERSION=v3.6.0\n")]);
    customize(
        &sandbox.layout,
        &plan("{imageName: a, kairosRelease: v9.0.0}"),
    )
    .unwrap();
    assert_eq!(
        sandbox.read(path),
        "KAIROS_VERSION=\"v9.0.0\"\nKAIROS_RELEASE=\"v9.0.0\"\n"
    );
}

#[test]
fn an_inline_dockerfile_is_a_template_and_its_secrets_are_redacted() {
    let sandbox = Sandbox::new(&[("/kairos/build-secrets/token", "correct horse\n")]).prepared(
        "image: {ociSpec: {inline: 'FROM {{ .Base }}', templateValues: {Base: a},
            secrets: [{id: token, name: s}]}}",
    );
    assert_eq!(sandbox.read(paths::DOCKERFILE), "FROM a");
    let token = sandbox.layout.path("/kairos/build-secrets/token");
    let (_, log) = sandbox.run_logged(&["run", "--", "cat", token.to_str().unwrap()]);
    assert_eq!(log, "[the value of token]\n");
}

#[test]
fn an_image_is_not_reused_with_another_secret_or_variable() {
    let hashes = [
        "ociSpec: {inline: FROM a}",
        "ociSpec: {inline: FROM a, secrets: [{id: token, name: one}]}",
        "ociSpec: {inline: FROM a, secrets: [{id: token, name: other}]}",
        "ociSpec: {inline: FROM a}, buildEnv: [{name: MIRROR, value: m}]",
    ]
    .map(|image| {
        let sandbox = Sandbox::new(&[]).prepared(&format!("image: {{{image}}}"));
        sandbox.read(paths::IMAGE_SOURCES)
    });
    assert_eq!(std::collections::BTreeSet::from(hashes).len(), 4);
}

#[test]
fn instructions_get_no_higher_limits_than_the_worker_has() {
    let sandbox = Sandbox::new(&[]).prepared("baseImageName: a");
    let steps = crate::plan::steps::steps(&plan("baseImageName: a"));
    let build = steps[1].commands[0].iter().map(String::as_str);
    let args: Vec<&str> = ["run", "--", "echo"].into_iter().chain(build).collect();
    let (_, log) = sandbox.run_logged(&args);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
    for (name, row) in [("nofile", "Max open files"), ("nproc", "Max processes")] {
        let row = limits.lines().find_map(|line| line.strip_prefix(row));
        let hard = row.unwrap().split_whitespace().nth(1).unwrap();
        let limit = hard.parse().unwrap_or(u64::MAX).min(1_048_576);
        let flag = format!("--ulimit {name}={limit}:{limit} ");
        assert!(log.contains(&flag), "{log}");
    }
}

#[test]
fn only_the_last_step_and_a_failed_one_remove_the_own_scratch_directory() {
    let own = "/kairos/rootfs-volume/kairos-scratch-uid-1/rootfs/file";
    let other = "/kairos/rootfs-volume/kairos-scratch-uid-2/rootfs/file";
    let push = "push: true, buildImage: {registry: r.io, repository: a, tag: b}";
    for (image, command, is_removed) in [
        ("", "run -- true", false),
        ("", "run -- false", true),
        ("", "collect", true),
        (push, "collect", false),
        (push, "run --finish-with /dev/null -- true", true),
    ] {
        let sandbox = Sandbox::new(&[(own, ""), (other, ""), (paths::BUILT_ARCHIVE, "image")])
            .prepared(&format!("image: {{ociSpec: {{inline: FROM a}}, {image}}}"));
        let step = StepArgs::parse_from(["worker"].into_iter().chain(command.split(' ')));
        let result = run_and_clean_up(&sandbox.layout, step);
        assert_eq!(result.is_err(), command.ends_with("false"), "{result:?}");
        let directory = "/kairos/rootfs-volume/kairos-scratch-uid-1";
        assert_eq!(!sandbox.exists(directory), is_removed, "{command}");
        assert!(sandbox.exists(other));
    }
}
