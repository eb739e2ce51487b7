//! Tests the steps of `kubectl kairos rollback`.

use std::fs;
use std::path::PathBuf;

use api_types::rollback::RollbackScope;
use kairos_host::root::HostRoot;

use crate::test_node::{TestNode, read};

/// Fakes each command of the node, and logs the call with paths as the node sees them. Mounting the
/// passive image exposes its release file.
const FAKE_COMMAND: &str = r#"#!/bin/sh
PATH=/usr/bin:/bin host=$HOST_DIR
for word; do shift; set -- "$@" "${word#"$host"}"; done
set -- "${0##*/}" "$@"
echo "$*" >> "$host/calls"
case $* in
*loop*) mkdir "$host/tmp/etc" && cp "$host/previous" "$host/tmp/etc/kairos-release" ;;
umount*) rm -r "$host/tmp/etc" ;;
grub-editenv*) file=$host$2 && shift 3 && printf '%s\n' "$@" >> "$file" ;;
esac
"#;
const STATE: &str = "run/initramfs/cos-state";
const ACTIVE: &str = "root=LABEL=COS_ACTIVE cos-img/filename=/cOS/active.img";
const PASSIVE: &str = "root=LABEL=COS_PASSIVE cos-img/filename=/cOS/passive.img upgrade_failure";

struct Node(TestNode);

impl Node {
    /// Creates a worker that was upgraded from Kubernetes 1.35 to 1.36.
    fn upgraded() -> Self {
        let node = Self(TestNode::new());
        for name in ["mount", "umount", "grub-editenv"] {
            node.0.executable(&format!("host/bin/{name}"), FAKE_COMMAND);
        }
        node.write("proc/cmdline", ACTIVE);
        node.write("tmp/file", "");
        node.write("previous", "KAIROS_SOFTWARE_VERSION=\"v1.35.8+k3s1\"\n");
        node.write(
            "etc/kairos-release",
            "KAIROS_SOFTWARE_VERSION=v1.36.4+k3s1\n",
        );
        node.write(&format!("{STATE}/grub_boot_assessment"), "");
        node.write(&format!("{STATE}/cOS/active.img"), &"a".repeat(2048));
        node.write(&format!("{STATE}/cOS/passive.img"), &"p".repeat(2048));
        node
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path("host").join(path)
    }

    fn write(&self, path: &str, text: &str) {
        self.0.write(&format!("host/{path}"), text);
    }

    fn read(&self, path: &str) -> String {
        read(&self.path(path))
    }

    /// Enables an extension as kairos-agent v4.9.3 does. `path` is `KIND/SLOT/FILE`.
    fn enable(&self, path: &str) {
        let (kind, rest) = path.split_once('/').unwrap();
        let (_, file) = rest.split_once('/').unwrap();
        self.write(&format!("var/lib/kairos/{kind}/{file}"), "");
        let link = format!("host/var/lib/kairos/{path}");
        self.0.link(&link, &format!("../{file}"));
    }

    /// Runs a step. Returns its message as an error if it fails.
    fn run(&self, step: &str) -> Result<String, String> {
        let command = RollbackScope::AnyImage.command(step.parse().unwrap());
        let outcome = self.0.run_agent(&command);
        if outcome.status == 0 {
            Ok(outcome.termination)
        } else {
            Err(outcome.termination)
        }
    }
}

#[test]
fn datastore_prevents_kubernetes_downgrade() {
    let node = Node::upgraded();
    assert_eq!(node.run("preflight"), Ok(String::new()));
    node.write("var/lib/rancher/k3s/server/db/state.db", "");
    let rejection = node.run("preflight").unwrap_err();
    assert!(
        rejection.contains("Kubernetes 1.35, which may not read"),
        "{rejection}"
    );
    assert!(rejection.contains("restore a snapshot"), "{rejection}");
    let node = Node::upgraded();
    node.write("var/lib/etcd/member/snap/db", "");
    for same in [
        "KAIROS_SOFTWARE_VERSION=v1.36.1+k3s1\n",
        "KAIROS_VERSION=v3\n",
    ] {
        node.write("previous", same);
        assert_eq!(node.run("preflight"), Ok(String::new()), "{same}");
    }
}

const FIRMWARE: &str = "extensions/active/linux-firmware-iwlwifi.sysext.raw";

mod extensions {
    use super::*;

