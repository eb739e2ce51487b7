//! A cluster whose control plane runs inside its real nodes, and goes down with them.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, anyhow};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use rcgen::KeyPair;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::builder::requested_kubernetes;
use super::identities::KUBERNETES_SERVICE;
use super::network::{self, DNS_ADDRESS};
use crate::dumps::dump_directory;
use crate::forwarder::forward;
use crate::nodes::{self, Authority, ControlPlane, Node, NodeSpec, RealNodes, kubeconfig};
use crate::port::Port;
use crate::supervisor::Supervisor;
use crate::{assets, wait};

const MEMBER: &str = include_str!("../../assets/node/member.sh");
const ROLLBACK: &str = include_str!("../../assets/node/rollback.sh");

const NAMES: [&str; 3] = ["member-1", "member-2", "member-3"];
const API_SERVER_PORT: u16 = 6443;
/// Everything on a node uses the API server of that node.
const LOCAL_API_SERVER: &str = "https://127.0.0.1:6443";
/// Timeout for a request. A member that goes down never answers.
const REQUEST: Duration = Duration::from_secs(10);

/// Three control-plane nodes, each with etcd and the servers of Kubernetes. A node gives its
/// controller manager the flag in a line `CONTROLLER_MANAGER_FLAG=NAME=VALUE` of its release file.
pub struct Members {
    /// The members.
    pub all: Vec<Member>,
    /// Their nodes, and the registry.
    pub nodes: RealNodes,
    supervisor: Supervisor,
}

/// A control-plane node, and the way to its API server.
pub struct Member {
    /// The node.
    pub node: Node,
    endpoint: Endpoint,
}

/// How this process reaches one API server as admin.
struct Endpoint {
    kubeconfig: PathBuf,
    client: Client,
    _port: Port,
}

impl Members {
    /// Boots the nodes with this /etc/kairos-release, and waits until they are Ready (root only).
    pub async fn start(release: &str) -> anyhow::Result<Self> {
        nodes::supported()?;
        let supervisor = Supervisor::start()?;
        let namespace = network::create(&supervisor)?;
        let authority = Authority::new()?;
        let admin = authority.issue("admin", Some("system:masters"), &[])?;
        for (name, content) in [
            ("ca.crt", authority.certificate()),
            ("admin.crt", admin.certificate),
            ("admin.key", admin.key),
        ] {
            fs::write(supervisor.directory().join(name), content)?;
        }
        let mut endpoints = Vec::new();
        for (name, address) in addresses() {
            endpoints.push(Endpoint::open(&supervisor, &namespace, name, address).await?);
        }

        let kubernetes = requested_kubernetes();
        let mut spec = block_in_place(|| with_servers(&authority, kubernetes.as_deref()))?;
        for command in ["mount", "grub-editenv"] {
            spec.files
                .insert(format!("usr/sbin/{command}"), ROLLBACK.to_owned());
        }
        let specs = NAMES.map(|name| NodeSpec {
            name: name.to_owned(),
            ..spec.clone().kairos_release(release)
        });
        let control_plane = ControlPlane {
            supervisor: &supervisor,
            client: endpoints[0].client.clone(),
            network_namespace: &namespace,
            api_server: LOCAL_API_SERVER,
            cluster_dns: DNS_ADDRESS,
            authority: &authority,
            kubernetes: kubernetes.as_deref(),
        };
        let nodes = RealNodes::start(&control_plane, &specs)
            .await
            .inspect_err(|_| save_logs(&supervisor))?;
        let all = nodes
            .all()
            .iter()
            .cloned()
            .zip(endpoints)
            .map(|(node, endpoint)| Member { node, endpoint })
            .collect();
        Ok(Self {
            all,
            nodes,
            supervisor,
        })
    }

    /// Sends a request to one member after the other until it succeeds. It may take effect twice.
    pub async fn request<T>(
        &self,
        send: impl AsyncFn(Client) -> kube::Result<T>,
    ) -> anyhow::Result<T> {
        let mut result = Err(anyhow!("there is no member"));
        wait::until(async || {
            for member in &self.all {
                result = member.request(&send).await;
                if result.is_ok() {
                    return true;
                }
            }
            false
        })
        .await;
        result
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        if thread::panicking() {
            save_logs(&self.supervisor);
        }
    }
}

