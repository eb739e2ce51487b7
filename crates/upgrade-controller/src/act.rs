//! Executes a plan by creating, patching or deleting a NodeOp. Makes no decisions.

use api_types::nodeop::NodeOp;
use kube::api::DeleteParams;
use operator_runtime::api::{ApiError, Creation, Requests, Result, unless_changed};
use operator_runtime::webhook;

use crate::plan::Action;

/// Sends the API request for an action. If the API server rejects the request, returns its message
/// with a remedy. NodeOp names are derived from their owner, so repeating a request cannot create a
/// duplicate.
pub(crate) async fn act(
    requests: &Requests,
    namespace: &str,
    action: &Action,
) -> Result<Option<String>> {
    let done = match action {
        Action::Create(node_op) => match requests.create::<NodeOp>(node_op).await? {
            Creation::New(_) | Creation::Exists(_) => Ok(()),
            Creation::Failed(error) => Err(error),
        },
        Action::Patch { name, patch } => {
            let what = format!("edit nodeop {namespace}/{name}");
            let patched = requests.merge_patch::<NodeOp>(Some(namespace), name, &what, patch);
            unless_changed(patched.await).map(|_| ())
        }
        Action::Delete { name, uid } => {
            let params = DeleteParams::background();
            let deleted = requests.delete::<NodeOp>(namespace, name, Some(uid), params);
            deleted.await
        }
    };
    done.map(|()| None)
        .or_else(|error| rejection_message(error).map(Some))
}

/// Returns the message of a rejected request. Other errors are passed through.
fn rejection_message(error: ApiError) -> Result<String> {
    let message = match error.rejection() {
        Some((_, message)) if error.is_denied() => Some(format!(
            "{message}. Check the upgrade-controller's RBAC permissions and any admission \
             policies."
        )),
        Some((code, message)) => webhook::explain(code, message),
        None => None,
    };
    message.ok_or(error)
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn only_rejections_become_messages() {
        let answer = |code, message: &str| {
            let status = Status {
                code,
                message: message.to_owned(),
                ..Status::default()
            };
            let error = ApiError::Failed {
                what: "create nodeop shop/to-v2".to_owned(),
                source: kube::Error::Api(status.boxed()).into(),
            };
            rejection_message(error)
        };
        let down = answer(
            500,
            "Internal error occurred: failed calling webhook \"policy.example.com\": rejected",
        );
        assert!(
            matches!(&down, Ok(message) if message.contains("policy.example.com")),
            "{down:?}"
        );
        assert!(answer(500, "etcdserver: request timed out").is_err());
        let denied = answer(403, "exceeded quota");
        assert!(
            matches!(&denied, Ok(message) if message == "exceeded quota. Check the \
                upgrade-controller's RBAC permissions and any admission policies.")
        );
    }
}
