//! What else happens in a cluster while it is upgraded.

use fastrand::Rng;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::catalog::{Entry, Pods};
use crate::script::closed_window;
use crate::state::app::{App, Function, Owner, Placement, Storage};
use crate::store::{Kind, items};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::{Actor, World};

/// About the time that the upgrade of one node takes.
const SECONDS_PER_NODE: Seconds = 80;
/// Longer than any upgrade.
pub(super) const HOURS: Seconds = 6 * 3600;
const TAINT: &str = "example.com/maintenance";

/// Something that the image has not caused. An application is an index into all applications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    /// The Pods of a Deployment, or the first Pod of a StatefulSet, crash for this long.
    Outage(usize, Seconds),
    /// A Deployment gets a new template, whose Pods may crash.
    Rollout {
        app: usize,
        is_broken: bool,
    },
    /// A Deployment is scaled to this number of replicas.
    Scale(usize, usize),
    Taint(&'static str),
    Untaint(&'static str),
    /// The maintenance window closes. While the upgrade waits for the next one, this application
    /// goes down for good.
    CloseWindow(Option<usize>),
}

impl Incident {
    /// Returns `true` if the incident changes what the cluster's users want, which any drain has to
    /// respect from then on.
    pub(super) fn is_edit(self) -> bool {
        !matches!(self, Self::Outage(..) | Self::CloseWindow(_))
    }
}

impl Cluster {
    /// Adds an application that incidents can hit. Some clusters also get a database on a local
    /// volume, and a Pod that preempts it when it is evicted.
    pub(super) fn add_bystanders(&mut self, rng: &mut Rng) {
        let hosts = self.shape().untainted().len();
        self.entries.push(Entry::Deployment(Pods {
            hosts: (0..rng.usize(1..=3)).map(|_| rng.usize(..hosts)).collect(),
            ..Pods::default()
        }));
        if hosts < 2 || rng.u32(..5) > 0 {
            return;
        }
        let urgent = rng.usize(..hosts);
        let large = |hosts| Pods {
            hosts,
            placement: Placement::Large,
            ..Pods::default()
        };
        self.spare_capacity = 0;
        self.entries.push(Entry::Deployment(Pods {
            preempts: true,
            ..large(vec![urgent])
        }));
        self.entries.push(Entry::StatefulSet(Pods {
            storage: Some(Storage::Local),
            ..large((0..hosts).filter(|host| *host != urgent).collect())
        }));
    }

    /// Returns one to three incidents among these applications, each with its time.
    pub(super) fn incidents(&self, apps: &[App], rng: &mut Rng) -> Vec<(Seconds, Incident)> {
        let plain = |owners: &[Owner]| -> Vec<usize> {
            (0..apps.len())
                .filter(|&index| {
                    let app = &apps[index];
                    app.function == Function::Ordinary
                        && owners.contains(&app.owner)
                        && app.change.is_none()
                        && app.update.is_none()
                        && app.storage != Some(Storage::Attached)
                })
                .collect()
        };
        let deployments = plain(&[Owner::Deployment]);
        let all = plain(&[Owner::Deployment, Owner::StatefulSet]);
        let nodes = self.nodes();
        let mut incidents = Vec::new();
        for _ in 0..rng.u32(1..=3) {
            let at = FIRST_OPERATION + rng.u64(1..nodes.len() as u64 * SECONDS_PER_NODE);
            let app = *rng.choice(&all).unwrap();
            let deployment = *rng.choice(&deployments).unwrap();
            let incident = match rng.u32(..7) {
                0 | 1 => Incident::Outage(app, rng.choice([5, 30, 120, 240, 900, HOURS]).unwrap()),
                2 => Incident::Rollout {
                    app: deployment,
                    is_broken: rng.bool(),
                },
                3 => Incident::Scale(deployment, rng.usize(0..=5)),
                4 => {
                    let node = *rng.choice(&nodes).unwrap();
                    let lasts = rng.choice([60, HOURS]).unwrap();
                    incidents.push((at + lasts, Incident::Untaint(node)));
                    Incident::Taint(node)
                }
                _ => Incident::CloseWindow(rng.bool().then_some(app)),
            };
            incidents.push((at, incident));
        }
        incidents
    }
}

impl World {
    pub(super) fn cause(&mut self, incident: Incident) {
        let name = |app: usize| &self.apps.all[app].name;
        let line = match incident {
            Incident::Outage(app, seconds) => format!("* {} is down for {seconds} s", name(app)),
            Incident::Rollout { app, is_broken } => {
                format!("* {} is rolled out, broken: {is_broken}", name(app))
            }
            Incident::Scale(app, replicas) => format!("* {} is scaled to {replicas}", name(app)),
            Incident::Taint(node) => format!("* the administrator taints {node}"),
            Incident::Untaint(node) => format!("* the administrator untaints {node}"),
            Incident::CloseWindow(_) => "* the window closes".to_owned(),
        };
        self.log(line);
        self.script.last_disturbance = self.now;
        self.wake();
        match incident {
            Incident::Outage(app, seconds) => {
                let end = &mut self.apps.scales[app].outage_end;
                *end = (*end).max(self.now + seconds);
            }
            Incident::Rollout { app, is_broken } => {
                let scale = &mut self.apps.scales[app];
                if is_broken {
                    scale.broken_revision = Some(scale.sets.len());
                }
                scale.sets.push(0);
            }
            Incident::Scale(app, replicas) => self.apps.scales[app].replicas = replicas,
            Incident::Taint(node) => self.set_taint(node, true),
            Incident::Untaint(node) => self.set_taint(node, false),
            Incident::CloseWindow(_) => {
                self.edit_spec(&json!({"maintenanceWindows": closed_window()}));
            }
        }
    }

    fn set_taint(&mut self, node: &str, is_tainted: bool) {
        let mut taints: Vec<Value> = items(&self.node(node).unwrap()["spec"]["taints"]).to_vec();
        taints.retain(|taint| taint["key"] != TAINT);
        if is_tainted {
            taints.push(json!({"key": TAINT, "effect": "NoSchedule"}));
            self.apps.tainted_by_hand.insert(node.to_owned());
        } else {
            self.apps.tainted_by_hand.remove(node);
            // As after an uncordon, the controller needs a moment to learn that Pods fit there.
            let now = self.now;
            let since = &mut self.history.node(node).takes_pods_since;
            *since = since.and(Some(now));
        }
        let patch = json!({"spec": {"taints": taints}});
        self.patch(Kind::Node, node, &patch, Actor::Administrator);
    }
}
