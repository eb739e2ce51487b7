//! Tests upgrades and rollbacks of a node with Trusted Boot. The EFI binaries were signed by
//! sbsign; see `tests/data/trusted-boot/generate.sh`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use api_types::rollback::RollbackScope;

use crate::test_node::{Outcome, TestNode, exclusive, read};
use crate::watchdog::{FACTS, allow_watchdog};

const ACTIVE: &str = "host/efi/EFI/kairos/active.efi";
const PASSIVE: &str = "host/efi/EFI/kairos/passive.efi";
const LOADER: &str = "host/efi/EFI/BOOT/BOOTX64.EFI";
const NEW: &str = "image/trusted-boot/EFI/kairos/norole.efi";
const NEW_LOADER: &str = "image/trusted-boot/EFI/BOOT/BOOTX64.EFI";
const POLICY: &str = "host/run/systemd/tpm2-pcr-signature.json";
const PREFLIGHT: &[&str] = &["preflight", "active"];
const APPLY: &[&str] = &["run", "recheck"];

fn data(name: &str) -> Vec<u8> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/trusted-boot");
    fs::read(directory.join(format!("{name}.efi"))).unwrap()
}

/// Returns the release file in the UKI of a version.
fn release(version: &str) -> String {
    let minor = if version == "v1" { 35 } else { 36 };
    format!("KAIROS_VERSION={version}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.0\n")
}

struct Node(TestNode);

impl Node {
    /// Creates a node as the installer leaves it with v1, and an image with v2.
    fn new() -> Self {
        let node = Self(TestNode::new());
        node.0.boots("rd.immucore.uki");
        for (index, slot) in ["active", "passive", "recovery"].into_iter().enumerate() {
            node.put(&format!("host/efi/EFI/kairos/{slot}.efi"), "v1");
            let entry = format!("sort-key 000{}\nefi /EFI/kairos/{slot}.efi\n", index + 1);
            node.0
                .write(&format!("host/efi/loader/entries/{slot}+3.conf"), &entry);
        }
        node.put(LOADER, "loader-257");
        node.offer("v2");
        node.put(NEW_LOADER, "loader-257");
        let entry = "title Kairos\nuki /EFI/kairos/norole.efi\n";
        node.0
            .write("image/trusted-boot/loader/entries/norole.conf", entry);
        node.0.executable("host/bin/mount", "#!/bin/sh\n");
        node.boot("active", "v1");
        node
    }

    fn put(&self, path: &str, name: &str) {
        self.0.write(path, "");
        fs::write(self.0.path(path), data(name)).unwrap();
    }

    /// Gives the image this version, and its signed UKI.
    fn offer(&self, version: &str) {
        self.put(NEW, version);
        self.0.write("image/etc/kairos-release", &release(version));
    }

    fn has(&self, path: &str, name: &str) -> bool {
        fs::read(self.0.path(path)).unwrap() == data(name)
    }

    /// Replaces the first occurrence of some bytes in a file.
    fn edit(&self, path: &str, old: &[u8], new: &[u8]) {
        let mut content = fs::read(self.0.path(path)).unwrap();
        let start = content
            .windows(old.len())
            .position(|found| found == old)
            .unwrap();
        content[start..start + new.len()].copy_from_slice(new);
        fs::write(self.0.path(path), content).unwrap();
    }

    /// Starts a system from a slot.
    fn boot(&self, slot: &str, version: &str) {
        fs::remove_dir_all(self.0.path("host/run")).unwrap();
        self.0.write(&format!("host/run/cos/{slot}_mode"), "1");
        self.0.write(POLICY, &format!("policy of {version}\0"));
        self.0.write("host/etc/kairos-release", &release(version));
    }

