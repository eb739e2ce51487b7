//! Runs CoreDNS next to the control plane, at the address that kubelets write into Pods.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::network::DNS_ADDRESS;
use super::running::Cluster;
use crate::assets::{self, Tool};
use crate::command::RunAsync as _;
use crate::nodes::GATEWAY;
use crate::supervisor::Process;
use crate::wait::TIMEOUT;

/// Port at which CoreDNS reports that it has read the Services.
const READY_PORT: u16 = 8181;

impl Cluster {
    /// Starts CoreDNS, so that Pods on real nodes find Services by name. Builds CoreDNS the first
    /// time.
    pub async fn start_dns(&self) -> anyhow::Result<()> {
        let namespace = self
            .network_namespace()
            .context("this cluster listens on loopback: build it with network_namespace() for DNS")?
            .to_owned();
        let binary = tokio::task::spawn_blocking(|| assets::tool(Tool::CoreDns))
            .await
            .context("failed to wait for the build of CoreDNS")??;
        let kubeconfig = self.directory().join("coredns.kubeconfig");
        self.identities.write_kubeconfig(
            &kubeconfig,
            self.inner_url(),
            self.identities.admin_token(),
        )?;
        let config = self.directory().join("Corefile");
        let text = format!(
            "cluster.local:53 {{\n  bind {GATEWAY}\n  errors\n  ready {GATEWAY}:{READY_PORT}\n  \
             kubernetes cluster.local {{\n    \
             kubeconfig {} e2e\n  }}\n}}\n",
            kubeconfig.display()
        );
        fs::write(&config, text)
            .with_context(|| format!("failed to write {}", config.display()))?;
        let argv = [
            binary.display().to_string(),
            "-conf".to_owned(),
            config.display().to_string(),
        ];
        let running =
            self.spawn(Process::new("coredns", argv, "").network_namespace(&namespace))?;
        self.apply_yaml(&service()).await?;
        let deadline = Instant::now() + TIMEOUT;
        let ready = format!("http://{GATEWAY}:{READY_PORT}/ready");
        while self.get(&ready).await.is_err() {
            if let Some(exit) = running.exit() {
                bail!("CoreDNS exited with {exit:?}: {}", running.log_tail(5));
            }
            if Instant::now() > deadline {
                bail!("CoreDNS was not ready within {TIMEOUT:?}");
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Returns the response to a GET request on the cluster's networks: to a node, a NodePort or
    /// the control plane.
    pub async fn get(&self, url: &str) -> anyhow::Result<Vec<u8>> {
        self.within_network(&["curl", "-fsS", "--connect-timeout", "5", url])
            .await
    }

    /// Runs a host command in the control plane's network namespace, and returns its output.
    pub async fn within_network(&self, argv: &[&str]) -> anyhow::Result<Vec<u8>> {
        let namespace = self
            .network_namespace()
            .context("this cluster has no network of its own")?;
        let what = argv.join(" ");
        let running = Command::new("nsenter")
            .arg(format!("--net=/run/netns/{namespace}"))
            .args(argv)
            .env("no_proxy", "*")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .run();
        let output = timeout(TIMEOUT, running)
            .await
            .with_context(|| format!("{what} took more than {TIMEOUT:?}"))?
            .map_err(|error| anyhow!("{what}: {error:#}"))?;
        Ok(output.stdout)
    }
}

/// Returns a Service without a selector, because CoreDNS runs as a process and not in Pods.
fn service() -> String {
    format!(
        "apiVersion: v1
kind: Service
metadata: {{name: kube-dns, namespace: kube-system}}
spec:
  clusterIP: {DNS_ADDRESS}
  ports:
  - {{name: dns, port: 53, protocol: UDP}}
  - {{name: dns-tcp, port: 53, protocol: TCP}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: kube-dns
  namespace: kube-system
  labels: {{kubernetes.io/service-name: kube-dns}}
addressType: IPv4
endpoints:
- {{addresses: [\"{GATEWAY}\"], conditions: {{ready: true}}}}
ports:
- {{name: dns, port: 53, protocol: UDP}}
- {{name: dns-tcp, port: 53, protocol: TCP}}
"
    )
}
