//! Plays a year of automatic updates, in which no administrator acts. The plugin and the
//! controllers are real, and the test plays the publisher, the machines and the clock.
//!
//! In each week, the publisher acts, `upgrade --latest` runs, and then the maintenance window
//! opens. The test cannot set the clock of the controllers, so it passes time in three other ways:
//! it opens and closes the window by an edit, moves the time of a failure into the past, and adds
//! an hour to the timer of a node that waits in vain.
//!
//! The status of the upgrade only tells the test when to go on. All assertions compare what the
//! publisher has pushed with what the machines have recorded, and with the plugin's exit code.

mod machine;
mod publisher;

use std::collections::BTreeSet;

use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::world::{LABEL, has_finished, is_cordoned};
use e2e::{objects, operator, wait};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::timeout;

use super::{World, start_cluster};
use machine::Machine;
use publisher::{Publisher, Quality, REPOSITORY, Release};

const NAME: &str = "kairos";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Push(Quality),
    /// A release is pushed, and deleted before the window.
    Withdrawal,
    /// Twelve good releases are pushed, with a run of the plugin after each.
    Burst,
    /// A good release is pushed, and the registry is down for the rest of the week.
    Outage,
    RegistryReturns,
    /// A good release is pushed while a node is switched off.
    NodeOff,
    /// That node is back, and another good release is pushed.
    NodeReturns,
    /// A good release is pushed while an application lacks a replica, so that its PDB blocks.
    BlockedDrain,
    ReplicaStarts,
}

/// The result of the week's last run of the plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Job {
    Succeeds,
    Fails,
}

/// In all other weeks nothing happens, and the Job succeeds unless the newest release is bad.
const YEAR: [(u32, Event, Job); 15] = [
    (2, Event::Push(Quality::Good), Job::Succeeds),
    (5, Event::Push(Quality::Broken), Job::Succeeds),
    (8, Event::Push(Quality::Good), Job::Succeeds),
    (12, Event::Withdrawal, Job::Succeeds),
    (16, Event::Outage, Job::Fails),
    (17, Event::RegistryReturns, Job::Succeeds),
    (21, Event::Push(Quality::Unbootable), Job::Succeeds),
    (23, Event::Push(Quality::Broken), Job::Succeeds),
    // After a failure there is no image to return to, so the upgrade is paused.
    (26, Event::Withdrawal, Job::Fails),
    (27, Event::Push(Quality::Good), Job::Succeeds),
    (33, Event::NodeOff, Job::Succeeds),
    (34, Event::NodeReturns, Job::Succeeds),
    (40, Event::Burst, Job::Succeeds),
    // This comes last, because with an application each reboot takes ten seconds longer.
    (47, Event::BlockedDrain, Job::Succeeds),
    (48, Event::ReplicaStarts, Job::Succeeds),
];

struct Year {
    world: World,
    listener: TcpListener,
    publisher: Publisher,
    machines: Vec<Machine>,
    is_window_open: bool,
    /// Whether only one Pod of the application can run.
    lacks_replica: bool,
}

impl Year {
    /// Creates three nodes that run the first release, and an upgrade with this tag of it.
    async fn new(tag: &str) -> Self {
        let world = World::new(&start_cluster().await, "played-year").await;
        let mut publisher = Publisher::default();
        let first = publisher.push(Quality::Good);
        let nodes = world.nodes(3, &[]).await.into_iter();
        let spec = json!({
            "image": format!("{REPOSITORY}:{tag}"),
            "nodeSelector": {"matchLabels": {LABEL: world.name()}},
        });
        world
            .create::<NodeOpUpgrade>(json!({"metadata": {"name": NAME}, "spec": spec}))
            .await;
        let mut year = Self {
            world,
            listener: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            publisher,
            machines: nodes.map(|name| Machine::new(name, first)).collect(),
            is_window_open: true,
            lacks_replica: false,
        };
        year.settle().await;
        year
    }

    /// Plays one week, and checks what has happened to the machines in it.
    async fn play_week(&mut self, week: u32, event: Option<Event>, expected: Job) {
        let before = self.running();
        let reboots_before = self.reboots();
        let pushed_before = self.publisher.pushed.len();
        self.age_failure().await;
        if let Some(event) = event {
            self.set_window(false).await;
            self.cause(event).await;
        }
        let (job, output) = self.run_plugin().await;
        let story = format!("week {week}, {event:?}:\n{output}");
        assert_eq!(
            self.reboots(),
            reboots_before,
            "before the window of {story}"
        );
        if event.is_some() {
            self.set_window(true).await;
        }

        let running = self.running();
        let reboots = self.reboots() - reboots_before;
        if let Some(event) = event {
            let pushed = match &self.publisher.pushed[pushed_before..] {
                [] => "nothing".to_owned(),
                [only] => only.to_string(),
                [first, .., last] => format!("{first} to {last}"),
            };
            let versions: Vec<String> = running.iter().map(Release::to_string).collect();
            println!(
                "week {week:2}: {:16} pushed {pushed:16} Job {:8} reboots {reboots}  nodes {}",
                format!("{event:?}"),
                format!("{job:?}").to_lowercase(),
                versions.join(" ")
            );
        }
        assert_eq!(job, expected, "{story}");
        let last_good = self.publisher.last_good();
        let behind = running.iter().filter(|found| **found != last_good).count();
        let allowed_behind = match event {
            Some(Event::Outage) => 3..=3,
            Some(Event::NodeOff) => 1..=1,
            Some(Event::BlockedDrain) => 1..=3,
            _ => 0..=0,
        };
        assert!(allowed_behind.contains(&behind), "{running:?} in {story}");
        let changed = running.iter().zip(&before).filter(|(now, old)| now != old);
        let needed_reboots = match event {
            None | Some(Event::Withdrawal) => 0,
            Some(Event::Push(Quality::Unbootable)) => 1,
            Some(Event::Push(Quality::Broken)) => 2,
            Some(_) => changed.count(),
        };
        assert_eq!(reboots, needed_reboots, "{story}");
        for machine in &self.machines {
            let node = self.world.node(&machine.name).await;
            assert!(!is_cordoned(&node), "{} in {story}", machine.name);
        }
    }

