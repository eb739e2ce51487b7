//! Runs xtask on machines that lack tools.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::{env, fs, path::Path, process::Command};

/// Stands in for cargo, and for each test binary that it is asked to build. Such a binary has one
/// test, which passes.
const CARGO: &str = r#"#!/bin/sh
announce() {
    printf '{"reason":"compiler-artifact","manifest_path":"%s","executable":"%s",' \
        "$PWD/$3/Cargo.toml" "$0"
    printf '"profile":{"test":true},"target":{"kind":["%s"],"name":"%s"}}\n' "$1" "$2"
}
case $1 in
metadata) PATH=$REAL_PATH exec "$REAL_CARGO" "$@" ;;
test)
    for argument; do
        case $argument in
        --lib) announce lib any xtask && announce lib any e2e ;;
        --test=*) announce test "${argument#--test=}" xtask ;;
        esac
    done ;;
*)
    echo "running 1 test"
    echo "test result: ok. 1 passed; 0 failed; 0 ignored" ;;
esac
"#;
/// Stands in for `timeout --foreground DURATION`.
const TIMEOUT: &str = "#!/bin/sh\nshift 2\nexec \"$@\"\n";

/// Without apt or a package, the other tests still run, and the summary says what was skipped.
#[test]
fn missing_tools_skip_suites() {
    for (installed, reason) in [
        ("flock setpriv", "they need apt"),
        ("apt-get dpkg-deb", "packages are missing"),
    ] {
        let bin = tempfile::tempdir().unwrap();
        for name in installed
            .split(' ')
            .chain(["git", "cc", "grep", "mke2fs", "rsync"])
        {
            fs::write(bin.path().join(name), "").unwrap();
        }
        write_script(&bin.path().join("cargo"), CARGO);
        write_script(&bin.path().join("timeout"), TIMEOUT);
        let run = |arguments: &str| {
            let output = xtask(bin.path())
                .args(arguments.split(' '))
                .output()
                .unwrap();
            (
                output.status.success(),
                String::from_utf8(output.stdout).unwrap(),
            )
        };

        let (has_passed, text) = run("test");
        assert!(has_passed, "{text}");
        let (table, end) = text.rsplit_once("\n\n").unwrap();
        assert!(
            table.contains("\nunit ") && table.contains("\nguarantees "),
            "{text}"
        );
        let skipped = format!("not run: the tests of api, kwok, nodes: {reason}");
        assert!(end.starts_with(&skipped), "{text}");
        assert!(run("test unit").0);
        let (has_passed, text) = run("test --skip-unit");
        assert!(has_passed && !text.contains("\nunit "), "{text}");
        assert!(text.contains("\nignored "), "{text}");
        for required in ["test --strict", "test api"] {
            let (has_passed, text) = run(required);
            assert!(!has_passed && text.contains(reason), "{required}: {text}");
        }
    }
}

/// The model needs no download, so its result and the summary must not be lost.
#[test]
fn model_runs_without_conda_client() {
    let bin = tempfile::tempdir().unwrap();
    // None of these can run, so py-rattler does not get its Python.
    for name in "apt-get dpkg-deb flock setpriv git cc grep curl kill mke2fs".split(' ') {
        fs::write(bin.path().join(name), "").unwrap();
    }
    write_script(&bin.path().join("cargo"), CARGO);
    write_script(&bin.path().join("timeout"), TIMEOUT);
    let output = xtask(bin.path())
        .args(["test", "model", "api"])
        .env(assets::CACHE_VARIABLE, bin.path().join("cache"))
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success(), "{text}");
    assert!(text.contains("\nguarantees "), "{text}");
    assert!(!text.contains("\napi_"), "{text}");
    let skipped = "error: not run: the tests that need a cluster: failed to download py-rattler";
    assert!(text.contains(skipped), "{text}");
}

/// Stands in for micromamba. It installs a cargo-deny that finds nothing.
const CONDA_CLIENT: &str = r#"#!/bin/sh
PATH=$REAL_PATH
echo "${0##*/} $1" >> "$CALLS"
while [ "$1" != --prefix ]; do shift; done
mkdir -p "$2/bin" && echo '#!/bin/sh' > "$2/bin/cargo-deny" && chmod +x "$2/bin/cargo-deny"
"#;
/// Stands in for a Python with pip. Once it finds py-rattler, it installs the same cargo-deny.
const PYTHON: &str = r#"#!/bin/sh
PATH=$REAL_PATH
case $* in
"-m pip --version") ;;
"-m pip install "*)
    echo "pip install" >> "$CALLS"
    while [ "$1" != --target ]; do shift; done
    mkdir -p "$2/rattler" ;;
*)
    [ -d "${PYTHONPATH%%:*}/rattler" ] || exit
    echo "rattler $4" >> "$CALLS"
    while [ "$1" != --prefix ]; do shift; done
    mkdir -p "$2/bin" && echo '#!/bin/sh' > "$2/bin/cargo-deny"
    chmod +x "$2/bin/cargo-deny" ;;
