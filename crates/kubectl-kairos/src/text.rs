//! Formats text: colors, tables, durations. Pure. Strings always contain color codes;
//! [`crate::terminal`] strips them if the output does not support colors.

use console::{Alignment, Style, measure_text_width, pad_str, strip_ansi_codes};

/// Severity of a state. Determines its color and rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Something has failed.
    Error,
    /// Something may need attention.
    Warning,
    /// Everything is normal.
    Normal,
    /// Something has succeeded.
    Success,
}

impl Severity {
    /// Returns the text in the color of the state.
    pub(crate) fn paint(self, text: &str) -> String {
        let style = match self {
            Self::Error => Style::new().red(),
            Self::Warning => Style::new().yellow(),
            Self::Normal => return text.to_owned(),
            Self::Success => Style::new().green(),
        };
        style.force_styling(true).apply_to(text).to_string()
    }
}

/// Returns a message as one line without colors, because it may contain command output.
pub(crate) fn one_line(message: &str) -> String {
    strip_ansi_codes(message).replace(char::is_control, " ")
}

/// Text between two columns of a table.
const GAP: &str = "   ";
/// Text of an empty cell.
const EMPTY_CELL: &str = "-";

/// Returns a table as lines.
pub(crate) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    let mut table = vec![headings.iter().map(|&heading| heading.to_owned()).collect()];
    table.extend(rows);
    let mut widths = vec![0; headings.len()];
    for row in &mut table {
        for (width, cell) in widths.iter_mut().zip(row) {
            if cell.is_empty() {
                EMPTY_CELL.clone_into(cell);
            }
            *width = measure_text_width(cell).max(*width);
        }
    }
    let line = |row: Vec<String>| {
        let cells: Vec<_> = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| pad_str(cell, *width, Alignment::Left, None))
            .collect();
        cells.join(GAP).trim_end().to_owned()
    };
    table.into_iter().map(line).collect()
}

/// Returns a duration like kubectl, in its two largest units.
pub(crate) fn duration(seconds: i64) -> String {
    let seconds = seconds.max(0);
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m{}s", seconds % 60),
        3600..86_400 => format!("{hours}h{}m", minutes % 60),
        _ => format!("{days}d{}h", hours % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_columns_of_a_table_are_aligned_although_cells_have_colors() {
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
    fn durations_have_at_most_two_units() {
        let texts = [5, 65, 3700, 90_000, -3].map(duration);
        assert_eq!(texts, ["5s", "1m5s", "1h1m", "1d1h", "0s"]);
    }
}
