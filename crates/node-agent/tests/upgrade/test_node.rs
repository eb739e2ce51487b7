//! Creates root directories of a node and an image, and fakes of the commands that a step runs.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api_types::agent::{SkipPolicy, Step, UnknownDigest, UpgradeOptions, UpgradeStage};
use clap::Parser as _;
use kairos_host::commands::Commands;
use node_agent::steps::container::{Container, FileSystemSize, Kernel, Linux};

/// A fake agent. It logs the length of each argument, so that different arguments never look equal.
const AGENT: &str = r#"#!/bin/sh
case $* in
*--help* | help*) cat "$FAKE/help"; exit ;;
*dir:/dev/null/none*) cat "$FAKE/rejection"; exit 1 ;;
esac
for argument in "$@"; do printf '%s:%s,' "${#argument}" "$argument"; done >> "$FAKE/agent"
printf '\n' >> "$FAKE/agent"
[ ! -e "$FAKE/fails" ] || { echo "no space left on device" >&2; exit 7; }
[ ! -d "$IMAGE_ROOT/oem" ] || echo next_entry=cos >> "$IMAGE_ROOT/oem/grubenv"
exec sh "$FAKE/install" "$@"
"#;
/// A script that changes the disk as kairos-agent and the stage `after-upgrade` do. A keyword in
/// the file `fault` makes it produce a wrong result and still exit with 0.
const INSTALL: &str = r#"set -e
case $* in *help* | *dir:/dev/null/none*) exit ;; esac
state=$HOST_DIR/run/initramfs/cos-state
fault=$(cat "$FAKE/fault")
write_system() {
    rm -rf "$FAKE/system" "$1"
    mkdir "$FAKE/system"
    [ "$fault" = empty ] || cp -R "$IMAGE_ROOT/etc" "$FAKE/system"
    "$FAKE/mke2fs" -q -t ext2 -d "$FAKE/system" "$1" 256k > /dev/null
    # The file is sparse, so what does not fit on the partition leaves a hole.
    [ "$fault" != hole ] || "$FAKE/debugfs" -w -R "zap_block -f /lost+found 0" "$1"
}
[ -d "$state/cOS" ] && [ "$fault" != nothing ] || exit 0
case $* in *"upgrade --recovery"*)
    mkdir -p "$IMAGE_ROOT/tmp/recovery/cOS"
    write_system "$IMAGE_ROOT/tmp/recovery/cOS/recovery.img"
    [ "$fault" = both ] || exit 0
esac
if [ "$fault" = no-backup ]; then
    :
elif ! grep -qs COS_PASSIVE "$HOST_DIR/proc/cmdline" "$IMAGE_ROOT/tmp/cmdline"; then
    mv "$state/cOS/active.img" "$state/cOS/passive.img"
    mkdir -p "$IMAGE_ROOT/sys/block/loop9/loop"
    echo "$state/cOS/passive.img" > "$IMAGE_ROOT/sys/block/loop9/loop/backing_file"
fi
write_system "$state/cOS/active.img"
[ "$fault" = old-kairos ] || : > "$state/grub_boot_assessment"
[ "$fault" = unarmed ] || echo enable_boot_assessment=yes > "$state/boot_assessment"
"#;
/// The last line of a fake agent that should install the image.
pub(crate) const INSTALLS: &str = "exec sh \"$FAKE/install\" \"$@\"\n";
/// The state partition of the node.
pub(crate) const STATE: &str = "host/run/initramfs/cos-state";
const MOUNT: &str = "#!/bin/sh\necho \"$@\" >> \"$FAKE/mounts\"\n";

/// Must be held to write a script or to start a process. A process that another test starts would
/// keep the script open for a moment, and Linux does not run a file that is open for writing.
pub(crate) fn exclusive() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// If this variable is set, tests use the real e2fsprogs instead of a stand-in.
const REAL_E2FSPROGS: &str = "NODE_AGENT_TEST_REAL_E2FSPROGS";

