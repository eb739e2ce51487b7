//! Generates scenarios: a table that is complete by construction, and random combinations of its
//! cases. None is written by hand.

use std::collections::HashMap;

use api_types::nodeop::NodeStep;
use fastrand::Rng;
use strum::VariantArray as _;

use crate::disturbance::{Disturbance, Moment};
use crate::run::{Controllers, run};
use crate::scenario::{Event, Scenario};
use crate::time::Seconds;

/// Time into a step at which its disturbance is applied, if the step lasts longer.
const MID_STEP: Seconds = 2;

/// How much of the table to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Every step × role × disturbance. Shapes and kinds of operation rotate, unless the
    /// disturbance depends on them.
    Rotating,
    /// The product of all five, both at the start and in the middle of each step.
    Full,
}

/// Returns the disturbance table. An undisturbed run of each operation supplies its steps.
pub fn table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    let mut scenarios = Scenario::undisturbed();
    let mut cells: Vec<Vec<Scenario>> = Vec::new();
    let mut index_of = HashMap::new();
    for base in scenarios.clone() {
        let steps = run(&base, controllers).steps;
        let moments = steps
            .iter()
            .map(|&(step, lasts)| (Moment::Step(step), lasts))
            .chain([(Moment::Failed, Seconds::MAX)]);
        for (moment, lasts) in moments {
            for &disturbance in Disturbance::VARIANTS {
                let delays = match coverage {
                    _ if lasts <= MID_STEP || disturbance.delays_pod_start() => &[0][..],
                    Coverage::Rotating => &[MID_STEP],
                    Coverage::Full => &[0, MID_STEP],
                };
                if !base.admits(disturbance) {
                    continue;
                }
                let shape = disturbance.depends_on_shape(moment).then_some(base.shape);
                let operation = disturbance.depends_on_operation(moment);
                let operation = operation.then_some(base.operation);
                let key = format!("{:?}", (moment, disturbance, shape, operation, base.role));
                let index = *index_of.entry(key).or_insert_with(|| {
                    cells.push(Vec::new());
                    cells.len() - 1
                });
                cells[index].extend(delays.iter().map(|&delay| Scenario {
                    events: vec![Event {
                        moment,
                        delay,
                        disturbance,
                    }],
                    ..base.clone()
                }));
            }
        }
    }
    for step in <NodeStep as strum::VariantNames>::VARIANTS {
        let is_reached = cells.iter().any(|cell| {
            matches!(cell[0].events[0].moment, Moment::Step(it) if <&str>::from(it) == *step)
        });
        assert!(is_reached, "no Operation of the model reaches {step}");
    }
    let mut turns = HashMap::new();
    for mut cell in cells {
        if coverage == Coverage::Full {
            scenarios.append(&mut cell);
            continue;
        }
        let event = cell[0].events[0];
        let key = format!("{:?}{:?}", event.moment, event.disturbance);
        let first = turns.len();
        let turn = turns.entry(key).or_insert(first);
        *turn += 1;
        scenarios.push(cell.swap_remove(*turn % cell.len()));
    }
    scenarios
}

/// Returns a scenario that combines two to five cases of the table, with other delays.
pub fn random(table: &[Scenario], seed: u64) -> Scenario {
    let mut rng = Rng::with_seed(seed);
    let mut scenario = rng.choice(table).unwrap().clone();
    let is_compatible = |other: &&Scenario| {
        (other.shape, other.role, other.operation)
            == (scenario.shape, scenario.role, scenario.operation)
    };
    let events: Vec<Event> = table
        .iter()
        .filter(is_compatible)
        .flat_map(|other| other.events.clone())
        .collect();
    for _ in 0..rng.usize(1..=4) {
        let mut event = *rng.choice(&events).unwrap();
        event.delay = rng.choice([0, 0, 1, 2, 3, 5, 8, 20, 60]).unwrap();
        scenario.events.push(event);
    }
    scenario
}
