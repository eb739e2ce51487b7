//! Tests for the preflight, which runs before the node is cordoned.

use crate::test_node::TestNode;

/// Asserts that the preflight fails with this message and upgrades nothing.
fn fails(node: &TestNode, arguments: &[&str], message: &str) {
    let outcome = node.run(arguments);
    assert_eq!(
        (outcome.status, &*outcome.termination),
        (1, message),
        "{}",
        outcome.output
    );
    assert_eq!((outcome.agent, outcome.mounts), (vec![], vec![]));
    // Longer messages are truncated in the node's status.
    assert!(message.len() <= 512, "{} bytes", message.len());
}

/// Asserts that the preflight lets the upgrade continue.
fn passes(node: &TestNode, arguments: &[&str]) {
    let outcome = node.run(arguments);
    assert_eq!(
        (outcome.status, &*outcome.termination),
        (0, ""),
        "{}",
        outcome.output
    );
}

#[test]
fn same_version_is_skipped_unless_forced() {
    let node = TestNode::new();
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    let outcome = node.run(&["preflight", "active"]);
    assert_eq!(
        (outcome.status, &*outcome.termination),
        (0, "UpToDate v2; The node already runs v2.")
    );
    // The recovery system may have another version.
    passes(&node, &["preflight", "after-active"]);
    passes(&node, &["preflight", "any-version", "active"]);
}

/// The active system, which boots next, may have another version.
#[test]
fn passive_or_recovery_boot_prevents_skip() {
    let node = TestNode::new();
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    for label in ["COS_PASSIVE", "COS_SYSTEM"] {
        node.boots(&format!("root=LABEL={label}"));
        passes(&node, &["preflight", "active"]);
        let outcome = node.run(&["run", "active", "recheck", "--"]);
        assert_eq!(outcome.agent.len(), 1, "{label}: {}", outcome.output);
    }
}

/// The spec was edited after the new system was written, or an administrator has selected the
/// previous image.
#[test]
fn other_next_boot_prevents_skip() {
    const LOOP: &str = "image/sys/block/loop3/loop/backing_file";
    const ASSESSMENT: &str = "host/run/initramfs/cos-state/boot_assessment";
    let failed = "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n";
    let cases: &[(&[(&str, &str)], bool)] = &[
        (&[], true),
        (&[("host/run/kairos-upgrade-written", "v3 layers\n")], false),
        (
            &[
                ("host/run/kairos-upgrade-written", "v2 layers\n"),
                (LOOP, "/cOS/passive.img\n"),
            ],
            true,
        ),
        (
            &[(LOOP, "/run/initramfs/cos-state/cOS/passive.img\n")],
            false,
        ),
        (&[(LOOP, "/run/initramfs/cos-state/cOS/active.img\n")], true),
        (&[("host/oem/grubenv", "next_entry=fallback\n")], false),
        (&[("host/oem/grubenv", "saved_entry=fallback\n")], false),
        (
            &[("host/oem/grubenv", "saved_entry=fallback\nnext_entry=cos\n")],
            true,
        ),
        (
            &[("host/oem/grubenv", "saved_entry=cos\nnext_entry=\n")],
            true,
        ),
        // GRUB reads only the first of these files.
        (
            &[
                ("host/usr/local/grubenv", "next_entry=\n"),
                ("host/oem/grubenv", "next_entry=fallback\n"),
            ],
            true,
        ),
        (&[(ASSESSMENT, failed)], false),
        (
            &[
                (ASSESSMENT, failed),
                ("host/oem/grubenv", "next_entry=cos\n"),
            ],
            true,
        ),
        (
            &[(
                ASSESSMENT,
                "enable_boot_assessment=yes\nboot_assessment_tentative=\n",
            )],
            true,
        ),
    ];
    for (files, is_skipped) in cases {
        let node = TestNode::new();
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
        for (path, text) in *files {
            node.write(path, text);
        }
        let outcome = node.run_again(&["preflight", "active"]);
        assert_eq!(outcome.status, 0, "{files:?}: {}", outcome.output);
        assert_eq!(
            outcome.termination.starts_with("UpToDate v2"),
            *is_skipped,
            "{files:?}"
        );
        // The apply step repeats the check.
        let outcome = node.run_again(&["run", "active", "recheck", "--"]);
        let calls = usize::from(!is_skipped);
        assert_eq!(outcome.agent.len(), calls, "{files:?}: {}", outcome.output);
    }
}

#[test]
fn queued_upgrade_keeps_newer_version() {
    for (version, keeps) in [
        // Another major version may be another series of numbers.
        ("v3.0.0", false),
        ("v2.10.0", true),
        ("v1.0.0", false),
        ("", false),
        ("v2.9.0-rc1", false),
        // Not semver.
        ("v3", false),
    ] {
        let node = TestNode::new();
        let release = format!("KAIROS_ID=kairos\nKAIROS_VERSION={version}\n");
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v2.9.0\n");
        node.write("host/etc/kairos-release", &release);
        let outcome = node.run(&["preflight", "keep-newer", "active"]);
        let expected = format!(
            "NewerVersion {version}; The node got a newer system from another upgrade, and keeps \
             it."
        );
        let expected = if keeps { expected } else { String::new() };
        assert_eq!(outcome.termination, expected, "{}", outcome.output);
        passes(&node, &["preflight", "active", "Downgrade"]);
    }
}

