//! Describes a cluster, and starts its parts in order.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use k8s_openapi::api::core::v1::Node;
use kube::Config;

use super::control_plane::{self, Addresses, Binaries, ControlPlane, REQUEST};
use super::identities::Identities;
use super::network;
use super::running::Cluster;
use super::simulated;
use crate::forwarder::forward;
use crate::nodes::{self, Authority, NodeSpec, RealNodes};
use crate::progress;
use crate::supervisor::Supervisor;

/// Environment variable with the Kubernetes version of clusters for which [`Builder::kubernetes`]
/// sets none.
const KUBERNETES: &str = "KAIROS_E2E_KUBERNETES";

type NodeTemplate = Box<dyn Fn(usize) -> Node + Send>;

/// A cluster to start.
#[derive(Default)]
pub struct Builder {
    control_plane: ControlPlane,
    kubernetes: Option<String>,
    network_namespace: bool,
    simulated: Option<(usize, NodeTemplate)>,
    stages: Option<String>,
    api_server_arguments: Vec<String>,
    controller_manager_arguments: Vec<String>,
    simulator_arguments: Vec<String>,
}

impl Cluster {
    /// Describes a cluster to start. The default is an API server and its database on loopback.
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Builder {
    /// Sets which parts of a control plane to start.
    #[must_use]
    pub fn control_plane(mut self, control_plane: ControlPlane) -> Self {
        self.control_plane = control_plane;
        self
    }

    /// Sets the Kubernetes version, such as `v1.36.3`. Go builds it, and containerd 2 for its
    /// nodes.
    #[must_use]
    pub fn kubernetes(mut self, version: &str) -> Self {
        self.kubernetes = Some(version.to_owned());
        self
    }

    /// Runs everything in a network namespace with a bridge at 10.99.0.1, as real nodes need it
    /// (root only). This process still reaches the API server on loopback, through a forwarder.
    #[must_use]
    pub fn network_namespace(mut self) -> Self {
        self.network_namespace = true;
        self
    }

    /// Adds `count` simulated workers `simulated-0`, `simulated-1`, …
    #[must_use]
    pub fn simulated_nodes(self, count: usize) -> Self {
        self.simulated_nodes_with(count, |index| {
            simulated::simulated_node(&format!("simulated-{index}"))
        })
    }

    /// Adds `count` simulated nodes from a template. Templates start from
    /// [`super::simulated_node`].
    #[must_use]
    pub fn simulated_nodes_with(
        mut self,
        count: usize,
        template: impl Fn(usize) -> Node + Send + 'static,
    ) -> Self {
        self.simulated = Some((count, Box::new(template)));
        self
    }

    /// Sets the stages (YAML of kwok) that decide how simulated Pods and Nodes behave. Simulated
    /// nodes need them, because kwok has no defaults. Stages of Nodes must also send heartbeats, or
    /// the cluster needs a long `--node-monitor-grace-period`.
    #[must_use]
    pub fn stages(mut self, yaml: impl Into<String>) -> Self {
        self.stages = Some(yaml.into());
        self
    }

    /// Adds an argument of the API server.
    #[must_use]
    pub fn api_server_argument(mut self, argument: impl Into<String>) -> Self {
        self.api_server_arguments.push(argument.into());
        self
    }

    /// Adds an argument of the controller manager.
    #[must_use]
    pub fn controller_manager_argument(mut self, argument: impl Into<String>) -> Self {
        self.controller_manager_arguments.push(argument.into());
        self
    }

    /// Adds an argument of kwok, which simulates nodes.
    #[must_use]
    pub fn simulator_argument(mut self, argument: impl Into<String>) -> Self {
        self.simulator_arguments.push(argument.into());
        self
    }

    /// Starts a full control plane and these real nodes (root only).
    pub async fn start_with_nodes(
        self,
        specs: &[NodeSpec],
    ) -> anyhow::Result<(Arc<Cluster>, RealNodes)> {
        nodes::supported()?;
        let builder = self.control_plane(ControlPlane::Full).network_namespace();
        let cluster = Arc::new(builder.start().await?);
        let nodes = RealNodes::start(&cluster.nodes_control_plane()?, specs).await?;
        Ok((cluster, nodes))
    }

    /// Starts the cluster and waits until it responds, which takes seconds. Builds missing
    /// binaries, which takes minutes the first time.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let components = self.control_plane;
        let kubernetes = self.kubernetes.or_else(requested_kubernetes);
        let version = kubernetes.clone();
        let simulating = self.simulated.is_some();
        let binaries = tokio::task::spawn_blocking(move || {
            let binaries = Binaries::gather(version.as_deref(), components)?;
            if simulating {
                binaries.with_kwok(version.as_deref())
            } else {
                Ok(binaries)
            }
        })
        .await
        .context("failed to wait for the build")??;
        let start = Instant::now();
        let supervisor = Supervisor::start()?;
        let network_namespace = if self.network_namespace {
            Some(network::create(&supervisor)?)
        } else {
            None
        };
        let addresses = Addresses::new(network_namespace)?;
        let authority = Authority::new()?;
        let identities = Identities::create(supervisor.directory(), &authority, &addresses.url)?;
        if let Some(namespace) = &addresses.network_namespace {
            forward(
                &supervisor,
                namespace,
                addresses.host.address,
                addresses.api_server,
            )?;
        }
        let host_url = format!("https://{}", addresses.host.address);
        identities.write_kubeconfig(
            &supervisor.directory().join("admin.kubeconfig"),
            &host_url,
            identities.admin_token(),
        )?;
        let config = config(&host_url, &authority, identities.admin_token())?;
        let client = crate::client::from_config(&config).context("failed to make a client")?;

        let launcher = control_plane::Launcher {
            supervisor: &supervisor,
            binaries: &binaries,
            addresses: &addresses,
        };
        let database = launcher.etcd()?;
        let (api_server, running) = launcher.api_server(&self.api_server_arguments)?;
        control_plane::wait_ready(&client, &[&database, &running]).await?;
        if components == ControlPlane::Full {
            launcher.controller_manager(&self.controller_manager_arguments)?;
            launcher.scheduler()?;
        }
        if let Some((count, template)) = self.simulated {
            let stages = self
                .stages
                .context("simulated nodes need `Builder::stages`")?;
            launcher.kwok(&stages, &self.simulator_arguments)?;
            simulated::create(&client, (0..count).map(template)).await?;
        }
        progress(format!(
            "cluster ready in {:.1} s, kubeconfig {}",
            start.elapsed().as_secs_f32(),
            supervisor.directory().join("admin.kubeconfig").display()
        ));
        Ok(Cluster {
            api_server: (api_server, running),
            supervisor,
            authority,
            identities,
            config,
            addresses,
            kubernetes,
            control_plane: components,
        })
    }
}

/// Returns the Kubernetes version that `cargo xtask test --kubernetes` names.
pub(super) fn requested_kubernetes() -> Option<String> {
    std::env::var(KUBERNETES)
        .ok()
        .filter(|version| !version.is_empty())
}

fn config(url: &str, authority: &Authority, token: &str) -> anyhow::Result<Config> {
    let mut config = Config::new(url.parse().with_context(|| format!("{url} is not a URL"))?);
    config.root_cert = Some(vec![authority.certificate_der()]);
    config.auth_info.token = Some(token.to_owned().into());
    config.connect_timeout = Some(REQUEST);
    Ok(config)
}
