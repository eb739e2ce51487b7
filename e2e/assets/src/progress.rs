//! Progress reporting for slow work: a bar on a terminal, and periodic lines elsewhere.

use std::io::{IsTerminal as _, stderr, stdout};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Interval between progress lines for the same work. Output should never stall for ten seconds.
const LINE_INTERVAL: Duration = Duration::from_secs(8);
/// Interval between redraws of a bar.
const BAR_INTERVAL: Duration = Duration::from_secs(1);
/// Number of characters of a full bar.
const BAR_WIDTH: u64 = 20;

/// Makes a terminal clear its last line.
const CLEAR: &str = "\r\x1b[K";

/// Held by the work whose bar is in the last line of the terminal.
static LAST_LINE: Mutex<()> = Mutex::new(());

/// Prints one progress line to standard error.
pub fn progress(line: impl AsRef<str>) {
    // The last line can hold a bar.
    let clear = if stderr().is_terminal() { CLEAR } else { "" };
    eprintln!("{clear}{}", line.as_ref());
}

/// Runs `work` and shows its progress. `seconds` is the time that it usually takes if nothing is
/// cached.
pub fn with_progress<T>(what: &str, seconds: u64, work: impl FnOnce() -> T) -> T {
    // On a terminal, the progress of cargo can replace the bar, so this line has the time too.
    progress(format!("{what}, up to about {seconds} s"));
    let _shown = Progress::show(what, seconds);
    work()
}

/// Shows progress until it is dropped.
pub struct Progress(Option<(Sender<()>, JoinHandle<()>)>);

impl Progress {
    /// Starts a bar or periodic lines for work that usually takes `seconds`.
    pub fn show(what: &str, seconds: u64) -> Self {
        let what = what.to_owned();
        let (working, finished) = mpsc::channel::<()>();
        let shows = thread::spawn(move || {
            let start = Instant::now();
            // Other lines would continue a bar if they reach the terminal through a pipe.
            let has_bar = stderr().is_terminal() && stdout().is_terminal();
            let interval = if has_bar { BAR_INTERVAL } else { LINE_INTERVAL };
            let mut last_line = None;
            while finished.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let elapsed = start.elapsed().as_secs();
                if !has_bar {
                    progress(line(&what, elapsed, seconds));
                    continue;
                }
                last_line = last_line.or_else(|| LAST_LINE.try_lock().ok());
                if last_line.is_some() {
                    eprint!("{CLEAR}{}", bar(&what, elapsed, seconds));
                }
            }
            if last_line.is_some() {
                eprint!("{CLEAR}");
            }
        });
        Self(Some((working, shows)))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((working, shows)) = self.0.take() {
            drop(working);
            // The next line of the caller must not follow a bar.
            shows.join().unwrap_or_default();
        }
    }
}

/// Keeps bars off the terminal's last line until the returned guard is dropped, because another
/// process, such as cargo, draws there.
pub fn leave_last_line() -> MutexGuard<'static, ()> {
    LAST_LINE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn line(what: &str, elapsed: u64, usual: u64) -> String {
    format!("{what}: {elapsed} of about {usual} s")
}

/// Returns a line of at most 80 columns, because a terminal clears only one line.
fn bar(what: &str, elapsed: u64, usual: u64) -> String {
    let character = |cell: u64| {
        if cell * usual < elapsed * BAR_WIDTH {
            '='
        } else {
            ' '
        }
    };
    let cells: String = (0..BAR_WIDTH).map(character).collect();
    format!("[{cells}] {what:.45}: {elapsed}/{usual} s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_full_after_the_usual_time_and_keeps_counting() {
        for (elapsed, expected) in [
            (0, "[                    ] adding: 0/60 s"),
            (30, "[==========          ] adding: 30/60 s"),
            (60, "[====================] adding: 60/60 s"),
            (90, "[====================] adding: 90/60 s"),
        ] {
            assert_eq!(bar("adding", elapsed, 60), expected);
        }
    }

    #[test]
    fn a_line_names_the_work_and_its_usual_duration() {
        assert_eq!(line("adding", 8, 60), "adding: 8 of about 60 s");
    }

    #[test]
    fn a_bar_fits_in_a_terminal() {
        assert!(bar(&"long ".repeat(30), 1000, 600).len() <= 80);
    }

    #[test]
    fn work_returns_its_result() {
        assert_eq!(with_progress("adding", 1, || 1 + 1), 2);
    }
}