    fn rename_entry(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| format!("host/efi/loader/entries/{name}.conf"));
        fs::rename(self.0.path(&from), self.0.path(&to)).unwrap();
    }

    /// Returns the files of the EFI partition with their contents.
    fn partition(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        walkdir::WalkDir::new(self.0.path("host/efi"))
            .into_iter()
            .map(|file| file.unwrap().into_path())
            .filter(|path| path.is_file())
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    }

    fn entries(&self) -> String {
        self.partition()
            .into_keys()
            .filter(|path| path.extension().unwrap() == "conf")
            .map(|path| path.file_stem().unwrap().display().to_string())
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn upgrade(&self) -> Outcome {
        let outcome = self.0.run(APPLY);
        assert_eq!(outcome.status, 0, "{outcome:?}");
        outcome
    }

    /// Checks that the preflight and the Job both fail with this message, and change nothing.
    fn rejects(&self, expected: &str) {
        let before = self.partition();
        for arguments in [PREFLIGHT, APPLY] {
            let outcome = self.0.run(arguments);
            assert_eq!(outcome.status, 1, "{expected}");
            assert!(
                outcome.termination.starts_with(expected),
                "{}",
                outcome.termination
            );
            assert_eq!(outcome.mounts, [""; 0]);
        }
        assert!(self.partition() == before, "{expected}");
    }

    fn roll_back(&self, step: &str) -> Outcome {
        self.0
            .run_agent(&RollbackScope::AnyImage.command(step.parse().unwrap()))
    }

    /// Runs the commands of the cloud config as a boot does, and returns the resulting digest.
    fn digest_after_boot(&self) -> String {
        let config = read(&self.0.path("host/oem/94_image_digest.yaml"));
        let config: serde_json::Value = serde_saphyr::from_str(&config).unwrap();
        let script = config["stages"]["initramfs"][0]["commands"][0]
            .as_str()
            .unwrap();
        let script = script.replace("< /", "< ").replace("> /", "> ");
        let _lock = exclusive();
        let mut shell = Command::new("sh");
        let status = shell
            .args(["-ec", &script])
            .current_dir(self.0.path("host"))
            .status();
        assert!(status.unwrap().success());
        read(&self.0.path("host/etc/kairos-image-digest"))
            .trim()
            .to_owned()
    }
}

#[test]
fn upgrade_fills_active_and_passive_slots() {
    let node = Node::new();
    let preflight = node.0.run(PREFLIGHT);
    assert_eq!((preflight.status, &*preflight.termination), (0, ""));
    let outcome = node.upgrade();
    assert!(node.has(ACTIVE, "v2") && node.has(PASSIVE, "v1"));
    assert_eq!(node.entries(), "active+3 passive recovery+3");
    assert_eq!(outcome.agent, [""; 0]);
    let partition = node.0.path("host/efi");
    let mounts = ["rw", "ro"].map(|mode| format!("-o remount,{mode} {}", partition.display()));
    assert_eq!(outcome.mounts, mounts);

    node.boot("active", "v2");
    assert_eq!(node.0.run(&["verify"]).termination, "Upgraded v2-v1.36.0");
    assert!(node.0.run(PREFLIGHT).termination.starts_with("UpToDate v2"));
}

#[test]
fn untrusted_signature_is_rejected() {
    let other_key = "it is not signed with the certificate of the running system (CN=Test \
        DB).\nnext step: Build the signed files again with the db.key and db.pem of the node";
    let extra = "image/trusted-boot/EFI/kairos/norole_debug.efi";
    for (path, name, cause) in [
        (NEW, "v2-other-key", other_key),
        (NEW, "v2-unsigned", "it is not signed."),
        (extra, "v2-other-key", other_key),
        (NEW_LOADER, "loader-other-key", other_key),
    ] {
        let node = Node::new();
        node.put(path, name);
        let file = path.rsplit('/').next().unwrap();
        node.rejects(&format!("BadSignature; {file} would not boot: {cause}"));
    }
}