/// Returns a script that acts as this command of e2fsprogs.
fn e2fsprogs(name: &str) -> String {
    if std::env::var_os(REAL_E2FSPROGS).is_none() {
        return include_str!("../data/e2fsprogs.sh").to_owned();
    }
    // The commands are not in the `PATH` of every user.
    let real = ["/usr/sbin", "/sbin", "/usr/bin"]
        .map(|directory| Path::new(directory).join(name))
        .into_iter()
        .find(|path| path.is_file())
        .unwrap_or_else(|| panic!("{name} is missing; install e2fsprogs"));
    format!("#!/bin/sh\nexec {} \"$@\"\n", real.display())
}

/// Runs the other tests of this binary with real ext2 images.
#[test]
#[ignore = "needs e2fsprogs, so `cargo xtask test model` runs it"]
fn real_e2fsprogs_give_same_results() {
    let _lock = exclusive();
    let output = Command::new(std::env::current_exe().unwrap())
        .env(REAL_E2FSPROGS, "true")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
    assert!(text.contains("test installed::"), "{text}");
}

/// Returns the container command for a shorthand: the step (`preflight`, `run` or `verify`),
/// keywords for its options, and after `--` the excluded paths.
fn command(arguments: &[&str]) -> Vec<String> {
    let (step, skip) = match arguments[0] {
        "preflight" => (Step::Preflight, SkipPolicy::SameVersion),
        "run" => (Step::Apply, SkipPolicy::Never),
        _ => (Step::Verify, SkipPolicy::Never),
    };
    let mut options = UpgradeOptions {
        skip,
        ..UpgradeOptions::default()
    };
    let mut arguments = arguments[1..].iter().copied();
    for argument in arguments.by_ref().take_while(|argument| *argument != "--") {
        match argument {
            "active" => options.stage = UpgradeStage::Active,
            "recovery" => options.stage = UpgradeStage::Recovery,
            "before-recovery" => options.stage = UpgradeStage::ActiveBeforeRecovery,
            "after-active" => options.stage = UpgradeStage::RecoveryAfterActive,
            "by-digest" => options.unknown_digest = UnknownDigest::Upgrade,
            "new-since=100" => options.new_nodes_since = Some(100),
            "automatic" => options.keeps_kubernetes_minor = true,
            "reverted" => options.is_reverted = true,
            "request=1" => options.request_id = Some("1".to_owned()),
            "request=2" => options.request_id = Some("2".to_owned()),
            "debug" => options.debug = true,
            "any-version" => options.skip = SkipPolicy::Never,
            "recheck" => options.skip = SkipPolicy::SameVersion,
            "keep-newer" => options.skip = SkipPolicy::SameOrNewerVersion,
            "fallback-after=1800" => options.fallback_after_seconds = Some(1800),
            code => options.allow.push(code.parse().unwrap()),
        }
    }
    let paths: Vec<String> = arguments.map(str::to_owned).collect();
    // Unescape `$$` as the kubelet does.
    options
        .command(step, &paths)
        .into_iter()
        .map(|argument| argument.replace("$$", "$"))
        .collect()
}

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) status: i32,
    pub(crate) termination: String,
    pub(crate) output: String,
    /// One line per call of the agent, with LENGTH:ARGUMENT for each argument.
    pub(crate) agent: Vec<String>,
    pub(crate) mounts: Vec<String>,
}

