//! A virtual machine that boots Kairos: firmware, boot loader, kernel and systemd are real. It runs
//! either a plain kubelet that joins the test cluster, or k0s or k3s as a cluster of its own.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::Node as KubernetesNode;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::config::NodeConfig;
use super::disk::run_script;
use super::network::{self, ALL_PODS, Cable, GATEWAY, MACHINE_GATEWAY, MACHINE_LINK, MAX_NODES};
use super::spec::NodeSpec;
use super::start::{ControlPlane, fresh_uuid, registry_address};
use super::trusted_boot::{self, Signing, TrustedBoot};
use super::{extension, k0s};
use crate::assets::{self, K0S, K3S, Release, Tool, root_file_system};
use crate::command::{Run as _, RunAsync as _};
use crate::dumps::dump_directory;
use crate::forwarder::forward;
use crate::images::{self, Image, PAUSE};
use crate::port::Port;
use crate::supervisor::{Process, ProcessHandle, Supervisor};
use crate::wait;

const SYSTEM: &str = include_str!("../../assets/machine/system.sh");
const DISK: &str = include_str!("../../assets/machine/disk.sh");
const CONTAINERD_UNIT: &str = include_str!("../../assets/machine/containerd.service");
const KUBELET_UNIT: &str = include_str!("../../assets/machine/kubelet.service");
const K0S_UNIT: &str = include_str!("../../assets/machine/k0scontroller.service");
const K3S_UNIT: &str = include_str!("../../assets/machine/k3s.service");

/// Debian packages that make and start a machine.
const PACKAGES: [&str; 9] = [
    "cryptsetup-bin",
    "e2fsprogs",
    "gdisk",
    "mtools",
    "openssh-client",
    "openssl",
    "ovmf",
    "qemu-system-x86",
    "skopeo",
];

/// Debian packages of the Kairos system: those of the table in kairos-init that a virtual machine
/// needs, and what Kubernetes needs.
const SYSTEM_PACKAGES: &[&str] = &[
    "busybox",
    "ca-certificates",
    "conntrack",
    "containernetworking-plugins",
    "cryptsetup-bin",
    "curl",
    "dbus",
    "dosfstools",
    "e2fsprogs",
    "fdisk",
    "gawk",
    "gdisk",
    "gettext-base",
    "iproute2",
    "iptables",
    "jq",
    "kmod",
    "less",
    "linux-image-cloud-amd64",
    "lvm2",
    "openssh-server",
    "parted",
    "procps",
    "rsync",
    "runc",
    "sudo",
    // Has systemd-dissect, with which immucore checks extensions.
    "systemd-container",
    "systemd-resolved",
    "systemd-sysv",
    "systemd-timesyncd",
    "udev",
];
/// What a system that boots with GRUB needs in addition.
const GRUB_PACKAGES: &[&str] = &[
    "dracut",
    "dracut-live",
    "dracut-network",
    "grub-efi-amd64-bin",
    "grub-pc-bin",
    "grub2-common",
    "isc-dhcp-client",
    "lz4",
    "squashfs-tools",
];

/// The files that AuroraBoot and kairos-agent copy to an EFI partition, with their Debian packages.
/// Without them, an upgrade would leave the boot loader alone.
const SIGNED_LOADERS: [(&str, &str); 2] = [
    ("shim-signed", "usr/lib/shim/shimx64.efi.signed"),
    (
        "grub-efi-amd64-signed",
        "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed",
    ),
];

/// The last step of the Kairos installer: installs the GRUB file that falls back from an image that
/// does not boot.
const AFTER_INSTALL: &str = "
mount -o remount,rw /run/initramfs/cos-state
kairos-agent run-stage after-install
mount -o remount,ro /run/initramfs/cos-state
";

/// Environment variable that selects the firmware: `uefi`, or a BIOS.
const FIRMWARE: &str = "KAIROS_E2E_FIRMWARE";

/// Reboots the machine after a delay, so that ssh can return first. The test does not see whether
/// the reboot request fails, so systemd repeats the request until it succeeds, or until the test
/// gives up after [`BOOT`] and stops the machine.
const REBOOT: &str = "systemd-run --property Restart=on-failure --property RestartSec=10 \
    sh -c 'sleep 5; systemctl reboot'";