    impl Node {
        /// Enables an extension, and loads it as a boot does.
        pub(super) fn load(&self, path: &str) {
            self.enable(path);
            let (kind, _) = path.split_once('/').unwrap();
            let (_, file) = path.rsplit_once('/').unwrap();
            let link = format!("host/run/{kind}/{file}");
            self.0.link(&link, &format!("/var/lib/kairos/{path}"));
        }

        /// Returns the working links of the passive slot.
        pub(super) fn passive(&self, kind: &str) -> Vec<String> {
            let host = HostRoot::open(&self.path("")).unwrap();
            let directory = format!("var/lib/kairos/{kind}/passive");
            let mut names: Vec<String> = fs::read_dir(self.path(&directory))
                .into_iter()
                .flatten()
                .map(|link| link.unwrap().file_name().into_string().unwrap())
                .filter(|name| host.exists(&format!("{directory}/{name}")))
                .collect();
            names.sort();
            names
        }

        fn upgrade(&self) {
            let outcome = self.0.run(&["run", "active"]);
            assert_eq!((outcome.status, &*outcome.termination), (0, ""));
        }
    }

    #[test]
    fn upgrade_enables_them_for_previous_image() {
        let node = Node::upgraded();
        for path in [
            "extensions/active/k3s-v1.32.1+k3s1.raw",
            "extensions/common/tools.raw",
            "confexts/active/wifi.raw",
        ] {
            node.load(path);
        }
        node.enable("extensions/passive/k3s-v1.31.5+k3s1.raw");
        node.enable("extensions/passive/debug.raw");
        node.upgrade();
        let expected = ["debug.raw", "k3s-v1.32.1+k3s1.raw"];
        assert_eq!(node.passive("extensions"), expected);
        assert_eq!(node.passive("confexts"), ["wifi.raw"]);
    }

    /// Agents up to v4.7.2 write absolute links. immucore v4.9.3 checks each extension from outside
    /// the node's root, as this test does, and skips one whose link leads nowhere.
    #[test]
    fn absolute_links_work_from_initramfs() {
        let links = [
            ("extensions/active/a.raw", "var/lib/kairos/extensions/a.raw"),
            ("extensions/common/b.raw", "var/lib/kairos/extensions/b.raw"),
            ("extensions/passive/c.raw", "usr/local/images/c-1.2.raw"),
            ("confexts/recovery/d.raw", "var/lib/kairos/confexts/d.raw"),
        ];
        for command_line in [ACTIVE, PASSIVE] {
            let node = Node::upgraded();
            node.write("proc/cmdline", command_line);
            for (link, file) in links {
                node.write(file, file);
                let link = format!("host/var/lib/kairos/{link}");
                node.0.link(&link, &format!("/{file}"));
            }
            // The second upgrade must not take the rewritten links for its own.
            node.upgrade();
            node.upgrade();
            for (link, file) in links {
                assert_eq!(node.read(&format!("var/lib/kairos/{link}")), file);
            }
        }
    }

    /// The administrator has prepared the active slot for the new image, and may have broken it.
    #[test]
    fn previous_image_gets_those_that_it_has_loaded() {
        let node = Node::upgraded();
        node.load("extensions/active/old.raw");
        fs::remove_file(node.path("var/lib/kairos/extensions/active/old.raw")).unwrap();
        node.enable("extensions/active/new.raw");
        node.upgrade();
        assert_eq!(node.passive("extensions"), ["old.raw"]);

        // The link of an earlier upgrade does not outlive its image.
        fs::remove_file(node.path("run/extensions/old.raw")).unwrap();
        node.upgrade();
        assert_eq!(node.passive("extensions"), [""; 0]);
    }

    #[test]
    fn all_of_active_slot_count_if_loaded_ones_are_unknown() {
        let node = Node::upgraded();
        node.enable("extensions/active/firmware.raw");
        node.0
            .link("host/var/lib/kairos/extensions/active/deleted.raw", "/gone");
        node.upgrade();
        assert_eq!(node.passive("extensions"), ["firmware.raw"]);
    }

    #[test]
    fn running_passive_image_keeps_its_own() {
        let node = Node::upgraded();
        node.write("proc/cmdline", PASSIVE);
        node.enable("extensions/active/k3s-v1.32.1.raw");
        node.enable("extensions/passive/k3s-v1.31.5.raw");
        node.upgrade();
        assert_eq!(node.passive("extensions"), ["k3s-v1.31.5.raw"]);
    }

