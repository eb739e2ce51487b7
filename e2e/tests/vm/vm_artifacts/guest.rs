//! A virtual machine that boots built files as they are. It can reach no other host, and the test
//! reaches its SSH server and its web installer through ports on loopback.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use e2e::cluster::dump_directory;
use e2e::command::Run as _;
use e2e::nodes::has_hardware_virtualization;
use e2e::port::Port;
use e2e::supervisor::{Process, ProcessHandle, Supervisor};
use tokio::process::Command;
use tokio::time::timeout;

/// Timeout for a command on the machine.
const COMMAND: Duration = Duration::from_mins(10);
/// The password that Kairos and AuroraBoot give to the user `kairos` by default.
const PASSWORD: &str = "kairos";

/// What a client can log in with.
pub(super) struct Credentials {
    key: PathBuf,
    /// A script that answers the prompt for a password.
    askpass: PathBuf,
}

impl Credentials {
    pub(super) fn generate(directory: &Path) -> Self {
        let key = directory.join("ssh-key");
        std::process::Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(&key)
            .stdin(Stdio::null())
            .run()
            .unwrap();
        let askpass = directory.join("askpass");
        fs::write(&askpass, format!("#!/bin/sh\necho {PASSWORD}\n")).unwrap();
        fs::set_permissions(&askpass, Permissions::from_mode(0o755)).unwrap();
        Self { key, askpass }
    }

    /// Returns the cloud config of docs/osartifacts.md with the public key.
    pub(super) fn cloud_config(&self) -> String {
        let key = fs::read_to_string(self.key.with_extension("pub")).unwrap();
        format!(
            "#cloud-config\nusers:\n- name: kairos\n  groups: [admin]\n  \
             ssh_authorized_keys: [\"{}\"]\n",
            key.trim()
        )
    }
}

pub(super) struct Guest<'a> {
    credentials: &'a Credentials,
    process: ProcessHandle,
    console: PathBuf,
    ssh: Port,
    web: Port,
}

impl<'a> Guest<'a> {
    /// Starts QEMU with a CD and further `options`. The console is logged to `NAME.log`.
    pub(super) fn start(
        supervisor: &Supervisor,
        credentials: &'a Credentials,
        name: &str,
        cd: &Path,
        options: &str,
    ) -> Self {
        // This model is one of AMD's, so Linux leaves out the slow isolation of page tables.
        let accelerator = if has_hardware_virtualization() {
            "-accel kvm -cpu host"
        } else {
            "-accel tcg,tb-size=1024 -cpu qemu64"
        };
        let ssh = Port::reserve().unwrap();
        let web = Port::reserve().unwrap();
        fs::create_dir_all(dump_directory("machine")).unwrap();
        let console = dump_directory("machine").join(format!("{name}.log"));
        let command = format!(
            "qemu-system-x86_64 {accelerator} -m 3072 -display none -machine graphics=off \
             -no-user-config -nodefaults -serial file:{} {options} \
             -drive file={},if=none,id=cd,media=cdrom -device virtio-scsi-pci \
             -device scsi-cd,drive=cd,bootindex=1 \
             -netdev user,id=card,restrict=on,hostfwd=tcp:{}-:22,hostfwd=tcp:{}-:8080 \
             -device virtio-net-pci,netdev=card -device virtio-rng-pci",
            console.display(),
            cd.display(),
            ssh.address,
            web.address,
        );
        let log = supervisor.directory().join(format!("{name}-qemu.log"));
        let process = Process::new(name, command.split_whitespace(), log);
        Self {
            credentials,
            process: supervisor.spawn(&process).unwrap(),
            console,
            ssh,
            web,
        }
    }

    pub(super) fn console(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.console).unwrap()).into_owned()
    }

    async fn ssh(&self, options: &str, script: &str) -> Output {
        let log = self.process.log_tail(10);
        assert!(self.process.exit().is_none(), "QEMU has ended: {log}");
        let common = format!(
            "-F none -p {} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
             -o LogLevel=ERROR -o ConnectTimeout=60 -o ServerAliveInterval=30 {options} kairos@{}",
            self.ssh.address.port(),
            self.ssh.address.ip(),
        );
        let running = Command::new("ssh")
            .args(common.split_whitespace())
            .arg(script)
            .env("SSH_ASKPASS", &self.credentials.askpass)
            .env("SSH_ASKPASS_REQUIRE", "force")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        timeout(COMMAND, running).await.unwrap().unwrap()
    }

    /// Logs in with the key, and returns the output of the script if the script succeeds.
    pub(super) async fn run(&self, script: &str) -> Option<String> {
        let key = self.credentials.key.display();
        let options = format!("-i {key} -o IdentitiesOnly=yes -o BatchMode=yes");
        let Output { status, stdout, .. } = self.ssh(&options, script).await;
        status.success().then(|| String::from_utf8(stdout).unwrap())
    }

    pub(super) async fn accepts_password(&self) -> bool {
        let options = "-o PubkeyAuthentication=no -o NumberOfPasswordPrompts=1";
        self.ssh(options, "true").await.status.success()
    }

    /// Sets the default password, as Kairos would have without the operator.
    pub(super) async fn set_password(&self) {
        let script = format!("echo kairos:{PASSWORD} | sudo chpasswd");
        self.run(&script).await.unwrap();
    }

    pub(super) async fn serves_web_installer(&self) -> bool {
        let request = Command::new("curl")
            .args(["--silent", "--noproxy", "*", "--max-time", "20"])
            .arg(format!("http://{}/", self.web.address))
            .output();
        request.await.unwrap().status.success()
    }
}

impl Drop for Guest<'_> {
    fn drop(&mut self) {
        self.process.kill().ok();
    }
}
