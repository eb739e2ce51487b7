//! Starts the control-plane processes, and waits until the API server responds.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use kube::Client;
use tokio::time::{sleep, timeout};

use crate::assets::{self, Tool};
use crate::nodes::GATEWAY;
use crate::port::Port;
use crate::supervisor::{Process, ProcessHandle, Supervisor};
use crate::wait::TIMEOUT;

/// Timeout for this library's requests to the API server.
pub(super) const REQUEST: Duration = Duration::from_mins(2);

/// Annotation that marks a Node as simulated, with the value `fake`.
pub const SIMULATED_ANNOTATION: &str = "kwok.x-k8s.io/node";

/// Name of the audit log in the cluster's directory. `run.sh` also reads it.
pub(super) const AUDIT_LOG: &str = "audit.jsonl";

/// Logs requests without their bodies. Tests count only the requests of the controllers and of
/// their own clients, so those of Kubernetes itself and of kwok are left out. The stage before the
/// response is omitted, because it would log each request twice.
const AUDIT_POLICY: &str = r#"{
    "apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
    "rules": [
        {"level": "None", "userGroups": ["system:nodes", "system:serviceaccounts:kube-system"]},
        {"level": "None", "users": [
            "kwok", "system:apiserver", "system:kube-controller-manager", "system:kube-proxy",
            "system:kube-scheduler"
        ]},
        {"level": "Metadata"}
    ]
}"#;

/// The parts of a control plane to start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ControlPlane {
    /// The API server and etcd. They store and validate objects, but no controller acts on them.
    #[default]
    ApiOnly,
    /// In addition, the controller manager and the scheduler.
    Full,
}

/// The control-plane binaries.
pub(super) struct Binaries {
    etcd: PathBuf,
    api_server: PathBuf,
    controller_manager: Option<PathBuf>,
    scheduler: Option<PathBuf>,
    kwok: Option<PathBuf>,
}

impl Binaries {
    /// Takes the binaries from the cache. Blocks while downloading or building missing ones.
    pub(super) fn gather(
        kubernetes: Option<&str>,
        control_plane: ControlPlane,
    ) -> anyhow::Result<Self> {
        let tool = |tool| assets::tool_for(tool, kubernetes);
        let full = control_plane == ControlPlane::Full;
        let if_full = |known: Tool| full.then(|| tool(known)).transpose();
        Ok(Self {
            etcd: tool(Tool::Etcd)?,
            api_server: tool(Tool::KubeApiServer)?,
            controller_manager: if_full(Tool::KubeControllerManager)?,
            scheduler: if_full(Tool::KubeScheduler)?,
            kwok: None,
        })
    }

    /// Adds kwok, which simulated nodes need. Blocks like [`Self::gather`].
    pub(super) fn with_kwok(mut self, kubernetes: Option<&str>) -> anyhow::Result<Self> {
        self.kwok = Some(assets::tool_for(Tool::Kwok, kubernetes)?);
        Ok(self)
    }
}

/// The addresses at which a control plane listens.
pub(super) struct Addresses {
    pub(super) network_namespace: Option<String>,
    /// URL of the API server for processes next to it.
    pub(super) url: String,
    pub(super) etcd: Port,
    etcd_peer: Port,
    pub(super) api_server: SocketAddr,
    /// The port at which this process reaches the API server.
    pub(super) host: Port,
}

impl Addresses {
    /// Reserves ports on loopback. In a network namespace, the API server has a fixed address.
    pub(super) fn new(network_namespace: Option<String>) -> anyhow::Result<Self> {
        let host = Port::reserve()?;
        let api_server = match network_namespace {
            Some(_) => SocketAddr::new(IpAddr::V4(GATEWAY), 6443),
            None => host.address,
        };
        Ok(Self {
            network_namespace,
            url: format!("https://{api_server}"),
            etcd: Port::reserve()?,
            etcd_peer: Port::reserve()?,
            api_server,
            host,
        })
    }
}

/// Starts the processes of a control plane.
pub(super) struct Launcher<'a> {
    pub(super) supervisor: &'a Supervisor,
    pub(super) binaries: &'a Binaries,
    pub(super) addresses: &'a Addresses,
}

