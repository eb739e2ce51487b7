//! Writes to a terminal, a pipe or a file: results to stdout, diagnostics to stderr.

use std::borrow::Cow;
use std::io::{self, Write as _};

use console::{colors_enabled, colors_enabled_stderr, strip_ansi_codes};

/// Writes lines to stdout.
pub(crate) fn print(lines: &[String]) -> io::Result<()> {
    let mut output = io::stdout().lock();
    for line in lines {
        writeln!(output, "{}", strip_colors_unless(line, colors_enabled()))?;
    }
    output.flush()
}

/// Writes a line to stderr, ignoring errors. `eprintln` would panic before the cleanup if stderr is
/// closed, as with `2>&1 | head`.
pub(crate) fn note(line: &str) {
    let line = strip_colors_unless(line, colors_enabled_stderr());
    writeln!(io::stderr().lock(), "{line}").ok();
}

fn strip_colors_unless(line: &str, has_colors: bool) -> Cow<'_, str> {
    if has_colors {
        Cow::Borrowed(line)
    } else {
        strip_ansi_codes(line)
    }
}
