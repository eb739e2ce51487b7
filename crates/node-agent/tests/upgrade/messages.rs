//! Provokes each failure of the node agent, and keeps its messages in a snapshot. They are the
//! cause and the next step in the status of a node.

use std::fmt::Write as _;

use api_types::agent::{OverridableCheck, StepResult, UpgradeCode};
use strum::IntoEnumIterator as _;

use crate::test_node::{STATE, TestNode};
use crate::{rollback, space, trusted_boot};

const PREFLIGHT: &[&str] = &["preflight", "active"];
const APPLY: &[&str] = &["run", "active", "--"];
const STATE_DIRECTORY: &str = "host/usr/local/.kairos/rollback-watchdog";

/// A situation, the keys in the release files of the node and the image, and the node's role.
#[rustfmt::skip]
const RELEASES: &[(&str, &str, &str, &str)] = &[
    ("another architecture", "ARCH=amd64", "ARCH=arm64", "worker"),
    ("another model", "MODEL=rpi4", "MODEL=generic", "worker"),
    ("no FIPS", "FIPS=true", "FIPS=false", "worker"),
    ("an image for Trusted Boot", "TRUSTED_BOOT=false", "TRUSTED_BOOT=true", "worker"),
    ("another distribution", "FLAVOR=hadron", "FLAVOR=ubuntu", "worker"),
    ("a lower version", "VERSION=v4.7.0", "VERSION=v4.6.0", "worker"),
    ("an older kairos-init", "INIT_VERSION=v4.7.0", "INIT_VERSION=v4.6.0", "worker"),
    ("a node of Kairos 3.4", "VERSION=v3.4.2", "INIT_VERSION=v4.7.0", "worker"),
    ("no Kubernetes", "VARIANT=standard SOFTWARE_VERSION_PREFIX=k3s SOFTWARE_VERSION=v1.36.1",
        "VARIANT=core", "worker"),
    ("k0s for k3s", "SOFTWARE_VERSION_PREFIX=k3s SOFTWARE_VERSION=v1.36.1",
        "SOFTWARE_VERSION_PREFIX=k0s SOFTWARE_VERSION=v1.36.1", "worker"),
    ("an older Kubernetes", "SOFTWARE_VERSION=v1.36.1", "SOFTWARE_VERSION=v1.35.1",
        "control-plane"),
    ("a skipped Kubernetes", "SOFTWARE_VERSION=v1.36.1", "SOFTWARE_VERSION=v1.38.1",
        "control-plane"),
    ("a worker ahead of the control plane", "SOFTWARE_VERSION=v1.36.1", "SOFTWARE_VERSION=v1.37.1",
        "worker"),
];

