//! Finds out whether the node is in its cluster, with the kubelet's certificate.
//!
//! curl sends the requests. A Kubernetes client would double the size of this binary, and a static
//! binary that resolves a name loads libraries of the system, which has crashed it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_PENDING_VERIFICATION};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use rustix::fs::OFlags;
use serde::Deserialize;

use super::gateway;
use super::rules::NodeState;
use crate::host::log::log;
use crate::host::watchdog::plan::{Change, Probe, RUNTIME_DIRECTORY};

/// Where kubeadm, other installers, k3s, RKE2 and k0s keep the kubeconfig of the kubelet.
const KUBECONFIGS: [&str; 5] = [
    "/etc/kubernetes/kubelet.conf",
    "/etc/kubernetes/kubelet.kubeconfig",
    "/var/lib/rancher/k3s/agent/kubelet.kubeconfig",
    "/var/lib/rancher/rke2/agent/kubelet.kubeconfig",
    "/var/lib/k0s/kubelet.conf",
];
/// Maximum size of a kubeconfig or a certificate. All public authorities together have 0.3 MB.
const MAX_FILE_BYTES: u64 = 4 << 20;
const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";

/// Runs the trial of the watchdog on a node that is known to work. Returns `None`, and logs why, if
/// no kubeconfig shows that the node has joined.
pub(super) fn discover(host: &HostRoot, commands: &Commands, name: &str) -> Option<Probe> {
    let try_kubeconfig = |kubeconfig: &str| {
        let node = Node::read(host, commands, kubeconfig, name)?;
        ensure!(node.has_joined(&host.boot_id()?), "the Node is not Ready");
        let is_control_plane = node.metadata.labels.contains_key(CONTROL_PLANE_LABEL);
        let uplink = is_control_plane
            .then(|| gateway::first_uplink(host, commands))
            .flatten();
        Ok(Probe {
            node: name.to_owned(),
            kubeconfig: kubeconfig.to_owned(),
            needs_gateway: uplink.is_some(),
            uplink,
            uid: node.metadata.uid,
        })
    };
    KUBECONFIGS
        .into_iter()
        .filter(|kubeconfig| host.exists(kubeconfig))
        .find_map(|kubeconfig| {
            try_kubeconfig(kubeconfig)
                .inspect_err(|error: &anyhow::Error| log(&format!("{kubeconfig}: {error:#}")))
                .ok()
        })
}

/// The fields of a Node that the watchdog reads.
#[derive(Deserialize)]
pub(super) struct Node {
    kind: String,
    metadata: Metadata,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize)]
struct Metadata {
    uid: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    conditions: Vec<Condition>,
    node_info: NodeInfo,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    name: String,
    status: String,
}

#[derive(Default, Deserialize)]
struct NodeInfo {
    #[serde(default, rename = "bootID")]
    boot_id: String,
}

impl Node {
    /// Reads the kubeconfig each time, because the kubelet may write it late, and rotates its
    /// certificate.
    pub(super) fn read(
        host: &HostRoot,
        commands: &Commands,
        kubeconfig: &str,
        name: &str,
    ) -> anyhow::Result<Self> {
        let Connection {
            server,
            authority,
            certificate,
            key,
        } = Connection::prepare(host, kubeconfig)?;
        let url = format!("{}/api/v1/nodes/{name}", server.trim_end_matches('/'));
        // Only as the first argument does `--disable` keep curl from reading /root/.curlrc.
        #[rustfmt::skip]
        let response = commands.output("curl", &[
            &"--disable", &"--silent", &"--show-error", &"--max-time", &"10", &"--noproxy", &"*",
            &"--cacert", &authority, &"--cert", &certificate, &"--key", &key, &url,
        ])?;
        serde_json::from_str::<Self>(&response)
            .ok()
            .filter(|node| node.kind == "Node")
            .context("the API server has not returned the Node")
    }

    pub(super) fn uid(&self) -> Option<&str> {
        self.metadata.uid.as_deref()
    }

    fn has_joined(&self, boot_id: &str) -> bool {
        let is_ready =
            |condition: &Condition| condition.name == "Ready" && condition.status == "True";
        self.status.node_info.boot_id == boot_id && self.status.conditions.iter().any(is_ready)
    }

    /// Returns what the Node means for a change, in the boot with this ID.
    pub(super) fn state(&self, change: &Change, boot_id: &str) -> NodeState {
        let annotations = &self.metadata.annotations;
        let is_pending = match change {
            Change::Image { .. } => annotations.contains_key(ANNOTATION_PENDING_VERIFICATION),
            Change::Configuration { owner } => {
                annotations.get(ANNOTATION_CLAIMED_BY) == Some(owner)
            }
        };
        if !self.has_joined(boot_id) {
            NodeState::NotJoined
        } else if is_pending {
            NodeState::Pending
        } else {
            NodeState::Released
        }
    }
}

/// The first cluster and the first user of a kubeconfig, with the credentials as files for curl.
struct Connection {
    server: String,
    authority: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

/// A kubeconfig, which is YAML or JSON.
#[derive(Deserialize)]
struct Kubeconfig {
    clusters: Vec<KubeconfigEntry>,
    users: Vec<KubeconfigEntry>,
}

#[derive(Deserialize)]
struct KubeconfigEntry {
    #[serde(rename = "cluster", alias = "user")]
    fields: BTreeMap<String, serde_json::Value>,
}

impl Connection {
    /// Copies the credentials to `/run`. They may be part of the kubeconfig, or lie behind an
    /// absolute symlink, which curl could not follow during the trial in a Pod.
    fn prepare(host: &HostRoot, path: &str) -> anyhow::Result<Self> {
        let read = |path: &str| {
            let mut content = Vec::new();
            // Opening a FIFO would block without NONBLOCK.
            host.open_file(path, OFlags::RDONLY | OFlags::NONBLOCK)
                .map_err(io::Error::from)
                .and_then(|file| {
                    File::from(file)
                        .take(MAX_FILE_BYTES)
                        .read_to_end(&mut content)
                })
                .with_context(|| format!("failed to read {path}"))?;
            anyhow::Ok(content)
        };
        // The error of the parser would quote the file, and so perhaps the key.
        let Kubeconfig { clusters, users } = serde_saphyr::from_slice_multiple(&read(path)?)
            .ok()
            .and_then(|documents| documents.into_iter().next())
            .context("the kubeconfig is invalid")?;
        let field = |name: &str| {
            [clusters.first()?, users.first()?]
                .into_iter()
                .find_map(|entry| entry.fields.get(name)?.as_str())
                .filter(|value| !value.is_empty())
        };
        let directory = host.join(RUNTIME_DIRECTORY);
        fs::create_dir_all(&directory)?;
        let copy = |name: &str| {
            let content = if let Some(file) = field(name) {
                // A relative path starts at the directory of the kubeconfig.
                let file = Path::new(path).with_file_name(file);
                read(&file.to_string_lossy())?
            } else {
                field(&format!("{name}-data"))
                    .and_then(|data| BASE64_STANDARD.decode(data).ok())
                    .with_context(|| format!("the kubeconfig has no {name}"))?
            };
            let copy = directory.join(name);
            fs::write(&copy, content)?;
            anyhow::Ok(copy)
        };
        Ok(Self {
            server: field("server")
                .context("the kubeconfig has no server")?
                .to_owned(),
            authority: copy("certificate-authority")?,
            certificate: copy("client-certificate")?,
            key: copy("client-key")?,
        })
    }
}
