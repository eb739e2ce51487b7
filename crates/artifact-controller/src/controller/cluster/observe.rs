//! Reads the objects of an OSArtifact. All reads are live, because a cache cannot prove that a Pod
//! or a Job is gone.

use std::collections::BTreeMap;

use api_types::names::LABEL_ARTIFACT;
use api_types::osartifact::{OSArtifact, pvc_name};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::events::v1::Event;
use kube::ResourceExt;
use kube::api::ListParams;
use operator_runtime::api::{Namespaced, Requests, Result};
use operator_runtime::owners::is_owned_by;
use operator_runtime::untrusted::Untrusted;

use super::context::Context;
use crate::controller::objects::metadata::label_value;
use crate::controller::state::observed::Observed;

/// Maximum number of Events to read for one object. A series counts once.
const MAX_EVENTS: u32 = 100;
/// Maximum number of objects whose Events are read. A parallel Job may have many Pods, but they
/// stall for the same reason.
const MAX_STALLED_OBJECTS: usize = 16;

/// Reads the Pods, Jobs and PVC of an OSArtifact, and the Events of those that are stalled.
pub(crate) async fn observe<'a>(
    context: &Context,
    artifact: &'a OSArtifact,
) -> Result<Observed<'a>> {
    let requests = &context.requests;
    let mut jobs = list::<Job>(requests, artifact).await?;
    jobs.retain(|job| is_owned_by(job, artifact));
    let mut observed = Observed {
        artifact,
        now: requests.now(),
        jobs,
        // List the Pods after the Jobs. If a Job has failed, the list then shows its failed Pod.
        pods: list(requests, artifact).await?,
        pvc: get_pvc(requests, artifact).await?,
        events: BTreeMap::new(),
        rejections: BTreeMap::new(),
    };
    let stalled = observed
        .stalled_objects()
        .into_iter()
        .filter_map(|object| object.uid.clone())
        .take(MAX_STALLED_OBJECTS)
        .collect::<Vec<_>>();
    for uid in stalled {
        let events = list_events(requests, artifact, &uid).await?;
        observed.events.insert(uid, events);
    }
    Ok(observed)
}

/// Returns the objects with the OSArtifact's label, sorted by name.
async fn list<K: Namespaced + Untrusted>(
    requests: &Requests,
    artifact: &OSArtifact,
) -> Result<Vec<K>> {
    let name = artifact.name_any();
    let params = ListParams::default().labels(&format!("{LABEL_ARTIFACT}={}", label_value(&name)));
    let namespace = artifact.namespace().unwrap_or_default();
    let mut objects = requests.list_in::<K>(&namespace, &params).await?;
    objects.sort_by_key(ResourceExt::name_any);
    Ok(objects)
}

async fn get_pvc(
    requests: &Requests,
    artifact: &OSArtifact,
) -> Result<Option<PersistentVolumeClaim>> {
    let name = pvc_name(&artifact.name_any());
    let namespace = artifact.namespace().unwrap_or_default();
    requests.get_in(&namespace, &name).await
}

async fn list_events(requests: &Requests, artifact: &OSArtifact, uid: &str) -> Result<Vec<Event>> {
    let selector = format!("regarding.uid={uid}");
    let params = ListParams::default().fields(&selector).limit(MAX_EVENTS);
    let namespace = artifact.namespace().unwrap_or_default();
    requests.list_in(&namespace, &params).await
}
