//! Tests that an image is rejected if the node could not work in its cluster with it.

use api_types::agent::StepResult;

use crate::test_node::{Outcome, TestNode};

/// The release of a node or an image.
fn release(flavor: &str, distribution: &str, kubernetes: &str) -> String {
    let variant = if kubernetes.is_empty() {
        "core"
    } else {
        "standard"
    };
    format!(
        "KAIROS_VERSION={flavor}-{kubernetes}\nKAIROS_VARIANT={variant}\nKAIROS_FLAVOR={flavor}\n\
         KAIROS_SOFTWARE_VERSION_PREFIX={distribution}\nKAIROS_SOFTWARE_VERSION={kubernetes}\n"
    )
}

fn node(node_release: &str, image_release: &str) -> TestNode {
    let node = TestNode::new();
    node.write("host/etc/kairos-release", node_release);
    node.write("image/etc/kairos-release", image_release);
    node
}

/// Runs the preflight with the variables that the nodeop-controller sets.
fn preflight(node: &mut TestNode, cluster: [&str; 3], arguments: &[&str]) -> Outcome {
    node.variables = ["NODE_ROLE", "API_SERVER_VERSIONS", "WORKER_VERSIONS"]
        .into_iter()
        .zip(cluster.map(str::to_owned))
        .collect();
    // Workers may get an older Kubernetes, if it suits the cluster and a downgrade is requested.
    node.run(&[&["preflight", "active", "Downgrade"][..], arguments].concat())
}

/// Asserts that the preflight fails with this message, unless its code is allowed.
fn rejects(mut node: TestNode, cluster: [&str; 3], message: &str) {
    let (code, _) = message.split_once(';').unwrap();
    let expected = format!("{message} To upgrade anyway, add {code} to spec.allow.");
    let outcome = preflight(&mut node, cluster, &[]);
    assert_eq!(outcome.termination, expected, "{}", outcome.output);
    assert_eq!(outcome.status, 1);
    // The status message of a failed upgrade is limited to 256 bytes, including a prefix.
    assert!(
        expected.len() <= 230,
        "{} bytes: {expected}",
        expected.len()
    );
    let outcome = preflight(&mut node, cluster, &["ImageDiskFull", code]);
    assert_eq!((outcome.status, &*outcome.termination), (0, ""), "{code}");
}

fn accepts(mut node: TestNode, cluster: [&str; 3]) {
    let outcome = preflight(&mut node, cluster, &[]);
    assert_eq!((outcome.status, &*outcome.termination), (0, ""));
}

const UNKNOWN: [&str; 3] = ["worker", "", ""];

#[test]
fn missing_or_other_kubernetes_is_rejected() {
    let k3s = release("hadron", "k3s", "v1.36.3+k3s1");
    rejects(
        node(&k3s, &release("hadron", "", "")),
        UNKNOWN,
        "NoKubernetes; The image has no Kubernetes, but the node runs k3s.\nnext step: Use an \
         image with k3s.",
    );
    rejects(
        node(&k3s, &release("hadron", "k0s", "v1.36.4+k0s.0")),
        UNKNOWN,
        "OtherKubernetes; The image has k0s, but the node runs k3s.\nnext step: Use an image with \
         k3s.",
    );
    // Nothing indicates that the image or the node lacks Kubernetes.
    accepts(node(&k3s, "KAIROS_VERSION=v2\n"), UNKNOWN);
    accepts(node("KAIROS_VERSION=v1\n", &release("a", "", "")), UNKNOWN);
    accepts(node("KAIROS_VERSION=v1\n", &k3s), UNKNOWN);
}

#[test]
fn other_linux_distribution_is_rejected() {
    let release = |flavor| release(flavor, "k3s", "v1.36.3+k3s1");
    rejects(
        node(&release("ubuntu"), &release("hadron")),
        UNKNOWN,
        "OtherDistribution; The image has hadron, but the node runs ubuntu.\nnext step: Use an \
         image with ubuntu.",
    );
    accepts(node(&release("ubuntu-22-lts"), &release("ubuntu")), UNKNOWN);
}

/// Returns a node whose disk of 100 GiB is full to this percentage.
fn full(used: u32) -> TestNode {
    let node = TestNode::new();
    let size = 104_857_600;
    let left = 1_048_576 * (100 - used);
    let numbers = format!("/dev/vda5 {size} 0 {left} {used}% /");
    node.fake_command(
        "df",
        &format!("#!/bin/sh\necho Filesystem\necho {numbers}\n"),
    );
    node
}

