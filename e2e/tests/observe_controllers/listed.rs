//! Compares the metrics of a controller with the tables in `docs/metrics.md`.

use std::collections::{BTreeMap, BTreeSet};

const PAGE: &str = include_str!("../../../docs/metrics.md");

/// A row of a table.
pub(crate) struct Metric {
    /// The controllers that show the metric.
    controllers: Vec<&'static str>,
    pub(crate) name: &'static str,
    kind: &'static str,
    labels: BTreeMap<&'static str, Values>,
    /// Maximum number of series of one process.
    series: usize,
}

enum Values {
    All(Vec<&'static str>),
    /// The name of the controller.
    Own,
    /// Values that are known only at run time, up to this many.
    Other(usize),
}

impl Values {
    fn read(text: &'static str) -> Self {
        if let Some(rest) = text.strip_prefix("at most ") {
            let (number, _) = rest.split_once(':').unwrap();
            return Self::Other(number.parse().unwrap());
        }
        if text == "the controller's name" {
            return Self::Own;
        }
        Self::All(text.split(", ").collect())
    }

    fn allow(&self, value: &str, controller: Option<&str>) -> bool {
        match self {
            Self::All(values) => values.contains(&value),
            Self::Own => controller.is_none_or(|name| name == value),
            Self::Other(_) => true,
        }
    }
}

impl Metric {
    /// Reports whether all series exist from the start. Other series appear with their first value.
    fn is_known(&self) -> bool {
        self.labels
            .values()
            .all(|values| !matches!(values, Values::Other(2..)))
    }
}

/// Returns all rows of the page.
pub(crate) fn metrics() -> Vec<Metric> {
    let mut controllers = Vec::new();
    let mut metrics = Vec::new();
    for line in PAGE.lines() {
        if let Some(names) = line.strip_prefix("Shown by: ") {
            controllers = names.trim_end_matches('.').split(", ").collect();
        }
        let cells: Vec<&str> = line.split(" | ").collect();
        let [name, kind, _, labels, series, _] = cells[..] else {
            continue;
        };
        let Some(name) = name.strip_prefix("| `") else {
            continue;
        };
        let labels = labels.split("; ").filter(|label| *label != "-");
        let label = |text: &'static str| {
            let (name, values) = text.split_once(": ").unwrap();
            (name.trim_matches('`'), Values::read(values))
        };
        metrics.push(Metric {
            controllers: controllers.clone(),
            name: name.trim_end_matches('`'),
            kind,
            labels: labels.map(label).collect(),
            series: series.parse().unwrap(),
        });
    }
    metrics
}

/// The series of a family, with their values.
#[derive(Default)]
struct Family {
    kind: String,
    series: Vec<(BTreeMap<String, String>, f64)>,
}

/// Parses metrics in the OpenMetrics format. Families have the names of the page.
fn read(text: &str) -> BTreeMap<String, Family> {
    let mut families = BTreeMap::<String, Family>::new();
    let mut name = String::new();
    for line in text.lines() {
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            let (start, kind) = declaration.split_once(' ').unwrap();
            let end = match kind {
                "counter" => "_total",
                "info" => "_info",
                _ => "",
            };
            name = format!("{start}{end}");
            kind.clone_into(&mut families.entry(name.clone()).or_default().kind);
        }
        if !line.starts_with('#') {
            let (sample_name, labels, value) = sample(line);
            assert!(sample_name.starts_with(&name), "{line} is not of {name}");
            let family = families.get_mut(&name).unwrap();
            family.series.push((labels, value));
        }
    }
    families
}

/// Parses a line into name, labels and value. Our label values contain no comma, quote or brace.
fn sample(line: &str) -> (String, BTreeMap<String, String>, f64) {
    let (series, value) = line.rsplit_once(' ').unwrap();
    let (name, braces) = series.split_once('{').unwrap_or((series, "}"));
    (
        name.to_owned(),
        braces
            .strip_suffix('}')
            .unwrap()
            .split(',')
            .filter_map(|label| {
                let (name, value) = label.split_once('=')?;
                // The buckets of a histogram have it.
                (name != "le").then(|| (name.to_owned(), value.trim_matches('"').to_owned()))
            })
            .collect(),
        value.parse().unwrap(),
    )
}

/// Checks that a controller can show this series. Prometheus adds the labels `instance` and
/// `cluster`.
pub(crate) fn check_series(series: &str) {
    let (name, mut labels, _) = sample(&format!("{series} 0"));
    labels.retain(|label, _| !["cluster", "instance"].contains(&&**label));
    let metrics = metrics();
    let found = metrics.iter().find(|metric| metric.name == name);
    let metric = found.unwrap_or_else(|| panic!("no metric {name}"));
    for (label, value) in &labels {
        let values = metric.labels.get(&**label);
        let is_known = values.is_some_and(|values| values.allow(value, None));
        assert!(is_known, "{name} has no {label}=\"{value}\"");
    }
}

/// Checks that each series has the expected value.
pub(crate) fn check_counts(text: &str, counts: &[(&str, f64)]) {
    for (series, count) in counts {
        let found = text
            .lines()
            .filter_map(|line| line.rsplit_once(' '))
            .find(|(name, _)| name == series);
        let value = found.map(|(_, value)| value.parse());
        assert_eq!(value, Some(Ok(*count)), "{series}");
    }
}

/// Checks the metrics before any work: every series that is known in advance exists. Counters are
/// 0, except for what the start itself counts.
pub(crate) fn check_at_the_start(controller: &str, text: &str) {
    check_bounds(controller, text);
    let shown = read(text);
    for metric in metrics() {
        let is_own = metric.controllers.contains(&controller);
        if is_own && metric.is_known() {
            let count = shown
                .get(metric.name)
                .map_or(0, |family| family.series.len());
            assert_eq!(count, metric.series, "{controller}: {}", metric.name);
        }
    }
    let may_count = [
        "leader_election_",
        "process_",
        "build_info",
        "kubernetes_events",
        "watches_out_of_sync",
        "reconcile_loop_running",
    ];
    for (name, family) in shown {
        let is_zero = family.series.iter().all(|(_, value)| *value == 0.0);
        assert!(
            is_zero || may_count.iter().any(|start| name.starts_with(start)),
            "{controller}: {name} is not 0, although nothing has happened"
        );
    }
}

/// Checks that the page lists each metric with its type, its labels, and a sufficient series limit.
pub(crate) fn check_bounds(controller: &str, text: &str) {
    let metrics = metrics();
    for (name, family) in read(text) {
        let Some(metric) = metrics
            .iter()
            .filter(|metric| metric.controllers.contains(&controller))
            .find(|metric| metric.name == name)
        else {
            panic!("{controller}: {name} is not in docs/metrics.md");
        };
        assert_eq!(family.kind, metric.kind, "{controller}: type of {name}");
        let count = family.series.len();
        assert!(
            count <= metric.series,
            "{controller}: {name} has {count} series"
        );
        for (labels, _) in &family.series {
            let names: BTreeSet<&str> = labels.keys().map(|label| &**label).collect();
            let expected: BTreeSet<&str> = metric.labels.keys().copied().collect();
            assert_eq!(names, expected, "{controller}: labels of {name}");
            for (label, value) in labels {
                let is_known = metric.labels[&**label].allow(value, Some(controller));
                assert!(is_known, "{controller}: {name} has {label}={value}");
            }
        }
    }
}
