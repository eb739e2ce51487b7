//! What else happens in a cluster while it is upgraded.

use fastrand::Rng;
use serde::{Deserialize, Serialize};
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
/// The duration of the longest incidents. It is longer than the timeouts of a drain and of the wait
/// for workloads together, and much shorter than the wait for a degraded cluster.
pub(super) const LONG: Seconds = 3000;
const TAINT: &str = "example.com/maintenance";

/// The template of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Template {
    Working,
    Crashing,
    /// The registry does not have its image.
    WrongTag,
}

/// Something that the image has not caused. An application is an index into all applications, and a
/// node is an index into [`Cluster::nodes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Incident {
    /// The Pods of a Deployment, or the first Pod of a StatefulSet, crash for this long.
    Outage(usize, Seconds),
    /// A Deployment gets a new template.
    Rollout(usize, Template),
    /// A Deployment is scaled to this number of replicas.
    Scale(usize, usize),
    Taint(usize),
    Untaint(usize),
    /// The maintenance window closes. While the upgrade waits for the next one, this application
    /// goes down for a [`LONG`] time.
    CloseWindow(Option<usize>),
    /// The registry of all applications rejects pulls for this long.
    RateLimit(Seconds),
    /// The registry lacks the image of an application for this long, so that only the nodes on
    /// which it has run have a copy.
    MissingImage(usize, Seconds),
    /// An administrator cordons a node, and evicts the Pods that their PDBs can spare.
    Drain(usize),
    Uncordon(usize),
    /// An administrator runs `kubectl kairos rollback`.
    RollBack(usize),
    /// An administrator boots the previous image from the console.
    BootPrevious(usize),
}

impl Incident {
    /// Returns `true` if the incident changes what the cluster's users want, which any drain has to
    /// respect from then on.
    pub(super) fn is_edit(self) -> bool {
        matches!(
            self,
            Self::Rollout(..) | Self::Scale(..) | Self::Taint(_) | Self::Untaint(_)
        )
    }

    pub(super) fn fails_pulls(self) -> bool {
        matches!(
            self,
            Self::RateLimit(_) | Self::MissingImage(..) | Self::Rollout(_, Template::WrongTag)
        )
    }

    /// Returns the time after which the incident ends without another one.
    pub(super) fn duration(self) -> Seconds {
        match self {
            Self::Outage(_, seconds)
            | Self::RateLimit(seconds)
            | Self::MissingImage(_, seconds) => seconds,
            _ => 0,
        }
    }
}

/// Returns the applications with one of these owners that nothing but an incident changes.
fn plain(apps: &[App], owners: &[Owner]) -> Vec<usize> {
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
}

/// Returns a rollout that does not work, and the one with which its owner repairs it.
fn broken_rollout(at: Seconds, app: usize, template: Template) -> [(Seconds, Incident); 2] {
    [
        (at, Incident::Rollout(app, template)),
        (at + LONG, Incident::Rollout(app, Template::Working)),
    ]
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

    fn time_in_upgrade(&self, rng: &mut Rng) -> Seconds {
        FIRST_OPERATION + rng.u64(1..self.nodes().len() as u64 * SECONDS_PER_NODE)
    }

    /// Returns one to three incidents among these applications, each with its time, and those that
    /// undo them.
    pub(super) fn incidents(&self, apps: &[App], rng: &mut Rng) -> Vec<(Seconds, Incident)> {
        let deployments = plain(apps, &[Owner::Deployment]);
        let all = plain(apps, &[Owner::Deployment, Owner::StatefulSet]);
        let mut incidents = Vec::new();
        for _ in 0..rng.u32(1..=3) {
            let at = self.time_in_upgrade(rng);
            let app = *rng.choice(&all).unwrap();
            let deployment = *rng.choice(&deployments).unwrap();
            let incident = match rng.u32(..7) {
                0 | 1 => Incident::Outage(app, rng.choice([5, 30, 120, 240, 900, LONG]).unwrap()),
                2 if rng.bool() => {
                    incidents.extend(broken_rollout(at, deployment, Template::Crashing));
                    continue;
                }
                2 => Incident::Rollout(deployment, Template::Working),
                3 => Incident::Scale(deployment, rng.usize(0..=5)),
                4 => {
                    let node = rng.usize(..self.nodes().len());
                    let lasts = rng.choice([60, LONG]).unwrap();
                    incidents.push((at + lasts, Incident::Untaint(node)));
                    Incident::Taint(node)
                }
                _ => Incident::CloseWindow(rng.bool().then_some(app)),
            };
            incidents.push((at, incident));
        }
        incidents
    }

    /// Returns the incidents of one cause of failed pulls. With a rate limit, half of the clusters
    /// also get a DaemonSet that pulls at each start.
    pub(super) fn add_failed_pulls(
        &mut self,
        apps: &[App],
        rng: &mut Rng,
    ) -> Vec<(Seconds, Incident)> {
        let at = self.time_in_upgrade(rng);
        let deployments = plain(apps, &[Owner::Deployment]);
        match rng.u32(..4) {
            0 | 1 => {
                if rng.bool() {
                    self.entries.push(Entry::DaemonSet(Pods {
                        hosts: (0..self.shape().untainted().len()).collect(),
                        pulls_always: true,
                        ..Pods::default()
                    }));
                }
                let lasts = rng.choice([120, 900, LONG]).unwrap();
                vec![(at, Incident::RateLimit(lasts))]
            }
            2 => broken_rollout(at, *rng.choice(&deployments).unwrap(), Template::WrongTag).into(),
            _ => {
                let app = deployments
                    .into_iter()
                    .min_by_key(|&app| apps[app].nodes.len())
                    .unwrap();
                vec![(FIRST_OPERATION, Incident::MissingImage(app, LONG))]
            }
        }
    }
}