#[test]
fn tampered_file_is_rejected() {
    let rejection = |cause| format!("BadSignature; norole.efi would not boot: {cause}");
    let node = Node::new();
    node.edit(NEW, b"policy of v2", b"policy of v9");
    node.rejects(&rejection("it was changed or damaged after it was signed"));

    // The hash in the signature is adjusted as well.
    node.put(NEW, "v2-other-pcr-key");
    let [good, forged] = ["v2", "v2-other-pcr-key"].map(signed_hash);
    let table = |file: &[u8]| file.len() - signatures(file).len();
    let (mut content, donor) = (data("v2-other-pcr-key"), data("v2"));
    content.truncate(table(&content));
    content.extend(signatures(&donor));
    fs::write(node.0.path(NEW), content).unwrap();
    node.edit(NEW, &good, &forged);
    node.rejects(&rejection("its signature is not a valid RSA signature"));

    let mut content = data("v2");
    let in_signature = content.len() - 20;
    content[in_signature] ^= 1;
    fs::write(node.0.path(NEW), content).unwrap();
    node.rejects(&rejection("its signature is not a valid RSA signature"));

    for length in (0..data("v2").len() - 8).step_by(256) {
        fs::write(node.0.path(NEW), &data("v2")[..length]).unwrap();
        node.rejects(&rejection(""));
    }
}

/// Returns the certificate table of a UKI, which follows what the unsigned file has.
fn signatures(file: &[u8]) -> &[u8] {
    &file[data("v2-unsigned").len()..]
}

/// Returns the hash in the signature of a UKI: the first OCTET STRING of 32 bytes.
fn signed_hash(name: &str) -> Vec<u8> {
    let file = data(name);
    signatures(&file)
        .windows(34)
        .find(|window| window[..2] == [4, 32])
        .unwrap()[2..]
        .to_vec()
}

#[test]
fn revoked_file_is_rejected() {
    let node = Node::new();
    let dbx = "host/sys/firmware/efi/efivars/dbx-d719b2cb-3d3a-4596-a3bc-dad00e67656f";
    node.0.write(dbx, "");
    fs::write(node.0.path(dbx), [vec![7; 48], signed_hash("v3")].concat()).unwrap();
    assert_eq!(node.0.run(PREFLIGHT).status, 0);
    node.offer("v3");
    node.rejects("BadSignature; norole.efi would not boot: its hash is revoked");
}

#[test]
fn all_running_signers_are_required() {
    let node = Node::new();
    node.put(NEW, "v2-two-keys");
    assert_eq!(node.0.run(PREFLIGHT).status, 0);
    node.put(ACTIVE, "v1-two-keys");
    node.0.remove(NEW_LOADER);
    assert_eq!(node.0.run(PREFLIGHT).status, 0);
    node.put(NEW, "v2-other-key");
    node.rejects("BadSignature; ");
}

#[test]
fn unusable_image_is_rejected_with_remedy() {
    let node = Node::new();
    for name in ["v2-other-pcr-key", "v2-no-policy"] {
        node.put(NEW, name);
        node.rejects("OtherPcrKey; norole.efi would not boot: it has no PCR policy signed with");
    }

    node.put(NEW, "v1");
    node.rejects("StaleSignedFiles; The image is v2-v1.36.0, but its signed files are v1-v1.35.0");

    node.put(NEW, "v2");
    node.0
        .fake_command("df", "#!/bin/sh\necho 100000 99000 1000");
    node.rejects("NoSpace; The image needs 4 MiB more than the system that it replaces");

    node.0.remove(NEW);
    node.rejects("NoSignedFiles; The node uses Trusted Boot, but the image has no signed files");
    let message = node.0.run(PREFLIGHT).termination;
    assert!(
        message.ends_with("FROM IMAGE and COPY DIR /trusted-boot."),
        "{message}"
    );
}

#[test]
fn recovery_and_exclusions_are_rejected() {
    let node = Node::new();
    let before = node.partition();
    for step in ["preflight", "run"] {
        for (arguments, expected) in [
            (&["recovery"][..], "TrustedBootRecovery; "),
            (&["before-recovery"], "TrustedBootRecovery; "),
            (&["--", "/opt"], "NoExclusion; "),
        ] {
            let outcome = node.0.run(&[&[step], arguments].concat());
            assert!(outcome.termination.starts_with(expected), "{outcome:?}");
        }
    }
    assert!(node.partition() == before, "the partition has changed");
}

#[test]
fn damaged_running_system_is_rejected() {
    let node = Node::new();
    node.edit(ACTIVE, b"PCR key", b"damaged");
    node.put(PASSIVE, "v3");
    node.rejects(
        "UnknownSystem; The running system is unknown: neither active.efi nor passive.efi in \
         /efi/EFI/kairos",
    );
    // The intact copy is the one that is kept.
    node.put(PASSIVE, "v1");
    node.upgrade();
    assert!(node.has(PASSIVE, "v1"));
}