impl Member {
    /// Returns the path of an admin kubeconfig for the API server of this member.
    pub fn kubeconfig(&self) -> &Path {
        &self.endpoint.kubeconfig
    }

    /// Sends a request to the API server of this member, once.
    pub async fn request<T>(
        &self,
        send: impl AsyncFn(Client) -> kube::Result<T>,
    ) -> anyhow::Result<T> {
        let failed = || format!("a request to {} failed", self.node.name());
        timeout(REQUEST, send(self.endpoint.client.clone()))
            .await
            .with_context(failed)?
            .with_context(failed)
    }
}

impl Endpoint {
    async fn open(
        supervisor: &Supervisor,
        namespace: &str,
        name: &str,
        address: Ipv4Addr,
    ) -> anyhow::Result<Self> {
        let port = Port::reserve()?;
        let inside = SocketAddr::from((address, API_SERVER_PORT));
        forward(supervisor, namespace, port.address, inside)?;
        let url = format!("https://{}", port.address);
        let directory = supervisor.directory();
        let text = kubeconfig(&url, &directory.to_string_lossy(), "admin").to_string();
        let path = directory.join(format!("{name}.kubeconfig"));
        fs::write(&path, &text)?;
        let options = KubeConfigOptions::default();
        let config =
            Config::from_custom_kubeconfig(Kubeconfig::from_yaml(&text)?, &options).await?;
        Ok(Self {
            kubeconfig: path,
            client: Client::try_from(config)?,
            _port: port,
        })
    }
}

fn addresses() -> impl Iterator<Item = (&'static str, Ipv4Addr)> {
    NAMES.into_iter().zip((0..).map(nodes::address))
}

/// Describes a node with the files and binaries that member.sh needs (blocking).
fn with_servers(authority: &Authority, kubernetes: Option<&str>) -> anyhow::Result<NodeSpec> {
    let pki = "etc/kubernetes/pki";
    let peers: Vec<String> = addresses()
        .map(|(name, address)| format!("{name}=http://{address}:2380"))
        .collect();
    let token_key = KeyPair::generate()?;
    let mut files = BTreeMap::from([
        ("etc/node/member".to_owned(), peers.join(",")),
        ("usr/local/lib/node/member.sh".to_owned(), MEMBER.to_owned()),
        (format!("{pki}/sa.key"), token_key.serialize_pem()),
        (format!("{pki}/sa.pub"), token_key.public_key_pem()),
    ]);
    let hosts = [Ipv4Addr::LOCALHOST, KUBERNETES_SERVICE].map(|address| address.to_string());
    for server in [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ] {
        let credentials = authority.issue(&format!("system:{server}"), None, &hosts)?;
        let config = kubeconfig(LOCAL_API_SERVER, &format!("/{pki}"), server).to_string();
        files.extend([
            (format!("{pki}/{server}.crt"), credentials.certificate),
            (format!("{pki}/{server}.key"), credentials.key),
            (format!("etc/kubernetes/{server}.kubeconfig"), config),
        ]);
    }
    let binaries = assets::CONTROL_PLANE
        .into_iter()
        .map(|tool| assets::tool_for(tool, kubernetes))
        .collect::<anyhow::Result<_>>()?;
    Ok(NodeSpec {
        files,
        binaries,
        ..NodeSpec::default().control_plane()
    })
}

/// Copies the logs of the servers and the Pods, which are removed with the cluster.
fn save_logs(supervisor: &Supervisor) {
    let dump = dump_directory(&supervisor.run_name());
    fs::create_dir_all(&dump).ok();
    for name in NAMES {
        let logs = supervisor
            .directory()
            .join(format!("nodes/{name}/upper/var/log"));
        Command::new("cp")
            .arg("-R")
            .args([logs, dump.join(name)])
            .status()
            .ok();
    }
    eprintln!("the logs of the members are in {}", dump.display());
}
