//! The API objects of an application, in a form that a real API server accepts. Pure.

use serde_json::{Value, json};

use crate::machines::CONTROL_PLANE;
use crate::state::app::{
    App, Feature, Function, Owner, Pdb, PdbLimit, Placement, Replica, Storage, UnhealthyPods,
};
use crate::state::pull::app_image;
use crate::store::Kind;

const HOSTNAME: &str = "kubernetes.io/hostname";
const CSI_DRIVER: &str = "csi.example.com";

/// Returns an object whose UID follows from its kind and name.
pub(super) fn object(api_version: &str, kind: Kind, namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": api_version, "kind": format!("{kind:?}"),
        "metadata": {"name": name, "namespace": namespace, "uid": format!("{kind:?}-{name}")},
    })
}

fn owner_references((api_version, kind): (&str, &str), name: &str) -> Value {
    json!([{
        "apiVersion": api_version, "kind": kind, "name": name, "uid": format!("{kind}-{name}"),
        "controller": true,
    }])
}

pub(super) fn replica_set_name(app: &App, revision: usize) -> String {
    format!("{}-r{revision}", app.name)
}

fn template(app: &App, ordinal: usize, revision: usize) -> Value {
    let labels = json!({"app": app.name});
    let mut spec = json!({"containers": [{"name": "app", "image": app_image(revision)}]});
    if app.pulls_always {
        spec["containers"][0]["imagePullPolicy"] = json!("Always");
    }
    if !app.owner.restarts_containers() {
        spec["restartPolicy"] = json!("Never");
    }
    let is_addon = app.function == Function::Addon;
    if is_addon || app.feature == Some(Feature::Critical) {
        spec["priorityClassName"] = json!("system-cluster-critical");
    }
    if is_addon || app.feature == Some(Feature::ToleratesControlPlane) {
        spec["tolerations"] = json!([{"key": CONTROL_PLANE, "operator": "Exists"}]);
    } else if app.feature == Some(Feature::ToleratesAll) {
        spec["tolerations"] = json!([{"operator": "Exists"}]);
    }
    match app.placement {
        Placement::Anywhere | Placement::Oversized | Placement::Packed => {}
        Placement::NodeName => spec["nodeName"] = json!(app.nodes[0]),
        // These Pods are bound only by their `nodeName`.
        Placement::OneNode if matches!(app.owner, Owner::NodeProcess(_)) => {}
        Placement::OneNode => spec["nodeSelector"] = json!({HOSTNAME: app.nodes[0]}),
        Placement::OnePerNode => {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!([{"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": labels}}]);
        }
        Placement::Large => spec["containers"][0]["resources"] = json!({"requests": {"cpu": "1"}}),
    }
    if let Some(pvc) = app.pvc_name(ordinal) {
        spec["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": pvc}}]);
    } else if app.storage.is_some() {
        spec["volumes"] = json!([{"name": "data", "emptyDir": {}}]);
    }
    json!({"metadata": {"labels": labels}, "spec": spec})
}

/// Returns a Pod. `serial` makes its name unique, unless the name is stable.
pub(super) fn pod(app: &App, replica: Replica, serial: usize) -> Value {
    let stable = format!("{}-{}", app.name, replica.ordinal);
    let unique = format!("{}-{serial}", app.name);
    let set = replica_set_name(app, replica.revision);
    let (name, owner) = match app.owner {
        Owner::Nobody => (&unique, None),
        Owner::Deployment => (&unique, Some((("apps/v1", "ReplicaSet"), &set))),
        Owner::StatefulSet => (&stable, Some((("apps/v1", "StatefulSet"), &app.name))),
        Owner::DaemonSet => (&unique, Some((("apps/v1", "DaemonSet"), &app.name))),
        Owner::Job => (&unique, Some((("batch/v1", "Job"), &app.name))),
        Owner::Custom(kind) | Owner::NodeProcess(kind) => (&stable, Some((kind, &app.name))),
        Owner::VirtualMachine(kind) => (&unique, Some((kind, &app.name))),
        Owner::Ephemeral(kind) => (&unique, Some((kind, &unique))),
    };
    let mut pod = template(app, replica.ordinal, replica.revision);
    pod["apiVersion"] = json!("v1");
    pod["kind"] = json!("Pod");
    let metadata = &mut pod["metadata"];
    metadata["name"] = json!(name);
    metadata["namespace"] = json!(app.namespace);
    if let Some((kind, owner)) = owner {
        metadata["ownerReferences"] = owner_references(kind, owner);
    }
    if app.feature == Some(Feature::StuckFinalizer) && serial == 0 {
        metadata["finalizers"] = json!(["example.com/stuck"]);
    }
    let hash = json!(format!("r{}", replica.revision));
    match app.owner {
        Owner::Deployment => metadata["labels"]["pod-template-hash"] = hash,
        Owner::StatefulSet => metadata["labels"]["controller-revision-hash"] = hash,
        _ => {}
    }
    pod
}

