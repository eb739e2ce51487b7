//! Decides which test files run at the same time.
//!
//! A test with a cluster spends most of its time waiting for Pods and leases, so several files have
//! to run at once to keep the cores busy. Files with real nodes are limited separately. Each real
//! node has a cgroup with as much CPU weight as all other processes together, so too many nodes
//! would starve the API servers.

use std::{
    collections::VecDeque,
    iter,
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::bail;

use crate::suites::{TestFile, UNIT};

/// The number of cores for one group of workers, which runs two files with real nodes and two other
/// files.
const CORES_PER_GROUP: usize = 2;
/// Limits the memory and the inotify instances that a run needs on a large machine.
const MAX_GROUPS: usize = 2;
/// The files that take longest, in the order in which they start. If one of them started last, it
/// would run alone at the end. The report of a run shows the duration of each file.
const LONGEST: [&str; 10] = [
    UNIT,
    "artifact_build",
    "node_control_plane",
    "node_upgrade",
    "node_reboot",
    "node_single",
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
    let prefers_nodes: &[&Queue] = &[&with_nodes, &others];
    let without_nodes: &[&Queue] = &[&others];
    // The queues from which each worker of a group takes its files.
    let group = if has_slow_file {
        vec![prefers_nodes, without_nodes]
    } else {
        [prefers_nodes, without_nodes].repeat(2)
    };
    let groups = (cores / CORES_PER_GROUP).clamp(1, MAX_GROUPS);
    thread::scope(|scope| {
        let workers: Vec<_> = group
            .repeat(groups)
            .into_iter()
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
    use std::{collections::HashSet, sync::Barrier};

    use super::*;
    use crate::suites::Suite;

    /// Runs the files on two cores. Returns the first `workers` files that have started, and the
    /// number of workers that have run a file with real nodes.
    fn run_on_two_cores<'a>(files: &[(Suite, &'a str)], workers: usize) -> (Vec<&'a str>, usize) {
        let files: Vec<TestFile> = files
            .iter()
            .map(|&(suite, name)| TestFile { suite, name })
            .collect();
        let started = Mutex::new(Vec::new());
        // Lets no worker take a second file before each has one.
        let all_busy = Barrier::new(workers);
        let threads = run_all(&files, 2, |file| {
            let mut started = started.lock().unwrap();
            started.push(file.name);
            let count = started.len();
            drop(started);
            if count <= workers {
                all_busy.wait();
            }
            Ok((file.suite, thread::current().id()))
        })
        .unwrap();
        assert_eq!(threads.len(), files.len());
        let with_nodes: HashSet<_> = threads
            .into_iter()
            .filter(|(suite, _)| suite.needs_real_nodes())
            .map(|(_, thread)| thread)
            .collect();
        let mut first = started.into_inner().unwrap();
        first.truncate(workers);
        first.sort_unstable();
        (first, with_nodes.len())
    }

    #[test]
    fn longest_files_start_first_on_two_node_workers() {
        let files = [
            (Suite::Kwok, "kwok_a"),
            (Suite::Kwok, "kwok_b"),
            (Suite::Kwok, "kwok_nodeop"),
            (Suite::Nodes, "node_a"),
            (Suite::Nodes, "node_b"),
            (Suite::Nodes, "node_c"),
            (Suite::Nodes, "node_upgrade"),
        ];
        let first = vec!["kwok_a", "kwok_nodeop", "node_a", "node_upgrade"];
        assert_eq!(run_on_two_cores(&files, 4), (first, 2));
    }

    #[test]
    fn virtual_machines_run_one_at_a_time() {
        let files = [
            (Suite::Kwok, "kwok_a"),
            (Suite::Vm, "vm_a"),
            (Suite::Vm, "vm_b"),
        ];
        assert_eq!(run_on_two_cores(&files, 2), (vec!["kwok_a", "vm_a"], 1));
    }
}
