//! Simulates a machine after an upgrade: its boot menu, its clock and its API server's responses.
//! The commands that the watchdog calls are fakes in one directory. That is the only directory in
//! its PATH, so that no test can reboot the real machine or mount anything on it.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use api_types::agent::{Step, UpgradeCode, UpgradeOptions, UpgradeStage};
use clap::Parser as _;
use kairos_host::commands::Commands;
use node_agent::steps::container::{Container, FileSystemSize, Kernel, Linux};
use node_agent::steps::upgrade::watchdog::SCRIPT;

pub(crate) const CONFIG: &str = "oem/95_rollback_watchdog.yaml";
pub(crate) const SECOND_CONFIG: &str = "usr/local/cloud-config/95_rollback_watchdog.yaml";
/// The NodeOp that changes the configuration.
pub(crate) const OWNER: &str = "default/change@1";
pub(crate) const ASSESSMENT: &str = "run/initramfs/cos-state/boot_assessment";

/// The preamble of every fake. Fakes that write count down to a power failure, which kills all
/// processes.
const FAKE: &str = r#"#!/bin/sh
read -r now _ < "$HOST_DIR/proc/uptime"
now=${now%.*}
case ${0##*/} in
mount | grub2-editenv | rm | rsync | sync | journalctl | systemctl)
    if [ -e "$HOST_DIR/cut" ]; then
        read -r left < "$HOST_DIR/cut"
        left=$((left - 1))
        echo "$left" > "$HOST_DIR/cut"
        [ "$left" -gt 0 ] || kill -9 0
    fi
    ;;
esac
"#;
const FAKES: [(&str, &str); 11] = [
    (
        "chroot",
        r#"shift
[ "$1" != cat ] || set -- cat "$HOST_DIR$2"
exec "$@""#,
    ),
    // Responds with the entry of /world/api for the current uptime.
    (
        "curl",
        r#"for url; do
    case $option in
    --cacert | --cert | --key) read -r text < "$url"; [ "$text" = secret ] || exit 58 ;;
    esac
    option=$url
done
[ "$url" != http://10.0.0.1/ ] || exit 7
echo "$url" >> "$HOST_DIR/urls"
while read -r from state; do
    [ "$now" -lt "$from" ] || is=$state
done < "$HOST_DIR/api"
read -r boot < "$HOST_DIR/proc/sys/kernel/random/boot_id"
ready=True annotations=
case $is in
silent) exit 28 ;;
broken) echo '{"kind": "Status", "code": 500}' && exit ;;
absent) boot=previous ready=Unknown ;;
starting) ready=False ;;
claimed) annotations='"operator.kairos.io/claimed-by": "default/change@1"' ;;
joined) annotations='"operator.kairos.io/cordoned-by": "default/change@1"' ;;
unverified) annotations='"operator.kairos.io/pending-verification": "{}"' ;;
esac
cat << NODE
{
  "kind": "Node",
  "metadata": {
    "labels": {"node-role.kubernetes.io/control-plane": ""},
    "annotations": {$annotations},
    "managedFields": [{"fieldsV1": {"f:operator.kairos.io/pending-verification": {}}}]
  },
  "status": {
    "conditions": [
      {"type": "MemoryPressure", "status": "False"},
      {"type": "Ready", "status": "$ready"}
    ],
    "nodeInfo": {"bootID": "$boot"}
  }
}
NODE"#,
    ),
    ("ip", "echo 'default via 10.0.0.1 dev eth0 proto dhcp'"),
    (
        "mount",
        r#"case $2 in
remount,rw) mode=rw ;;
remount,ro) mode=ro ;;
esac
echo "/dev/vda3 $3 ext4 $mode,relatime 0 0" > "$HOST_DIR/proc/mounts""#,
    ),
    (
        "grub2-editenv",
        r#"file=$HOST_DIR$1
shift 2
case $file in
*cos-state*) grep -q ' rw,' "$HOST_DIR/proc/mounts" || exit 1 ;;
esac
for pair; do
    { grep -v "^${pair%%=*}=" "$file"; echo "$pair"; } > "$file.new"
    mv "$file.new" "$file"