const RELEASE_FILE: &str = "etc/kairos-release";
/// The file with the cloud config, in the directory of the machine.
const CLOUD_CONFIG: &str = "cloud-config.yaml";

/// Port of the API server of k0s and k3s.
const API_SERVER_PORT: u16 = 6443;

/// MAC addresses of the network card and of the link to the control plane.
const CARDS: [&str; 2] = ["52:54:00:00:00:01", "52:54:00:00:00:02"];

/// Timeout for a command on the machine, such as an upgrade by kairos-agent.
const COMMAND: Duration = Duration::from_mins(20);
/// Timeout for a request to the API server.
const REQUEST: Duration = Duration::from_mins(1);
/// Timeout for a boot until the node is Ready. Without hardware virtualization, the first one takes
/// ten minutes on a busy machine.
const BOOT: Duration = Duration::from_mins(30);

/// How a machine boots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootMode {
    /// Boots with GRUB from a disk that a script has prepared.
    Grub,
    /// Boots with Secure Boot and systemd-boot from a disk that the Kairos installer has encrypted.
    TrustedBoot,
}

/// How a machine runs Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Distribution {
    /// A plain kubelet and containerd, which join the test cluster.
    Kubelet,
    /// k3s, as the only node of its own cluster. It uses only the registry of the test cluster.
    K3s(Release),
    /// k0s, in the same way.
    K0s(Release),
}

impl Distribution {
    /// Returns what the developer supplied with `--k0s` or `--k3s`, and a plain kubelet otherwise.
    pub fn from_environment() -> anyhow::Result<Self> {
        Ok(match (K0S.supplied()?, K3S.supplied()?) {
            (Some(k0s), _) => Self::K0s(k0s),
            (None, Some(k3s)) => Self::K3s(k3s),
            (None, None) => Self::Kubelet,
        })
    }

    /// Returns the release that the machine runs, if it is a cluster of its own.
    pub fn release(&self) -> Option<&Release> {
        match self {
            Self::Kubelet => None,
            Self::K0s(release) | Self::K3s(release) => Some(release),
        }
    }

    /// Returns the path of the admin kubeconfig on the machine, and the host that it names.
    fn kubeconfig(&self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Kubelet => None,
            Self::K0s(_) => Some(("/var/lib/k0s/pki/admin.conf", "localhost")),
            Self::K3s(_) => Some(("/etc/rancher/k3s/k3s.yaml", "127.0.0.1")),
        }
    }

    /// Writes the directories `bin` and `units` that `system.sh` installs (blocking).
    fn stage(&self, directory: &Path) -> anyhow::Result<()> {
        let bin = directory.join("bin");
        let units = directory.join("units");
        fs::create_dir_all(&bin)?;
        fs::create_dir_all(&units)?;
        match self {
            Self::Kubelet => {
                for tool in [Tool::Containerd, Tool::ContainerdShim, Tool::Kubelet] {
                    let binary = assets::tool(tool)?;
                    symlink(&binary, bin.join(binary.file_name().unwrap_or_default()))?;
                }
                fs::write(units.join("containerd.service"), CONTAINERD_UNIT)?;
                fs::write(units.join("kubelet.service"), KUBELET_UNIT)?;
            }
            Self::K0s(k0s) => {
                symlink(&k0s.binary, bin.join("k0s"))?;
                fs::write(units.join("k0scontroller.service"), K0S_UNIT)?;
            }
            Self::K3s(k3s) => {
                symlink(&k3s.binary, bin.join("k3s"))?;
                fs::write(units.join("k3s.service"), K3S_UNIT)?;
            }
        }
        Ok(())
    }
}

/// The files of a Kairos system, made by the real kairos-init.
pub struct System {
    distribution: Distribution,
    root: PathBuf,
    scripts: PathBuf,
    /// `None` with GRUB.
    trusted_boot: Option<TrustedBoot>,
}

impl System {
    /// Builds a Kairos system of this version from Debian packages, in a new directory (blocking).
    /// Needs root.
    pub fn make(
        directory: &Path,
        version: &str,
        distribution: Distribution,
        mode: BootMode,
    ) -> anyhow::Result<Self> {
        let init = assets::kairos_binary("kairos-init")?
            .context("failed to make a Kairos system: supply kairos-init with --kairos-tools")?;
        Self::make_with(init, directory, version, distribution, mode)
    }

