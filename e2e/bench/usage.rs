//! The CPU time and memory of a process.

use std::fs;

use anyhow::Context as _;
use e2e::supervisor::ProcessHandle;

/// Returns the CPU seconds of a process: utime and stime, fields 14 and 15 of its stat file, in
/// hundredths of a second. The second field is the command name, which contains no space here.
pub(crate) fn cpu_seconds(process: &ProcessHandle) -> anyhow::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.pid()))?;
    let ticks: f64 = stat
        .split(' ')
        .skip(13)
        .take(2)
        .map(str::parse::<f64>)
        .sum::<Result<_, _>>()?;
    Ok(ticks / 100.0)
}

/// Returns the peak memory of a process in MiB.
pub(crate) fn peak_memory(process: &ProcessHandle) -> anyhow::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.pid()))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let number = peak.and_then(|peak| peak.split_whitespace().next());
    let kibibytes: f64 = number.context("no peak of memory")?.parse()?;
    Ok(kibibytes / 1024.0)
}
