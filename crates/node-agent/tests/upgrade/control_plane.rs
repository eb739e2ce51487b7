//! Tests that a control-plane node is verified only when its components are back.

use std::fmt::Write as _;

use api_types::agent::Step;
use api_types::rollback::RollbackScope;

use crate::test_node::{Outcome, TestNode, read};

const IPV4: &str = "host/proc/1/net/tcp";
const IPV6: &str = "host/proc/1/net/tcp6";
const UPGRADED: &str = "Upgraded v2";
const MISSING: &str = "MissingComponent v2; v2 booted, but ";

/// The ports of a k0s controller with a kubelet.
const K0S: &[u16] = &[2379, 2380, 6443, 8132, 9443, 10250, 10257, 10259];

/// Returns a socket table as Linux prints it. The connections of the components outlive them. The
/// sockets get other inodes at each `start` of the server.
fn table(address: &str, ports: &[u16], start: u32) -> String {
    let listening = ports.iter().map(|port| (*port, 0, "0A"));
    let connected = [2380, 10257, 10259]
        .into_iter()
        .flat_map(|port| [(port, 40000, "06"), (40000, port, "01")]);
    let mut text = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   \
        uid  timeout inode\n"
        .to_owned();
    for (row, (local, remote, state)) in listening.chain(connected).enumerate() {
        let ends = format!("{address}:{local:04X} {address}:{remote:04X}");
        let inode = start * 100_000 + u32::from(local);
        writeln!(
            text,
            "{row:4}: {ends} {state} 00000000:00000000 00:00000000 00000000     0        0 {inode} \
             1 00000000d607d4ca 100 0 0 10 0"
        )
        .unwrap();
    }
    text
}

fn listen(node: &TestNode, ports: &[u16]) {
    node.write(IPV4, &table("0100007F", ports, 0));
}

fn without(port: u16) -> Vec<u16> {
    K0S.iter().copied().filter(|other| *other != port).collect()
}

fn control_plane_node(ports: &[u16]) -> TestNode {
    let mut node = TestNode::new();
    node.variables = vec![("NODE_ROLE", "control-plane".to_owned())];
    node.fake_command("sleep", "#!/bin/sh\necho $1 >> $FAKE/sleeps\n");
    listen(&node, ports);
    node
}

/// Installs the image, and boots it with these ports. Returns the message of the installation.
fn upgrade(node: &TestNode, ports: &[u16]) -> String {
    let outcome = node.run(&["run", "active", "--"]);
    assert_eq!(outcome.status, 0, "{outcome:?}");
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    listen(node, ports);
    outcome.termination
}

fn verify(node: &TestNode) -> Result<String, String> {
    message(node.run(&["verify"]))
}

/// Returns the message of a step, as an error if it has failed.
fn message(outcome: Outcome) -> Result<String, String> {
    if outcome.status == 0 {
        Ok(outcome.termination)
    } else {
        Err(outcome.termination)
    }
}

fn roll_back(node: &TestNode) {
    for command in ["mount", "grub-editenv"] {
        node.executable(&format!("host/bin/{command}"), "#!/bin/sh\n");
    }
    assert_eq!(
        node.run_agent(&RollbackScope::AnyImage.command(Step::Apply))
            .status,
        0
    );
}

/// Boots the previous image, and returns the message of its verification.
fn verify_rollback(node: &TestNode) -> Result<String, String> {
    node.boots("root=LABEL=COS_PASSIVE");
    message(node.run_agent(&RollbackScope::AnyImage.command(Step::Verify)))
}

fn seconds_waited(node: &TestNode) -> u32 {
    read(&node.path("fake/sleeps"))
        .lines()
        .map(|line| line.parse::<u32>().unwrap())
        .sum()
}

#[test]
fn missing_component_is_named_before_timeout() {
    for (ports, names) in [
        (without(2380), "etcd (port 2380)"),
        (without(10257), "kube-controller-manager (port 10257)"),
        (
            vec![10257],
            "etcd (port 2380) and kube-scheduler (port 10259)",
        ),
    ] {
        let node = control_plane_node(K0S);
        upgrade(&node, &ports);
        let message = verify(&node).unwrap_err();
        assert!(
            message.starts_with(&format!("{MISSING}{names} did not")),
            "{message}"
        );
        assert_eq!(seconds_waited(&node), 90);
    }
}

