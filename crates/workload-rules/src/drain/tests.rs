use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::nodeop::DrainOptions;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use super::choose::*;
use super::facts::*;
use super::losses::Loss;
use super::pod::*;
use super::rules::staying;
use crate::owner::OwnerId;
use crate::testing::{as_read, at, parse};
use crate::workload::Workload;

pub(super) fn options() -> DrainOptions {
    DrainOptions {
        enabled: true,
        delete_empty_dir_data: Some(false),
        ..DrainOptions::default()
    }
}

pub(super) fn nodes(names: &[&str]) -> BTreeMap<String, Arc<Node>> {
    let node = |name| Arc::new(as_read(&json!({"metadata": {"name": name}})));
    names
        .iter()
        .map(|name| ((*name).to_owned(), node(name)))
        .collect()
}

/// The drain of node `a`, which started a minute ago, and the facts that a test may change.
pub(super) struct Setting<'a> {
    pub target: Target<'a>,
    pub constraints: Constraints,
    pub served_elsewhere: BTreeSet<Workload>,
    pub awaited_volumes: BTreeSet<PvcName>,
    pub last_ready: BTreeMap<Workload, String>,
    pub covered_by_role: BTreeSet<String>,
}

impl<'a> Setting<'a> {
    pub(super) fn with_reboot(
        options: &'a DrainOptions,
        nodes: &'a BTreeMap<String, Arc<Node>>,
    ) -> Self {
        let mut setting = Self::without_reboot(options, nodes);
        setting.target.reboots = true;
        setting
    }

    fn without_reboot(options: &'a DrainOptions, nodes: &'a BTreeMap<String, Arc<Node>>) -> Self {
        let target = Target {
            node: "a",
            nodes,
            usable_nodes: nodes.get("b").map(AsRef::as_ref).into_iter().collect(),
            claimed_nodes: Vec::new(),
            options,
            reboots: false,
            stays_cordoned: false,
            own_controllers: [("NodeOp", "n"), ("Job", "our-job")]
                .into_iter()
                .filter_map(|(kind, uid)| OwnerId::named_by(&pod(&owner("v", kind, uid)).metadata))
                .collect(),
            own_namespace: "kairos-operator",
            since: Some(at(0)),
            now: at(60),
        };
        Self {
            target,
            constraints: Constraints::default(),
            served_elsewhere: BTreeSet::new(),
            awaited_volumes: BTreeSet::new(),
            last_ready: BTreeMap::new(),
            covered_by_role: BTreeSet::new(),
        }
    }

    pub(super) fn facts(&self, pods: &[Pod]) -> Facts<'_> {
        let staying = staying(pods, &self.constraints, &self.target);
        Facts {
            target: &self.target,
            constraints: &self.constraints,
            losses: self
                .constraints
                .pdbs
                .0
                .iter()
                .map(|pdb| Loss::new(pdb, pods, &staying))
                .collect(),
            served_elsewhere: self.served_elsewhere.clone(),
            awaited_volumes: self.awaited_volumes.clone(),
            last_ready: self.last_ready.clone(),
            covered_by_role: self.covered_by_role.clone(),
        }
    }

    fn choose(&self, pods: Vec<Pod>) -> PodChoice {
        let facts = self.facts(&pods);
        choose(pods, &facts)
    }
}

/// Returns a running Pod of a ReplicaSet, with these changes.
pub(super) fn pod(changes: &Value) -> Pod {
    let owner = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": "r",
        "controller": true}]);
    let mut pod = json!({"metadata": {"name": "web", "namespace": "shop", "ownerReferences": owner},
        "spec": {"containers": []}, "status": {"phase": "Running"}});
    fake_apiserver::merge(&mut pod, changes);
    as_read(&pod)
}

pub(super) fn owner(version: &str, kind: &str, uid: &str) -> Value {
    let owner =
        json!([{"apiVersion": version, "kind": kind, "name": "o", "uid": uid, "controller": true}]);
    json!({"metadata": {"ownerReferences": owner}})
}