#[test]
fn non_default_command_line_is_rejected() {
    let node = Node::new();
    node.put("host/efi/EFI/kairos/active_serial.efi", "v3");
    let entry = "efi /EFI/kairos/active_serial.efi\n";
    node.0
        .write("host/efi/loader/entries/active_serial.conf", entry);
    node.0.write(POLICY, "policy of v3");
    node.rejects("UnknownSystem; ");
}

#[test]
fn other_boot_loader_is_rejected() {
    let node = Node::new();
    node.put(LOADER, "stub-259");
    node.rejects("UnknownSystem; The boot loader in /efi/EFI/BOOT is missing or is not");
}

#[test]
fn retry_and_fallback_keep_running_system() {
    let node = Node::new();
    node.upgrade();
    node.upgrade();
    assert!(node.has(ACTIVE, "v2") && node.has(PASSIVE, "v1"));

    node.rename_entry("active+3", "active+0-3");
    node.boot("passive", "v1");
    assert!(
        node.0
            .run(&["verify"])
            .termination
            .starts_with("FellBack v1")
    );
    node.offer("v3");
    node.upgrade();
    assert!(node.has(ACTIVE, "v3") && node.has(PASSIVE, "v1"));
    assert_eq!(node.entries(), "active+3 passive recovery+3");
}

#[test]
fn up_to_date_only_if_image_boots_next() {
    let node = Node::new();
    node.upgrade();
    node.offer("v1");
    assert_eq!(node.0.run(PREFLIGHT).termination, "");
    node.upgrade();
    assert!(node.0.run(PREFLIGHT).termination.starts_with("UpToDate v1"));
    node.rename_entry("active+3", "active+0-3");
    assert_eq!(node.0.run(PREFLIGHT).termination, "");
}

#[test]
fn interrupted_job_keeps_running_system() {
    let node = Node::new();
    // The boot loader cannot be written, which happens after both UKIs were.
    node.put(NEW_LOADER, "loader-259");
    fs::create_dir(node.0.path("host/efi/EFI/BOOT/incomplete.tmp")).unwrap();
    let outcome = node.0.run(APPLY);
    assert!(
        outcome.termination.contains("The running system is kept"),
        "{outcome:?}"
    );
    assert!(outcome.mounts[1].contains("remount,ro"));
    assert_eq!(node.entries(), "passive recovery+3");
    assert!(node.has(PASSIVE, "v1") && node.has(LOADER, "loader-257"));

    fs::remove_dir(node.0.path("host/efi/EFI/BOOT/incomplete.tmp")).unwrap();
    node.upgrade();
    assert!(node.has(ACTIVE, "v2") && node.has(PASSIVE, "v1"));
}

#[test]
fn boot_loader_is_never_downgraded() {
    for (node_loader, image_loader, expected, key) in [
        ("loader-257", "loader-256", "loader-257", "efi"),
        ("loader-257", "loader-259", "loader-259", "uki"),
        ("loader-259", "loader-257", "loader-259", "uki"),
        // Only a systemd-boot with the signers of the installed one is known to start.
        ("loader-257", "stub-259", "loader-257", "efi"),
        ("loader-other-key", "loader-259", "loader-other-key", "uki"),
    ] {
        let node = Node::new();
        node.put(LOADER, node_loader);
        node.put(NEW_LOADER, image_loader);
        node.upgrade();
        assert!(node.has(LOADER, expected), "{node_loader} {image_loader}");
        let entry = read(&node.0.path("host/efi/loader/entries/active+3.conf"));
        assert!(
            entry.contains(&format!("\n{key} /EFI/kairos/active.efi")),
            "{entry}"
        );
    }
    assert!(!Node::new().upgrade().output.contains("BOOTX64.EFI"));
}

