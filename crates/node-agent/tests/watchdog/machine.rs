//! Simulates a machine after an upgrade: its boot menu, its clock and its API server's responses.
//! The commands that the watchdog calls are fakes in one directory. That is the only directory in
//! its PATH, so that no test can reboot the real machine or mount anything on it.

use std::cell::Cell;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, io};

use api_types::agent::{
    AGENT_PATH, MOUNTED_AGENT_PATH, Step, StepResult, UpgradeCode, UpgradeOptions, UpgradeStage,
};
use clap::Parser as _;
use kairos_host::boot_loader::Slot;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use node_agent::at_boot::watchdog::{self, Environment, Wakeup};
use node_agent::host::watchdog::plan::{Change, Loader, Plan, Probe, Timeouts};
use node_agent::steps::container::{Container, FileSystemSize, Kernel};
use serde_json::Value;

const AGENT: &str = env!("CARGO_BIN_EXE_node-agent");
const UNIT: &str = "run/systemd/system/rollback-watchdog.service";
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
mount | grub2-editenv | rsync | sync | journalctl | systemctl)
    if [ -e "$HOST_DIR/cut" ]; then
        read -r left < "$HOST_DIR/cut"
        left=$((left - 1))
        echo "$left" > "$HOST_DIR/cut"
        [ "$left" -gt 0 ] || kill -9 0
    fi
    ;;
esac
"#;
const FAKES: [(&str, &str); 9] = [
    // Responds with the entry of /world/api for the current uptime.
    (
        "curl",
        r#"for url; do
    case $option in
    --cacert | --cert | --key) read -r text < "$url"; [ "$text" = secret ] || exit 58 ;;
    esac
    option=$url
done
case $url in http://*) echo "$url" >> "$HOST_DIR/probed" && exit 7 ;; esac
[ "$1" = --disable ] || [ ! -e "$HOST_DIR/root/.curlrc" ] || printf 'HTTP/2 200\n\n'
uid=first
[ ! -e "$HOST_DIR/uid" ] || read -r uid < "$HOST_DIR/uid"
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
    "uid": "$uid",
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
        r#"file=$1
shift 2
case $file in
*cos-state*) grep -q ' rw,' "$HOST_DIR/proc/mounts" || exit 1 ;;
esac
for pair; do
    { grep -v "^${pair%%=*}=" "$file"; echo "$pair"; } > "$file.new"
    mv "$file.new" "$file"
done"#,
    ),
    ("ip", r#"cat "$HOST_DIR/neighbors""#),
    ("rsync", r#"exec /usr/bin/rsync "$@""#),
    ("sync", r#"echo "$1" >> "$HOST_DIR/synced""#),
    (
        "journalctl",
        r#"case $* in
*cos-setup-*) for match; do :; done; cat "$HOST_DIR/journal/${match#*=}" ;;
*) echo 'failed to run Kubelet: no such flag' ;;
esac"#,
    ),
    (
        "systemctl",
        r#"case $1 in
reboot) echo "$now" > "$HOST_DIR/rebooted" ;;
start) [ "$4" != reboot.target ] || echo "$now" > "$HOST_DIR/rebooted" ;;
show) for unit; do [ ! -e "$HOST_DIR/units/$unit" ] || cat "$HOST_DIR/units/$unit"; echo; done ;;
esac"#,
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
[ "$now" -lt 30000 ] || { echo "it never ends" > "$HOST_DIR/endless"; kill -9 0; }
[ ! -e "$HOST_DIR/event" ] || . "$HOST_DIR/event""#,
    ),
];

/// Real commands for the fakes, which are safe because they only read and write text. The watchdog
/// itself needs only `sh`, for its trial.
const REAL: [&str; 4] = ["cat", "grep", "mv", "sh"];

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

const ROUTES: &str =
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
";

/// Returns the emulator in which `cargo xtask arm64` runs these tests. The binaries that they start
/// need it too.
fn emulator() -> Option<String> {
    let architecture = env::consts::ARCH.to_uppercase();
    env::var(format!(
        "CARGO_TARGET_{architecture}_UNKNOWN_LINUX_GNU_RUNNER"
    ))
    .ok()
}

fn own_binary(path: &Path) -> Command {
    let mut command = Command::new("/usr/bin/env");
    command.args(emulator()).arg(path);
    command
}