esac
"#;
/// Stands in for a cargo that must compile nothing.
const RECORDING_CARGO: &str = r#"#!/bin/sh
[ "$1" != metadata ] || { cd "$CHECKOUT" && PATH=$REAL_PATH exec "$REAL_CARGO" "$@"; }
echo "cargo $1 $2" >> "$CALLS"
"#;
/// Stands in for an apt-get that downloads an empty archive for each package. The real one looks
/// for relative paths in `/var`.
const APT_GET: &str = r#"#!/bin/sh
for argument; do
    case $argument in
    --option=Dir::*=[!/]*) exit 100 ;;
    --option=Dir::Cache::archives=*) cd "${argument##*=}" ;;
    -* | update | install) ;;
    *) : > "$argument.deb" ;;
    esac
done
"#;
/// Stands in for `dpkg-deb --extract`. Only the package of pip brings a Python.
const DPKG_DEB: &str = r#"#!/bin/sh
PATH=$REAL_PATH
mkdir -p "$3/usr/bin" && cp "${0%/*}/$(basename "$2" .deb).content" "$3/usr/bin/python3"
"#;

/// Lets `cargo xtask deny` download its tool twice, on a machine with these further scripts.
/// Returns the commands that it has started, or its error message.
fn download_twice(scripts: &[(&str, &str)]) -> Result<String, String> {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    write_script(&here.join("cargo"), RECORDING_CARGO);
    write_script(&here.join("python3-pip.content"), PYTHON);
    for (name, text) in scripts {
        write_script(&here.join(name), text);
    }
    for _ in 0..2 {
        let output = xtask(here)
            .arg("deny")
            .env("CALLS", here.join("calls"))
            .env("CHECKOUT", env!("CARGO_MANIFEST_DIR"))
            .current_dir(here)
            .env(assets::CACHE_VARIABLE, "cache")
            .output()
            .unwrap();
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr).unwrap());
        }
        fs::remove_dir_all(here.join("cache/conda")).unwrap();
    }
    Ok(fs::read_to_string(here.join("calls")).unwrap())
}

#[test]
fn rattler_is_downloaded_once_without_conda() {
    let with_python = [("python3", PYTHON)];
    let with_apt = [("apt-get", APT_GET), ("dpkg-deb", DPKG_DEB)];
    for scripts in [&with_python[..], &with_apt] {
        assert_eq!(
            download_twice(scripts).unwrap(),
            "pip install\nrattler create\nrattler create\n"
        );
    }
}

/// Such as a third-party source that no longer exists, or the installer's DVD.
#[test]
fn broken_apt_source_is_ignored() {
    let apt_get = format!("{APT_GET}[ \"$argument\" != update ]");
    download_twice(&[("apt-get", &apt_get), ("dpkg-deb", DPKG_DEB)]).unwrap();
}

/// Without a network, the update succeeds with warnings, and only they name the cause.
#[test]
fn failed_download_shows_warnings_of_update() {
    let apt_get = r#"#!/bin/sh
case $* in
*update) echo "W: Temporary failure resolving 'deb.debian.org'" >&2 ;;
*) echo "E: Unable to locate package python3-pip" >&2; exit 100 ;;
esac
"#;
    let error = download_twice(&[("apt-get", apt_get), ("dpkg-deb", DPKG_DEB)]).unwrap_err();
    for part in ["failure resolving", "Unable to locate", "install them"] {
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn silent_conda_client_is_named() {
    let error = download_twice(&[("micromamba", "#!/bin/sh\nexit 3\n")]).unwrap_err();
    assert!(
        error.contains("micromamba failed (exit status: 3)"),
        "{error}"
    );
}

#[test]
fn missing_python_is_reported_without_apt() {
    let error = download_twice(&[]).unwrap_err();
    assert!(error.contains("it needs Python 3.10"), "{error}");
}

#[test]
fn installed_conda_client_is_preferred() {
    assert_eq!(
        download_twice(&[("micromamba", CONDA_CLIENT)]).unwrap(),
        "micromamba create\nmicromamba create\n"
    );
}

/// Returns xtask on a machine that has only the commands in this directory.
fn xtask(bin: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    command
        .env("REAL_PATH", env::var_os("PATH").unwrap())
        .env("REAL_CARGO", env!("CARGO"))
        .env("PATH", bin)
        .env("CARGO", bin.join("cargo"))
        .env_remove("MAMBA_EXE")
        .env_remove("CONDA_EXE");
    command
}

/// Writes an executable through a child process. If this process wrote it, a process that another
/// test forks meanwhile could inherit the open file, and keep it from being executed.
fn write_script(path: &Path, text: &str) {
    let status = Command::new("sh")
        .args([
            "-c",
            r#"printf %s "$1" > "$2" && chmod +x "$2""#,
            "sh",
            text,
        ])
        .arg(path)
        .status();
    assert!(status.unwrap().success());
}
