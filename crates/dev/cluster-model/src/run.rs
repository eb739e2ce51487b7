//! Runs one scenario: the world and the controllers share one thread and a paused clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Client;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{Instant, sleep_until};

use crate::configuration::Network;
use crate::disturbance::Moment;
use crate::scenario::Scenario;
use crate::server;
use crate::setting::Setting;
use crate::state::history::Violation;
use crate::state::machine::Role;
use crate::state::processes::Controller;
use crate::store::Kind;
use crate::time::{START, Seconds};
use crate::transition::Transition;
use crate::world::World;

/// Time from a crash until the next process leads.
const RESTART: Seconds = 5;
/// Time for which two processes lead at once.
const OVERLAP: Seconds = 20;

/// What a process of a controller gets from the model.
pub struct Process {
    /// The connection to the modeled API server.
    pub client: Client,
    /// The simulated wall clock.
    pub now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    /// The controller to run.
    pub controller: Controller,
}

/// Runs a controller under test as the leader, forever. Dropping the future is a crash.
pub type Controllers = fn(Process) -> LocalBoxFuture<'static, ()>;

/// The result of one scenario.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// The first violation of each class.
    pub(crate) violations: Vec<Violation>,
    /// What happened, each line with its time in seconds.
    pub(crate) story: Vec<(u64, String)>,
    /// The transitions of all nodes.
    pub(crate) transitions: BTreeSet<Transition>,
}

impl World {
    /// Returns the controllers that this scenario needs.
    fn controllers(&self) -> &'static [Controller] {
        if self.scenario.operation.kind() == Kind::NodeOp {
            &[Controller::NodeOp]
        } else {
            &[Controller::NodeOp, Controller::Upgrade]
        }
    }

    /// Starts a process of each controller. Existing processes keep running for [`OVERLAP`]
    /// seconds.
    pub(crate) fn start_controllers(&mut self) {
        for process in &mut self.processes.0 {
            process.end.get_or_insert(self.now + OVERLAP);
        }
        for &controller in self.controllers() {
            self.processes.start(controller, self.now);
        }
    }

    /// Returns `false` while the node of the controllers runs an image that harms them. No drain
    /// evicts the nodeop-controller and its node is Ready, so it does not move to another node.
    pub(crate) fn can_run_operator(&self) -> bool {
        let node = self.operator_node;
        let has_booted_kubelet =
            self.has_kubelet(node) || self.machines[node].configuration.booted.is_empty();
        has_booted_kubelet
            && !self.starts_no_pod(node, Network::Pod)
            && !self.suffers_from(node, Setting::ImageCutsOffApi)
    }

    /// Returns since when the nodeop-controller has been able to work without a break.
    pub(crate) fn operator_works_since(&self) -> Option<Seconds> {
        let started = self.processes.last_start(Controller::NodeOp);
        self.can_run_operator()
            .then_some(self.api_up_since?.max(started))
    }

    pub(crate) fn crash_controller(&mut self, controller: Controller) {
        self.processes.crash(controller, self.now + RESTART);
    }

    pub(crate) fn crash_controllers(&mut self) {
        for &controller in self.controllers() {
            self.crash_controller(controller);
        }
    }
}

/// Runs a scenario until the cluster is at rest or makes no more progress.
pub(crate) fn run(scenario: &Scenario, controllers: Controllers) -> Outcome {
    let shared = run_until(World::new(scenario), controllers, &mut World::is_over);
    let mut world = shared.lock();
    Outcome {
        transitions: std::mem::take(&mut world.history.transitions),
        violations: std::mem::take(&mut world.history.violations),
        story: std::mem::take(&mut world.story),
    }
}

/// Returns the steps of the target node until `is_over`, each with its duration.
pub(crate) fn steps(
    scenario: &Scenario,
    controllers: Controllers,
    mut is_over: fn(&mut World) -> bool,
) -> Vec<(Moment, Seconds)> {
    let shared = run_until(World::new(scenario), controllers, &mut is_over);
    let script = &shared.lock().script;
    script
        .reached
        .iter()
        .zip(script.reached.iter().skip(1))
        .filter_map(|(&(moment, at), &(_, end))| match moment {
            Moment::Step(_) | Moment::SecondBoot | Moment::Rollback(_) => Some((moment, end - at)),
            _ => None,
        })
        .collect()
}

/// Runs the controllers in a world. `is_over` is called in each second.
pub(crate) fn run_until(
    world: World,
    controllers: Controllers,
    is_over: &mut dyn FnMut(&mut World) -> bool,
) -> Arc<Mutex<World>> {
    // The backoff of watches takes its jitter from this thread's generator. Seed it, so that runs
    // are reproducible.
    fastrand::seed(0);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, drive(world, controllers, is_over))
}

async fn drive(
    world: World,
    controllers: Controllers,
    is_over: &mut dyn FnMut(&mut World) -> bool,
) -> Arc<Mutex<World>> {
    let started = Instant::now();
    let scenario = world.scenario.clone();
    let shared = Arc::new(Mutex::new(world));
    let mut tasks: Vec<Option<JoinHandle<()>>> = Vec::new();
    for now in 0.. {
        sleep_until(started + Duration::from_secs(now)).await;
        assert!(now < 100_000, "the model does not end {scenario}");
        let mut world = shared.lock();
        world.now = now;
        world.tick();
        world.observe_relay();
        if is_over(&mut world) {
            break;
        }
        // A process needs the API server to become the leader.
        let can_lead = world.api_up_since.is_some() && world.can_run_operator();
        // The controllers run on the first node. Without a quorum, they restart with it.
        let host_clock_error = world
            .machines
            .values()
            .find(|machine| machine.role == Role::ControlPlane)
            .map_or(0, |machine| machine.clock_error);
        tasks.resize_with(world.processes.0.len(), || None);
        for (id, (process, task)) in world.processes.0.iter_mut().zip(&mut tasks).enumerate() {
            process.has_crashed |= process.end.is_some_and(|end| now >= end);
            match task {
                Some(task) if process.has_crashed => task.abort(),
                Some(task) => assert!(!task.is_finished(), "a controller ended in {scenario}"),
                None if can_lead && !process.has_crashed && now >= process.start => {
                    process.start = now;
                    let clock_error = SignedDuration::from_secs(
                        host_clock_error
                            + scenario.setting.controller_clock_error(process.controller),
                    );
                    *task = Some(spawn_local(controllers(Process {
                        client: server::client(&shared, id),
                        now: Arc::new(move || START + clock_error + started.elapsed()),
                        controller: process.controller,
                    })));
                }
                None => {}
            }
        }
    }
    shared
}
