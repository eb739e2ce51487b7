//! Writes to a terminal, a pipe or a file: results to stdout, diagnostics to stderr. All output
//! passes through here, so that no escape code but a color reaches the terminal.

use std::io::{self, Write as _};

use console::{Term, colors_enabled, colors_enabled_stderr};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

use crate::output::text::{Wrap, for_terminal};

/// Writes lines to stdout.
pub(crate) fn print(lines: &[String]) -> io::Result<()> {
    let mut output = io::stdout().lock();
    for line in lines {
        writeln!(output, "{}", for_terminal(line, colors_enabled()))?;
    }
    output.flush()
}

/// Writes a line to stderr, ignoring errors. `eprintln` would panic before the cleanup if stderr is
/// closed, as with `2>&1 | head`.
pub(crate) fn note(line: &str) {
    let line = for_terminal(line, colors_enabled_stderr());
    writeln!(io::stderr().lock(), "{line}").ok();
}

/// Returns `true` if stdout is a terminal that can move its cursor.
pub(crate) fn is_interactive() -> bool {
    !ProgressDrawTarget::stdout().is_hidden()
}

/// Returns the number of columns of the terminal.
pub(crate) fn width() -> usize {
    Term::stdout().size().1.into()
}

/// Returns how to wrap text for the terminal. `None` for a pipe, whose lines may have any length.
pub(crate) fn wrap() -> Option<Wrap> {
    is_interactive().then(|| Wrap {
        width: width(),
        max_lines: None,
    })
}

/// Returns a paragraph as lines that fit the terminal, or as one line for a pipe.
pub(crate) fn paragraph(text: &str) -> Vec<String> {
    wrap().map_or_else(|| vec![text.to_owned()], |wrap| wrap.lines(text))
}

/// Returns the number of rows of the terminal.
pub(crate) fn height() -> usize {
    Term::stdout().size().0.into()
}

/// Lines on stdout that are redrawn in place, and erased when this is dropped. It changes no
/// terminal mode, so nothing has to be restored after a signal.
pub(crate) struct LiveView(ProgressBar);

impl LiveView {
    /// Returns `None` unless stdout is interactive.
    pub(crate) fn open() -> Option<Self> {
        let style = ProgressStyle::with_template("{msg}").ok()?;
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout());
        let bar = bar.with_style(style).with_finish(ProgressFinish::AndClear);
        is_interactive().then_some(Self(bar))
    }

    /// Replaces the lines on the screen.
    pub(crate) fn draw(&self, lines: &[String]) {
        let text = lines.join("\n");
        self.0.set_message(for_terminal(&text, colors_enabled()));
    }
}