    /// Like [`System::make`], with this binary of kairos-init.
    pub fn make_with(
        init: PathBuf,
        directory: &Path,
        version: &str,
        distribution: Distribution,
        mode: BootMode,
    ) -> anyhow::Result<Self> {
        assets::apt_install(&PACKAGES)?;
        let for_boot = match mode {
            BootMode::Grub => GRUB_PACKAGES,
            BootMode::TrustedBoot => {
                assets::apt_install(trusted_boot::PACKAGES)?;
                trusted_boot::SYSTEM_PACKAGES
            }
        };
        let debian = root_file_system::for_release(
            &assets::cache_directory()?,
            root_file_system::MACHINE_RELEASE,
            &[SYSTEM_PACKAGES, for_boot].concat(),
        )?;
        let scripts = directory.join("scripts");
        let root = directory.join(version);
        let write = || -> std::io::Result<()> {
            fs::create_dir_all(&scripts)?;
            fs::create_dir_all(&root)?;
            fs::write(scripts.join("system.sh"), SYSTEM)?;
            fs::write(scripts.join("disk.sh"), DISK)
        };
        write().with_context(|| format!("failed to write to {}", directory.display()))?;
        let kubernetes = directory.join("kubernetes");
        distribution
            .stage(&kubernetes)
            .context("failed to collect the Kubernetes binaries of the machine")?;
        let is_trusted = mode == BootMode::TrustedBoot;
        let trusted = is_trusted.to_string().into();
        let arguments = [
            root.clone(),
            debian,
            init,
            version.into(),
            kubernetes,
            trusted,
        ];
        run_script(&scripts.join("system.sh"), &arguments)?;
        if mode == BootMode::Grub {
            add_signed_loaders(&root).context("failed to add the signed boot loader")?;
        }
        let system = Self {
            distribution,
            root,
            scripts,
            trusted_boot: is_trusted
                .then(|| TrustedBoot::new(directory, version))
                .transpose()?,
        };
        if let Some(Release { name, version, .. }) = system.distribution.release() {
            let release = standard_release(&system.file(RELEASE_FILE)?, name, version);
            fs::write(system.root.join(RELEASE_FILE), release)?;
        }
        Ok(system)
    }

    /// Returns how the system runs Kubernetes.
    pub fn distribution(&self) -> &Distribution {
        &self.distribution
    }

    /// Returns the content of a file. `path` is relative to the root.
    pub fn file(&self, path: &str) -> anyhow::Result<String> {
        let path = self.root.join(path);
        fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))
    }

    /// Calls `make` while the system has a further file, given as its path and its content.
    pub fn with_file(
        &self,
        (path, content): (&str, &str),
        make: impl FnOnce() -> anyhow::Result<Image>,
    ) -> anyhow::Result<Image> {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        fs::write(&path, content)?;
        let image = make();
        fs::remove_file(path)?;
        image
    }

    /// Returns an image layer with another release file, and with signed files that contain it
    /// (blocking). Only for Trusted Boot.
    pub fn signed_layer(&self, release: &str, signing: Signing) -> anyhow::Result<Image> {
        let trusted_boot = self.trusted_boot.as_ref();
        let trusted_boot = trusted_boot.context("the system is not for Trusted Boot")?;
        let own = self.file(RELEASE_FILE)?;
        fs::write(self.root.join(RELEASE_FILE), release)?;
        let layer = trusted_boot.layer(signing);
        fs::write(self.root.join(RELEASE_FILE), own)?;
        layer?.file(RELEASE_FILE, 0o644, release.as_bytes())
    }

    /// Returns a system extension with these scripts, given as paths and contents (blocking). With
    /// Trusted Boot, the key of the installed system signs it.
    pub fn extension(&self, name: &str, scripts: &[(&str, &str)]) -> anyhow::Result<Vec<u8>> {
        let key = self.trusted_boot.as_ref().map(TrustedBoot::installed_key);
        extension::build(name, scripts, key)
            .with_context(|| format!("failed to build the extension {name}"))
    }

    /// Makes the disk, and returns the QEMU options with which the machine boots.
    async fn install(
        &self,
        supervisor: &Supervisor,
        mut config: Value,
        disk: &Path,
    ) -> anyhow::Result<String> {
        if self.trusted_boot.is_some() {
            config["install"] = json!({"device": "/dev/vda", "reboot": true});
        }
        let config_file = disk.with_file_name(CLOUD_CONFIG);
        // JSON is valid YAML.
        fs::write(&config_file, format!("#cloud-config\n{config}\n"))?;
        let Some(trusted_boot) = &self.trusted_boot else {
            let arguments = [self.root.clone(), config_file, disk.to_owned()];
            block_in_place(|| run_script(&self.scripts.join("disk.sh"), &arguments))?;
            return Ok(match std::env::var(FIRMWARE).as_deref() {
                Ok("uefi") => "-m 3072 -bios /usr/share/ovmf/OVMF.fd".to_owned(),
                _ => "-m 3072".to_owned(),
            });
        };
        block_in_place(|| trusted_boot.prepare(CLOUD_CONFIG, disk))?;
        let tpm = supervisor.spawn(&trusted_boot.tpm())?;
        let is_ready = wait::within(REQUEST, async || trusted_boot.tpm_socket().exists()).await;
        ensure!(is_ready, "swtpm has not started: {}", tpm.log_tail(10));
        Ok(trusted_boot.qemu_options())
    }

    /// Returns a container image from which AuroraBoot can build an ISO and a disk (blocking).
    /// Such a machine joins no cluster, so the image has no kubelet.
    pub fn into_core_image(self) -> anyhow::Result<Image> {
        for name in ["containerd", "kubelet"] {
            let units = self.root.join("etc/systemd/system/multi-user.target.wants");
            fs::remove_file(units.join(format!("{name}.service")))?;
            fs::remove_file(self.root.join("usr/bin").join(name))?;
        }
        self.image()
    }

    /// Returns the container image of the system, to which nodes are upgraded (blocking).
    pub fn image(&self) -> anyhow::Result<Image> {
        images::debian_from_archive(&root_file_system::archive(&self.root)?)
    }
}

