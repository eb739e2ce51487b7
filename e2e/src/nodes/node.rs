//! A running node, and the faults that a test can inject into it.

use std::fs;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::Node as KubernetesNode;
use kube::{Api, Client};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::time::{Instant, sleep, timeout};

use super::history::{Boot, End, read};
use super::network::Cable;
use super::spec::BootState;
use crate::supervisor::ProcessHandle;
use crate::wait::{self, TIMEOUT};

/// Timeout for a request to the API server.
const REQUEST: Duration = Duration::from_secs(10);

/// Environment variable set on every process of a node's boot. Its value is the node's directory.
pub(super) const DIRECTORY_VARIABLE: &str = "NODE_DIRECTORY";

/// Polling interval of the functions that wait.
const INTERVAL: Duration = Duration::from_millis(200);

/// A node. It keeps running when this is dropped, and stops with its `Supervisor`.
#[derive(Clone)]
pub struct Node {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
    /// Directory with the node's files outside its own file system. The scripts define the file
    /// names.
    pub(super) directory: PathBuf,
    pub(super) firmware: ProcessHandle,
    pub(super) cable: Cable,
    pub(super) client: Client,
}

impl Node {
    /// Returns the name of the Node object.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the node's internal address, which is reachable from the control plane's network
    /// namespace.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the boot ID of the current boot, or of the last boot if the node is off.
    pub fn boot_id(&self) -> anyhow::Result<String> {
        let boots = self.boots()?;
        boots
            .last()
            .map(|boot| boot.boot_id.clone())
            .with_context(|| format!("node {} has not booted yet", self.name))
    }

    /// Returns all boots so far, first boot first.
    pub fn boots(&self) -> anyhow::Result<Vec<Boot>> {
        let path = self.directory.join("boots");
        match fs::read_to_string(&path) {
            Ok(text) => read(&text).with_context(|| format!("failed to read {}", path.display())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
        }
    }

    /// Returns a file written by the node or by a Pod with a host mount. `path` is absolute.
    /// Returns `None` if the file has not been written.
    pub fn written_file(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.written_path(path)).ok()
    }

    /// Returns the path on this machine of a file that the node, or a Pod with a host mount, has
    /// written. `path` is absolute.
    pub fn written_path(&self, path: &str) -> PathBuf {
        self.directory
            .join("upper")
            .join(path.trim_start_matches('/'))
    }

    /// Returns a file as the running node sees it. `path` is absolute. Returns none if the file
    /// does not exist or the node is off.
    pub fn seen_file(&self, path: &str) -> Option<String> {
        let root = format!("/proc/{}/root", self.init().ok()?);
        fs::read_to_string(format!("{root}{path}")).ok()
    }

    /// Writes a file as a process of the running node would write it. `path` is absolute.
    pub fn write_seen_file(&self, path: &str, content: &str) -> anyhow::Result<()> {
        let failed = || format!("failed to write {path} of node {}", self.name);
        let init = self.init().with_context(failed)?;
        // Fails if the process with this ID no longer belongs to the node.
        let _init = self.process(init).with_context(failed)?;
        fs::write(format!("/proc/{init}/root{path}"), content).with_context(failed)
    }

