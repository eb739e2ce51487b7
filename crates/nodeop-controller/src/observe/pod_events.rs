//! Reads what the kubelet says about Pods only in Events.
//!
//! The API server has no index of Events, so a list for one Pod costs it as much as a list for all.
//! A pass therefore reads them once, however many of its Pods are late.

use std::collections::HashMap;

use futures::{TryStreamExt as _, future};
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::Result;
use operator_runtime::names::truncate;

use crate::context::Context;
use crate::state::observed::explained;

/// Reason of the kubelet's Event that lists missing pull Secrets, in parentheses. Source:
/// `pkg/kubelet/kubelet_pods.go` in Kubernetes.
const MISSING_PULL_SECRETS: &str = "FailedToRetrieveImagePullSecret";
/// Reason of an Event that follows each failure to set up a Pod's network. It is ignored, because
/// it would hide that failure.
const SANDBOX_CHANGED: &str = "SandboxChanged";
/// Maximum size of the names of the missing Secrets, in bytes.
const MAX_NAMES_BYTES: usize = 300;

/// The Events about the cached Pods of one namespace, by the UID of the Pod.
#[derive(Debug, Default)]
pub(crate) struct PodEvents(HashMap<String, Summary>);

#[derive(Debug, Default)]
struct Summary {
    last_time: Option<Timestamp>,
    last_warning: Option<String>,
    missing_pull_secrets: Option<String>,
}

impl PodEvents {
    /// Lists the Events, and holds only a summary for each Pod.
    pub(crate) async fn read(context: &Context, namespace: &str) -> Result<Self> {
        let mut summaries: HashMap<String, Summary> = context
            .caches
            .pods
            .state()
            .iter()
            .filter(|pod| pod.metadata.namespace.as_deref() == Some(namespace))
            .filter_map(|pod| Some((pod.uid()?, Summary::default())))
            .collect();
        let params = ListParams::default().fields("involvedObject.kind=Pod");
        let requests = &context.requests;
        let summarize = requests
            .stream_in(namespace, &params)
            .try_for_each(|event: Event| {
                let uid = event.involved_object.uid.as_ref();
                if let Some(summary) = uid.and_then(|uid| summaries.get_mut(uid)) {
                    summary.add(&event);
                }
                future::ok(())
            });
        let action = format!("list events in namespace {namespace}");
        requests.read(&action, summarize).await?;
        Ok(Self(summaries))
    }

    /// Returns the last Event about a Pod if it is a warning, with its reason.
    pub(crate) fn last_warning(&self, pod: &Pod) -> Option<&str> {
        self.summary(pod)?.last_warning.as_deref()
    }

    /// Returns the names of the pull Secrets that the kubelet could not read for a Pod. Its status
    /// shows only the registry's answer to a pull without credentials.
    pub(crate) fn missing_pull_secrets(&self, pod: &Pod) -> Option<&str> {
        self.summary(pod)?.missing_pull_secrets.as_deref()
    }

    fn summary(&self, pod: &Pod) -> Option<&Summary> {
        self.0.get(pod.metadata.uid.as_ref()?)
    }
}

impl Summary {
    fn add(&mut self, event: &Event) {
        let reason = event.reason.as_deref().unwrap_or("Warning");
        let message = event.message.as_deref();
        if reason == MISSING_PULL_SECRETS
            && let Some((_, rest)) = message.and_then(|message| message.split_once('('))
            && let Some((names, _)) = rest.split_once(')')
        {
            self.missing_pull_secrets = Some(truncate(names, MAX_NAMES_BYTES));
        }
        let time = last_time(event);
        if reason != SANDBOX_CHANGED && time >= self.last_time {
            self.last_time = time;
            let is_warning = event.type_.as_deref() == Some("Warning");
            self.last_warning = is_warning.then(|| explained(reason, message));
        }
    }
}

fn last_time(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref();
    let observed = series.and_then(|series| series.last_observed_time.as_ref());
    let times = [
        event.last_timestamp.as_ref().map(|time| time.0),
        observed.map(|time| time.0),
        event.event_time.as_ref().map(|time| time.0),
    ];
    times.into_iter().flatten().max()
}
