//! Runs the operator on a test cluster: installs its RBAC manifests from `deploy`, and starts its
//! controllers as local processes, each with its own ServiceAccount.
//!
//! ```text
//! let builder = Cluster::builder().controllers([Spec::nodeop(), Spec::upgrade()]);
//! let (cluster, nodes) = builder.start_with_nodes(&[NodeSpec::new("worker")]).await?;
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, bail};

pub use crate::NAMESPACE;
use crate::assets::{
    self,
    root_file_system::{self, BUILD_TOOLS, WEB_TOOLS},
};
use crate::binaries;
pub use crate::binaries::{binary, stripped};
use crate::cluster::{Builder, Cluster};
use crate::images::{self, Image, ImageConfig};
use crate::nodes::{NodeSpec, RealNodes};
use crate::supervisor::{Process, ProcessHandle};

/// The name under which [`agent_image`] serves the node agent.
pub const AGENT_IMAGE: &str = "kairos-operator/node-agent:test";

/// The namespace of the Pods with which the node labeller reads the release files of nodes.
pub const DETECT_NAMESPACE: &str = "kairos-operator-detect";

/// The names of all controllers.
pub const CONTROLLERS: [&str; 4] = [
    "nodeop-controller",
    "upgrade-controller",
    "node-labeller",
    "artifact-controller",
];

/// The name of the plugin's binary and image.
pub const PLUGIN: &str = "kubectl-kairos";

/// The files that each controller needs in addition to the custom resources and the namespace:
/// those that `kubectl apply -k deploy/default` installs, without the Deployment.
const COMPONENTS: [(&str, &[&str]); 4] = [
    (
        "nodeop-controller",
        &[
            include_str!("../../deploy/nodeop-controller/service-account.yaml"),
            include_str!("../../deploy/nodeop-controller/cluster-role.yaml"),
            include_str!("../../deploy/nodeop-controller/lease-role.yaml"),
            include_str!("../../deploy/nodeop-controller/priority-class.yaml"),
        ],
    ),
    (
        "node-labeller",
        &[
            include_str!("../../deploy/node-labeller/namespace.yaml"),
            include_str!("../../deploy/node-labeller/service-account.yaml"),
            include_str!("../../deploy/node-labeller/cluster-role.yaml"),
            include_str!("../../deploy/node-labeller/pod-role.yaml"),
            include_str!("../../deploy/node-labeller/lease-role.yaml"),
            include_str!("../../deploy/node-labeller/network-policy.yaml"),
        ],
    ),
    (
        "upgrade-controller",
        &[
            include_str!("../../deploy/upgrade-controller/service-account.yaml"),
            include_str!("../../deploy/upgrade-controller/cluster-role.yaml"),
            include_str!("../../deploy/upgrade-controller/lease-role.yaml"),
        ],
    ),
    (
        "artifact-controller",
        &[
            include_str!("../../deploy/artifact-controller/service-account.yaml"),
            include_str!("../../deploy/artifact-controller/cluster-role.yaml"),
            include_str!("../../deploy/artifact-controller/lease-role.yaml"),
        ],
    ),
];

/// The files that every controller needs, and a policy that denies the controllers' Pods and Jobs
/// if they have a ServiceAccount token.
const ALL_CONTROLLERS: [&str; 2] = [
    include_str!("../../deploy/default/namespace.yaml"),
    include_str!("no-token.yaml"),
];

/// A controller and its settings.
#[derive(Clone, Debug, Default)]
pub struct Spec {
    name: &'static str,
    identity: Option<&'static str>,
    arguments: Vec<String>,
    environment: Vec<(&'static str, String)>,
}

impl Spec {
    /// The controller of this name, without arguments.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// The nodeop-controller with [`AGENT_IMAGE`].
    pub fn nodeop() -> Self {
        Self::new("nodeop-controller").arguments([format!("--agent-image={AGENT_IMAGE}")])
    }

    /// Like [`Self::nodeop`], with the `PriorityClass` that the chart gives its Pods.
    pub fn nodeop_with_priority() -> Self {
        Self::nodeop().arguments(["--priority-class-name=kairos-operations"])
    }

