//! `cargo xtask arm64`: tests arm64 binaries in QEMU's user mode emulator. The emulator is called
//! directly, so no binfmt handler is needed.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::ExitCode,
};

use anyhow::{Context as _, ensure};

use crate::{
    image::{self, Platform, platform},
    workspace::{Workspace, compile},
};

/// Older releases have a QEMU without `openat2`, by which the files of a node are opened.
const QEMU_RELEASE: &str = "trixie";
/// This test expects the shell of the machine to have the architecture of the test.
const NEEDS_REAL_MACHINE: &str = "native_or_unknown_architecture_passes";

/// Cross-compile for arm64, and test the result in an emulator.
///
/// Needs the Rust target and the cross compiler, and says how to install them. On an arm64 machine,
/// run `cargo xtask test` instead, as the workflow arm64 does.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// What to test (default: both).
    #[arg(default_values = ["node", "controllers"], hide_default_value = true)]
    parts: Vec<Part>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Part {
    /// The tests of kairos-host and node-agent.
    Node,
    /// The release binaries of the controllers and the plugin, against a real API server.
    Controllers,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    ensure!(
        !Platform::Arm64.is_native(),
        "this machine needs no emulator; run `cargo xtask test`"
    );
    platform::check_requirements(&[Platform::Arm64])?;
    let qemu = assets::debian_file(QEMU_RELEASE, "qemu-user", "usr/bin/qemu-aarch64")?;
    let mut code = ExitCode::SUCCESS;
    for part in &arguments.parts {
        let has_passed = match part {
            Part::Node => test_node(workspace, &qemu)?,
            Part::Controllers => test_controllers(workspace, &qemu)?,
        };
        if !has_passed {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

fn test_node(workspace: &Workspace, qemu: &Path) -> anyhow::Result<bool> {
    let arm64 = Platform::Arm64;
    println!("not run in the emulator: {NEEDS_REAL_MACHINE}");
    // A compiler that was not installed by rustup may be a release behind.
    let status = workspace
        .cargo(["test", "--locked", "--ignore-rust-version", "--tests"])
        .args(["--no-fail-fast", "--target", &arm64.target()])
        .args(["--package=kairos-host", "--package=node-agent"])
        .args(["--", "--quiet", "--include-ignored"])
        .args(["--skip", NEEDS_REAL_MACHINE])
        // That test would start its own binary with this variable, but outside the emulator.
        .args(["--skip", "real_e2fsprogs_give_same_results"])
        .env("NODE_AGENT_TEST_REAL_E2FSPROGS", "true")
        .env(arm64.cargo_variable("LINKER"), arm64.linker())
        .env(arm64.cargo_variable("RUNNER"), qemu)
        // Link statically, as in the images. The emulator then needs no libraries either.
        .env(arm64.cargo_variable("RUSTFLAGS"), image::STATIC.join(" "))
        .status()
        .context("failed to start cargo")?;
    Ok(status.success())
}

/// Runs a natively compiled test against the arm64 binaries. In place of each binary, the test
/// finds a script that starts the arm64 binary in the emulator.
fn test_controllers(workspace: &Workspace, qemu: &Path) -> anyhow::Result<bool> {
    const SERVER: &str = "e2e-server";
    let binaries = image::compile_for(workspace, Platform::Arm64, env!("CARGO_PKG_VERSION"))?;
    let scripts = tempfile::tempdir()?;
    for (name, _) in image::names(workspace) {
        let binary = binaries.join(&name);
        let script = scripts.path().join(&name);
        let command = format!("exec '{}' '{}' \"$@\"", qemu.display(), binary.display());
        fs::write(&script, format!("#!/bin/sh\n{command}\n"))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    }
    let build = workspace.cargo(["build", "--workspace", "--bin", SERVER]);
    ensure!(
        compile("compiling the test cluster", build)?,
        "failed to build {SERVER}; see the compiler errors above"
    );
    let server = workspace.target_directory.join("debug").join(SERVER);
    symlink(server, scripts.path().join(SERVER))?;
    let status = workspace
        // This test gives every controller work, and checks the results.
        .cargo(["test", "--workspace", "--test=e2e", "observe_controllers::"])
        .env("KAIROS_E2E_BIN_DIR", scripts.path())
        .status()
        .context("failed to start cargo")?;
    Ok(status.success())
}
