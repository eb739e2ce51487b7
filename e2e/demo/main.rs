//! `cargo xtask demo`: starts a local cluster, installs the operator, and tells [one story](story)
//! about a bad release. Then it runs a command, and builds an ISO. Ctrl-C stops everything that the
//! demo started.

mod availability;
mod recording;
mod shell;
mod stand_in;
mod story;

use std::env;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use e2e::assets::{self, Progress, Tool, Visibility};
use e2e::cluster::Cluster;
use e2e::images::{self, Store, Upgrade};
use e2e::machine::{self, Fixture};
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::{self, Spec};
use tokio::task::{block_in_place, spawn_blocking};

use shell::{Shell, directory_of, heading};
use story::{release, upgrade_command};

const INSTALL: &str = "helm install kairos-operator charts/kairos-operator --create-namespace \
    -f e2e/demo/values.yaml -n kairos-operator --wait > /dev/null";
const ENABLE_BUILDS: &str = "helm upgrade kairos-operator charts/kairos-operator \
    -n kairos-operator --reuse-values --set artifact.enabled=true > /dev/null";
const WORKLOADS: &str = "kubectl apply -f e2e/demo/workloads";
/// The boot state is the last label that a node receives.
const LABELED: &str = "kubectl wait node --all \
    --for jsonpath='{.metadata.labels.kairos\\.io/boot-state}'=active --timeout 3m";
const LABELED_AGAIN: &str = "kubectl wait node --all \
    --for jsonpath='{.metadata.labels.kairos\\.io/release}'=v4.1.3 --timeout 3m";
const NODES: &str = "kubectl get nodes -L kairos.io/release,kairos.io/boot-state";
const BUILD: &str = "kubectl apply -f e2e/demo/osartifact.yaml";
const BUILT: &str = "kubectl wait osartifact/demo --for condition=Finished --timeout 5m";
const ARTIFACT: &str = "kubectl get osartifact demo";
const DOWNLOAD: &str = "kubectl kairos download demo demo.iso";
const COMMAND: &str = "kubectl kairos run -- grep VERSION /host/etc/kairos-release";
const BAD_CONFIGURATION: &str = "e2e/demo/bad-configuration.yaml";
const KEEP: &str = "- Keep this cluster running, and use it yourself: cargo xtask demo --keep";
const NEXT_STEPS: &str = "\
- Install the operator in your own cluster: docs/install.md
- Read what it promises about your nodes: docs/guarantees.md";
const LEFT_OUT: &str = "\
- Left out here: real nodes, Helm, node labels, a command, and the image build.
  To see them, run cargo xtask demo on Debian or Ubuntu, and let it use sudo.";
const WORKLOADS_RUN: &str =
    "kubectl rollout status statefulset/database deployment/web --timeout 3m";

const PREVIEW: &str = "kubectl kairos upgrade \
    quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1 --preview";
const STATUS: &str = "kubectl kairos status kairos";
/// What the status shows after the upgrade without root: some parts of three of its lines.
const FALLBACK: [[&str; 3]; 3] = [
    ["nodes done", "1 failed", "1 rolled back"],
    [UNLUCKY, "Failed", "v4.1.2 did not boot"],
    ["control-plane", "Completed", "Upgraded v4.1.2"],
];

/// The Kairos image of the upgrade without root.
const KAIROS: &str = "quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1";
/// The node on which that image fails to boot.
const UNLUCKY: &str = "worker-1";
/// Further releases, to try with `--keep`. workloads/web.yaml crashes on the first one.
const BREAKS_WEB: &str = "v4.1.4";
const DOES_NOT_BOOT: &str = "v4.1.5";
const WORKS: &str = "v4.1.6";
/// The image from which the demo builds, as in osartifact.yaml.
const BOOTABLE: &str = "10.99.0.1:5000/kairos/debian:v1.0.0";
/// Where automatic updates look for releases, as in values.yaml.
const MIRROR: &str = "10.99.0.1:5000/kairos";
/// The default tool images of the artifact-controller. They are stand-ins too.
const TOOLS: [&str; 2] = [
    "quay.io/kairos/auroraboot:v4.9.3",
    "quay.io/containers/buildah:v1.43.1",
];
/// A volume for the output of one build, backed by a directory on the build node.
const VOLUME: &str = "
apiVersion: v1
kind: PersistentVolume
metadata: {name: demo-NUMBER}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 100Gi}
  storageClassName: ''
  hostPath: {path: /var/lib/demo-NUMBER, type: DirectoryOrCreate}