/// Returns a Deployment, ReplicaSet, `StatefulSet` or DaemonSet.
pub(super) fn controller(app: &App, kind: Kind, revision: usize, replicas: usize) -> Value {
    let name = match kind {
        Kind::ReplicaSet => replica_set_name(app, revision),
        _ => app.name.clone(),
    };
    let mut owner = object("apps/v1", kind, app.namespace, &name);
    owner["spec"] = json!({
        "selector": {"matchLabels": {"app": app.name}}, "template": template(app, 0, revision),
    });
    if kind != Kind::DaemonSet {
        owner["spec"]["replicas"] = json!(replicas);
    }
    if kind == Kind::ReplicaSet {
        owner["metadata"]["ownerReferences"] =
            owner_references(("apps/v1", "Deployment"), &app.name);
    }
    if app.feature == Some(Feature::ParallelStart) {
        owner["spec"]["podManagementPolicy"] = json!("Parallel");
    }
    if kind == Kind::StatefulSet && app.pvc_name(0).is_some() {
        owner["spec"]["template"]["spec"]["volumes"] = json!([]);
        owner["spec"]["volumeClaimTemplates"] =
            json!([{"metadata": {"name": "data"}, "spec": pvc_spec()}]);
    }
    owner
}

fn pvc_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

/// Returns the PersistentVolumes and PVCs of an application.
pub(super) fn volumes(app: &App) -> Vec<(Kind, Value)> {
    let mut objects = Vec::new();
    for ordinal in 0..app.ordinals() {
        let Some(name) = app.pvc_name(ordinal) else {
            break;
        };
        let on_node = json!({"key": HOSTNAME, "operator": "In", "values": [app.nodes[ordinal]]});
        let mut spec = match app.storage {
            Some(Storage::Local) => json!({
                "local": {"path": "/data"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
            }),
            Some(Storage::Nfs) => json!({"nfs": {"server": "nfs.example.com", "path": "/"}}),
            _ => json!({"csi": {"driver": CSI_DRIVER, "volumeHandle": name}}),
        };
        spec["claimRef"] = json!({"namespace": app.namespace, "name": name});
        spec["accessModes"] = json!(["ReadWriteOnce"]);
        spec["capacity"] = json!({"storage": "1Gi"});
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec,
        });
        let mut pvc = object("v1", Kind::PersistentVolumeClaim, app.namespace, &name);
        pvc["spec"] = pvc_spec();
        pvc["spec"]["volumeName"] = json!(name);
        objects.extend([
            (Kind::PersistentVolume, volume),
            (Kind::PersistentVolumeClaim, pvc),
        ]);
    }
    objects
}

/// Returns the objects that register an application as an admission webhook, if it is one.
pub(super) fn webhook(app: &App) -> Vec<(Kind, Value)> {
    if app.function != Function::Webhook {
        return Vec::new();
    }
    let mut service = object("v1", Kind::Service, app.namespace, &app.name);
    service["spec"] = json!({"selector": {"app": app.name}, "ports": [{"port": 443}]});
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": app.name},
        "webhooks": [{
            "name": "policy.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"service": {"namespace": app.namespace, "name": app.name}},
        }],
    });
    vec![
        (Kind::Service, service),
        (Kind::MutatingWebhookConfiguration, configuration),
    ]
}

pub(super) fn attachment(volume: &str, node: &str) -> Value {
    json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {"name": volume},
        "spec": {"attacher": CSI_DRIVER, "nodeName": node, "source": {"persistentVolumeName": volume}},
        "status": {"attached": true},
    })
}

pub(super) fn pdb(pdb: &Pdb, apps: &[App]) -> Value {
    let first = &apps[pdb.apps[0]];
    let names: Vec<&String> = pdb.apps.iter().map(|&app| &apps[app].name).collect();
    let mut object = object(
        "policy/v1",
        Kind::PodDisruptionBudget,
        first.namespace,
        &pdb.name,
    );
    object["spec"] = match pdb.limit {
        PdbLimit::MaxUnavailable(count) => json!({"maxUnavailable": count}),
        PdbLimit::MinAvailable(count) => json!({"minAvailable": count}),
        PdbLimit::MinPercent(percent) => json!({"minAvailable": format!("{percent}%")}),
    };
    if first.unhealthy_pods == UnhealthyPods::AlwaysAllow {
        object["spec"]["unhealthyPodEvictionPolicy"] = json!(first.unhealthy_pods);
    }
    let selector = &mut object["spec"]["selector"];
    selector["matchExpressions"] = json!([{"key": "app", "operator": "In", "values": names}]);
    if let Some(role) = pdb.role {
        selector["matchLabels"] = json!({"role": role});
    }
    if let Some(kind) = pdb.owner {
        object["metadata"]["ownerReferences"] = owner_references(kind, &first.name);
    }
    object
}
