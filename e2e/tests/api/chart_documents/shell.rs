//! A shell in its own directory, with the commands that the documentation uses.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::chart;
use e2e::operator;

use crate::api::chart_cluster::fixture::{self, Fixture};

/// Wraps kubectl, because simulated nodes cannot print the log of a container, reboot for an
/// upgrade or a rollback, finish a build or copy a file, and because there is no registry. A log
/// command succeeds if the API server knows the Pod, or has just deleted it.
const KUBECTL: &str = r#"#!/bin/sh
case " $* " in
*" kairos logs osartifact/"*" --follow "*) set -- "$@" --help ;;
*" logs "*)
  output=$("$REAL_KUBECTL" "$@" 2>&1) && { echo "$output"; echo "lease: failed"; exit 0; }
  case "$output" in
  *containerLogs*|*"waiting to start"*|*"previous terminated container"*|\
  *"no preferred addresses"*|*'" not found'*) echo "no log: lease, failed"; exit 0 ;;
  esac
  echo "$output" >&2
  exit 1 ;;
*" kairos download "*|*" kairos upgrade osartifact/"*|*" kairos upgrade --latest "*|\
*" kairos status osartifact/"*" --watch "*)
  set -- "$@" --help ;;
*" kairos rollback "*|*" kairos configure "*|*" --preview "*) set -- "$@" --dry-run client ;;
*" kairos run --reboot "*) shift 2; set -- kairos run --dry-run client "$@" ;;
*" kairos images "*|*" cp "*|*" pod/files "*) exit 0 ;;
*" wait "*nodeopupgrade/*|*" wait "*osartifact/*)
  output=$("$REAL_KUBECTL" "$@" --timeout=1s 2>&1) && exit 0
  case "$output" in *"timed out waiting"*) exit 0 ;; esac
  echo "$output" >&2
  exit 1 ;;
esac
exec "$REAL_KUBECTL" "$@"
"#;
/// Wraps cargo. For `cargo xtask` it only checks the arguments, and commands that compile do
/// nothing. Other commands run.
const CARGO: &str = r#"#!/bin/sh
case "$1" in
xtask) shift; cd "$ROOT" && exec "$REAL_XTASK" "$@" --help ;;
build | install | test) exit 0 ;;
esac
exec "$REAL_CARGO" "$@"
"#;
/// Stands in for sudo: ignores its only option, and runs the command.
const SUDO: &str = "#!/bin/sh\nshift\nexec \"$@\"\n";
/// Stands in for ssh and scp, because there is no machine: prints the kubeconfig of the cluster,
/// for which docs/one-node.md asks.
const SSH: &str = "#!/bin/sh\nexec cat \"$KUBECONFIG\"\n";
/// Stands in for skopeo, because there is no registry: checks the archive, if there is one, and
/// says what it would copy.
const SKOPEO: &str = r#"#!/bin/sh
test "$1" = copy || exit 1
[ "$2" != --all ] || shift
case "$2" in oci-archive:*) test -f "${2#oci-archive:}" || exit 1 ;; esac
echo "copied to ${3#docker://}"
"#;

/// Stands in for auroraboot: `genkey --output DIRECTORY` writes the files that the real one writes,
/// and `build-uki` checks that the keys in its arguments exist.
const AURORABOOT: &str = r#"#!/bin/sh
if [ "$1" = build-uki ]; then
  for word; do case $word in keys*) test -e "$word" || exit 1 ;; esac; done
  exit 0
fi
test "$1 $2" = "genkey --output" && mkdir "$3" && cd "$3" || exit 1
for key in PK KEK db; do touch $key.auth $key.der $key.esl $key.key $key.pem; done
touch tpm2-pcr-private.pem
"#;
/// Stands in for docker, because there is no engine: checks that there is a Dockerfile, or that the
/// Containerfile has the target.
const DOCKER: &str = r#"#!/bin/sh
case "$*" in
"buildx build --file Containerfile --target "*) grep -q " AS $6\$" "$ROOT/Containerfile" ;;
*) grep -q '^FROM ' Dockerfile ;;
esac
"#;

/// Stands in for `kind load image-archive FILE`.
const KIND: &str = "#!/bin/sh\ntest -f \"$3\"\n";

/// The images that `cargo xtask image` builds.
const IMAGES: [&str; 5] = [
    "artifact-controller",
    "kubectl-kairos",
    "node-labeller",
    "nodeop-controller",
    "upgrade-controller",
];

/// Commands that would modify the machine that runs the test.
const FORBIDDEN: [&str; 9] = [
    "grub2-editenv",
    "halt",
    "kexec",
    "mount",
    "poweroff",
    "reboot",
    "shutdown",
    "systemctl",
    "umount",
];

pub(crate) struct Shell {
    directory: tempfile::TempDir,
    variables: Vec<(&'static str, PathBuf)>,
}

impl Shell {
    pub(crate) fn new(fixture: &Fixture) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path();
        for name in ["deploy", "charts"] {
            symlink(
                chart::root().join(name).canonicalize().unwrap(),
                here.join(name),
            )
            .unwrap();
        }
        fs::copy(
            here.join("deploy/examples/osartifact.yaml"),
            here.join("my-artifact.yaml"),
        )
        .unwrap();
        let config = "#cloud-config\nhostname: example\n";
        fs::write(here.join("cloud-config.yaml"), config).unwrap();
        // Where `cargo xtask image` writes.
        let images = here.join("target/images");
        fs::create_dir_all(&images).unwrap();
        for name in IMAGES {
            fs::write(images.join(format!("{name}.tar")), "").unwrap();
        }
        let bin = here.join("commands");
        fs::create_dir(&bin).unwrap();
        for (name, text) in [
            ("kubectl", KUBECTL),
            ("cargo", CARGO),
            ("skopeo", SKOPEO),
            ("auroraboot", AURORABOOT),
            ("docker", DOCKER),
            ("kind", KIND),
            ("sudo", SUDO),
            ("ssh", SSH),
            ("scp", SSH),
        ] {
            let draft = here.join(name);
            fs::write(&draft, text).unwrap();
            // A child process writes the executable. If this process did, a process forked
            // concurrently by another test could inherit the open file and prevent it from being
            // executed.
            let install = Command::new("install").args([&draft, &bin]).status();
            assert!(install.unwrap().success(), "{name} is installed");
        }
        symlink(assets::tool(Tool::Helm).unwrap(), bin.join("helm")).unwrap();
        for name in ["artifact-controller", "kubectl-kairos"] {
            symlink(operator::binary(name).unwrap(), bin.join(name)).unwrap();
        }
        let variables = vec![
            ("KUBECONFIG", fixture.cluster.kubeconfig()),
            ("REAL_KUBECTL", assets::tool(Tool::Kubectl).unwrap()),
            ("REAL_XTASK", operator::binary("xtask").unwrap()),
            ("REAL_CARGO", std::env::var_os("CARGO").unwrap().into()),
            ("ROOT", chart::root()),
            // `node_release` runs the same commands with a published chart.
            ("CHART", "charts/kairos-operator".into()),
        ];
        Self {
            directory,
            variables,
        }
    }

    /// Runs commands as written, and returns their output. The first command that fails ends the
    /// test.
    pub(crate) async fn run(&self, page: &str, commands: &str) -> String {
        let forbidden = commands
            .split(|letter: char| letter.is_whitespace() || ";&|()".contains(letter))
            .filter_map(|word| word.rsplit('/').next())
            .find(|name| FORBIDDEN.contains(name));
        assert_eq!(
            forbidden, None,
            "{page} would change this machine; start the block with ```console:\n{commands}"
        );
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("set -e\n{commands}"));
        let output = fixture::run(self.with_environment(shell)).await;
        assert!(output.succeeded, "{page}:\n{commands}\n{}", output.text);
        output.text
    }

    /// Applies a manifest as a dry run on the API server.
    pub(crate) async fn apply(&self, page: &str, manifest: &str) {
        let file = self.directory.path().join("manifest.yaml");
        fs::write(&file, manifest).unwrap();
        let mut kubectl = Command::new("sh");
        kubectl.args(["-c", "kubectl apply --dry-run=server -f manifest.yaml"]);
        let output = fixture::run(self.with_environment(kubectl)).await;
        assert!(output.succeeded, "{page}:\n{manifest}\n{}", output.text);
    }

    fn with_environment(&self, mut command: Command) -> Command {
        let bin: &Path = &self.directory.path().join("commands");
        let path = std::env::var("PATH").unwrap();
        command.current_dir(self.directory.path());
        command.env("PATH", format!("{}:{path}", bin.display()));
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command
    }
}
