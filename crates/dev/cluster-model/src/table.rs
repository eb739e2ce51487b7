//! Generates scenarios: a table that is complete by construction, and random combinations of its
//! cases. None is written by hand.

use std::collections::{BTreeMap, HashMap};

use api_types::nodeop::NodeStep;
use fastrand::Rng;
use strum::VariantArray as _;

use crate::disturbance::{Disturbance, Moment};
use crate::run::{Controllers, steps};
use crate::scenario::{Event, Operation, Scenario, Shape, seeded_by};
use crate::setting::Setting;
use crate::state::machine::Role;
use crate::time::Seconds;
use crate::world::World;

/// Time into a step at which its disturbance is applied, if the step lasts longer.
const MID_STEP: Seconds = 2;

/// How much of the table to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Each disturbance at the moments that matter for it, with one arbitrary role, shape and kind
    /// of operation, unless the disturbance depends on them. The variations get only a few
    /// disturbances, mostly user actions.
    Rotating,
    /// Every combination of disturbance, moment, role, shape and kind of operation, both at the
    /// start and in the middle of each step. The disturbed variations get every disturbance at
    /// every moment.
    Full,
}

/// The moments of a scenario, each with its duration.
type Moments = Vec<(Moment, Seconds)>;

/// Returns the disturbance table. An undisturbed run of each operation supplies its steps.
pub fn table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    let mut scenarios = Scenario::basic();
    scenarios.extend(Scenario::variations());
    scenarios.extend(disturbed_basics(controllers, coverage));
    scenarios.extend(disturbed_variations(controllers, coverage));
    scenarios
}

/// Returns the table for `rollbackOnFailure`: each disturbance at each step of a rollback. With
/// [`Coverage::Rotating`], the bad images and the shapes take turns, and disturbances that mean the
/// same for any NodeOp are left to [`table`].
pub fn rollback_table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    use Role::{ControlPlane, Worker};
    let mut scenarios = Vec::new();
    let mut cells = BTreeMap::<String, Vec<Scenario>>::new();
    let grub =
        |shape, role, setting| Scenario::new(Operation::RollbackUpgrade, shape, role, setting);
    let mut bases = vec![
        grub(Shape::Four, Worker, Setting::ImageBreaksDaemon),
        grub(Shape::Four, Worker, Setting::ImageStartsNoPod),
        grub(
            Shape::Servers,
            ControlPlane,
            Setting::ImageFailsVerification,
        ),
        grub(Shape::Single, ControlPlane, Setting::ImageFailsVerification),
    ];
    // The watchdog differs only after a restart, which `tests/guarantees/situations.rs` covers.
    if coverage == Coverage::Full {
        let (shape, setting) = (Shape::Servers, Setting::ImageFailsVerification);
        bases.push(Scenario::new(
            Operation::TrustedUpgrade,
            shape,
            ControlPlane,
            setting,
        ));
    }
    for base in bases {
        let mut moments = steps(&base, controllers, World::is_over);
        moments.retain(|(moment, _)| matches!(moment, Moment::Rollback(_)));
        assert!(!moments.is_empty(), "{base} has no rollback");
        for event in events(&base, &moments, coverage) {
            if coverage == Coverage::Full || is_routine_in_rollback(event.disturbance) {
                let key = format!("{:?}", (event.moment, event.disturbance));
                cells.entry(key).or_default().push(base.with(&[event]));
            }
        }
        scenarios.push(base);
    }
    scenarios.extend(choose(cells, coverage));
    scenarios
}