#[test]
fn non_kairos_node_is_skipped() {
    let node = TestNode::new();
    node.remove("host/etc/kairos-release");
    node.boots("root=UUID=1");
    for arguments in [&["preflight", "active"][..], &["preflight", "any-version"]] {
        let outcome = node.run(arguments);
        let message = "NotKairos; The node does not run Kairos.";
        assert_eq!((outcome.status, &*outcome.termination), (0, message));
    }
    // With force, the boot state is enough.
    node.boots("root=LABEL=COS_ACTIVE");
    passes(&node, &["preflight", "any-version", "active"]);
}

#[test]
fn missing_admin_user_is_rejected() {
    let node = TestNode::new();
    node.agent_rejects("No users found. Set 'install.nousers: true' to allow it.");
    fails(
        &node,
        &["preflight", "active"],
        "NoAdminUser; No user is in the group admin, so nobody could log in after the \
         upgrade.\nnext step: Add such a user or install.nousers: true to a cloud config in /oem \
         of the node, and retry.",
    );
}

#[test]
fn unsupported_exclusions_are_rejected() {
    let node = TestNode::new();
    passes(&node, &["preflight", "active", "--", "/opt"]);
    node.agent_help("--source value  --recovery");
    passes(&node, &["preflight", "active"]);
    fails(
        &node,
        &["preflight", "any-version", "--", "/opt"],
        "NoExclusion; The kairos-agent of this image cannot exclude paths.\nnext step: Remove \
         spec.excludePaths.",
    );
}

#[test]
fn other_architecture_is_rejected() {
    let node = TestNode::new();
    let release = |architecture: &str| format!("KAIROS_VERSION=v3\n{architecture}\n");
    node.write("image/etc/kairos-release", &release("KAIROS_ARCH=arm64"));
    passes(&node, &["preflight", "active"]);
    node.write("host/etc/kairos-release", "KAIROS_TARGETARCH=aarch64\n");
    passes(&node, &["preflight", "active"]);
    node.write("host/etc/kairos-release", "KAIROS_ARCH=x86_64\n");
    fails(
        &node,
        &["preflight", "active"],
        "WrongArchitecture; The image is for arm64, but the node is amd64.\nnext step: Use an \
         image for amd64.",
    );
}

#[test]
fn live_media_are_rejected() {
    let node = TestNode::new();
    node.boots("root=live:CDLABEL=COS_LIVE");
    fails(
        &node,
        &["preflight", "active"],
        "LiveMedia; The node runs from live media.\nnext step: Install Kairos on its disk first.",
    );
}

#[test]
fn trusted_boot_requires_signed_files() {
    let node = TestNode::new();
    node.boots("rd.immucore.uki");
    node.write("host/run/cos/active_mode", "1");
    for arguments in [&["preflight", "active"][..], &["preflight", "any-version"]] {
        fails(
            &node,
            arguments,
            "NoSignedFiles; The node uses Trusted Boot, but the image has no signed files in \
             /trusted-boot.\nnext step: Run auroraboot build-uki --output-type uki --output-dir \
             DIR with the keys of the node. Then build an image with FROM IMAGE and COPY DIR \
             /trusted-boot.",
        );
    }
}

#[test]
fn in_memory_system_requires_state_partition() {
    let node = TestNode::new();
    node.boots("root=live:LABEL=COS_LIVE kairos.ram rd.live.ram=1");
    fails(
        &node,
        &["preflight", "active"],
        "LiveMedia; The node runs from live media.\nnext step: Install Kairos on its disk first.",
    );
    node.link("host/dev/disk/by-label/COS_STATE", "../../sda4");
    passes(&node, &["preflight", "active"]);
}

#[test]
fn image_that_fits_passes() {
    let node = TestNode::new();
    node.write("host/run/initramfs/cos-state/cOS/active.img", "");
    passes(&node, &["preflight", "active"]);
}

#[test]
fn other_node_kind_is_rejected_unless_allowed() {
    for (image_value, node_value, code, is_overridable) in [
        ("MODEL=generic", "MODEL=rpi4", "OtherModel", true),
        ("FIPS=false", "FIPS=true", "NoFips", true),
        (
            "TRUSTED_BOOT=true",
            "TRUSTED_BOOT=false",
            "TrustedBootImage",
            false,
        ),
    ] {
        let node = TestNode::new();
        node.write(
            "image/etc/kairos-release",
            &format!("KAIROS_{image_value}\n"),
        );
        node.write("host/etc/kairos-release", &format!("KAIROS_{node_value}\n"));
        for system in ["active", "recovery"] {
            let message = node.run(&["preflight", system]).termination;
            assert!(message.starts_with(&format!("{code}; ")), "{message}");
            assert_eq!(
                message.ends_with(&format!("add {code} to spec.allow.")),
                is_overridable
            );
            if is_overridable {
                passes(&node, &["preflight", system, code]);
            }
        }
    }
}

