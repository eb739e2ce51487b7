//! Runs many scenarios, and reduces each class of violation to its shortest story.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use parking_lot::Mutex;

use crate::run::{Controllers, Outcome, run};
use crate::scenario::Scenario;
use crate::state::history::Violation;
use crate::transition::Transition;

/// The futures of unoptimized controllers are large.
const STACK_BYTES: usize = 64 << 20;
/// Lines of a story that are printed, counted from the violation.
const MAX_LINES: usize = 120;

/// What a [`search`] does with a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgment {
    /// Keeps it apart, so that its story cannot hide another case of its class.
    Excuse,
    /// Reports it.
    Report,
    /// Reports it, and starts no further scenario.
    ReportAndStop,
}

/// A class of violation, with the simplest scenario that shows it.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The violation in that scenario.
    pub violation: Violation,
    /// The names of all scenarios that show the class.
    pub cases: Vec<String>,
    /// Whether the class is excused in these scenarios.
    pub is_excused: bool,
    scenario: Scenario,
    story: Vec<(u64, String)>,
}

impl Finding {
    fn new(
        scenario: &Scenario,
        outcome: &Outcome,
        violation: &Violation,
        judgment: Judgment,
    ) -> Self {
        Self {
            violation: violation.clone(),
            cases: Vec::new(),
            is_excused: judgment == Judgment::Excuse,
            scenario: scenario.clone(),
            story: outcome.story[..violation.story_length].to_vec(),
        }
    }

    fn size(&self) -> (usize, usize) {
        (self.scenario.events.len(), self.story.len())
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = &self.violation.class;
        let cases = self.cases.len();
        writeln!(formatter, "{class}, in {cases} cases. The shortest:")?;
        let target = self.scenario.target();
        writeln!(formatter, "{} (the target is {target})", self.scenario)?;
        for (at, line) in &self.story[self.story.len().saturating_sub(MAX_LINES)..] {
            writeln!(formatter, "{at:>6} s  {line}")?;
        }
        Ok(())
    }
}

/// What a [`search`] has observed.
#[derive(Debug)]
pub struct SearchResult {
    /// One finding for each class of violation, and another one for its excused cases.
    pub findings: Vec<Finding>,
    /// Each transition in a case of the table, with the names of these cases. Random scenarios are
    /// left out, because they depend on the seed.
    pub transitions: BTreeMap<Transition, BTreeSet<String>>,
}

fn on_all_cpus(work: impl Fn() + Sync) {
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            let builder = thread::Builder::new().stack_size(STACK_BYTES);
            builder.spawn_scoped(scope, &work).unwrap();
        }
    });
}

/// Maps the inputs on all CPUs, in threads that can run the controllers.
pub fn in_parallel<I: Sync, O: Send>(inputs: &[I], map: impl Fn(&I) -> O + Sync) -> Vec<O> {
    let queue = Mutex::new(inputs.iter().enumerate());
    let next = || queue.lock().next();
    let outputs = Mutex::new(BTreeMap::new());
    on_all_cpus(|| {
        while let Some((index, input)) = next() {
            let output = map(input);
            outputs.lock().insert(index, output);
        }
    });
    outputs.into_inner().into_values().collect()
}

/// Runs the scenarios on all CPUs. `judge` gets the class and the scenario of each violation.
pub fn search(
    scenarios: &[Scenario],
    controllers: Controllers,
    judge: impl Fn(&str, &str) -> Judgment + Sync,
) -> SearchResult {
    let next = AtomicUsize::new(0);
    let findings = Mutex::new(BTreeMap::<(String, bool), Finding>::new());
    let transitions = Mutex::new(BTreeMap::<Transition, BTreeSet<String>>::new());
    let work = || {
        while let Some(scenario) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let outcome = run(scenario, controllers);
            if !scenario.is_combined() {
                let mut transitions = transitions.lock();
                for &transition in &outcome.transitions {
                    transitions
                        .entry(transition)
                        .or_default()
                        .insert(scenario.to_string());
                }
            }
            for violation in &outcome.violations {
                let judgment = judge(&violation.class, &scenario.to_string());
                let new = Finding::new(scenario, &outcome, violation, judgment);
                let mut findings = findings.lock();
                let known = findings.entry((violation.class.clone(), new.is_excused));
                let known = known.or_insert_with(|| new.clone());
                if known.cases.is_empty() {
                    println!("found {} in {scenario}", violation.class);
                }
                known.cases.push(scenario.to_string());
                if new.size() < known.size() {
                    let cases = std::mem::take(&mut known.cases);
                    *known = Finding { cases, ..new };
                }
                if judgment == Judgment::ReportAndStop {
                    next.store(scenarios.len(), Ordering::Relaxed);
                }
            }
        }
    };
    on_all_cpus(work);
    SearchResult {
        findings: findings.into_inner().into_values().collect(),
        transitions: transitions.into_inner(),
    }
}

/// Removes every disturbance from a finding that its violation does not need.
pub fn shrink(mut finding: Finding, controllers: Controllers) -> Finding {
    for index in (0..finding.scenario.events.len()).rev() {
        let mut simpler = finding.scenario.clone();
        simpler.events.remove(index);
        if let Some(found) = search(&[simpler], controllers, |_, _| Judgment::Report)
            .findings
            .into_iter()
            .find(|found| found.violation.class == finding.violation.class)
        {
            let cases = finding.cases;
            finding = Finding { cases, ..found };
        }
    }
    finding
}
