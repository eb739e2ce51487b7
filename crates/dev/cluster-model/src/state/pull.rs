//! The failed pull of an application's image, in the words of containerd 1.7 and of a kubelet since
//! Kubernetes 1.32.
//!
//! <https://github.com/kubernetes/kubernetes/blob/master/pkg/kubelet/images/image_manager.go>

use serde_json::{Value, json};

use crate::time::Seconds;

/// The registry from which the container runtime pulls images whose name has no host.
const REGISTRY: &str = "registry.example.com";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PullError {
    RateLimit,
    NotFound,
    /// The node cannot resolve the name of the registry.
    Dns,
    /// The node does not trust the certificate of the registry.
    Certificate,
}

/// The last attempt of a kubelet to pull an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FailedPull {
    pub(crate) error: PullError,
    /// The revision of the Pod's template, which is the tag of its image.
    pub(crate) revision: usize,
    pub(crate) at: Seconds,
    /// Time until the next attempt.
    pub(crate) backoff: Seconds,
    /// Whether the reason has changed from `ErrImagePull` to `ImagePullBackOff`.
    pub(crate) shows_backoff: bool,
}

/// Returns the image of an application's template.
pub(crate) fn app_image(revision: usize) -> String {
    format!("app:{revision}")
}

impl FailedPull {
    /// Returns the state of the container.
    pub(crate) fn state(&self) -> Value {
        let cause = self.cause();
        let (reason, message) = if self.shows_backoff {
            let image = app_image(self.revision);
            let message = format!("Back-off pulling image {image:?}: ErrImagePull: {cause}");
            ("ImagePullBackOff", message)
        } else {
            ("ErrImagePull", cause)
        };
        json!({"waiting": {"reason": reason, "message": message}})
    }

    fn cause(&self) -> String {
        let reference = format!("{REGISTRY}/library/{}", app_image(self.revision));
        let manifests = format!("https://{REGISTRY}/v2/library/app/manifests");
        let pull = format!("failed to pull and unpack image {reference:?}");
        let resolve = format!("{pull}: failed to resolve reference {reference:?}");
        let request = format!(
            "{resolve}: failed to do request: Head \"{manifests}/{}\"",
            self.revision
        );
        match self.error {
            // A registry counts the GET of a manifest, and not the HEAD that resolves its tag.
            PullError::RateLimit => format!(
                "{pull}: failed to copy: httpReadSeeker: failed open: unexpected status code \
                 {manifests}/sha256:{:064x}: 429 Too Many Requests - Server message: \
                 toomanyrequests: You have reached your pull rate limit.",
                self.revision
            ),
            PullError::NotFound => {
                format!("rpc error: code = NotFound desc = {resolve}: {reference}: not found")
            }
            PullError::Dns => {
                format!("{request}: dial tcp: lookup {REGISTRY} on 127.0.0.53:53: no such host")
            }
            PullError::Certificate => format!(
                "{request}: tls: failed to verify certificate: x509: certificate signed by unknown \
                 authority"
            ),
        }
    }
}