    #[test]
    fn rollback_adds_those_that_previous_image_has_in_no_version() {
        let node = Node::upgraded();
        node.load("extensions/active/firmware.raw");
        node.load("extensions/active/k3s-v1.32.1.k3s1.raw");
        node.enable("extensions/passive/k3s-v1.31.5.k3s1.raw");
        assert_eq!(node.run("preflight"), Ok(String::new()));
        assert_eq!(node.run("apply"), Ok(String::new()));
        let expected = ["firmware.raw", "k3s-v1.31.5.k3s1.raw"];
        assert_eq!(node.passive("extensions"), expected);
    }
}

#[test]
fn preview_and_upgrade_warn_of_kernel_arguments_of_active_slot() {
    let mut node = Node::upgraded();
    node.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    node.write("oem/grubenv", "extra_active_cmdline=net.ifnames=0\n");
    node.0.variables = vec![("PREVIEW", "yes".to_owned())];
    for step in ["preflight", "run"] {
        let outcome = node.0.run(&[step, "active"]);
        assert_eq!(outcome.status, 0, "{outcome:?}");
        let warning = "extra_active_cmdline of /oem/grubenv";
        assert!(outcome.termination.contains(warning), "{outcome:?}");
    }
}

#[test]
fn unbootable_previous_image_is_rejected() {
    let passive = format!("{STATE}/cOS/passive.img");
    for (path, text, expected) in [
        (
            "proc/cmdline",
            "cos-img/filename=/cOS/recovery.img",
            "neither",
        ),
        ("proc/cmdline", "rd.immucore.uki active.img", "neither"),
        (&passive, &"a".repeat(2048), "There is no previous image"),
    ] {
        let node = Node::upgraded();
        node.write(path, text);
        let rejection = node.run("preflight").unwrap_err();
        assert!(rejection.contains(expected), "{rejection}");
    }
    for (missing, expected) in [
        ("cOS/passive.img", "There is no previous image"),
        ("grub_boot_assessment", "only once"),
    ] {
        let node = Node::upgraded();
        fs::remove_file(node.path(STATE).join(missing)).unwrap();
        let rejection = node.run("preflight").unwrap_err();
        assert!(rejection.contains(expected), "{rejection}");
    }
}

#[test]
fn completed_rollback_is_not_repeated() {
    let node = Node::upgraded();
    node.write("proc/cmdline", PASSIVE);
    assert_eq!(node.run("preflight"), Ok(String::new()));
    assert_eq!(node.run("apply"), Ok(String::new()));
    let skip = node.run("preflight").unwrap();
    assert!(
        skip.starts_with("UpToDate; The node runs its previous image already"),
        "{skip}"
    );
}

#[test]
fn apply_marks_active_system_as_failed() {
    let node = Node::upgraded();
    node.write("oem/grubenv", "next_entry=cos\n");
    assert_eq!(node.run("apply"), Ok(String::new()));
    assert_eq!(
        node.read(&format!("{STATE}/boot_assessment")),
        "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n"
    );
    assert_eq!(node.read("oem/grubenv"), "next_entry=cos\nnext_entry=\n");
    assert!(!node.path("usr/local/grubenv").exists());
    let calls = node.read("calls");
    assert!(
        calls.contains(&format!("mount -o remount,rw /{STATE}\n")),
        "{calls}"
    );
    assert!(
        calls.ends_with(&format!("mount -o remount,ro /{STATE}\n")),
        "{calls}"
    );
}

#[test]
fn verify_requires_previous_image() {
    let node = Node::upgraded();
    let failure = node.run("verify").unwrap_err();
    assert!(
        failure.contains("did not boot its previous image"),
        "{failure}"
    );
    node.write("proc/cmdline", PASSIVE);
    let message = node.run("verify").unwrap();
    assert!(
        message.starts_with("RolledBack; The node runs its previous image"),
        "{message}"
    );
}

#[test]
fn verification_tells_rebuilds_apart() {
    let node = Node::upgraded();
    node.write("proc/cmdline", PASSIVE);
    node.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    node.write("etc/kairos-image-digest", "sha256:0123456789abcdef\n");
    let message = node.run("verify").unwrap();
    assert!(
        message.starts_with("RolledBack v1@sha256:0123456789ab; "),
        "{message}"
    );
}