    /// The upgrade-controller with [`AGENT_IMAGE`], as in the chart. A rollback uses the agent
    /// image that the last upgrade names.
    pub fn upgrade() -> Self {
        Self::new("upgrade-controller").arguments([format!("--agent-image={AGENT_IMAGE}")])
    }

    /// Adds arguments.
    #[must_use]
    pub fn arguments(mut self, arguments: impl IntoIterator<Item: Into<String>>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets another Lease identity and with it another log file, to run several processes of one
    /// controller.
    #[must_use]
    pub fn identity(mut self, identity: &'static str) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Offsets the controller's clock by the value in `file`, such as `+60s`, which is reread
    /// whenever the controller reads the time. Blocks while it downloads a library the first time.
    pub fn clock_from(mut self, file: &Path) -> anyhow::Result<Self> {
        let settings = [
            ("LD_PRELOAD", assets::faketime()?.display().to_string()),
            // Timers use the monotonic clock, which cannot be set.
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("FAKETIME_TIMESTAMP_FILE", file.display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
        ];
        self.environment.extend(settings);
        Ok(self)
    }

    /// Starts a process on a cluster where the controller is installed. It stops with the cluster.
    /// A process with the same identity takes over its predecessor's Lease immediately.
    pub async fn start(&self, cluster: &Cluster) -> anyhow::Result<ProcessHandle> {
        cluster.spawn(self.process(cluster, &cluster.url()).await?)
    }

    /// Returns the process for [`Cluster::spawn`], which reaches the API server through `url`.
    pub async fn process(&self, cluster: &Cluster, url: &str) -> anyhow::Result<Process> {
        let name = self.name;
        let kubeconfig = cluster
            .service_account_kubeconfig_via(url, NAMESPACE, name)
            .await?;
        let mut argv = vec![
            binary(name)?.display().to_string(),
            format!("--kubeconfig={}", kubeconfig.display()),
            format!("--lease-namespace={NAMESPACE}"),
            format!("--identity={}", self.identity.unwrap_or("test")),
            "--admin-address=127.0.0.1:0".to_owned(),
        ];
        argv.extend(self.arguments.iter().cloned());
        let log = match self.identity {
            Some(identity) => format!("{name}-{identity}.log"),
            None => format!("{name}.log"),
        };
        // Tests read the log, whatever the developer has set.
        let mut process = Process::new(name, argv, cluster.directory().join(log))
            .env("LOG_LEVEL", "info")
            .env("LOG_FORMAT", "text");
        for (name, value) in &self.environment {
            process = process.env(*name, value.clone());
        }
        Ok(process)
    }
}

/// A cluster to start, and the controllers that run on it.
pub struct WithControllers(Builder, Vec<Spec>);

impl Builder {
    /// Adds controllers. This is the last setting before the start.
    pub fn controllers(self, specs: impl Into<Vec<Spec>>) -> WithControllers {
        WithControllers(self, specs.into())
    }
}

impl WithControllers {
    /// See [`Builder::start`]. Also returns the process of each controller.
    pub async fn start(self) -> anyhow::Result<(Arc<Cluster>, Vec<ProcessHandle>)> {
        let cluster = Box::pin(self.0.start()).await?;
        let processes = start(&cluster, self.1).await?;
        Ok((Arc::new(cluster), processes))
    }

    /// See [`Builder::start_with_nodes`]. The nodes can pull [`AGENT_IMAGE`].
    pub async fn start_with_nodes(
        self,
        nodes: &[NodeSpec],
    ) -> anyhow::Result<(Arc<Cluster>, RealNodes)> {
        let (cluster, nodes) = Box::pin(self.0.start_with_nodes(nodes)).await?;
        agent_image(&nodes)?;
        start(&cluster, self.1).await?;
        Ok((cluster, nodes))
    }
}

/// Installs and starts controllers, for a test that first has to prepare the cluster.
pub async fn start(cluster: &Cluster, specs: Vec<Spec>) -> anyhow::Result<Vec<ProcessHandle>> {
    let names: Vec<&str> = specs.iter().map(|spec| spec.name).collect();
    install(cluster, &names).await?;
    let mut processes = Vec::new();
    for spec in specs {
        processes.push(spec.start(cluster).await?);
    }
    Ok(processes)
}

/// Installs the CRDs, and the ServiceAccount and RBAC permissions of each of these controllers.
pub async fn install(cluster: &Cluster, names: &[&str]) -> anyhow::Result<()> {
    cluster.install_crds().await?;
    for text in ALL_CONTROLLERS {
        cluster.apply_yaml(text).await?;
    }
    for name in names {
        let Some((_, files)) = COMPONENTS.iter().find(|(known, _)| known == name) else {
            bail!("there is no controller {name} to install")
        };
        for text in *files {
            cluster.apply_yaml(text).await?;
        }
    }
    Ok(())
}

/// Returns a controller's user name. Without a name, returns the prefix common to all controllers.
pub fn user(controller: &str) -> String {
    format!("system:serviceaccount:{NAMESPACE}:{controller}")
}

/// Serves an image of the node agent to `nodes` and returns its name, for manifests and the
/// controller's flag. The binary is at `/node-agent` in the image.
pub fn agent_image(nodes: &RealNodes) -> anyhow::Result<&'static str> {
    let agent = static_agent()?;
    let image = Image::from_binaries(ImageConfig::default(), &[("node-agent", &agent)])?;
    nodes.images().put(AGENT_IMAGE, image)?;
    Ok(AGENT_IMAGE)
}

/// Returns the image of a controller or of the plugin, with the binaries from this build.
pub fn controller_image(name: &str) -> anyhow::Result<Image> {
    let image = images::binary_with_libraries(&format!("/{name}"), &stripped(name)?)?;
    match name {
        // The agent runs in containers of other images, so it has to be statically linked.
        "nodeop-controller" => image.binary("node-agent", &static_agent()?),
        "artifact-controller" => image.binary("artifact-worker", &stripped("artifact-worker")?),
        "node-labeller" => image.binary("node-labeller-detect", &stripped("node-labeller-detect")?),
        PLUGIN => image.ca_certificates(),
        _ => Ok(image),
    }
}

/// Returns an image with the tools of image builds: Debian's, and the stand-in for AuroraBoot.
/// Blocks for half a minute the first time.
pub fn build_tools() -> anyhow::Result<Image> {
    image_of_tools(BUILD_TOOLS)?.binary("usr/local/bin/auroraboot", &binary("stand-in-auroraboot")?)
}

/// Adds the buildah that users get to an image of Debian with its package `buildah`.
pub fn with_current_buildah(mut image: Image) -> anyhow::Result<Image> {
    for (path, source) in assets::buildah_files()? {
        image = image.binary(&path, &source)?;
    }
    // buildah insists on this helper, although a chroot has no network of its own.
    image.file("usr/libexec/podman/netavark", 0o755, b"")
}

/// Returns an image with nginx, tinyproxy and curl from Debian. Blocks for half a minute the first
/// time.
pub fn web_tools() -> anyhow::Result<Image> {
    image_of_tools(WEB_TOOLS)
}

fn image_of_tools(packages: &[&str]) -> anyhow::Result<Image> {
    let archive = root_file_system::unpacked(&assets::cache_directory()?, packages)?;
    images::debian_from_archive(&archive)
}

/// Returns the path of the static binary of the node agent. Fails if the binary is older than its
/// source, because `cargo build` does not update it.
pub fn static_agent() -> anyhow::Result<PathBuf> {
    let remedy = "run `cargo xtask agent`, or the tests by `cargo xtask test`";
    let path = binaries::directory()?.join("static/node-agent");
    let built =
        modified(&path).with_context(|| format!("{} is missing: {remedy}", path.display()))?;
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates");
    let mut unvisited = vec![
        crates.join("kairos-host/src"),
        crates.join("node-agent/src"),
    ];
    while let Some(source) = unvisited.pop() {
        let failed = || format!("failed to read {}", source.display());
        if source.is_dir() {
            for entry in std::fs::read_dir(&source).with_context(failed)? {
                unvisited.push(entry.with_context(failed)?.path());
            }
            continue;
        }
        // If the clock was set back, a modification time can be in the future. Such a file does not
        // count as changed.
        let changed = modified(&source).with_context(failed)?;
        if changed > built && changed < SystemTime::now() {
            bail!(
                "{} is older than {}: {remedy}",
                path.display(),
                source.display()
            );
        }
    }
    Ok(path)
}

fn modified(path: &Path) -> std::io::Result<SystemTime> {
    std::fs::metadata(path)?.modified()
}
