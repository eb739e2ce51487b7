//! The fields of each kind that a controller or the plugin reads, and its least safe state.

use std::fmt::Debug;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{
    self as core, Namespace, Node, NodeCondition, PersistentVolume, PersistentVolumeClaim, Pod,
    PodSpec, Service,
};
use k8s_openapi::api::events::v1 as events;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kube::api::DynamicObject;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt as _};
use serde::Deserialize;

use super::decode::Untrusted;
use super::fields::{Fields, fields};

/// The metadata of an object, without `managedFields`.
pub const METADATA: Fields = fields! {
    "name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp",
    "deletionTimestamp", "deletionGracePeriodSeconds", "labels", "annotations", "ownerReferences",
    "finalizers", "generateName",
};
/// For kinds whose labels and annotations are not used.
const SHORT_METADATA: Fields = fields! {
    "name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp",
    "deletionTimestamp", "ownerReferences",
};
const CONDITION: Fields = fields! {"type", "status", "reason", "message", "lastTransitionTime"};
/// Controllers only check whether a readiness probe exists, so none of its fields are parsed.
const CONTAINER: Fields = fields! {"name", "image", "restartPolicy", "readinessProbe": {}};
const CONTAINER_STATUS: Fields = fields! {
    "name", "image", "imageID", "state", "lastState", "ready", "started", "restartCount",
};

impl Untrusted for Pod {
    const FIELDS: Fields = fields! {
        "metadata": METADATA,
        "spec": {
            "nodeName", "restartPolicy", "activeDeadlineSeconds", "terminationGracePeriodSeconds",
            "nodeSelector", "tolerations", "priorityClassName",
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution"}},
            "volumes": {"name", "emptyDir", "hostPath", "persistentVolumeClaim"},
            "initContainers": CONTAINER,
            "containers": CONTAINER,
        },
        "status": {
            "phase", "reason", "message", "startTime",
            "conditions": CONDITION,
            "initContainerStatuses": CONTAINER_STATUS,
            "containerStatuses": CONTAINER_STATUS,
        },
    };

    /// An unreadable Pod counts as running on its node.
    fn assume_least_safe(&mut self, _reason: &str) {
        self.status.get_or_insert_default().phase = Some("Running".to_owned());
    }
}

/// A Pod of which only the volume mounts are read. A [`Pod`] omits them, because the hundreds of
/// mounts of a CI pipeline would make it unreadable.
#[derive(Clone, Debug, Deserialize, Resource)]
#[resource(inherit = Pod)]
pub struct PodMounts {
    /// The identity of the Pod.
    pub metadata: ObjectMeta,
    /// The containers of the Pod. A placeholder has none.
    pub spec: Option<PodSpec>,
}

const MOUNTS: Fields = fields! {
    "name", "restartPolicy", "volumeMounts": {"name", "mountPath", "readOnly"},
};

impl Untrusted for PodMounts {
    const FIELDS: Fields = fields! {
        "metadata": SHORT_METADATA,
        "spec": {"initContainers": MOUNTS, "containers": MOUNTS},
    };
}

/// A placeholder has no conditions, so an unreadable Job counts as unfinished.
impl Untrusted for Job {
    const FIELDS: Fields = fields! {
        "metadata": METADATA,
        "spec": {"activeDeadlineSeconds", "backoffLimit", "suspend", "ttlSecondsAfterFinished"},
        "status": {
            "startTime", "completionTime", "active", "ready", "terminating", "succeeded", "failed",
            "conditions": CONDITION,
        },
    };
}

impl Untrusted for Node {
    const FIELDS: Fields = fields! {
        "metadata": {
            "name", "uid", "resourceVersion", "creationTimestamp", "deletionTimestamp", "labels",
            "annotations",
            // Shows which client has cordoned the node.
            "managedFields": {
                "manager", "operation", "subresource", "fieldsV1": {"f:spec": {"f:unschedulable"}},
            },
        },
        "spec": {"unschedulable", "taints", "providerID"},
        "status": {"conditions": CONDITION, "nodeInfo", "allocatable"},
    };
    /// Generous, because one unreadable Node stops all work on the control plane.
    const MAX_BYTES: Option<usize> = Some(512 << 10);

    /// An unreadable Node counts as a control-plane node that is down.
    fn assume_least_safe(&mut self, reason: &str) {
        let role = "node-role.kubernetes.io/control-plane";
        self.labels_mut().insert(role.to_owned(), String::new());
        self.status.get_or_insert_default().conditions = Some(vec![NodeCondition {
            type_: "Ready".to_owned(),
            status: "Unknown".to_owned(),
            reason: Some("Unreadable".to_owned()),
            message: Some(format!("its Node object cannot be read because {reason}")),
            ..NodeCondition::default()
        }]);
    }
}