done"#,
    ),
    ("rm", r#"exec /bin/rm "$@""#),
    ("rsync", r#"exec /usr/bin/rsync "$@""#),
    ("sync", ""),
    ("journalctl", "echo 'failed to run Kubelet: no such flag'"),
    (
        "systemctl",
        r#"[ "$1" != reboot ] || echo "$now" > "$HOST_DIR/rebooted""#,
    ),
    // Time advances only here. Kairos clears the boot assessment some time after the watchdog has
    // started.
    (
        "sleep",
        r#"read -r step < "$HOST_DIR/step"
echo "$((now + step)).00 0.00" > "$HOST_DIR/proc/uptime"
if [ -e "$HOST_DIR/clears" ]; then
    /bin/rm "$HOST_DIR/clears"
    printf 'enable_boot_assessment=\nboot_assessment_tentative=\n' \
        > "$HOST_DIR/run/initramfs/cos-state/boot_assessment"
fi
[ ! -e "$HOST_DIR/event" ] || . "$HOST_DIR/event""#,
    ),
];

/// Real commands that are safe to use because they only read and write text.
const REAL: [&str; 14] = [
    "base64", "cat", "cksum", "cut", "dd", "grep", "head", "mkdir", "mv", "sed", "sh", "tail",
    "tr", "wc",
];

/// The value of `certificate-authority-data` decodes to `secret`.
const KUBECONFIG: &str = "clusters:
- cluster:
    certificate-authority-data: c2VjcmV0Cg==
    server: https://127.0.0.1:6443
users:
- user:
    client-certificate: /var/lib/kubelet/kubelet.pem
    client-key: /var/lib/kubelet/kubelet.pem
";

const ARP: &str = "IP address       HW type     Flags       HW address            Mask     Device
10.0.0.1         0x1         0x2         02:00:00:00:00:01     *        eth0
";

/// The system that is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    New,
    Previous,
}

pub(crate) struct Machine {
    directory: tempfile::TempDir,
    shell: &'static str,
}

impl Machine {
    /// Creates a control-plane node with a new active system. `seconds` is fallbackAfterSeconds,
    /// and `api` lists what the API server reports about the node from each uptime on.
    pub(crate) fn upgraded(shell: &'static str, seconds: u32, api: &str) -> Self {
        let machine = Self {
            directory: tempfile::tempdir().unwrap(),
            shell,
        };
        machine.write("etc/kubernetes/kubelet.conf", KUBECONFIG);
        machine.write("var/lib/kubelet/kubelet.pem", "secret\n");
        machine.write("oem/grubenv", "next_entry=cos\n");
        machine.write(
            ASSESSMENT,
            "enable_boot_assessment=yes\nboot_assessment_tentative=\n",
        );
        machine.write_images('n', 'f');
        machine.write("proc/sys/kernel/random/boot_id", "b\n");
        machine.write("proc/net/arp", ARP);
        machine.write("proc/uptime", "9000.00 9000.00\n");
        machine.write("step", &format!("{}\n", seconds / 15));
        for (name, text) in FAKES {
            machine.write(&format!("drafts/{name}"), &format!("{FAKE}{text}\n"));
        }
        // A child process writes the executables. If this process wrote them, a process forked
        // concurrently by another test could hold them open for writing, which would prevent
        // running them.
        let install = "cp -r drafts bin && chmod +x bin/* && for binary; do ln -s \"$(command -v \
            $binary)\" bin; done";
        let status = Command::new("sh")
            .args(["-c", install, "install"])
            .args(REAL)
            .arg(shell)
            .current_dir(machine.directory.path())
            .status();
        assert!(status.unwrap().success());
        machine.arm(seconds);
        machine.write("api", &format!("{}\n", api.replace(", ", "\n")));
        machine
    }

    /// Performs the watchdog's trial run before the reboot, and writes the line of the cloud config
    /// that the watchdog reads.
    pub(crate) fn arm(&self, seconds: u32) {
        self.write("api", "0 joined\n");
        let facts = self.run(&["check", "node-1"]);
        assert_eq!(facts.split(' ').count(), 6, "{facts}");
        let line = format!("watchdog.sh watch {seconds} {seconds} {facts}");
        for config in [CONFIG, SECOND_CONFIG] {
            self.write(config, &line);
        }
    }

