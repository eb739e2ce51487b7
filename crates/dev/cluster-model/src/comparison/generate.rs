//! Generates a cluster from a seed. A value that is listed several times is that much more likely.

use fastrand::Rng;

use super::cluster::{Cluster, Defect, Fix, Timeouts};
use crate::catalog::{Entry, Pods};
use crate::state::app::{
    BrokenPods, Change, DrainPolicy, PdbLimit, Placement, Shutdown, Startup, Storage, Update,
};
use crate::state::faults::{Loss, RequestFault};

/// A little less than the number of writes with which the controllers upgrade an empty node.
const WRITES_PER_NODE: usize = 18;

struct Generator {
    rng: Rng,
    /// The number of nodes without a taint.
    hosts: usize,
    /// Whether storage and some Pods need longer than the 90 seconds of a stalled drain.
    is_slow: bool,
}

impl Cluster {
    /// Returns the cluster of this seed.
    pub fn generate(seed: u64) -> Self {
        let mut random = Generator {
            rng: Rng::with_seed(seed),
            hosts: 0,
            is_slow: false,
        };
        let nodes = random.pick([1, 1, 2, 2, 3, 3, 3, 3, 4, 4, 5, 6]);
        let control_plane = if nodes < 3 { 1 } else { random.pick([1, 1, 3]) };
        let workers = nodes - control_plane;
        let tainted = workers > 0 && random.one_in(3);
        random.hosts = if tainted { workers } else { nodes };
        random.is_slow = random.one_in(4);
        let entries = random.entries();
        let has_storage = entries.iter().any(|entry| entry.health_check().is_some());
        let mut cluster = Self {
            control_plane,
            workers,
            tainted,
            cordoned: (random.hosts > 2 && random.one_in(15)).then(|| random.host()),
            shutdown: random.pick([Shutdown::Abrupt, Shutdown::Abrupt, Shutdown::Graceful]),
            spare_capacity: random.pick([0, 1]),
            concurrency: (workers > 1 && random.one_in(2)).then(|| random.pick([2, 2, 3, 0])),
            health_checks: has_storage && !random.one_in(3),
            boot_clock_error: 0,
            storage_recovery: (has_storage && random.is_slow).then_some(120),
            longhorn_policy: DrainPolicy::default(),
            timeouts: if random.is_slow {
                Timeouts::default().doubled()
            } else {
                Timeouts::default()
            },
            fault: Some(RequestFault {
                loses: random.pick([
                    Loss::Controllers,
                    Loss::Controllers,
                    Loss::Request,
                    Loss::Response,
                ]),
                write: random.rng.usize(1..=nodes * WRITES_PER_NODE),
            }),
            remedies: Vec::new(),
            broken_pods: random.pick([BrokenPods::StayUnready, BrokenPods::Fail]),
            fix: Fix::NewerImage,
            must_complete: false,
            defect: Some(random.defect(&entries)),
            entries,
        };
        random.add_reported_cases(&mut cluster);
        cluster.entries.extend(random.awkward_stateful_set());
        cluster
    }
}

impl Generator {
    fn pick<T, const N: usize>(&mut self, values: [T; N]) -> T {
        self.rng.choice(values).unwrap()
    }

    fn one_in(&mut self, times: u32) -> bool {
        self.rng.u32(..times) == 0
    }

    fn host(&mut self) -> usize {
        self.rng.usize(..self.hosts)
    }

    fn entries(&mut self) -> Vec<Entry> {
        let mut entries = Vec::new();
        match self.rng.u32(..5) {
            0 | 1 => entries.push(Entry::K3s { host: self.host() }),
            2 => entries.push(Entry::K0s { host: self.host() }),
            _ => {}
        }
        match self.rng.u32(..6) {
            0 | 1 => entries.push(Entry::Longhorn {
                copies: self.pick([1, 2, 2, 3, 3, 3, 3, 3]),
            }),
            2 if self.hosts >= 3 => entries.push(Entry::Rook {
                osds: self.pick([1, 2]),
            }),
            _ => {}
        }
        if self.one_in(4) {
            entries.push(Entry::Webhook(self.replicated()));
        }
        for _ in 0..self.rng.u32(1..=4) {
            entries.push(self.application());
        }
        if entries
            .iter()
            .any(|entry| matches!(entry, Entry::Postgres(_)))
            && self.one_in(6)
        {
            entries.push(Entry::PostgresPlugin(self.pods(1)));
        }
        self.rng.shuffle(&mut entries);
        entries
    }

