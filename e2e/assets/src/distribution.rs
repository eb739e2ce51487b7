//! The k0s and k3s binaries, which the developer supplies with `--k0s FILE` or `--k3s FILE`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

/// A distribution of Kubernetes that ships as one binary.
#[derive(Debug, Clone, Copy)]
pub struct Distribution {
    name: &'static str,
    /// The environment variable with the absolute path of the binary.
    pub variable: &'static str,
    /// The argument with which the binary prints its version.
    version_argument: &'static str,
}

/// k0s.
pub const K0S: Distribution = Distribution {
    name: "k0s",
    variable: "KAIROS_E2E_K0S",
    version_argument: "version",
};

/// k3s.
pub const K3S: Distribution = Distribution {
    name: "k3s",
    variable: "KAIROS_E2E_K3S",
    version_argument: "--version",
};

/// A release of a [`Distribution`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The name of the distribution, such as `k3s`.
    pub name: &'static str,
    /// Path of the binary.
    pub binary: PathBuf,
    /// The version that it reports, such as `v1.35.1+k3s1`.
    pub version: String,
}

impl Distribution {
    /// Returns the release that [`Self::variable`] names, or `None` if the variable is unset.
    pub fn supplied(self) -> anyhow::Result<Option<Release>> {
        std::env::var_os(self.variable)
            .filter(|path| !path.is_empty())
            .map(|path| self.inspect(path.into()))
            .transpose()
    }

    /// Runs the binary to read its version. Fails if it is no executable of this distribution.
    pub fn inspect(self, binary: PathBuf) -> anyhow::Result<Release> {
        let (name, argument) = (self.name, self.version_argument);
        let path = binary.display();
        let output = Command::new(&binary)
            .arg(argument)
            .output()
            .with_context(|| format!("failed to run {path}; check that it is executable"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = self
            .parse_version(&text)
            .with_context(|| format!("{path} is no {name} release: {argument} printed {text:?}"))?
            .to_owned();
        Ok(Release {
            name,
            binary,
            version,
        })
    }

    /// Finds the version in the output of the binary. That of k3s starts with the name of the file.
    fn parse_version(self, output: &str) -> Option<&str> {
        let build = format!("+{}", self.name);
        output
            .split_whitespace()
            .find(|word| word.starts_with('v') && word.contains(&build))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_k3s_version() {
        let output = "k3s version v1.35.1+k3s1 (50fa2d70)\ngo version go1.25.6\n";
        assert_eq!(K3S.parse_version(output), Some("v1.35.1+k3s1"));
        assert_eq!(K3S.parse_version("Kubernetes v1.34.3\n"), None);
    }

    #[test]
    fn parses_k0s_version() {
        assert_eq!(K0S.parse_version("v1.34.3+k0s.0\n"), Some("v1.34.3+k0s.0"));
        assert_eq!(K0S.parse_version("k3s version v1.35.1+k3s1\n"), None);
    }
}
