//! Shortens an image to its version. Pure.

use api_types::ImageReference;
use kairos_host::version::tag::kairos_version;

/// Maximum length of a version, in characters, so that a row of `kubectl get` fits a terminal.
const MAX_LENGTH: usize = 19;

/// Returns a short name for an image: the Kairos version if its tag has the form that Kairos uses,
/// such as `v4.7.0`, and otherwise the beginning of its tag or of its digest. It is only for
/// display: what a node runs is decided by the image's contents.
pub(crate) fn target_version(image: &str) -> String {
    let image = ImageReference::new(image);
    let version = match image.tag() {
        Some(tag) => kairos_version(tag).unwrap_or(tag),
        None => image.digest().unwrap_or("latest"),
    };
    version.chars().take(MAX_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_falls_back_to_tag_or_digest() {
        let digest = format!("sha256:{}", "0123456789abcdef".repeat(4));
        for (image, expected) in [
            (
                "hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1",
                "v4.7.0",
            ),
            (
                "opensuse:leap-15.6-standard-amd64-generic-v3.4.2-k3sv1.30.11-k3s1",
                "v3.4.2",
            ),
            (
                "ubuntu:22.04-core-arm64-nvidia-jetson-agx-orin-v3.5.0-rc1",
                "v3.5.0-rc1",
            ),
            ("registry.example.com:5000/kairos:2026.12", "2026.12"),
            ("registry.example.com:5000/kairos", "latest"),
            (
                "kairos:my-standard-image-with-a-long-tag",
                "my-standard-image-w",
            ),
            (&format!("kairos:v2@{digest}"), "v2"),
            (&format!("kairos@{digest}"), "sha256:0123456789ab"),
        ] {
            assert_eq!(target_version(image), expected, "{image}");
        }
    }
}
