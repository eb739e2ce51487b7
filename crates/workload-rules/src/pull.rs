//! Why the pull of an image has failed. Pure.
//!
//! A new OS can break DNS, certificates or credentials, so a failed pull counts against it. But if
//! the registry has answered, the node works. Only the text of the kubelet's message tells these
//! cases apart, so this is the one module that branches on a message.

use api_types::Purpose;

/// The cause of a failed pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullError {
    /// The registry has answered with 429.
    RateLimit,
    /// The registry has answered with a status from 500 on, or the runtime calls it unavailable.
    ServerError,
    /// The registry does not have the image.
    NotFound,
    /// Anything else, for which the node may be to blame.
    Other,
}

impl PullError {
    /// Reads the reason and the message of a waiting container, or of a Pod's Event. Returns `None`
    /// if the message has no cause, like that of a back-off before Kubernetes 1.32.
    pub fn from_kubelet(reason: &str, message: &str) -> Option<Self> {
        // Go joins the layers of an error with ": ", and an HTTP status starts such a part.
        let status = |part: &str| part.split(' ').next()?.parse::<u16>().ok();
        let answer = message
            .split(": ")
            .skip(1)
            .find_map(|part| match status(part)? {
                429 => Some(Self::RateLimit),
                500..600 => Some(Self::ServerError),
                404 => Some(Self::NotFound),
                _ => None,
            });
        if answer.is_some() {
            answer
        } else if reason == "RegistryUnavailable" {
            Some(Self::ServerError)
        } else if message.contains("failed to resolve") && message.contains(": not found") {
            // Without the first phrase, something is missing in the node's own store.
            Some(Self::NotFound)
        } else if message.contains(": ") && !message.starts_with("Error: ") {
            Some(Self::Other)
        } else {
            None
        }
    }

    /// Returns `true` if this error says nothing about an operation with this purpose. A command or
    /// a cloud config can also point the node to a wrong mirror.
    pub fn is_excused(self, purpose: Purpose) -> bool {
        match self {
            Self::RateLimit => true,
            Self::ServerError | Self::NotFound => {
                purpose.boots_new_image() || purpose.is_rollback()
            }
            Self::Other => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PullError::{NotFound, Other, RateLimit, ServerError};
    use super::*;

    /// The formats are those of `remotes/docker` and `remotes/errors` in containerd 1.7 and 2, and
    /// of `pkg/kubelet/images` in Kubernetes.
    #[test]
    fn reads_errors_of_containerd() {
        let image = "r.example:500/team/app-429:503";
        let url = "https://r.example:500/v2/team/app-429/manifests/503";
        let resolve = format!("failed to resolve reference \"{image}\"");
        let request = format!("{resolve}: failed to do request: Head \"{url}\"");
        let copy = "failed to copy: httpReadSeeker: failed open";
        for (error, expected) in [
            (
                format!(
                    "{resolve}: unexpected status from HEAD request to {url}: 429 Too Many Requests"
                ),
                RateLimit,
            ),
            (
                format!(
                    "{copy}: unexpected status code {url}: 429 Too Many Requests - Server message: \
                     toomanyrequests: You have reached your pull rate limit."
                ),
                RateLimit,
            ),
            (
                format!("{copy}: unexpected status from GET request to {url}: 502 Bad Gateway"),
                ServerError,
            ),
            (
                format!(
                    "{resolve}: pulling from host r.example:500 failed with status code \
                     [manifests 503]: 503 Service Unavailable"
                ),
                ServerError,
            ),
            (format!("{resolve}: {image}: not found"), NotFound),
            (
                format!("failed to resolve image: {image}: not found"),
                NotFound,
            ),
            (
                format!(
                    "{resolve}: unexpected status from HEAD request to {url}: 401 Unauthorized"
                ),
                Other,
            ),
            (
                format!("{request}: dial tcp: lookup r.example: no such host"),
                Other,
            ),
            (
                format!("{request}: dial tcp 192.0.2.1:500: i/o timeout"),
                Other,
            ),
            (
                format!(
                    "{request}: tls: failed to verify certificate: x509: certificate signed by \
                     unknown authority"
                ),
                Other,
            ),
            (
                "failed to get reader from content store: content digest sha256:0a: not found"
                    .to_owned(),
                Other,
            ),
        ] {
            let error = format!("failed to pull and unpack image \"{image}\": {error}");
            for (reason, prefix) in [
                ("ErrImagePull", String::new()),
                (
                    "ErrImagePull",
                    "rpc error: code = Unknown desc = ".to_owned(),
                ),
                (
                    "ImagePullBackOff",
                    format!("Back-off pulling image \"{image}\": ErrImagePull: "),
                ),
                ("Failed", format!("Failed to pull image \"{image}\": ")),
            ] {
                let found = PullError::from_kubelet(reason, &format!("{prefix}{error}"));
                assert_eq!(found, Some(expected), "{prefix}{error}");
            }
        }
    }

    #[test]
    fn back_off_may_lack_cause() {
        for (reason, message) in [
            ("ImagePullBackOff", "Back-off pulling image \"app:429\""),
            ("Failed", "Error: ImagePullBackOff"),
        ] {
            assert_eq!(PullError::from_kubelet(reason, message), None);
        }
    }
}
