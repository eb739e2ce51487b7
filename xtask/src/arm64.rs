//! `cargo xtask arm64`: runs the tests of the code that runs on nodes as arm64 binaries, in QEMU's
//! user mode emulator. The emulator is called directly, so no binfmt handler is needed.

use std::process::ExitCode;

use anyhow::Context as _;

use crate::{
    image::{Platform, platform},
    workspace::Workspace,
};

/// Older releases have a QEMU without `openat2`, by which the files of a node are opened.
const QEMU_RELEASE: &str = "trixie";
/// This test expects the shell of the machine to have the architecture of the test.
const NEEDS_REAL_MACHINE: &str = "a_binary_for_this_or_an_unknown_architecture_is_not_reported";

/// Cross-compile the tests of kairos-host and node-agent for arm64, and run them in an emulator.
///
/// Needs the Rust target and the cross compiler, and says how to install them. The workflow arm64
/// runs more tests, on a real arm64 machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The packages to test.
    #[arg(long, short, default_values = ["kairos-host", "node-agent"])]
    package: Vec<String>,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let arm64 = Platform::Arm64;
    platform::check_requirements(&[arm64])?;
    // A compiler from another source than rustup may be a release behind.
    let mut test = workspace.cargo(["test", "--locked", "--ignore-rust-version", "--tests"]);
    test.args(["--no-fail-fast", "--target", &arm64.target()])
        .args(
            arguments
                .package
                .iter()
                .flat_map(|name| ["--package", name]),
        )
        .env(arm64.cargo_variable("LINKER"), arm64.linker())
        // As in the images. The emulator then needs no libraries either.
        .env(
            arm64.cargo_variable("RUSTFLAGS"),
            "-C target-feature=+crt-static",
        );
    if !arm64.is_native() {
        let qemu = assets::debian_file(QEMU_RELEASE, "qemu-user", "usr/bin/qemu-aarch64")?;
        test.env(arm64.cargo_variable("RUNNER"), qemu)
            .args(["--", "--skip", NEEDS_REAL_MACHINE]);
        println!("not run in the emulator: {NEEDS_REAL_MACHINE}");
    }
    let status = test.status().context("failed to start cargo")?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