/// A situation, the step that runs into it, and a function that sets it up.
type Situation = (&'static str, &'static [&'static str], fn(&TestNode));

#[rustfmt::skip]
const SITUATIONS: &[Situation] = &[
    ("no release file", PREFLIGHT, |node| node.remove("host/etc/kairos-release")),
    ("live media", PREFLIGHT, |node| node.boots("root=live:CDLABEL=COS_LIVE")),
    ("no kairos-agent", PREFLIGHT, |node| node.remove("bin/kairos-agent")),
    ("no admin user", PREFLIGHT, |node| node.agent_rejects("Set 'install.nousers: true'")),
    ("an old kairos-agent", &["preflight", "active", "--", "/opt"], |node| {
        node.agent_help("--source value");
    }),
    ("no recovery partition", &["preflight", "recovery"], |node| {
        node.link("host/dev/disk/by-label/COS_STATE", "../../sda4");
    }),
    ("a cloud config selects the recovery system", PREFLIGHT, |node| {
        node.write("host/oem/90.yaml", "#cloud-config\nupgrade: {recovery: true}\n");
    }),
    ("GRUB selects another system", PREFLIGHT, |node| {
        node.write("host/usr/local/grubenv", "saved_entry=fallback\n");
    }),
    ("a full state partition", PREFLIGHT, space::fill),
    ("the write fails", APPLY, TestNode::agent_fails),
    ("nothing was written", APPLY, |node| node.write("fake/fault", "nothing")),
    ("a part of the image is missing", APPLY, |node| node.write("fake/fault", "hole")),
    ("the running system is lost", APPLY, |node| node.write("fake/fault", "no-backup")),
    ("the fallback is not armed", APPLY, |node| {
        node.write("fake/fault", "unarmed");
        node.fake_command("grub2-editenv", "#!/bin/sh\n");
    }),
    ("the result cannot be checked", APPLY, |node| {
        std::fs::remove_dir_all(node.path(STATE)).unwrap();
    }),
    ("a rollback before the recovery system", &["run", "after-active", "--"], |_| {}),
    ("the old version boots", &["verify"], |_| {}),
    ("the new system does not boot", &["verify"], |node| node.boots("root=LABEL=COS_PASSIVE")),
    ("the new system does not join", &["verify"], |node| {
        node.boots("root=LABEL=COS_PASSIVE upgrade_failure");
        node.write(&format!("{STATE_DIRECTORY}/boots"), "boot\n");
    }),
    ("the new system has no network", &["verify"], crate::watchdog::lose_network),
    ("the controller manager does not start", &["verify"], crate::control_plane::lose_component),
    ("neither a version nor a boot state", &["verify"], |node| {
        node.boots("rd.immucore.uki");
        node.write("image/etc/kairos-release", "KAIROS_ID=kairos\n");
    }),
];

fn preflight_message(node_keys: &str, image_keys: &str, role: &str) -> String {
    let mut node = TestNode::new();
    for (root, keys) in [("host", node_keys), ("image", image_keys)] {
        let keys = keys.replace(' ', "\nKAIROS_");
        node.write(
            &format!("{root}/etc/kairos-release"),
            &format!("KAIROS_{keys}\n"),
        );
    }
    if image_keys.starts_with("INIT_VERSION") {
        node.agent_help("--context-file value");
    }
    node.variables = vec![
        ("NODE_ROLE", role.to_owned()),
        ("API_SERVER_VERSIONS", "1.36".to_owned()),
    ];
    node.run(PREFLIGHT).termination
}

#[test]
fn failure_messages_match_snapshot() {
    let releases = RELEASES
        .iter()
        .map(|(situation, node, image, role)| (*situation, preflight_message(node, image, role)));
    let others = SITUATIONS.iter().map(|(situation, step, bring_about)| {
        let node = TestNode::new();
        bring_about(&node);
        (*situation, node.run(step).termination)
    });
    let mut full = TestNode::new();
    full.fake_command("df", "#!/bin/sh\necho 10485760 0 1048576");
    full.variables = vec![("NODE_IS_DRAINED", "yes".to_owned())];
    let others = others.chain([("a full disk for images", full.run(PREFLIGHT).termination)]);
    let mut text = String::new();
    for (prefix, messages) in [
        ("", releases.chain(others).collect()),
        ("Trusted Boot: ", trusted_boot::rejections()),
        ("rollback: ", rollback::failures()),
    ] {
        for (situation, message) in messages {
            assert!(!message.is_empty(), "{situation}");
            writeln!(text, "\n# {prefix}{situation}\n{message}").unwrap();
        }
    }
    // A new code shows up here until it has a situation.
    let unseen: Vec<String> = UpgradeCode::iter()
        .map(|code| code.to_string())
        .chain(OverridableCheck::iter().map(|code| code.to_string()))
        .filter(|code| !text.contains(&format!("\n{code}")))
        .collect();
    writeln!(
        text,
        "\n# codes that are not shown above\n{}",
        unseen.join(", ")
    )
    .unwrap();
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("messages", text.trim_start());
    });
    assert!(text.lines().all(|line| line.len() <= 260));
    for result in text.lines().map(StepResult::from) {
        assert!(!result.text.contains(';'), "{result}");
    }
}