fn add_signed_loaders(root: &Path) -> anyhow::Result<()> {
    for (package, path) in SIGNED_LOADERS {
        let file = assets::debian_file(root_file_system::MACHINE_RELEASE, package, path)?;
        let target = root.join(path);
        fs::create_dir_all(target.parent().unwrap_or(root))?;
        fs::copy(file, target)?;
    }
    Ok(())
}

/// Adds the keys to /etc/kairos-release that the published Kairos images with Kubernetes have.
fn standard_release(release: &str, distribution: &str, version: &str) -> String {
    let keys = [
        ("KAIROS_VARIANT", "standard"),
        ("KAIROS_SOFTWARE_VERSION", version),
        ("KAIROS_SOFTWARE_VERSION_PREFIX", distribution),
    ];
    let is_replaced = |line: &str| {
        keys.iter()
            .any(|(key, _)| line.split('=').next() == Some(key))
    };
    let kept = release.lines().filter(|line| !is_replaced(line));
    let added = keys.map(|(key, value)| format!("{key}=\"{value}\""));
    let lines: Vec<String> = kept.map(str::to_owned).chain(added).collect();
    lines.join("\n") + "\n"
}

/// A running machine. It stops when its cluster's `Supervisor` is dropped.
pub struct Machine {
    name: String,
    network_namespace: String,
    cable: Cable,
    key: PathBuf,
    console: PathBuf,
    process: ProcessHandle,
    kubeconfig: PathBuf,
    client: Client,
    /// The port at which this process reaches the machine's own API server.
    api_port: Option<Port>,
}