/// The system that is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    New,
    Previous,
}

pub(crate) struct Machine {
    directory: tempfile::TempDir,
    /// Whether the watchdog may print errors.
    is_faulty: Cell<bool>,
}

impl Machine {
    /// Creates a control-plane node with a new active system. `seconds` is fallbackAfterSeconds,
    /// and `api` lists what the API server reports about the node from each uptime on.
    pub(crate) fn upgraded(seconds: u32, api: &str) -> Self {
        let machine = Self {
            directory: tempfile::tempdir().unwrap(),
            is_faulty: Cell::new(false),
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
        machine.write("proc/net/route", ROUTES);
        // Copying the real binary for each machine would take too long.
        let emulator = emulator().unwrap_or_default();
        for path in [AGENT_PATH, MOUNTED_AGENT_PATH] {
            machine.write(
                &format!("image{path}"),
                &format!("#!/bin/sh\nexec {emulator} {AGENT} \"$@\"\n"),
            );
        }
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
            .current_dir(machine.directory.path())
            .status();
        assert!(status.unwrap().success());
        machine.arm(seconds);
        machine.write("api", &format!("{}\n", api.replace(", ", "\n")));
        machine
    }

    /// Runs the watchdog's trial with the real binary.
    pub(crate) fn trial(&self) -> Option<Probe> {
        let output = own_binary(Path::new(AGENT))
            .args(["watchdog", "check", "--node=node-1", "--host-root"])
            .arg(self.directory.path())
            .env("PATH", self.path("bin"))
            .env("HOST_DIR", self.directory.path())
            .output()
            .unwrap();
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Leaves what an upgrade leaves when it arms the watchdog. `tests/upgrade` tests that step.
    pub(crate) fn arm(&self, seconds: u32) {
        self.write("api", "0 joined\n");
        let host = HostRoot::open(self.directory.path()).unwrap();
        let loader = if self.path("efi").exists() {
            Loader::SystemdBoot
        } else {
            Loader::Grub
        };
        let [active, passive] =
            [Slot::Active, Slot::Passive].map(|slot| loader.image(&host, slot).unwrap());
        let plan = Plan {
            change: Change::Image {
                loader,
                active: Some(active),
                passive,
                boot: self.read("proc/sys/kernel/random/boot_id"),
            },
            timeouts: Timeouts {
                join: seconds,
                verify: seconds,
            },
            probe: self.trial().unwrap(),
        };
        self.write(&plan.change.binary()[1..], "");
        fs::create_dir_all(self.path("usr/local/.kairos/rollback-watchdog")).unwrap();
        for config in [CONFIG, SECOND_CONFIG] {
            self.write(config, &plan.to_hook());
        }
    }

    /// Runs this shell code in a fake command, before what that usually does.
    pub(crate) fn break_command(&self, name: &str, code: &str) {
        self.is_faulty.set(true);
        let (_, usual) = FAKES.iter().find(|(fake, _)| *fake == name).unwrap();
        self.install_command(name, &format!("{code}\n{usual}"));
    }

    pub(crate) fn install_command(&self, name: &str, code: &str) {
        self.write("draft", &format!("{FAKE}{code}\n"));
        let status = Command::new("install")
            .args([self.path("draft"), self.path("bin").join(name)])
            .status();
        assert!(status.unwrap().success());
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
        self.start_with(system, || {})
    }

    /// Like [`Self::start`], with `stages` between the hooks and systemd.
    pub(crate) fn start_with(&self, system: &str, stages: impl FnOnce()) -> String {
        let before = self.read("proc/sys/kernel/random/boot_id");
        self.write("proc/sys/kernel/random/boot_id", &format!("b{before}"));
        self.write("proc/uptime", "60.00 100.00\n");
        fs::remove_dir_all(self.path("run/rollback-watchdog")).ok();
        for file in [UNIT, "terminated"] {
            fs::remove_file(self.path(file)).ok();
        }
        let state = "/dev/vda3 /run/initramfs/cos-state ext4 ro,relatime 0 0\n";
        self.write("proc/mounts", state);
        if self.path("efi").exists() {
            self.write("proc/cmdline", "rd.immucore.uki\n");
            fs::remove_dir_all(self.path("run/cos")).ok();
            self.write(&format!("run/cos/{system}_mode"), "1");
        } else {
            let image = format!("cos-img/filename=/cOS/{system}.img\n");
            self.write("proc/cmdline", &image);
        }
        for hook in [CONFIG, SECOND_CONFIG] {
            self.run_hook(hook);
            // A power cut also ends the boot before the watchdog's unit starts.
            if self.read("cut").trim() == "0" {
                return String::new();
            }
        }
        stages();
        self.watch()
    }

    /// Writes the files of a cloud config as Kairos does, and runs its command for the watchdog.
    fn run_hook(&self, path: &str) {
        let Ok(hook) = serde_saphyr::from_str::<Value>(&self.read(path)) else {
            return;
        };
        let stage = &hook["stages"]["initramfs.before"][0];
        for file in stage["files"].as_array().into_iter().flatten() {
            let [path, content] = ["path", "content"].map(|key| file[key].as_str().unwrap());
            self.write(&path[1..], content);
        }
        for command in stage["commands"].as_array().into_iter().flatten() {
            if command.as_str().unwrap().ends_with(" watchdog boot") {
                self.run("boot");
            }
        }
    }

    /// Starts the watchdog's unit in the current boot, and returns its output.
    pub(crate) fn watch(&self) -> String {
        let unit = self.read(UNIT);
        let binary = unit
            .lines()
            .find_map(|line| line.strip_prefix("ConditionPathExists=/"));
        match binary {
            Some(binary) if self.path(binary).exists() => self.run("watch"),
            _ => String::new(),
        }
    }

    /// Runs a subcommand of the watchdog in a process of its own, and returns its output.
    fn run(&self, command: &str) -> String {
        self.write("console", "");
        let process = own_binary(&env::current_exe().unwrap())
            .args(["--exact", "machine::watchdog_process"])
            .env("WATCHDOG_COMMAND", command)
            .env("HOST_DIR", self.directory.path())
            // A simulated power failure kills this process group.
            .process_group(0)
            .output()
            .unwrap();
        let output = self.read("console");
        let log = String::from_utf8_lossy(&process.stdout);
        assert!(matches!(process.status.code(), Some(0) | None), "{log}");
        assert_eq!(self.read("endless"), "", "{output}");
        assert!(
            self.is_faulty.get() || !output.replace("has failed.", "").contains("failed"),
            "{output}"
        );
        output
    }

    /// Runs a step of `node-agent configuration`. Returns its termination message if it fails.
    ///
    /// The step has a process of its own, as in a Pod, because it writes a binary and runs it.
    /// Here, a process that another test starts could hold that file open for writing.
    pub(crate) fn step(&self, step: &str, owner: &str) -> Result<(), String> {
        let line = format!("node-agent configuration {step} --owner={owner} --seconds=1800");
        let process = own_binary(&env::current_exe().unwrap())
            .args(["--exact", "machine::step_process"])
            .env("STEP_COMMAND", line)
            .env("HOST_DIR", self.directory.path())
            .output()
            .unwrap();
        let log = String::from_utf8_lossy(&process.stdout);
        assert!(process.status.success(), "{log}");
        let result = serde_json::from_str(&self.read("result")).unwrap();
        fs::remove_file(self.path("result")).unwrap();
        result
    }

    /// Runs the node agent's preflight for the image that the machine was upgraded to.
    pub(crate) fn preflight(&self, stage: UpgradeStage) -> Option<UpgradeCode> {
        self.upgrade_step(Step::Preflight, stage)?.code()
    }

    /// Runs a step of that upgrade, and returns its termination message.
    pub(crate) fn upgrade_step(&self, step: Step, stage: UpgradeStage) -> Option<StepResult> {
        for path in ["etc/kairos-release", "image/etc/kairos-release"] {
            self.write(path, "KAIROS_VERSION=v2\n");
        }
        let variables = [("HOST_DIR", self.path("")), ("PATH", self.path("bin"))];
        let variables = variables.map(|(name, path)| (name.into(), path.into()));
        let container = Container {
            root: self.path("image"),
            commands: Commands::new(variables, fs::File::create(self.path("log")).unwrap()),
            kernel: &StepKernel(self.directory.path()),
        };
        let options = UpgradeOptions {
            stage,
            ..UpgradeOptions::default()
        };
        let args = node_agent::Args::parse_from(options.command(step, &[]));
        let node_agent::Step::Upgrade(args) = args.step else {
            return None;
        };
        let result = node_agent::steps::upgrade::run(&args, &container);
        Some(result.unwrap_or_else(|failure| failure.result))
    }

    /// Returns the uptime at which the watchdog rebooted the node.
    pub(crate) fn rebooted_at(&self) -> Option<u32> {
        self.read("rebooted").trim().parse().ok()
    }
}

/// The [`Machine`] in this directory as a step sees it.
struct StepKernel<'a>(&'a Path);

impl Kernel for StepKernel<'_> {
    fn file_system_size(&self, _: &Path) -> Option<FileSystemSize> {
        None
    }

