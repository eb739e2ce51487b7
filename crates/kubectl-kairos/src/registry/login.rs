//! The credentials of `docker login` and `podman login`.

use std::env;
use std::path::{Path, PathBuf};

use docker_credential::{CredentialRetrievalError, DockerCredential, get_credential_from_reader};
use operator_runtime::names::truncate;

use super::MAX_ERROR_BYTES;
use crate::files::{is_missing, read_text};
use crate::output::text::one_line;

/// What a credential helper prints if it has no entry for a registry. Source:
/// `credentials/error.go` in docker/docker-credential-helpers.
const HELPER_HAS_NO_ENTRY: &str = "credentials not found in native keychain";

/// What is stored for a registry. Without a password, requests are anonymous, which works for
/// public repositories.
pub(super) enum Login {
    Password {
        user: String,
        password: String,
    },
    Missing,
    /// The cause and its remedy.
    Unusable(String),
}

impl Login {
    /// Returns the first password in the files of Docker and Podman, or else the first problem.
    pub(super) fn find(host: &str) -> Self {
        let mut problem = Self::Missing;
        for file in files() {
            let found = match read_text(&file) {
                Ok(text) => {
                    Self::from_lookup(get_credential_from_reader(text.as_bytes(), host), &file)
                }
                Err(error) if is_missing(&error) => Self::Missing,
                Err(error) => Self::Unusable(format!("{error:#}")),
            };
            match (&found, &problem) {
                (Self::Password { .. }, _) => return found,
                (_, Self::Missing) => problem = found,
                _ => {}
            }
        }
        problem
    }

    fn from_lookup(found: Result<DockerCredential, CredentialRetrievalError>, file: &Path) -> Self {
        use CredentialRetrievalError as Error;
        let cause = match found {
            Ok(DockerCredential::UsernamePassword(user, password)) => {
                return Self::Password { user, password };
            }
            Err(Error::NoCredentialConfigured) => return Self::Missing,
            Err(Error::HelperFailure { stdout, .. }) if stdout.trim() == HELPER_HAS_NO_ENTRY => {
                return Self::Missing;
            }
            Ok(DockerCredential::IdentityToken(_)) => {
                "identity tokens are not supported. Log in with a password or an access token"
                    .to_owned()
            }
            Err(Error::HelperFailure {
                helper,
                stdout,
                stderr,
            }) => {
                let output = one_line(&format!("{stdout} {stderr}"));
                format!(
                    "{helper} failed: {}",
                    truncate(output.trim(), MAX_ERROR_BYTES)
                )
            }
            Err(Error::HelperCommunicationError) => {
                "the credential helper cannot be run. Check that it is in PATH".to_owned()
            }
            Err(Error::ConfigReadError) => {
                format!("{} is not JSON in Docker's format", file.display())
            }
            Err(error) => format!("{}: {error}", file.display()),
        };
        Self::Unusable(cause)
    }

    /// Returns the cause and the remedy if the registry rejects a request with this login.
    pub(super) fn explain_rejection(&self, host: &str) -> String {
        match self {
            Self::Missing => format!("the registry requires a login. Run `docker login {host}`."),
            Self::Unusable(cause) => {
                format!("the registry requires a login, and yours cannot be used: {cause}")
            }
            Self::Password { .. } => {
                format!("the registry rejected your credentials. Run `docker login {host}`.")
            }
        }
    }
}

/// Returns the file of Docker, and those of Podman.
fn files() -> impl Iterator<Item = PathBuf> {
    let variable = |name| {
        env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let docker = variable("DOCKER_CONFIG").or_else(|| Some(variable("HOME")?.join(".docker")));
    let podman = match variable("REGISTRY_AUTH_FILE") {
        Some(file) => vec![file],
        None => [
            variable("XDG_RUNTIME_DIR"),
            variable("HOME").map(|home| home.join(".config")),
            docker.clone(),
        ]
        .into_iter()
        .filter_map(|directory| Some(directory?.join("containers/auth.json")))
        .collect(),
    };
    docker
        .map(|directory| directory.join("config.json"))
        .into_iter()
        .chain(podman)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helper_failure_differs_from_missing_entry() {
        let login = |stdout: &str| {
            let failure = CredentialRetrievalError::HelperFailure {
                helper: "docker-credential-pass".to_owned(),
                stdout: format!("{stdout}\n"),
                stderr: String::new(),
            };
            Login::from_lookup(Err(failure), Path::new("config.json"))
        };
        assert!(matches!(login(HELPER_HAS_NO_ENTRY), Login::Missing));
        let expected = "docker-credential-pass failed: the keyring is locked";
        let locked = login("the keyring is locked");
        assert!(matches!(locked, Login::Unusable(cause) if cause == expected));
    }
}
