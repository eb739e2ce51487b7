//! Progress of slow work: a line for each running task on a terminal, and elsewhere one line for
//! all of them every 30 seconds.

use std::io::{IsTerminal as _, stderr, stdout};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Interval between the lines in a log.
const LINE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between redraws on a terminal.
const BAR_INTERVAL: Duration = Duration::from_millis(500);

static BARS: LazyLock<MultiProgress> = LazyLock::new(|| {
    thread::spawn(report_forever);
    MultiProgress::with_draw_target(draw_target(Visibility::Shown))
});
static STATE: Mutex<State> = Mutex::new(State {
    tasks: Vec::new(),
    next_id: 0,
    visibility: Visibility::Shown,
});

struct State {
    tasks: Vec<Task>,
    next_id: u64,
    visibility: Visibility,
}

struct Task {
    id: u64,
    what: String,
    bar: ProgressBar,
}

/// Whether the progress of running tasks is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// The default.
    Shown,
    /// Other output must not be interrupted.
    Hidden,
}

/// Shows or hides the progress of all tasks of this process.
pub fn set_progress(visibility: Visibility) {
    state().visibility = visibility;
    BARS.clear().unwrap_or_default();
    BARS.set_draw_target(draw_target(visibility));
}

/// Prints a line to standard error, above the lines of the running tasks.
pub fn progress(line: impl AsRef<str>) {
    BARS.suspend(|| eprintln!("{}", line.as_ref()));
}

/// Prints a line to standard output, above the lines of the running tasks.
pub fn print(line: impl AsRef<str>) {
    BARS.suspend(|| println!("{}", line.as_ref()));
}

/// Runs `work` and shows its progress.
pub fn with_progress<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let _shown = Progress::show(what);
    work()
}

/// Shows the progress of a task until it is dropped.
pub struct Progress(u64);

impl Progress {
    /// Starts a task.
    pub fn show(what: &str) -> Self {
        let style = ProgressStyle::with_template("{spinner} {wide_msg}")
            .unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar = BARS.add(ProgressBar::new_spinner().with_style(style));
        let mut state = state();
        let id = state.next_id;
        state.next_id += 1;
        let what = what.to_owned();
        state.tasks.push(Task { id, what, bar });
        Self(id)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        for task in state().tasks.extract_if(.., |task| task.id == self.0) {
            task.bar.finish_and_clear();
            BARS.remove(&task.bar);
        }
    }
}

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lines that reach the terminal through a pipe would garble the bars.
fn is_terminal() -> bool {
    stderr().is_terminal() && stdout().is_terminal()
}

fn draw_target(visibility: Visibility) -> ProgressDrawTarget {
    if visibility == Visibility::Shown && is_terminal() {
        ProgressDrawTarget::stderr()
    } else {
        ProgressDrawTarget::hidden()
    }
}

fn report_forever() {
    let line_of = |task: &Task| format!("{}: {} s", task.what, task.bar.elapsed().as_secs());
    loop {
        if is_terminal() {
            thread::sleep(BAR_INTERVAL);
            for task in &state().tasks {
                task.bar.set_message(line_of(task));
                task.bar.tick();
            }
        } else {
            thread::sleep(LINE_INTERVAL);
            let state = state();
            let lines: Vec<String> = state.tasks.iter().map(line_of).collect();
            if state.visibility == Visibility::Shown && !lines.is_empty() {
                eprintln!("{}", lines.join("; "));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_task_is_listed() {
        let is_listed = || state().tasks.iter().any(|task| task.what == "counting");
        assert!(with_progress("counting", is_listed));
        assert!(!is_listed());
    }

    #[test]
    fn work_returns_its_result() {
        assert_eq!(with_progress("adding", || 1 + 1), 2);
    }
}