/// The images of earlier upgrades fill every disk up to the kubelet's threshold.
#[test]
fn full_image_disk_with_registry_only_warns() {
    let warning = "The node's disk for images is 86 % full. From 85 %, the kubelet deletes unused \
        images, so Pods may have to pull theirs again.";
    let mut node = full(86);
    node.variables = vec![
        ("NODE_IS_DRAINED", "yes".to_owned()),
        ("IMAGE_DIGEST", format!("sha256:{}", "a".repeat(64))),
    ];
    let outcome = node.run(&["preflight", "active"]);
    assert_eq!((outcome.status, &*outcome.termination), (0, ""));

    node.variables.push(("PREVIEW", "yes".to_owned()));
    let preview = node.run(&["preflight", "active"]).termination;
    assert!(preview.contains(warning), "{preview}");

    let outcome = node.run(&["run", "active", "--"]);
    assert_eq!(outcome.status, 0, "{outcome:?}");
    let result = StepResult::from(outcome.termination.as_str());
    assert_eq!(result.warning.as_deref(), Some(warning));
    assert_eq!(full(84).run(&["run", "active", "--"]).termination, "");
}

/// Otherwise the kubelet would delete the images of drained Pods, which cannot be pulled again.
#[test]
fn full_image_disk_without_registry_is_rejected() {
    let reject = |mut node: TestNode, is_drained: &str| {
        node.variables = vec![("NODE_IS_DRAINED", is_drained.to_owned())];
        let outcome = node.run(&["preflight", "active"]);
        outcome.termination
    };
    let message = "ImageDiskFull; The node's disk for images is 91 % full. From 85 %, the kubelet \
        deletes drained Pods' images, and no registry responds.\nnext step: Free 7169 MiB, and \
        retry. To upgrade anyway, add ImageDiskFull to spec.allow.";
    assert_eq!(reject(full(91), "yes"), message);
    assert!(message.len() <= 230, "{}", message.len());
    assert_eq!(reject(full(91), "no"), "");
    assert_eq!(reject(full(84), "yes"), "");
    for (file, content, rejected) in [
        (
            "etc/kubernetes/kubelet.yaml",
            r#"{"imageGCHighThresholdPercent":100}"#,
            "",
        ),
        (
            "var/lib/kubelet/config.yaml",
            "imageGCHighThresholdPercent: 95\n",
            "",
        ),
        (
            "etc/rancher/k3s/config.yaml",
            "kubelet-arg:\n- image-gc-high-threshold=90\n",
            "From 90 %",
        ),
        // Kairos writes `k3s.args` here.
        (
            "etc/systemd/system/k3s-agent.service.d/override.conf",
            "ExecStart=/usr/bin/k3s agent --kubelet-arg=image-gc-high-threshold=89\n",
            "From 89 %",
        ),
    ] {
        let node = full(91);
        // k3s passes its settings as flags, which override the kubelet's files.
        if file.contains("k3s") {
            let defaults = "host/var/lib/rancher/k3s/agent/etc/kubelet.conf.d/10-own.conf";
            node.write(defaults, "imageGCHighThresholdPercent: 95\n");
        }
        node.write(&format!("host/{file}"), content);
        let message = reject(node, "yes");
        assert_eq!(message.is_empty(), rejected.is_empty(), "{file}: {message}");
        assert!(message.contains(rejected), "{file}: {message}");
    }
}

/// Each row contains the node's role, API server versions, worker versions, the Kubernetes versions
/// of the node and the image, and the rejection.
const VERSIONS: [(&str, &str, &str, &str, &str, &str); 11] = [
    (
        "control-plane",
        "1.36",
        "1.36",
        "36",
        "26",
        "KubernetesDowngrade; The image has Kubernetes 1.26, which may not read the 1.36 \
         datastore of this control-plane node.\nnext step: Use an image with 1.36.",
    ),
    ("control-plane", "1.36", "1.36", "36", "37", ""),
    (
        "control-plane",
        "1.36 1.37",
        "1.36",
        "37",
        "38",
        "KubernetesSkew; The image has Kubernetes 1.38, too new for the control plane with \
         1.36.\nnext step: Upgrade to 1.37 first.",
    ),
    (
        "control-plane",
        "1.36",
        "1.33 1.36",
        "36",
        "37",
        "KubernetesSkew; The image has Kubernetes 1.37, which workers with 1.33 cannot use.\nnext \
         step: Upgrade the workers to 1.34 first.",
    ),
    ("control-plane", "1.36", "1.34 1.36", "36", "37", ""),
    ("control-plane", "", "", "36", "38", ""),
    (
        "worker",
        "1.36 1.37",
        "1.36",
        "36",
        "37",
        "KubernetesSkew; The image has Kubernetes 1.37, newer than the control plane with \
         1.36.\nnext step: Upgrade the control plane first.",
    ),
    ("worker", "1.37", "1.36", "36", "37", ""),
    (
        "worker",
        "1.36 1.37",
        "1.36",
        "36",
        "33",
        "KubernetesSkew; The image has Kubernetes 1.33, too old for the control plane with \
         1.37.\nnext step: Use an image with 1.37.",
    ),
    ("worker", "1.36", "1.36", "36", "33", ""),
    ("worker", "", "", "36", "26", ""),
];

