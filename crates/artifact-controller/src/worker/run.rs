//! Runs tools with the argument lists that the controller wrote, without a shell.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, ExitStatus, Stdio};

use anyhow::{Result, anyhow, bail};
use clap::Args;
use rustix::fs::{CWD, FileType, Mode, getxattr, makedev, mknodat};

use super::fs::{Layout, create_directory, entries, file, remove, set_mode};
use super::root::is_kairos;
use crate::paths;
use crate::steps::LOCAL_TAG;
use crate::tools::buildah;
use crate::tools::command_line::Pull;

/// Separates one call from the next. No argument can be equal, because no value begins with `-`.
pub(crate) const THEN: &str = "--then";
/// Extended attribute of an archived image: the hash in [`paths::IMAGE_SOURCES`].
pub(super) const SOURCES: &str = "user.kairos.sources";
/// More loop devices than a node uses at once.
const MAX_LOOP_DEVICES: u32 = 256;
/// The kernel's number for loop devices.
const LOOP: u32 = 7;
/// Length in bytes of the shortest line to hide: that of `#node-config`, the shortest header of a
/// cloud config. Shorter lines, such as `install:`, can occur in any message.
const MIN_HIDDEN_BYTES: usize = 12;

/// Programs to run, and the conditions.
#[derive(Debug, Args)]
pub(super) struct Run {
    /// Do nothing if the root file system is a Kairos system already.
    #[arg(long)]
    unless_kairos: bool,
    /// Do nothing if this file does not exist.
    #[arg(long, value_name = "FILE")]
    if_exists: Option<PathBuf>,
    /// Empty this directory first.
    #[arg(long, value_name = "DIRECTORY")]
    clear: Option<PathBuf>,
    /// Create the files of all loop devices first.
    #[arg(long)]
    loop_devices: bool,
    /// Leave out what the last program prints of this file.
    #[arg(long, value_name = "FILE")]
    hide: Option<PathBuf>,
    /// Load the image of an earlier build instead of running the first program, if it was built
    /// from the same sources.
    #[arg(long)]
    reuse: bool,
    /// The programs with their arguments, separated by --then.
    #[arg(last = true, required = true)]
    calls: Vec<OsString>,
}

impl Run {
    /// Runs the programs. The last one replaces this process, so that it receives the Pod's
    /// signals, unless its output needs a filter.
    pub(super) fn run(self, layout: &Layout) -> Result<()> {
        let root = layout.path(paths::ROOT);
        if self.unless_kairos && file("read the release files of", &root, is_kairos(&root))? {
            println!("nothing to do: the image is a Kairos image already");
            return Ok(());
        }
        if let Some(path) = self.if_exists.as_ref().filter(|path| !path.exists()) {
            println!("nothing to do: {} does not exist", path.display());
            return Ok(());
        }
        if let Some(directory) = &self.clear {
            clear(directory)?;
        }
        if self.loop_devices {
            create_loop_devices(&layout.path("/dev"));
        }
        let is_reused = self.reuse && load_earlier_image(layout);
        let calls = self.calls.split(|word| word == THEN);
        let calls: Vec<_> = calls.skip(usize::from(is_reused)).collect();
        let Some((&last, first)) = calls.split_last() else {
            return Ok(());
        };
        for &call in first {
            succeeded(call, command(call).status())?;
        }
        match &self.hide {
            Some(secret) => run_hiding(last, secret),
            // `exec` returns only if the program could not be started.
            None => Err(not_started(last, &command(last).exec())),
        }
    }
}

/// Empties the directory, which may be a volume, or creates it as this user. The directory becomes
/// the root directory of the image, and systemd rejects to work below a root directory that root
/// does not own.
fn clear(directory: &Path) -> Result<()> {
    create_directory(directory)?;
    for (_, path) in entries(directory)? {
        remove(&path)?;
    }
    set_mode(directory, 0o755)
}

/// Creates the missing files of loop devices. A container has a copy of the node's `/dev` from its
/// start, so it lacks a device that the kernel adds later. Without the right to, the existing ones
/// have to do.
fn create_loop_devices(devices: &Path) {
    let mode = Mode::from_raw_mode(0o660);
    for number in 0..MAX_LOOP_DEVICES {
        let path = devices.join(format!("loop{number}"));
        let device = makedev(LOOP, number);
        mknodat(CWD, &path, FileType::BlockDevice, mode, device).ok();
    }
}