    fn disk_usage(&self, _: &Path) -> Option<u64> {
        None
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        Ok(directory.to_owned())
    }

    fn sync(&self, _: &Path) {}

    fn sleep(&self, _: Duration) {
        let waited = self.0.join("waited");
        let earlier = fs::read_to_string(&waited).unwrap_or_default();
        fs::write(waited, earlier + "\n").unwrap();
    }
}

/// The process of [`Machine::step`]. Alone, it does nothing.
#[test]
fn step_process() {
    let (Ok(line), Ok(root)) = (env::var("STEP_COMMAND"), env::var("HOST_DIR")) else {
        return;
    };
    let root = PathBuf::from(root);
    let node_agent::Step::Configuration(args) = node_agent::Args::parse_from(line.split(' ')).step
    else {
        panic!("{line} is another step");
    };
    let variables = [
        ("HOST_DIR".into(), root.clone().into()),
        ("NODE_NAME".into(), "node-1".into()),
    ];
    let container = Container {
        root: root.join("image"),
        commands: Commands::new(variables, fs::File::create(root.join("log")).unwrap()),
        kernel: &StepKernel(&root),
    };
    let result = node_agent::steps::configuration::run(&args, &container)
        .map(drop)
        .map_err(|failure| failure.result.to_string());
    fs::write(root.join("result"), serde_json::to_vec(&result).unwrap()).unwrap();
}