";
/// Number of volumes. With `--keep`, each further build needs one.
const VOLUMES: u32 = 10;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match env::args().nth(1).as_deref() {
        Some("without-root") => Box::pin(without_root()).await,
        Some("machine") => Box::pin(machine()).await,
        Some(flag) if flag.starts_with('-') => bail!("start the demo with `cargo xtask demo`"),
        keep => {
            let recording = env::args_os().nth(2).map(PathBuf::from);
            Box::pin(everything(keep == Some("keep"), recording.as_deref())).await
        }
    }
}

/// Shows the preview and the upgrade on Node objects with a stand-in for their kubelets. This needs
/// only an API server, and no root.
async fn without_root() -> anyhow::Result<()> {
    let started_at = start_of_command();
    let cluster = Cluster::builder().start().await?;
    cluster
        .apply_yaml(include_str!("without-root.yaml"))
        .await?;
    let nodeop = Spec::new("nodeop-controller").arguments(["--agent-image=agent"]);
    let upgrade = Spec::new("upgrade-controller").arguments(["--agent-image=agent"]);
    operator::start(&cluster, vec![nodeop, upgrade]).await?;
    heading(
        "Preview an upgrade",
        "The preview shows the order of the nodes and what would block them. The API server and \
         the controllers are real; the nodes are only objects.",
    );
    let shell = Shell::new(started_at, &cluster, Vec::new())?;
    // The check of the image needs real nodes.
    let has_passed = shell.show(&format!("{PREVIEW} --no-preflight")).await?;
    ensure!(!has_passed, "the preview has missed the database's PDB");
    heading(
        "Upgrade, with one broken node",
        &format!(
            "A stand-in for the kubelets reports scripted results: the new image does not boot on \
             {UNLUCKY}. The upgrade stops there, and makes that node's fallback permanent."
        ),
    );
    let script = stand_in::Script {
        old_version: "v4.0.3",
        new_version: "v4.1.2",
        broken_node: UNLUCKY,
    };
    let client = cluster.client()?;
    let upgrade = format!("kubectl kairos upgrade {KAIROS}");
    let has_succeeded = tokio::select! {
        has_succeeded = shell.show(&upgrade) => has_succeeded?,
        Err(error) = stand_in::run(&client, &script) => return Err(error),
    };
    ensure!(!has_succeeded, "the new system boots on {UNLUCKY} too");
    shell.run(STATUS).await?;
    let status = shell.output(STATUS).await?.stdout;
    ensure!(
        shows_fallback(&String::from_utf8_lossy(&status)),
        "`{STATUS}` printed no lines with {FALLBACK:?}"
    );
    conclude(started_at, &format!("{LEFT_OUT}\n{NEXT_STEPS}"));
    Ok(())
}

/// Leaves a virtual machine running that boots Kairos.
async fn machine() -> anyhow::Result<()> {
    block_in_place(wait_for_compiler)?;
    let fixture = Fixture::start("demo").await?;
    println!(
        "{}\nThe machine runs until you press Ctrl-C. To use it from another terminal:\n  \
         export KUBECONFIG={}\n  {}\n\
         Its console is in {}\nTo upgrade it: kubectl kairos upgrade {}",
        fixture.times,
        fixture.machine.kubeconfig().display(),
        fixture.machine.ssh().join(" "),
        fixture.machine.console().display(),
        machine::image(machine::NEXT),
    );
    tokio::signal::ctrl_c().await?;
    Ok(())
}