#[test]
fn only_previous_components_are_required() {
    for (layout, ports) in [
        ("k0s", K0S),
        ("k0s with kine", &[2379, 6443, 10250, 10257, 10259]),
        (
            "kubeadm with an external etcd",
            &[6443, 10250, 10257, 10259],
        ),
        ("other ports", &[10250, 12379, 12380, 16443, 20257, 20259]),
        ("k3s with SQLite", &[6443, 6444, 10250, 10257, 10258, 10259]),
        ("k3s with only etcd", &[2379, 2380, 2381, 6443, 6444, 10250]),
        ("k3s without etcd", &[2379, 6443, 6444, 10250, 10257, 10259]),
        ("k3s without a scheduler", &[2379, 2380, 6443, 10250, 10257]),
    ] {
        // Port 9100 belongs to another service, which need not come back.
        let node = control_plane_node(&[ports, &[9100]].concat());
        assert_eq!(upgrade(&node, ports), "", "{layout}");
        assert_eq!(verify(&node).as_deref(), Ok(UPGRADED), "{layout}");
    }
}

#[test]
fn worker_ports_are_ignored() {
    let node = TestNode::new();
    listen(&node, &[2380]);
    upgrade(&node, &[]);
    assert_eq!(verify(&node).as_deref(), Ok(UPGRADED));
}

#[test]
fn ipv6_listener_among_many_is_found() {
    let node = control_plane_node(K0S);
    upgrade(&node, &without(10257));
    let ports: Vec<u16> = (30000..32768).chain([10257]).collect();
    node.write(IPV6, &table(&"0".repeat(32), &ports, 0));
    assert_eq!(verify(&node).as_deref(), Ok(UPGRADED));
}

#[test]
fn slow_component_passes_but_flapping_fails() {
    for (is_up, passes) in [("sleeps > 20", true), ("sleeps % 2", false)] {
        let node = control_plane_node(K0S);
        node.write("fake/1", &read(&node.path(IPV4)));
        upgrade(&node, &without(2380));
        node.write("fake/0", &read(&node.path(IPV4)));
        let sleep = format!(
            "#!/bin/sh\necho >> $FAKE/sleeps\nsleeps=$(wc -l < $FAKE/sleeps)\n\
             cp $FAKE/$(({is_up})) $HOST_DIR/proc/1/net/tcp\n"
        );
        node.fake_command("sleep", &sleep);
        assert_eq!(verify(&node).is_ok(), passes, "{is_up}");
    }
}

/// Verifies a server that runs all components in one process, as k3s does, with the minimum of
/// `verifyTimeoutSeconds`. For each second of the verification, `start_at` returns the number of
/// the start that is running, or `None` if the server is down. Also returns the seconds it took.
fn verify_server(start_at: impl Fn(u32) -> Option<u32>) -> (Result<String, String>, u32) {
    let node = control_plane_node(K0S);
    upgrade(&node, K0S);
    for second in 0..180 {
        let sockets = start_at(second).map(|start| table("0100007F", K0S, start));
        node.write(&format!("fake/{second}"), &sockets.unwrap_or_default());
    }
    node.write(IPV4, &read(&node.path("fake/0")));
    let sleep = "#!/bin/sh\necho $1 >> $FAKE/sleeps\nnow=0\n\
        while read seconds; do now=$((now + seconds)); done < $FAKE/sleeps\n\
        cp $FAKE/$now $HOST_DIR/proc/1/net/tcp\n";
    node.fake_command("sleep", sleep);
    (verify(&node), seconds_waited(&node))
}

/// The first loop is that of k3s#12639. In the last one, the ports are open at every read.
#[test]
fn server_in_restart_loop_fails() {
    for (up, down) in [(4, 10), (20, 5), (28, 5), (10, 0)] {
        let period = up + down;
        let (result, seconds) = verify_server(|now| (now % period < up).then_some(now / period));
        let message = result.unwrap_err();
        let cause = "etcd (port 2380) and kube-controller-manager (port 10257) and kube-scheduler \
            (port 10259) did not stay up.";
        assert!(
            message.starts_with(&format!("{MISSING}{cause}")),
            "{message}"
        );
        assert!((90..=120).contains(&seconds), "{seconds}");
    }
}

