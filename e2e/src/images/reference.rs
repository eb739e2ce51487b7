//! Normalizes the image references in manifests as container runtimes do.

use anyhow::bail;

/// A fully qualified image reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reference {
    /// Host, with a port if the name has one, such as `docker.io`.
    pub(super) host: String,
    /// Path of the repository, such as `library/busybox`.
    pub(super) repository: String,
    /// Tag, such as `latest`.
    pub(super) tag: String,
}

impl Reference {
    /// Parses a name such as `busybox`, `quay.io/kairos/ubuntu:v1` or
    /// `registry.example.com:5000/tool`.
    pub(super) fn parse(name: &str) -> anyhow::Result<Self> {
        let (path, tag) = match name.rsplit_once(':') {
            Some((path, tag)) if !tag.contains('/') => (path, tag),
            _ => (name, "latest"),
        };
        let (host, repository) = match path.split_once('/') {
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => {
                (host, rest.to_owned())
            }
            Some(_) => ("docker.io", path.to_owned()),
            None => ("docker.io", format!("library/{path}")),
        };
        if !is_safe(host) || !is_safe_path(&repository) || !is_safe(tag) {
            bail!(
                "image name {name} is not valid: write it as HOST/REPOSITORY:TAG, \
                 in lower case and without a digest"
            );
        }
        Ok(Self {
            host: host.to_owned(),
            repository,
            tag: tag.to_owned(),
        })
    }
}

/// Returns `true` if every component of a repository is safe as a directory name.
pub(super) fn is_safe_path(repository: &str) -> bool {
    repository.split('/').all(is_safe)
}

/// Returns `true` if `part` is safe as a file name, meaning that it cannot escape its directory.
pub(super) fn is_safe(part: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | ':');
    !part.is_empty() && part.len() <= 128 && !part.starts_with('.') && part.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_traversal_is_rejected() {
        for name in [
            "",
            "../x",
            "a/../../etc",
            "quay.io//x",
            "quay.io/x:..",
            "x@sha256:00",
            "a b",
        ] {
            assert!(Reference::parse(name).is_err(), "{name}");
        }
    }
}
