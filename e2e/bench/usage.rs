//! The CPU time and memory of processes.

use std::fs;
use std::ops::Range;

use anyhow::{Context as _, bail};

/// The format in which GNU time prints what [`Usage::from_report`] reads.
pub(crate) const TIME_FORMAT: &str = "\n%U %S %M";
const PARENT_FIELD: usize = 1;
/// utime, stime, cutime and cstime, in hundredths of a second.
const CPU_FIELDS: Range<usize> = 11..15;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_mebibytes: f64,
}

impl Usage {
    /// Returns the usage of a running process. The CPU time includes that of its finished children,
    /// such as those that evaluate health checks.
    pub(crate) fn from_process(pid: i32) -> anyhow::Result<Self> {
        let ticks: f64 = stat(pid)?
            .get(CPU_FIELDS)
            .context("no CPU time")?
            .iter()
            .map(|ticks| ticks.parse::<f64>())
            .sum::<Result<_, _>>()?;
        let kibibytes: f64 = fs::read_to_string(format!("/proc/{pid}/status"))?
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next())
            .context("no peak of memory")?
            .parse()?;
        Ok(Self {
            cpu_seconds: ticks / 100.0,
            peak_mebibytes: kibibytes / 1024.0,
        })
    }

    /// Returns the total CPU time of two processes, and the higher of their peaks.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            peak_mebibytes: self.peak_mebibytes.max(other.peak_mebibytes),
        }
    }

    /// Reads the last line of what GNU time has printed.
    pub(crate) fn from_report(text: &str) -> anyhow::Result<Self> {
        let line = text.lines().last().unwrap_or_default();
        let figures: Result<Vec<f64>, _> = line.split(' ').map(str::parse).collect();
        let Ok(&[user, system, kibibytes]) = figures.as_deref() else {
            bail!("this is no report of GNU time: {line}");
        };
        Ok(Self {
            cpu_seconds: user + system,
            peak_mebibytes: kibibytes / 1024.0,
        })
    }
}

/// Returns the ID of a process's parent.
pub(crate) fn parent(pid: i32) -> Option<i32> {
    stat(pid).ok()?.get(PARENT_FIELD)?.parse().ok()
}

/// Returns the fields of a stat file that follow the command name, which may contain spaces.
fn stat(pid: i32) -> anyhow::Result<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = text.rsplit_once(") ").context("no command name")?;
    Ok(fields.split(' ').map(str::to_owned).collect())
}
