//! Compares the metrics of a controller with the tables in `docs/metrics.md`.

use std::collections::BTreeMap;

const PAGE: &str = include_str!("../../../../docs/metrics.md");

/// A row of a table.
struct Metric {
    /// The controllers that show the metric.
    controllers: Vec<&'static str>,
    name: &'static str,
    kind: &'static str,
    /// Maps each label to its values, if the page lists them.
    labels: BTreeMap<&'static str, Option<Vec<&'static str>>>,
}

impl Metric {
    /// Returns `true` if the metric is about the process. Such a metric exists from the start.
    fn is_process_metric(&self) -> bool {
        self.labels.contains_key("controller")
    }

    fn check_labels(&self, labels: &BTreeMap<String, String>) {
        for (label, value) in labels {
            let is_listed = self
                .labels
                .get(&**label)
                .is_some_and(|values| values.as_ref().is_none_or(|all| all.contains(&&**value)));
            assert!(is_listed, "{} has no {label}=\"{value}\"", self.name);
        }
    }
}

/// Returns all rows of the page.
fn metrics() -> Vec<Metric> {
    let mut controllers = Vec::new();
    let mut metrics = Vec::new();
    for line in PAGE.lines() {
        if let Some(names) = line.strip_prefix("Shown by: ") {
            controllers = names.trim_end_matches('.').split(", ").collect();
        }
        let cells: Vec<&str> = line.split(" | ").collect();
        let [name, kind, labels, _] = cells[..] else {
            continue;
        };
        let Some(name) = name.strip_prefix("| `") else {
            continue;
        };
        let label = |text: &'static str| match text.split_once(": ") {
            Some((name, values)) => (name.trim_matches('`'), Some(values.split(", ").collect())),
            None => (text.trim_matches('`'), None),
        };
        metrics.push(Metric {
            controllers: controllers.clone(),
            name: name.trim_end_matches('`'),
            kind,
            labels: labels.split("; ").map(label).collect(),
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

/// Parses a scrape into its families.
fn read(text: &str) -> BTreeMap<String, Family> {
    let mut families = BTreeMap::<String, Family>::new();
    let mut name = "";
    for line in text.lines() {
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            let kind;
            (name, kind) = declaration.split_once(' ').unwrap();
            kind.clone_into(&mut families.entry(name.to_owned()).or_default().kind);
        }
        if !line.starts_with('#') {
            let (sample_name, labels, value) = sample(line);
            assert!(sample_name.starts_with(name), "{line} is not of {name}");
            families.get_mut(name).unwrap().series.push((labels, value));
        }
    }
    families
}

/// Parses a line into name, labels and value. The label values of the tests contain no comma, quote
/// or brace.
fn sample(line: &str) -> (String, BTreeMap<String, String>, f64) {
    let (series, value) = line.rsplit_once(' ').unwrap();
    let (name, braces) = series.split_once('{').unwrap_or((series, "}"));
    let labels = braces
        .strip_suffix('}')
        .unwrap()
        .split(',')
        .filter_map(|label| label.split_once('='))
        // Ignore the label that the buckets of a histogram have.
        .filter(|(name, _)| *name != "le")
        .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
        .collect();
    (name.to_owned(), labels, value.parse().unwrap())
}

/// Checks that a controller can show this series. Prometheus adds the labels `instance` and
/// `cluster`.
pub(crate) fn check_series(series: &str) {
    let (name, mut labels, _) = sample(&format!("{series} 0"));
    labels.retain(|label, _| !["cluster", "instance"].contains(&&**label));
    metrics()
        .iter()
        .find(|metric| metric.name == name)
        .unwrap_or_else(|| panic!("no metric {name}"))
        .check_labels(&labels);
}

/// Checks the metrics before any work: those about the process exist with all listed values, and
/// are 0 except for what the start itself counts. No object has a series.
pub(crate) fn check_at_the_start(controller: &str, text: &str) {
    check_bounds(controller, text);
    let shown = read(text);
    for metric in metrics() {
        if !metric.controllers.contains(&controller) {
            continue;
        }
        let name = metric.name;
        let family = shown.get(name);
        let series = &family.unwrap_or_else(|| panic!("no {name}")).series;
        assert_eq!(!series.is_empty(), metric.is_process_metric(), "{name}");
        if !metric.is_process_metric() {
            continue;
        }
        for (label, values) in &metric.labels {
            for value in values.iter().flatten() {
                let exists = series.iter().any(|(labels, _)| labels[*label] == *value);
                assert!(exists, "{controller}: {name} lacks {label}={value}");
            }
        }
    }
    let may_count = [
        "process_",
        "kairos_leader_election_",
        "kairos_build_info",
        "kairos_kubernetes_events",
        "kairos_watches_out_of_sync",
        "kairos_reconcile_loop_running",
    ];
    for (name, family) in shown {
        let is_zero = family.series.iter().all(|(_, value)| *value == 0.0);
        assert!(
            is_zero || may_count.iter().any(|start| name.starts_with(start)),
            "{controller}: {name} is not 0, although nothing has happened"
        );
    }
}

/// Checks that the page lists each metric with its type and its labels, and that the number of
/// series about the process is within the bound that the page gives.
pub(crate) fn check_bounds(controller: &str, text: &str) {
    const MAX_SERIES_OF_PROCESS: usize = 200;
    let metrics = metrics();
    for (name, family) in read(text) {
        let metric = metrics
            .iter()
            .find(|metric| metric.name == name && metric.controllers.contains(&controller))
            .unwrap_or_else(|| panic!("{controller}: {name} is not in docs/metrics.md"));
        assert_eq!(family.kind, metric.kind, "{controller}: type of {name}");
        assert!(name.starts_with("kairos_") || name.starts_with("process_"));
        for (labels, _) in &family.series {
            metric.check_labels(labels);
            let owner = labels.get("controller").map(String::as_str);
            assert_eq!(
                owner,
                metric.is_process_metric().then_some(controller),
                "{name}"
            );
        }
    }
    assert!(text.matches("controller=\"").count() <= MAX_SERIES_OF_PROCESS);
}
