//! Finds the Pods that serve admission webhooks.
//!
//! While a webhook has no Ready Pod, the API server rejects new Pods, and their owners try again
//! later. If the webhook *fails open*, it admits them without their sidecar or their secrets. That
//! is worse, because such a Pod stays broken, and looks like the fault of the node where it starts.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration, WebhookClientConfig,
};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::Result;
use operator_runtime::names::is_object_name;
use workload_rules::health::{Proof, SurveyedPod};
use workload_rules::workload::{ReadyCounts, Workload};

use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::label_query::{LabelQuery, pod_lists};
use crate::workloads::survey::{Scope, Surveyor};

/// Maximum number of Services that one call reads.
const MAX_SERVICES_READ: usize = 100;

type Services = BTreeMap<(String, String), bool>;

/// The Services of the admission webhooks in some namespaces.
pub(super) struct Webhooks(Vec<Backend>);

/// The Pods behind one Service.
struct Backend {
    namespace: String,
    selector: BTreeMap<String, String>,
    fails_open: bool,
}

impl Backend {
    fn selects(&self, pod: &Pod) -> bool {
        pod.metadata.namespace.as_ref() == Some(&self.namespace)
            && self
                .selector
                .iter()
                .all(|(key, value)| pod.labels().get(key) == Some(value))
    }
}

impl Webhooks {
    /// Reads the webhooks in these namespaces. Sends no request if there is no namespace.
    pub(super) async fn read(
        reconcile: &ReconcileContext<'_>,
        namespaces: BTreeSet<String>,
    ) -> Result<Self> {
        let context = reconcile.context;
        if namespaces.is_empty() {
            return Ok(Self(Vec::new()));
        }
        let services: Vec<(&(String, String), &bool)> = reconcile
            .webhook_services
            .get_or_try_init(|| services(context))
            .await?
            .iter()
            .filter(|((namespace, _), _)| namespaces.contains(namespace))
            .take(MAX_SERVICES_READ)
            .collect();
        let mut backends = Vec::new();
        for ((namespace, name), &fails_open) in services {
            let service: Option<Service> = context.requests.get_in(namespace, name).await?;
            // A Service without a selector has endpoints that were written by hand.
            if let Some(selector) = service.and_then(|service| service.spec?.selector)
                && !selector.is_empty()
            {
                backends.push(Backend {
                    namespace: namespace.clone(),
                    selector,
                    fails_open,
                });
            }
        }
        Ok(Self(backends))
    }

    pub(super) fn are_served_by(&self, pod: &Pod) -> bool {
        self.0.iter().any(|backend| backend.selects(pod))
    }

    pub(super) fn fail_open_without(&self, pod: &Pod) -> bool {
        self.0
            .iter()
            .any(|backend| backend.fails_open && backend.selects(pod))
    }

    /// Returns `true` if a webhook that fails open has no Ready Pod, but a Pod of one of the
    /// `drained` workloads has been starting for less than `timeout`. A Pod that finds no node is
    /// not starting.
    pub(super) async fn is_any_starting(
        &self,
        reconcile: &ReconcileContext<'_>,
        drained: &ReadyCounts,
        timeout: SignedDuration,
    ) -> Result<bool> {
        let is_starting = |pod: &SurveyedPod<'_>| {
            let created = pod.creation_timestamp();
            created.is_some_and(|created| reconcile.now.duration_since(created.0) < timeout)
                && pod.is_unready()
                && (pod.node_name().is_some() || pod.condition("PodScheduled").is_none())
        };
        let mut serving = BTreeSet::new();
        let mut starting = BTreeSet::new();
        let lists = pod_lists(
            self.0
                .iter()
                .enumerate()
                .filter(|(_, backend)| backend.fails_open)
                .map(|(index, backend)| {
                    let query = LabelQuery::from_labels(&backend.selector);
                    (backend.namespace.clone(), query, (index, backend))
                }),
        );
        for list in lists {
            let examine = |workload: Workload, pod: &SurveyedPod<'_>| {
                for &(index, backend) in &list.subjects {
                    if !backend.selects(pod) {
                        continue;
                    }
                    if pod.works(Proof::Ready) {
                        serving.insert(index);
                    } else if drained.contains_key(&workload) && is_starting(pod) {
                        starting.insert(index);
                    }
                }
            };
            let scope = Scope::Namespace(&list.namespace, &list.params);
            Surveyor::for_pass(reconcile).visit(scope, examine).await?;
        }
        Ok(!starting.is_subset(&serving))
    }
}

/// Returns the namespace and name of each Service that a webhook configuration names, with whether
/// one of its webhooks fails open.
async fn services(context: &Context) -> Result<Services> {
    let all = ListParams::default();
    let mut found = Services::new();
    let mutating = |configuration: MutatingWebhookConfiguration| {
        for hook in configuration.webhooks.unwrap_or_default() {
            add_service(
                &mut found,
                hook.client_config,
                hook.failure_policy.as_deref(),
            );
        }
        Ok(())
    };
    context.for_each(&all, mutating).await?;
    let validating = |configuration: ValidatingWebhookConfiguration| {
        for hook in configuration.webhooks.unwrap_or_default() {
            add_service(
                &mut found,
                hook.client_config,
                hook.failure_policy.as_deref(),
            );
        }
        Ok(())
    };
    context.for_each(&all, validating).await?;
    Ok(found)
}

fn add_service(services: &mut Services, client: WebhookClientConfig, failure_policy: Option<&str>) {
    // The API server does not validate the name, which becomes part of a request's URL.
    if let Some(service) = client.service
        && is_object_name(&service.name)
    {
        let fails_open = services
            .entry((service.namespace, service.name))
            .or_default();
        *fails_open |= failure_policy == Some("Ignore");
    }
}
