//! Checks that an image is built for the node's architecture. A copy of this binary runs in each
//! image of an operation. See docs/decisions/nodeop.md.

use std::env;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use api_types::agent::{StepResult, UpgradeCode};

use super::Failure;

/// Directories that are searched for commands if the image sets no `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Inspected instead if the command's executable is a script or is not in the image. Almost every
/// image has a shell.
const SHELL: &str = "sh";
/// Bytes of an ELF header up to the end of `e_machine`.
const HEADER_BYTES: usize = 20;

/// Arguments of the `copy` step.
#[derive(Clone, Debug, clap::Args)]
pub struct CopyArgs {
    /// File that this binary is copied to.
    #[arg(long)]
    pub to: PathBuf,
}

/// Arguments of the `image` step.
#[derive(Clone, Debug, clap::Args)]
pub struct ImageArgs {
    /// Executable that the operation runs from this image, as written in its command.
    #[arg(long, allow_hyphen_values = true)]
    pub program: String,
}

/// Copies this binary to a file, so that containers with other images can run it.
///
/// # Errors
///
/// Fails if this binary's file cannot be found or read, or if the target cannot be written.
pub fn copy(args: &CopyArgs) -> anyhow::Result<()> {
    let own = env::current_exe().context("failed to find this binary's own file")?;
    std::fs::copy(&own, &args.to)
        .with_context(|| format!("failed to copy {} to {}", own.display(), args.to.display()))?;
    Ok(())
}

/// Checks the architecture of this container's image.
///
/// # Errors
///
/// Fails if the image is built for a different architecture than this node's.
pub fn check(args: &ImageArgs) -> Result<StepResult, Failure> {
    let path = env::var("PATH").unwrap_or_else(|_| DEFAULT_PATH.to_owned());
    let programs = [args.program.as_str(), SHELL];
    let found = programs.iter().find_map(|program| {
        let file = find(program, &path)?;
        Some((file.clone(), elf_machine(&file)?))
    });
    let Some((file, machine)) = found.filter(|(_, machine)| !runs_here(*machine)) else {
        return Ok(StepResult::default());
    };
    let node = env::consts::ARCH;
    let cause = format!(
        "{} is made for {}, but the node is {node}.",
        file.display(),
        architecture_name(machine)
    );
    let result = StepResult::new(UpgradeCode::WrongArchitecture, cause)
        .with_next_step(format!("Use an image for {node}."));
    Err(result.into())
}

/// Resolves an executable the way a container runtime does.
fn find(program: &str, path: &str) -> Option<PathBuf> {
    if program.contains('/') {
        return Some(PathBuf::from(program)).filter(|file| file.is_file());
    }
    path.split(':')
        .filter(|directory| !directory.is_empty())
        .map(|directory| Path::new(directory).join(program))
        .find(|file| file.is_file())
}

/// Returns the `e_machine` of an ELF file, or `None` for any other file.
fn elf_machine(file: &Path) -> Option<u16> {
    let mut header = [0; HEADER_BYTES];
    File::open(file).ok()?.read_exact(&mut header).ok()?;
    let number = [header[18], header[19]];
    match header {
        [0x7f, b'E', b'L', b'F', _, 1, ..] => Some(u16::from_le_bytes(number)),
        [0x7f, b'E', b'L', b'F', _, 2, ..] => Some(u16::from_be_bytes(number)),
        _ => None,
    }
}

/// Architectures by name, with their `e_machine` and the 32-bit architectures that run on them.
const MACHINES: [(&str, u16, &[u16]); 7] = [
    ("x86_64", 62, &[3]),
    ("aarch64", 183, &[40]),
    ("x86", 3, &[]),
    ("arm", 40, &[]),
    ("riscv64", 243, &[]),
    ("powerpc64", 21, &[20]),
    ("s390x", 22, &[]),
];

fn runs_here(machine: u16) -> bool {
    let here = MACHINES
        .iter()
        .find(|(name, ..)| *name == env::consts::ARCH);
    here.is_none_or(|(_, own, others)| *own == machine || others.contains(&machine))
}

fn architecture_name(machine: u16) -> String {
    let known = MACHINES.iter().find(|(_, number, _)| *number == machine);
    known.map_or_else(
        || format!("another architecture (ELF machine {machine})"),
        |(name, ..)| (*name).to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(directory: &Path, name: &str, machine: u16) -> String {
        let mut file = b"\x7fELF\x02\x01\x01".to_vec();
        file.resize(18, 0);
        file.extend(machine.to_le_bytes());
        let path = directory.join(name);
        std::fs::write(&path, file).unwrap();
        path.display().to_string()
    }

    fn message(program: String) -> Option<String> {
        let failure = check(&ImageArgs { program }).err()?;
        Some(failure.result.to_string())
    }

    #[test]
    fn foreign_architecture_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let message = message(program(directory.path(), "tool", 22)).unwrap();
        let result = StepResult::from(&*message);
        assert_eq!(result.code(), Some(UpgradeCode::WrongArchitecture));
        assert!(result.text.contains("tool is made for s390x"), "{result}");
    }

    #[test]
    fn native_or_unknown_architecture_passes() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("script");
        std::fs::write(&script, "#!/bin/sh\nexit 0 # longer than a header").unwrap();
        let own = MACHINES
            .iter()
            .find(|(name, ..)| *name == env::consts::ARCH);
        for program in [
            program(directory.path(), "own", own.unwrap().1),
            script.display().to_string(),
            "/there/is/no/such/program".to_owned(),
            "sh".to_owned(),
        ] {
            assert_eq!(message(program.clone()), None, "{program}");
        }
    }

    #[test]
    fn copy_is_complete_and_executable() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("copy");
        copy(&CopyArgs { to: to.clone() }).unwrap();
        let own = env::current_exe().unwrap().metadata().unwrap();
        let copied = to.metadata().unwrap();
        assert_eq!(copied.len(), own.len());
        assert_eq!(copied.permissions().mode() & 0o111, 0o111);
    }
}
