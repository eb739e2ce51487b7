//! Tests the steps of the worker in temporary directories.

mod cloud_configs;
mod dockerfiles;
mod images;
mod outputs;
mod overlays;
mod redaction;
mod release_files;
mod safe_defaults;
mod steps;
mod tool_runs;

use std::os::unix::fs::symlink;

use api_types::osartifact::OSArtifact;

use super::fs::{create_directory, entries, set_mode};
use super::inspect::system::is_kairos;
use super::output::collect::collect;
use super::prepare::customize::customize;
use super::prepare::prepare;
use super::report::BuildReport;
use super::root::Root;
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

/// Returns the forms in which editors and Windows save a text.
fn saved_forms(text: &str) -> [Vec<u8>; 4] {
    let crlf = text.replace('\n', "\r\n");
    let with_mark = format!("\u{feff}{crlf}");
    let utf16 = with_mark
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    [text.into(), crlf.into(), with_mark.into(), utf16]
}

const TEMPLATE: &str = "{baseImageDockerfile: {name: d}, dockerfileTemplateValuesFrom: {name: v},
    dockerfileTemplateValues: {Version: '{{ .Base }} 2'}, iso: true}";

#[test]
fn signed_iso_needs_keys_and_gets_cloud_config() {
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
fn architecture_comes_from_binaries() {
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
fn image_symlinks_resolve_inside_root() {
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
fn last_or_failed_step_removes_own_scratch_directory() {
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
