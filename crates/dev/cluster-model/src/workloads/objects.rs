//! The API objects of a workload. Pure.

use serde_json::{Value, json};

use crate::machines::CONTROL_PLANE;
use crate::state::workload::{Profile, Workload};
use crate::store::Kind;

const NAMESPACE: &str = "shop";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// Returns an object of a workload. It has the workload's name, and a UID that follows from that.
fn object(api_version: &str, kind: Kind, profile: Profile, spec: &Value) -> Value {
    let app = profile.app();
    json!({
        "apiVersion": api_version, "kind": format!("{kind:?}"), "spec": spec,
        "metadata": {"name": app, "namespace": NAMESPACE, "uid": format!("{kind:?}-{app}")},
    })
}

fn owner_references(api_version: &str, kind: &str, profile: Profile) -> Value {
    let app = profile.app();
    json!([{
        "apiVersion": api_version, "kind": kind, "name": app, "uid": format!("{kind}-{app}"),
        "controller": true,
    }])
}

fn template(workload: &Workload) -> Value {
    let node = workload.nodes[0];
    let mut spec = match workload.profile {
        Profile::Dns => json!({"tolerations": [{"key": CONTROL_PLANE, "operator": "Exists"}]}),
        Profile::Tolerant => json!({"tolerations": [{"operator": "Exists"}]}),
        Profile::Daemon | Profile::BrokenDaemon => {
            json!({"tolerations": [{"operator": "Exists"}], "nodeSelector": {HOSTNAME: node}})
        }
        Profile::Cache => json!({"volumes": [{"name": "data", "emptyDir": {}}]}),
        Profile::Device => json!({"nodeName": node}),
        Profile::VolumeEngine => json!({"nodeName": node, "nodeSelector": {HOSTNAME: node}}),
        Profile::Critical => json!({"priorityClassName": "system-cluster-critical"}),
        _ => json!({}),
    };
    spec["containers"] = json!([]);
    json!({"metadata": {"labels": {"app": workload.profile.app()}}, "spec": spec})
}

/// Returns a Pod for one replica. `id` makes its name unique, unless the name is stable.
pub(super) fn pod(workload: &Workload, replica: usize, id: u64) -> Value {
    let profile = workload.profile;
    let app = profile.app();
    let mut pod = template(workload);
    pod["apiVersion"] = json!("v1");
    pod["kind"] = json!("Pod");
    pod["metadata"]["namespace"] = json!(NAMESPACE);
    pod["metadata"]["name"] = json!(format!("{app}-{id}"));
    if let Some((api_version, kind)) = profile.owner() {
        pod["metadata"]["ownerReferences"] = owner_references(api_version, kind, profile);
    }
    if profile == Profile::Stuck {
        pod["metadata"]["finalizers"] = json!(["example.com/stuck"]);
    }
    if profile.has_local_volume() {
        let name = format!("{app}-{replica}");
        pod["spec"]["volumes"] =
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
        pod["metadata"]["name"] = json!(name);
    }
    pod
}

/// Returns the controllers of a workload's Pods, and their local volumes.
pub(super) fn owners_and_volumes(workload: &Workload) -> Vec<(Kind, Value)> {
    let profile = workload.profile;
    let replicas = workload.nodes.len();
    let owner = |kind| {
        let spec = json!({
            "selector": {"matchLabels": {"app": profile.app()}}, "template": template(workload),
        });
        let mut owner = object("apps/v1", kind, profile, &spec);
        if kind == Kind::DaemonSet {
            owner["status"] = json!({
                "desiredNumberScheduled": replicas, "currentNumberScheduled": replicas,
                "numberMisscheduled": 0, "numberReady": 0,
            });
        } else {
            owner["spec"]["replicas"] = json!(replicas);
            owner["status"] = json!({"replicas": replicas});
        }
        if kind == Kind::ReplicaSet {
            owner["metadata"]["ownerReferences"] =
                owner_references("apps/v1", "Deployment", profile);
        }
        (kind, owner)
    };
    let mut objects = match profile.owner() {
        Some((_, "ReplicaSet")) => vec![owner(Kind::Deployment), owner(Kind::ReplicaSet)],
        Some((_, "StatefulSet")) => vec![owner(Kind::StatefulSet)],
        Some((_, "DaemonSet")) => vec![owner(Kind::DaemonSet)],
        _ => Vec::new(),
    };
    if profile.has_local_volume() {
        for (replica, node) in workload.nodes.iter().enumerate() {
            objects.extend(local_volume(&format!("{}-{replica}", profile.app()), node));
        }
    }
    objects
}

fn local_volume(name: &str, node: &str) -> [(Kind, Value); 2] {
    let on_node = json!({"key": HOSTNAME, "operator": "In", "values": [node]});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {
            "claimRef": {"namespace": NAMESPACE, "name": name},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    });
    let pvc = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"volumeName": name}, "status": {"phase": "Bound"},
    });
    [
        (Kind::PersistentVolume, volume),
        (Kind::PersistentVolumeClaim, pvc),
    ]
}

/// Returns the PDB of a workload, if it has one.
pub(super) fn pdb(profile: Profile) -> Option<Value> {
    let kind = Kind::PodDisruptionBudget;
    Some(object("policy/v1", kind, profile, &profile.pdb()?))
}
