//! Replaces AuroraBoot in tests: builds images with Debian's tools, and rejects arguments that the
//! real binary would silently ignore or misread. Disk images do not boot.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, bail, ensure};
use assets::Run as _;
use tool_flags::{Checked, check};

/// The name that AuroraBoot derives for files from the release file of the image.
const IMAGE_NAME: &str = "kairos-stand-in-v0";
/// MiB that a disk has in addition to its files, because the file system needs some for itself.
const FREE_MEBIBYTES: u64 = 16;
/// The directory of GRUB's PC BIOS modules, if Debian ships them for this architecture.
const GRUB: &str = "/usr/lib/grub/i386-pc";
/// Path of the boot record in an ISO.
const RECORD: &str = "boot/grub2/eltorito.img";

fn main() -> ExitCode {
    match work() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("auroraboot: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn work() -> anyhow::Result<()> {
    let mut argv: Vec<String> = std::env::args().skip(1).collect();
    argv.insert(0, "auroraboot".to_owned());
    let call = check(&argv).map_err(anyhow::Error::msg)?;
    println!("auroraboot {}", argv[1..].join(" "));
    match call.command.as_deref() {
        Some("unpack") => unpack(&call),
        Some("build-iso") => build_iso(&call),
        Some("netboot") => netboot(&call),
        Some("build-uki") => build_uki(&call),
        None => disk(&call),
        Some(other) => bail!("the stand-in has no {other}"),
    }
}

fn flag<'a>(call: &'a Checked, name: &str) -> Option<&'a str> {
    let found = call.flags.iter().rev().find(|(flag, _)| flag == name)?;
    Some(&found.1)
}

fn setting<'a>(call: &'a Checked, key: &str) -> Option<&'a str> {
    call.flags
        .iter()
        .filter(|(flag, _)| flag == "--set")
        .filter_map(|(_, text)| text.split_once('='))
        .find(|(name, _)| *name == key)
        .map(|(_, value)| value)
}

fn run<S: AsRef<OsStr>>(
    command: &str,
    arguments: impl IntoIterator<Item = S>,
) -> anyhow::Result<()> {
    Command::new(command).args(arguments).run().map(drop)
}

/// Treats the result of a command as the real binary does: logs its error after `label` only at the
/// level debug, and fails with an exit status.
fn quietly(call: &Checked, label: &str, result: anyhow::Result<()>) -> anyhow::Result<()> {
    let Err(error) = result else {
        return Ok(());
    };
    if flag(call, "--loglevel") == Some("debug") {
        println!("2026-12-30T04:00:00Z DBG {label} {error:#}");
    }
    println!("2026-12-30T04:00:00Z ERR Failed creating ISO image: exit status 1");
    bail!("1 error occurred:\n\t* exit status 1\n")
}

fn root_of(source: &str) -> anyhow::Result<PathBuf> {
    let path = source
        .strip_prefix("dir:")
        .with_context(|| format!("the stand-in reads no {source}"))?;
    ensure!(Path::new(path).is_dir(), "{path} is not a directory");
    Ok(PathBuf::from(path))
}

fn unpack(call: &Checked) -> anyhow::Result<()> {
    let [image, target] = call.positional.as_slice() else {
        bail!("two arguments are needed")
    };
    unpack_to(call, image, target)
}

