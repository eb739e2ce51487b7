//! The stages that systemd runs beside the kubelet, and which may end long after the node is Ready.

use std::fs;

use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;

/// Each includes its `.before` and `.after`. The stage `fs` ends before the kubelet starts.
pub(crate) const LATE_STAGES: [&str; 2] = ["boot", "network"];

/// Returns the unit in which Kairos runs a stage.
pub(crate) fn unit(stage: &str) -> String {
    format!("cos-setup-{stage}.service")
}

/// Returns the uptime in seconds at which a stage has ended, or `None` if it may not have.
///
/// The unit has a job from the start of systemd until its command exits, also while it waits for
/// the network. A unit that is masked or missing has none.
pub(crate) fn end(commands: &Commands, stage: &str) -> Option<u64> {
    let properties = "--property=Job,ExecMainExitTimestampMonotonic";
    let output = commands.output("systemctl", &[&"show", &properties, &unit(stage)]);
    let output = output.ok()?;
    let number = |prefix: &str| {
        let value = output.lines().find_map(|line| line.strip_prefix(prefix));
        value.and_then(|value| value.parse().ok()).unwrap_or(0_u64)
    };
    (number("Job=") == 0).then(|| number("ExecMainExitTimestampMonotonic=") / 1_000_000)
}

/// Returns `true` if the process of a stage was killed in this boot, so that its remaining steps
/// have not run. Since Kairos v4.3.0, systemd does that to the stage `fs` after 90 seconds.
pub(crate) fn was_killed(commands: &Commands, stage: &str) -> bool {
    let output = commands.probe("systemctl", &[&"show", &"--property=Result", &unit(stage)]);
    output
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix("Result="))
        .any(|result| matches!(result, "timeout" | "oom-kill" | "signal" | "core-dump"))
}

/// Returns `true` if a stage is running, and the node has been up for less than these seconds. This
/// is for unprivileged containers, which cannot ask systemd.
pub(crate) fn runs_within(host: &HostRoot, seconds: u32) -> bool {
    let uptime = host.read_text("proc/uptime").ok().flatten();
    let uptime = uptime.and_then(|uptime| uptime.split('.').next()?.parse::<u32>().ok());
    let endings = LATE_STAGES.map(|stage| format!("\0run-stage\0{stage}\0"));
    let is_stage = |command: Vec<u8>| endings.iter().any(|end| command.ends_with(end.as_bytes()));
    uptime.is_some_and(|uptime| uptime < seconds)
        && fs::read_dir(host.join("proc"))
            .into_iter()
            .flatten()
            .filter_map(|process| fs::read(process.ok()?.path().join("cmdline")).ok())
            .any(is_stage)
}