#[test]
fn digest_follows_system_through_fallback() {
    let mut node = Node::new();
    node.0
        .variables
        .push(("IMAGE_DIGEST", "sha256:2".to_owned()));
    node.upgrade();
    assert_eq!(node.digest_after_boot(), "");
    node.boot("active", "v2");
    assert_eq!(node.digest_after_boot(), "sha256:2");

    node.offer("v3");
    node.0
        .variables
        .push(("IMAGE_DIGEST", "sha256:3".to_owned()));
    node.upgrade();
    for (slot, version, digest) in [("active", "v3", "sha256:3"), ("passive", "v2", "sha256:2")] {
        node.boot(slot, version);
        assert_eq!(node.digest_after_boot(), digest);
    }
}

/// The status recommends the previous image unless the report has this code.
#[test]
fn kubernetes_change_is_reported_over_trusted_boot() {
    let mut node = Node::new();
    node.0.variables = vec![("NODE_ROLE", "control-plane".to_owned())];
    let report = node.0.run(&["run", "fallback-after=1800"]).termination;
    assert!(report.starts_with("KubernetesChange; "), "{report}");
}

#[test]
fn watchdog_is_armed_before_write() {
    let node = Node::new();
    allow_watchdog(&node.0, FACTS);
    let mount = "#!/bin/sh\ncp $HOST_DIR/oem/95_rollback_watchdog.yaml $FAKE/hook\n";
    node.0.fake_command("mount", mount);
    node.0.run(&["run", "fallback-after=1800"]);
    let finished = read(&node.0.path("host/oem/95_rollback_watchdog.yaml"));
    let (start, rest) = finished.split_once(r#""active":"#).unwrap();
    let (_, end) = rest.split_once(',').unwrap();
    assert_eq!(read(&node.0.path("fake/hook")), format!("{start}{end}"));
}

/// The only file that the UKI has in `/etc` is its release file. The container's does not count.
#[test]
fn previous_image_takes_back_files_of_uki() {
    let node = Node::new();
    let mount = "30 1 254:6 /.state/etc.bind /etc rw - ext4 /dev/vda6 rw\n";
    node.0.write("host/proc/1/mountinfo", mount);
    node.0.write("image/tmp/kairos-node-agent/node-agent", "");
    node.0.write("host/usr/local/.state/etc.bind/own", "");
    node.upgrade();
    assert!(node.0.path("host/oem/95_image_files.yaml").exists());
    let list = read(&node.0.path("host/usr/local/.kairos/image-files/list.json"));
    let list: serde_json::Value = list.parse().unwrap();
    let [file] = list["files"].as_array().unwrap().as_slice() else {
        panic!("{list}");
    };
    let hash = ring::digest::digest(&ring::digest::SHA256, release("v2").as_bytes());
    assert_eq!(file["content"]["Sha256"], serde_json::json!(hash.as_ref()));
}

#[test]
fn upgrade_arms_watchdog_and_replaces_earlier_one() {
    let mut node = Node::new();
    allow_watchdog(&node.0, FACTS);
    node.0.remove("bin/grub2-editenv");
    let outcome = node.0.run(&["run", "fallback-after=1800"]);
    assert_eq!(outcome.termination, "WatchdogArmed 1800s");
    let hook = node.0.path("host/oem/95_rollback_watchdog.yaml");
    assert!(read(&hook).contains(r#""loader":"systemdBoot""#));
    assert!(node.0.path("host/usr/local/.kairos/node-agent").exists());

    // A rejected image leaves the node its watchdog.
    node.put(NEW, "v2-other-key");
    assert_eq!(node.0.run(&["run"]).status, 1);
    assert!(hook.exists());
    node.offer("v2");
    assert_eq!(node.0.run(&["run"]).termination, "");
    assert!(!hook.exists());

    let preview = (api_types::names::ENV_PREVIEW, "yes".to_owned());
    node.0.variables.push(preview);
    let verdict = node.0.run(PREFLIGHT).termination;
    assert_eq!(verdict, "The node can be upgraded.");
}

#[test]
fn cancel_selects_running_system() {
    let node = Node::new();
    let installed = node.partition();
    assert_eq!(crate::cancel::cancel(&node.0).status, 0);
    assert!(node.partition() == installed, "the partition has changed");

    node.upgrade();
    assert_eq!(crate::cancel::cancel(&node.0).status, 0);
    assert_eq!(node.entries(), "active+0-3 passive recovery+3");
    assert!(node.has(PASSIVE, "v1"));

    node.upgrade();
    assert_eq!(node.entries(), "active+3 passive recovery+3");
    assert!(node.has(ACTIVE, "v2") && node.has(PASSIVE, "v1"));
}

#[test]
fn rollback_marks_active_entry_as_failed() {
    let node = Node::new();
    assert!(
        node.roll_back("preflight")
            .termination
            .contains("There is no previous image")
    );
    node.upgrade();
    node.boot("active", "v2");
    assert_eq!(node.roll_back("preflight").status, 0);
    assert_eq!(node.roll_back("apply").status, 0);
    assert_eq!(node.entries(), "active+0-3 passive recovery+3");
    assert_eq!(node.roll_back("verify").status, 1);
    node.boot("passive", "v1");
    let verified = node.roll_back("verify");
    assert_eq!(verified.status, 0);
    assert!(
        verified.termination.starts_with("RolledBack v1"),
        "{verified:?}"
    );
    assert!(
        node.roll_back("preflight")
            .termination
            .contains("previous image already")
    );
}

#[test]
fn retry_after_unfinished_rollback_keeps_good_image() {
    let node = Node::new();
    node.upgrade();
    node.boot("active", "v2");
    assert_eq!(node.roll_back("apply").status, 0);
    node.upgrade();
    assert!(node.has(ACTIVE, "v2") && node.has(PASSIVE, "v1"));
    assert_eq!(node.entries(), "active+3 passive recovery+3");
}

#[test]
fn unsafe_rollback_is_rejected() {
    let node = Node::new();
    node.upgrade();
    node.boot("active", "v2");
    node.0.write("host/var/lib/etcd/member/snap/db", "");
    let message = node.roll_back("preflight").termination;
    assert!(
        message.contains("has Kubernetes 1.35, which may not read"),
        "{message}"
    );

    node.put(PASSIVE, "v2-other-key");
    let message = node.roll_back("preflight").termination;
    assert!(message.starts_with("The previous image may not boot: it is not signed with"));

    assert_eq!(node.roll_back("apply").termination, message);
    assert_eq!(node.entries(), "active+3 passive recovery+3");

    node.put(PASSIVE, "v1");
    node.rename_entry("passive", "passive+0-3");
    assert!(
        node.roll_back("preflight")
            .termination
            .contains("has failed to boot before")
    );
    assert_eq!(node.roll_back("apply").status, 1);
    assert_eq!(node.entries(), "active+3 passive+0-3 recovery+3");
}

/// The image was rebuilt with the same version, and got the signed files of an earlier build.
#[test]
fn stale_signed_files_are_rejected() {
    let mut node = Node::new();
    let rebuilt = format!("{}KAIROS_FLAVOR_RELEASE=v0.6.4\n", release("v2"));
    node.0.write("image/etc/kairos-release", &rebuilt);
    node.rejects(
        "StaleSignedFiles; The image and its signed files differ in KAIROS_FLAVOR_RELEASE",
    );

    // Even the release files are equal.
    node.offer("v1");
    node.0.write("host/etc/kairos-image-digest", "sha256:old");
    node.0.variables = vec![("IMAGE_DIGEST", "sha256:new".to_owned())];
    node.rejects("StaleSignedFiles; The signed files are those that the node runs already");
    node.0.variables = vec![("IMAGE_DIGEST", "sha256:old".to_owned())];
    assert_eq!(node.0.run(&["run"]).status, 0);
}

/// A node that was installed from an ISO has no digest, and `force` overrides a different one.
#[test]
fn same_signed_files_keep_previous_system() {
    for node_digest in [None, Some("sha256:old")] {
        let mut node = Node::new();
        node.put(PASSIVE, "v3");
        node.offer("v1");
        if let Some(digest) = node_digest {
            node.0.write("host/etc/kairos-image-digest", digest);
        }
        node.0.variables = vec![("IMAGE_DIGEST", "sha256:new".to_owned())];
        let outcome = node.0.run(&["run"]);
        let warning = "warning: The node runs the signed files of this image already";
        assert!(outcome.termination.contains(warning), "{outcome:?}");
        assert!(node.has(PASSIVE, "v3"));
    }
}

#[test]
fn lost_kernel_arguments_are_rejected_unless_allowed() {
    let node = Node::new();
    node.put(NEW, "v2-arguments");
    assert_eq!(node.0.run(PREFLIGHT).status, 0, "new ones are accepted");
    node.put(ACTIVE, "v1-arguments");
    assert_eq!(node.0.run(PREFLIGHT).status, 0);
    node.put(NEW, "v2");
    // Without their values, which may be secret.
    node.rejects(
        "LostKernelArguments; The signed files lack or change these kernel arguments of the node: \
         ip, intel_iommu.",
    );
    for step in ["preflight", "run"] {
        assert_eq!(node.0.run(&[step, "LostKernelArguments"]).status, 0);
    }
}

/// AuroraBoot put `install-mode` into every UKI until kairos#5000 removed it.
#[test]
fn lost_install_mode_argument_is_ignored() {
    let node = Node::new();
    node.put(ACTIVE, "v1-install-mode");
    assert_eq!(node.0.run(PREFLIGHT).termination, "");
    node.upgrade();
}

#[test]
fn skipped_or_unchecked_files_warn() {
    let node = Node::new();
    node.put("image/trusted-boot/EFI/kairos/debug.efi", "v2");
    let message = node.upgrade().termination;
    assert!(
        message.starts_with("warning: debug.efi was not installed"),
        "{message}"
    );

    let node = Node::new();
    node.put(NEW, "v2-no-release");
    let message = node.upgrade().termination;
    assert!(
        message.starts_with("warning: The release file in norole.efi"),
        "{message}"
    );
}

/// The fake `mount` changes the partition after the last write.
#[test]
fn partition_is_checked_after_write() {
    for (change, problem) in [
        (
            "cp EFI/kairos/recovery.efi EFI/kairos/active.efi",
            "active.efi does not hold the image",
        ),
        (
            "cp EFI/kairos/active.efi EFI/kairos/passive.efi",
            "does not hold the running system",
        ),
        (
            "mv loader/entries/active+3.conf loader/entries/active.conf",
            "fallback is not armed",
        ),
        (
            "echo default active.conf > loader/loader.conf",
            "fallback is not armed",
        ),
    ] {
        let node = Node::new();
        let mount = format!("#!/bin/sh\n[ $2 = remount,ro ] || exit 0\ncd $3 && {change}\n");
        node.0.fake_command("mount", &mount);
        let outcome = node.0.run(APPLY);
        assert_eq!(outcome.status, 1, "{change}");
        let message = outcome.termination;
        let code = if problem == "fallback is not armed" {
            "UnconfirmedBoot; "
        } else {
            "NotInstalled; "
        };
        assert!(message.starts_with(code), "{message}");
        assert!(message.contains(problem), "{message}");
    }
}

/// Returns each rejection of a node with Trusted Boot, with its situation.
pub(crate) fn rejections() -> Vec<(&'static str, String)> {
    type Change = fn(&Node);
    let situations: [(&str, Change); 8] = [
        ("no signed files", |node| node.0.remove(NEW)),
        ("old signed files", |node| node.put(NEW, "v1")),
        ("another Secure Boot key", |node| {
            node.put(NEW, "v2-other-key");
        }),
        ("another PCR key", |node| node.put(NEW, "v2-other-pcr-key")),
        ("fewer kernel arguments", |node| {
            node.put(ACTIVE, "v1-arguments");
        }),
        ("a system that is in no slot", |node| {
            node.0.write(POLICY, "other");
        }),
        ("another boot loader", |node| node.0.remove(LOADER)),
        ("a full EFI partition", |node| {
            node.0
                .fake_command("df", "#!/bin/sh\necho 100000 99000 1000");
        }),
    ];
    let recovery = Node::new().0.run(&["preflight", "recovery"]).termination;
    situations
        .into_iter()
        .map(|(situation, change)| {
            let node = Node::new();
            change(&node);
            (situation, node.0.run(PREFLIGHT).termination)
        })
        .chain([("the recovery system", recovery)])
        .collect()
}