fn unpack_to(call: &Checked, image: &str, target: &str) -> anyhow::Result<()> {
    let source = match image.split_once(':') {
        Some(("ocifile", file)) => format!("docker-archive:{file}"),
        Some(("oci", reference)) => format!("docker://{reference}"),
        _ => bail!("{image} needs oci: or ocifile: in front"),
    };
    let directory =
        PathBuf::from(std::env::var_os("TMPDIR").unwrap_or_else(|| "/tmp".into())).join("unpack");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    let mut copy: Vec<String> = ["copy", "--insecure-policy"].map(str::to_owned).into();
    if flag(call, "--allow-insecure-registries").is_some() {
        copy.push("--src-tls-verify=false".to_owned());
    }
    // Docker's keychain finds its config.json in the same way.
    if let Some(config) = std::env::var_os("DOCKER_CONFIG") {
        copy.push(format!(
            "--src-authfile={}/config.json",
            config.to_string_lossy()
        ));
    }
    if let Some(arch) = flag(call, "--arch") {
        copy.insert(0, format!("--override-arch={arch}"));
    }
    copy.extend([source, format!("dir:{}", directory.display())]);
    run("skopeo", copy)?;
    let manifest: serde_json::Value =
        serde_json::from_slice(&fs::read(directory.join("manifest.json"))?)?;
    fs::create_dir_all(target)?;
    for layer in manifest["layers"]
        .as_array()
        .context("the image has no layers")?
    {
        let digest = layer["digest"].as_str().context("a layer has no digest")?;
        let file = directory.join(digest.trim_start_matches("sha256:"));
        run(
            "tar",
            [
                "--extract",
                "--same-owner",
                "--preserve-permissions",
                "--directory",
                target,
                "--file",
                &file.to_string_lossy(),
            ],
        )?;
    }
    fs::remove_dir_all(&directory)?;
    Ok(())
}

