//! The standard process metrics. They are read from /proc, so this module exists only on Linux.

use std::time::Duration;

use procfs::process::Process;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// Reads what the process uses from /proc at each scrape.
#[derive(Debug)]
pub(super) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let Ok((stat, files)) =
            Process::myself().and_then(|own| Ok((own.stat()?, own.fd_count()?)))
        else {
            return Ok(());
        };
        let mut encode = |name: &str, help: &str, metric: &dyn EncodeMetric| {
            metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
        };
        let memory = ConstGauge::new(stat.rss * procfs::page_size());
        let help = "Resident memory of this process, in bytes";
        encode("process_resident_memory_bytes", help, &memory)?;
        let milliseconds = (stat.utime + stat.stime) * 1000 / procfs::ticks_per_second();
        let time = ConstCounter::new(Duration::from_millis(milliseconds).as_secs_f64());
        let help = "CPU time that this process has used, in seconds";
        encode("process_cpu_seconds", help, &time)?;
        let files = ConstGauge::new(u64::try_from(files).unwrap_or(u64::MAX));
        let help = "File descriptors this process has open";
        encode("process_open_fds", help, &files)
    }
}
