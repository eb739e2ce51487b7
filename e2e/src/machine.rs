//! A single-node cluster on a virtual machine that boots Kairos, with the operator and images to
//! upgrade to.
//!
//! With a plain kubelet, the control plane and the controllers are processes of the host. With k3s,
//! everything runs on the machine, and the operator is installed as docs/one-node.md describes.
//! With k0s, everything runs there too, and Helm installs the operator.

mod page;
mod versions;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context as _, anyhow, ensure};
use api_types::nodeop::{NodeStatus, NodeStep};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use k8s_openapi::api::core::v1::Node;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tokio::process::Command;
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::assets::{self, Release, Tool};
use crate::cluster::Cluster;
use crate::command::RunAsync as _;
use crate::images::{Image, ImageConfig, Store};
use crate::nodes::{BootMode, Distribution, Machine, RealNodes, System};
use crate::operator::{self, CONTROLLERS, Spec};
use crate::supervisor::ProcessHandle;
use crate::world::has_finished;
use crate::{chart, objects, progress, wait};
use page::Workstation;
pub use versions::{
    BAD_DROP_IN, BAD_SETTING, BREAKS_APPLICATION, DOES_NOT_BOOT, DOES_NOT_JOIN, INSTALLED, LATEST,
    NEXT, NODE, NOT_PERSISTENT, PERSISTENT_FILE, STARTS_NO_POD, image,
};

/// Timeout for one upgrade. Without hardware virtualization, it takes 20 minutes on a busy machine,
/// and longer if the machine falls back.
const TIMEOUT: Duration = Duration::from_mins(70);
/// Timeout for the start of the operator. Without hardware virtualization, it takes some minutes.
const START: Duration = Duration::from_mins(20);
/// Timeout for a request to the API server.
const REQUEST: Duration = Duration::from_mins(1);
/// The namespace of the upgrades.
const NAMESPACE: &str = "default";

/// The machine and what it needs.
pub struct Fixture {
    /// The machine.
    pub machine: Machine,
    /// How the machine runs Kubernetes.
    pub distribution: Distribution,
    /// The controllers that run on the host. Empty with k0s and k3s, where they are Pods.
    pub controllers: Vec<ProcessHandle>,
    /// The time of each step so far.
    pub times: Times,
    workstation: Workstation,
    system: System,
    images: Store,
    // Fields are dropped in order, so this is dropped last. With k0s and k3s, this cluster provides
    // only the registry and the network.
    _cluster: Arc<Cluster>,
}

impl Fixture {
    /// Makes the images, and starts the machine and the operator. The console is logged to
    /// `LOG.log`.
    pub async fn start(log: &str) -> anyhow::Result<Self> {
        Self::start_with(log, BootMode::Grub, store_images).await
    }

    /// Like [`Fixture::start`], with a function that stores the images.
    pub async fn start_with(
        log: &str,
        mode: BootMode,
        store_images: fn(&Store, &System) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let distribution = Distribution::from_environment()?;
        let mut times = Times::default();
        let (cluster, nodes) = Cluster::builder().start_with_nodes(&[]).await?;
        // This fails if the binary is out of date, which must not take a boot to find out.
        operator::agent_image(&nodes)?;
        times.end("start a control plane and a registry");
        let directory = cluster.directory().join("machine");
        let system =
            block_in_place(|| System::make(&directory, INSTALLED, distribution.clone(), mode))?;
        times.end("make a Kairos system");
        block_in_place(|| store_images(nodes.images(), &system))?;
        times.end("make images of newer systems");
        let control_plane = cluster.nodes_control_plane()?;
        let older = block_in_place(|| older_system(&directory, &distribution, mode))?;
        let installed = older.as_ref().unwrap_or(&system);
        let machine = Machine::start(&control_plane, &directory, NODE, installed, log).await?;
        times.end("install it on a disk, and first boot until Ready");
        let home = directory.join("computer");
        let (workstation, controllers) = match &distribution {
            Distribution::Kubelet => {
                let controllers = start_controllers(&cluster, &nodes).await?;
                let kubeconfig = fs::read_to_string(cluster.kubeconfig())?;
                let kubeconfig = kubeconfig.replace(&cluster.url(), cluster.inner_url());
                let workstation = Workstation::with_plugin(&kubeconfig, home, &machine)?;
                (workstation, controllers)
            }
            Distribution::K0s(_) => {
                // The emulated API server may exceed its own limit of 34 seconds for a CRD.
                retry(async || chart::install(machine.kubeconfig(), nodes.images(), &[]).await)
                    .await?;
                let workstation =
                    Workstation::with_plugin(&machine.inner_kubeconfig()?, home, &machine)?;
                (workstation, Vec::new())
            }
            Distribution::K3s(_) => {
                let workstation = Workstation::for_k3s(home, &machine)?;
                workstation
                    .follow(&machine, "Install the operator", "")
                    .await?;
                (workstation, Vec::new())
            }
        };
        let mut fixture = Self {
            machine,
            distribution,
            controllers,
            times,
            workstation,
            system,
            images: nodes.images().clone(),
            _cluster: cluster,
        };
        match fixture.distribution {
            Distribution::Kubelet | Distribution::K0s(_) => fixture.wait_for_labels().await?,
            Distribution::K3s(_) => fixture.wait_for_operator().await?,
        }
        fixture.times.end("install the operator");
        Ok(fixture)
    }

