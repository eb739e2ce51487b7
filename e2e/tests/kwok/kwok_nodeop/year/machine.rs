//! A Kairos machine with its two slots. It answers the Pods on its node as the kubelet and the node
//! agent would, and records what was done to it.

use api_types::agent::{self, StepResult, UpgradeCode, UpgradeOptions};
use api_types::names::{LABEL_BOOT_STATE, LABEL_REBOOT};
use e2e::objects;
use k8s_openapi::api::core::v1::{Container, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::World;
use super::publisher::{Publisher, Quality, REPOSITORY, Release};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    Active,
    Passive,
}

pub(super) struct Machine {
    pub name: String,
    pub is_on: bool,
    /// The release of the current boot.
    pub running: Release,
    /// Every release that was written to the disk.
    pub written: Vec<Release>,
    /// The number of reboots that a Pod has requested.
    pub reboots: usize,
    active: Release,
    passive: Release,
    booted: Slot,
    next_boot: Slot,
    /// The ID of the request for which the active image was installed.
    request: Option<String>,
}

impl Machine {
    pub(super) fn new(name: String, release: Release) -> Self {
        Self {
            name,
            is_on: true,
            running: release,
            written: Vec::new(),
            reboots: 0,
            active: release,
            passive: release,
            booted: Slot::Active,
            next_boot: Slot::Active,
            request: None,
        }
    }

    pub(super) async fn switch_off(&mut self, world: &World) {
        self.is_on = false;
        world.set_not_ready(&self.name).await;
    }

    /// Boots the machine, and reports its system as the kubelet and the node-labeller do.
    pub(super) async fn boot(&mut self, world: &World) {
        if self.active.quality == Quality::Unbootable {
            self.next_boot = Slot::Passive;
        }
        self.booted = self.next_boot;
        let (running, state) = match self.booted {
            Slot::Active => (self.active, "active"),
            Slot::Passive => (self.passive, "passive"),
        };
        self.running = running;
        self.is_on = true;
        world.reboot(&self.name).await;
        let nodes = world.node_api();
        let system = json!({"nodeInfo": {"osImage": format!("Kairos {running}")}});
        objects::patch_status(&nodes, &self.name, system).await;
        let labels = json!({"metadata": {"labels": {LABEL_BOOT_STATE: state}}});
        objects::patch(&nodes, &self.name, labels).await;
    }

    /// Runs a Pod that has not started yet.
    pub(super) async fn run(&mut self, world: &World, publisher: &Publisher, pod: &Pod) {
        let spec = pod.spec.as_ref().unwrap();
        let main = &spec.containers[0];
        let words: Vec<&str> = [&main.command, &main.args]
            .into_iter()
            .flatten()
            .flatten()
            .map(String::as_str)
            .collect();
        let now = Timestamp::now();
        let describe = |container: &Container, state: Value| {
            let image = container.image.as_deref().unwrap();
            let id = match publisher.pull(image) {
                Some(release) => format!("{REPOSITORY}@{}", release.digest()),
                None => "sha256:other".to_owned(),
            };
            json!({"name": container.name, "image": image, "imageID": id, "restartCount": 0,
                "ready": state.get("running").is_some(), "state": state})
        };
        let ended = |code: i32, message: &str| {
            json!({"terminated":
                {"exitCode": code, "message": message, "startedAt": now, "finishedAt": now}})
        };
        let release = publisher.pull(main.image.as_deref().unwrap());
        let outcome = match words[..] {
            [_, "upgrade", step, options] => Some(self.upgrade(step, options, release.unwrap())),
            [_, "rollback", step, scope] => Some(self.roll_back(step, scope)),
            [.., "cancel", _] => Some(Ok(self.cancel())),
            _ => None,
        };
        let (phase, ready, state) = match outcome {
            Some(Ok(result)) => ("Succeeded", "False", ended(0, &result.to_string())),
            Some(Err(result)) => ("Failed", "False", ended(1, &result.to_string())),
            None => ("Running", "True", json!({"running": {"startedAt": now}})),
        };
        let init_containers: Vec<Value> = spec
            .init_containers
            .iter()
            .flatten()
            .map(|container| describe(container, ended(0, "")))
            .collect();
        // The Pod may have been deleted since it was listed, and another may have its name.
        let status = Patch::Merge(json!({"metadata": {"uid": pod.uid()}, "status": {
            "phase": phase, "startTime": now,
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now}],
            "initContainerStatuses": init_containers, "containerStatuses": [describe(main, state)],
        }}));
        let pods = world.api::<Pod>();
        let parameters = PatchParams::default();
        drop(
            pods.patch_status(&pod.name_any(), &parameters, &status)
                .await,
        );
        if pod.labels().contains_key(LABEL_REBOOT)
            && words.contains(&&*world.boot_id(&self.name).await)
        {
            self.reboots += 1;
            self.boot(world).await;
        }
    }

    fn upgrade(
        &mut self,
        step: &str,
        options: &str,
        release: Release,
    ) -> Result<StepResult, StepResult> {
        let options: UpgradeOptions = options["--options=".len()..].parse().unwrap();
        let version = self.running.to_string();
        let report = |code, text| StepResult::new(code, text).with_version(Some(&version));
        let runs_release = self.running == release && self.booted == Slot::Active;
        match step {
            "preflight" if runs_release && self.next_boot == Slot::Active => {
                Ok(report(UpgradeCode::UpToDate, "The node runs this image."))
            }
            "preflight" => Ok(StepResult::default()),
            "apply" => {
                // Kairos keeps the passive image of a node that runs it.
                self.passive = self.running;
                self.active = release;
                self.next_boot = Slot::Active;
                self.request = options.request_id;
                self.written.push(release);
                Ok(agent::watchdog_armed(
                    options.fallback_after_seconds.unwrap(),
                ))
            }
            _ if !runs_release => Err(report(UpgradeCode::FellBack, "The image did not boot.")),
            _ if release.quality == Quality::Broken => {
                Err(report(UpgradeCode::NoNetwork, "The node has no network."))
            }
            _ => Ok(report(UpgradeCode::Upgraded, "")),
        }
    }

    fn cancel(&mut self) -> StepResult {
        if self.active != self.running {
            self.next_boot = Slot::Passive;
        }
        StepResult::plain("The node boots its running system next.")
    }

    fn roll_back(&mut self, step: &str, scope: &str) -> Result<StepResult, StepResult> {
        let is_in_scope = scope.strip_prefix("--installed-for=") == self.request.as_deref();
        let is_back = self.booted == Slot::Passive && self.next_boot == Slot::Passive;
        match step {
            "preflight" if !is_in_scope => Ok(StepResult::new(
                UpgradeCode::NotRolledBack,
                "The node's last upgrade was not this one.",
            )),
            "preflight" if is_back => Ok(StepResult::new(
                UpgradeCode::UpToDate,
                "The node runs its previous image already.",
            )),
            "preflight" => Ok(StepResult::default()),
            "apply" => {
                self.next_boot = Slot::Passive;
                Ok(StepResult::default())
            }
            _ if is_back => Ok(StepResult::plain("The node runs its previous image.")),
            _ => Err(StepResult::plain("The node runs its new image.")),
        }
    }
}
