//! Starts the nodes of a cluster, and the registry from which they pull images.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use api_types::names::DEFAULT_NODEOP_IMAGE;
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Node as KubernetesNode;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::time::timeout;

use super::authority::Authority;
use super::config::NodeConfig;
use super::disk;
use super::network::{self, GATEWAY, MAX_NODES, REGISTRY_PORT};
use super::node::{DIRECTORY_VARIABLE, Node, write_marker};
use super::spec::NodeSpec;
use crate::assets::{self, Tool, control_groups, root_file_system, supported};
use crate::binaries::server_binary;
use crate::images::{self, BUSYBOX, Image, Init, PAUSE, Store};
use crate::supervisor::{Process, ProcessHandle, Supervisor};

/// Timeout for a request to the API server.
const REQUEST: Duration = Duration::from_mins(1);

/// The scripts of a node. The first two run outside the node.
const FIRMWARE: &str = include_str!("../../assets/node/firmware.sh");
const BOOT: &str = include_str!("../../assets/node/boot.sh");
const INIT: &str = include_str!("../../assets/node/init.sh");
const NETWORK: &str = include_str!("../../assets/node/network.sh");

/// The scripts of a Kairos node: the first makes its disk, the second boots it, and the third runs
/// in the node.
const DISK: &str = include_str!("../../assets/node/disk.sh");
const KAIROS: &str = include_str!("../../assets/node/kairos.sh");
const COMMAND_LINE: &str = include_str!("../../assets/node/cmdline.sh");

/// The control plane that nodes join.
pub struct ControlPlane<'a> {
    /// The `Supervisor` that owns the run's processes.
    pub supervisor: &'a Supervisor,
    /// An admin client.
    pub client: Client,
    /// Name of the network namespace in which the control plane listens on [`GATEWAY`], the address
    /// of a bridge.
    pub network_namespace: &'a str,
    /// URL of the API server on [`GATEWAY`].
    pub api_server: &'a str,
    /// Address of the cluster's DNS server.
    pub cluster_dns: &'a str,
    /// The CA that the API server trusts for client certificates and kubelet serving certificates.
    pub authority: &'a Authority,
    /// The requested Kubernetes version, which the nodes also run.
    pub kubernetes: Option<&'a str>,
}

/// The real nodes of a cluster. They stop when the `Supervisor` is dropped.
pub struct RealNodes {
    nodes: Vec<Node>,
    images: Store,
    root: PathBuf,
}

impl RealNodes {
    /// Boots a node for each spec and waits until all are Ready and have their labels. The registry
    /// has the image `busybox` from the start.
    pub async fn start(
        control_plane: &ControlPlane<'_>,
        specs: &[NodeSpec],
    ) -> anyhow::Result<Self> {
        supported()?;
        ensure!(
            specs.len() <= MAX_NODES,
            "{} nodes requested: at most {MAX_NODES} are possible",
            specs.len()
        );
        for NodeSpec { name, .. } in specs {
            let valid = name
                .chars()
                .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
            ensure!(
                valid && (1..=40).contains(&name.len()),
                "{name:?} is not a node name: use at most 40 lower-case letters, digits and hyphens"
            );
        }
        let has_disk = specs.iter().any(|spec| spec.kairos_disk);
        let tools = assets::NODE
            .into_iter()
            .chain(has_disk.then_some(Tool::Ctr));
        let kubernetes = control_plane.kubernetes.map(str::to_owned);
        let gather = move || Parts::gather(tools, kubernetes.as_deref());
        let mut parts = tokio::task::spawn_blocking(gather).await??;
        parts
            .binaries
            .extend(specs.iter().flat_map(|spec| spec.binaries.clone()));
        let images = start_registry(control_plane, &parts.root)?;
        let shared_files = SharedFiles::prepare(control_plane, &parts)?;
        let nodes = (0_u8..)
            .zip(specs)
            .map(|(index, spec)| shared_files.boot(control_plane, index, spec))
            .collect::<anyhow::Result<Vec<Node>>>()?;
        let joins = nodes.iter().zip(specs).map(|(node, spec)| async move {
            node.wait_ready().await?;
            put_labels(&control_plane.client, spec).await
        });
        try_join_all(joins).await?;
        Ok(Self {
            nodes,
            images,
            root: parts.root,
        })
    }

