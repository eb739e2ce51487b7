//! Runs the steps of an upgrade and a rollback against temporary root directories.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod cancel;
mod cluster;
mod control_plane;
mod digest;
mod image_files;
mod installed;
mod machines;
mod messages;
mod preflight;
mod rollback;
mod space;
mod test_node;
mod trusted_boot;
mod verify;
mod versions;
mod watchdog;

use api_types::agent::Step;
use test_node::{INSTALLS, TestNode, read};

const HEAD: &str = "image: v2; node: ";

/// Returns a call as the fake agent logs it.
fn call(arguments: &[&str]) -> String {
    arguments
        .iter()
        .map(|argument| format!("{}:{argument},", argument.len()))
        .collect::<Vec<_>>()
        .concat()
}

const SOURCE: &str = "dir:/tmp/image";
const ALWAYS: [&str; 6] = [
    "--exclude-path",
    "/oem/grubenv",
    "--exclude-path",
    "/etc/hostname",
    "--exclude-path",
    "/etc/resolv.conf",
];

mod agent_calls {
    use super::*;

    #[test]
    fn arguments_match_stage_and_options() {
        let node = TestNode::new();
        node.add_recovery();
        let active = call(&[&["upgrade", "--source", SOURCE][..], &ALWAYS].concat());
        let recovery =
            call(&[&["upgrade", "--recovery", "--source", SOURCE][..], &ALWAYS].concat());
        let debug = call(&[&["--debug", "upgrade", "--source", SOURCE][..], &ALWAYS].concat());
        for (args, calls) in [
            (&["active"][..], vec![active.clone()]),
            (&["recovery"], vec![recovery.clone()]),
            // The recovery system follows in another NodeOp.
            (&["before-recovery"], vec![active.clone()]),
            (&["active", "debug"], vec![debug]),
            (&["active", "recheck"], vec![active]),
        ] {
            let outcome = node.run(&[&["run"][..], args, &["--"]].concat());
            assert_eq!(outcome.status, 0, "{args:?}: {}", outcome.output);
            assert_eq!(outcome.agent, calls, "{args:?}");
            assert_eq!(outcome.termination, "");
        }
        let hosts = std::fs::read_to_string(node.path("image/tmp/image/etc/hosts")).unwrap();
        assert_eq!(hosts, "127.0.0.1 localhost\n::1 localhost\n");
    }

