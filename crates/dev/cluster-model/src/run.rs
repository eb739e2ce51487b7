//! Runs one scenario: the world and the controllers share one thread and a paused clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::nodeop::NodeStep;
use futures::future::LocalBoxFuture;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{Instant, sleep_until};

use crate::disturbance::Moment;
use crate::scenario::{Operation, Scenario};
use crate::server;
use crate::state::history::Violation;
use crate::time::{START, Seconds};
use crate::transition::Transition;
use crate::world::World;

/// Time from a crash until the next process leads.
const RESTART: Seconds = 5;
/// Time for which two processes lead at once.
const OVERLAP: Seconds = 20;

/// What a process of the controllers gets from the model.
pub struct Process {
    /// The connection to the modeled API server.
    pub client: Client,
    /// The simulated wall clock.
    pub now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    /// Whether the scenario has a NodeOpUpgrade.
    pub has_upgrades: bool,
}

/// Runs the controllers under test as the leader, forever. Dropping the future is a crash.
pub type Controllers = fn(Process) -> LocalBoxFuture<'static, ()>;

/// The result of one scenario.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// The first violation of each class.
    pub(crate) violations: Vec<Violation>,
    /// What happened, each line with its time in seconds.
    pub(crate) story: Vec<(u64, String)>,
    /// The steps of the target node, each with its duration in seconds.
    pub(crate) steps: Vec<(NodeStep, u64)>,
    /// The transitions of all nodes.
    pub(crate) transitions: BTreeSet<Transition>,
}

impl World {
    pub(crate) fn crash_controllers(&mut self) {
        for process in &mut self.processes.0 {
            process.has_crashed = true;
        }
        self.processes.start(self.now + RESTART);
    }

    pub(crate) fn start_second_leader(&mut self) {
        for process in &mut self.processes.0 {
            process.end.get_or_insert(self.now + OVERLAP);
        }
        self.processes.start(self.now);
    }

    fn outcome(&mut self) -> Outcome {
        let reached = &self.script.reached;
        let ends = reached
            .iter()
            .skip(1)
            .map(|(_, at)| *at)
            .chain(self.script.finished_at);
        let steps = reached
            .iter()
            .zip(ends)
            .filter_map(|(&(moment, at), end)| match moment {
                Moment::Step(step) => Some((step, end - at)),
                Moment::Failed => None,
            });
        Outcome {
            steps: steps.collect(),
            transitions: std::mem::take(&mut self.history.transitions),
            violations: std::mem::take(&mut self.history.violations),
            story: std::mem::take(&mut self.story),
        }
    }
}

/// Runs a scenario until the cluster is at rest or makes no more progress.
pub(crate) fn run(scenario: &Scenario, controllers: Controllers) -> Outcome {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, drive(scenario, controllers))
}

async fn drive(scenario: &Scenario, controllers: Controllers) -> Outcome {
    let started = Instant::now();
    let shared = Arc::new(Mutex::new(World::new(scenario)));
    let mut tasks: Vec<Option<JoinHandle<()>>> = Vec::new();
    for now in 0.. {
        sleep_until(started + Duration::from_secs(now)).await;
        assert!(now < 100_000, "the model does not end {scenario}");
        let mut world = shared.lock();
        world.now = now;
        world.tick();
        if world.is_over() {
            break;
        }
        // A process needs the API server to become the leader.
        let can_lead = world.api_up_since.is_some();
        tasks.resize_with(world.processes.0.len(), || None);
        for (id, (process, task)) in world.processes.0.iter_mut().zip(&mut tasks).enumerate() {
            process.has_crashed |= process.end.is_some_and(|end| now >= end);
            match task {
                Some(task) if process.has_crashed => task.abort(),
                Some(task) => assert!(!task.is_finished(), "a controller ended in {scenario}"),
                None if can_lead && !process.has_crashed && now >= process.start => {
                    process.start = now;
                    *task = Some(spawn_local(controllers(Process {
                        client: server::client(&shared, id),
                        now: Arc::new(move || START + started.elapsed()),
                        has_upgrades: scenario.operation == Operation::Upgrade,
                    })));
                }
                None => {}
            }
        }
    }
    shared.lock().outcome()
}
