//! Adds a remedy to API errors. Pure.

use std::error::Error as _;
use std::io;
use std::iter::successors;
use std::time::Duration;

use anyhow::anyhow;
use kube::core::Status;
use operator_runtime::client::{ApiError, ErrorKind};

use crate::cluster::rbac::Permissions;

/// A resource is forbidden or not installed. Other resources may still be accessible.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Inaccessible(String);

/// Returns `None` instead of an [`Inaccessible`] error.
pub(crate) fn if_accessible<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if error.is::<Inaccessible>() => Ok(None),
        result => result.map(Some),
    }
}

/// An object no longer has the version that a write expects.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Conflict(String);

/// The API server has asked for a delay before the next request.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Throttled(String, Duration);

/// Returns how long to wait after an error: as usual, or longer if the API server has asked for it.
pub(crate) fn delay_after(error: &anyhow::Error, usual: Duration) -> Duration {
    let throttled = error.downcast_ref::<Throttled>();
    throttled.map_or(usual, |Throttled(_, delay)| usual.max(*delay))
}

/// Returns the error followed by its remedy. `server` is the address of the API server.
pub(crate) fn explain(
    error: &ApiError,
    permissions: &Permissions,
    server: &str,
    namespace: &str,
) -> anyhow::Error {
    // The message of a webhook or a policy may end with a period.
    let cause = error.to_string();
    let cause = cause.trim_end_matches('.');
    let Some(status) = error.status() else {
        return anyhow!(
            "{cause}. Check that {server} is reachable, or choose another cluster with --context \
             or --kubeconfig."
        );
    };
    match ErrorKind::from_status(status) {
        ErrorKind::Unauthorized => {
            anyhow!("{cause}. Log in again, or choose another user with --user or --context.")
        }
        ErrorKind::Forbidden => {
            Inaccessible(format!("{cause}. {}", permissions.remedy(namespace))).into()
        }
        ErrorKind::NotFound if !is_missing_object(status) => Inaccessible(format!(
            "{cause}. Install kairos-operator in this cluster first, or update it and its CRDs."
        ))
        .into(),
        _ if status.is_already_exists() => {
            anyhow!("{cause}. Choose another name with --name, or delete the object first.")
        }
        _ if status.is_conflict() => Conflict(error.to_string()).into(),
        _ => match status.details.as_ref().zip(error.retry_after()) {
            Some((details, delay)) => {
                let seconds = details.retry_after_seconds;
                let message = format!("{cause}. The server asks for a retry after {seconds} s");
                Throttled(message, delay).into()
            }
            None => anyhow!("{error}"),
        },
    }
}

/// Returns `true` if an object is missing. If its CRD is missing, the response names no object.
pub(crate) fn is_missing_object(status: &Status) -> bool {
    let details = status.details.as_ref();
    ErrorKind::from_status(status) == ErrorKind::NotFound
        && details.is_some_and(|details| !details.name.is_empty())
}

/// Returns `true` if the API server may have carried out a write despite this error.
pub(crate) fn may_have_succeeded(error: &ApiError) -> bool {
    if let Some(status) = error.status() {
        return matches!(
            ErrorKind::from_status(status),
            ErrorKind::Internal | ErrorKind::Unavailable
        );
    }
    let was_never_sent = successors(error.source(), |&cause| cause.source()).any(|cause| {
        let kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
        kind == Some(io::ErrorKind::ConnectionRefused)
    });
    !was_never_sent
}

#[cfg(test)]
mod tests {
    use kube::core::response::StatusDetails;
    use serde_json::json;

    use super::*;
    use crate::testing::PERMISSIONS;

    fn explained(error: &ApiError) -> String {
        explain(error, &PERMISSIONS, "https://cluster.example:6443", "team").to_string()
    }

    fn rejected(code: u16, reason: &str, message: &str, name: &str) -> ApiError {
        let details: StatusDetails = serde_json::from_value(json!({"name": name})).unwrap();
        ApiError::Failed {
            what: "list nodes".to_owned(),
            source: kube::Error::Api(Box::new(Status {
                code,
                reason: reason.to_owned(),
                message: message.to_owned(),
                details: Some(details),
                ..Status::default()
            }))
            .into(),
        }
    }

    #[test]
    fn timeout_names_server_and_flags() {
        let error = ApiError::TimedOut {
            what: "list nodes".to_owned(),
            limit: Duration::from_secs(30),
        };
        insta::assert_snapshot!(explained(&error));
        assert!(may_have_succeeded(&error));
    }

    #[test]
    fn forbidden_error_includes_role() {
        let message = "nodes is forbidden: User \"ann\" cannot list resource \"nodes\" in \
                       API group \"\" at the cluster scope";
        insta::assert_snapshot!(explained(&rejected(403, "Forbidden", message, "")));
    }

    #[test]
    fn missing_crd_differs_from_missing_object() {
        let kind = explained(&rejected(404, "NotFound", "404 page not found", ""));
        assert!(kind.contains("Install kairos-operator"), "{kind}");
        let object = explained(&rejected(404, "NotFound", "nodes \"a\" not found", "a"));
        assert!(!object.contains("install"), "{object}");
    }

    #[test]
    fn name_conflict_suggests_name_flag() {
        let taken = explained(&rejected(409, "AlreadyExists", "a already exists", "a"));
        assert!(taken.contains("--name"), "{taken}");
        let changed = explained(&rejected(409, "Conflict", "a has been modified", "a"));
        assert!(!changed.contains("--name"), "{changed}");
    }

    #[test]
    fn period_of_cause_is_not_repeated() {
        let message = explained(&rejected(403, "Forbidden", "Ask the platform team.", ""));
        assert!(message.contains("platform team. "), "{message}");
        assert!(!message.contains(".."), "{message}");
    }
}