    /// Returns a file of the node's state partition, if it exists: a system that the stand-in for
    /// `kairos-agent` stores (`active`, `passive`, `recovery`), or its `calls`.
    pub fn state_file(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.directory.join("state").join(name)).ok()
    }

    /// Cuts the power: all processes of the node are killed without warning. The node stays off
    /// until [`Node::power_on`]. Between two boots, this waits for the next one.
    pub async fn power_cut(&self) -> anyhow::Result<()> {
        self.end_with(Signal::KILL).await
    }

    /// Shuts the node down gracefully, without notifying the cluster. The node stays off until
    /// [`Node::power_on`].
    pub async fn stop(&self) -> anyhow::Result<()> {
        self.end_with(Signal::USR2).await
    }

    /// Reboots the node in order, as an administrator would, and waits until it is Ready again.
    pub async fn reboot(&self) -> anyhow::Result<()> {
        let before = self.boots()?.len();
        self.signal(Signal::TERM)?;
        self.until(|boots| boots.len() > before, "boot").await?;
        self.wait_ready().await
    }

    /// Disconnects the node's network. Its Pods continue to run, but neither they nor its kubelet
    /// reach anything outside the node.
    pub async fn unplug(&self) -> anyhow::Result<()> {
        let failed = || format!("failed to unplug node {}", self.name);
        self.cable.unplug().await.with_context(failed)
    }

    /// Connects a node after [`Node::unplug`].
    pub async fn plug_in(&self) -> anyhow::Result<()> {
        let failed = || format!("failed to plug node {} in", self.name);
        self.cable.plug_in().await.with_context(failed)
    }

    /// Changes /etc/kairos-release and /proc/cmdline for the next boot. The node must be off.
    pub fn change_system(&self, kairos_release: &str, state: BootState) -> anyhow::Result<()> {
        self.change("upper/etc/kairos-release", kairos_release)?;
        self.change("cmdline", &state.command_line())
    }

    /// Changes the marker file in /run/cos for the next boot. The node must be off.
    pub fn change_marker(&self, state: BootState) -> anyhow::Result<()> {
        self.ensure_off()?;
        write_marker(&self.directory, state)
            .with_context(|| format!("failed to change the marker file of node {}", self.name))
    }

    fn change(&self, file: &str, content: &str) -> anyhow::Result<()> {
        self.ensure_off()?;
        fs::write(self.directory.join(file), content)
            .with_context(|| format!("failed to change {file} of node {}", self.name))
    }

    fn ensure_off(&self) -> anyhow::Result<()> {
        ensure!(
            self.boots()?.last().is_none_or(|boot| boot.end.is_some()),
            "node {} is on: stop it first",
            self.name
        );
        Ok(())
    }

    /// Makes each reboot last until [`Node::power_on`].
    pub fn stay_off_at_reboots(&self) -> anyhow::Result<()> {
        fs::write(self.directory.join("stay-off"), "")
            .with_context(|| format!("failed to keep node {} off", self.name))
    }

    /// Undoes [`Node::stay_off_at_reboots`].
    pub fn come_back_at_reboots(&self) -> anyhow::Result<()> {
        fs::remove_file(self.directory.join("stay-off"))
            .with_context(|| format!("failed to let node {} come back", self.name))
    }

    /// Boots a node that is off.
    pub async fn power_on(&self) -> anyhow::Result<()> {
        let before = self.boots()?;
        ensure!(
            before.last().is_none_or(|boot| boot.end.is_some()),
            "node {} is already on",
            self.name
        );
        fs::write(self.directory.join("power-on"), "")
            .with_context(|| format!("failed to power on node {}", self.name))?;
        self.until(|boots| boots.len() > before.len(), "boot").await
    }

    /// Waits until the API server reports the current boot of the node as Ready.
    pub async fn wait_ready(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let nodes: Api<KubernetesNode> = Api::all(self.client.clone());
        let mut last = "the API server does not know it".to_owned();
        loop {
            if let Some(boot) = self.boots()?.last() {
                if matches!(boot.end, Some(End::Failed(_))) {
                    bail!("node {} did not stay up:\n{}", self.name, self.diagnosis());
                }
                match timeout(REQUEST, nodes.get_opt(&self.name)).await {
                    Ok(Ok(Some(node))) if is_ready(&node, &boot.boot_id) => return Ok(()),
                    Ok(Ok(Some(_))) => {
                        "it is not Ready with its present boot".clone_into(&mut last);
                    }
                    Ok(Ok(None)) => {}
                    Ok(Err(error)) => last = error.to_string(),
                    Err(_) => "the API server did not answer in time".clone_into(&mut last),
                }
            } else if self.firmware.exit().is_some() {
                bail!(
                    "the firmware of node {} exited:\n{}",
                    self.name,
                    self.diagnosis()
                );
            }
            if Instant::now() > deadline {
                bail!(
                    "node {} was not Ready within {TIMEOUT:?} ({last}):\n{}",
                    self.name,
                    self.diagnosis()
                );
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns the last lines of the node's own logs, for messages.
    pub fn diagnosis(&self) -> String {
        let services = ["containerd", "kubelet", "kube-proxy", "k0s"].map(|service| {
            let log = self
                .written_file(&format!("var/log/{service}.log"))
                .unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(10)..].join("\n");
            format!("--- {service} ---\n{tail}\n")
        });
        format!(
            "--- firmware ---\n{}\n{}",
            self.firmware.log_tail(10),
            services.concat()
        )
    }

    async fn end_with(&self, signal: Signal) -> anyhow::Result<()> {
        let mut sent = Ok(());
        wait::until(async || {
            sent = self.signal(signal);
            sent.is_ok()
        })
        .await;
        sent.with_context(|| format!("failed to end node {}: is it on?", self.name))?;
        self.until(
            |boots| boots.last().is_some_and(|boot| boot.end.is_some()),
            "end",
        )
        .await
    }

    /// Sends a signal to the node's first process.
    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let process = self.process(self.init()?)?;
        let power_cut = self.directory.join("power-cut");
        if signal == Signal::KILL {
            // The file tells firmware.sh that this end is a power cut.
            fs::write(&power_cut, "")?;
        }
        if let Err(error) = pidfd_send_signal(&process, signal) {
            // The node has exited on its own in the meantime, so its next exit is not a power cut.
            fs::remove_file(&power_cut).ok();
            return Err(error.into());
        }
        Ok(())
    }

    /// Returns the process ID of the node's init process in the machine's PID namespace.
    pub(super) fn init(&self) -> anyhow::Result<i32> {
        let pid = fs::read_to_string(self.directory.join("init.pid"))?;
        Ok(pid.trim().parse()?)
    }

    /// Returns a handle of a process of this node. Fails for other processes.
    pub(super) fn process(&self, pid: i32) -> anyhow::Result<OwnedFd> {
        let known = Pid::from_raw(pid).context("no process id")?;
        let process = pidfd_open(known, PidfdFlags::empty())?;
        // The handle refers to one process even if its PID is reused, so check the process's
        // identity only after opening it.
        let [own, its] = [
            "/proc/self/ns/pid".to_owned(),
            format!("/proc/{pid}/ns/pid"),
        ]
        .map(fs::read_link);
        let marker = format!("{DIRECTORY_VARIABLE}={}", self.directory.display());
        let environment = fs::read(format!("/proc/{pid}/environ"))?;
        let is_ours = environment
            .split(|byte| *byte == 0)
            .any(|entry| entry == marker.as_bytes());
        ensure!(
            is_ours && own? != its?,
            "process {pid} is not one of node {}: not touched",
            self.name
        );
        Ok(process)
    }

    async fn until(&self, holds: impl Fn(&[Boot]) -> bool, what: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !holds(&self.boots()?) {
            ensure!(
                Instant::now() < deadline,
                "node {} did not {what} within {TIMEOUT:?}",
                self.name
            );
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}

/// Writes the marker file in /run/cos for the next boot.
pub(super) fn write_marker(directory: &Path, state: BootState) -> std::io::Result<()> {
    let markers = directory.join("run/cos");
    if markers.exists() {
        fs::remove_dir_all(&markers)?;
    }
    fs::create_dir_all(&markers)?;
    match state.marker_file() {
        Some(file) => fs::write(markers.join(file), "1"),
        None => Ok(()),
    }
}

fn is_ready(node: &KubernetesNode, boot_id: &str) -> bool {
    node.is_ready() && node.boot_id() == Some(boot_id)
}