/// Loads the image of an earlier build under [`LOCAL_TAG`], and returns true, if its sources are
/// the same. Any problem only means that the image has to be built.
fn load_earlier_image(layout: &Layout) -> bool {
    let load = || {
        let sources = std::fs::read(layout.path(paths::IMAGE_SOURCES))?;
        let archive = layout
            .path(paths::ARTIFACTS)
            .join(layout.plan()?.image_file());
        let mut known = vec![0; sources.len()];
        if getxattr(&archive, SOURCES, &mut known) != Ok(sources.len()) || known != sources {
            bail!("no earlier image has the same sources");
        }
        let source = format!("docker-archive:{}", archive.display());
        let pull = buildah::pull(&source, &Pull::default());
        let pulled = command(&pull).stderr(Stdio::inherit()).output()?;
        succeeded(&pull, Ok(pulled.status))?;
        let printed = String::from_utf8_lossy(&pulled.stdout);
        let tag = buildah::tag(printed.lines().last().unwrap_or_default().trim(), LOCAL_TAG);
        succeeded(&tag, command(&tag).status())
    };
    match load() {
        Ok(()) => println!("the image of the last build is used again: its sources are the same"),
        Err(error) => {
            println!("building the image: {error}");
            return false;
        }
    }
    true
}

/// Runs a program that quotes a secret file in its output, and leaves out the lines that quote one
/// of its lines. AuroraBoot writes the cloud config into its log, which more people can read than
/// Secrets.
fn run_hiding(call: &[OsString], secret: &Path) -> Result<()> {
    let bytes = file("read", secret, std::fs::read(secret))?;
    let content = String::from_utf8_lossy(&bytes);
    let hide = |output| print_without(&content, output, &mut io::stdout().lock());
    // Without a reader, the program ends with an error of its own.
    let (_, ended) = read_output(call, hide)?;
    ended
}

pub(super) fn print_without(
    secret: &str,
    output: impl Read,
    target: &mut impl Write,
) -> io::Result<()> {
    let lines = secret.lines().map(str::trim);
    let hidden: Vec<&str> = lines
        .filter(|line| line.len() >= MIN_HIDDEN_BYTES)
        .collect();
    for line in BufReader::new(output).split(b'\n') {
        let line = line?;
        let text = String::from_utf8_lossy(&line);
        if !hidden.iter().any(|hidden| text.contains(hidden)) {
            target.write_all(&line)?;
            target.write_all(b"\n")?;
        }
    }
    Ok(())
}

/// Returns a command for the program with its arguments. Ours are found before others.
pub(super) fn command<S: AsRef<OsStr>>(call: &[S]) -> Command {
    let mut words = call.iter();
    let program = words.next().map_or(OsStr::new(""), AsRef::as_ref);
    let mut path = OsString::from(paths::BIN);
    if let Some(others) = env::var_os("PATH") {
        path.push(":");
        path.push(others);
    }
    let mut command = Command::new(program);
    command.args(words).env("PATH", path);
    command
}

/// Returns an error if the program was not started, or has failed.
fn succeeded<S: AsRef<OsStr>>(call: &[S], status: io::Result<ExitStatus>) -> Result<()> {
    let status = status.map_err(|error| not_started(call, &error))?;
    if !status.success() {
        bail!("{} ended with {status}", display(call));
    }
    Ok(())
}

/// Runs the program while `read` reads its output. Returns the results of both.
pub(super) fn read_output<S: AsRef<OsStr>>(
    call: &[S],
    read: impl FnOnce(ChildStdout) -> io::Result<()>,
) -> Result<(io::Result<()>, Result<()>)> {
    let mut child = command(call)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| not_started(call, &error))?;
    let was_read = child.stdout.take().map_or(Ok(()), read);
    Ok((was_read, succeeded(call, child.wait())))
}

/// Returns the program and its subcommand, without further arguments.
fn display<S: AsRef<OsStr>>(call: &[S]) -> String {
    let words = call.iter().map(|word| word.as_ref().to_string_lossy());
    let words: Vec<_> = words
        .take_while(|word| !word.starts_with('-'))
        .take(2)
        .collect();
    words.join(" ")
}

fn not_started<S: AsRef<OsStr>>(call: &[S], error: &io::Error) -> anyhow::Error {
    let program = display(call);
    anyhow!("failed to start {program}: {error}; check that the image of this step has it")
}