/// Runs all commands on three real nodes, and saves the upgrades as an image in `recording`.
async fn everything(keep: bool, recording: Option<&Path>) -> anyhow::Result<()> {
    let started_at = start_of_command();
    println!("starting a control plane and three real nodes");
    let [server, first, second] = story::NODES.map(|name| {
        NodeSpec::new(name)
            .kairos_release(release(story::OLD))
            .runs_cloud_configs()
    });
    let specs = [server.control_plane(), first, second];
    let (cluster, nodes) = Cluster::builder()
        // Otherwise a build waits up to 15 seconds for its volume.
        .controller_manager_argument("--pvclaimbinder-sync-period=1s")
        .start_with_nodes(&specs)
        .await?;
    block_in_place(|| store_images(&nodes))?;
    for number in 1..=VOLUMES {
        let volume = VOLUME.replace("NUMBER", &number.to_string());
        cluster.apply_yaml(&volume).await?;
    }

    let kubectl = assets::tool(Tool::Kubectl)?;
    let helm = assets::tool(Tool::Helm)?;
    let mut shell = Shell::new(
        started_at,
        &cluster,
        vec![directory_of(&kubectl), directory_of(&helm)],
    )?;
    heading(
        "Install the operator and label the nodes",
        "Each controller is a Deployment. The node labeller reads each node's Kairos release.\n\
         The application web has a replica on each worker, and a database runs on worker-2.",
    );
    shell.run_quietly(WORKLOADS).await?;
    shell.run(INSTALL).await?;
    shell.run_quietly(LABELED).await?;
    shell.run(NODES).await?;
    shell.run_quietly(WORKLOADS_RUN).await?;

    let images = nodes.images().clone();
    let last_step = spawn_blocking(move || prepare_last_step(&images));
    let summary = story::tell(&shell, &cluster, &nodes, recording).await?;
    shell.run_quietly(LABELED_AGAIN).await?;
    shell.run(NODES).await?;
    heading(
        "Run a command on all nodes",
        "A NodeOp runs it with the node's root file system at /host.",
    );
    shell.run(COMMAND).await?;
    between_steps("making the images for the last step", last_step).await??;
    heading(
        "Build an ISO and download it",
        "An OSArtifact builds it in a Pod, here with a stand-in for AuroraBoot.",
    );
    shell.run(ENABLE_BUILDS).await?;
    shell.run(BUILD).await?;
    shell.run(BUILT).await?;
    shell.run(ARTIFACT).await?;
    // The demo may run as root, and must not leave root-owned files in the checkout.
    cluster.directory().clone_into(&mut shell.directory);
    shell.run(DOWNLOAD).await?;

    heading("Summary", &summary);
    if !keep {
        conclude(started_at, &format!("{KEEP}\n{NEXT_STEPS}"));
        return Ok(());
    }
    // For automatic updates.
    block_in_place(|| store_controller(nodes.images(), operator::PLUGIN))?;
    conclude(started_at, &commands_to_try(&cluster, &shell));
    Ok(tokio::signal::ctrl_c().await?)
}

fn commands_to_try(cluster: &Cluster, shell: &Shell) -> String {
    format!(
        "\
This cluster runs until you press Ctrl-C. To use it from another terminal:
  export KUBECONFIG='{}' PATH='{}':\"$PATH\"
1. Roll a node back yourself:
  kubectl kairos rollback worker-2
2. Install another release that breaks web, and watch the operator roll it back:
  {}
3. Install a release that does not boot, and watch the node fall back by itself:
  {}
4. Roll out a k3s setting with which no kubelet starts, and watch the first worker undo it:
  kubectl kairos configure tuning -f '{}'
  The watchdog is real, with its timeout shortened from ten minutes. Scripts stand in for Kairos,
  which writes the files of a cloud config, and for k3s, which passes kubelet-arg+ to the kubelet.
  Within five minutes of an upgrade, the node first waits for the watchdog of that upgrade.

The release {WORKS} works, and the Helm value autoUpdate.enabled=true finds it.
Build OSArtifacts from {BOOTABLE}. The cluster reaches no other registry,
and only the cluster reaches this one, so kubectl kairos images finds no releases.",
        cluster.kubeconfig().display(),
        shell.tools.display(),
        upgrade_command(BREAKS_WEB),
        upgrade_command(DOES_NOT_BOOT),
        e2e::chart::root().join(BAD_CONFIGURATION).display(),
    )
}