/// Returns what happens to a Pod.
fn fate(pod: &Pod, setting: &Setting<'_>) -> String {
    let choice = setting.choose(vec![pod.clone()]);
    let why = |left: &[RemainingPod]| left.first().map(|left| left.why.clone());
    let fates = [
        why(&choice.ending).map(|why| format!("ends: {why}")),
        choice
            .kept
            .first()
            .map(|kept| format!("stays: {}", kept.left.why)),
        why(&choice.forbidden).map(|why| format!("forbidden: {why}")),
        choice.evict.first().map(|_| "is evicted".to_owned()),
    ];
    let fates: Vec<String> = fates.into_iter().flatten().collect();
    assert!(fates.len() <= 1, "{fates:?}");
    fates.join("")
}

#[test]
fn drain_follows_kubectl_options() {
    let empty_dir = json!({"spec": {"volumes": [{"name": "d", "emptyDir": {}}]}});
    let daemon = owner("apps/v1", "DaemonSet", "d");
    let bare = json!({"metadata": {"ownerReferences": null}});
    let nodes = nodes(&["a", "b"]);
    let careful = options();
    let bold = DrainOptions {
        force: true,
        delete_empty_dir_data: Some(true),
        ..options()
    };
    let with_daemons = DrainOptions {
        ignore_daemon_sets: false,
        ..options()
    };
    for (changes, options, expected) in [
        (&json!({}), &careful, "is evicted"),
        (
            &bare,
            &careful,
            "forbidden: without a controller, spec.drainOptions.force is false",
        ),
        (&bare, &bold, "is evicted"),
        (
            &empty_dir,
            &careful,
            "forbidden: with emptyDir data, spec.drainOptions.deleteEmptyDirData is false",
        ),
        (&empty_dir, &bold, "is evicted"),
        (&daemon, &careful, ""),
        (
            &daemon,
            &with_daemons,
            "forbidden: of a DaemonSet, spec.drainOptions.ignoreDaemonSets is false",
        ),
    ] {
        let pod = pod(changes);
        assert_eq!(
            fate(&pod, &Setting::without_reboot(options, &nodes)),
            expected,
            "{changes}"
        );
        let before_reboot = expected.replace("forbidden", "stays");
        assert_eq!(
            fate(&pod, &Setting::with_reboot(options, &nodes)),
            before_reboot,
            "{changes}"
        );
    }
}

#[test]
fn exempt_and_own_pods_are_ignored() {
    let nodes = nodes(&["a", "b"]);
    let options = options();
    let setting = Setting::without_reboot(&options, &nodes);
    for changes in [
        json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}}),
        json!({"status": {"phase": "Succeeded"}}),
        owner("operator.kairos.io/v1alpha1", "NodeOp", "n"),
        owner("batch/v1", "Job", "our-job"),
        json!({"metadata": {"namespace": "kairos-operator",
            "labels": {"app.kubernetes.io/name": "nodeop-controller"}}}),
    ] {
        assert_eq!(fate(&pod(&changes), &setting), "", "{changes}");
    }
    let mut in_other_namespace = owner("batch/v1", "Job", "our-job");
    in_other_namespace["metadata"]["namespace"] = json!("tenant");
    let with_unknown_node_op = owner("operator.kairos.io/v1alpha1", "NodeOp", "forged");
    for forged in [in_other_namespace, with_unknown_node_op] {
        assert_eq!(fate(&pod(&forged), &setting), "is evicted", "{forged}");
    }
    let foreign = json!({"metadata": {"labels": {"app.kubernetes.io/name": "nodeop-controller"}}});
    assert_eq!(fate(&pod(&foreign), &setting), "is evicted");
    assert_eq!(
        fate(&pod(&owner("batch/v1", "Job", "j")), &setting),
        "is evicted"
    );
}

#[test]
fn returning_pod_is_not_evicted_again() {
    let nodes = nodes(&["a", "b"]);
    let options = options();
    let setting = Setting::without_reboot(&options, &nodes);
    let created = |second| {
        json!({"metadata": {"creationTimestamp": at(second)},
        "spec": {"tolerations": [{"operator": "Exists"}]}})
    };
    assert_eq!(fate(&pod(&created(-1)), &setting), "is evicted");
    assert_eq!(fate(&pod(&created(1)), &setting), "");
}