impl Machine {
    /// Installs the system on a new disk below `directory`, starts the machine, and waits until its
    /// node is Ready. Its console is logged to `LOG.log`.
    pub async fn start(
        control_plane: &ControlPlane<'_>,
        directory: &Path,
        name: &str,
        system: &System,
        log: &str,
    ) -> anyhow::Result<Self> {
        let index = u8::try_from(MAX_NODES)?;
        let key = directory.join("ssh-key");
        std::process::Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(&key)
            .stdin(Stdio::null())
            .run()?;
        let public_key = fs::read_to_string(key.with_extension("pub"))?;
        let config = cloud_config(
            control_plane,
            &system.distribution,
            name,
            index,
            &public_key,
        )?;
        let disk = directory.join("disk");
        let firmware = system
            .install(control_plane.supervisor, config, &disk)
            .await?;

        let network_namespace = control_plane.network_namespace.to_owned();
        let cable = network::connect_machine(&network_namespace)?;
        fs::create_dir_all(dump_directory(name))?;
        // Outside the cluster's directory, which is removed when the cluster stops.
        let console = dump_directory(name).join(format!("{log}.log"));
        let command = qemu(&system.distribution, &firmware, &disk, &console);
        let process = Process::new(name, command, directory.join("qemu.log"))
            .network_namespace(&network_namespace);
        let process = control_plane.supervisor.spawn(&process)?;

        let mut machine = Self {
            name: name.to_owned(),
            cable,
            key,
            console,
            process,
            kubeconfig: control_plane
                .supervisor
                .directory()
                .join("admin.kubeconfig"),
            client: control_plane.client.clone(),
            network_namespace,
            api_port: None,
        };
        if let Some((path, host)) = system.distribution.kubeconfig() {
            let port = Port::reserve()?;
            let inside = SocketAddr::new(MACHINE_LINK[1].into(), API_SERVER_PORT);
            let supervisor = control_plane.supervisor;
            forward(supervisor, &machine.network_namespace, port.address, inside)?;
            machine.kubeconfig = directory.join("kubeconfig");
            machine.client = machine.connect(path, host, port.address).await?;
            machine.api_port = Some(port);
        }
        machine.wait_ready("").await?;
        if system.trusted_boot.is_none() {
            machine.run(AFTER_INSTALL).await?;
        }
        Ok(machine)
    }

    /// Waits until the machine has written its kubeconfig for `host`, and returns an admin client.
    async fn connect(
        &self,
        path: &str,
        host: &str,
        api_server: SocketAddr,
    ) -> anyhow::Result<Client> {
        let mut text = Err(anyhow!("it was not requested"));
        let has_started = wait::within(BOOT, async || {
            text = self.run(&format!("cat {path}")).await;
            text.is_ok() || self.process.exit().is_some()
        })
        .await;
        ensure!(has_started, "{path} was not written within {BOOT:?}");
        let own = format!("{host}:{API_SERVER_PORT}");
        let text = text?.replace(&own, &api_server.to_string());
        fs::write(&self.kubeconfig, &text)?;
        let kubeconfig = Kubeconfig::from_yaml(&text)?;
        let options = KubeConfigOptions::default();
        let config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
        Ok(crate::client::from_config(&config)?)
    }

    /// Returns an admin client for the machine's cluster.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the admin kubeconfig of the machine's cluster.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns the content of an admin kubeconfig that works in [`Machine::network_namespace`].
    /// Only for a machine that is a cluster of its own.
    pub fn inner_kubeconfig(&self) -> anyhow::Result<String> {
        let port = self.api_port.as_ref();
        let outer = port.context("the machine has no API server")?.address;
        let inner = format!("{}:{API_SERVER_PORT}", self.address());
        Ok(fs::read_to_string(&self.kubeconfig)?.replace(&outer.to_string(), &inner))
    }

    /// Returns the file with the output of the serial console. It stays after the end of the
    /// cluster.
    pub fn console(&self) -> &Path {
        &self.console
    }

    /// Returns the machine's address in [`Machine::network_namespace`].
    pub fn address(&self) -> Ipv4Addr {
        MACHINE_LINK[1]
    }

    /// Returns the network namespace from which the machine can be reached.
    pub fn network_namespace(&self) -> &str {
        &self.network_namespace
    }

    /// Returns the options with which ssh and scp reach the machine, as the user `kairos`.
    pub fn ssh_options(&self) -> String {
        let key = self.key.display();
        format!(
            "-i {key} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
             -o LogLevel=ERROR -o ConnectTimeout=60"
        )
    }

    /// Returns the command line that runs a command on the machine, which follows as one argument.
    pub fn ssh(&self) -> Vec<String> {
        let line = format!(
            "ip netns exec {} ssh {} kairos@{}",
            self.network_namespace,
            self.ssh_options(),
            self.address()
        );
        line.split(' ').map(str::to_owned).collect()
    }

    /// Runs a shell script on the machine as root, and returns its output.
    pub async fn run(&self, script: &str) -> anyhow::Result<String> {
        let failed = || format!("failed to run {script:?} on {}", self.name);
        let line = self.ssh();
        let quoted = script.replace('\'', r"'\''");
        let running = Command::new(&line[0])
            .args(&line[1..])
            .arg(format!("sudo sh -c '{quoted}'"))
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .read();
        timeout(COMMAND, running)
            .await
            .with_context(failed)?
            .with_context(failed)
    }

