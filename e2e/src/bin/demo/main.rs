//! `cargo xtask demo`: starts a local cluster and runs the README's commands against it. During the
//! upgrade, the new image fails to boot on one node, and a fixed image then reaches all nodes.
//! Ctrl-C stops everything that the demo started.

mod availability;
mod recording;
mod stand_in;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Context as _, bail, ensure};
use e2e::assets::{self, Progress, Tool, Visibility};
use e2e::chart;
use e2e::cluster::Cluster;
use e2e::images::{self, Store, Upgrade};
use e2e::machine::{self, Fixture};
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::{self, Controller};
use tokio::process::Command;
use tokio::task::{block_in_place, spawn_blocking};

use recording::Scene;

const INSTALL: &str = "helm install kairos-operator charts/kairos-operator --create-namespace \
    -f e2e/src/bin/demo/values.yaml -n kairos-operator --wait --hide-notes";
/// The boot state is the last label that a node receives.
const LABELED: &str = "kubectl wait node --all \
    --for jsonpath='{.metadata.labels.kairos\\.io/boot-state}'=active --timeout 3m";
const LABELED_AGAIN: &str = "kubectl wait node --all \
    --for jsonpath='{.metadata.labels.kairos\\.io/release}'=v4.1.3 --timeout 3m";
const NODES: &str = "kubectl get nodes -L kairos.io/release,kairos.io/boot-state";
const BUILD: &str = "kubectl apply -f e2e/src/bin/demo/osartifact.yaml";
const BUILT: &str = "kubectl wait osartifact/demo --for condition=Finished --timeout 5m";
const ARTIFACT: &str = "kubectl get osartifact demo";
const DOWNLOAD: &str = "kubectl kairos download demo demo.iso";
const COMMAND: &str = "kubectl kairos run -- grep VERSION /host/etc/kairos-release";
const KEEP: &str = "- Keep this cluster running, and use it yourself: cargo xtask demo --keep";
const NEXT_STEPS: &str = "\
- Install the operator in your own cluster: docs/install.md
- Read what it promises about your nodes: docs/guarantees.md";
const LEFT_OUT: &str = "\
- Left out here: real nodes, Helm, node labels, the fixed image, a command, and the image build.
  To see them, run cargo xtask demo on Debian or Ubuntu, and let it use sudo.";
const WORKLOADS_RUN: &str =
    "kubectl rollout status statefulset/database deployment/web --timeout 3m";

const PREVIEW: &str = "kubectl kairos upgrade \
    quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1 --preview";
const UPGRADE: &str = "kubectl apply -f deploy/examples/nodeopupgrade.yaml";
const STATUS: &str = "kubectl kairos status kairos";
const REPAIR: &str = "kubectl kairos upgrade registry.example.com/kairos/hadron:v4.1.3";
const WATCH: &str = "kubectl kairos status kairos --watch";
/// What the status shows after the first upgrade: some parts of two of its lines.
const FALLBACK: [[&str; 3]; 2] = [
    [UNLUCKY, "Failed", "v4.1.2 did not boot"],
    ["control-plane", "Completed", "Upgraded v4.1.2"],
];