#[test]
fn pod_without_other_node_stays_until_reboot() {
    let options = options();
    let stays = "stays: it fits no other node";
    let bound = json!({"spec": {"nodeSelector": {"disk": "fast"}}});
    let alone = nodes(&["a"]);
    let two = nodes(&["a", "b"]);
    for (nodes, is_usable, changes, expected) in [
        (&two, true, &json!({}), "is evicted"),
        (&two, true, &bound, stays),
        (&two, false, &json!({}), stays),
        (&alone, false, &json!({}), stays),
    ] {
        let mut setting = Setting::with_reboot(&options, nodes);
        if !is_usable {
            setting.target.usable_nodes.clear();
        }
        assert_eq!(fate(&pod(changes), &setting), expected, "{changes}");
        setting.target.reboots = false;
        assert_eq!(fate(&pod(changes), &setting), "is evicted");
    }
}

#[test]
fn pod_with_local_volume_stays_until_reboot() {
    let nodes = nodes(&["a", "b"]);
    let options = options();
    let mut setting = Setting::with_reboot(&options, &nodes);
    let affinity = json!({"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name",
        "operator": "In", "values": ["a"]}]}]});
    let pvc = ("shop".to_owned(), "data".to_owned());
    setting.constraints.volumes.insert(pvc, parse(&affinity));
    let volume = json!({"spec": {"volumes": [{"name": "d",
        "persistentVolumeClaim": {"claimName": "data"}}]}});
    assert_eq!(
        fate(&pod(&volume), &setting),
        "stays: it fits no other node"
    );
}

#[test]
fn slow_termination_is_explained() {
    let nodes = nodes(&["a", "b"]);
    let options = options();
    let ending = |gone_by: i64, changes: Value| {
        let mut metadata = json!({"metadata": {"deletionTimestamp": at(gone_by),
            "deletionGracePeriodSeconds": 30}});
        fake_apiserver::merge(&mut metadata, &changes);
        pod(&metadata)
    };
    let setting = Setting::without_reboot(&options, &nodes);
    assert_eq!(fate(&ending(30, json!({})), &setting), "ends: terminating");
    let late = fate(&ending(-1, json!({})), &setting);
    assert!(late.contains("delete the Pod with --force"), "{late}");
    let blocked = fate(
        &ending(-1, json!({"metadata": {"finalizers": ["x.io/wait"]}})),
        &setting,
    );
    assert!(blocked.ends_with("finalizers: x.io/wait"), "{blocked}");
    let slow = fate(
        &ending(
            30,
            json!({"metadata": {"deletionGracePeriodSeconds": 3600}}),
        ),
        &setting,
    );
    assert!(
        slow.contains("set spec.drainOptions.timeoutSeconds to a higher value"),
        "{slow}"
    );
    let containers = json!([{"name": "c", "image": "", "imageID": "", "ready": false,
        "restartCount": 0,
        "state": {"terminated": {"exitCode": 0}}}]);
    let stuck = ending(-121, json!({"status": {"containerStatuses": containers}}));
    assert_eq!(
        fate(&stuck, &Setting::with_reboot(&options, &nodes)),
        "stays: its containers have exited, but it stays in Terminating"
    );
    assert!(fate(&stuck, &setting).starts_with("ends: "));
}

#[test]
fn trim_drops_finished_pods_and_unread_annotations() {
    let finished = pod(&json!({"status": {"phase": "Succeeded"}}));
    assert_eq!(trim_unless_finished(finished), None);
    let annotations =
        json!({"large": "x", ANNOTATION_MIRROR: "m", untrusted::ANNOTATION_UNREADABLE: "why"});
    let annotated = pod(&json!({"metadata": {"annotations": annotations}}));
    let trimmed = trim_unless_finished(annotated).unwrap();
    let keys: Vec<&String> = trimmed.annotations().keys().collect();
    assert_eq!(keys, [untrusted::ANNOTATION_UNREADABLE, ANNOTATION_MIRROR]);
}
