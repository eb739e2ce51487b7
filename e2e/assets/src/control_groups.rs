//! The cgroups of test nodes: one per node and hierarchy, so that nodes do not share /kubepods.
//! Supports cgroup v1 and v2, as does firmware.sh. docs/tested.md says what has run on each.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the mount points of all control group hierarchies of this machine.
pub fn hierarchies() -> Vec<PathBuf> {
    in_table(&fs::read_to_string("/proc/self/mounts").unwrap_or_default())
}

/// Returns the mount points of the hierarchies in a table of mounts.
fn in_table(mounts: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = mounts
        .lines()
        .filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            let point = Path::new(fields.next()?);
            let kind = fields.next()?;
            (matches!(kind, "cgroup" | "cgroup2") && point.starts_with("/sys/fs/cgroup"))
                .then(|| point.to_owned())
        })
        .collect();
    found.sort();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_every_v1_hierarchy() {
        let table = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
                     cgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n\
                     cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n\
                     cgroup /elsewhere cgroup rw 0 0\n";
        assert_eq!(
            in_table(table),
            [
                PathBuf::from("/sys/fs/cgroup/cpu"),
                PathBuf::from("/sys/fs/cgroup/unified")
            ]
        );
    }

    #[test]
    fn version_2_has_one_hierarchy() {
        let table = "sysfs /sys sysfs rw 0 0\ncgroup2 /sys/fs/cgroup cgroup2 rw 0 0\n";
        assert_eq!(in_table(table), [PathBuf::from("/sys/fs/cgroup")]);
    }
}
