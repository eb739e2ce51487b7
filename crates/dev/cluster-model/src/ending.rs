//! Runs one scenario by its name, for tests that expect a particular ending.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use crate::machines::is_cordoned;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, Scenario};
use crate::world::World;

/// The state of a cluster when nothing happens any more. It is printed as its story.
#[derive(Debug)]
pub struct Ending {
    /// The classes of all violated guarantees.
    pub violations: Vec<String>,
    /// The status of the operation, or null if the operation is gone.
    pub status: Value,
    /// The machines, by name.
    pub machines: BTreeMap<String, MachineEnding>,
    story: Vec<(u64, String)>,
}

/// What has become of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineEnding {
    /// The version that it runs. All machines start with `v1`, and upgrades install `v2`.
    pub version: String,
    /// The version in its passive slot.
    pub previous_version: String,
    /// The number of its reboots, whatever has caused them.
    pub reboots: u32,
    /// The number of reboots that its watchdog has caused.
    pub fallbacks: u32,
    /// Whether its Node is cordoned.
    pub is_cordoned: bool,
}

impl Ending {
    /// Runs a scenario to its end.
    pub fn from_scenario(scenario: &Scenario, controllers: Controllers) -> Self {
        let world = run_until(World::new(scenario), controllers, &mut World::is_over);
        let world = world.lock();
        let operation = world.store.get(scenario.operation.kind(), MAIN);
        let machines = world.machines.iter().map(|(name, machine)| {
            let ending = MachineEnding {
                version: machine.booted.version().to_owned(),
                previous_version: machine.passive.version().to_owned(),
                reboots: machine.boot - 1,
                fallbacks: world.history.nodes[name].fallbacks,
                is_cordoned: world.node(name).is_some_and(|node| is_cordoned(&node)),
            };
            (name.clone(), ending)
        });
        Self {
            violations: world
                .history
                .violations
                .iter()
                .map(|violation| violation.class.clone())
                .collect(),
            status: operation.map_or(Value::Null, |operation| operation["status"].clone()),
            machines: machines.collect(),
            story: world.story.clone(),
        }
    }

    /// Returns the last line of the story with this text, before the first line with `event`.
    pub fn last_before(&self, text: &str, event: &str) -> Option<&str> {
        self.story
            .iter()
            .map(|(_, line)| line.as_str())
            .take_while(|line| !line.contains(event))
            .filter(|line| line.contains(text))
            .last()
    }

    /// Returns the second of the first line of the story that contains all of these texts.
    pub fn time_of(&self, texts: &[&str]) -> Option<u64> {
        self.story
            .iter()
            .find(|(_, line)| texts.iter().all(|text| line.contains(text)))
            .map(|(at, _)| *at)
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, line) in &self.story {
            writeln!(formatter, "{at:>6} s  {line}")?;
        }
        Ok(())
    }
}