    /// Adds workloads about which the users of other projects have reported problems. They are
    /// drawn last, so a seed that gets none of them keeps the cluster that it had without them.
    fn add_reported_cases(&mut self, cluster: &mut Cluster) {
        let is_plain = |pods: &Pods| pods.change.is_none() && pods.startup != Startup::Never;
        if matches!(&cluster.entries[0], Entry::Deployment(pods) if is_plain(pods))
            && self.one_in(3)
        {
            cluster.defect = Some(Defect::CrashesFirstEntryLate);
        }
        let entry = match self.rng.u32(..20) {
            // A primary and its standby.
            0 | 1 => Entry::WithDatabase {
                client: self.replicated(),
                database: Pods {
                    storage: Some(Storage::Local),
                    ..self.pods(2)
                },
            },
            // A backup of a local volume.
            2 => Entry::Job(Pods {
                storage: Some(Storage::Local),
                pdb: Some(PdbLimit::MinAvailable(1)),
                ..self.pods(1)
            }),
            3 => Entry::LargeImages(Pods {
                hosts: vec![self.host(); self.pick([3, 5, 6])],
                ..Pods::default()
            }),
            _ => return,
        };
        cluster.entries.push(entry);
    }

    /// Sometimes returns a StatefulSet without a PDB that has no room on other nodes, or is in the
    /// middle of an update. It is drawn last too.
    fn awkward_stateful_set(&mut self) -> Option<Entry> {
        use Placement::{Anywhere, Oversized};
        use Update::{BrokenCanary, Canary, OnDelete, Stuck};
        let (placement, update) = match self.rng.u32(..20) {
            0 => (Oversized, None),
            1 => (self.pick([Anywhere, Anywhere, Oversized]), Some(Stuck)),
            2 => (
                self.pick([Anywhere, Oversized, Oversized]),
                Some(self.pick([OnDelete, Canary, BrokenCanary])),
            ),
            _ => return None,
        };
        let mut pods = self.pods(3);
        if placement == Oversized && !self.one_in(3) {
            pods.hosts = vec![self.host(); 3];
        }
        Some(Entry::StatefulSet(Pods {
            placement,
            update,
            storage: self.pick([None, Some(Storage::Attached), Some(Storage::Nfs)]),
            ..pods
        }))
    }