/// Returns the table for a NodeOp's `fallbackAfterSeconds`: each disturbance at each step from the
/// command on. With [`Coverage::Rotating`], the changes and the shapes take turns, except for a
/// deletion and a replacement, which users make precisely when a change is bad.
pub fn configuration_table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    use Disturbance as D;
    use Role::{ControlPlane, Worker};
    let routine = [
        D::PowerCut,
        D::ContainerFails,
        D::DeleteJob,
        D::SecondOperation,
        D::ApiOutage,
        D::CrashAfterWrite,
    ];
    let mut scenarios = Vec::new();
    let mut cells = BTreeMap::<String, Vec<Scenario>>::new();
    for (shape, role, setting) in [
        (Shape::Pair, Worker, Setting::Basic),
        (Shape::Pair, Worker, Setting::CommandStopsKubelet),
        (Shape::Pair, Worker, Setting::CommandStopsPodNetwork),
        (Shape::Four, Worker, Setting::ChangeStartsNoPod),
        (Shape::Servers, ControlPlane, Setting::ChangeStopsKubelet),
        (Shape::Servers, ControlPlane, Setting::ChangeLosesGateway),
        (Shape::Single, ControlPlane, Setting::ChangeStartsNoPod),
        (Shape::Servers, ControlPlane, Setting::LateStepStopsKubelet),
        (Shape::Pair, Worker, Setting::StepFails),
    ] {
        let base = Scenario::new(Operation::Configure, shape, role, setting);
        let mut moments = steps(&base, controllers, World::is_over);
        moments.retain(|(moment, _)| {
            *moment == Moment::SecondBoot
                || matches!(moment, Moment::Step(step) if step.has_drained())
        });
        for event in events(&base, &moments, coverage) {
            if matches!(event.disturbance, D::Delete | D::Rename) {
                scenarios.push(base.with(&[event]));
            } else if coverage == Coverage::Full || routine.contains(&event.disturbance) {
                let key = format!("{:?}", (event.moment, event.disturbance));
                cells.entry(key).or_default().push(base.with(&[event]));
            }
        }
        scenarios.push(base);
    }
    scenarios.extend(choose(cells, coverage));
    scenarios
}

/// Returns the table for a NodeConfig: what users and the cluster do to it at each step, and after
/// its end. With [`Coverage::Rotating`], the cloud configs and the shapes take turns, and only an
/// edit, a deletion, a crash and a new node meet every step.
pub fn node_config_table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    use Disturbance as D;
    use Role::{ControlPlane, Worker};
    let routine = [D::EditConfig, D::Delete, D::CrashAfterWrite, D::NodeJoins];
    let others = [
        D::BreakConfig,
        D::EmptyConfig,
        D::EditAndRevertConfig,
        D::Retry,
        D::Pause,
        D::PowerCut,
        D::Crash,
        D::StopUpgradeController,
        D::SecondOperation,
        D::StaleWork,
    ];
    let mut scenarios = Vec::new();
    let mut cells = BTreeMap::<String, Vec<Scenario>>::new();
    for (shape, role, setting) in [
        (Shape::Pair, Worker, Setting::Basic),
        (Shape::Six, ControlPlane, Setting::Basic),
        (Shape::Servers, ControlPlane, Setting::LateStepStopsKubelet),
        (Shape::Four, Worker, Setting::StepFails),
    ] {
        let base = Scenario::new(Operation::NodeConfig, shape, role, setting);
        let mut moments = steps(&base, controllers, World::is_over);
        moments.push((Moment::Finished, Seconds::MAX));
        for (moment, lasts) in moments {
            let delay = if lasts > MID_STEP { MID_STEP } else { 0 };
            for disturbance in routine.into_iter().chain(others) {
                let meets_every_step = routine.contains(&disturbance) || coverage == Coverage::Full;
                let key = format!("{:?}", (meets_every_step.then_some(moment), disturbance));
                let event = Event {
                    moment,
                    delay,
                    disturbance,
                };
                cells.entry(key).or_default().push(base.with(&[event]));
            }
        }
        scenarios.push(base);
    }
    scenarios.extend(choose(cells, coverage));
    scenarios
}

/// Returns the table for what a user does to an operation that is changing a node: a deletion, a
/// renaming or an edit of an upgrade with a watchdog, and the replacement of a NodeOp, at each step
/// from the command on. With [`Coverage::Rotating`], the images and the shapes take turns, except
/// for a deletion.
pub fn interruption_table(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    use Disturbance as D;
    use Role::{ControlPlane, Worker};
    let mut scenarios = Vec::new();
    let mut cells = BTreeMap::<String, Vec<Scenario>>::new();
    let events = |base: &Scenario, disturbances: &[Disturbance]| {
        let mut events = Vec::new();
        for (moment, lasts) in steps(base, controllers, World::is_over) {
            if matches!(moment, Moment::Step(step) if step.has_drained()) {
                let delay = if lasts > MID_STEP { MID_STEP } else { 0 };
                events.extend(disturbances.iter().map(|&disturbance| Event {
                    moment,
                    delay,
                    disturbance,
                }));
            }
        }
        events
    };
    let interruptions = [
        D::Delete,
        D::RenameInClosedWindow,
        D::ChangeImage,
        D::AddPullSecret,
        D::DeleteJob,
    ];
    for (shape, role, setting) in [
        (Shape::Pair, Worker, Setting::Basic),
        (Shape::Four, Worker, Setting::ImageStartsNoPod),
        (Shape::Single, ControlPlane, Setting::ImageFailsVerification),
    ] {
        let base = Scenario::new(Operation::WatchedUpgrade, shape, role, setting);
        for event in events(&base, &interruptions) {
            if event.disturbance != D::Delete {
                let key = format!("{:?}", (event.moment, event.disturbance));
                cells.entry(key).or_default().push(base.with(&[event]));
                continue;
            }
            scenarios.push(base.with(&[event]));
            // As in a terminating namespace, no further Pod is created.
            let quota = Event {
                disturbance: D::ExceedQuota,
                ..event
            };
            let key = format!("{:?}", (event.moment, quota.disturbance));
            cells
                .entry(key)
                .or_default()
                .push(base.with(&[quota, event]));
        }
    }
    let base = Scenario::new(
        Operation::SkippingReboot,
        Shape::Four,
        Worker,
        Setting::Basic,
    );
    let replacements = events(&base, &[D::Recreate]);
    scenarios.extend(replacements.into_iter().map(|event| base.with(&[event])));
    scenarios.extend(choose(cells, coverage));
    scenarios
}