impl World {
    pub(super) fn node_at(&self, index: usize) -> &'static str {
        self.scenario.shape.nodes()[index].0
    }

    fn describe(&self, incident: Incident) -> String {
        let name = |app: usize| &self.apps.all[app].name;
        let by_hand = |verb, node| format!("the administrator {verb} {}", self.node_at(node));
        match incident {
            Incident::Outage(app, seconds) => format!("{} is down for {seconds} s", name(app)),
            Incident::Rollout(app, template) => {
                format!("{} is rolled out: {template:?}", name(app))
            }
            Incident::Scale(app, replicas) => format!("{} is scaled to {replicas}", name(app)),
            Incident::Taint(node) => by_hand("taints", node),
            Incident::Untaint(node) => by_hand("untaints", node),
            Incident::CloseWindow(_) => "the window closes".to_owned(),
            Incident::RateLimit(seconds) => format!("the registry limits pulls for {seconds} s"),
            Incident::MissingImage(app, seconds) => {
                format!(
                    "the registry lacks the image of {} for {seconds} s",
                    name(app)
                )
            }
            Incident::Drain(node) => by_hand("drains", node),
            Incident::Uncordon(node) => by_hand("uncordons", node),
            Incident::RollBack(node) => by_hand("rolls back", node),
            Incident::BootPrevious(node) => by_hand("boots the previous image of", node),
        }
    }

    pub(super) fn cause(&mut self, incident: Incident) {
        self.log(format!("* {}", self.describe(incident)));
        self.script.last_disturbance = self.now;
        self.wake();
        let until = self.now + incident.duration();
        let is_by_hand = matches!(
            incident,
            Incident::Drain(_) | Incident::RollBack(_) | Incident::BootPrevious(_)
        );
        self.history.has_intervened |=
            is_by_hand && self.current_wait().is_some() && self.history.whole_since.is_none();
        let prolong = |end: &mut Seconds| *end = until.max(*end);
        match incident {
            Incident::Outage(app, _) => prolong(&mut self.apps.scales[app].outage_end),
            Incident::Rollout(app, template) => {
                let scale = &mut self.apps.scales[app];
                let revision = scale.sets.len();
                match template {
                    Template::Working => {}
                    Template::Crashing => scale.crashing_revisions.push(revision),
                    Template::WrongTag => scale.wrong_tags.push(revision),
                }
                scale.sets.push(0);
            }
            Incident::Scale(app, replicas) => self.apps.scales[app].replicas = replicas,
            Incident::Taint(node) => self.set_taint(self.node_at(node), true),
            Incident::Untaint(node) => self.set_taint(self.node_at(node), false),
            Incident::CloseWindow(_) => {
                self.edit_spec(&json!({"maintenanceWindows": closed_window()}));
            }
            Incident::RateLimit(_) => prolong(&mut self.apps.rate_limit_end),
            Incident::MissingImage(app, _) => {
                prolong(&mut self.apps.scales[app].image_missing_until);
            }
            Incident::Drain(node) => self.drain_once(self.node_at(node)),
            Incident::Uncordon(node) => self.set_cordon(self.node_at(node), false),
            Incident::RollBack(node) => self.roll_back_by_hand(self.node_at(node)),
            Incident::BootPrevious(node) => self.fall_back(self.node_at(node)),
        }
    }

    fn drain_once(&mut self, node: &str) {
        self.set_cordon(node, true);
        for pod in self.pods_to_drain(node) {
            if self.pdb_allows_eviction(&pod) {
                self.delete_by_eviction(&pod, None, Actor::Administrator);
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