    /// Writes both images. Each letter stands for a file system.
    pub(crate) fn write_images(&self, active: char, passive: char) {
        for (name, letter) in [("active", active), ("passive", passive)] {
            let path = format!("run/initramfs/cos-state/cOS/{name}.img");
            self.write(&path, &letter.to_string().repeat(2048));
        }
    }

    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.directory.path().join(path)
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub(crate) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap_or_default()
    }

    /// Boots as GRUB does with the Kairos configuration, and runs the watchdog until it exits.
    /// Returns the booted system and the watchdog's output.
    pub(crate) fn boot(&self) -> (System, String) {
        let chosen = self.read("oem/grubenv").contains("next_entry=cos");
        self.write("oem/grubenv", "next_entry=\n");
        let assessment = self.read(ASSESSMENT);
        let system = if !chosen && assessment.contains("boot_assessment_tentative=yes") {
            System::Previous
        } else {
            System::New
        };
        if !chosen && system == System::New && assessment.contains("enable_boot_assessment=yes") {
            let text = assessment.replace("tentative=", "tentative=yes");
            self.write(ASSESSMENT, &text);
        }
        let name = match system {
            System::New => "active",
            System::Previous => "passive",
        };
        if system == System::New {
            self.write("clears", "");
        }
        (system, self.start(name))
    }

    /// Runs the watchdog in a boot of this system.
    pub(crate) fn start(&self, system: &str) -> String {
        let before = self.read("proc/sys/kernel/random/boot_id");
        self.write("proc/sys/kernel/random/boot_id", &format!("b{before}"));
        self.write("proc/uptime", "60.00 100.00\n");
        fs::remove_dir_all(self.path("run/rollback-watchdog")).ok();
        let state = "/dev/vda3 /run/initramfs/cos-state ext4 ro,relatime 0 0\n";
        self.write("proc/mounts", state);
        self.write(
            "proc/cmdline",
            &format!("cos-img/filename=/cOS/{system}.img\n"),
        );
        self.run_from_hook("boot");
        // A power cut also ends the boot before the watchdog's unit starts.
        if self.read("cut").trim() == "0" {
            return String::new();
        }
        self.watch()
    }

    /// Runs the watchdog in the current boot.
    pub(crate) fn watch(&self) -> String {
        self.run_from_hook("watch")
    }

    fn run_from_hook(&self, command: &str) -> String {
        let config = self.read(CONFIG) + &self.read(SECOND_CONFIG);
        let line = config
            .lines()
            .find_map(|line| line.split_once(&format!("watchdog.sh {command} ")));
        let Some((_, arguments)) = line else {
            return String::new();
        };
        let arguments: Vec<&str> = [command].into_iter().chain(arguments.split(' ')).collect();
        self.run(&arguments)
    }

    /// Runs a step of `node-agent configuration`. Returns its termination message if it fails.
    pub(crate) fn step(&self, step: &str, owner: &str) -> Result<(), String> {
        let line = format!("node-agent configuration {step} --owner={owner} --seconds=1800");
        let node_agent::Step::Configuration(args) =
            node_agent::Args::parse_from(line.split(' ')).step
        else {
            return Err(line);
        };
        let variables = [
            ("HOST_DIR".into(), self.directory.path().into()),
            ("NODE_NAME".into(), "node-1".into()),
        ];
        let container = Container {
            root: self.path("image"),
            commands: Commands::new(variables, fs::File::create(self.path("log")).unwrap()),
            kernel: self,
        };
        node_agent::steps::configuration::run(&args, &container)
            .map(drop)
            .map_err(|failure| failure.result.to_string())
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> String {
        let output = Command::new(self.shell)
            .args(["-c", SCRIPT, "watchdog"])
            .args(arguments)
            .env("PATH", self.path("bin"))
            .env("HOST_DIR", self.directory.path())
            // A simulated power failure kills this process group.
            .process_group(0)
            .output()
            .unwrap();
        assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs the node agent's preflight for the image that the machine was upgraded to.
    pub(crate) fn preflight(&self, stage: UpgradeStage) -> Option<UpgradeCode> {
        for path in ["etc/kairos-release", "image/etc/kairos-release"] {
            self.write(path, "KAIROS_VERSION=v2\n");
        }
        let variables = [("HOST_DIR", self.path("")), ("PATH", self.path("bin"))];
        let variables = variables.map(|(name, path)| (name.into(), path.into()));
        let container = Container {
            root: self.path("image"),
            commands: Commands::new(variables, fs::File::create(self.path("log")).unwrap()),
            kernel: &Linux,
        };
        let options = UpgradeOptions {
            stage,
            ..UpgradeOptions::default()
        };
        let args = node_agent::Args::parse_from(options.command(Step::Preflight, &[]));
        let node_agent::Step::Upgrade(args) = args.step else {
            return None;
        };
        node_agent::steps::upgrade::run(&args, &container)
            .unwrap_or_else(|failure| failure.result)
            .code()
    }

    /// Returns the uptime at which the watchdog rebooted the node.
    pub(crate) fn rebooted_at(&self) -> Option<u32> {
        self.read("rebooted").trim().parse().ok()
    }
}

impl Kernel for Machine {
    fn file_system_size(&self, _: &Path) -> Option<FileSystemSize> {
        None
    }

    fn disk_usage(&self, _: &Path) -> Option<u64> {
        None
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        Ok(directory.to_owned())
    }

    fn sync(&self) {}

    fn sleep(&self, _: Duration) {
        self.write("waited", &(self.read("waited") + "\n"));
    }
}