    async fn cause(&mut self, event: Event) {
        match event {
            Event::Push(quality) => {
                self.publisher.push(quality);
            }
            Event::Withdrawal => {
                self.publisher.push(Quality::Good);
                self.expect_success().await;
                self.publisher.offered.pop();
            }
            Event::Burst => {
                for _ in 0..12 {
                    self.publisher.push(Quality::Good);
                    self.expect_success().await;
                }
            }
            Event::Outage => {
                self.publisher.push(Quality::Good);
                self.publisher.is_down = true;
            }
            Event::RegistryReturns => self.publisher.is_down = false,
            Event::NodeOff => {
                self.publisher.push(Quality::Good);
                self.machines[1].switch_off(&self.world).await;
            }
            Event::NodeReturns => {
                self.publisher.push(Quality::Good);
                self.machines[1].boot(&self.world).await;
            }
            Event::BlockedDrain => {
                self.publisher.push(Quality::Good);
                self.lacks_replica = true;
                self.deploy().await;
                self.wait_for_replicas(1).await;
            }
            Event::ReplicaStarts => {
                self.lacks_replica = false;
                self.wait_for_replicas(2).await;
            }
        }
    }

    fn running(&self) -> Vec<Release> {
        self.machines.iter().map(|found| found.running).collect()
    }

    fn reboots(&self) -> usize {
        self.machines.iter().map(|machine| machine.reboots).sum()
    }

    /// Runs the plugin as the chart does on its schedule, and lets the cluster react to it.
    async fn run_plugin(&mut self) -> (Job, String) {
        let address = self.listener.local_addr().unwrap();
        let running = Command::new(operator::binary("kubectl-kairos").unwrap())
            .args(["upgrade", "--latest", "--no-create", "--detach"])
            .args(["--name", NAME, "--namespace", self.world.name()])
            .arg(format!("--registry=http://{address}"))
            .env("KUBECONFIG", self.world.cluster.kubeconfig())
            .kill_on_drop(true)
            .output();
        let output = tokio::select! {
            output = timeout(wait::TIMEOUT, running) => output.unwrap().unwrap(),
            () = self.publisher.serve(&self.listener) => unreachable!(),
        };
        self.settle().await;
        let job = if output.status.success() {
            Job::Succeeds
        } else {
            Job::Fails
        };
        let text = [output.stderr, output.stdout].concat();
        (job, String::from_utf8(text).unwrap())
    }

    async fn expect_success(&mut self) {
        let (job, output) = self.run_plugin().await;
        assert_eq!(job, Job::Succeeds, "{output}");
    }

    async fn upgrade(&self) -> NodeOpUpgrade {
        self.world.api().get(NAME).await.unwrap()
    }

    async fn set_window(&mut self, is_open: bool) {
        self.is_window_open = is_open;
        let leap_day = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
        let windows = if is_open { Value::Null } else { leap_day };
        let patch = json!({"spec": {"maintenanceWindows": windows}});
        objects::patch(&self.world.api::<NodeOpUpgrade>(), NAME, patch).await;
        self.settle().await;
    }

    /// Lets the days pass that lie between a failure in the window and the next run of the plugin.
    async fn age_failure(&self) {
        if self.upgrade().await.status.unwrap().phase == Some(UpgradePhase::Failed) {
            let failed_at = Timestamp::now() - SignedDuration::from_hours(48);
            let status = json!({"completionTime": failed_at});
            objects::patch_status(&self.world.api::<NodeOpUpgrade>(), NAME, status).await;
        }
    }

    /// Plays the machines until the upgrade is finished, or waits for its window or for a resume.
    async fn settle(&mut self) {
        let has_settled = wait::until(async || {
            self.run_pods().await;
            self.expire_waits().await;
            self.is_at_rest().await
        })
        .await;
        assert!(has_settled, "{:#}", json!(self.upgrade().await));
    }

