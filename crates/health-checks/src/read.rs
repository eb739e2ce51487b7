//! Reads the objects of a health check as a dedicated user, and explains each failure.

use std::io;
use std::time::Duration;

use api_types::names::{LABEL_HEALTH_CHECKS, VALUE_TRUE};
use api_types::rollout::HealthCheck;
use http::{HeaderName, HeaderValue};
use kube::api::{ApiResource, DynamicObject, GetParams, GroupVersionKind, ListParams};
use kube::core::Request;
use kube::discovery::pinned_kind;
use kube::{Api, Client};
use operator_runtime::api::{ApiError, ErrorKind, Requests};
use operator_runtime::client::deadline;
use operator_runtime::untrusted::RawList;

use super::evaluator::{CheckResult, Evaluation, Evaluator};
use super::expression;

/// The user that the controller impersonates to read the objects of health checks. The chart binds
/// the aggregated ClusterRole for health checks to it, and nothing else.
pub const USER: &str = "kairos-operator:health-checks";
const IMPERSONATE_USER: HeaderName = HeaderName::from_static("impersonate-user");
/// Deadline of each read. The reconcile waits for it.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a check does not pass.
pub(super) enum Failure {
    /// Contains the message for the status.
    NotPassing(String),
    /// One object is unhealthy. `culprit` is the same check for only that object.
    Unhealthy {
        message: String,
        culprit: Box<HealthCheck>,
    },
    /// Contains the limit, such as `3 s of CPU time`.
    LimitExceeded(String),
}

/// Returns the validation error of a check, if it has one.
pub(super) fn validate(check: &HealthCheck) -> Result<(), String> {
    let invalid = |error: &str| format!("Health check of {}: {error}.", describe_target(check));
    // These become parts of a URL, where they could select another resource.
    let is_path_segment = |text: &str| {
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"/?#%".contains(&byte);
        !matches!(text, "" | "." | "..") && text.bytes().all(is_plain)
    };
    if !check
        .api_version
        .splitn(2, '/')
        .chain(
            [&check.namespace, &check.name]
                .into_iter()
                .flatten()
                .map(String::as_str),
        )
        .all(is_path_segment)
    {
        return Err(invalid(
            "its apiVersion, namespace or name is invalid. Correct it in spec.healthChecks",
        ));
    }
    let parsed = expression::parse(&check.expression);
    parsed.map(drop).map_err(|error| invalid(&error))
}

/// Reads the objects of a check and evaluates its expression on them.
pub(super) async fn run_check(
    requests: &Requests,
    evaluator: &Evaluator,
    check: &HealthCheck,
) -> Result<(), Failure> {
    validate(check).map_err(Failure::NotPassing)?;
    let HealthCheck { kind, .. } = check;
    let target = describe_target(check);
    let reader = Reader {
        // Retries would hide the error until the deadline.
        client: &requests.client_without_retry(),
        timeout: requests.timeout.min(READ_TIMEOUT),
        action: format!("read {target}"),
        check,
    };
    let resource = reader.discover().await.map_err(Failure::NotPassing)?;

    let evaluator_failed = |error: io::Error| {
        Failure::NotPassing(format!(
            "Health check of {target}: failed to evaluate the expression: {error}. Retrying."
        ))
    };
    let evaluation = evaluator.start(&check.expression).await;
    let mut evaluation = evaluation.map_err(evaluator_failed)?;
    if let Err(error) = reader.send_objects(&resource, &mut evaluation).await {
        return Err(Failure::NotPassing(explain(&error, &target, &resource)));
    }
    let (message, object) = match evaluation.finish().await.map_err(evaluator_failed)? {
        CheckResult::Passed => return Ok(()),
        CheckResult::LimitExceeded(limit) => return Err(Failure::LimitExceeded(limit)),
        CheckResult::False { object } => {
            let message = format!(
                "Waiting for {kind} {object}: {} is false. Repair that object, or edit \
                 spec.healthChecks.",
                check.expression
            );
            (message, object)
        }
        CheckResult::Error { object, message } => (
            format!("Health check of {kind} {object}: {message}."),
            object,
        ),
    };
    let culprit = Box::new(for_object(check, &object));
    Err(Failure::Unhealthy { message, culprit })
}

