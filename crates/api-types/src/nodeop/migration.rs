//! Translates the status that an earlier format has stored. Pure.
//!
//! A status is written as the difference to what was read. So the old fields stay in the type, and
//! the translation is written like any other change. If they were translated while reading, no
//! patch would ever remove them, and a change that a Pod has confirmed would be unconfirmed again.

use super::{ExpectedWatchdog, NodeOpStatus, NodeStatus};

impl NodeOpStatus {
    /// Returns this status in the present format, or `None` if it is in that format already.
    pub fn migrated(&self) -> Option<Self> {
        let is_old = |entry: &NodeStatus| {
            entry.internal.watchdog_seconds.is_some()
                || entry.internal.unconfirmed_boot_id.is_some()
        };
        self.node_statuses.values().any(is_old).then(|| {
            let mut status = self.clone();
            status.node_statuses.values_mut().for_each(migrate);
            status
        })
    }
}

fn migrate(entry: &mut NodeStatus) {
    // Format 2 has ignored both fields, so it may have left them in a finished entry.
    let is_unfinished = !entry.is_finished();
    let internal = &mut entry.internal;
    if let Some(seconds) = internal.watchdog_seconds.take()
        && is_unfinished
    {
        internal.watchdog.get_or_insert(ExpectedWatchdog {
            seconds,
            assumed: false,
        });
    }
    if internal.unconfirmed_boot_id.take().is_some() && is_unfinished {
        internal.unconfirmed.get_or_insert_default();
    }
}
