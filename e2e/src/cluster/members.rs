//! A cluster whose control plane runs inside its real nodes, and goes down with them.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, anyhow, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node as KubernetesNode;
use kube::api::ListParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use rcgen::KeyPair;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::builder::requested_kubernetes;
use super::identities::KUBERNETES_SERVICE;
use super::network::{self, DNS_ADDRESS};
use crate::assets::{K0S, Release, Tool};
use crate::dumps::dump_directory;
use crate::forwarder::forward;
use crate::nodes::{
    self, Authority, ControlPlane, GATEWAY, Node, NodeSpec, RealNodes, k0s, kubeconfig,
};
use crate::port::Port;
use crate::supervisor::Supervisor;
use crate::{assets, images, wait};

const MEMBER: &str = include_str!("../../assets/node/member.sh");
const K0S_MEMBER: &str = include_str!("../../assets/node/k0s.sh");

const NAMES: [&str; 3] = ["member-1", "member-2", "member-3"];
const API_SERVER_PORT: u16 = 6443;
/// Everything on a node uses the API server of that node.
const LOCAL_API_SERVER: &str = "https://127.0.0.1:6443";
/// Timeout for a request. A member that goes down never answers.
const REQUEST: Duration = Duration::from_secs(10);

/// Three control-plane nodes, each with etcd and the Kubernetes control-plane components. With
/// `--k0s`, k0s starts these components and deploys CoreDNS. A line
/// `CONTROLLER_MANAGER_FLAG=NAME=VALUE` in a node's release file passes that flag to the node's
/// controller manager.
pub struct Members {
    /// The members.
    pub all: Vec<Member>,
    /// Their nodes, and the registry.
    pub nodes: RealNodes,
    supervisor: Supervisor,
}

/// A control-plane node, and the connection to its API server.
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
        let k0s = K0S.supplied()?;
        let spec = block_in_place(|| match &k0s {
            Some(k0s) => with_k0s(&authority, k0s, supervisor.directory()),
            None => with_servers(&authority, kubernetes.as_deref()),
        })?
        .can_roll_back();
        let specs: Vec<NodeSpec> = addresses()
            .map(|(name, address)| {
                let mut spec = spec.clone().kairos_release(release);
                name.clone_into(&mut spec.name);
                if k0s.is_some() {
                    for (path, content) in k0s::files(address, Some(&etcd_members("https"))) {
                        spec.files.insert(path.to_owned(), content);
                    }
                }
                spec
            })
            .collect();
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
        let members = Self {
            all,
            nodes,
            supervisor,
        };
        if k0s.is_some() {
            members
                .wait_for_k0s()
                .await
                .inspect_err(|_| save_logs(&members.supervisor))?;
        }
        Ok(members)
    }

    /// Supplies CoreDNS, and waits until it runs and k0s has set the role labels.
    async fn wait_for_k0s(&self) -> anyhow::Result<()> {
        let binary = block_in_place(|| assets::tool(Tool::CoreDns))?;
        let image = images::binary_with_libraries("/coredns", &binary)?;
        self.nodes.images().put(k0s::COREDNS, image)?;
        let with_role = ListParams::default().labels("node-role.kubernetes.io/control-plane");
        let is_complete = async |client: Client| {
            let nodes = Api::<KubernetesNode>::all(client.clone());
            let deployments = Api::<Deployment>::namespaced(client, "kube-system");
            let dns = deployments.get("coredns").await?.status.unwrap_or_default();
            let is_labeled = nodes.list(&with_role).await?.items.len() == NAMES.len();
            Ok(is_labeled && dns.ready_replicas >= Some(2))
        };
        let holds = async || self.all[0].request(&is_complete).await.unwrap_or(false);
        ensure!(
            wait::until(holds).await,
            "CoreDNS is not Ready, or k0s has not set the role labels"
        );
        Ok(())
    }

    /// Sends a request to each member in turn until one succeeds. The request may take effect
    /// twice.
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
            client: crate::client::from_config(&config)?,
            _port: port,
        })
    }
}

fn addresses() -> impl Iterator<Item = (&'static str, Ipv4Addr)> {
    NAMES.into_iter().zip((0..).map(nodes::address))
}

/// Returns the value of etcd's flag `--initial-cluster`.
fn etcd_members(scheme: &str) -> String {
    let peers: Vec<String> = addresses()
        .map(|(name, address)| format!("{name}={scheme}://{address}:2380"))
        .collect();
    peers.join(",")
}

/// Describes a node with the files and binaries that member.sh needs (blocking).
fn with_servers(authority: &Authority, kubernetes: Option<&str>) -> anyhow::Result<NodeSpec> {
    let pki = "etc/kubernetes/pki";
    let token_key = KeyPair::generate()?;
    let mut files = BTreeMap::from([
        ("etc/node/member".to_owned(), etcd_members("http")),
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

/// Describes a node with the binary and the keys that k0s.sh needs (blocking).
fn with_k0s(authority: &Authority, k0s: &Release, directory: &Path) -> anyhow::Result<NodeSpec> {
    // Released files have the version in their name.
    let binary = directory.join(k0s.name);
    fs::copy(&k0s.binary, &binary).context("failed to copy k0s")?;
    let etcd = Authority::new()?;
    let token_key = KeyPair::generate()?;
    let files = [
        ("etc/node/member", String::new()),
        ("usr/local/lib/node/k0s.sh", K0S_MEMBER.to_owned()),
        // CoreDNS does not start without a server to forward to.
        ("etc/resolv.conf", format!("nameserver {GATEWAY}\n")),
        ("etc/k0s/pki/ca.crt", authority.certificate()),
        ("etc/k0s/pki/ca.key", authority.key()),
        ("etc/k0s/pki/etcd/ca.crt", etcd.certificate()),
        ("etc/k0s/pki/etcd/ca.key", etcd.key()),
        ("etc/k0s/pki/sa.key", token_key.serialize_pem()),
        ("etc/k0s/pki/sa.pub", token_key.public_key_pem()),
    ];
    Ok(NodeSpec {
        files: files
            .map(|(path, content)| (path.to_owned(), content))
            .into(),
        binaries: vec![binary],
        ..NodeSpec::default()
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