pub(crate) struct TestNode {
    directory: tempfile::TempDir,
    /// Environment variables that differ from those of a worker in a cluster of unknown versions.
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl TestNode {
    /// Creates a node that has booted active with version v1, and an image with version v2.
    pub(crate) fn new() -> Self {
        let node = Self {
            directory: tempfile::tempdir().unwrap(),
            variables: Vec::new(),
        };
        for directory in [
            "host/etc",
            "host/dev",
            "host/run",
            "host/oem",
            "image/etc",
            // What a bind mount shows of the image, without the files that Kubernetes mounts.
            "image/tmp/image/etc",
            "bin",
            "fake",
        ] {
            fs::create_dir_all(node.path(directory)).unwrap();
        }
        node.fake_command("kairos-agent", AGENT);
        node.fake_command("mount", MOUNT);
        // The machine may have the real one, which an upgrade would call.
        node.fake_command("grub2-editenv", "#!/bin/sh\n");
        for name in ["debugfs", "e2fsck"] {
            node.fake_command(name, &e2fsprogs(name));
        }
        // The fake agent has its own copies, because tests remove those of the image.
        for name in ["debugfs", "mke2fs"] {
            node.executable(&format!("fake/{name}"), &e2fsprogs(name));
        }
        node.write("fake/install", INSTALL);
        node.write("fake/fault", "");
        node.write(&format!("{STATE}/cOS/active.img"), &"a".repeat(2048));
        node.write(&format!("{STATE}/cOS/passive.img"), &"p".repeat(2048));
        node.agent_help("--source value  --recovery  --exclude-path value");
        node.agent_rejects("stat /dev/null/none: not a directory");
        node.write("image/etc/kairos-release", "KAIROS_VERSION=v2\n");
        node.write("image/proc/mounts", "");
        node.write("host/proc/1/net/tcp", "");
        node.write("image/etc/only-in-the-image", "KAIROS_VERSION=v2\n");
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v1\n");
        node.boots("root=LABEL=COS_ACTIVE");
        node
    }

    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.directory.path().join(path)
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub(crate) fn link(&self, path: &str, target: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        symlink(target, path).unwrap();
    }

    pub(crate) fn remove(&self, path: &str) {
        fs::remove_file(self.path(path)).unwrap();
    }

    pub(crate) fn boots(&self, command_line: &str) {
        self.write("host/proc/cmdline", &format!("quiet {command_line} ro\n"));
    }

    /// Adds a command that a step finds before the real one. `df`, `du` and `sleep` stand in for
    /// system calls.
    pub(crate) fn fake_command(&self, name: &str, text: &str) {
        self.executable(&format!("bin/{name}"), text);
    }

    pub(crate) fn executable(&self, path: &str, text: &str) {
        let _lock = exclusive();
        self.write(path, text);
        fs::set_permissions(self.path(path), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Adds a recovery partition, which is not mounted.
    pub(crate) fn add_recovery(&self) {
        self.write("host/dev/vda3", "");
        self.link("host/dev/disk/by-label/COS_RECOVERY", "../../vda3");
    }

    /// Leaves only the fakes and these commands of the machine in the `PATH` of a step.
    pub(crate) fn restrict_path(&mut self, commands: &[&str]) {
        let machine = std::env::var_os("PATH").unwrap();
        for command in commands {
            let found = std::env::split_paths(&machine)
                .map(|directory| directory.join(command))
                .find(|path| path.is_file());
            symlink(found.unwrap(), self.path("bin").join(command)).unwrap();
        }
        let path = self.path("bin").display().to_string();
        self.variables.push(("PATH", path));
    }

    /// Sets the error that the agent prints when its source does not exist.
    pub(crate) fn agent_rejects(&self, text: &str) {
        self.write("fake/rejection", text);
    }

    pub(crate) fn agent_help(&self, text: &str) {
        self.write("fake/help", text);
    }

    pub(crate) fn agent_fails(&self) {
        self.write("fake/fails", "");
    }

    /// Runs an upgrade step in a new boot of the node. See [`command`] for the shorthand.
    pub(crate) fn run(&self, arguments: &[&str]) -> Outcome {
        for file in [
            "host/run/kairos-upgrade-written",
            "host/run/kairos-upgrade-running",
            "image/sys/block/loop9/loop/backing_file",
            "image/tmp/cmdline",
        ] {
            fs::remove_file(self.path(file)).ok();
        }
        self.run_again(arguments)
    }

    /// Runs a step of an upgrade in the same boot as before.
    pub(crate) fn run_again(&self, arguments: &[&str]) -> Outcome {
        self.run_agent(&command(arguments))
    }

    /// Runs the node agent with this container command. Panics if it has executed text from a file
    /// of the node.
    pub(crate) fn run_agent(&self, command: &[String]) -> Outcome {
        let _lock = exclusive();
        self.forget_calls();
        let log = File::create(self.path("fake/output")).unwrap();
        let container = Container {
            root: self.path("image"),
            commands: Commands::new(self.environment(), log),
            kernel: self,
        };
        let result = match node_agent::Args::try_parse_from(command).unwrap().step {
            node_agent::Step::Upgrade(args) => node_agent::steps::upgrade::run(&args, &container),
            node_agent::Step::Rollback(args) => node_agent::steps::rollback::run(&args, &container),
            node_agent::Step::Cancel(args) => {
                node_agent::steps::upgrade::cancel::run(&args, &container)
            }
            other => panic!("{other:?} would act on this machine"),
        };
        let output = read(&self.path("fake/output"));
        match result {
            Ok(result) => self.outcome(0, result.to_string(), output),
            Err(failure) => self.outcome(failure.code.into(), failure.result.to_string(), output),
        }
    }

    fn forget_calls(&self) {
        for file in ["fake/agent", "fake/mounts"] {
            fs::remove_file(self.path(file)).ok();
        }
    }

    fn outcome(&self, status: i32, termination: String, output: String) -> Outcome {
        assert!(!self.path("canary").exists(), "a text of the node was run");
        let mounts = read(&self.path("fake/mounts"));
        Outcome {
            status,
            termination,
            output,
            agent: calls(&self.path("fake/agent")),
            mounts: mounts.lines().map(str::to_owned).collect(),
        }
    }

    /// `crates/dev/contracts` tests the environment that the nodeop-controller really sets.
    fn environment(&self) -> Vec<(OsString, OsString)> {
        let path = format!(
            "{}:{}",
            self.path("bin").display(),
            std::env::var("PATH").unwrap()
        );
        let texts = [
            ("PATH", path.as_str()),
            ("NODE_NAME", "NODE"),
            ("NODE_ROLE", "worker"),
            ("API_SERVER_VERSIONS", ""),
            ("WORKER_VERSIONS", ""),
            ("VERIFY_TIMEOUT_SECONDS", "180"),
        ];
        let paths = [
            ("HOST_DIR", "host"),
            ("IMAGE_ROOT", "image"),
            ("FAKE", "fake"),
            ("CANARY", "canary"),
        ];
        let own = self
            .variables
            .iter()
            .map(|(name, value)| (*name, value.as_str()));
        texts
            .into_iter()
            .chain(own)
            .map(|(name, value)| (name.into(), value.into()))
            .chain(paths.map(|(name, path)| (name.into(), self.path(path).into())))
            .chain([("MACHINE_PATH".into(), std::env::var_os("PATH").unwrap())])
            .collect()
    }

    /// Returns the numbers in the last line that a fake command prints, or `None` without this
    /// fake.
    fn fake(&self, name: &str, args: &[&Path]) -> Option<Vec<u64>> {
        // In QEMU, starting a file that does not exist is not an error.
        let file = self.path("bin").join(name);
        if !file.exists() {
            return None;
        }
        let mut command = Command::new(file);
        let output = command.args(args).envs(self.environment()).output().ok()?;
        let text = String::from_utf8(output.stdout).unwrap();
        Some(
            text.lines()
                .last()
                .unwrap_or_default()
                .split(' ')
                .filter_map(|field| field.parse().ok())
                .collect(),
        )
    }
}

impl Kernel for TestNode {
    fn file_system_size(&self, path: &Path) -> Option<FileSystemSize> {
        // The disk of this machine may be full enough for a warning.
        let numbers = self
            .fake("df", &[path])
            .unwrap_or_else(|| vec![1 << 30, 0, 1 << 30]);
        Some(FileSystemSize {
            total: numbers[0],
            free: numbers[0] - numbers[1],
            available: numbers[2],
        })
    }

    fn disk_usage(&self, path: &Path) -> Option<u64> {
        match self.fake("du", &[Path::new("-xsk"), path]) {
            Some(numbers) => numbers.first().copied(),
            None => Linux.disk_usage(path),
        }
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        Ok(directory.to_owned())
    }

    fn sync(&self, _: &Path) {}

    fn sleep(&self, duration: Duration) {
        self.fake("sleep", &[Path::new(&duration.as_secs().to_string())])
            .unwrap();
    }
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn calls(path: &Path) -> Vec<String> {
    // An argument may contain a line feed, so a call ends with a comma and a line feed.
    read(path)
        .split_terminator(",\n")
        .map(|call| format!("{call},"))
        .collect()
}
