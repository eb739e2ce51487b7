//! Tests that the digest is a node's identity, and what follows for new nodes and for the recovery
//! system.

use crate::test_node::{INSTALLS, TestNode, read};

const NODE_DIGEST: &str = "host/etc/kairos-image-digest";
const IMAGE_DIGEST: &str = "image/etc/kairos-image-digest";

/// Returns a node that has the version of the image, whose digest is `sha256:new`.
fn same_version(node_digest: Option<&str>) -> TestNode {
    let mut node = TestNode::new();
    node.variables.push(("IMAGE_DIGEST", "sha256:new".into()));
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    if let Some(digest) = node_digest {
        node.write(NODE_DIGEST, digest);
    }
    node
}

#[test]
fn skip_and_verify_compare_digests() {
    let unknown = "The node already runs v2. Its digest is unknown, so only the versions were \
        compared. To install the image anyway, append @sha256:new to spec.image.";
    let same = "The node already runs v2.";
    for (node_digest, request, skip) in [
        (Some("sha256:new"), "active", Some(same)),
        (Some("sha256:new"), "by-digest", Some(same)),
        (Some("sha256:old"), "active", None),
        (Some("sha2\0\0\0"), "active", None),
        (Some(""), "active", Some(unknown)),
        (None, "active", Some(unknown)),
        (None, "by-digest", None),
    ] {
        let node = same_version(node_digest);
        let preflight = node.run(&["preflight", request]);
        assert_eq!(preflight.status, 0);
        let explanation = preflight.termination.split("; ").nth(1);
        assert_eq!(explanation, skip, "{node_digest:?} {request}");
        let expected = match skip {
            Some(_) => "Upgraded v2",
            None => "WrongVersion v2; The node booted v2 instead of sha256:new.",
        };
        let verified = node.run(&["verify", request]).termination;
        assert!(verified.starts_with(expected), "{verified}");
    }
}

#[test]
fn base_release_is_compared_without_digest() {
    let release = |base| format!("KAIROS_VERSION=v2\nKAIROS_FLAVOR_RELEASE={base}\n");
    for (base, is_skipped) in [("24.04", true), ("22.04", false), ("", true)] {
        let node = same_version(None);
        node.write("image/etc/kairos-release", &release("24.04"));
        node.write("host/etc/kairos-release", &release(base));
        let message = node.run(&["preflight"]).termination;
        assert_eq!(message.starts_with("UpToDate "), is_skipped, "{base}");
    }
}

#[test]
fn new_system_records_only_its_own_digest() {
    let mut node = same_version(Some("sha256:old"));
    let agent = "#!/bin/sh\ncat $IMAGE_ROOT/etc/kairos-image-digest > $FAKE/installed\n";
    node.fake_command("kairos-agent", &format!("{agent}{INSTALLS}"));
    node.write(IMAGE_DIGEST, "sha256:base");
    assert_eq!(node.run(&["run", "recheck", "--"]).status, 0);
    assert_eq!(read(&node.path("fake/installed")), "sha256:new\n");
    // The image was imported from a file.
    node.variables.clear();
    assert_eq!(node.run(&["run", "--"]).status, 0);
    assert_eq!(read(&node.path("fake/installed")), "");
}

/// An edit has reverted an upgrade between two builds of one version.
#[test]
fn other_pending_digest_prevents_skip() {
    let mut node = same_version(Some("sha256:old"));
    assert_eq!(node.run(&["run", "recheck", "--"]).agent.len(), 1);
    node.variables = vec![("IMAGE_DIGEST", "sha256:old".into())];
    assert_eq!(node.run_again(&["preflight"]).termination, "");
    assert_eq!(node.run_again(&["run", "recheck", "--"]).agent.len(), 1);
}

#[test]
fn new_node_downgrade_requires_allow() {
    for (variable, created, version, is_skipped) in [
        ("NODE_CREATED_AT", "101", "v2.1.0", true),
        ("NODE_CREATED_AT", "100", "v2.1.0", false),
        ("NODE_CREATED_AT", "101", "v1.0.0", false),
        ("NODE_IS_NEW", "yes", "v2.1.0", true),
    ] {
        let mut node = TestNode::new();
        node.variables.push((variable, created.into()));
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v2.0.0\n");
        node.write(
            "host/etc/kairos-release",
            &format!("KAIROS_VERSION={version}\n"),
        );
        for policy in ["recheck", "any-version", "reverted"] {
            let message = node
                .run(&["preflight", policy, "new-since=100"])
                .termination;
            let is_newer = message.starts_with("NewerVersion ");
            assert_eq!(is_newer, is_skipped, "{created} {version} {policy}");
            assert_eq!(message.contains("\nwarning: "), is_skipped, "{message}");
            let allowed = node.run(&["preflight", policy, "new-since=100", "Downgrade"]);
            assert_eq!(allowed.termination, "");
        }
        if is_skipped {
            let after_a_wait = node.run(&["preflight", "keep-newer", "new-since=100", "Downgrade"]);
            assert_eq!(after_a_wait.termination, "");
        }
    }
}

#[test]
fn downgrade_requires_explicit_request() {
    let node = TestNode::new();
    node.write("image/etc/kairos-release", "KAIROS_VERSION=v2.0.0\n");
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2.1.0\n");
    let rejected = node.run(&["preflight", "recheck"]);
    assert_eq!(rejected.status, 1);
    assert_eq!(
        rejected.termination,
        "Downgrade; The image has version v2.0.0, but the node runs v2.1.0.\nnext step: Use a \
         newer image. To upgrade anyway, add Downgrade to spec.allow."
    );
    for request in ["Downgrade", "any-version", "reverted"] {
        let passed = node.run(&["preflight", request]);
        assert_eq!((passed.status, &*passed.termination), (0, ""), "{request}");
    }
}

#[test]
fn recovery_gets_only_the_running_image() {
    for (file, content) in [
        (NODE_DIGEST, "sha256:old"),
        ("host/proc/cmdline", "root=LABEL=COS_PASSIVE"),
        ("host/oem/grubenv", "next_entry=fallback\n"),
    ] {
        let node = same_version(Some("sha256:new"));
        assert_eq!(node.run(&["preflight", "after-active"]).termination, "");
        assert_eq!(node.run(&["run", "after-active", "--"]).agent.len(), 1);
        node.write(file, content);
        let skipped = node.run(&["preflight", "after-active"]);
        assert_eq!(skipped.status, 0);
        assert!(skipped.termination.starts_with("NotRunning v2; "), "{file}");
        let applied = node.run(&["run", "after-active", "--"]);
        assert_eq!((applied.status, applied.agent), (1, vec![]), "{file}");
    }
}