    /// The result has to equal that of `kairos-agent upgrade --source oci:...` on the node itself.
    #[test]
    fn rsync_keeps_mnt_hard_links_and_capabilities() {
        for (version, attributes) in [
            ("ACLs, xattrs", "--xattrs --filter=-x! security.capability "),
            ("ACLs, no xattrs", ""),
        ] {
            let node = TestNode::new();
            let rsync = format!(
                "#!/bin/sh\ncase $* in --version) echo '{version}' ;; *) echo \"$*\" > \
                 \"$FAKE/rsync\" ;; esac\n"
            );
            node.fake_command("rsync", &rsync);
            let agent = "#!/bin/sh
case $* in *--help*) exit ;; esac
rsync --archive --exclude=/opt/* --exclude=/mnt --exclude=/run / /target/
";
            node.fake_command("kairos-agent", &format!("{agent}{INSTALLS}"));
            let outcome = node.run(&["run", "active", "--"]);
            assert_eq!(outcome.status, 0, "{}", outcome.output);
            assert_eq!(
                read(&node.path("fake/rsync")),
                format!(
                    "--hard-links {attributes}--archive --exclude=/opt/* --exclude=/mnt/* \
                     --exclude=/run / /target/\n"
                )
            );
        }
    }

    #[test]
    fn excluded_paths_pass_unchanged() {
        let node = TestNode::new();
        let paths = [
            "/plain",
            "/with a space",
            "/it's",
            "/\"quoted\"",
            "--recovery",
            "-",
            "--",
            "/two\nlines",
            "/$(touch $CANARY)",
            "/`touch $CANARY`",
            "/*",
            "",
            "/back\\slash\\n",
        ];
        let outcome = node.run(&[&["run", "active", "--"][..], &paths].concat());
        assert_eq!(outcome.status, 0, "{}", outcome.output);
        let mut expected = vec!["upgrade", "--source", SOURCE];
        expected.extend(ALWAYS);
        for path in paths {
            expected.extend(["--exclude-path", path]);
        }
        assert_eq!(outcome.agent, [call(&expected)]);
    }

    #[test]
    fn old_agent_rejects_only_user_exclusions() {
        let node = TestNode::new();
        node.agent_help("--source value  --recovery");
        let usual = node.run(&["run", "active", "--"]);
        assert_eq!(usual.agent, [call(&["upgrade", "--source", SOURCE])]);
        let rejected = node.run(&["run", "active", "--", "/opt"]);
        assert_eq!((rejected.status, rejected.agent), (1, vec![]));
        assert!(
            rejected.termination.contains("Remove spec.excludePaths"),
            "{}",
            rejected.termination
        );
        assert_eq!(rejected.mounts, Vec::<String>::new());
    }

    /// kairos-agent shuts the node down if a cloud config sets `upgrade.reboot` or
    /// `upgrade.poweroff`.
    #[test]
    fn agent_cannot_reboot_node() {
        let node = TestNode::new();
        for binary in ["reboot", "shutdown", "poweroff"] {
            node.fake_command(binary, "#!/bin/sh\necho \"$0\" >> \"$FAKE/ended\"\n");
        }
        // On some machines, /bin/sh prefers its built-in reboot, which really reboots.
        let agent = "#!/bin/sh
case $* in *--help*) exit ;; esac
for binary in reboot shutdown poweroff; do dash -c \"$binary\"; done
";
        node.fake_command("kairos-agent", &format!("{agent}{INSTALLS}"));
        let outcome = node.run(&["run", "before-recovery", "--"]);
        assert_eq!(outcome.status, 0, "{}", outcome.output);
        assert_eq!(read(&node.path("fake/ended")), "");
    }
}

mod mounts {
    use super::*;

    #[test]
    fn host_dev_and_run_are_mounted() {
        let node = TestNode::new();
        let outcome = node.run(&["run", "before-recovery", "--"]);
        let mount = |directory: &str| {
            let path = |root: &str| {
                node.path(&format!("{root}/{directory}"))
                    .display()
                    .to_string()
            };
            format!("-o rbind {} {}", path("host"), path("image"))
        };
        // This mount is not recursive, so it has no Secret and no other volume of the Pod.
        let source = format!("-o bind {0} {0}/tmp/image", node.path("image").display());
        assert_eq!(outcome.mounts, [mount("dev"), mount("run"), source.clone()]);
        let variables = "sys/firmware/efi/efivars";
        std::fs::create_dir_all(node.path("host").join(variables)).unwrap();
        let outcome = node.run(&["run", "active", "--"]);
        assert_eq!(
            outcome.mounts,
            [mount("dev"), mount("run"), mount(variables), source]
        );
    }

    /// Kubernetes mounts its own files over these files of the image.
    #[test]
    fn pod_files_stay_out_of_new_system() {
        let node = TestNode::new();
        let names = ["hosts", "hostname", "resolv.conf"];
        let mounts = names.map(|name| format!("/dev/vda1 /etc/{name} ext4 rw 0 0\n"));
        let upgrade = &["upgrade", "--source", SOURCE][..];
        for (own, excluded, hosts) in [
            ("of the image\n", &ALWAYS[..2], "of the image\n"),
            ("", &ALWAYS, "127.0.0.1 localhost\n::1 localhost\n"),
        ] {
            for name in names {
                node.write(&format!("image/etc/{name}"), "of the Pod\n");
                node.write(&format!("image/tmp/image/etc/{name}"), own);
            }
            node.write("image/proc/mounts", &mounts.concat());
            let outcome = node.run(&["run", "active", "--"]);
            assert_eq!(outcome.agent, [call(&[upgrade, excluded].concat())]);
            assert_eq!(read(&node.path("image/tmp/image/etc/hosts")), hosts);
            for name in names {
                assert_eq!(read(&node.path("image/etc").join(name)), "of the Pod\n");
            }
        }
    }

    #[test]
    fn non_utf8_mount_path_is_tolerated() {
        let node = TestNode::new();
        let mounts = b"//nas/b\xfcro /host/mnt cifs rw 0 0\n/dev/vda1 /etc/hosts ext4 rw 0 0\n";
        std::fs::write(node.path("image/proc/mounts"), mounts).unwrap();
        assert_eq!(node.run(&["run", "active", "--"]).status, 0);
    }

    #[test]
    fn failed_bind_mount_prevents_install() {
        let node = TestNode::new();
        node.fake_command("mount", "#!/bin/sh\n[ $2 != bind ]\n");
        let outcome = node.run(&["run", "active", "--"]);
        assert_eq!((outcome.status, outcome.agent), (1, vec![]));
    }

    #[test]
    fn unreadable_mount_table_prevents_install() {
        let node = TestNode::new();
        std::fs::remove_file(node.path("image/proc/mounts")).unwrap();
        let outcome = node.run(&["run", "active", "--"]);
        assert_eq!(outcome.status, 1, "{outcome:?}");
        assert!(outcome.termination.contains("/proc/mounts"), "{outcome:?}");
        assert!(outcome.agent.is_empty(), "{outcome:?}");
    }

    #[test]
    fn agent_keeps_pod_dns() {
        let node = TestNode::new();
        node.link("image/etc/resolv.conf", "../run/stub-resolv.conf");
        node.write("image/run/stub-resolv.conf", "of the Pod\n");
        node.write("host/run/stub-resolv.conf", "of the node\n");
        let mount = "#!/bin/sh\ncase $3 in */run) cp $3/*.conf $4 ;; *.conf) cp $3 $4 ;; esac\n";
        node.fake_command("mount", mount);
        assert_eq!(node.run(&["run", "active", "--"]).status, 0);
        assert_eq!(read(&node.path("image/etc/resolv.conf")), "of the Pod\n");
    }

    #[test]
    fn resolv_conf_symlink_is_kept() {
        let node = TestNode::new();
        let target = "../run/systemd/resolve/stub-resolv.conf";
        node.link("image/tmp/image/etc/resolv.conf", target);
        let outcome = node.run(&["run", "active", "--"]);
        let upgrade = &["upgrade", "--source", SOURCE][..];
        assert_eq!(outcome.agent, [call(&[upgrade, &ALWAYS[..4]].concat())]);
    }
}

mod next_boot {
    use super::*;

    #[test]
    fn agent_entry_reaches_node() {
        for (before, after) in [
            (
                Some("saved_entry=cos\n"),
                "saved_entry=cos\nnext_entry=cos\n",
            ),
            (None, "next_entry=cos\n"),
        ] {
            let node = TestNode::new();
            node.write("image/oem/grubenv", "of the image\n");
            if let Some(before) = before {
                node.write("host/oem/grubenv", before);
            }
            let outcome = node.run(&["run", "active", "--"]);
            assert_eq!(outcome.status, 0, "{}", outcome.output);
            assert_eq!(read(&node.path("host/oem/grubenv")), after);
        }
    }

    /// After a fallback, GRUB in Kairos up to v4.1 does not try the new system unless it is
    /// selected. The variables of a fallback can also be left over on a node that runs its active
    /// system.
    #[test]
    fn new_system_is_always_selected() {
        for (command_line, chosen) in [
            ("root=LABEL=COS_PASSIVE", "next_entry=cos\n"),
            ("root=LABEL=COS_ACTIVE", "next_entry=cos\n"),
        ] {
            let node = TestNode::new();
            node.boots(command_line);
            node.fake_command("kairos-agent", &format!("#!/bin/sh\n{INSTALLS}"));
            node.fake_command("grub2-editenv", "#!/bin/sh\necho \"$3\" >> \"$1\"\n");
            let outcome = node.run(&["run", "active", "--"]);
            assert_eq!(outcome.status, 0, "{}", outcome.output);
            assert_eq!(read(&node.path("host/oem/grubenv")), chosen);
        }
    }

    #[test]
    fn missing_oem_partition_is_tolerated() {
        let node = TestNode::new();
        std::fs::remove_dir(node.path("host/oem")).unwrap();
        let outcome = node.run(&["run", "active", "--"]);
        assert_eq!((outcome.status, outcome.agent.len()), (0, 1));
        assert!(!node.path("host/oem").exists());
    }
}

mod retries {
    use super::*;

    #[test]
    fn booted_image_is_rewritten_only_if_forced() {
        let node = TestNode::new();
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
        let retried = node.run(&["run", "active", "recheck", "--"]);
        assert_eq!(
            (retried.status, retried.agent, retried.mounts),
            (0, vec![], vec![])
        );
        let with_recovery = node.run(&["run", "after-active", "recheck", "--"]);
        assert_eq!(with_recovery.agent.len(), 1, "only the recovery system");
        assert!(with_recovery.agent[0].contains("--recovery"));
        let forced = node.run(&["run", "before-recovery", "--"]);
        assert_eq!(forced.agent.len(), 1);
        assert!(!forced.agent[0].contains("--recovery"));
    }

    /// Otherwise the agent replaces the running system, to which the node falls back.
    #[test]
    fn same_image_is_written_once_per_boot() {
        let node = TestNode::new();
        let upgrade = ["run", "active", "--"];
        assert_eq!(node.run(&upgrade).agent.len(), 1);
        let second = node.run_again(&upgrade);
        assert_eq!((second.status, second.agent), (0, vec![]));
        // The node still boots the new system next.
        assert_eq!(read(&node.path("host/oem/grubenv")), "next_entry=cos\n");
        assert_eq!(node.run(&upgrade).agent.len(), 1, "after a boot");
    }

    #[test]
    fn other_image_is_written_in_same_boot() {
        let node = TestNode::new();
        let writes = |layers: &str, container: &str, paths: &[&str]| {
            let root = format!("overlay / overlay rw,lowerdir={layers},upperdir={container}/fs");
            let mounts = format!("{root},workdir={container}/work 0 0\nproc /proc proc rw 0 0\n");
            node.write("image/proc/mounts", &mounts);
            let arguments = [&["run", "active", "--"][..], paths].concat();
            !node.run_again(&arguments).agent.is_empty()
        };
        assert!(writes("7/fs:3/fs", "20", &[]));
        assert!(!writes("7/fs:3/fs", "21", &[]), "the same image");
        assert!(writes("8/fs:3/fs", "22", &[]), "new content of a tag");
        assert!(writes("8/fs:3/fs", "23", &["/opt"]), "without a path");
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v3\n");
        assert!(writes("8/fs:3/fs", "24", &["/opt"]), "another version");
    }

    /// The previous upgrade moved the running system to the passive slot, which the agent would
    /// overwrite.
    #[test]
    fn other_image_keeps_running_system() {
        let node = TestNode::new();
        let image = |file: &str| node.path("image").join(file).display().to_string();
        let shown = format!("-o bind {} {}", image("tmp/cmdline"), image("proc/cmdline"));
        for (system, is_shown) in [("active", false), ("passive", true)] {
            node.write(
                "image/sys/block/loop3/loop/backing_file",
                &format!("/run/initramfs/cos-state/cOS/{system}.img\n"),
            );
            let outcome = node.run(&["run", "active", "--"]);
            assert_eq!(outcome.agent.len(), 1, "{}", outcome.output);
            assert_eq!(outcome.mounts.contains(&shown), is_shown, "{system}");
        }
        assert_eq!(
            read(&node.path("image/tmp/cmdline")),
            "quiet root=LABEL=COS_PASSIVE ro\n"
        );
    }

    #[test]
    fn failed_run_forces_rewrite() {
        let node = TestNode::new();
        let calls = || node.run_again(&["run", "active", "--"]).agent.len();
        assert_eq!(calls(), 1);
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v3\n");
        node.agent_fails();
        assert_eq!([calls(), calls()], [1, 1]);
        node.remove("fake/fails");
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v2\n");
        assert_eq!([calls(), calls()], [1, 0]);
    }
}

mod failures {
    use super::*;

    #[test]
    fn agent_failure_fails_job_with_its_message() {
        let node = TestNode::new();
        node.agent_fails();
        let outcome = node.run(&["run", "before-recovery", "--"]);
        assert_eq!((outcome.status, outcome.agent.len()), (7, 1));
        assert!(
            outcome
                .output
                .trim_end()
                .ends_with("no space left on device"),
            "{}",
            outcome.output
        );
        assert!(
            outcome.termination.starts_with("No space left on device. "),
            "{outcome:?}"
        );
        // kairos-agent rejects some older images.
        node.fake_command("debugfs", "#!/bin/sh\necho KAIROS_VERSION=v2\n");
        node.fake_command("e2fsck", "#!/bin/sh\n");
        let outcome = node.run(&["run", "active", "--"]);
        let advice = "no space left on device.\nnext step: The node's previous image has this \
            version. To boot it, run kubectl kairos rollback NODE.";
        assert_eq!(outcome.status, 7);
        assert!(outcome.termination.ends_with(advice), "{outcome:?}");
    }

    #[test]
    fn failed_write_starts_with_cause() {
        // The log format of kairos-agent v2.31, around what rsync prints on a full disk.
        let logged = "\x1b[90m2026-12-30T04:00:00Z\x1b[0m \x1b[31mERR\x1b[0m";
        let rsync = format!(
            "{logged} rsync finished with errors: exit status 11, sending incremental file list\n\
             rsync: [sender] write error: Broken pipe (32)\n\
             \r  32.77K   1%    0.00kB/s    0:00:00  rsync: [receiver] write failed on \"{}\": \
             No space left on device (28)\n\
             rsync error: error in file IO (code 11) at receiver.c(657) [receiver=3.5.0]\n\n",
            "/long".repeat(100)
        );
        let end = format!(
            "{logged} Failed deploying image: exit status 11\n1 error occurred:\n\
             \t* exit status 11\n\n"
        );
        for (output, ending, expected) in [
            (rsync + &end, "exit 1", "No space left on device. "),
            (end, "exit 1", "Failed deploying image"),
            (
                format!("{logged} harmless\nno partition\n"),
                "exit 1",
                "no partition (",
            ),
            (
                "passwd: horse\n".to_owned(),
                "kill -9 $$",
                "kairos-agent was killed",
            ),
        ] {
            let node = TestNode::new();
            node.write("fake/printed", &output);
            let agent = format!("#!/bin/sh\ncat $FAKE/printed\n{ending}\n");
            node.fake_command("kairos-agent", &agent);
            for stage in ["active", "recovery"] {
                let outcome = node.run(&["run", stage, "--"]);
                assert!(outcome.termination.starts_with(expected), "{outcome:?}");
                assert!(outcome.termination.len() < 300, "{outcome:?}");
                assert!(outcome.output.contains(&output), "{outcome:?}");
            }
        }
    }

    #[test]
    fn failed_mount_quotes_command_error() {
        let node = TestNode::new();
        node.fake_command(
            "mount",
            "#!/bin/sh\necho 'mount: permission denied.' >&2\nexit 32\n",
        );
        let outcome = node.run(&["run", "active", "--"]);
        assert!(
            outcome.termination.ends_with("mount: permission denied."),
            "{outcome:?}"
        );
    }

    #[test]
    fn missing_agent_fails_before_any_change() {
        let node = TestNode::new();
        node.remove("bin/kairos-agent");
        for arguments in [&["preflight"][..], &["run", "active", "--"]] {
            let outcome = node.run(arguments);
            assert_eq!(
                (outcome.status, &*outcome.mounts),
                (1, &[][..]),
                "{}",
                outcome.output
            );
            assert_eq!(
                outcome.termination,
                "NoAgent; The image has no kairos-agent.\nnext step: Use a Kairos image."
            );
        }
    }

    #[test]
    fn unknown_steps_and_options_are_errors() {
        use clap::Parser as _;
        let mut command = api_types::agent::UpgradeOptions::default().command(Step::Apply, &[]);
        assert!(node_agent::Args::try_parse_from(&command).is_ok());
        let mut unknown_step = command.clone();
        "perhaps".clone_into(&mut unknown_step[2]);
        assert!(node_agent::Args::try_parse_from(unknown_step).is_err());
        command[3] = command[3].replace('{', r#"{"passive":true,"#);
        assert!(node_agent::Args::try_parse_from(command).is_err());
    }

    #[test]
    fn unmounted_host_root_is_an_error() {
        let node = TestNode::new();
        std::fs::remove_dir_all(node.path("host")).unwrap();
        for mode in ["preflight", "verify"] {
            let outcome = node.run(&[mode]);
            assert_eq!(outcome.status, 1);
            assert!(
                outcome.termination.contains("not mounted at"),
                "{}",
                outcome.termination
            );
        }
    }
}