impl Untrusted for PodDisruptionBudget {
    const FIELDS: Fields = fields! {
        "metadata": SHORT_METADATA,
        "spec",
        "status": {
            "observedGeneration", "expectedPods", "currentHealthy", "desiredHealthy",
            "disruptionsAllowed", "conditions": CONDITION,
        },
    };
    const MAX_BYTES: Option<usize> = Some(16 << 10);

    /// An unreadable PDB covers every Pod of its namespace and allows no eviction.
    fn assume_least_safe(&mut self, _reason: &str) {
        self.spec.get_or_insert_default().selector = Some(LabelSelector::default());
        self.status = Some(PodDisruptionBudgetStatus {
            disruptions_allowed: Some(0),
            ..PodDisruptionBudgetStatus::default()
        });
    }
}

/// A placeholder has no node affinity, so an unreadable volume is never the reason to leave a Pod
/// on a node that reboots.
impl Untrusted for PersistentVolume {
    const FIELDS: Fields = fields! {
        "metadata": SHORT_METADATA,
        "spec": {"claimRef": {"namespace", "name"}, "nodeAffinity", "accessModes", "hostPath"},
    };
}

impl Untrusted for PersistentVolumeClaim {
    const FIELDS: Fields = fields! {"metadata": METADATA, "spec", "status"};
}

/// The API server limits the size of these fields, so there is never a placeholder.
impl Untrusted for VolumeAttachment {
    const FIELDS: Fields = fields! {
        "metadata": {"name", "uid", "resourceVersion", "deletionTimestamp"},
        "spec": {"attacher", "nodeName", "source": {"persistentVolumeName"}},
        "status": {"attached"},
    };
}

impl Untrusted for Service {
    const FIELDS: Fields = fields! {"metadata": SHORT_METADATA, "spec": {"selector"}};
}

/// Which Services the webhooks call, and what happens if that fails.
const WEBHOOKS: Fields = fields! {
    "metadata": SHORT_METADATA,
    "webhooks": {"failurePolicy", "clientConfig": {"service": {"namespace", "name"}}},
};

impl Untrusted for MutatingWebhookConfiguration {
    const FIELDS: Fields = WEBHOOKS;
}

impl Untrusted for ValidatingWebhookConfiguration {
    const FIELDS: Fields = WEBHOOKS;
}

impl Untrusted for core::Event {
    const FIELDS: Fields = fields! {
        "metadata": SHORT_METADATA,
        "involvedObject", "type", "reason", "message", "count", "series", "eventTime",
        "firstTimestamp", "lastTimestamp",
    };
}

impl Untrusted for events::Event {
    const FIELDS: Fields = fields! {
        "metadata": SHORT_METADATA,
        "regarding", "related", "type", "reason", "note", "deprecatedCount", "series", "eventTime",
        "deprecatedFirstTimestamp", "deprecatedLastTimestamp",
    };
}

impl Untrusted for Lease {
    const FIELDS: Fields = fields! {"metadata": SHORT_METADATA, "spec"};

    /// An unreadable Lease counts as held by another client, and as renewed whenever the object
    /// changes.
    fn assume_least_safe(&mut self, _reason: &str) {
        let version = self.resource_version().unwrap_or_default();
        let spec = self.spec.get_or_insert_default();
        spec.holder_identity = Some(format!("unknown (resourceVersion {version})"));
    }
}

impl Untrusted for Namespace {
    const FIELDS: Fields = fields! {"metadata": METADATA};
}

impl Untrusted for Deployment {
    const FIELDS: Fields = fields! {
        "metadata": METADATA,
        "spec": {
            "replicas", "selector", "template": {"spec": {"nodeName", "containers": CONTAINER}},
        },
        "status": {"replicas", "readyReplicas", "availableReplicas", "conditions": CONDITION},
    };
}

/// How many Pods a workload asks for, which ones, and where.
const WORKLOAD: Fields = fields! {
    "metadata": SHORT_METADATA,
    "spec": {
        "replicas", "selector",
        "template": {"spec": {
            "nodeName", "nodeSelector", "tolerations",
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution"}},
        }},
    },
    "status": {"readyReplicas"},
};

impl Untrusted for ReplicaSet {
    const FIELDS: Fields = WORKLOAD;
}

impl Untrusted for StatefulSet {
    const FIELDS: Fields = WORKLOAD;
}

impl Untrusted for DaemonSet {
    const FIELDS: Fields = WORKLOAD;
}

/// Read in full, because its Job template is copied.
impl Untrusted for CronJob {
    const FIELDS: Fields = Fields::All;
    const MAX_BYTES: Option<usize> = None;
}

/// Read in full, because it stands for a custom resource that is parsed and validated afterwards.
impl Untrusted for DynamicObject {
    const FIELDS: Fields = Fields::All;
    const MAX_BYTES: Option<usize> = None;
}

impl<K: Resource + Clone + Debug + Send + 'static> Untrusted for PartialObjectMeta<K> {
    const FIELDS: Fields = fields! {"metadata": METADATA};
    const MAX_BYTES: Option<usize> = Some(64 << 10);
}