    /// Disconnects the network card. The machine still reaches the API server and the registry, as
    /// a control-plane node does.
    pub async fn unplug(&self) -> anyhow::Result<()> {
        self.cable.unplug().await
    }

    /// Connects the network card after [`Machine::unplug`].
    pub async fn plug_in(&self) -> anyhow::Result<()> {
        self.cable.plug_in().await
    }

    /// Reboots the machine, and waits until it is Ready.
    pub async fn reboot(&self) -> anyhow::Result<()> {
        let boot = self.boot_id().await?;
        self.run(REBOOT).await?;
        self.wait_ready(&boot).await
    }

    /// Returns the ID of the boot that the Node reports.
    pub async fn boot_id(&self) -> anyhow::Result<String> {
        let nodes: Api<KubernetesNode> = Api::all(self.client.clone());
        let node = timeout(REQUEST, nodes.get(&self.name)).await??;
        Ok(node.boot_id().unwrap_or_default().to_owned())
    }

    /// Waits until the API server reports the node as Ready with a boot ID other than `left`.
    pub async fn wait_ready(&self, left: &str) -> anyhow::Result<()> {
        let nodes: Api<KubernetesNode> = Api::all(self.client.clone());
        let is_ready = wait::within(BOOT, async || {
            let response = timeout(REQUEST, nodes.get_opt(&self.name)).await;
            let found = response.ok().and_then(Result::ok).flatten();
            let is_back = |node: &KubernetesNode| {
                node.is_ready() && node.boot_id().unwrap_or_default() != left
            };
            self.process.exit().is_some() || found.as_ref().is_some_and(is_back)
        })
        .await;
        if !is_ready || self.process.exit().is_some() {
            bail!(
                "{} was not Ready within {BOOT:?}:\n{}\n{}",
                self.name,
                self.process.log_tail(10),
                fs::read_to_string(&self.console).unwrap_or_default()
            );
        }
        Ok(())
    }
}

/// Returns the QEMU command line. It emulates an old CPU model, because emulating newer
/// instructions costs more than they save, and one CPU, because emulated CPUs spin while they wait
/// for each other.
fn qemu(distribution: &Distribution, firmware: &str, disk: &Path, console: &Path) -> Vec<String> {
    let emulated = "-accel tcg,tb-size=1024 -cpu Nehalem -smp 1";
    let accelerator = match distribution {
        _ if has_hardware_virtualization() => "-accel kvm -cpu host -smp 2".to_owned(),
        // With a real-time clock, the periodic work of k0s and its retries would take the whole
        // emulated CPU. So the machine's clock advances by a nanosecond for each instruction, and
        // falls behind the host's clock.
        Distribution::K0s(_) => format!("{emulated} -icount shift=0 -rtc clock=vm"),
        Distribution::Kubelet | Distribution::K3s(_) => emulated.to_owned(),
    };
    let [card, link] = CARDS;
    format!(
        "qemu-system-x86_64 {accelerator} {firmware} -display none \
         -machine graphics=off -no-user-config -nodefaults \
         -serial file:{} -drive file={},if=none,id=disk,format=raw,cache=unsafe,discard=unmap \
         -device virtio-blk-pci,drive=disk,bootindex=0 \
         -netdev tap,id=card,ifname=machine,script=no,downscript=no \
         -device virtio-net-pci,netdev=card,mac={card} \
         -netdev tap,id=link,ifname=machine-link,script=no,downscript=no \
         -device virtio-net-pci,netdev=link,mac={link} \
         -device virtio-rng-pci",
        console.display(),
        disk.display()
    )
    .split_whitespace()
    .map(str::to_owned)
    .collect()
}

/// Returns `true` if KVM uses hardware virtualization. Other kinds of KVM run only guests built for
/// them.
pub fn has_hardware_virtualization() -> bool {
    let is_loaded = |module: &&str| Path::new("/sys/module").join(module).exists();
    Path::new("/dev/kvm").exists() && ["kvm_intel", "kvm_amd"].iter().any(is_loaded)
}

