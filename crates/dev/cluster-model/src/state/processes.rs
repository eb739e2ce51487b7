//! The processes of the controllers under test.

use crate::time::Seconds;

pub(crate) type ProcessId = usize;

/// When each process of the controllers runs.
pub(crate) struct Processes(pub(crate) Vec<Lifetime>);

pub(crate) struct Lifetime {
    pub(crate) start: Seconds,
    pub(crate) end: Option<Seconds>,
    pub(crate) has_crashed: bool,
}

impl Default for Processes {
    fn default() -> Self {
        let mut processes = Self(Vec::new());
        processes.start(0);
        processes
    }
}

impl Processes {
    pub(crate) fn is_running(&self, process: ProcessId) -> bool {
        !self.0[process].has_crashed
    }

    /// Returns when the newest process starts or started.
    pub(crate) fn last_start(&self) -> Seconds {
        self.0.last().map_or(0, |process| process.start)
    }

    pub(crate) fn start(&mut self, start: Seconds) {
        self.0.push(Lifetime {
            start,
            end: None,
            has_crashed: false,
        });
    }
}
