//! The processes of the controllers under test.

use crate::time::Seconds;

pub(crate) type ProcessId = usize;

/// A controller under test. Each has its own processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Controller {
    /// The nodeop-controller.
    NodeOp,
    /// The upgrade-controller.
    Upgrade,
}

/// When each process of the controllers runs.
#[derive(Default)]
pub(crate) struct Processes(pub(crate) Vec<Lifetime>);

pub(crate) struct Lifetime {
    pub(crate) controller: Controller,
    pub(crate) start: Seconds,
    pub(crate) end: Option<Seconds>,
    pub(crate) has_crashed: bool,
}

impl Processes {
    pub(crate) fn is_running(&self, process: ProcessId) -> bool {
        !self.0[process].has_crashed
    }

    /// Returns when the newest process of a controller starts or started.
    pub(crate) fn last_start(&self, controller: Controller) -> Seconds {
        let newest = self
            .0
            .iter()
            .rfind(|process| process.controller == controller);
        newest.map_or(0, |process| process.start)
    }

    pub(crate) fn start(&mut self, controller: Controller, start: Seconds) {
        self.0.push(Lifetime {
            controller,
            start,
            end: None,
            has_crashed: false,
        });
    }

    /// Ends the processes of a controller, and starts another one at `restart`.
    pub(crate) fn crash(&mut self, controller: Controller, restart: Seconds) {
        for process in &mut self.0 {
            process.has_crashed |= process.controller == controller;
        }
        self.start(controller, restart);
    }
}