/// Returns each failure of a rollback, with its situation.
pub(crate) fn failures() -> Vec<(&'static str, String)> {
    type Change = fn(&Node);
    let situations: [(&str, &str, Change); 5] = [
        ("the recovery system runs", "preflight", |node| {
            node.write("proc/cmdline", "cos-img/filename=/cOS/recovery.img");
        }),
        ("no previous image", "preflight", |node| {
            node.write(&format!("{STATE}/cOS/passive.img"), &"a".repeat(2048));
        }),
        ("no boot assessment", "preflight", |node| {
            node.0.remove(&format!("host/{STATE}/grub_boot_assessment"));
        }),
        ("an older datastore", "preflight", |node| {
            node.write("var/lib/etcd/member/snap/db", "");
        }),
        ("the same system boots", "verify", |_| {}),
    ];
    situations
        .into_iter()
        .map(|(situation, step, change)| {
            let node = Node::upgraded();
            change(&node);
            (situation, node.run(step).unwrap_err())
        })
        .collect()
}

/// The rollback of `rollbackOnFailure`, after real runs of the upgrade's command.
mod automatic {
    use super::*;

    /// Returns a node that has booted the image of request 1. `variables` are those of the command.
    fn upgraded(variables: &[&'static str]) -> Node {
        let mut node = Node::upgraded();
        node.0.variables = variables
            .iter()
            .map(|name| (*name, "yes".to_owned()))
            .collect();
        install(&node, &["request=1"]);
        node
    }

    fn install(node: &Node, options: &[&str]) {
        let outcome = node.0.run(&[&["run", "active"], options, &["--"]].concat());
        assert_eq!(outcome.status, 0, "{outcome:?}");
    }

    fn run(node: &Node, step: &str) -> (i32, String) {
        let scope = RollbackScope::InstalledFor("1".to_owned());
        let outcome = node.0.run_agent(&scope.command(step.parse().unwrap()));
        (outcome.status, outcome.termination)
    }

    fn assert_skipped(node: &Node, why: &str) {
        let (status, message) = run(node, "preflight");
        assert!(
            status == 0 && message.starts_with("NotRolledBack; ") && message.contains(why),
            "{status}: {message}"
        );
    }

    #[test]
    fn image_of_request_is_rolled_back() {
        let node = upgraded(&[]);
        assert_eq!(run(&node, "preflight"), (0, String::new()));
        assert_eq!(run(&node, "apply"), (0, String::new()));
        // The same holds after the watchdog's fallback.
        node.write("proc/cmdline", PASSIVE);
        assert!(run(&node, "preflight").1.starts_with("UpToDate; "));
    }

    // The second upgrade leaves no note if it is `kairos-agent upgrade` at the console.
    #[test]
    fn repaired_node_is_not_changed() {
        for options in [&["request=2"][..], &[]] {
            let node = upgraded(&[]);
            install(&node, options);
            assert_skipped(&node, "last upgrade was not this one");
            let assessment = node.read(&format!("{STATE}/boot_assessment"));
            assert_eq!(run(&node, "apply").0, 1);
            assert_eq!(node.read(&format!("{STATE}/boot_assessment")), assessment);
        }
    }

    /// Returns a node that runs the image of request 1, and has failed with it.
    fn failed(release: &str) -> Node {
        let mut node = Node::upgraded();
        node.0.write("image/etc/kairos-release", release);
        install(&node, &["request=1"]);
        node.write("etc/kairos-release", release);
        node.write("oem/grubenv", "");
        node.0
            .fake_command("grub2-editenv", "#!/bin/sh\necho \"$3\" > \"$1\"\n");
        node.0.variables = ["NODE_IS_UNVERIFIED", "NODE_RUNS_FAILED_SYSTEM"]
            .map(|name| (name, "yes".to_owned()))
            .into();
        node
    }

    fn has_good_image(node: &Node) -> bool {
        node.read(&format!("{STATE}/cOS/passive.img")) == "a".repeat(2048)
    }

    const V2: &str = "KAIROS_VERSION=v2\n";

    #[test]
    fn no_retry_replaces_good_image() {
        for (release, options) in [
            (V2, ["request=1", "any-version"]),
            (V2, ["request=2", "any-version"]),
            ("KAIROS_ID=kairos\n", ["request=1", "recheck"]),
        ] {
            let node = failed(release);
            install(&node, &options);
            assert!(has_good_image(&node), "{release} {options:?}");
        }
    }

    const NOTE: &str = "usr/local/.kairos/last-upgrade.json";

    #[test]
    fn note_of_format_1_protects_good_image() {
        let node = failed(V2);
        let mut old: serde_json::Value = node.read(NOTE).parse().unwrap();
        let fields = old.as_object_mut().unwrap();
        fields.remove("changes_kubernetes").unwrap();
        node.write(NOTE, &old.to_string());
        assert_eq!(run(&node, "preflight"), (0, String::new()));
        install(&node, &["request=1", "any-version"]);
        assert!(has_good_image(&node));
    }

    #[test]
    fn unreadable_note_stops_only_same_image() {
        let node = failed(V2);
        node.write(NOTE, "{");
        assert_skipped(&node, NOTE);
        let outcome = node.0.run(&["run", "active", "request=1", "--"]);
        assert_eq!(outcome.status, 1);
        assert!(outcome.termination.contains(NOTE), "{outcome:?}");
        assert!(has_good_image(&node));

        node.0
            .write("image/etc/kairos-release", "KAIROS_VERSION=v3\n");
        install(&node, &["request=2"]);
        assert!(node.read(NOTE).contains(r#""request":"2""#));
    }

    #[test]
    fn retry_after_unfinished_rollback_keeps_good_image() {
        let node = failed(V2);
        assert_eq!(run(&node, "apply").0, 0);
        install(&node, &["request=1", "recheck"]);
        assert!(has_good_image(&node));
        assert_eq!(node.read("oem/grubenv"), "next_entry=cos\n");
        assert_eq!(run(&node, "preflight"), (0, String::new()));
    }

    // The Job repeats its Pod if the node loses power just after the write.
    #[test]
    fn force_writes_once_for_each_request() {
        let mut node = failed(V2);
        node.0.variables.clear();
        install(&node, &["request=1"]);
        assert!(has_good_image(&node));
        install(&node, &["request=2"]);
        assert!(!has_good_image(&node));
    }

    #[test]
    fn forced_retry_installs_rebuilt_image() {
        let node = failed(V2);
        let other_layers = "overlay / overlay rw,lowerdir=/7,upperdir=/8 0 0\n";
        node.0.write("image/proc/mounts", other_layers);
        install(&node, &["request=1"]);
        assert!(!has_good_image(&node));
    }

    #[test]
    fn node_that_was_up_to_date_is_skipped() {
        assert_skipped(&Node::upgraded(), "last upgrade was not this one");
    }

    #[test]
    fn failed_previous_image_is_not_booted() {
        let node = upgraded(&["NODE_RUNS_FAILED_SYSTEM"]);
        assert_skipped(&node, "The previous image has failed on this node too.");
    }

    // The Node still has its `failed-system` annotation, but the passive slot keeps the image from
    // before the failure.
    #[test]
    fn image_before_earlier_fallback_is_booted() {
        let mut node = Node::upgraded();
        node.write("proc/cmdline", PASSIVE);
        node.0.variables = vec![("NODE_RUNS_FAILED_SYSTEM", "yes".to_owned())];
        install(&node, &["request=1"]);
        node.write("proc/cmdline", ACTIVE);
        assert_eq!(run(&node, "preflight"), (0, String::new()));
    }

    #[test]
    fn node_with_extension_is_rolled_back() {
        let node = upgraded(&[]);
        node.load(FIRMWARE);
        for step in ["preflight", "apply"] {
            assert_eq!(run(&node, step), (0, String::new()));
        }
        assert_eq!(node.passive("extensions").len(), 1);
    }

    #[test]
    fn control_plane_keeps_new_kubernetes_minor() {
        let node = upgraded(&[]);
        node.write("var/lib/rancher/k3s/server/db/state.db", "");
        assert_skipped(&node, "Kubernetes 1.35, which may not read");
        assert_skipped(&node, "restore a snapshot");
    }

    #[test]
    fn watchdog_is_told_before_write() {
        let node = upgraded(&[]);
        node.write("run/rollback-watchdog/plan.json", "");
        node.0.executable(
            "host/bin/grub-editenv",
            "#!/bin/sh\n[ -e \"$HOST_DIR/run/rollback-watchdog/rollback\" ]\n",
        );
        assert_eq!(run(&node, "apply"), (0, String::new()));
    }
}