#[test]
fn server_that_restarts_once_passes() {
    for (exit, restart) in [(4, 15), (28, 30), (28, 90)] {
        let outcome = verify_server(|now| {
            (!(exit..restart).contains(&now)).then_some(u32::from(now >= restart))
        });
        assert_eq!(outcome, (Ok(UPGRADED.to_owned()), restart + 30));
    }
}

/// The observation of a server that starts at the last moment does not count toward its timeout.
#[test]
fn steady_server_passes_after_thirty_seconds() {
    for start in [0, 90] {
        let outcome = verify_server(|now| (now >= start).then_some(1));
        assert_eq!(outcome, (Ok(UPGRADED.to_owned()), start + 30));
    }
}

#[test]
fn inaccessible_component_list_only_warns() {
    let warning = "warning: The control-plane components of the node cannot be checked";
    let faults: [fn(&TestNode); 2] = [
        |node| node.remove(IPV4),
        |node| node.write("host/usr/local/.kairos", ""),
    ];
    for fault in faults {
        let node = control_plane_node(K0S);
        fault(&node);
        assert!(upgrade(&node, &[]).contains(warning));
        assert_eq!(verify(&node).as_deref(), Ok(UPGRADED));
    }
    let node = control_plane_node(K0S);
    upgrade(&node, K0S);
    node.remove(IPV4);
    assert!(verify(&node).unwrap().contains(warning));
}

#[test]
fn component_list_persists_until_rollback() {
    let broken = without(10257);
    let mut node = control_plane_node(K0S);
    upgrade(&node, &broken);
    for _ in 0..2 {
        assert!(verify(&node).unwrap_err().starts_with(MISSING));
    }
    node.variables
        .push(("NODE_IS_UNVERIFIED", "yes".to_owned()));
    upgrade(&node, &broken);
    assert!(verify(&node).unwrap_err().starts_with(MISSING));

    roll_back(&node);
    upgrade(&node, &broken);
    assert_eq!(verify(&node).as_deref(), Ok(UPGRADED));
}

/// After two bad images in a row, the previous image is the first bad image.
#[test]
fn rollback_after_failure_requires_components() {
    let mut node = control_plane_node(K0S);
    upgrade(&node, &without(10257));
    node.variables
        .push(("NODE_IS_UNVERIFIED", "yes".to_owned()));
    // The Job may run twice.
    roll_back(&node);
    roll_back(&node);
    let message = verify_rollback(&node).unwrap_err();
    let cause = "The previous image booted, but kube-controller-manager (port 10257) did not come";
    assert!(message.starts_with(cause), "{message}");
    assert_eq!(seconds_waited(&node), 90);

    listen(&node, K0S);
    assert!(!verify_rollback(&node).unwrap().contains("warning"));
    node.remove(IPV4);
    assert!(verify_rollback(&node).unwrap().contains("warning"));
}

/// The user may have turned a component off since then.
#[test]
fn rollback_after_success_requires_no_components() {
    let node = control_plane_node(K0S);
    upgrade(&node, &without(10259));
    roll_back(&node);
    verify_rollback(&node).unwrap();
}

#[test]
fn allowed_missing_component_only_warns() {
    let node = control_plane_node(K0S);
    upgrade(&node, &without(10259));
    let outcome = node.run(&["verify", "MissingComponent"]);
    let warning = "warning: v2 booted, but kube-scheduler (port 10259) did not come back.";
    assert_eq!(
        (outcome.status, outcome.termination),
        (0, format!("{UPGRADED}\n{warning}"))
    );
    assert_eq!(seconds_waited(&node), 0);
    upgrade(&node, &without(10259));
    assert_eq!(verify(&node).as_deref(), Ok(UPGRADED));
}

/// Makes the node run its new system without the controller manager that it had.
pub(crate) fn lose_component(node: &TestNode) {
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    node.write(
        "host/usr/local/.kairos/control-plane-components",
        "kube-controller-manager\n",
    );
    node.fake_command("sleep", "#!/bin/sh\n");
}