    /// Returns a version of Kairos as the operator reports it for this machine.
    pub fn reported(&self, version: &str) -> String {
        match self.distribution.release() {
            None => version.to_owned(),
            Some(release) => format!("{version}-{}{}", release.name, release.version),
        }
    }

    /// Builds a system extension with these scripts, and returns a URL from which the machine can
    /// download it.
    pub fn publish_extension(
        &self,
        name: &str,
        scripts: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let image = block_in_place(|| self.system.extension(name, scripts))?;
        let digest = self.images.put_file(&image)?;
        let registry = versions::REGISTRY;
        Ok(format!("http://{registry}/v2/extensions/blobs/{digest}"))
    }

    /// Waits until the node labeller has recognized the machine.
    async fn wait_for_labels(&self) -> anyhow::Result<()> {
        let nodes: Api<Node> = Api::all(self.machine.client().clone());
        let is_labeled = wait::within(START, async || {
            let node = timeout(REQUEST, nodes.get(NODE)).await;
            matches!(node, Ok(Ok(node)) if node.labels().contains_key("kairos.io/managed"))
        })
        .await;
        ensure!(is_labeled, "{NODE} was not labeled within {START:?}");
        Ok(())
    }

    /// Runs the commands that docs/one-node.md has in a section, for this image, and returns their
    /// output.
    pub async fn follow(&self, section: &str, image: &str) -> anyhow::Result<String> {
        self.workstation.follow(&self.machine, section, image).await
    }

    /// Waits until all controllers are available on k3s, and the node has its labels.
    async fn wait_for_operator(&self) -> anyhow::Result<()> {
        let mut response = String::new();
        let runs = wait::within(START, async || {
            let script = "k3s kubectl wait --namespace kairos-operator deployment --all \
                --for condition=Available --timeout 1m 2>&1
                k3s kubectl get nodes --selector kairos.io/managed=true --output name || true";
            response = self.machine.run(script).await.unwrap_or_default();
            let available = response.matches("condition met").count();
            available == CONTROLLERS.len() && response.contains("node/")
        })
        .await;
        ensure!(
            runs,
            "the operator has not started within {START:?}: {response}"
        );
        Ok(())
    }

    /// Returns a line for each controller's container: its restart count, its Pod, and its last
    /// termination state. Only for k0s and k3s.
    pub async fn restarts(&self) -> anyhow::Result<String> {
        let container = ".status.containerStatuses[0]";
        self.kubectl(&format!(
            "get pods --namespace kairos-operator --no-headers \
             --output custom-columns=RESTARTS:{container}.restartCount,NAME:.metadata.name,\
             END:{container}.lastState.terminated"
        ))
        .await
    }

    /// Runs kubectl with these arguments, which spaces separate, and returns its output. Retries,
    /// because the API server is slow after its start.
    pub async fn kubectl(&self, arguments: &str) -> anyhow::Result<String> {
        retry(async || {
            let running = Command::new(assets::tool(Tool::Kubectl)?)
                .args(arguments.split(' '))
                .env("KUBECONFIG", self.machine.kubeconfig())
                .kill_on_drop(true)
                .read();
            let failed = || format!("kubectl {arguments} failed");
            timeout(REQUEST, running)
                .await
                .with_context(failed)?
                .with_context(failed)
        })
        .await
    }