    /// Returns all nodes, in the order of their specs.
    pub fn all(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the node with this name.
    pub fn get(&self, name: &str) -> anyhow::Result<&Node> {
        self.nodes
            .iter()
            .find(|node| node.name() == name)
            .with_context(|| format!("there is no node {name} in this cluster"))
    }

    /// Returns the images that nodes can pull, under the names that manifests use. Nodes can pull a
    /// new image as soon as it is stored.
    pub fn images(&self) -> &Store {
        &self.images
    }

    /// Returns a new busybox image, to be stored under another name.
    pub fn busybox(&self) -> anyhow::Result<Image> {
        images::busybox(&root_file_system::busybox(&self.root))
    }

    /// Returns a new system image with the real `agent`, for nodes with [`NodeSpec::kairos_disk`].
    /// `release` is its /etc/kairos-release. Without init it does not boot. Blocks.
    pub fn kairos_system(&self, agent: &Path, release: &str, init: Init) -> anyhow::Result<Image> {
        let archive = root_file_system::archive(&self.root)?;
        images::kairos_system(&archive, agent, release, init)
    }
}

/// The root file system and the binaries of nodes.
struct Parts {
    root: PathBuf,
    binaries: BTreeSet<PathBuf>,
}

impl Parts {
    /// Takes everything from the cache, and makes what is missing (blocking).
    fn gather(tools: impl Iterator<Item = Tool>, kubernetes: Option<&str>) -> anyhow::Result<Self> {
        let binaries = tools
            .map(|tool| assets::tool_for(tool, kubernetes))
            .collect::<anyhow::Result<_>>()?;
        let root = root_file_system::directory(&assets::cache_directory()?)?;
        Ok(Self { root, binaries })
    }
}

/// Makes the images that every node needs, and serves them in the control plane's network
/// namespace.
fn start_registry(control_plane: &ControlPlane<'_>, root: &Path) -> anyhow::Result<Store> {
    let supervisor = control_plane.supervisor;
    let store = Store::open(supervisor.directory().join("images"))?;
    let busybox = root_file_system::busybox(root);
    for name in [BUSYBOX, DEFAULT_NODEOP_IMAGE] {
        store.put(name, images::busybox(&busybox)?)?;
    }
    store.put(PAUSE, images::pause(&busybox)?)?;
    let argv = [
        server_binary()?,
        "registry".to_owned(),
        format!("--listen={}", registry_address()),
        format!("--directory={}", store.directory().display()),
    ];
    let log = supervisor.directory().join("registry.log");
    supervisor.spawn(
        &Process::new("registry", argv, log).network_namespace(control_plane.network_namespace),
    )?;
    Ok(store)
}

/// Returns `HOST:PORT` of the registry, as nodes and Pods reach it.
pub fn registry_address() -> String {
    format!("{GATEWAY}:{REGISTRY_PORT}")
}

async fn put_labels(client: &Client, spec: &NodeSpec) -> anyhow::Result<()> {
    if spec.labels.is_empty() {
        return Ok(());
    }
    let nodes: Api<KubernetesNode> = Api::all(client.clone());
    let patch = Patch::Merge(json!({ "metadata": { "labels": spec.labels } }));
    let failed = || format!("failed to label node {}", spec.name);
    timeout(
        REQUEST,
        nodes.patch(&spec.name, &PatchParams::default(), &patch),
    )
    .await
    .with_context(failed)?
    .with_context(failed)?;
    Ok(())
}

/// The files that all nodes of a run share.
struct SharedFiles {
    directory: PathBuf,
    /// Lower directories of every node's overlay, uppermost first.
    lower: String,
    /// The root file system, which is the last of these directories.
    root: PathBuf,
}

impl SharedFiles {
    fn prepare(control_plane: &ControlPlane<'_>, parts: &Parts) -> anyhow::Result<Self> {
        let directory = control_plane.supervisor.directory().join("nodes");
        let layer = directory.join("layer");
        let bin = layer.join("usr/local/bin");
        let prepare = || -> std::io::Result<()> {
            for path in [
                &bin,
                &layer.join("usr/local/lib/node"),
                &layer.join("usr/sbin"),
            ] {
                fs::create_dir_all(path)?;
            }
            for (name, script) in [
                ("firmware.sh", FIRMWARE),
                ("boot.sh", BOOT),
                ("network.sh", NETWORK),
                ("disk.sh", DISK),
                ("kairos.sh", KAIROS),
            ] {
                fs::write(directory.join(name), script)?;
            }
            let own = layer.join("usr/local/lib/node");
            fs::write(own.join("init.sh"), INIT)?;
            fs::write(own.join("cmdline.sh"), COMMAND_LINE)?;
            fs::set_permissions(own.join("cmdline.sh"), fs::Permissions::from_mode(0o755))?;
            for applet in ["reboot", "poweroff"] {
                symlink("/usr/bin/busybox", layer.join("usr/sbin").join(applet))?;
            }
            for binary in &parts.binaries {
                let target = bin.join(binary.file_name().unwrap_or_default());
                // The binaries are large, so they are hard-linked if the cache is on the same file
                // system.
                fs::hard_link(binary, &target)
                    .or_else(|_| fs::copy(binary, &target).map(|_| ()))?;
            }
            Ok(())
        };
        prepare().with_context(|| format!("failed to prepare {}", directory.display()))?;
        let lower = format!("{}:{}", layer.display(), parts.root.display());
        Ok(Self {
            directory,
            lower,
            root: parts.root.clone(),
        })
    }

