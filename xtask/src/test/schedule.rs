//! Decides which test files run at the same time.
//!
//! A test with a cluster often waits for Pods and leases, so several files have to run at once to
//! keep the cores busy.
//!
//! Files with real nodes need particular care. Each real node has a cgroup with as much CPU weight
//! as all other processes together. Beside four busy nodes, the API servers of all files therefore
//! share a fifth of the machine, and their tests miss deadlines. A second file with real nodes
//! starts only when no other file is left to start, and a third never does, however many cores the
//! machine has.

use std::{
    collections::VecDeque,
    iter,
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::bail;

use crate::suites::{IGNORED, TestFile, UNIT};

/// The number of cores for one group of workers, which runs three files at once.
const CORES_PER_GROUP: usize = 2;
/// Limits the memory and the inotify instances that a run needs on a large machine.
const MAX_GROUPS: usize = 2;
/// The files that take longest, in the order in which they start. If one of them started last, it
/// would run alone at the end. The report of a run shows the duration of each file.
const LONGEST: [&str; 17] = [
    UNIT,
    IGNORED,
    "artifact_build",
    "node_control_plane",
    "node_upgrade",
    "node_reboot",
    "node_configuration",
    "node_untrusted",
    "node_single",
    "node_release",
    "node_fallback",
    // The model has no deadlines, so it goes beside the image builds, which leave little CPU time.
    "guarantees",
    "clusters",
    "chart_documents",
    "kwok_nodeop",
    "kwok_tenants",
    "chart_cluster",
];

type Queue<'a> = Mutex<VecDeque<TestFile<'a>>>;

/// Calls `run` for each file, as many at once as these CPU cores allow.
pub(super) fn run_all<'a, T: Send>(
    files: &[TestFile<'a>],
    cores: usize,
    run: impl Fn(TestFile<'a>) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let mut files = files.to_vec();
    files.sort_by_key(|file| {
        let rank = LONGEST.iter().position(|name| *name == file.name);
        rank.unwrap_or(LONGEST.len())
    });
    let (with_nodes, others): (VecDeque<_>, VecDeque<_>) = files
        .into_iter()
        .partition(|file| file.suite.needs_real_nodes());
    // A virtual machine without hardware virtualization needs the cores for itself.
    let has_slow_file = with_nodes.iter().any(|file| file.is_on_request());
    let [with_nodes, others] = [with_nodes, others].map(Mutex::new);
    // The queues from which each worker of a group takes its files, in order.
    let prefers_nodes: &[&Queue] = &[&with_nodes, &others];
    let without_nodes: &[&Queue] = &[&others];
    let prefers_others: &[&Queue] = &[&others, &with_nodes];
    let first_group = if has_slow_file {
        [prefers_nodes, without_nodes, without_nodes]
    } else {
        [prefers_nodes, without_nodes, prefers_others]
    };
    let groups = (cores / CORES_PER_GROUP).clamp(1, MAX_GROUPS);
    thread::scope(|scope| {
        let workers: Vec<_> = first_group
            .into_iter()
            .chain(iter::repeat(without_nodes))
            .take(groups * first_group.len())
            .map(|queues| {
                scope.spawn(|| {
                    iter::from_fn(|| next_file(queues))
                        .map(&run)
                        .collect::<anyhow::Result<Vec<T>>>()
                })
            })
            .collect();
        let mut results = Vec::new();
        for worker in workers {
            let Ok(finished) = worker.join() else {
                bail!("failed to read the output of tests: a thread panicked");
            };
            results.extend(finished?);
        }
        Ok(results)
    })
}

fn next_file<'a>(queues: &[&Queue<'a>]) -> Option<TestFile<'a>> {
    queues.iter().find_map(|queue| {
        queue
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    })
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, sync::Barrier, time::Duration};

    use super::*;
    use crate::suites::Suite;

    /// Runs the files on two cores, and returns the three that have started first.
    fn first_on_two_cores<'a>(files: &[(Suite, &'a str)]) -> Vec<&'a str> {
        const WORKERS: usize = 3;
        let files: Vec<TestFile> = files
            .iter()
            .map(|&(suite, name)| TestFile { suite, name })
            .collect();
        let started = Mutex::new(Vec::new());
        // Lets no worker take a second file before each has one.
        let all_busy = Barrier::new(WORKERS);
        let results = run_all(&files, 2, |file| {
            let mut started = started.lock().unwrap();
            started.push(file.name);
            let count = started.len();
            drop(started);
            if count <= WORKERS {
                all_busy.wait();
            }
            Ok(())
        })
        .unwrap();
        assert_eq!(results.len(), files.len());
        let mut first = started.into_inner().unwrap();
        first.truncate(WORKERS);
        first.sort_unstable();
        first
    }

    #[test]
    fn longest_files_start_first() {
        let files = [
            (Suite::Kwok, "kwok_a"),
            (Suite::Kwok, "kwok_b"),
            (Suite::Kwok, "kwok_nodeop"),
            (Suite::Nodes, "node_a"),
            (Suite::Nodes, "node_upgrade"),
        ];
        assert_eq!(
            first_on_two_cores(&files),
            ["kwok_a", "kwok_nodeop", "node_upgrade"]
        );
    }

    #[test]
    fn at_most_two_workers_run_real_nodes() {
        for (suite, cores, limit) in [
            (Suite::Nodes, 2, 2),
            (Suite::Nodes, 4, 2),
            (Suite::Vm, 2, 1),
        ] {
            let files = ["a", "b", "c", "d"].map(|name| TestFile { suite, name });
            let workers = run_all(&files, cores, |_| {
                // Gives every worker the time to take a file.
                thread::sleep(Duration::from_millis(50));
                Ok(thread::current().id())
            })
            .unwrap();
            let workers: HashSet<_> = workers.into_iter().collect();
            assert!(workers.len() <= limit, "{suite:?}");
        }
    }
}