/// Narrows a check to one object, which is `NAMESPACE/NAME` or `NAME`.
fn for_object(check: &HealthCheck, object: &str) -> HealthCheck {
    let (namespace, name) = match object.split_once('/') {
        Some((namespace, name)) => (Some(namespace), name),
        None => (None, object),
    };
    HealthCheck {
        namespace: namespace.map(str::to_owned),
        name: Some(name.to_owned()),
        ..check.clone()
    }
}

/// Makes the requests of one check.
struct Reader<'a> {
    client: &'a Client,
    timeout: Duration,
    /// Completes "failed to …" in an error.
    action: String,
    check: &'a HealthCheck,
}

impl Reader<'_> {
    /// Looks up the resource of the check's kind.
    async fn discover(&self) -> Result<ApiResource, String> {
        let HealthCheck {
            api_version, kind, ..
        } = self.check;
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let request = async {
            match pinned_kind(self.client, &GroupVersionKind::gvk(group, version, kind)).await {
                Ok((resource, _)) => Ok(Some(resource)),
                Err(kube::Error::Discovery(_)) => Ok(None),
                Err(kube::Error::Api(status))
                    if ErrorKind::from_status(&status) == ErrorKind::NotFound =>
                {
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        };
        let found = deadline(self.timeout, &self.action, request).await;
        found.map_err(|error| retrying(&error))?.ok_or_else(|| {
            format!(
                "The cluster has no kind {kind} in {api_version}. Correct it in \
                 spec.healthChecks, with a kind from `kubectl api-resources`."
            )
        })
    }

    /// Passes the objects to the evaluation one at a time, without parsing them.
    async fn send_objects(
        &self,
        resource: &ApiResource,
        evaluation: &mut Evaluation,
    ) -> Result<(), ApiError> {
        let client = self.client.clone();
        let api: Api<DynamicObject> = match &self.check.namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, resource),
            None => Api::all_with(client, resource),
        };
        let user = HeaderValue::from_static(USER);
        if let Some(name) = &self.check.name {
            let request = async {
                let get = Request::new(api.resource_url()).get(name, &GetParams::default());
                let mut get = get.map_err(kube::Error::BuildRequest)?;
                get.headers_mut().insert(IMPERSONATE_USER, user);
                self.client.request_text(get).await
            };
            let object = deadline(self.timeout, &self.action, request).await?;
            evaluation.send(object.as_bytes()).await;
            return Ok(());
        }
        let mut list = RawList::new(&api, &ListParams::default()).header(IMPERSONATE_USER, user);
        while evaluation.needs_objects()
            && let Some(object) = deadline(self.timeout, &self.action, list.next()).await?
        {
            evaluation.send(&object).await;
        }
        Ok(())
    }
}

/// Names the objects of a check.
pub(super) fn describe_target(check: &HealthCheck) -> String {
    let kind = &check.kind;
    match (&check.namespace, &check.name) {
        (Some(namespace), Some(name)) => format!("{kind} {namespace}/{name}"),
        (None, Some(name)) => format!("{kind} {name}"),
        (Some(namespace), None) => format!("every {kind} in {namespace}"),
        (None, None) => format!("every {kind}"),
    }
}

/// Returns the cause of a failed read, with the remedy.
fn explain(error: &ApiError, target: &str, resource: &ApiResource) -> String {
    let Some(status) = error.status() else {
        return retrying(error);
    };
    let is_about_user = status.details.iter().any(|details| details.name == USER);
    match ErrorKind::from_status(status) {
        ErrorKind::Forbidden if is_about_user => format!(
            "The nodeop-controller may not impersonate the user {USER} to read {target}. Apply \
             the ClusterRole of this version of the controller."
        ),
        ErrorKind::Forbidden => missing_permission(target, resource),
        ErrorKind::NotFound => format!(
            "{target} does not exist. Create it, or correct name and namespace in \
             spec.healthChecks."
        ),
        _ => retrying(error),
    }
}

fn retrying(error: &ApiError) -> String {
    format!("A health check {error}. It is retrying every 10 s.")
}

/// Names the permission that a check needs, and the page that shows how to grant it.
fn missing_permission(target: &str, resource: &ApiResource) -> String {
    let ApiResource { group, plural, .. } = resource;
    format!(
        "Health checks are not permitted to read {target}. Allow get and list on {plural} in the \
         API group \"{group}\" with a ClusterRole that has the label \
         {LABEL_HEALTH_CHECKS}={VALUE_TRUE}, as docs/rollouts.md shows."
    )
}