#[test]
fn only_recovery_upgrade_requires_recovery_partition() {
    let node = TestNode::new();
    node.link("host/dev/disk/by-label/COS_STATE", "../../sda4");
    passes(&node, &["preflight", "active"]);
    fails(
        &node,
        &["preflight", "before-recovery"],
        "NoRecoveryPartition; The node has no partition COS_RECOVERY.\nnext step: Set \
         spec.upgradeRecovery to false, or deselect the node.",
    );
    node.link("host/dev/disk/by-label/COS_RECOVERY", "../../sda3");
    passes(&node, &["preflight", "before-recovery"]);
}

#[test]
fn allowed_downgrade_fails_if_agent_rejects_it() {
    let node = TestNode::new();
    node.write("host/etc/kairos-release", "KAIROS_INIT_VERSION=v4.8.0\n");
    node.write("image/etc/kairos-release", "KAIROS_INIT_VERSION=v4.7.0\n");
    passes(&node, &["preflight", "Downgrade"]);
    node.agent_help("--context-file value");
    fails(
        &node,
        &["preflight", "Downgrade"],
        "OlderImage; kairos-agent rejects an image built with kairos-init v4.7.0 on a node built \
         with v4.8.0.\nnext step: Rebuild the image with a newer kairos-init, or run kubectl \
         kairos rollback NODE. To upgrade anyway, add OlderImage to spec.allow.",
    );
    passes(&node, &["preflight", "Downgrade", "OlderImage"]);
    node.write("image/etc/kairos-release", "KAIROS_INIT_VERSION=v4.8.0\n");
    passes(&node, &["preflight", "active"]);
}

/// Kairos has written this key since version 3.5.
#[test]
fn strict_agent_requires_both_init_versions() {
    let from_old_node = "OlderImage; The node has no valid KAIROS_INIT_VERSION, which the \
        kairos-agent of the image requires.\nnext step: First upgrade to a Kairos from v3.5.0 to \
        v4.2.0 whose Kubernetes suits the node. To upgrade anyway, add OlderImage to spec.allow.";
    let to_odd_image = "OlderImage; The image has no valid KAIROS_INIT_VERSION, which its \
        kairos-agent requires.\nnext step: Rebuild the image with a released kairos-init. To \
        upgrade anyway, add OlderImage to spec.allow.";
    for (node_value, image_value, expected) in [
        ("", "v4.7.0", Some(from_old_node)),
        ("main", "v4.7.0", Some(from_old_node)),
        ("v4.4.0", "", Some(to_odd_image)),
        // kairos-agent accepts an incomplete version.
        ("v0.5", "v4.7.0-2-gabc", None),
    ] {
        let node = TestNode::new();
        for (root, version) in [("host", node_value), ("image", image_value)] {
            let release = format!("KAIROS_VERSION={root}\nKAIROS_INIT_VERSION={version}\n");
            node.write(&format!("{root}/etc/kairos-release"), &release);
        }
        passes(&node, &["preflight", "active"]);
        node.agent_help("--context-file value");
        match expected {
            Some(message) => fails(&node, &["preflight", "active"], message),
            None => passes(&node, &["preflight", "active"]),
        }
    }
}

#[test]
fn missing_release_file_is_rejected() {
    let node = TestNode::new();
    node.remove("host/etc/kairos-release");
    fails(
        &node,
        &["preflight", "active"],
        "NoReleaseFile; The node boots like Kairos, but has no /etc/kairos-release to compare \
         with the image.\nnext step: To upgrade it anyway, set spec.force to true.",
    );
    // Other distributions boot from the network with these arguments too.
    node.boots("netboot=nfs");
    let outcome = node.run(&["preflight", "active"]);
    assert!(outcome.termination.starts_with("NotKairos; "));
}

#[test]
fn all_rejections_are_reported_at_once() {
    let node = TestNode::new();
    node.write(
        "host/etc/kairos-release",
        "KAIROS_MODEL=rpi4\nKAIROS_FIPS=true\n",
    );
    node.write("image/etc/kairos-release", "KAIROS_MODEL=generic\n");
    node.agent_help("--source value");
    fails(
        &node,
        &["preflight", "--", "/opt"],
        "NoExclusion; The kairos-agent of this image cannot exclude paths. The image is for the \
         model generic, but the node is rpi4. The image has no FIPS support, but the node has \
         it.\nnext step: Remove spec.excludePaths. Use an image for rpi4. Use an image built with \
         FIPS. Only some of these checks can be overridden: add OtherModel, NoFips to spec.allow.",
    );
    passes(&node, &["preflight", "OtherModel", "NoFips"]);
}
