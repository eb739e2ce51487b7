//! The table of all figures, in Markdown. Pure.

use crate::arguments::Size;

/// The title of each figure, and its decimal places.
const COLUMNS: [(&str, usize); 8] = [
    ("decoded MB", 2),
    ("wire MB", 2),
    ("requests", 0),
    ("CPU s", 2),
    ("peak MiB", 0),
    ("etcd MB", 2),
    ("seconds", 1),
    ("added s", 1),
];
/// The number of columns before the figures.
const LABELS: usize = 3;

/// What a feature costs one program at one size.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) feature: String,
    pub(crate) program: &'static str,
    pub(crate) size: Size,
    pub(crate) cost: Cost,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) decoded_megabytes: Option<f64>,
    /// Only set if a response was compressed.
    pub(crate) wire_megabytes: Option<f64>,
    pub(crate) requests: Option<f64>,
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_mebibytes: f64,
    /// What all clients have written to etcd, including Kubernetes itself.
    pub(crate) stored_megabytes: Option<f64>,
    pub(crate) seconds: Option<f64>,
    /// The part of the time that only the controllers account for; see [`crate::waits`].
    pub(crate) added_seconds: Option<f64>,
}

impl Cost {
    fn figures(self) -> [Option<f64>; COLUMNS.len()] {
        [
            self.decoded_megabytes,
            self.wire_megabytes,
            self.requests,
            Some(self.cpu_seconds),
            Some(self.peak_mebibytes),
            self.stored_megabytes,
            self.seconds,
            self.added_seconds,
        ]
    }
}

/// Lists the sizes of each feature and program together, followed by the growth between them.
pub(crate) fn render(lines: &[Line]) -> String {
    let mut groups: Vec<Vec<&Line>> = Vec::new();
    for line in lines {
        let is_alike =
            |other: &Line| other.feature == line.feature && other.program == line.program;
        match groups.iter_mut().find(|group| is_alike(group[0])) {
            Some(group) => group.push(line),
            None => groups.push(vec![line]),
        }
    }
    let titles = ["feature", "program", "nodes:Pods"]
        .into_iter()
        .chain(COLUMNS.map(|(title, _)| title))
        .map(str::to_owned)
        .collect();
    let mut rows = vec![titles, vec!["---".to_owned(); LABELS + COLUMNS.len()]];
    for group in &groups {
        let mut names = [group[0].feature.clone(), group[0].program.to_owned()];
        for line in group {
            let figures = line.cost.figures().into_iter().zip(COLUMNS);
            let cells = figures.map(|(figure, (_, places))| Some(format!("{:.places$}", figure?)));
            rows.push(row(
                std::mem::take(&mut names),
                line.size.to_string(),
                cells,
            ));
        }
        if let [first, .., last] = group[..] {
            let pairs = first.cost.figures().into_iter().zip(last.cost.figures());
            let factors = pairs.map(|(first, last)| {
                let factor = last? / first?;
                factor.is_finite().then(|| format!("×{factor:.1}"))
            });
            rows.push(row(names, "growth".to_owned(), factors));
        }
    }
    align(&rows)
}

fn row(
    names: [String; 2],
    size: String,
    figures: impl Iterator<Item = Option<String>>,
) -> Vec<String> {
    names
        .into_iter()
        .chain([size])
        .chain(figures.map(Option::unwrap_or_default))
        .collect()
}

fn align(rows: &[Vec<String>]) -> String {
    let pad = |(column, cell): (usize, &String)| {
        let width = rows
            .iter()
            .map(|row| row[column].chars().count())
            .max()
            .unwrap_or_default();
        if column < LABELS {
            format!("{cell:<width$}")
        } else {
            format!("{cell:>width$}")
        }
    };
    rows.iter()
        .map(|row| row.iter().enumerate().map(pad).collect::<Vec<_>>())
        .map(|cells| format!("| {} |", cells.join(" | ")))
        .collect::<Vec<_>>()
        .join("\n")
}