/// Returns `true` if a text has the lines of [`FALLBACK`].
fn shows_fallback(text: &str) -> bool {
    FALLBACK.iter().all(|parts| {
        text.lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    })
}

/// Returns when the user started `cargo xtask demo`, which has compiled this binary since.
fn start_of_command() -> Instant {
    let now = Instant::now();
    env::var("KAIROS_E2E_ELAPSED_SECONDS")
        .ok()
        .and_then(|seconds| now.checked_sub(Duration::from_secs(seconds.parse().ok()?)))
        .unwrap_or(now)
}

/// Shows the progress of a wait between two steps. During a step, nothing else is printed.
async fn between_steps<T>(what: &str, wait: impl Future<Output = T>) -> T {
    let _shown = Progress::show(what);
    assets::set_progress(Visibility::Shown);
    let result = wait.await;
    assets::set_progress(Visibility::Hidden);
    result
}

/// Prints the total time, and what to do next.
fn conclude(started_at: Instant, next_steps: &str) {
    let seconds = started_at.elapsed().as_secs();
    let time = format!("{} min {} s", seconds / 60, seconds % 60);
    heading(
        &format!("Done in {time}, including the compilation. Try next"),
        next_steps,
    );
}

/// Serves the images of the controllers that upgrades need, and the Kairos images.
fn store_images(nodes: &RealNodes) -> anyhow::Result<()> {
    for name in ["nodeop-controller", "upgrade-controller", "node-labeller"] {
        store_controller(nodes.images(), name)?;
    }
    for (version, upgrade) in [
        (story::OLD, Upgrade::Works),
        (story::BAD, Upgrade::Works),
        (story::FIXED, Upgrade::Works),
        (BREAKS_WEB, Upgrade::Works),
        (DOES_NOT_BOOT, Upgrade::FallsBack),
        (WORKS, Upgrade::Works),
    ] {
        let kairos = images::kairos(nodes.busybox()?, &release(version), upgrade)?;
        let kairos = images::with_watchdog_commands(kairos)?.finish()?;
        for name in [story::image(version), format!("{MIRROR}/hadron:{version}")] {
            nodes.images().put_blobs(&name, &kairos)?;
        }
    }
    let bootable = images::bootable(nodes.busybox()?)?;
    nodes.images().put(BOOTABLE, bootable).map(drop)
}

fn store_controller(images: &Store, name: &str) -> anyhow::Result<()> {
    let image = operator::controller_image(name)?;
    let name = format!("{name}:{}", env!("CARGO_PKG_VERSION"));
    images.put(&name, image).map(drop)
}

/// Waits until xtask has compiled the binaries that only image builds need.
fn wait_for_compiler() -> anyhow::Result<()> {
    let lock = operator::binary("demo")?.with_extension("lock");
    Ok(File::open(lock)?.lock_shared()?)
}

/// Prepares what only the OSArtifact build needs, and serves its images.
fn prepare_last_step(images: &Store) -> anyhow::Result<()> {
    let tools = operator::with_current_buildah(operator::build_tools()?)?.finish()?;
    for name in TOOLS {
        images.put_blobs(name, &tools)?;
    }
    wait_for_compiler()?;
    store_controller(images, "artifact-controller")
}