/// A [`Machine`] as the watchdog sees it. Its system calls are fake commands too, so the power can
/// fail in them.
struct SystemCalls {
    root: PathBuf,
    commands: Commands,
}

impl watchdog::Machine for SystemCalls {
    fn uptime(&self) -> u64 {
        let uptime = fs::read_to_string(self.root.join("proc/uptime")).unwrap();
        uptime.split('.').next().unwrap().parse().unwrap()
    }

    fn sleep(&self, _: Duration) -> Wakeup {
        self.commands.probe("sleep", &[]);
        match fs::remove_file(self.root.join("terminated")) {
            Ok(()) => Wakeup::Terminated,
            Err(_) => Wakeup::Elapsed,
        }
    }

    fn print(&self, line: &str) {
        let console = fs::File::options()
            .append(true)
            .open(self.root.join("console"));
        writeln!(console.unwrap(), "{line}").unwrap();
    }

    fn sync(&self, directory: &Path) {
        self.commands.probe("sync", &[&directory]);
    }

    fn reset(&self) -> io::Result<()> {
        fs::write(self.root.join("rebooted"), self.uptime().to_string())
    }
}

/// The process of the watchdog, which the other tests start and may kill. Alone, it does nothing.
#[test]
fn watchdog_process() {
    let (Ok(command), Ok(root)) = (env::var("WATCHDOG_COMMAND"), env::var("HOST_DIR")) else {
        return;
    };
    let root = PathBuf::from(root);
    let variables = [("HOST_DIR", root.clone()), ("PATH", root.join("bin"))];
    let variables = variables.map(|(name, path)| (name.into(), path.into()));
    let commands = Commands::new(variables, fs::File::create(root.join("log")).unwrap());
    let seconds =
        fs::read_to_string(root.join("timeout")).map_or(600, |text| text.parse().unwrap());
    let environment = Environment {
        host: HostRoot::open(&root).unwrap(),
        commands: commands.clone(),
        timeout: Duration::from_secs(seconds),
        machine: &SystemCalls { root, commands },
    };
    match &*command {
        "boot" => watchdog::boot(&environment).unwrap(),
        _ => watchdog::watch(&environment).unwrap(),
    }
}