/// Reads the cloud config. Fails if the file is missing or empty.
fn cloud_config(call: &Checked) -> anyhow::Result<Option<String>> {
    let Some(path) = flag(call, "--cloud-config") else {
        return Ok(None);
    };
    let text = fs::read_to_string(path).with_context(|| format!("file '{path}' not found"))?;
    ensure!(!text.trim().is_empty(), "the cloud config is empty");
    let literals: Vec<&str> = text.split(r#"[[[ "[[[" ]]]"#).collect();
    ensure!(
        literals.iter().all(|text| !text.contains("[[[")),
        "AuroraBoot would render the cloud config as a template"
    );
    Ok(Some(literals.join("[[[")))
}

fn build_iso(call: &Checked) -> anyhow::Result<()> {
    let source = &call.positional[0];
    let unpacked = tempfile::tempdir()?;
    let root = if source.starts_with("oci:") {
        unpack_to(call, source, &unpacked.path().to_string_lossy())?;
        unpacked.path().to_owned()
    } else {
        root_of(source)?
    };
    let output = PathBuf::from(flag(call, "--output").unwrap_or("/tmp/auroraboot"));
    let name = flag(call, "--override-name").unwrap_or("kairos");
    let tree = output.join("tree");
    fs::create_dir_all(tree.join("boot/grub2"))?;
    let overlaid = tempfile::tempdir()?;
    let root = match flag(call, "--overlay-rootfs") {
        Some(overlay) => {
            let copy = overlaid.path().join("root").display().to_string();
            for source in [&*root.to_string_lossy(), overlay] {
                run("cp", ["--archive", &format!("{source}/."), &copy])?;
            }
            PathBuf::from(copy)
        }
        None => root,
    };
    let squashed = run(
        "mksquashfs",
        [
            root.as_os_str(),
            tree.join("rootfs.squashfs").as_os_str(),
            "-noappend".as_ref(),
            "-quiet".as_ref(),
        ],
    );
    quietly(call, "Error running squashfs creation, stdout:", squashed)?;
    for (from, to) in [
        ("boot/vmlinuz", "boot/kernel"),
        ("boot/initrd", "boot/initrd"),
    ] {
        fs::copy(root.join(from), tree.join(to))
            .with_context(|| format!("the root file system has no {from}"))?;
    }
    fs::write(
        tree.join("boot/grub2/grub.cfg"),
        "menuentry Kairos { linux /boot/kernel; initrd /boot/initrd; }\n",
    )?;
    if let Some(text) = cloud_config(call)? {
        fs::write(tree.join("config.yaml"), text)?;
    }
    if let Some(arch) = flag(call, "--arch") {
        fs::write(tree.join("boot/arch"), arch)?;
    }
    add_overlay(call, &tree)?;
    let iso = output.join(format!("{name}.iso"));
    let mut make = vec!["-as", "mkisofs", "-quiet", "-V", "COS_LIVE", "-R"];
    let is_for_pc = flag(call, "--arch").is_none_or(|arch| arch == "amd64");
    if is_for_pc && Path::new(GRUB).is_dir() {
        boot_record(&tree)?;
        make.extend(["-b", RECORD, "-no-emul-boot", "-boot-load-size", "4"]);
        make.push("-boot-info-table");
    }
    let iso = iso.to_string_lossy();
    let from = tree.to_string_lossy();
    make.extend(["-o", &iso, &from]);
    quietly(call, "Xorriso:", run("xorriso", make))?;
    fs::remove_dir_all(&tree)?;
    Ok(())
}

fn add_overlay(call: &Checked, tree: &Path) -> anyhow::Result<()> {
    let Some(overlay) = flag(call, "--overlay-iso") else {
        return Ok(());
    };
    ensure!(Path::new(overlay).is_dir(), "invalid path '{overlay}'");
    let from = format!("{overlay}/.");
    let to = tree.to_string_lossy();
    run("cp", ["--archive", "--no-preserve=ownership", &from, &to])
}

/// Writes a grub for a BIOS, which reads the ISO's grub.cfg.
fn boot_record(tree: &Path) -> anyhow::Result<()> {
    let record = tree.join(RECORD);
    let options = ["--format=i386-pc-eltorito", "--prefix=/boot/grub2"];
    let modules = ["biosdisk", "iso9660", "normal", "linux"];
    let output = ["--output".as_ref(), record.as_os_str()];
    run(
        "grub-mkimage",
        options
            .iter()
            .map(AsRef::<OsStr>::as_ref)
            .chain(output)
            .chain(modules.iter().map(AsRef::as_ref)),
    )
}

fn netboot(call: &Checked) -> anyhow::Result<()> {
    let [iso, output, prefix] = call.positional.as_slice() else {
        bail!("three arguments are needed")
    };
    ensure!(Path::new(output).is_dir(), "{output} does not exist");
    for (from, to) in [
        ("/rootfs.squashfs", ".squashfs"),
        ("/boot/kernel", "-kernel"),
        ("/boot/initrd", "-initrd"),
    ] {
        let target = format!("{output}/{prefix}{to}");
        run(
            "xorriso",
            ["-osirrox", "on", "-indev", iso, "-extract", from, &target],
        )?;
    }
    Ok(())
}

/// Builds the files of Trusted Boot with the kernel as EFI file, and the system's systemd-boot if it
/// has one. It signs nothing, but all keys must exist.
fn build_uki(call: &Checked) -> anyhow::Result<()> {
    let root = root_of(&call.positional[0])?;
    let output = PathBuf::from(flag(call, "--output-dir").unwrap_or("."));
    let kind = flag(call, "--output-type").unwrap_or("uki");
    let tree = output.join(if kind == "uki" { "" } else { "tree" });
    let efi_binaries = tree.join("EFI/kairos");
    let keys = tree.join("loader/keys/auto");
    fs::create_dir_all(&efi_binaries)?;
    fs::create_dir_all(&keys)?;
    fs::copy(root.join("boot/vmlinuz"), efi_binaries.join("norole.efi")).context("no kernel")?;
    let loader = root.join("usr/lib/systemd/boot/efi/systemd-bootx64.efi");
    if loader.exists() {
        fs::create_dir_all(tree.join("EFI/BOOT"))?;
        fs::copy(loader, tree.join("EFI/BOOT/BOOTX64.EFI"))?;
    }
    fs::create_dir_all(tree.join("loader/entries"))?;
    let entry = "title Kairos\nuki /EFI/kairos/norole.efi\n";
    fs::write(tree.join("loader/entries/norole.conf"), entry)?;
    let public = Path::new(flag(call, "--public-keys").context("no --public-keys")?);
    for name in ["PK.auth", "KEK.auth", "db.auth"] {
        fs::copy(public.join(name), keys.join(name)).with_context(|| format!("no {name}"))?;
    }
    for name in ["--tpm-pcr-private-key", "--sb-key", "--sb-cert"] {
        let key = flag(call, name).unwrap_or_default();
        ensure!(Path::new(key).is_file(), "{name} does not exist: {key}");
    }
    let from = tree.to_string_lossy();
    if kind == "iso" {
        add_overlay(call, &tree)?;
        let name = flag(call, "--name").unwrap_or("kairos");
        let iso = format!("{}/{name}.iso", output.display());
        run("xorriso", ["-as", "mkisofs", "-R", "-o", &iso, &from])?;
    } else if kind == "container" {
        let archive = format!("{}/{IMAGE_NAME}-uki.tar", output.display());
        run("tar", ["-c", "-C", &from, "-f", &archive, "."])?;
    } else {
        return Ok(());
    }
    Ok(fs::remove_dir_all(&tree)?)
}

/// Makes one ext4 file system instead of partitions, because tests check only size, format and
/// content.
fn disk(call: &Checked) -> anyhow::Result<()> {
    let root = root_of(setting(call, "container_image").context("container_image is not set")?)?;
    let state = PathBuf::from(setting(call, "state_dir").context("state_dir is not set")?);
    let existing = fs::read_dir(&state)?.count();
    ensure!(
        existing == 0,
        "{} is in use: two disk builds in one directory take each other's files",
        state.display()
    );
    // As in AuroraBoot, the size can make a disk larger than its files need, never smaller.
    let wanted: u64 = setting(call, "disk.size")
        .unwrap_or("0")
        .parse()
        .context("disk.size")?;
    let mebibytes = wanted.max(used_mebibytes(&root)? + FREE_MEBIBYTES);
    let raw = state.join(format!("{IMAGE_NAME}.raw"));
    fs::File::create(&raw)?.set_len(mebibytes << 20)?;
    run(
        "mke2fs",
        [
            "-q".as_ref(),
            "-t".as_ref(),
            "ext4".as_ref(),
            "-d".as_ref(),
            root.as_os_str(),
            raw.as_os_str(),
        ],
    )?;
    if let Some(text) = cloud_config(call)? {
        add(&raw, &state, "cloud-config.yaml", &text)?;
    }
    if let Some(arch) = setting(call, "arch") {
        add(&raw, &state, "arch", arch)?;
    }
    convert_disk(call, &raw, &state)
}

/// Replaces the raw disk by a disk in the format that is set.
fn convert_disk(call: &Checked, raw: &Path, state: &Path) -> anyhow::Result<()> {
    let is_set = |key: &str| setting(call, key) == Some("true");
    if is_set("disk.vhd") {
        let vhd = state.join(format!("{IMAGE_NAME}.raw.vhd"));
        let options = [
            "convert",
            "-f",
            "raw",
            "-O",
            "vpc",
            "-o",
            "subformat=fixed,force_size=on",
        ];
        run(
            "qemu-img",
            options
                .map(AsRef::<OsStr>::as_ref)
                .into_iter()
                .chain([raw.as_os_str(), vhd.as_os_str()]),
        )?;
        fs::remove_file(raw)?;
    } else if is_set("disk.gce") {
        let inner = state.join("disk.raw");
        fs::rename(raw, &inner)?;
        let archive = state.join(format!("{IMAGE_NAME}.raw.gce.tar.gz"));
        run(
            "tar",
            [
                "--create",
                "--gzip",
                "--sparse",
                "--directory",
                &state.to_string_lossy(),
                "--file",
                &archive.to_string_lossy(),
                "disk.raw",
            ],
        )?;
        fs::remove_file(&inner)?;
    } else {
        ensure!(
            is_set("disk.efi") != is_set("disk.bios"),
            "a disk needs either disk.efi or disk.bios"
        );
    }
    Ok(())
}

fn used_mebibytes(root: &Path) -> anyhow::Result<u64> {
    let output = Command::new("du")
        .args(["--summarize", "--block-size=1M"])
        .arg(root)
        .output()
        .context("failed to start du")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let number = text.split_whitespace().next().unwrap_or_default();
    number.parse().context("failed to read the output of du")
}

/// Writes a file into the root directory of an unmounted disk. debugfs does not report failures, so
/// tests detect them when they read the file back.
fn add(disk: &Path, state: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let file = state.join(name);
    fs::write(&file, text)?;
    let request = format!("write {} {name}", file.display());
    run(
        "debugfs",
        [
            "-w".as_ref(),
            "-R".as_ref(),
            request.as_ref(),
            disk.as_os_str(),
        ],
    )?;
    fs::remove_file(&file)?;
    Ok(())
}