    fn application(&mut self) -> Entry {
        use Storage::{Attached, EmptyDir, Local, Nfs};
        match self.rng.u32(..19) {
            0 => Entry::Runners(Pods {
                storage: Some(EmptyDir),
                ..self.pods(2)
            }),
            1 => Entry::Job(Pods {
                pdb: self.one_in(3).then_some(PdbLimit::MinAvailable(1)),
                ..self.pods(1)
            }),
            2..=4 => {
                let instances = self.pick([1, 2, 2, 2, 2, 3, 3, 3]);
                Entry::Postgres(Pods {
                    storage: Some(self.pick([Local, Local, Attached])),
                    placement: self.pick([Placement::Anywhere, Placement::OnePerNode]),
                    ..self.pods(instances)
                })
            }
            5..=8 => Entry::StatefulSet(Pods {
                storage: Some(self.pick([Local, Local, Local, Attached, Attached, Nfs])),
                ..self.replicated()
            }),
            11 => Entry::Brokers(Pods {
                storage: Some(self.pick([Local, Attached])),
                ..self.pods(3)
            }),
            15 => {
                let machines = self.pick([1, 2, 3]);
                Entry::VirtualMachines(Pods {
                    storage: Some(self.pick([Local, Attached, Nfs])),
                    ..self.pods(machines)
                })
            }
            16 => {
                let workers = self.pick([2, 3]);
                Entry::Connectors(self.pods(workers))
            }
            17 | 18 => Entry::WithDatabase {
                client: self.replicated(),
                database: Pods {
                    storage: Some(self.pick([Local, Attached, Attached])),
                    placement: self.pick([Placement::Anywhere, Placement::OneNode]),
                    ..self.pods(1)
                },
            },
            // One Pod with its data, which often needs a device of its node.
            9 | 10 => Entry::Deployment(Pods {
                storage: Some(self.pick([Local, Attached, Attached, Nfs])),
                placement: self.pick([Placement::Anywhere, Placement::OneNode]),
                ..self.pods(1)
            }),
            _ => {
                let mut pods = self.replicated();
                pods.storage = self.pick([None, None, Some(EmptyDir), Some(Nfs)]);
                if self.one_in(3) {
                    pods.change = Some(self.pick([
                        Change::Rolled,
                        Change::RolledEagerly,
                        Change::ScaledDown,
                    ]));
                } else if self.one_in(8) {
                    pods.startup = Startup::Never;
                }
                Entry::Deployment(pods)
            }
        }
    }

    /// Returns Pods that are usually spread over the nodes.
    fn pods(&mut self, replicas: usize) -> Pods {
        let mut hosts: Vec<usize> = (0..self.hosts).collect();
        self.rng.shuffle(&mut hosts);
        if self.one_in(6) {
            hosts.truncate(self.pick([1, 2]));
        }
        Pods {
            hosts: hosts.into_iter().cycle().take(replicas).collect(),
            startup: if self.is_slow {
                self.pick([Startup::Fast, Startup::Seconds(100), Startup::Seconds(150)])
            } else {
                self.pick([Startup::Fast, Startup::Fast, Startup::Slow])
            },
            ..Pods::default()
        }
    }

    fn replicated(&mut self) -> Pods {
        use Placement::{Anywhere, Large, OneNode, OnePerNode};
        let replicas = self.pick([1, 2, 2, 3, 3]);
        let pdb = match self.rng.u32(..20) {
            0..=5 => Some(PdbLimit::MaxUnavailable(1)),
            6 | 7 => Some(PdbLimit::MinAvailable(1)),
            8 => Some(PdbLimit::MinPercent(50)),
            9 => Some(self.pick([PdbLimit::MaxUnavailable(0), PdbLimit::MinAvailable(2)])),
            _ => None,
        };
        Pods {
            placement: self.pick([
                Anywhere, Anywhere, Anywhere, Anywhere, OnePerNode, OnePerNode, OneNode, Large,
            ]),
            pdb,
            ..self.pods(replicas)
        }
    }

    /// Returns a defect that can affect these catalog entries.
    fn defect(&mut self, entries: &[Entry]) -> Defect {
        let mut defects = vec![
            self.pick([Defect::DoesNotBoot, Defect::FailsVerification]),
            Defect::BreaksFirstEntry,
        ];
        if matches!(entries[0], Entry::Deployment(_) | Entry::StatefulSet(_)) {
            defects.push(Defect::LosesDevice);
        }
        if entries
            .iter()
            .any(|entry| matches!(entry, Entry::K3s { .. } | Entry::K0s { .. }))
        {
            defects.push(Defect::BreaksAddon);
        }
        let has_network_volume = entries
            .iter()
            .flat_map(|entry| entry.apps(0, &["any"], &["any"]))
            .any(|app| matches!(app.storage, Some(Storage::Attached | Storage::Nfs)));
        if has_network_volume {
            defects.push(Defect::BreaksVolumes);
        }
        if entries
            .iter()
            .any(|entry| matches!(entry, Entry::Longhorn { .. }))
        {
            defects.push(Defect::BreaksInstanceManagers);
        }
        self.rng.choice(defects).unwrap()
    }
}
