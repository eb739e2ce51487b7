//! What one node costs in the middle of an operation on 100 and on 1,000 nodes.

use cluster_model::{Cost, LargeRun, in_parallel};

use crate::controllers::controllers;

const UPGRADE: &str = "RollbackUpgrade/Four/Worker";
const CONFIG: &str = "NodeConfig/Four/Worker";

fn run(name: &str, earlier_nodes: usize) -> LargeRun {
    let run = LargeRun::from_scenario(&name.parse().unwrap(), controllers, earlier_nodes);
    println!("{name} after {earlier_nodes} nodes: {:?}", run.cost);
    assert_eq!(run.violations, [""; 0], "{name}");
    run
}

fn costs(name: &str) -> [Cost; 2] {
    [50, 500].map(|earlier_nodes| {
        let run = run(name, earlier_nodes);
        assert_eq!(run.status["summary"]["completed"], earlier_nodes + 3);
        run.cost.unwrap()
    })
}

#[test]
fn node_of_large_upgrade_is_cheap() {
    let [small, large] = costs(UPGRADE);
    assert!(
        2 * large.upgrade_writes <= small.upgrade_writes + 1,
        "{small:?} {large:?}"
    );
    assert!(large.read_bytes < 2_400_000, "{large:?}");
    assert!(large.seconds <= small.seconds + 1, "{small:?} {large:?}");
}

#[test]
fn node_of_large_node_config_is_cheap() {
    let [small, large] = costs(CONFIG);
    assert!(large.read_bytes < 2_400_000, "{large:?}");
    assert!(large.seconds <= small.seconds + 1, "{small:?} {large:?}");
}

/// With 100 earlier nodes, the controllers work with copies of both objects, and the upgrade
/// follows its NodeOp less often.
fn check_guarantees(names: &[&str]) {
    in_parallel(names, |name| drop(run(name, 100)));
}

#[test]
fn large_operation_heeds_pause() {
    check_guarantees(&[
        "RollbackUpgrade/Four/Worker/Starting+0:Pause",
        "RollbackUpgrade/Four/Worker/Running+2:Pause",
        "NodeConfig/Four/Worker/Running+2:Pause",
    ]);
}

#[test]
fn large_upgrade_heeds_edit_and_deletion() {
    check_guarantees(&[
        "RollbackUpgrade/Four/Worker/Running+2:ChangeImage",
        "RollbackUpgrade/Four/Worker/Running+2:Delete",
    ]);
}

#[test]
fn large_upgrade_survives_failures() {
    check_guarantees(&[
        "RollbackUpgrade/Four/Worker/Running+2:UnreliableRequests",
        "RollbackUpgrade/Four/Worker/ImageStartsNoPod",
    ]);
}
