//! Formats text: colors, tables, durations. Pure. Strings always contain color codes;
//! [`crate::output::terminal`] strips them if the output does not support colors.

use std::fmt::Display;

use console::{Alignment, AnsiCodeIterator, Style, measure_text_width, pad_str, strip_ansi_codes};

/// Severity of a state. Determines its color and rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Something has failed.
    Error,
    /// Something may need attention.
    Warning,
    /// Something is in progress.
    Active,
    /// Something has not started, or is of secondary interest.
    Inactive,
    /// Something has succeeded.
    Success,
}

impl Severity {
    /// Returns the text in the color of the state.
    pub(crate) fn paint(self, text: &str) -> String {
        let style = match self {
            Self::Error => Style::new().red(),
            Self::Warning => Style::new().yellow(),
            Self::Active => Style::new().cyan(),
            Self::Inactive => Style::new().dim(),
            Self::Success => Style::new().green(),
        };
        style.force_styling(true).apply_to(text).to_string()
    }
}

/// Returns a message as one line without colors, because it may contain command output.
pub(crate) fn one_line(message: &str) -> String {
    strip_ansi_codes(message).replace(char::is_control, " ")
}

/// Returns text that can only print characters, in color if `has_colors`. Logs and messages quote
/// what tenants write, and other escape codes could set the clipboard or overwrite earlier lines.
pub(crate) fn for_terminal(text: &str, has_colors: bool) -> String {
    let is_color = |code: &&str| {
        code.strip_prefix('[')
            .and_then(|code| code.strip_suffix('m'))
            .is_some_and(|numbers| numbers.bytes().all(|byte| matches!(byte, b'0'..=b';')))
    };
    let is_unsafe = |letter: char| {
        // These reverse the order in which the following characters are shown.
        let is_bidi = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        is_bidi || letter.is_control() && !matches!(letter, '\n' | '\t')
    };
    let mut safe = String::with_capacity(text.len());
    let mut is_colored = false;
    for (part, is_code) in AnsiCodeIterator::new(text) {
        if !is_code {
            safe.push_str(&part.replace(is_unsafe, " "));
        } else if has_colors {
            // A part may have several codes.
            for code in part.split('\u{1b}').filter(is_color) {
                safe.extend(["\u{1b}", code]);
                is_colored = !safe.ends_with(RESET);
            }
        }
    }
    if is_colored {
        safe.push_str(RESET);
    }
    safe
}

/// Returns words as a shell command, each quoted if necessary.
pub(crate) fn shell_words<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    // Joining fails only for a NUL.
    let quoter = shlex::Quoter::new().allow_nul(true);
    quoter.join(words).unwrap_or_default()
}

/// Text between two columns of a table.
const GAP: &str = "   ";
/// The code that ends a color.
const RESET: &str = "\u{1b}[0m";
/// Text of an empty cell.
const EMPTY_CELL: &str = "-";

/// The last column of a table wraps in place if it is at least this wide.
const MIN_WRAPPED_COLUMN: usize = 40;
/// Indentation of a last cell that has moved below its row.
const OVERFLOW_INDENT: usize = 2;

/// Limits for wrapping text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wrap {
    /// Terminal cells per line.
    pub width: usize,
    /// Longer text is cut off after a word, with an ellipsis.
    pub max_lines: Option<usize>,
}

impl Wrap {
    /// Breaks text at spaces. A word or a command that is longer than a line stays whole.
    pub(crate) fn lines(self, text: &str) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        for word in words(text) {
            let is_last_line = self.max_lines.is_some_and(|max| lines.len() >= max);
            let Some(line) = lines.last_mut() else {
                lines.push(word);
                continue;
            };
            let longer = format!("{line} {word}");
            if measure_text_width(&longer) <= self.width {
                *line = longer;
            } else if is_last_line {
                while measure_text_width(line) + " …".chars().count() > self.width
                    && let Some(space) = line.rfind(' ')
                {
                    line.truncate(space);
                }
                line.push_str(" …");
                break;
            } else {
                lines.push(word);
            }
        }
        color_each_line(&mut lines);
        lines
    }
}

/// Ends a color with each line, and starts it again in the next. Otherwise, it would run into the
/// other cells of a table, or into all later lines if its end is cut off.
fn color_each_line(lines: &mut [String]) {
    let mut color = None::<String>;
    for line in lines {
        line.insert_str(0, color.as_deref().unwrap_or_default());
        color = AnsiCodeIterator::new(line)
            .filter_map(|(part, is_code)| is_code.then_some(part))
            .last()
            .filter(|code| *code != RESET)
            .map(str::to_owned);
        if color.is_some() {
            line.push_str(RESET);
        }
    }
}

/// Splits text at spaces, but keeps a command whole, so that it can be copied from one line. A
/// command is in backticks, or runs from the word `kubectl` to the end of its clause.
fn words(text: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut is_in_command = false;
    for word in text.split_whitespace() {
        match words.last_mut() {
            Some(command) if is_in_command => command.extend([" ", word]),
            _ => words.push(word.to_owned()),
        }
        let starts_command = word.starts_with('`') || word == "kubectl";
        let ends_command = word.ends_with([';', ',']) || word.trim_start_matches('`').contains('`');
        is_in_command = (is_in_command || starts_command) && !ends_command;
    }
    words
}

/// Returns a table with one line per row.
pub(crate) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    wrapped_table(headings, rows, None)
}

