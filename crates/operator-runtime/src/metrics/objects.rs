//! Series that describe objects, in the style of kube-state-metrics: one series for each object,
//! with its state in labels. They are computed at each scrape, so they disappear with their object.

use std::fmt;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use serde::Serialize;
use serde_json::Value;

use crate::names::truncate;

/// Maximum size of all series about objects in one scrape, which keeps the scrape below 3 MB.
const MAX_BYTES: usize = 2_900_000;
/// Maximum length of a label value. It fits every object name, and an image with its digest.
const MAX_VALUE_BYTES: usize = 320;

/// A gauge that describes objects.
#[derive(Debug, PartialEq, Eq)]
pub struct ObjectGauge {
    /// The name, without the prefix `kairos_`.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
}

/// The labels of a series.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels(Vec<(&'static str, String)>);

impl Labels {
    /// Returns the labels that identify a namespaced object. The label is not called `namespace`,
    /// because a `ServiceMonitor` would overwrite that label with the controller's namespace.
    pub fn for_object(object: &ObjectMeta) -> Self {
        Self::default()
            .with("resource_namespace", &object.namespace)
            .with("name", &object.name)
    }

    /// Returns these labels and one more. The value is a string or an enum, which is spelled as in
    /// the API. A value that is `None` or empty is left out, which means the same to Prometheus.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Serialize) -> Self {
        if let Ok(Value::String(text)) = serde_json::to_value(value)
            && !text.is_empty()
        {
            self.0.push((name, truncate(&text, MAX_VALUE_BYTES)));
        }
        self
    }

    /// Returns the series of a gauge with these labels.
    pub fn series(&self, gauge: &'static ObjectGauge, value: i64) -> Series {
        Series {
            gauge,
            labels: self.clone(),
            value,
        }
    }

    /// Returns a series with the time in seconds since 1970, if there is a time.
    pub fn timestamp(&self, gauge: &'static ObjectGauge, time: Option<&Time>) -> Option<Series> {
        time.map(|time| self.series(gauge, time.0.as_second()))
    }
}

/// One value of a gauge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    gauge: &'static ObjectGauge,
    labels: Labels,
    value: i64,
}

impl Series {
    /// Returns an upper bound of the length of its line in a scrape.
    fn bytes(&self) -> usize {
        const PREFIX_AND_VALUE: usize = 32;
        const PUNCTUATION: usize = 4;
        let label_bytes: usize = self
            .labels
            .0
            .iter()
            .map(|(name, value)| {
                let escapes = value.matches(['\\', '"', '\n']).count();
                name.len() + value.len() + escapes + PUNCTUATION
            })
            .sum();
        self.gauge.name.len() + label_bytes + PREFIX_AND_VALUE
    }
}

/// Formats the series like its line in a scrape, without the prefix and without escapes.
impl fmt::Display for Series {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels: Vec<String> = self
            .labels
            .0
            .iter()
            .map(|(name, value)| format!("{name}=\"{value}\""))
            .collect();
        let name = self.gauge.name;
        write!(formatter, "{name}{{{}}} {}", labels.join(","), self.value)
    }
}

/// The series of one object.
pub type ObjectSeries = Arc<[Series]>;

/// Encodes the series of all objects, up to [`MAX_BYTES`].
pub(super) struct ObjectCollector<F> {
    pub(super) controller: &'static str,
    /// The gauges, most important first. If a scrape is too large, the last series are omitted.
    pub(super) gauges: &'static [&'static ObjectGauge],
    pub(super) objects: F,
}

impl<F> fmt::Debug for ObjectCollector<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.gauges).finish()
    }
}

impl<F: Fn() -> Vec<ObjectSeries> + Send + Sync + 'static> Collector for ObjectCollector<F> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let objects = (self.objects)();
        let mut bytes = 0;
        let mut omitted = 0_i64;
        for gauge in self.gauges {
            let mut family =
                encoder.encode_descriptor(gauge.name, gauge.help, None, MetricType::Gauge)?;
            let mut all: Vec<&Series> = objects
                .iter()
                .flat_map(|object| object.iter())
                .filter(|series| series.gauge.name == gauge.name)
                .collect();
            // Sort the series, so that every scrape omits the same ones.
            all.sort_unstable_by_key(|series| &series.labels);
            for series in all {
                bytes += series.bytes();
                if bytes > MAX_BYTES {
                    omitted += 1;
                } else {
                    ConstGauge::new(series.value)
                        .encode(family.encode_family(&series.labels.0)?)?;
                }
            }
        }
        let help = "Series about objects that were left out of this scrape to limit its size";
        let mut family =
            encoder.encode_descriptor("series_omitted", help, None, MetricType::Gauge)?;
        ConstGauge::new(omitted).encode(family.encode_family(&[("controller", self.controller)])?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;

    const FIRST: ObjectGauge = ObjectGauge {
        name: "first",
        help: "First",
    };
    const SECOND: ObjectGauge = ObjectGauge {
        name: "second",
        help: "Second",
    };

    fn scrape(objects: Vec<ObjectSeries>) -> String {
        let metrics = Metrics::new("c", "1");
        metrics.describe_objects(&[&FIRST, &SECOND], move || objects.clone());
        metrics.encode().unwrap()
    }

    #[test]
    fn label_value_cannot_forge_series() {
        let labels = Labels::default()
            .with("a", "\"} 1\nforged{b=\"\\")
            .with("empty", "")
            .with("none", None::<String>);
        let text = scrape(vec![[labels.series(&FIRST, 7)].into()]);
        let line = r#"kairos_first{a="\"} 1\nforged{b=\"\\"} 7"#;
        assert!(text.lines().any(|found| found == line), "{text}");
        assert!(text.contains("kairos_series_omitted{controller=\"c\"} 0\n"));
    }

    #[test]
    fn oversized_scrape_omits_least_important_series() {
        let object = |number: usize| {
            let labels = Labels::default()
                .with("name", number.to_string())
                .with("long", "\"".repeat(8000));
            [labels.series(&SECOND, 1), labels.series(&FIRST, 1)].into()
        };
        let text = scrape((0..3000).map(object).collect());
        assert!((2_500_000..3_000_000).contains(&text.len()));
        assert_eq!(text.matches("\nkairos_first{").count(), 3000);
        let omitted = 3000 - text.matches("\nkairos_second{").count();
        let line = format!("kairos_series_omitted{{controller=\"c\"}} {omitted}\n");
        assert!(text.contains(&line), "{line}");
    }
}
