//! Counts what one node costs in the middle of a large operation.
//!
//! A machine takes too long to simulate a thousand times. So the NodeOp gets the status entries of
//! earlier nodes, which exist only in the controllers' caches, and then continues with the machines
//! of its scenario.

use serde_json::{Value, json};

use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, Scenario};
use crate::state::history::{entries, is_terminal};
use crate::store::Kind;
use crate::time::{FIRST_OPERATION, Seconds, timestamp};
use crate::world::World;

/// What both controllers have caused from the result of the first node to that of the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    /// The size of all responses and watch events.
    pub read_bytes: usize,
    /// The size of all new versions of the operation and its NodeOp.
    pub stored_bytes: usize,
    /// The number of new versions of the upgrade.
    pub upgrade_writes: usize,
    /// The simulated time.
    pub seconds: Seconds,
}

/// A scenario that has run to its end after many earlier nodes.
#[derive(Debug)]
pub struct LargeRun {
    /// `None` if fewer than two machines have got a result.
    pub cost: Option<Cost>,
    /// The classes of all violated guarantees.
    pub violations: Vec<String>,
    /// The status of the operation, or null if the operation is gone.
    pub status: Value,
}

/// The counters of a world at one time.
struct Reading {
    read_bytes: usize,
    changes: usize,
    time: Seconds,
}

impl LargeRun {
    /// Runs a scenario as if its operation had already completed this many other nodes.
    pub fn from_scenario(scenario: &Scenario, controllers: Controllers, earlier: usize) -> Self {
        let mut has_earlier_nodes = false;
        let mut readings: Vec<Reading> = Vec::new();
        let world = run_until(World::new(scenario), controllers, &mut |world| {
            if world.now == FIRST_OPERATION / 2 {
                world.announce_earlier_nodes(earlier);
            }
            has_earlier_nodes = has_earlier_nodes || world.add_earlier_nodes(earlier);
            if world.finished_machines() > readings.len() {
                readings.push(Reading {
                    read_bytes: world.sent_bytes,
                    changes: world.store.log.len(),
                    time: world.now,
                });
            }
            world.is_over()
        });
        let world = world.lock();
        let cost = readings.first_chunk::<2>().map(|[first, second]| {
            let changes = &world.store.log[first.changes..second.changes];
            Cost {
                read_bytes: second.read_bytes - first.read_bytes,
                stored_bytes: changes
                    .iter()
                    .filter(|change| Kind::OPERATIONS.contains(&change.kind))
                    .map(|change| change.object.json().len())
                    .sum(),
                upgrade_writes: changes
                    .iter()
                    .filter(|change| change.kind == Kind::NodeOpUpgrade)
                    .count(),
                seconds: second.time - first.time,
            }
        });
        let violations = &world.history.violations;
        let operation = world.store.get(scenario.operation.kind(), MAIN);
        Self {
            cost,
            violations: violations.iter().map(|found| found.class.clone()).collect(),
            status: operation.map_or(Value::Null, |operation| operation["status"].clone()),
        }
    }
}

/// Returns the name of an earlier node, and a UUID for it.
fn identity(number: usize) -> (String, String) {
    let id = format!("{number:08}-1b9e-4c57-a0d3-5f6e7a8b9c0d");
    (format!("edge-worker-{number:04}"), id)
}

impl World {
    /// Shows tainted Nodes to the watches. The rest of the model does not know them.
    fn announce_earlier_nodes(&mut self, count: usize) {
        for (name, id) in (0..count).map(identity) {
            let node = json!({
                "metadata": {"name": name, "uid": id, "creationTimestamp": timestamp(0)},
                "spec": {"taints": [{"key": "example.com/earlier", "effect": "NoSchedule"}]},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            });
            self.store.put(Kind::Node, node.clone(), self.now);
            self.store.remove(Kind::Node, node, self.now);
            self.store.log.pop();
        }
        self.wake();
    }

    /// Returns `false` if the NodeOp has not started yet.
    fn add_earlier_nodes(&mut self, count: usize) -> bool {
        let node_op = self.store.get(Kind::NodeOp, MAIN);
        let Some(node_op) = node_op.filter(|node_op| entries(node_op).next().is_some()) else {
            return false;
        };
        let mut value = node_op.to_value();
        for (name, id) in (0..count).map(identity) {
            let report = "Upgraded v4.1.2-k3sv1.35.1+k3s1";
            value["status"]["nodeStatuses"][&name] = json!({
                "phase": "Completed", "jobName": format!("{MAIN}-{name}-0123456789"),
                "message": report, "report": report, "rebootStatus": "completed",
                "lastUpdated": timestamp(0), "role": "Worker",
                "internal": {"nodeUID": id, "bootID": id, "verifiedBootID": id},
            });
        }
        // No guarantee is checked for this write, because no machine has earned these results.
        self.store.put(Kind::NodeOp, value, self.now);
        self.wake();
        true
    }

    fn finished_machines(&self) -> usize {
        self.store.get(Kind::NodeOp, MAIN).map_or(0, |node_op| {
            let entries = &node_op["status"]["nodeStatuses"];
            let is_finished = |name: &&String| is_terminal(&entries[*name]);
            self.machines.keys().filter(is_finished).count()
        })
    }
}
