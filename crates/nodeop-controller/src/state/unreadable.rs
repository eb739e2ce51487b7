//! The error for an object or a list that this controller cannot read.

use operator_runtime::api::ApiError;

/// Stops a request that would depend on something unreadable. Contains the cause and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unreadable(pub String);

impl From<Unreadable> for kube::Error {
    fn from(error: Unreadable) -> Self {
        Self::Service(Box::new(error))
    }
}

/// Returns the message for the status if the cause of the error is an [`Unreadable`].
pub(crate) fn explain_unreadable(error: &ApiError) -> Option<String> {
    let ApiError::Failed { what, source } = error else {
        return None;
    };
    let kube::Error::Service(cause) = &**source else {
        return None;
    };
    let cause = cause.downcast_ref::<Unreadable>()?;
    Some(format!("failed to {what}: {cause}"))
}