fn is_routine_in_rollback(disturbance: Disturbance) -> bool {
    use Disturbance as D;
    matches!(
        disturbance,
        D::Uncordon
            | D::KeepImage
            | D::PowerCut
            | D::OffForHours
            | D::Pause
            | D::ChangeImage
            | D::Retry
            | D::RestartAndRetry
            | D::RenameInClosedWindow
            | D::Delete
            | D::Restore
            | D::LaterUpgrade
            | D::CrashAfterWrite
    )
}

/// Returns all scenarios of each cell, or one of them.
fn choose(cells: BTreeMap<String, Vec<Scenario>>, coverage: Coverage) -> Vec<Scenario> {
    match coverage {
        Coverage::Full => cells.into_values().flatten().collect(),
        // The choice depends only on the cell, so that a new disturbance changes no other case.
        Coverage::Rotating => cells
            .into_iter()
            .map(|(key, mut cell)| cell.swap_remove(seeded_by(&key).usize(..cell.len())))
            .collect(),
    }
}

fn moments(base: &Scenario, controllers: Controllers) -> Moments {
    let ends = [Moment::Failed, Moment::Succeeded, Moment::Finished];
    let has_result = |world: &mut World| world.script.finished_at.is_some() || world.is_over();
    steps(base, controllers, has_result)
        .into_iter()
        .chain(ends.map(|moment| (moment, Seconds::MAX)))
        .collect()
}

/// Returns each disturbance that a scenario admits, at each of these moments.
fn events(base: &Scenario, moments: &Moments, coverage: Coverage) -> Vec<Event> {
    let mut events = Vec::new();
    for &(moment, lasts) in moments {
        for &disturbance in Disturbance::VARIANTS {
            let delays = match coverage {
                _ if lasts <= MID_STEP || disturbance.delays_pod_start() => &[0][..],
                Coverage::Rotating => &[MID_STEP],
                Coverage::Full => &[0, MID_STEP],
            };
            if base.admits(disturbance) && disturbance.can_happen_at(moment) {
                events.extend(delays.iter().map(|&delay| Event {
                    moment,
                    delay,
                    disturbance,
                }));
            }
        }
    }
    events
}

fn disturbed_basics(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    let mut cells = BTreeMap::<String, Vec<Scenario>>::new();
    for base in Scenario::basic() {
        for event in events(&base, &moments(&base, controllers), coverage) {
            let Event {
                moment,
                disturbance,
                ..
            } = event;
            if coverage == Coverage::Rotating && !disturbance.is_routine_at(moment) {
                continue;
            }
            let shape = disturbance.depends_on_shape(moment).then_some(base.shape);
            let role = (shape.is_some() || disturbance.depends_on_role()).then_some(base.role);
            let operation = disturbance.depends_on_operation(moment);
            let operation = operation.then_some(base.operation);
            let key = format!("{:?}", (moment, disturbance, shape, operation, role));
            cells.entry(key).or_default().push(base.with(&[event]));
        }
    }
    // Only a newer version of the controller leaves a node in an unknown step.
    let steps = <NodeStep as strum::VariantNames>::VARIANTS.iter();
    for step in steps.filter(|step| **step != NodeStep::Unknown.name()) {
        let is_reached = cells.values().any(|cell| {
            matches!(cell[0].events[0].moment, Moment::Step(found) if <&str>::from(found) == *step)
        });
        assert!(is_reached, "no Operation of the model reaches {step}");
    }
    choose(cells, coverage)
}