    /// Returns the status of an upgrade, or `None` if the API server does not respond, because it
    /// runs on the rebooting machine.
    pub async fn status(&self, name: &str) -> Option<NodeOpUpgradeStatus> {
        let api = self.upgrades();
        let response = timeout(REQUEST, api.get(name)).await;
        response.ok()?.ok()?.status
    }

    fn upgrades(&self) -> Api<NodeOpUpgrade> {
        Api::namespaced(self.machine.client().clone(), NAMESPACE)
    }

    /// Starts an upgrade, and does not wait for it.
    pub async fn create(&self, upgrade: &Upgrade) -> anyhow::Result<()> {
        let version = upgrade.version;
        let name = upgrade.name();
        if upgrade.by_page {
            self.follow("Upgrade", &image(version)).await?;
        } else {
            let mut spec = json!({"image": image(version)});
            if let Some(seconds) = upgrade.fallback_after {
                spec["fallbackAfterSeconds"] = seconds.into();
            }
            spec["upgradeRecovery"] = upgrade.with_recovery.into();
            spec["rollbackOnFailure"] = (upgrade.on_failure == OnFailure::RollBack).into();
            if upgrade.on_failure == OnFailure::RollBack {
                spec["workloadTimeoutSeconds"] = 180.into();
            }
            let object = json!({"metadata": {"name": name}, "spec": spec});
            objects::create(&self.upgrades(), object).await;
        }
        Ok(())
    }

    /// Upgrades the machine, and returns its entry in the final status. Each step is timed.
    pub async fn upgrade(&mut self, upgrade: &Upgrade) -> anyhow::Result<NodeStatus> {
        let version = upgrade.version;
        let name = upgrade.name();
        self.create(upgrade).await?;
        let mut status = NodeOpUpgradeStatus::default();
        let mut step = None;
        let mut unplugged = Ok(());
        let mut edit = upgrade.edited_to;
        let finished = wait::within(TIMEOUT, async || {
            let Some(found) = self.status(&name).await else {
                return false;
            };
            status = found;
            let now = status.node_statuses.get(NODE).and_then(|node| node.step);
            if now != step {
                let previous = step.map_or("Waiting".to_owned(), |step| format!("{step:?}"));
                self.times.end(format!("upgrade to {version}: {previous}"));
                step = now;
                if upgrade.loses_network && now == Some(NodeStep::Rebooting) {
                    unplugged = self.machine.unplug().await;
                }
            }
            if let Some(version) = edit
                && now == Some(NodeStep::Running)
                && self.edit(upgrade, version).await
            {
                edit = None;
            }
            has_finished(&status)
        })
        .await;
        unplugged?;
        ensure!(
            finished,
            "{name} has not finished within {TIMEOUT:?}: {status:#?}"
        );
        if status.recovery.is_some() {
            self.times
                .end(format!("upgrade to {version}: recovery system"));
        }
        progress(format!("{:?}: {:?}", status.phase, status.message));
        let entry = status.node_statuses.remove(NODE).unwrap_or_default();
        progress(format!("{:?}: {:?}", entry.phase, entry.message));
        Ok(entry)
    }

    /// Sets an upgrade's image to this version, and returns `true` if the API server responded.
    async fn edit(&self, upgrade: &Upgrade, version: &str) -> bool {
        let spec = json!({"image": image(version), "upgradeRecovery": upgrade.with_recovery});
        let patch = Patch::Merge(json!({"spec": spec}));
        let api = self.upgrades();
        let params = PatchParams::default();
        let edited = timeout(REQUEST, api.patch(&upgrade.name(), &params, &patch)).await;
        matches!(edited, Ok(Ok(_)))
    }

