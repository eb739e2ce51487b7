//! The progress of a scenario.

use serde_json::Value;

use crate::disturbance::{Disturbance, Moment};
use crate::scenario::{Event, Scenario};
use crate::store::Kind;
use crate::time::Seconds;

pub(crate) struct Script {
    pub(crate) pending: Vec<Event>,
    /// When the target reached each moment for the first time.
    pub(crate) reached: Vec<(Moment, Seconds)>,
    /// When the target got its first result.
    pub(crate) finished_at: Option<Seconds>,
    /// Patches by which the administrator will undo a disturbance.
    pub(crate) undo: Vec<(Seconds, Kind, &'static str, Value)>,
    /// The objects that will be created again once all operations are gone.
    pub(crate) backup: Vec<(Kind, Value)>,
    /// Whether something has happened for which a node may fail.
    pub(crate) may_fail_a_node: bool,
    /// Whether that was a disturbance, rather than a defect in what the user has written.
    pub(crate) has_harmful_disturbance: bool,
    /// The number of disturbances and settings so far that use up part of a timeout.
    pub(crate) delays: usize,
    pub(crate) has_main: bool,
    pub(crate) last_disturbance: Seconds,
    /// The time for which machines are switched off, which prolongs the scenario.
    pub(crate) time_off: Seconds,
}

impl Script {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            pending: scenario.events.clone(),
            reached: Vec::new(),
            finished_at: None,
            undo: Vec::new(),
            backup: Vec::new(),
            may_fail_a_node: scenario.may_fail_a_node() || scenario.starts_with_failure(),
            has_harmful_disturbance: false,
            delays: scenario.setting.is_slow().into(),
            has_main: false,
            last_disturbance: 0,
            time_off: 0,
        }
    }

    pub(crate) fn due_at(&self, event: &Event) -> Option<Seconds> {
        let (_, at) = self.reached.iter().find(|known| known.0 == event.moment)?;
        Some(at + event.delay)
    }

    /// Returns `true` if nothing more will happen unless the operation moves on.
    pub(crate) fn is_idle(&self) -> bool {
        self.has_main
            && self.undo.is_empty()
            && self.backup.is_empty()
            && self
                .pending
                .iter()
                .all(|event| self.due_at(event).is_none())
    }

    /// Adds a disturbance that another one causes.
    pub(crate) fn schedule(&mut self, disturbance: Disturbance, at: Seconds) {
        let (moment, reached_at) = self.reached[0];
        self.pending.push(Event {
            moment,
            delay: at - reached_at,
            disturbance,
        });
    }

    pub(crate) fn reach(&mut self, moment: Moment, now: Seconds) {
        if self.reached.iter().all(|known| known.0 != moment) {
            self.reached.push((moment, now));
        }
    }
}
