//! The parts of an image reference. Pure.

/// The host names of Docker Hub.
const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];

/// An image reference, `REPOSITORY[:TAG][@DIGEST]`, as it is written.
///
/// No part is normalized: `busybox` gets neither `docker.io/library/` nor `:latest`, because
/// statuses and messages repeat the user's spelling and are compared with it. Nothing is validated
/// either, so the type also reads the `imageID` that a container runtime reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageReference<'a> {
    without_digest: &'a str,
    digest: Option<&'a str>,
}

impl<'a> ImageReference<'a> {
    /// Splits a reference into its parts.
    pub fn new(text: &'a str) -> Self {
        let (without_digest, digest) = text.split_once('@').unzip();
        Self {
            without_digest: without_digest.unwrap_or(text),
            digest,
        }
    }

    /// Returns the registry with its port, or `None` for a short name such as `opensuse/leap`.
    pub fn registry(self) -> Option<&'a str> {
        let (first, _) = self.without_digest.split_once('/')?;
        let is_host = first.contains(['.', ':']) || first == "localhost" || first.starts_with('[');
        is_host.then_some(first)
    }

    /// Returns everything before the tag and the digest, such as `quay.io/kairos/hadron`.
    pub fn repository(self) -> &'a str {
        self.tag()
            .and_then(|tag| self.without_digest.strip_suffix(tag)?.strip_suffix(':'))
            .unwrap_or(self.without_digest)
    }

    /// Returns the tag, such as `v4.1.2`.
    pub fn tag(self) -> Option<&'a str> {
        // A colon before a slash starts a port, not a tag.
        let last = self.without_digest.rsplit('/').next()?;
        Some(last.split_once(':')?.1)
    }

    /// Returns the digest, such as `sha256:0123`.
    pub fn digest(self) -> Option<&'a str> {
        self.digest
    }

    /// Returns the repository with its tag, if there is one.
    pub fn without_digest(self) -> &'a str {
        self.without_digest
    }

    /// Returns `true` if both references name the same repository, however they spell it. For
    /// example, `busybox` is the same as `index.docker.io/library/busybox`.
    pub fn has_same_repository(self, other: ImageReference<'_>) -> bool {
        self.normalized_repository() == other.normalized_repository()
    }

    fn normalized_repository(self) -> String {
        let repository = self.repository();
        let (host, path) = match self.registry().and(repository.split_once('/')) {
            Some((host, path)) => (host.to_ascii_lowercase(), path),
            None => ("docker.io".to_owned(), repository),
        };
        let host = host.strip_suffix(":443").unwrap_or(&host);
        if !DOCKER_HUB.contains(&host) {
            format!("{host}/{path}")
        } else if path.contains('/') {
            format!("docker.io/{path}")
        } else {
            format!("docker.io/library/{path}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

    #[test]
    fn parts_keep_their_spelling() {
        for (name, repository, tag) in [
            ("busybox", "busybox", None),
            ("docker:27", "docker", Some("27")),
            ("opensuse/leap:15.6", "opensuse/leap", Some("15.6")),
            (
                "quay.io/kairos/hadron:v4.7.0-RC1",
                "quay.io/kairos/hadron",
                Some("v4.7.0-RC1"),
            ),
            ("localhost:5000/os", "localhost:5000/os", None),
            ("localhost:5000/os:5000", "localhost:5000/os", Some("5000")),
            ("[::1]:5000/os:v1", "[::1]:5000/os", Some("v1")),
            (
                "docker-pullable://busybox",
                "docker-pullable://busybox",
                None,
            ),
            ("", "", None),
        ] {
            let pinned = format!("{name}@{DIGEST}");
            for (text, digest) in [(name, None), (pinned.as_str(), Some(DIGEST))] {
                let image = ImageReference::new(text);
                assert_eq!(image.repository(), repository, "{text}");
                assert_eq!(image.tag(), tag, "{text}");
                assert_eq!(image.digest(), digest, "{text}");
                assert_eq!(image.without_digest(), name, "{text}");
            }
        }
    }

    #[test]
    fn only_hosts_are_registries() {
        for (text, registry) in [
            ("busybox:1.37", None),
            ("opensuse/leap:15.6", None),
            ("quay.io/kairos/hadron", Some("quay.io")),
            ("localhost/os", Some("localhost")),
            ("registry:5000/os:v1", Some("registry:5000")),
            ("[::1]:5000/os", Some("[::1]:5000")),
        ] {
            assert_eq!(ImageReference::new(text).registry(), registry, "{text}");
        }
    }

    #[test]
    fn repositories_are_compared_in_any_spelling() {
        for (first, second, is_same) in [
            ("busybox:1.37", "docker.io/library/busybox", true),
            ("library/busybox", "index.docker.io/busybox@sha256:a", true),
            ("me/os", "registry-1.docker.io/me/os", true),
            ("Quay.io:443/kairos/os", "quay.io/kairos/os:v1", true),
            ("me/os", "os", false),
            ("me/os", "quay.io/me/os", false),
            ("r.io/os", "r.io/library/os", false),
            ("r.io:5000/os", "r.io/os:5000", false),
        ] {
            let found = ImageReference::new(first).has_same_repository(ImageReference::new(second));
            assert_eq!(found, is_same, "{first} {second}");
        }
    }

    /// A runtime reports such an ID for an imported image. No registry knows it.
    #[test]
    fn local_image_id_has_no_digest() {
        assert_eq!(ImageReference::new(DIGEST).digest(), None);
    }
}