    /// Waits until the node labeller has inspected the current boot, and returns the digest that it
    /// has published.
    pub async fn published_digest(&self) -> anyhow::Result<Option<String>> {
        let nodes: Api<Node> = Api::all(self.machine.client().clone());
        let boot = self.machine.boot_id().await?;
        let mut digest = None;
        let is_current = wait::within(START, async || {
            let Ok(Ok(node)) = timeout(REQUEST, nodes.get(NODE)).await else {
                return false;
            };
            digest = node.annotations().get("kairos.io/image-digest").cloned();
            let record = node.annotations().get("operator.kairos.io/detected");
            record.is_some_and(|record| record.contains(boot.trim()) && record.contains("Kairos"))
        })
        .await;
        ensure!(is_current, "{NODE} was not inspected within {START:?}");
        Ok(digest)
    }

    /// Returns the version of the running system, and the label of its image.
    pub async fn booted(&self) -> anyhow::Result<String> {
        let script =
            ". /etc/kairos-release; echo $KAIROS_VERSION $(grep -o 'COS_[AP][A-Z]*' /proc/cmdline)";
        let booted = self.machine.run(script).await?;
        progress(format!("the machine runs {booted}"));
        Ok(booted.trim().to_owned())
    }
}

/// An upgrade of the machine.
#[derive(Default)]
pub struct Upgrade {
    /// The version to upgrade to.
    pub version: &'static str,
    /// The upgrade is started with the command from docs/one-node.md.
    pub by_page: bool,
    /// The field `fallbackAfterSeconds`.
    pub fallback_after: Option<i32>,
    /// The version in the image that the upgrade gets while its command runs.
    pub edited_to: Option<&'static str>,
    /// The field `upgradeRecovery`. With `by_page`, the edit sets it.
    pub with_recovery: bool,
    /// The machine has no network card from the reboot on.
    pub loses_network: bool,
    /// The field `rollbackOnFailure`.
    pub on_failure: OnFailure,
}

/// What the operator does with the machine if the upgrade fails there.
#[derive(Default, PartialEq, Eq)]
pub enum OnFailure {
    /// Nothing.
    #[default]
    Stop,
    /// It rolls the machine back, and waits only three minutes for workloads.
    RollBack,
}

impl Upgrade {
    /// Returns the name of the object.
    pub fn name(&self) -> String {
        if self.by_page {
            "kairos".to_owned()
        } else {
            format!("to-{}", self.version)
        }
    }
}

/// Makes the system of an older Kairos, if the developer has supplied one. With Trusted Boot, the
/// machine starts with the Kairos of its images, whose directory has the keys.
fn older_system(
    directory: &Path,
    distribution: &Distribution,
    mode: BootMode,
) -> anyhow::Result<Option<System>> {
    if mode == BootMode::TrustedBoot {
        return Ok(None);
    }
    let directory = directory.join("older");
    assets::installed_kairos_init()?
        .map(|init| System::make_with(init, &directory, INSTALLED, distribution.clone(), mode))
        .transpose()
}

/// Repeats an action until it succeeds, for at most [`START`]. Returns its last result.
async fn retry<T>(action: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut result = Err(anyhow!("the action has not run"));
    wait::within(START, async || {
        result = action().await;
        if let Err(error) = &result {
            progress(format!("retrying after an error: {error:#}"));
        }
        result.is_ok()
    })
    .await;
    result
}

