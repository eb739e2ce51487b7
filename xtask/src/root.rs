//! Root privileges for real nodes.
//!
//! Cargo and Go always run as the invoking user. Only binaries that are already built run under
//! sudo, with a cache and a home directory of their own, so that root leaves no file in the
//! checkout or in the user's caches.

use std::{
    env,
    ffi::OsStr,
    io::{self, BufRead, IsTerminal as _, Write as _},
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

use anyhow::{Context, ensure};
use assets::{CACHE_VARIABLE, READ_ONLY_CACHE_VARIABLE, requirements, root_file_system};
use clap::ValueEnum;

use crate::{output, suites};

/// Where processes under sudo keep root file systems and the dumps of failed tests.
const SUDO_CACHE: &str = "/var/cache/kairos-operator-e2e";
/// Well below sudo's credential cache timeout, which is 5 or 15 minutes by default.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
const PROXY_VARIABLES: [&str; 6] = [
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

const EXPLANATION: &str = "\
Real nodes need root, because each runs a kubelet and containerd in namespaces of its own. Root \
will:
  - install missing packages with apt-get, such as iproute2, mmdebstrap and strace
  - raise fs.inotify.max_user_instances to 512, until the next reboot
  - create namespaces, cgroups and loop devices, and remove them at the end";

/// How to run a process as root.
#[derive(Clone, Debug)]
pub(crate) enum Root {
    /// This process is root.
    Current,
    /// The command-line prefix that runs its remaining arguments as root.
    Sudo(Vec<String>),
}

/// Work that needs root before real nodes can start.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Preparation {
    /// Install packages, and check that the kernel allows real nodes.
    Host,
    /// Install the packages that only tests need.
    TestPackages,
    /// Make the root file system of nodes.
    NodeFileSystem,
    /// Make all root file systems that the tests use.
    AllFileSystems,
}

impl Preparation {
    /// Does the work in this process, which must be root.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Host => assets::real_nodes_possible(),
            Self::TestPackages => assets::apt_install(&test_packages()),
            Self::NodeFileSystem => {
                root_file_system::directory(&assets::cache_directory()?).map(drop)
            }
            Self::AllFileSystems => assets::get_root_file_systems(),
        }
    }
}

impl Root {
    /// Obtains root, and prepares the host for the tests. The error says why real nodes cannot
    /// run, and callers continue without them.
    pub(crate) fn obtain() -> anyhow::Result<Self> {
        let root = Self::authorize()?;
        root.prepare(Preparation::TestPackages)?;
        root.prepare(Preparation::Host)?;
        Ok(root)
    }

    /// Explains what root is for, and asks before using sudo.
    pub(crate) fn authorize() -> anyhow::Result<Self> {
        ensure!(
            assets::has_apt(),
            "real nodes need Debian or Ubuntu, because apt builds their system"
        );
        println!("{EXPLANATION}");
        if assets::is_root() {
            return Ok(Self::Current);
        }
        authorize_sudo()?;
        Ok(Self::Sudo(sudo_prefix()?))
    }

    /// Runs a preparation as root.
    pub(crate) fn prepare(&self, preparation: Preparation) -> anyhow::Result<()> {
        if let Self::Current = self {
            return preparation.run();
        }
        let xtask = env::current_exe().context("failed to find the running binary")?;
        let value = preparation.to_possible_value();
        let mut command = self.command(&xtask, &[]);
        command
            .arg("prepare")
            .args(value.as_ref().map(clap::builder::PossibleValue::get_name));
        let is_prepared =
            assets::with_progress("preparing real nodes as root", || output::passes(command))?;
        ensure!(is_prepared, "failed to prepare real nodes, see above");
        Ok(())
    }

    /// Returns the command-line prefix that runs a command as root with these environment
    /// variables.
    pub(crate) fn prefix(&self, environment: &[(&str, String)]) -> Vec<String> {
        match self {
            Self::Current => Vec::new(),
            Self::Sudo(prefix) => {
                let variables = environment
                    .iter()
                    .map(|(name, value)| format!("{name}={value}"));
                prefix.iter().cloned().chain(variables).collect()
            }
        }
    }

    /// Returns a command that runs `binary` as root, with these variables.
    pub(crate) fn command(&self, binary: &Path, environment: &[(&str, String)]) -> Command {
        let prefix = self.prefix(environment);
        let mut args = prefix.iter().map(OsStr::new).chain([binary.as_os_str()]);
        let mut command = Command::new(args.next().unwrap_or_default());
        command.args(args);
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        command
    }
}