impl Launcher<'_> {
    fn process(&self, name: &str, binary: &Path, arguments: Vec<String>) -> Process {
        let argv = std::iter::once(binary.display().to_string()).chain(arguments);
        let directory = self.supervisor.directory();
        let mut process = Process::new(name, argv, directory.join(format!("{name}.log")));
        process
            .network_namespace
            .clone_from(&self.addresses.network_namespace);
        process
    }

    pub(super) fn etcd(&self) -> anyhow::Result<ProcessHandle> {
        let client = self.addresses.etcd.address;
        let peer = self.addresses.etcd_peer.address;
        let arguments = vec![
            "--data-dir=etcd".to_owned(),
            // No test needs its data after a power loss.
            "--unsafe-no-fsync".to_owned(),
            "--quota-backend-bytes=8589934592".to_owned(),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster=default=http://{peer}"),
            "--log-level=warn".to_owned(),
        ];
        let process = self.process("etcd", &self.binaries.etcd, arguments);
        self.supervisor.spawn(&process)
    }

    pub(super) fn api_server(&self, more: &[String]) -> anyhow::Result<(Process, ProcessHandle)> {
        let policy = self.supervisor.directory().join("audit-policy.json");
        fs::write(&policy, AUDIT_POLICY)
            .with_context(|| format!("failed to write {}", policy.display()))?;
        let mut arguments = vec![
            format!("--etcd-servers=http://{}", self.addresses.etcd.address),
            format!("--bind-address={}", self.addresses.api_server.ip()),
            format!("--secure-port={}", self.addresses.api_server.port()),
            // The `kubernetes` Service must not point to a loopback address.
            format!("--advertise-address={GATEWAY}"),
            "--tls-cert-file=server.crt".to_owned(),
            "--tls-private-key-file=server.key".to_owned(),
            "--client-ca-file=ca.crt".to_owned(),
            "--token-auth-file=tokens.csv".to_owned(),
            "--authorization-mode=Node,RBAC".to_owned(),
            "--enable-admission-plugins=NodeRestriction".to_owned(),
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            "--service-account-key-file=service-account.pub".to_owned(),
            "--service-account-signing-key-file=service-account.key".to_owned(),
            "--service-cluster-ip-range=10.96.0.0/16".to_owned(),
            "--allow-privileged=true".to_owned(),
            "--kubelet-certificate-authority=ca.crt".to_owned(),
            "--kubelet-client-certificate=kubelet-client.crt".to_owned(),
            "--kubelet-client-key=kubelet-client.key".to_owned(),
            "--kubelet-preferred-address-types=InternalIP".to_owned(),
            "--audit-policy-file=audit-policy.json".to_owned(),
            format!("--audit-log-path={AUDIT_LOG}"),
            // In MB. The log is never rotated, so that tests count all requests.
            "--audit-log-maxsize=100000".to_owned(),
        ];
        arguments.extend_from_slice(more);
        let process = self.process("kube-apiserver", &self.binaries.api_server, arguments);
        let handle = self.supervisor.spawn(&process)?;
        Ok((process, handle))
    }

    pub(super) fn controller_manager(&self, more: &[String]) -> anyhow::Result<()> {
        let Some(binary) = &self.binaries.controller_manager else {
            return Ok(());
        };
        let arguments = [
            "--kubeconfig=kube-controller-manager.kubeconfig",
            "--use-service-account-credentials",
            "--root-ca-file=ca.crt",
            "--service-account-private-key-file=service-account.key",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=2000",
            "--kube-api-burst=4000",
            "--concurrent-job-syncs=50",
        ]
        .map(str::to_owned)
        .into_iter()
        .chain(more.iter().cloned())
        .collect();
        self.supervisor
            .spawn(&self.process("kube-controller-manager", binary, arguments))
            .map(|_| ())
    }

    pub(super) fn scheduler(&self) -> anyhow::Result<()> {
        let Some(binary) = &self.binaries.scheduler else {
            return Ok(());
        };
        let arguments = [
            "--kubeconfig=kube-scheduler.kubeconfig",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=1000",
            "--kube-api-burst=2000",
        ];
        self.supervisor
            .spawn(&self.process(
                "kube-scheduler",
                binary,
                arguments.map(str::to_owned).into(),
            ))
            .map(|_| ())
    }

    pub(super) fn kwok(&self, stages: &str, added: &[String]) -> anyhow::Result<()> {
        let Some(binary) = &self.binaries.kwok else {
            return Ok(());
        };
        let mut arguments = vec![
            "--kubeconfig=kwok.kubeconfig".to_owned(),
            "--config=stages.yaml".to_owned(),
            // Only nodes with the annotation, so that kwok leaves real nodes alone.
            format!("--manage-nodes-with-annotation-selector={SIMULATED_ANNOTATION}=fake"),
        ];
        let path = self.supervisor.directory().join("stages.yaml");
        fs::write(&path, stages).with_context(|| format!("failed to write {}", path.display()))?;
        arguments.extend_from_slice(added);
        // A separate home directory keeps kwok from reading the user's settings.
        let process = self
            .process("kwok", binary, arguments)
            .env("HOME", self.supervisor.directory().display().to_string());
        self.supervisor.spawn(&process).map(|_| ())
    }
}

/// Requests that must succeed before tests start. The API server creates the namespace shortly
/// after it becomes ready.
const FIRST_PATHS: [&str; 2] = ["/readyz", "/api/v1/namespaces/default"];

/// Waits until the API server is ready. Fails immediately if one of `processes` exits.
pub(super) async fn wait_ready(
    client: &Client,
    processes: &[&ProcessHandle],
) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    let mut paths = FIRST_PATHS.iter().peekable();
    while let Some(path) = paths.peek() {
        let request = http::Request::get(**path)
            .body(Vec::new())
            .with_context(|| format!("failed to request {path}"))?;
        let why = match timeout(Duration::from_secs(5), client.request_text(request)).await {
            Ok(Ok(_)) => {
                paths.next();
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer within 5 s".to_owned(),
        };
        for process in processes {
            if let Some(exit) = process.exit() {
                bail!(
                    "{} exited ({exit:?}); the end of its log:\n{}",
                    process.name(),
                    process.log_tail(20)
                );
            }
        }
        if Instant::now() > deadline {
            bail!("the API server was not ready within {TIMEOUT:?}: {why}");
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
