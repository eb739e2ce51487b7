//! Tests the image archives that the worker writes, by reading them with GNU tar.

use std::process::Command;

use serde_json::{Value, json};

use super::*;
use crate::worker::output::archive::Writer;

/// Runs a script in the sandbox, and returns its output.
pub(super) fn shell(sandbox: &Sandbox, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(&sandbox.directory);
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Writes [`paths::BUILT_ARCHIVE`] with a layer for each script, which creates its files.
fn build_image(sandbox: &Sandbox, layers: &[&str]) {
    let names: Vec<String> = (0..layers.len())
        .map(|index| format!("{index}.tar"))
        .collect();
    let ids = vec!["sha256:00"; layers.len()];
    let config = json!({"config": {"Env": ["A=b"]}, "rootfs": {"diff_ids": ids}, "history": []});
    sandbox.write("/built/config.json", config.to_string());
    let manifest = json!([{"Config": "config.json", "RepoTags": ["old:1"], "Layers": names}]);
    sandbox.write("/built/manifest.json", manifest.to_string());
    for (name, script) in names.iter().zip(layers) {
        shell(
            sandbox,
            &format!(
                "cd $(mktemp -d -p $PWD); {script}; tar -cf ../built/{name} *
                 tar -xf ../built/{name} -C ../build/rootfs"
            ),
        );
    }
    let pack =
        "mkdir -p build/scratch/images; cd built; tar -cf ../build/scratch/images/built.tar *";
    shell(sandbox, pack);
}

/// Unpacks an archive to `/image`. Returns the manifest and the configuration.
fn unpack(sandbox: &Sandbox, archive: &str) -> (Value, Value) {
    shell(
        sandbox,
        &format!("rm -rf image; mkdir image; tar -xf .{archive} -C image"),
    );
    let json = |name: &str| -> Value {
        serde_json::from_str(&sandbox.read(&format!("/image/{name}"))).unwrap()
    };
    let manifest = json("manifest.json")[0].take();
    let config = json(manifest["Config"].as_str().unwrap());
    (manifest, config)
}

#[test]
fn layer_is_identified_by_checksum() {
    let sandbox = Sandbox::new(&[("/build/rootfs/etc/motd", "hello")]).prepared("imageName: a");
    create_directory(&sandbox.layout.path(paths::IMAGES)).unwrap();
    assert_eq!(sandbox.run("pack --arch arm64 my:latest"), "");
    let (manifest, config) = unpack(&sandbox, paths::PACKED_ARCHIVE);
    assert_eq!(manifest["RepoTags"], json!(["my:latest"]));
    assert_eq!(config["architecture"], "arm64");
    let layer = manifest["Layers"][0].as_str().unwrap();
    let sum = shell(&sandbox, &format!("sha256sum image/{layer}"));
    assert_eq!(
        config["rootfs"]["diff_ids"],
        json!([format!("sha256:{}", &sum[..64])])
    );
    assert_eq!(
        shell(&sandbox, &format!("tar -tf image/{layer}")),
        "./\n./etc/\n./etc/motd\n"
    );
}

#[test]
fn added_layers_can_be_removed_again() {
    let sandbox = Sandbox::new(&[
        ("/build/scratch/bundles/0/lib/bundle.so", "bundle"),
        ("/build/scratch/bundles/0/etc/motd", "bundle"),
        ("/kairos/overlay-rootfs/etc/motd", "overlay"),
        ("/kairos/overlay-rootfs/-C", "overlay"),
        ("/build/scratch/signed/trusted-boot/EFI/a.efi", "signed"),
    ]);
    let spec = "{image: {ociSpec: {inline: FROM a}, push: true,
        buildImage: {registry: r.io, repository: a, tag: b}},
        artifacts: {bundles: [b], overlayRootfsVolume: o, osRelease: new,
            uki: {iso: true, keysVolume: k}}}";
    sandbox.write(paths::PLAN, serde_json::to_vec(&plan(spec)).unwrap());
    let base = "mkdir -p etc usr/lib; ln -s usr/lib lib; touch usr/lib/os-release usr/unchanged
        ln -s ../usr/lib/os-release etc/os-release; chmod 711 usr";
    build_image(&sandbox, &[base]);
    assert_eq!(sandbox.run("customize") + &sandbox.run("pack r.io/a:b"), "");

    let (manifest, config) = unpack(&sandbox, paths::PACKED_ARCHIVE);
    assert_eq!(config["config"]["Env"], json!(["A=b"]));
    assert_eq!(config["history"].as_array().unwrap().len(), 2);
    let layers: Vec<String> = serde_json::from_value(manifest["Layers"].clone()).unwrap();
    assert_eq!(
        shell(&sandbox, &format!("tar -tf image/{} | xargs", layers[1])),
        "-C etc/ etc/motd lib usr/ usr/lib/ usr/lib/bundle.so usr/lib/os-release\n"
    );
    let script = format!(
        "mkdir root; for layer in {}; do tar -xf image/$layer -C root; done
         diff -r --no-dereference root build/rootfs || true; cat root/etc/motd root/trusted-boot/*/*",
        layers.join(" ")
    );
    assert_eq!(
        shell(&sandbox, &script),
        "Only in root: trusted-boot\noverlaysigned"
    );

    let [packed, recovered] =
        [paths::PACKED_ARCHIVE, "/recovered"].map(|path| sandbox.layout.path(path));
    let image = Writer::from_built_image(&packed, &recovered).unwrap();
    image.finish("r.io/a:c").unwrap();
    let expected = json!({"Config": "config.json", "RepoTags": ["r.io/a:c"], "Layers": ["0.tar"]});
    assert_eq!(unpack(&sandbox, "/recovered").0, expected);
    shell(&sandbox, "diff -r -x manifest.json image built");
}

/// Creates the files of an Ubuntu that kairos-init has converted.
const SYSTEM: &str = "mkdir -p etc boot usr/lib/modules/6.1; ln -s usr/lib lib
    echo KAIROS_VERSION=v1 > etc/kairos-release
    touch boot/vmlinuz-6.1 boot/vmlinuz-0-rescue-1 boot/initrd usr/lib/modules/6.1/modules.dep
    ln -s /boot/vmlinuz-6.1 boot/vmlinuz";

/// Returns the warnings about an image with these layers. With `iso: true` in `files`, the check
/// reads the root file system, and otherwise the archive.
fn check_system(files: &str, layers: &[&str]) -> String {
    let spec = format!("{{image: {{ociSpec: {{inline: FROM a}}}}, artifacts: {{{files}}}}}");
    let sandbox = Sandbox::new(&[]).prepared(&spec);
    build_image(&sandbox, layers);
    sandbox.run("run --check-system --if-exists /missing -- false")
}

#[test]
fn two_kernels_warn() {
    let replace = "touch boot/vmlinuz-6.8; ln -s vmlinuz-6.8 boot/vmlinuz";
    for (files, second, warns) in [
        ("iso: true", "touch boot/vmlinuz-6.8", true),
        ("iso: true", "touch boot/initrd-6.1", false),
        ("", "touch boot/vmlinuz-6.8", true),
        ("", &format!("{replace}; touch boot/.wh.vmlinuz-6.1"), false),
        (
            "",
            &format!("{replace}; touch boot/initrd boot/.wh..wh..opq"),
            false,
        ),
    ] {
        let message = check_system(files, &[SYSTEM, &format!("mkdir boot; {second}")]);
        let warning = "SuspiciousInput: The image has 2 kernels in /boot (6.1, 6.8)";
        assert_eq!(message.starts_with(warning), warns, "{second}: {message}");
        assert_eq!(message.is_empty(), !warns, "{message}");
    }
}

/// Each case is a command that changes [`SYSTEM`], and the start of the expected warning.
#[test]
fn system_that_may_not_work_warns() {
    let modules = "The image has the modules of 2 kernels in /lib/modules (6.1, 6.8)";
    for (change, warning) in [
        // `apt-get remove` leaves the directory of the modules, which kairos-init then chooses.
        (
            "mkdir usr/lib/modules/6.8; rm boot/vmlinuz",
            "The image has no /boot/vmlinuz, so it cannot boot. It has the modules of 2 kernels",
        ),
        ("mkdir usr/lib/modules/6.8", modules),
        ("rm lib; mkdir -p lib/modules/6.1 lib/modules/6.8", modules),
        ("rm boot/vmlinuz-6.1", "The image has no /boot/vmlinuz"),
        (
            "ln -sf vmlinuz boot/vmlinuz",
            "The image has no /boot/vmlinuz",
        ),
        ("rm boot/initrd", "The image has no /boot/initrd"),
        (
            "mkdir -p usr/local/bin; touch usr/local/bin/helm",
            "The image has programs in /usr/local/bin (helm), which",
        ),
    ] {
        for files in ["iso: true", ""] {
            let message = check_system(files, &[&format!("{SYSTEM}; {change}")]);
            let expected = format!("SuspiciousInput: {warning}");
            assert!(message.starts_with(&expected), "{change}: {message}");
        }
    }
}

#[test]
fn usual_systems_get_no_warning() {
    for (name, change) in [
        ("Ubuntu", "true"),
        (
            "Ubuntu 22.04",
            "mkdir -p usr/local/bin usr/local/sbin; touch usr/local/sbin/unminimize",
        ),
        (
            "Hadron",
            "mkdir -p usr/local/lib; ln -s /lib/firmware usr/local/lib/firmware",
        ),
        (
            "Jetson",
            "mkdir -p usr/local/bin; touch usr/local/bin/tool
             echo KAIROS_MODEL=nvidia-jetson-agx-orin >> etc/kairos-release",
        ),
        (
            "openSUSE",
            "touch usr/lib/modules/6.1/vmlinuz
             ln -sf ../lib/modules/6.1/vmlinuz boot/vmlinuz-6.1",
        ),
        (
            "Alpine",
            "rm lib boot/vmlinuz*; mkdir -p lib/modules/6.1-lts lib/modules/firmware
             touch boot/vmlinuz-lts; ln -s /boot/vmlinuz-lts boot/vmlinuz",
        ),
        (
            "Trusted Boot",
            "rm boot/initrd; echo KAIROS_TRUSTED_BOOT=true >> etc/kairos-release",
        ),
        (
            "Kairos 3.1",
            "mv etc/kairos-release usr/lib/os-release; ln -s ../usr/lib/os-release etc/os-release",
        ),
    ] {
        for files in ["iso: true", ""] {
            let message = check_system(files, &[&format!("{SYSTEM}; {change}")]);
            assert_eq!(message, "", "{name} with {files:?}");
        }
    }
}

#[test]
fn unconverted_image_without_kairos_warns() {
    let hadron = "mkdir etc; echo ID=hadron > etc/os-release";
    for layers in [
        &[hadron][..],
        &[SYSTEM, "mkdir etc; touch etc/.wh.kairos-release"],
    ] {
        let message = check_system("", layers);
        let warning = "SuspiciousInput: The image is not a Kairos image";
        assert!(message.starts_with(warning), "{message}");
    }
}

#[test]
fn layer_mtime_advances_only_with_content() {
    let spec = "{image: {ociSpec: {inline: FROM a}},
        artifacts: {overlayRootfsVolume: o, kairosRelease: v2}}";
    let mut origin =
        json!({"sources": "", "bases": {}, "conversion": "NotNeeded", "warnings": ""}).to_string();
    let started = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let builds = [(2001, "a"), (2002, "a"), (2002, "b"), (2001, "a")];
    let [first, same, edited, reverted] = builds.map(|(year, text)| {
        let motd = "/kairos/overlay-rootfs/etc/motd";
        let sandbox = Sandbox::new(&[(motd, text), (paths::IMAGE_ORIGIN, &origin)]).prepared(spec);
        shell(&sandbox, &format!("touch -d {year}-01-01 .{motd}"));
        build_image(&sandbox, &["mkdir etc"]);
        assert_eq!(sandbox.run("customize") + &sandbox.run("pack a:b"), "");
        origin = sandbox.read(paths::IMAGE_ORIGIN);
        let (_, config) = unpack(&sandbox, paths::PACKED_ARCHIVE);
        let mtime = shell(&sandbox, "tar -xf image/layer-0.tar; stat -c %Y etc/motd");
        (config, mtime.trim().parse::<u64>().unwrap())
    });
    assert_eq!(first, same);
    assert_ne!(first.0, edited.0);
    assert!(started <= first.1 && first.1 < edited.1 && edited.1 < reverted.1);
}