#[test]
fn kubernetes_skew_is_rejected() {
    for (role, api_servers, workers, old, new, rejection) in VERSIONS {
        let [before, after] =
            [old, new].map(|minor| release("hadron", "k3s", &format!("v1.{minor}.3+k3s1")));
        let node = node(&before, &after);
        let cluster = [role, api_servers, workers];
        if rejection.is_empty() {
            accepts(node, cluster);
        } else {
            rejects(node, cluster, rejection);
        }
    }
}

#[test]
fn k0s_allows_skew_of_one_minor() {
    let release = |minor| release("hadron", "k0s", &format!("v1.{minor}.4+k0s.0"));
    accepts(node(&release(36), &release(35)), ["worker", "1.36", ""]);
    rejects(
        node(&release(36), &release(34)),
        ["worker", "1.36", ""],
        "KubernetesSkew; The image has Kubernetes 1.34, too old for the control plane with \
         1.36.\nnext step: Use an image with 1.36.",
    );
}

/// Returns a node that is offered its previous image, as after a revert in Git.
fn reverted(running: &str, previous: &str) -> TestNode {
    let node = node(running, previous);
    node.write("fake/previous", previous);
    node.fake_command(
        "debugfs",
        "#!/bin/sh\n[ \"$2\" != 'cat /etc/kairos-release' ] || cat \"$FAKE/previous\"\n",
    );
    node
}

#[test]
fn reverted_image_suggests_rollback() {
    let [old, new] = ["ubuntu", "hadron"].map(|flavor| release(flavor, "k3s", "v1.36.3+k3s1"));
    let mut node = reverted(&new, &old);
    let cluster = ["control-plane", "1.36", "1.36"];
    let advice = "To boot it, run kubectl kairos rollback NODE. To upgrade anyway, add \
        OtherDistribution to spec.allow.";
    let outcome = preflight(&mut node, cluster, &[]);
    assert!(
        outcome.termination.ends_with(advice),
        "{}",
        outcome.termination
    );
    let result = StepResult::from(&*outcome.termination);
    assert!(result.text.len() + result.next_step.unwrap().len() <= 256);
    // The passive image has another version, or is the one that is running.
    node.write("fake/previous", &new);
    let message = preflight(&mut node, cluster, &[]).termination;
    assert!(message.starts_with("OtherDistribution"), "{message}");
    let remedy = "next step: Use an image with hadron. To upgrade anyway";
    assert!(message.contains(remedy), "{message}");
    node.write("fake/previous", &old);
    node.boots("root=LABEL=COS_PASSIVE");
    assert_eq!(preflight(&mut node, cluster, &[]).termination, message);
}

#[test]
fn impossible_rollback_is_not_suggested() {
    let [old, new] = ["v1.33.4+k0s.0", "v1.34.3+k0s.0"].map(|one| release("hadron", "k0s", one));
    rejects(
        reverted(&new, &old),
        ["control-plane", "1.33 1.34", "1.33"],
        "KubernetesDowngrade; The image has Kubernetes 1.33, which may not read the 1.34 datastore \
         of this control-plane node.\nnext step: Use an image with 1.34.",
    );
    let message = preflight(&mut reverted(&new, &old), ["worker", "1.35", ""], &[]).termination;
    assert!(message.contains("kubectl kairos rollback"), "{message}");
}

/// If the role had a default, a control-plane node could be treated as a worker.
#[test]
fn missing_role_fails_without_writing() {
    let mut node = TestNode::new();
    node.variables = vec![("NODE_ROLE", String::new())];
    for arguments in [&["preflight", "active"][..], &["run", "active", "--"]] {
        let outcome = node.run(arguments);
        assert_eq!((outcome.status, outcome.agent), (1, vec![]));
        assert!(
            outcome
                .termination
                .starts_with("The node agent stopped: NODE_ROLE has the unknown value")
        );
    }
}

#[test]
fn automatic_update_keeps_minor_version() {
    let run = |image: &str, cluster, arguments: &[&str]| {
        let [own, image] = ["v1.36.4", image].map(|version| release("hadron", "k3s", version));
        preflight(&mut node(&own, &image), cluster, arguments).termination
    };
    let only_server = ["control-plane", "1.36", ""];
    assert_eq!(
        run("v1.37.0", only_server, &["automatic"]),
        "KubernetesUpgrade; This automatic update would change Kubernetes from 1.36 to 1.37.\n\
         next step: Publish an image with 1.36, or back up the datastore. To upgrade anyway, add \
         KubernetesUpgrade to spec.allow."
    );
    for (image, cluster, arguments) in [
        ("v1.36.5", only_server, &["automatic"][..]),
        ("v1.37.0", only_server, &[]),
        ("v1.37.0", only_server, &["automatic", "KubernetesUpgrade"]),
        // These nodes have joined with an old image.
        ("v1.37.0", ["worker", "1.37", ""], &["automatic"]),
        (
            "v1.37.0",
            ["control-plane", "1.36 1.37", ""],
            &["automatic"],
        ),
    ] {
        assert_eq!(
            run(image, cluster, arguments),
            "",
            "{cluster:?} {arguments:?}"
        );
    }
}
