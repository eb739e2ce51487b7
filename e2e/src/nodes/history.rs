//! Reads the history of a node's boots. boot.sh writes `booted SECONDS BOOT-ID` at each start, and
//! firmware.sh writes `ended STATUS` at each end.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail};

/// A boot of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Boot {
    /// The ID that the kubelet reports as `status.nodeInfo.bootID`.
    pub boot_id: String,
    /// Start time, with a precision of one second.
    pub started: SystemTime,
    /// The end of the boot. Absent while it runs.
    pub end: Option<End>,
}

/// The end of a boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The node has called reboot(2), so it boots again.
    Reboot,
    /// The node has shut down and stays off.
    PowerOff,
    /// The power was cut, and the node stays off.
    PowerCut,
    /// The init process exited with this status, as a shell reports it. The node is broken and
    /// stays off.
    Failed(i32),
}

impl End {
    /// In a PID namespace, reboot(2) terminates the init process with SIGHUP, or with SIGINT to
    /// power off. A shell adds 128 to the signal number.
    fn from_status(status: i32) -> Self {
        match status {
            129 => Self::Reboot,
            130 => Self::PowerOff,
            137 => Self::PowerCut,
            other => Self::Failed(other),
        }
    }
}

/// Parses a history. Ignores an incomplete last line.
pub(super) fn read(text: &str) -> anyhow::Result<Vec<Boot>> {
    let mut boots: Vec<Boot> = Vec::new();
    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    for line in whole.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["booted", seconds, boot_id] => {
                let started = UNIX_EPOCH
                    + Duration::from_secs(
                        seconds
                            .parse()
                            .with_context(|| format!("bad time in {line:?}"))?,
                    );
                boots.push(Boot {
                    boot_id: boot_id.to_owned(),
                    started,
                    end: None,
                });
            }
            ["ended", status] => {
                let end = End::from_status(
                    status
                        .parse()
                        .with_context(|| format!("bad status in {line:?}"))?,
                );
                match boots.last_mut().filter(|boot| boot.end.is_none()) {
                    Some(boot) => boot.end = Some(end),
                    // The boot has ended before its boot ID was written.
                    None => boots.push(Boot {
                        boot_id: String::new(),
                        started: UNIX_EPOCH,
                        end: Some(end),
                    }),
                }
            }
            _ => bail!("unknown line {line:?}"),
        }
    }
    Ok(boots)
}
