//! The platforms for which images are built, and what a machine needs to compile for them.

use std::{env, path::Path, process::Command};

use anyhow::{Context, ensure};

/// A platform of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Platform {
    #[value(name = "linux/amd64")]
    Amd64,
    #[value(name = "linux/arm64")]
    Arm64,
}

impl Platform {
    /// Returns the platform with the CPU architecture of this machine.
    pub(crate) fn native() -> anyhow::Result<Self> {
        [Self::Amd64, Self::Arm64]
            .into_iter()
            .find(|platform| platform.is_native())
            .context("there are no images for the architecture of this machine; set --platform")
    }

    pub(crate) fn is_native(self) -> bool {
        self.cpu() == env::consts::ARCH
    }

    /// Returns the architecture as images, Kubernetes and Debian name it.
    pub(crate) fn architecture(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the architecture as compilers name it.
    fn cpu(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Returns the Rust target triple.
    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu())
    }

    /// Returns the name of the environment variable with a setting of cargo for this target, such
    /// as `LINKER`.
    pub(crate) fn cargo_variable(self, setting: &str) -> String {
        let target = self.target().to_uppercase().replace('-', "_");
        format!("CARGO_TARGET_{target}_{setting}")
    }

    /// Returns the C compiler that links binaries for this platform.
    pub(crate) fn linker(self) -> String {
        env::var(self.cargo_variable("LINKER")).unwrap_or_else(|_| {
            if self.is_native() {
                "cc".to_owned()
            } else {
                format!("{}-linux-gnu-gcc", self.cpu())
            }
        })
    }

    /// Returns the commands that install what this machine lacks to build for this platform.
    fn missing(self, rustc: &str, linker: &str) -> Vec<String> {
        let target = self.target();
        let mut commands = Vec::new();
        if !prints_existing_path(rustc, &["--print", "target-libdir", "--target", &target]) {
            commands.push(format!("rustup target add {target}"));
        }
        // The compiler prints only the name of a file that it does not find.
        if !prints_existing_path(linker, &["-print-file-name=libc.a"]) {
            let packages = if self.is_native() {
                "gcc libc6-dev".to_owned()
            } else {
                let cpu = self.cpu().replace('_', "-");
                format!(
                    "gcc-{cpu}-linux-gnu libc6-dev-{}-cross",
                    self.architecture()
                )
            };
            commands.push(format!("sudo apt-get install {packages}"));
        }
        commands
    }
}

/// Fails unless this machine can build static binaries for all of these platforms.
pub(crate) fn check_requirements(platforms: &[Platform]) -> anyhow::Result<()> {
    ensure!(
        env::consts::OS == "linux",
        "this command needs Linux; build the images from the Containerfile, see docs/install.md"
    );
    let rustc = env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let commands: Vec<String> = platforms
        .iter()
        .flat_map(|platform| platform.missing(&rustc, &platform.linker()))
        .collect();
    ensure!(
        commands.is_empty(),
        "a Rust target, a linker or a static C library is missing; on Debian or Ubuntu, run:\n  {}",
        commands.join("\n  ")
    );
    Ok(())
}

fn prints_existing_path(binary: &str, arguments: &[&str]) -> bool {
    Command::new(binary)
        .args(arguments)
        .output()
        .is_ok_and(|output| {
            let text = String::from_utf8_lossy(&output.stdout);
            let path = Path::new(text.trim());
            path.is_absolute() && path.exists()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_toolchain_parts_name_install_commands() {
        let native = Platform::native().unwrap();
        // The static C library is optional for these tests, and a package of its own on Fedora.
        let has_library = prints_existing_path("cc", &["-print-file-name=libc.a"]);
        assert_eq!(native.missing("rustc", "cc").is_empty(), has_library);
        let (foreign, target, packages) = match native {
            Platform::Amd64 => (
                Platform::Arm64,
                "aarch64-unknown-linux-gnu",
                "gcc-aarch64-linux-gnu libc6-dev-arm64-cross",
            ),
            Platform::Arm64 => (
                Platform::Amd64,
                "x86_64-unknown-linux-gnu",
                "gcc-x86-64-linux-gnu libc6-dev-amd64-cross",
            ),
        };
        let expected = [
            format!("rustup target add {target}"),
            format!("sudo apt-get install {packages}"),
        ];
        // `echo` answers, and names no file.
        for binary in ["no-such-command", "echo"] {
            assert_eq!(foreign.missing(binary, binary), expected);
        }
    }
}