/// Starts the controllers that upgrades need as processes of the host.
async fn start_controllers(
    cluster: &Cluster,
    nodes: &RealNodes,
) -> anyhow::Result<Vec<ProcessHandle>> {
    // Like a k3s server, the machine acts as the control-plane node of a single-node cluster.
    let role = json!({"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}});
    let api: Api<Node> = Api::all(cluster.client()?);
    let params = PatchParams::default();
    let patch = Patch::Merge(role);
    timeout(REQUEST, api.patch(NODE, &params, &patch)).await??;

    let detect = "kairos-operator/node-labeller:test";
    let labeller = operator::controller_image("node-labeller")?;
    nodes.images().put(detect, labeller)?;
    let labeller = Spec::new("node-labeller").arguments([format!("--detect-image={detect}")]);
    let specs = vec![Spec::nodeop_with_priority(), Spec::upgrade(), labeller];
    operator::start(cluster, specs).await
}

/// Stores an image for each version. They differ in one layer, so a node pulls most of the content
/// only once, or never if it imported the installed version's image from a file.
fn store_images(store: &Store, system: &System) -> anyhow::Result<()> {
    let installed = system.image()?.finish()?;
    store.put_blobs(&image(INSTALLED), &installed)?;
    let release = system.file("etc/kairos-release")?;
    let put = |version: &str, change: &dyn Fn(Image) -> anyhow::Result<Image>| {
        let release = release.replace(INSTALLED, version);
        let layer = Image::new(ImageConfig::default());
        let layer = layer.file("etc/kairos-release", 0o644, release.as_bytes())?;
        store.put_on(&image(version), &installed, change(layer)?)
    };
    if let Some(kubernetes) = system.distribution().release() {
        store.put_blobs(&published_name(&release, kubernetes)?, &installed)?;
    }
    put(NEXT, &Ok)?;
    put(LATEST, &Ok)?;
    put(DOES_NOT_BOOT, &|layer| {
        layer.file("boot/initrd", 0o644, b"no initrd")
    })?;
    // k0s and k3s bring their own runc, but each runc needs an IPC namespace for a Pod.
    put(STARTS_NO_POD, &|layer| {
        let setting = b"user.max_ipc_namespaces = 0\n";
        layer.file("usr/lib/sysctl.d/99-no-pod.conf", 0o644, setting)
    })?;
    put(BREAKS_APPLICATION, &|layer| {
        let (path, setting) = BAD_SETTING;
        layer.file(path, 0o644, setting.as_bytes())?.file(
            PERSISTENT_FILE,
            0o644,
            b"blacklist floppy\n",
        )
    })?;
    put(BAD_DROP_IN, &|layer| {
        let directory = "etc/systemd/system/kubelet.service.d";
        let drop_in = b"[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --no-such-flag\n";
        layer.directory(directory, 0o755)?.file(
            &format!("{directory}/10-flags.conf"),
            0o644,
            drop_in,
        )
    })?;
    let node_binary = match system.distribution().release() {
        None => "usr/bin/kubelet".to_owned(),
        Some(Release { name, .. }) => format!("usr/bin/{name}"),
    };
    let exit_at_once = |layer: Image| {
        layer.file(
            &node_binary,
            0o755,
            b"#!/bin/sh\necho unknown flag\nexit 1\n",
        )
    };
    put(DOES_NOT_JOIN, &exit_at_once)?;
    let path = "system/oem/00_rootfs.yaml";
    let layout = system
        .file(path)?
        .replace("LABEL=COS_PERSISTENT:/usr/local", "")
        .replace("RW_PATHS: \"", "RW_PATHS: \"/usr/local ");
    put(NOT_PERSISTENT, &|layer| {
        exit_at_once(layer)?.file(path, 0o644, layout.as_bytes())
    })?;
    Ok(())
}

/// Returns the name under which Kairos would publish the system with this release file.
fn published_name(release: &str, kubernetes: &Release) -> anyhow::Result<String> {
    let debian = release
        .lines()
        .find_map(|line| line.strip_prefix("KAIROS_FLAVOR_RELEASE="))
        .context("the release file has no KAIROS_FLAVOR_RELEASE")?;
    Ok(format!(
        "{}/published/debian:{}-standard-amd64-generic-{INSTALLED}-{}-{}",
        versions::REGISTRY,
        debian.trim_matches('"'),
        kubernetes.name,
        kubernetes.version.replace('+', "-")
    ))
}

/// The time of each step, for a table.
pub struct Times {
    last: Instant,
    steps: Vec<(String, Duration)>,
}

impl Default for Times {
    fn default() -> Self {
        Self {
            last: Instant::now(),
            steps: Vec::new(),
        }
    }
}

impl Times {
    /// Records a step, which started when the previous one finished.
    pub fn end(&mut self, step: impl Into<String>) {
        let step = step.into();
        let elapsed = self.last.elapsed();
        progress(format!("{step}: {} s", elapsed.as_secs()));
        self.last = Instant::now();
        self.steps.push((step, elapsed));
    }
}

impl fmt::Display for Times {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Duration = self.steps.iter().map(|(_, elapsed)| *elapsed).sum();
        let all = ("all".to_owned(), all);
        writeln!(formatter, "{:<50} seconds", "step")?;
        self.steps
            .iter()
            .chain([&all])
            .try_for_each(|(step, elapsed)| {
                writeln!(formatter, "{step:<50} {:>7}", elapsed.as_secs())
            })
    }
}