/// The Kairos image of the upgrade. The registry of the nodes has a stand-in under this name.
const KAIROS: &str = "quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1";
/// The image that boots on all nodes.
const FIXED: &str = "registry.example.com/kairos/hadron:v4.1.3";
/// The stand-in for curl in the Kairos images. It answers like an API server that reports the node
/// as Ready.
const CURL: &str = r#"#!/bin/sh
case "$*" in *" --output "*) exit ;; esac
boot=$(cat "$HOST_DIR/proc/sys/kernel/random/boot_id")
echo "{'kind':'Node','bootID':'$boot','type':'Ready','status':'True'}" | tr "'" '"'
"#;
/// The node on which the new image fails to boot.
const UNLUCKY: &str = "worker-1";
/// The image from which the demo builds, as in osartifact.yaml.
const BOOTABLE: &str = "10.99.0.1:5000/kairos/debian:v1.0.0";
/// The default tool images of the artifact-controller. They are stand-ins too.
const TOOLS: [&str; 2] = [
    "quay.io/kairos/auroraboot:v4.7.0",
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
    let controllers = ["nodeop-controller", "upgrade-controller"];
    operator::install_controllers(&cluster, &controllers).await?;
    cluster
        .apply_yaml(include_str!("without-root.yaml"))
        .await?;
    for name in controllers {
        let mut controller = Controller::new(&cluster, name, None).await?;
        if name == "nodeop-controller" {
            controller = controller.argument("--agent-image=agent");
        }
        controller.start(&cluster)?;
    }
    heading(
        "Preview an upgrade",
        "The preview shows the order of the nodes and what would block them. The API server and \
         the controllers are real; the nodes are only objects.",
    );
    let shell = Shell::new(started_at, &cluster, Vec::new())?;
    // The check of the image needs real nodes.
    shell.run(&format!("{PREVIEW} --no-preflight")).await?;
    heading(
        "Upgrade, with one broken node",
        &format!(
            "A stand-in for the kubelets reports scripted results: the new image does not boot on \
             {UNLUCKY}, and the upgrade stops there."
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
    shell.check_fallback().await?;
    conclude(started_at, &format!("{LEFT_OUT}\n{NEXT_STEPS}"));
    Ok(())
}

/// Leaves a virtual machine running that boots Kairos.
async fn machine() -> anyhow::Result<()> {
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

/// Runs all commands on four real nodes, and saves the upgrade as an image in `recording`.
async fn everything(keep: bool, recording: Option<&Path>) -> anyhow::Result<()> {
    let started_at = start_of_command();
    println!("starting a control plane and four real nodes");
    let node = |name: &str| {
        let node = NodeSpec::new(name).kairos_release(release("v4.0.3"));
        node.can_fall_back()
    };
    let specs = [
        node("control-plane").control_plane(),
        node("worker-1"),
        node("worker-2"),
        node("worker-3"),
    ];
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await?;
    block_in_place(|| store_images(&nodes))?;
    for number in 1..=VOLUMES {
        let volume = VOLUME.replace("NUMBER", &number.to_string());
        cluster.apply_yaml(&volume).await?;
    }

    let kubectl = assets::tool(Tool::Kubectl)?;
    let helm = assets::tool(Tool::Helm)?;
    let shell = Shell::new(
        started_at,
        &cluster,
        vec![directory_of(&kubectl), directory_of(&helm)],
    )?;
    heading(
        "Install the operator and label the nodes",
        "Each controller is a Deployment. The node labeller reads each node's Kairos release. Two \
         workloads run next to them.",
    );
    shell.run(INSTALL).await?;
    shell
        .run("kubectl apply -f e2e/src/bin/demo/workloads")
        .await?;
    shell.run(LABELED).await?;
    shell.run(NODES).await?;
    shell.run(WORKLOADS_RUN).await?;

    let images = nodes.images().clone();
    let last_step = spawn_blocking(move || prepare_last_step(&images));
    show_upgrade(&shell, &cluster, recording).await?;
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
    shell.run(BUILD).await?;
    shell.run(BUILT).await?;
    shell.run(ARTIFACT).await?;
    // The demo may run as root, and must not leave root-owned files in the checkout.
    let shell = Shell {
        directory: cluster.directory().to_owned(),
        ..shell
    };
    shell.run(DOWNLOAD).await?;
    if !keep {
        conclude(
            started_at,
            &format!(
                "{KEEP}
{NEXT_STEPS}"
            ),
        );
        return Ok(());
    }
    let advice = format!(
        "- Use this cluster from another terminal. It runs until you press Ctrl-C:
  \
         export KUBECONFIG={} PATH={}
\
         - Its registry has only the stand-ins, so kubectl kairos images finds no releases there.",
        cluster.kubeconfig().display(),
        shell.path.display()
    );
    conclude(
        started_at,
        &format!(
            "{advice}
{NEXT_STEPS}"
        ),
    );
    Ok(tokio::signal::ctrl_c().await?)
}

/// Shows an upgrade that stops at the node whose new system does not boot, and its repair.
async fn show_upgrade(
    shell: &Shell,
    cluster: &Cluster,
    recording: Option<&Path>,
) -> anyhow::Result<()> {
    heading(
        "Preview an upgrade",
        "The preview checks the image on the nodes and shows their order. It changes nothing.",
    );
    shell.run(PREVIEW).await?;
    let samples =
        availability::sample(cluster, Box::pin(fail_and_repair(shell, recording))).await?;
    println!("\n{}", availability::summary(&samples)?);
    shell.run(LABELED_AGAIN).await?;
    shell.run(NODES).await
}

async fn fail_and_repair(shell: &Shell, recording: Option<&Path>) -> anyhow::Result<()> {
    let [mut failure, mut repair] = [Scene::new(), Scene::new()];
    let show = async |command: &str, scene: &mut Scene| match recording {
        Some(_) => shell.record(command, scene).await,
        None => shell.show(command).await,
    };
    heading(
        "Upgrade, with one broken node",
        &format!(
            "The new image deliberately does not boot on {UNLUCKY}. That node falls back to its \
             previous image, and the upgrade stops there."
        ),
    );
    ensure!(show(UPGRADE, &mut failure).await?, "{UPGRADE} failed");
    let has_succeeded = show(WATCH, &mut failure).await?;
    ensure!(!has_succeeded, "the new system boots on {UNLUCKY} too");
    shell.run(STATUS).await?;
    shell.check_fallback().await?;
    heading(
        "Set a fixed image",
        "The same upgrade gets an image that boots, and completes on all nodes.",
    );
    ensure!(show(REPAIR, &mut repair).await?, "{REPAIR} failed");
    if let Some(path) = recording {
        fs::write(path, recording::svg(&[failure, repair])?)
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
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

/// Introduces a part of the demo.
fn heading(title: &str, introduction: &str) {
    assets::set_progress(Visibility::Hidden);
    println!("\n== {title} ==\n{introduction}");
}

/// Serves the images of the controllers, and the Kairos images.
fn store_images(nodes: &RealNodes) -> anyhow::Result<()> {
    for name in operator::CONTROLLERS {
        store_controller(nodes.images(), name)?;
    }
    for (name, version, upgrade) in [
        (KAIROS, "v4.1.2", Upgrade::FallsBackOn(UNLUCKY)),
        (FIXED, "v4.1.3", Upgrade::Works),
    ] {
        let kairos = images::kairos(nodes.busybox()?, &release(version), upgrade)?
            // An upgrade checks for these commands, which the automatic fallback needs.
            .file("bin/systemctl", 0o755, b"")?
            .file("bin/cksum", 0o755, b"#!/bin/sh\nexec md5sum\n")?
            .file("bin/curl", 0o755, CURL.as_bytes())?;
        nodes.images().put(name, kairos)?;
    }
    let bootable = images::bootable(nodes.busybox()?)?;
    nodes.images().put(BOOTABLE, bootable).map(drop)
}

fn store_controller(images: &Store, name: &str) -> anyhow::Result<()> {
    let image = operator::controller_image(name)?;
    let name = format!("{name}:{}", env!("CARGO_PKG_VERSION"));
    images.put(&name, image).map(drop)
}

/// Prepares what only the OSArtifact build needs, and serves its images.
fn prepare_last_step(images: &Store) -> anyhow::Result<()> {
    let tools = operator::with_current_buildah(operator::build_tools()?)?.finish()?;
    for name in TOOLS {
        images.put_blobs(name, &tools)?;
    }
    Ok(())
}

/// Returns the content of /etc/kairos-release for a Kairos version.
fn release(version: &str) -> String {
    format!(
        "KAIROS_ID=kairos\nKAIROS_FLAVOR=hadron\nKAIROS_FLAVOR_RELEASE=v0.4.0\n\
         KAIROS_VARIANT=standard\nKAIROS_MODEL=generic\nKAIROS_ARCH=amd64\n\
         KAIROS_RELEASE={version}\nKAIROS_VERSION={version}\n"
    )
}

fn directory_of(binary: &Path) -> PathBuf {
    binary.parent().unwrap_or(binary).to_owned()
}

/// Runs commands as users type them.
struct Shell {
    started_at: Instant,
    /// The working directory of the commands.
    directory: PathBuf,
    kubeconfig: PathBuf,
    path: std::ffi::OsString,
}

impl Shell {
    /// Searches these directories, the workspace's binaries and the host's for commands.
    fn new(
        started_at: Instant,
        cluster: &Cluster,
        mut directories: Vec<PathBuf>,
    ) -> anyhow::Result<Self> {
        directories.push(directory_of(&operator::binary("demo")?));
        directories.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
        Ok(Self {
            started_at,
            directory: chart::root(),
            kubeconfig: cluster.kubeconfig(),
            path: env::join_paths(directories).context("a directory in PATH has a colon")?,
        })
    }

    /// Shows a command and its output. Fails if the command fails.
    async fn run(&self, command: &str) -> anyhow::Result<()> {
        let has_succeeded = self.show(command).await?;
        ensure!(has_succeeded, "{command} failed");
        Ok(())
    }

    /// Shows a command and its output, and returns `true` if the command has succeeded.
    async fn show(&self, command: &str) -> anyhow::Result<bool> {
        self.prompt(command);
        let status = self.command(command).status().await;
        Ok(status.context("failed to start sh")?.success())
    }

    /// Like [`show`](Self::show), in a terminal that is recorded.
    async fn record(&self, command: &str, scene: &mut Scene) -> anyhow::Result<bool> {
        self.prompt(command);
        let mut child = self
            .command(&recording::in_terminal(command))
            // At the end of its input, `script` would type Ctrl-D.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("failed to start sh")?;
        let output = child.stdout.take().context("sh has no output")?;
        scene.record(command, output).await?;
        Ok(child.wait().await?.success())
    }

    fn prompt(&self, command: &str) {
        let elapsed = self.started_at.elapsed().as_secs_f64();
        println!("\n{elapsed:>6.1} s  $ {command}");
    }

    /// Fails unless the upgrade has stopped as in the README's recording.
    async fn check_fallback(&self) -> anyhow::Result<()> {
        let output = self.command(STATUS).output().await;
        let output = output.context("failed to start sh")?.stdout;
        ensure!(
            shows_fallback(&String::from_utf8_lossy(&output)),
            "`{STATUS}` printed no lines with {FALLBACK:?}"
        );
        Ok(())
    }

    fn command(&self, line: &str) -> Command {
        // The demo without root does not download kubectl, so call the plugin directly.
        let line = line.replace("kubectl kairos", "kubectl-kairos");
        let mut command = Command::new("sh");
        command
            .args(["-c", &line])
            .current_dir(&self.directory)
            .env("KUBECONFIG", &self.kubeconfig)
            .env("PATH", &self.path)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }
}

/// If this fails, run `cargo xtask demo --record docs/demo.svg`.
#[test]
fn recording_shows_demo_within_25_seconds() {
    let svg = include_str!("../../../../docs/demo.svg");
    let (failure, repair) = svg.split_once(REPAIR).unwrap();
    assert!(failure.contains(UPGRADE) && failure.contains(WATCH));
    assert!(shows_fallback(failure) && !shows_fallback(repair));
    assert!(repair.contains("4 of 4 nodes done"));
    let (_, animation) = svg.split_once("animation:play ").unwrap();
    let (seconds, _) = animation.split_once('s').unwrap();
    assert!(seconds.parse::<f64>().unwrap() <= 25.0);
}