    fn boot(
        &self,
        control_plane: &ControlPlane<'_>,
        index: u8,
        spec: &NodeSpec,
    ) -> anyhow::Result<Node> {
        let supervisor = control_plane.supervisor;
        let own_name = format!("{}-{}", supervisor.run_name(), spec.name);
        let directory = self.directory.join(&spec.name);
        let address = network::address(index);
        let authority = control_plane.authority;
        let config = NodeConfig {
            spec,
            address,
            pod_range: network::pod_range(index),
            control_group: Some(format!("/{own_name}")),
            machine_id: fresh_uuid()?.replace('-', ""),
            api_server: control_plane.api_server,
            registry: registry_address(),
            cluster_dns: control_plane.cluster_dns,
            authority: authority.certificate(),
            kubelet: authority.issue(
                &format!("system:node:{}", spec.name),
                Some("system:nodes"),
                &[address.to_string()],
            )?,
            proxy: authority.issue("system:kube-proxy", None, &[])?,
        };
        write_files(&directory, &config)
            .with_context(|| format!("failed to write the files of node {}", spec.name))?;
        if spec.kairos_disk {
            let release = spec.kairos_release.as_deref().unwrap_or_default();
            let script = self.directory.join("disk.sh");
            disk::make(&script, &directory, &self.root, release)?;
        }
        let cable = network::connect(
            &self.directory.join("network.sh"),
            control_plane.network_namespace,
            &own_name,
            index,
        )?;
        let network = network::arguments(control_plane.network_namespace, &own_name, index);
        let firmware = self.start_firmware(supervisor, spec, &directory, &own_name, &network)?;
        Ok(Node {
            name: spec.name.clone(),
            address,
            directory,
            firmware,
            cable,
            client: control_plane.client.clone(),
        })
    }

    /// Starts the process that boots the node, and boots it again after each reboot.
    fn start_firmware(
        &self,
        supervisor: &Supervisor,
        spec: &NodeSpec,
        directory: &Path,
        own_name: &str,
        network: &[String],
    ) -> anyhow::Result<ProcessHandle> {
        let mut groups = Vec::new();
        for hierarchy in control_groups::hierarchies() {
            let group = hierarchy.join(own_name);
            groups.push(group.to_string_lossy().into_owned());
        }
        let argv = [
            "sh".to_owned(),
            self.directory.join("firmware.sh").display().to_string(),
        ];
        let environment = BTreeMap::from([
            (
                DIRECTORY_VARIABLE.to_owned(),
                directory.display().to_string(),
            ),
            ("NODE_NAME".to_owned(), spec.name.clone()),
            ("NODE_NAMESPACE".to_owned(), own_name.to_owned()),
            ("NODE_NETWORK".to_owned(), network.join(" ")),
            ("NODE_LOWER".to_owned(), self.lower.clone()),
            ("NODE_CGROUPS".to_owned(), groups.join(" ")),
        ]);
        let mut process = Process::new(spec.name.clone(), argv, directory.join("firmware.log"))
            .network_namespace(own_name);
        process.env = environment;
        supervisor.spawn(&process)
    }
}

fn write_files(directory: &Path, config: &NodeConfig<'_>) -> std::io::Result<()> {
    for part in ["upper", "work", "root"] {
        fs::create_dir_all(directory.join(part))?;
    }
    let mut files: BTreeMap<&str, String> = config.files().into_iter().collect();
    files.extend(
        config
            .spec
            .files
            .iter()
            .map(|(path, content)| (path.as_str(), content.clone())),
    );
    for (path, content) in files {
        let path = directory.join("upper").join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&path, &content)?;
        if content.starts_with("#!") {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
        }
    }
    fs::write(
        directory.join("cmdline"),
        config.spec.boot_state.command_line(),
    )?;
    if let Some(state) = config.spec.marker {
        write_marker(directory, state)?;
    }
    if config.spec.can_fall_back {
        fs::create_dir_all(directory.join("run/systemd/system"))?;
        fs::create_dir_all(directory.join("upper/oem"))?;
        fs::create_dir_all(directory.join("state"))?;
        fs::write(directory.join("state/grub_boot_assessment"), "")?;
    }
    if config.spec.loop_devices {
        fs::write(directory.join("loop-devices"), "")?;
    }
    fs::write(directory.join("system-uuid"), fresh_uuid()?)
}

pub(super) fn fresh_uuid() -> std::io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/uuid")?
        .trim()
        .to_owned())
}
