//! A running cluster, and the clients, kubeconfigs and processes that tests get from it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::PostParams;
use kube::{Api, Client, Config};
use tokio::time::timeout;

use super::audit::Audit;
use super::control_plane::{self, Addresses, ControlPlane, REQUEST};
use super::identities::Identities;
use super::network::DNS_ADDRESS;
use super::temp_namespace::TempNamespace;
use crate::nodes::Authority;
use crate::supervisor::{Process, ProcessHandle, Supervisor};

/// A running cluster. Dropping it stops all its processes and removes all its files.
pub struct Cluster {
    pub(super) supervisor: Supervisor,
    pub(super) authority: Authority,
    pub(super) identities: Identities,
    /// The settings with which this process reaches the API server as admin.
    pub(super) config: Config,
    pub(super) addresses: Addresses,
    /// The requested Kubernetes version.
    pub(super) kubernetes: Option<String>,
    pub(super) control_plane: ControlPlane,
    /// The first process of the API server, and how to start it again.
    pub(super) api_server: (Process, ProcessHandle),
}

impl Cluster {
    /// Returns a new admin client. Each tokio runtime needs its own.
    pub fn client(&self) -> anyhow::Result<Client> {
        crate::client::from_config(&self.config)
            .context("failed to make a client for the embedded cluster")
    }

    /// Returns the admin client configuration, for callers that need to modify it.
    pub fn config(&self) -> Config {
        self.config.clone()
    }

    /// Returns the URL of the API server on loopback.
    pub fn url(&self) -> String {
        self.config
            .cluster_url
            .to_string()
            .trim_end_matches('/')
            .to_owned()
    }

    /// Returns the path of an admin kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.directory().join("admin.kubeconfig")
    }

    /// Returns the network namespace of the control plane if it has its own.
    pub fn network_namespace(&self) -> Option<&str> {
        self.addresses.network_namespace.as_deref()
    }

    /// Returns the URL of the API server for processes next to it: in its network namespace, or on
    /// loopback.
    pub fn inner_url(&self) -> &str {
        &self.addresses.url
    }

    /// Returns the address of etcd for processes next to the API server.
    pub fn etcd_address(&self) -> SocketAddr {
        self.addresses.etcd.address
    }

    /// Returns the [`Supervisor`] that owns this cluster's processes.
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    /// Returns the cluster's directory, which holds logs, kubeconfigs and the audit log. It is
    /// removed when the cluster stops.
    pub fn directory(&self) -> &Path {
        self.supervisor.directory()
    }

    /// Returns the data that real nodes need to join. Fails if the cluster was built without
    /// `network_namespace`.
    pub fn nodes_control_plane(&self) -> anyhow::Result<crate::nodes::ControlPlane<'_>> {
        Ok(crate::nodes::ControlPlane {
            supervisor: &self.supervisor,
            client: self.client()?,
            network_namespace: self.network_namespace().context(
                "this cluster listens on loopback: \
                 build it with network_namespace() for real nodes",
            )?,
            api_server: &self.addresses.url,
            cluster_dns: DNS_ADDRESS,
            authority: &self.authority,
            kubernetes: self.kubernetes.as_deref(),
        })
    }

    /// Starts a process that stops with the cluster. If its log path is empty, it logs to
    /// `NAME.log` in the cluster's directory.
    pub fn spawn(&self, mut process: Process) -> anyhow::Result<ProcessHandle> {
        if process.log.as_os_str().is_empty() {
            process.log = self.directory().join(format!("{}.log", process.name));
        }
        self.supervisor.spawn(&process)
    }

    /// Creates a token of an existing ServiceAccount, valid for a day.
    pub async fn service_account_token(
        &self,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<String> {
        let failed = || format!("failed to make a token for ServiceAccount {namespace}/{name}");
        let api: Api<ServiceAccount> = Api::namespaced(self.client()?, namespace);
        let spec = TokenRequestSpec {
            expiration_seconds: Some(86_400),
            ..TokenRequestSpec::default()
        };
        let request = TokenRequest {
            spec: Some(spec),
            ..TokenRequest::default()
        };
        let response = timeout(
            REQUEST,
            api.create_token_request(name, &PostParams::default(), &request),
        )
        .await
        .with_context(failed)?
        .with_context(failed)?;
        response
            .status
            .and_then(|status| status.token)
            .with_context(failed)
    }

    /// Writes a kubeconfig with a new token of an existing ServiceAccount, and returns its path.
    pub async fn service_account_kubeconfig(
        &self,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<PathBuf> {
        self.service_account_kubeconfig_via(&self.url(), namespace, name)
            .await
    }

    /// Like [`Self::service_account_kubeconfig`], with another URL of the API server, such as that
    /// of a proxy.
    pub async fn service_account_kubeconfig_via(
        &self,
        url: &str,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<PathBuf> {
        let token = self.service_account_token(namespace, name).await?;
        let port = url.rsplit(':').next().unwrap_or_default();
        let path = self
            .directory()
            .join(format!("{namespace}.{name}.{port}.kubeconfig"));
        self.identities.write_kubeconfig(&path, url, &token)?;
        Ok(path)
    }

    /// Returns all completed requests from users whose names start with `user`.
    pub fn audit_of(&self, user: &str) -> anyhow::Result<Audit> {
        Audit::read(&self.directory().join(control_plane::AUDIT_LOG), user)
    }

    /// Kills the API server with SIGKILL, starts it again, and waits until it is ready.
    pub async fn restart_api_server(&self) -> anyhow::Result<()> {
        let (process, running) = &self.api_server;
        running.kill()?;
        running.wait().await?;
        let started = self.supervisor.spawn(process)?;
        control_plane::wait_ready(&self.client()?, &[&started]).await
    }

    /// Creates a namespace for a test, see [`TempNamespace`].
    pub async fn temp_namespace(&self, prefix: &str) -> anyhow::Result<TempNamespace> {
        TempNamespace::create(
            &self.client()?,
            self.kubeconfig(),
            prefix,
            self.control_plane,
        )
        .await
    }
}