/// Returns a table whose last column is wrapped, unless `wrap` is `None`. If that column is too
/// narrow to be readable, a cell that does not fit moves below its row.
pub(crate) fn wrapped_table(
    headings: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
    wrap: Option<Wrap>,
) -> Vec<String> {
    let mut table = vec![headings.iter().map(|&heading| heading.to_owned()).collect()];
    table.extend(rows);
    let mut widths = vec![0; headings.len().saturating_sub(1)];
    for row in &mut table {
        for cell in row.iter_mut().filter(|cell| cell.is_empty()) {
            EMPTY_CELL.clone_into(cell);
        }
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = measure_text_width(cell).max(*width);
        }
    }
    let offset: usize = widths.iter().map(|width| width + GAP.len()).sum();
    let mut lines = Vec::new();
    for mut row in table {
        let last = row.pop().unwrap_or_default();
        let start: String = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| pad_str(cell, *width, Alignment::Left, None) + GAP)
            .collect();
        let Some(wrap) = wrap.filter(|wrap| offset + measure_text_width(&last) > wrap.width) else {
            lines.push(start + &last);
            continue;
        };
        let available = wrap.width.saturating_sub(offset);
        let longest_word = words(&last)
            .iter()
            .map(|word| measure_text_width(word))
            .max()
            .unwrap_or(0);
        let indent = if available >= MIN_WRAPPED_COLUMN.max(longest_word) {
            offset
        } else {
            OVERFLOW_INDENT
        };
        let width = wrap.width.saturating_sub(indent);
        let mut rest = Wrap { width, ..wrap }.lines(&last).into_iter();
        let first = if indent == offset { rest.next() } else { None };
        lines.push((start + &first.unwrap_or_default()).trim_end().to_owned());
        lines.extend(rest.map(|line| " ".repeat(indent) + &line));
    }
    lines
}

/// Returns a count with its noun, such as "1 node" or "2 nodes".
pub(crate) fn plural<T: Copy + Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    let suffix = if count == T::from(1) { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

/// Returns a duration like kubectl, in its two largest units.
pub(crate) fn duration(seconds: i64) -> String {
    let seconds = seconds.max(0);
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m{}s", seconds % 60),
        3600..86_400 => format!("{hours}h{}m", minutes % 60),
        _ => format!("{days}d{}h", hours % 24),
    }
}

/// Removes a leading `LABEL: ` from a text whose label is shown beside it.
pub(crate) fn without_label<'a>(text: &'a str, label: &str) -> &'a str {
    text.strip_prefix(label)
        .and_then(|rest| rest.strip_prefix(": "))
        .unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::seeded;

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn only_colors_pass_to_terminal(
            text in "(\x1b\\[|\x1b\\]|[0-9;mJc\x07\x1b\r\u{9b}é]){0,20}",
        ) {
            prop_assert!(!for_terminal(&text, false).contains(char::is_control));
            let colored = for_terminal(&text, true);
            for code in colored.split('\x1b').skip(1) {
                let end = code.trim_start_matches(|letter: char| "[0123456789;".contains(letter));
                prop_assert!(code.starts_with('[') && end.starts_with('m'), "{colored:?}");
            }
            prop_assert!(!colored.replace('\x1b', "").contains(char::is_control));
        }
    }

    #[test]
    fn open_color_ends_with_its_text() {
        let text = "\x1b[1m\x1b[31ma\tb";
        assert_eq!(for_terminal(text, true), format!("{text}{RESET}"));
    }

    #[test]
    fn colored_cells_stay_aligned() {
        let failed = Severity::Error.paint("Failed");
        assert_eq!(failed, "\u{1b}[31mFailed\u{1b}[0m");
        let rows = [["worker-1", &failed, "all is lost"], ["w", "Running", ""]]
            .map(|row| row.map(str::to_owned).to_vec());
        let lines = table(&["NAME", "STATUS", "MESSAGE"], rows).join("\n");
        insta::assert_snapshot!(strip_ansi_codes(&lines), @r"
        NAME       STATUS    MESSAGE
        worker-1   Failed    all is lost
        w          Running   -
        ");
    }

    #[test]
    fn wide_word_moves_below_row() {
        let checksum = "a".repeat(64);
        let wrap = Wrap {
            width: 66,
            max_lines: None,
        };
        let lines = wrapped_table(
            &["FILE", "SHA256"],
            [vec!["my.iso".to_owned(), checksum.clone()]],
            Some(wrap),
        );
        assert_eq!(lines[1..], ["my.iso".to_owned(), format!("  {checksum}")]);
    }

    #[test]
    fn cut_text_ends_with_word_and_color() {
        let wrap = Wrap {
            width: 16,
            max_lines: Some(2),
        };
        let warning =
            Severity::Warning.paint("The node boots an unverified one at its next reboot.");
        let expected =
            ["The node boots", "an unverified …"].map(|line| Severity::Warning.paint(line));
        assert_eq!(wrap.lines(&warning), expected);
    }

    #[test]
    fn durations_have_at_most_two_units() {
        let texts = [5, 65, 3700, 90_000, -3].map(duration);
        assert_eq!(texts, ["5s", "1m5s", "1h1m", "1d1h", "0s"]);
    }

    #[test]
    fn wrapping_keeps_commands_whole() {
        let wrap = Wrap {
            width: 24,
            max_lines: None,
        };
        let text =
            "it has failed, so run kubectl kairos retry to-v4.1.2; or run `sync && reboot` on it";
        assert_eq!(
            wrap.lines(text),
            [
                "it has failed, so run",
                "kubectl kairos retry to-v4.1.2;",
                "or run `sync && reboot`",
                "on it"
            ]
        );
    }
}