/// Returns the packages that only tests need, including those of single test files.
fn test_packages() -> Vec<&'static str> {
    suites::REQUIREMENTS
        .into_iter()
        .map(|(_, requirement)| requirement)
        .chain(requirements::TESTS)
        .map(|(_, package)| package)
        .collect()
}

/// Asks the user, lets sudo authenticate them, and keeps its credentials fresh until xtask exits.
fn authorize_sudo() -> anyhow::Result<()> {
    let is_installed = Command::new("sudo").arg("--version").output().is_ok();
    ensure!(
        is_installed,
        "real nodes need root, and sudo is not installed"
    );
    ensure!(
        io::stdin().is_terminal(),
        "real nodes need root, and there is no terminal on which to ask for sudo"
    );
    println!("  - keep the root file systems of nodes in {SUDO_CACHE}");
    print!("Everything is compiled as your user. Run the built binaries with sudo? [y/N] ");
    io::stdout().flush()?;
    ensure!(
        is_confirmed(io::stdin().lock())?,
        "real nodes need root, and you declined sudo"
    );
    let validated = Command::new("sudo").arg("--validate").status()?;
    ensure!(
        validated.success(),
        "real nodes need root, and sudo denied it"
    );
    ensure!(
        refresh_sudo(),
        "real nodes need root, and sudo is configured to ask for a password every time"
    );
    thread::spawn(|| {
        while refresh_sudo() {
            thread::sleep(REFRESH_INTERVAL);
        }
    });
    Ok(())
}

fn is_confirmed(mut input: impl BufRead) -> io::Result<bool> {
    let mut answer = String::new();
    input.read_line(&mut answer)?;
    Ok(matches!(&*answer.trim().to_lowercase(), "y" | "yes"))
}

fn refresh_sudo() -> bool {
    let output = Command::new("sudo")
        .args(["--non-interactive", "--validate"])
        .output();
    output.is_ok_and(|output| output.status.success())
}

/// Returns `true` if processes under sudo need this inherited variable.
fn is_preserved(name: &str) -> bool {
    name.starts_with("KAIROS_E2E_")
        || PROXY_VARIABLES.contains(&name)
        || assets::CONDA_CLIENT_VARIABLES.contains(&name)
}

fn sudo_prefix() -> anyhow::Result<Vec<String>> {
    let inherited: Vec<String> = env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(|name| is_preserved(name))
        .collect();
    let mut prefix = vec!["sudo".to_owned(), "--non-interactive".to_owned()];
    if !inherited.is_empty() {
        // Pass only the names of the variables on the command line, because the URL of a proxy may
        // contain a password.
        prefix.push(format!("--preserve-env={}", inherited.join(",")));
    }
    let path = env::var("PATH").context("failed to read PATH")?;
    let user_cache = assets::cache_directory()?;
    prefix.extend([
        "env".to_owned(),
        format!("PATH={path}:/usr/sbin:/sbin"),
        format!("HOME={SUDO_CACHE}"),
        // Tests write their dumps below this directory.
        format!("CARGO_TARGET_DIR={SUDO_CACHE}"),
        format!("{CACHE_VARIABLE}={SUDO_CACHE}"),
        format!("{READ_ONLY_CACHE_VARIABLE}={}", user_cache.display()),
    ]);
    Ok(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sudo_needs_explicit_yes() {
        for (answer, expected) in [
            ("y\n", true),
            ("Yes\n", true),
            ("\n", false),
            ("no\n", false),
            ("", false),
        ] {
            assert_eq!(
                is_confirmed(answer.as_bytes()).unwrap(),
                expected,
                "{answer:?}"
            );
        }
    }

    /// Otherwise `.ci/run` would pass only on a machine that happens to have them.
    #[test]
    fn root_installs_packages_of_test_files() {
        for (file, (_, package)) in suites::REQUIREMENTS {
            assert!(test_packages().contains(&package), "{file}: {package}");
        }
    }

    /// Otherwise root would find no conda client, and download one.
    #[test]
    fn sudo_keeps_conda_client() {
        assert!(is_preserved("MAMBA_EXE") && is_preserved("CONDA_EXE"));
        assert!(!is_preserved("CARGO_HOME"));
    }

    /// sudo resets the environment, so the variables have to be set afterwards.
    #[test]
    fn variables_survive_sudo() {
        let sudo = Root::Sudo(vec!["sudo".to_owned(), "env".to_owned()]);
        let binary = Path::new("demo");
        let environment = [("A", "b c".to_owned())];
        let command = sudo.command(binary, &environment);
        assert_eq!(command.get_program(), "sudo");
        assert!(command.get_args().eq(["env", "A=b c", "demo"]));
        assert_eq!(
            Root::Current.command(binary, &environment).get_program(),
            "demo"
        );
    }
}