    async fn is_at_rest(&self) -> bool {
        let upgrade = self.upgrade().await;
        let Some(status) = &upgrade.status else {
            return false;
        };
        let retry = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
        let accepted = status.accepted.as_ref();
        let is_current = status.observed_generation == upgrade.metadata.generation
            && accepted.is_some_and(|accepted| accepted.retry.as_ref() == retry);
        let has_reason = |reason| status.conditions.iter().any(|found| found.reason == reason);
        let last = status.history.first();
        is_current
            && (has_finished(status) && last.is_some_and(|last| last.image == upgrade.spec.image)
                || !self.is_window_open && has_reason("WindowClosed")
                || upgrade.spec.paused && has_reason("Paused"))
    }

    async fn run_pods(&mut self) {
        let pods: Vec<Pod> = self.world.list().await;
        let has_started = |pod: &Pod| pod.status.as_ref().unwrap().start_time.is_some();
        let is_replica = |pod: &Pod| pod.labels().contains_key("app");
        let mut has_replica = pods.iter().any(|pod| is_replica(pod) && has_started(pod));
        for pod in &pods {
            let node = pod.spec.as_ref().unwrap().node_name.as_ref();
            let mut machines = self.machines.iter_mut();
            if let Some(machine) = machines.find(|machine| Some(&machine.name) == node)
                && machine.is_on
                && !has_started(pod)
                && pod.metadata.deletion_timestamp.is_none()
                && !(is_replica(pod) && has_replica && self.lacks_replica)
            {
                has_replica |= is_replica(pod);
                machine.run(&self.world, &self.publisher, pod).await;
            }
        }
    }

    /// Lets the hour pass for which an upgrade waits for a node that is off, or for a PDB.
    async fn expire_waits(&self) {
        let off = self.machines.iter().find(|machine| !machine.is_on);
        if off.is_none() && !self.lacks_replica {
            return;
        }
        let Some(node_op) = self.world.find(NAME).await else {
            return;
        };
        let entries = node_op.status.iter().flat_map(|found| &found.node_statuses);
        for (node, entry) in entries {
            let Some(timers) = &entry.internal.timers else {
                continue;
            };
            let waits_in_vain = |timer: &&str| match *timer {
                "nodeReady" => off.is_some_and(|machine| machine.name == *node),
                "drain" => entry.message.iter().any(|text| text.contains("web-budget")),
                _ => false,
            };
            let Some(timer) = timers.running.as_deref().filter(waits_in_vain) else {
                continue;
            };
            let timers = json!({"elapsedSeconds": {timer: 3600}});
            let patch = Patch::Merge(json!({
                "metadata": {"resourceVersion": node_op.resource_version()},
                "status": {"nodeStatuses": {node: {"internal": {"timers": timers}}}},
            }));
            let node_ops = self.world.api::<NodeOp>();
            let parameters = PatchParams::default();
            // After a conflict, the next poll tries again.
            if node_ops
                .patch_status(NAME, &parameters, &patch)
                .await
                .is_ok()
            {
                // The controller ignores a change of the status alone.
                let touched = json!({"annotations": {"test/time": Timestamp::now()}});
                self.world.patch(NAME, json!({"metadata": touched})).await;
            }
        }
    }

    /// Creates an application with two replicas, of which its PDB requires one.
    async fn deploy(&self) {
        let labels = json!({"app": "web"});
        let pod = json!({"nodeSelector": {LABEL: self.world.name()},
            "containers": [{"name": "web", "image": "web"}]});
        let deployment = json!({"metadata": {"name": "web"},
            "spec": {"replicas": 2, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": pod}}});
        self.world.create::<Deployment>(deployment).await;
        let pdb = json!({"metadata": {"name": "web-budget"},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": labels}}});
        self.world.create::<PodDisruptionBudget>(pdb).await;
    }

    async fn wait_for_replicas(&mut self, count: i32) {
        let pdbs = self.world.api::<PodDisruptionBudget>();
        wait::eventually("the replicas are Ready", async || {
            self.run_pods().await;
            let status = pdbs.get("web-budget").await.unwrap().status?;
            (json!(status)["currentHealthy"] == count).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn year_of_releases_needs_no_administrator() {
    let mut year = Year::new("1.0.0").await;
    for week in 1..=52 {
        let is_newest_bad = year.publisher.offered.last() != Some(&year.publisher.last_good());
        match YEAR.iter().find(|(number, ..)| *number == week) {
            Some((_, event, job)) => year.play_week(week, Some(*event), *job).await,
            None if is_newest_bad => year.play_week(week, None, Job::Fails).await,
            None => year.play_week(week, None, Job::Succeeds).await,
        }
    }
    for release in &year.publisher.pushed {
        let writes: Vec<&str> = year
            .machines
            .iter()
            .flat_map(|machine| {
                let written = machine.written.iter().filter(|found| *found == release);
                written.map(|_| machine.name.as_str())
            })
            .collect();
        let expected = match release.quality {
            _ if !year.publisher.offered.contains(release) => 0,
            Quality::Broken | Quality::Unbootable => 1,
            Quality::Good => writes.iter().collect::<BTreeSet<_>>().len(),
        };
        assert_eq!(writes.len(), expected, "{release:?}: {writes:?}");
    }
}