/// Returns the cloud config with the node's files and a user with full privileges.
fn cloud_config(
    control_plane: &ControlPlane<'_>,
    distribution: &Distribution,
    name: &str,
    index: u8,
    public_key: &str,
) -> anyhow::Result<Value> {
    let authority = control_plane.authority;
    let address = network::address(index);
    let config = NodeConfig {
        spec: &NodeSpec::new(name),
        address,
        pod_range: network::pod_range(index),
        control_group: None,
        machine_id: fresh_uuid()?,
        api_server: control_plane.api_server,
        registry: registry_address(),
        cluster_dns: control_plane.cluster_dns,
        authority: authority.certificate(),
        kubelet: authority.issue(
            &format!("system:node:{name}"),
            Some("system:nodes"),
            &[address.to_string()],
        )?,
        proxy: authority.issue("system:kube-proxy", None, &[])?,
    };
    let mut files = config.files();
    match distribution {
        Distribution::Kubelet => {
            let needed = ["etc/kubernetes/", "etc/containerd/", "etc/cni/"];
            files.retain(|(path, _)| needed.iter().any(|prefix| path.starts_with(prefix)));
        }
        Distribution::K0s(_) => {
            let needed = ["etc/containerd/certs.d/", "etc/cni/"];
            files.retain(|(path, _)| needed.iter().any(|prefix| path.starts_with(prefix)));
            files.extend(k0s::files(MACHINE_LINK[1], None));
        }
        Distribution::K3s(_) => {
            files.retain(|(path, _)| path.starts_with("etc/cni/"));
            files.push(("etc/rancher/k3s/config.yaml", k3s_config(name).to_string()));
            let registry = format!("http://{}", registry_address());
            let mirrors = json!({"mirrors": {"*": {"endpoint": [registry]}}});
            files.push(("etc/rancher/k3s/registries.yaml", mirrors.to_string()));
        }
    }
    let [card, link] = CARDS;
    let [there, here] = MACHINE_LINK;
    files.push((
        "etc/systemd/network/10-card.network",
        format!(
            "[Match]\nMACAddress={card}\n[Network]\nAddress={address}/24\n\
             Gateway={MACHINE_GATEWAY}\n"
        ),
    ));
    files.push((
        "etc/systemd/network/10-link.network",
        format!(
            "[Match]\nMACAddress={link}\n[Network]\nAddress={here}/24\n[Route]\n\
             Destination={GATEWAY}/32\nGateway={there}\n"
        ),
    ));
    files.push((
        "etc/sudoers.d/admin",
        "%admin ALL=(ALL) NOPASSWD: ALL\n".to_owned(),
    ));
    let entries: Vec<Value> = files
        .into_iter()
        .map(|(path, content)| {
            json!({
                "path": format!("/{path}"), "permissions": 0o644, "content": content,
            })
        })
        .collect();
    // Replaces only the name that Kairos generates. Since v4.4.0, Kairos does so in the first boot
    // alone, and a step that ran in each boot would hide a name that a bad change has left behind.
    let host_name = json!({
        "if": "grep -q ^kairos- /etc/hostname",
        "hostname": name,
        "commands": [format!("echo {name} > /usr/local/etc/hostname")],
    });
    Ok(json!({
        "users": [{
            "name": "kairos", "groups": ["admin"], "ssh_authorized_keys": [public_key.trim()],
        }],
        "stages": {"initramfs": [host_name, {"files": entries}]},
    }))
}

/// Returns the k3s configuration. The server certificate includes the address for the tests. The
/// packaged components are disabled because the test registry lacks their images, and Debian's CNI
/// plugins replace flannel.
fn k3s_config(name: &str) -> Value {
    json!({
        "node-name": name,
        "tls-san": [MACHINE_LINK[1]],
        "pause-image": PAUSE,
        "flannel-backend": "none",
        "disable-network-policy": true,
        "disable": ["coredns", "local-storage", "metrics-server", "servicelb", "traefik"],
        "cluster-cidr": ALL_PODS,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn k3s_system_has_standard_release_keys() {
        let core = "KAIROS_VARIANT=\"core\"\nKAIROS_VERSION=\"v3.6.0\"\n";
        let expected = "KAIROS_VERSION=\"v3.6.0\"\nKAIROS_VARIANT=\"standard\"\n\
            KAIROS_SOFTWARE_VERSION=\"v1.35.1+k3s1\"\nKAIROS_SOFTWARE_VERSION_PREFIX=\"k3s\"\n";
        assert_eq!(standard_release(core, "k3s", "v1.35.1+k3s1"), expected);
    }
}
