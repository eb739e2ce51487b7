//! Removes the directories of a build from the user's scratch volumes, which other builds share.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::fs::{Layout, remove};
use crate::plan::paths;

/// Number of attempts to remove a directory. After SIGTERM, the tool is still running and may
/// create files during the removal.
const ATTEMPTS: usize = 3;

/// Removes the directories. An error is only logged, because it does not change the result.
///
/// The SIGTERM handler holds the returned lock until the process exits. If a tool fails because its
/// files were removed, the main thread then blocks here, and does not report that failure as the
/// cause.
pub(super) fn remove_all(layout: &Layout) -> MutexGuard<'static, ()> {
    static REMOVING: Mutex<()> = Mutex::new(());
    let lock = REMOVING.lock().unwrap_or_else(PoisonError::into_inner);
    let Ok(plan) = layout.plan() else {
        return lock;
    };
    for volume in [paths::STORAGE_VOLUME, paths::ROOTFS_VOLUME] {
        let directory = layout.path(volume).join(&plan.scratch_directory);
        let removed = (1..ATTEMPTS).fold(remove(&directory), |removed, _| {
            removed.or_else(|_| remove(&directory))
        });
        if let Err(error) = removed {
            eprintln!("{error}");
        }
    }
    lock
}
