//! Recognizes the errors of the API server that an admission webhook causes.

use crate::client::ErrorKind;
use crate::names::truncate;

/// Precedes the webhook's name in the message of a 500. No field of the response has that name.
/// Source: `ErrCallingWebhook` in `staging/src/k8s.io/apiserver/pkg/util/webhook/error.go`.
const CALLING: &str = "failed calling webhook \"";

/// Returns the remedy if the error with this code and message is caused by an unresponsive webhook.
pub fn explain(code: ErrorKind, message: &str) -> Option<String> {
    if code != ErrorKind::Internal {
        return None;
    }
    let (_, rest) = message.split_once(CALLING)?;
    let (webhook, _) = rest.split_once('"')?;
    let name = truncate(webhook, 100);
    Some(format!(
        "The admission webhook {name} is not responding. Check the Pods behind it, or delete its \
         webhook configuration."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreachable_webhook_is_explained() {
        let down = "Internal error occurred: failed calling webhook \
                    \"validate.kyverno.svc-fail\": failed to call webhook: \
                    Post \"https://kyverno-svc.kyverno.svc:443/validate/fail?timeout=10s\": dial \
                    tcp 10.43.0.9:443: connect: \
                    connection refused";
        let advice = explain(ErrorKind::Internal, down).unwrap();
        assert!(
            advice.starts_with("The admission webhook validate.kyverno.svc-fail is not responding"),
            "{advice}"
        );
        let denied = "admission webhook \"validate.kyverno.svc-fail\" denied the request: no";
        assert_eq!(explain(ErrorKind::Forbidden, denied), None);
        assert_eq!(
            explain(ErrorKind::Internal, "etcdserver: request timed out"),
            None
        );
    }
}
