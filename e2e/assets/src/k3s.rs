//! A released k3s binary, which the developer supplies with `--k3s FILE`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

/// Environment variable with the absolute path of the binary.
pub const K3S_VARIABLE: &str = "KAIROS_E2E_K3S";

/// A k3s release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct K3s {
    /// Path of the binary.
    pub binary: PathBuf,
    /// The version that it reports, such as `v1.35.1+k3s1`.
    pub version: String,
}

impl K3s {
    /// Returns the release that [`K3S_VARIABLE`] names, or `None` if the variable is unset.
    pub fn from_environment() -> anyhow::Result<Option<Self>> {
        let binary = std::env::var_os(K3S_VARIABLE).filter(|path| !path.is_empty());
        binary.map(|path| Self::inspect(path.into())).transpose()
    }

    /// Runs the binary to read its version. Fails if it is not an executable k3s.
    pub fn inspect(binary: PathBuf) -> anyhow::Result<Self> {
        let path = binary.display();
        let output = Command::new(&binary)
            .arg("--version")
            .output()
            .with_context(|| format!("failed to run {path}; check that it is executable"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = parse_version(&text)
            .with_context(|| format!("{path} is not a k3s release: --version printed {text:?}"))?
            .to_owned();
        Ok(Self { binary, version })
    }
}

/// Finds the version in the output of `k3s --version`, which starts with the name of the file.
fn parse_version(output: &str) -> Option<&str> {
    output
        .split_whitespace()
        .find(|word| word.starts_with('v') && word.contains("+k3s"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_from_the_output_of_k3s() {
        let output = "k3s version v1.35.1+k3s1 (50fa2d70)\ngo version go1.25.6\n";
        assert_eq!(parse_version(output), Some("v1.35.1+k3s1"));
        assert_eq!(parse_version("Kubernetes v1.34.3\n"), None);
    }
}