fn disturbed_variations(controllers: Controllers, coverage: Coverage) -> Vec<Scenario> {
    let mut moments_by_operation = HashMap::new();
    let mut scenarios = Vec::new();
    for base in Scenario::variations().into_iter().filter(is_disturbed) {
        // Take the steps from the basic setting, because a bad image would end the run early.
        let moments = moments_by_operation
            .entry(base.operation)
            .or_insert_with(|| {
                let basic =
                    Scenario::new(base.operation, Shape::Four, Role::Worker, Setting::Basic);
                moments(&basic, controllers)
            });
        for event in events(&base, moments, Coverage::Rotating) {
            let is_wanted = coverage == Coverage::Full || is_routine(&base, event);
            if is_wanted {
                scenarios.push(base.with(&[event]));
            }
            // Whatever the user does, the upgrade-controller may be down at that time.
            let is_careful =
                (base.operation, base.setting) == (Operation::CarefulUpgrade, Setting::Basic);
            let is_urgent = event.disturbance.holds_rollout()
                && event.moment == Moment::Step(NodeStep::Running);
            if is_careful
                && event.disturbance.is_user_action()
                && (is_urgent || coverage == Coverage::Full)
            {
                let outage = Event {
                    delay: 0,
                    disturbance: Disturbance::StopUpgradeController,
                    ..event
                };
                scenarios.push(base.with(&[outage, event]));
            }
        }
    }
    scenarios
}

/// Returns `true` if this variation gets disturbances. Only a few do, which represent their
/// setting, shape or operation.
fn is_disturbed(base: &Scenario) -> bool {
    match (base.operation, base.shape) {
        (Operation::NextUpgrade, shape) => shape == Shape::Pair,
        (Operation::CarefulUpgrade, shape) => shape == Shape::Four,
        (Operation::Upgrade, Shape::Four) => !base.setting.is_bad_image(),
        (Operation::Upgrade, _) => base.setting == Setting::Basic,
        _ => base.setting == Setting::SlowCommand,
    }
}

/// Returns `true` if a disturbed variation runs with [`Coverage::Rotating`].
fn is_routine(base: &Scenario, event: Event) -> bool {
    use Disturbance as D;
    use NodeStep::{Rebooting, Running, Soaking};
    let disturbance = event.disturbance;
    let is_at = |step| event.moment == Moment::Step(step);
    match (base.operation, base.setting) {
        (Operation::NextUpgrade, _) => {
            disturbance.is_user_action() && event.moment == Moment::Finished
        }
        // What the user does before and after the failure.
        (Operation::CarefulUpgrade, setting) if setting.is_bad_image() => {
            matches!(disturbance, D::AddPullSecret | D::Retry | D::ChangeImage)
                && (is_at(Rebooting) || event.moment == Moment::Failed)
        }
        (Operation::CarefulUpgrade, _) => {
            disturbance.is_user_action() && (is_at(Running) || event.moment == Moment::Finished)
                || disturbance.takes_node_down()
                    && (is_at(Soaking) || event.moment == Moment::Succeeded)
        }
        (_, Setting::SlowCommand) => disturbance.is_user_action() && is_at(Running),
        (_, Setting::Spread) => disturbance == D::RefusePods,
        (_, Setting::LocalDatabase | Setting::SlowStart) => {
            matches!(
                disturbance,
                D::Crash | D::SecondOperation | D::ShrinkWorkloads
            ) && (is_at(Running) || is_at(Soaking))
        }
        _ => false,
    }
}

/// Returns a scenario that combines two to five cases of the table, with other delays.
pub fn random(table: &[Scenario], seed: u64) -> Scenario {
    let mut rng = Rng::with_seed(seed);
    let mut scenario = rng.choice(table).unwrap().clone();
    let events: Vec<Event> = table
        .iter()
        .filter(|other| other.operation == scenario.operation)
        .flat_map(|other| other.events.iter().copied())
        .filter(|event| scenario.admits(event.disturbance))
        .collect();
    for _ in 0..rng.usize(1..=4) {
        let mut event = *rng.choice(&events).unwrap();
        event.delay = rng.choice([0, 0, 1, 2, 3, 5, 8, 20, 60]).unwrap();
        scenario.events.push(event);
    }
    scenario
}
