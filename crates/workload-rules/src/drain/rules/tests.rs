//! One test for each rule, with a Pod that matches the rule and similar Pods that do not.

use std::sync::Arc;

use api_types::names::ANNOTATION_WORKLOADS;
use serde_json::{Value, json};
use strum::EnumMessage as _;

use super::*;
use crate::drain::facts::Need;
use crate::drain::pod::trim_unless_finished;
use crate::drain::tests::{Setting, nodes, options, owner, pod};
use crate::testing::{as_read, at};

/// A difference from a Ready Pod of a ReplicaSet, on one of two nodes, before a reboot.
#[derive(Clone)]
enum Given {
    Pod(Value),
    /// A PDB of `pods` Pods, of which `healthy` are Ready.
    Pdb {
        pods: u32,
        required: u32,
        healthy: u32,
    },
    OtherNode(Value),
    /// An operation has claimed the other node.
    Claimed,
    /// The Pod's node has got a taint since the Pod was scheduled.
    Taint(&'static str, &'static str),
    OnlyNode,
    NoReboot,
    CordonedByHand,
    TemplateNamesNode,
    NeedsNode,
    IsLastReady,
    CoveredByRole,
    ServedElsewhere,
    VolumeIsAwaited,
}

fn rule(given: &[Given]) -> Rule {
    let mut changes = json!({"metadata": {"labels": {"app": "web"}},
        "spec": {"volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let mut nodes = nodes(&["a", "b"]);
    for given in given {
        match given {
            Given::Pod(more) => fake_apiserver::merge(&mut changes, more),
            Given::OtherNode(more) => {
                let mut other = json!(*nodes["b"]);
                fake_apiserver::merge(&mut other, more);
                nodes.insert("b".to_owned(), Arc::new(as_read(&other)));
            }
            Given::Taint(key, effect) => {
                let mut own = json!(*nodes["a"]);
                own["spec"]["taints"] = json!([{"key": key, "effect": effect}]);
                nodes.insert("a".to_owned(), Arc::new(as_read(&own)));
            }
            Given::OnlyNode => drop(nodes.remove("b")),
            _ => {}
        }
    }
    // The controller trims each Pod before the rules see it.
    let pod = pod(&changes);
    let pods = [trim_unless_finished(pod.clone()).unwrap_or(pod)];
    let workload = || Workload::for_pod(&pods[0]).unwrap();
    let options = options();
    let mut setting = Setting::with_reboot(&options, &nodes);
    for given in given {
        match given {
            Given::Pdb {
                pods,
                required,
                healthy,
            } => setting.constraints.pdbs.0.push(as_read(&json!({
                "metadata": {"name": "web", "namespace": "shop", "generation": 1},
                "spec": {"selector": {"matchLabels": {"app": "web"}}},
                "status": {"observedGeneration": 1, "expectedPods": pods,
                    "desiredHealthy": required, "currentHealthy": healthy,
                    "disruptionsAllowed": healthy.saturating_sub(*required)},
            }))),
            Given::Claimed => setting.target.claimed_nodes = vec![&nodes["b"]],
            Given::NoReboot => setting.target.reboots = false,
            Given::CordonedByHand => setting.target.stays_cordoned = true,
            Given::TemplateNamesNode => setting.constraints.bound = [workload()].into(),
            Given::NeedsNode => {
                setting.constraints.needs = [(full_name(&pods[0]), Need::Template)].into();
            }
            Given::IsLastReady => setting.last_ready = [(workload(), "web".to_owned())].into(),
            Given::CoveredByRole => setting.covered_by_role = [full_name(&pods[0])].into(),
            Given::ServedElsewhere => setting.served_elsewhere = [workload()].into(),
            Given::VolumeIsAwaited => setting.awaited_volumes = pvc_names(&pods[0]).collect(),
            Given::Pod(_) | Given::OtherNode(_) | Given::Taint(..) | Given::OnlyNode => {}
        }
    }
    Rule::for_pod(&pods[0], &setting.facts(&pods))
}

fn pinned() -> Given {
    Given::Pod(json!({"spec": {"nodeSelector": {"disk": "local"}}}))
}

fn unready() -> Given {
    Given::Pod(json!({"status": {"conditions": []}}))
}

fn empty_dir() -> Given {
    Given::Pod(json!({"spec": {"volumes": [{"name": "d", "emptyDir": {}}]}}))
}

fn new() -> Given {
    Given::Pod(json!({"metadata": {"creationTimestamp": at(1)}}))
}

fn postgres() -> Given {
    Given::Pod(owner("postgresql.cnpg.io/v1", "Cluster", "c"))
}

fn job() -> Given {
    Given::Pod(json!({"spec": {"restartPolicy": "Never"}}))
}

fn deleted_at(second: i64) -> Given {
    Given::Pod(json!({"metadata": {"deletionTimestamp": at(second)}}))
}

fn strict_pdb() -> Given {
    Given::Pdb {
        pods: 1,
        required: 1,
        healthy: 1,
    }
}

fn open_pdb() -> Given {
    Given::Pdb {
        pods: 3,
        required: 2,
        healthy: 3,
    }
}

#[test]
fn documented_table_matches_rules() {
    let page = include_str!("../../../../../docs/contributing/drain-rules.md");
    let documented: Vec<[&str; 4]> = page
        .lines()
        .skip_while(|line| !line.starts_with("| rule | Pod |"))
        .skip(2)
        .take_while(|line| line.starts_with('|'))
        .map(|line| {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            [cells[1].trim_matches('`'), cells[2], cells[3], cells[4]]
        })
        .collect();
    let describe = |action| match action {
        PodAction::Ignore => "Ignores it.",
        PodAction::AwaitEnd => "Waits until it is gone.",
        PodAction::LeaveToReboot => "Leaves it to the reboot.",
        PodAction::RestartInPlace => "Lets it restart in place.",
        PodAction::FailNode | PodAction::FailNodeOrEvict => "Fails the node before its cordon.",
        PodAction::AwaitReplacement => "Evicts it when a replacement is Ready.",
        PodAction::Evict => "Evicts it.",
        PodAction::EvictInSecondWave => "Evicts it in the second wave.",
    };
    let expected: Vec<[String; 4]> = Rule::iter()
        .map(|rule| {
            let comment = rule.get_documentation().unwrap().trim().replace('\n', " ");
            [rule.into(), &*comment, describe(rule.action()), rule.why()].map(str::to_owned)
        })
        .collect();
    assert_eq!(documented, expected);
}

#[test]
fn unreadable_pod_is_never_exempt() {
    let mut pod = pod(&owner("apps/v1", "DaemonSet", "d"));
    let mark = (
        untrusted::ANNOTATION_UNREADABLE.to_owned(),
        "why".to_owned(),
    );
    pod.metadata.annotations = Some([mark].into());
    let options = options();
    let nodes = nodes(&["a", "b"]);
    let setting = Setting::with_reboot(&options, &nodes);
    assert_eq!(Rule::for_pod(&pod, &setting.facts(&[])), Rule::Unreadable);
}

#[test]
fn daemon_set_and_finished_pods_are_exempt() {
    let daemon = Given::Pod(owner("apps/v1", "DaemonSet", "d"));
    let finished = Given::Pod(json!({"status": {"phase": "Failed"}}));
    assert_eq!(rule(&[daemon, strict_pdb()]), Rule::Exempt);
    assert_eq!(rule(&[finished]), Rule::Exempt);
}

#[test]
fn only_node_op_jobs_are_own() {
    let job_pod = |uid| Given::Pod(owner("batch/v1", "Job", uid));
    assert_eq!(rule(&[job_pod("our-job")]), Rule::Own);
    assert_eq!(rule(&[job_pod("other")]), Rule::Movable);
}

#[test]
fn exited_pod_is_stuck_after_three_minutes() {
    let containers = json!([{"name": "c", "state": {"terminated": {"exitCode": 0}}}]);
    let exited = || Given::Pod(json!({"status": {"containerStatuses": containers}}));
    assert_eq!(rule(&[deleted_at(-120), exited()]), Rule::StuckTerminating);
    assert_eq!(rule(&[deleted_at(-119), exited()]), Rule::Terminating);
    assert_eq!(rule(&[deleted_at(-120)]), Rule::Terminating);
    assert_eq!(
        rule(&[deleted_at(-120), exited(), Given::NoReboot]),
        Rule::Terminating
    );
}

#[test]
fn pod_that_bypasses_cordon_returns() {
    let tolerant = || Given::Pod(json!({"spec": {"tolerations": [{"operator": "Exists"}]}}));
    assert_eq!(rule(&[tolerant(), new()]), Rule::Returns);
    assert_eq!(rule(&[tolerant()]), Rule::Movable);
    assert_eq!(rule(&[new()]), Rule::Movable);
    assert_eq!(rule(&[Given::TemplateNamesNode]), Rule::Returns);
    assert_eq!(
        rule(&[Given::TemplateNamesNode, Given::NoReboot]),
        Rule::Movable
    );
}

#[test]
fn broken_pod_stays_if_plain_pdb_denies() {
    let closed = || Given::Pdb {
        pods: 3,
        required: 2,
        healthy: 1,
    };
    assert_eq!(rule(&[unready(), closed()]), Rule::BrokenAndDenied);
    assert_eq!(rule(&[unready(), open_pdb()]), Rule::Movable);
    assert_eq!(rule(&[unready(), closed(), postgres()]), Rule::Movable);
    assert_eq!(rule(&[closed()]), Rule::Movable);
}

#[test]
fn option_forbids_drain_without_restart_in_place() {
    assert_eq!(rule(&[empty_dir(), strict_pdb()]), Rule::Forbidden);
    assert_eq!(rule(&[empty_dir(), Given::NoReboot]), Rule::Forbidden);
}

#[test]
fn option_keeps_pod_on_node() {
    assert_eq!(rule(&[empty_dir()]), Rule::KeptByOption);
    assert_eq!(rule(&[empty_dir(), open_pdb()]), Rule::KeptByOption);
    assert_eq!(
        rule(&[empty_dir(), strict_pdb(), pinned()]),
        Rule::KeptByOption
    );
}

#[test]
fn pod_that_needs_node_stays_unless_pdb_of_several_forbids() {
    let closed = || Given::Pdb {
        pods: 3,
        required: 3,
        healthy: 3,
    };
    for given in [open_pdb(), strict_pdb(), Given::ServedElsewhere, pinned()] {
        assert_eq!(rule(&[Given::NeedsNode, given]), Rule::NeedsNode);
    }
    assert_eq!(rule(&[Given::NeedsNode, closed()]), Rule::Forbidden);
    assert_eq!(
        rule(&[Given::NeedsNode, closed(), pinned()]),
        Rule::NeedsNode
    );
}

#[test]
fn single_replica_with_strict_pdb_is_always_denied() {
    assert_eq!(rule(&[strict_pdb()]), Rule::AlwaysDenied);
    assert_eq!(rule(&[strict_pdb(), Given::NoReboot]), Rule::AlwaysDenied);
    assert_eq!(rule(&[open_pdb(), open_pdb()]), Rule::AlwaysDenied);
    assert_eq!(
        rule(&[pinned(), postgres(), open_pdb(), open_pdb()]),
        Rule::AlwaysDenied
    );
    for may_open in [postgres(), job(), Given::CoveredByRole] {
        assert_eq!(rule(&[strict_pdb(), may_open]), Rule::Movable);
    }
}

#[test]
fn last_ready_pod_waits_only_if_movable() {
    assert_eq!(rule(&[Given::IsLastReady]), Rule::LastReady);
    assert_eq!(rule(&[Given::IsLastReady, pinned()]), Rule::Pinned);
}

#[test]
fn movable_with_other_node_or_without_reboot() {
    assert_eq!(rule(&[]), Rule::Movable);
    assert_eq!(rule(&[pinned(), Given::NoReboot]), Rule::Movable);
}

#[test]
fn operator_decides_unless_single_node() {
    assert_eq!(
        rule(&[pinned(), postgres(), strict_pdb()]),
        Rule::OperatorDecides
    );
    assert_eq!(
        rule(&[postgres(), strict_pdb(), Given::OnlyNode]),
        Rule::NeverEvictable
    );
}

/// The exceptions: another instance is disrupted, an administrator has cordoned the node, there is
/// no other node, or the Pod was created during the drain.
#[test]
fn unready_instance_without_pdb_hands_over() {
    let annotations = json!({ANNOTATION_WORKLOADS: r#"{"ready":{"Cluster shop/o":3}}"#});
    let recorded = || Given::OtherNode(json!({"metadata": {"annotations": annotations}}));
    for given in [
        Given::Claimed,
        Given::CordonedByHand,
        Given::OnlyNode,
        new(),
    ] {
        assert_eq!(
            rule(&[pinned(), postgres(), unready(), recorded(), given]),
            Rule::Pinned
        );
    }
    for given in [recorded(), Given::Claimed] {
        assert_eq!(
            rule(&[pinned(), postgres(), unready(), given]),
            Rule::HandsOver
        );
    }
    assert_eq!(rule(&[pinned(), postgres(), unready()]), Rule::HandsOver);
    assert_eq!(rule(&[pinned(), unready()]), Rule::Pinned);
    assert_eq!(rule(&[pinned(), postgres()]), Rule::Pinned);
}

#[test]
fn unsatisfiable_pdbs_make_pod_never_evictable() {
    let taint = json!({"key": "control-plane", "effect": "NoSchedule"});
    let tainted = Given::OtherNode(json!({"spec": {"taints": [taint]}}));
    assert_eq!(
        rule(&[pinned(), strict_pdb(), Given::VolumeIsAwaited]),
        Rule::NeverEvictable
    );
    assert_eq!(
        rule(&[pinned(), open_pdb(), open_pdb()]),
        Rule::NeverEvictable
    );
    let lacks_second_pod = Given::Pdb {
        pods: 2,
        required: 1,
        healthy: 1,
    };
    assert_eq!(rule(&[lacks_second_pod, tainted]), Rule::NeverEvictable);
}

#[test]
fn pdb_counts_while_tainted_node_has_ready_replica() {
    let taint = json!({"key": "example.com/maintenance", "effect": "NoSchedule"});
    let tainted = Given::OtherNode(json!({"spec": {"taints": [taint]}}));
    assert_eq!(rule(&[open_pdb(), tainted]), Rule::SpareReplica);
}

#[test]
fn pinned_pod_frees_awaited_volume() {
    assert_eq!(rule(&[pinned(), Given::VolumeIsAwaited]), Rule::FreesVolume);
    assert_eq!(
        rule(&[pinned(), unready(), Given::VolumeIsAwaited]),
        Rule::FreesVolume
    );
}

#[test]
fn pinned_ready_pod_gets_spare_replica_rule() {
    assert_eq!(rule(&[pinned(), open_pdb()]), Rule::SpareReplica);
    assert_eq!(
        rule(&[pinned(), Given::ServedElsewhere]),
        Rule::SpareReplica
    );
    assert_eq!(
        rule(&[pinned(), open_pdb(), Given::CordonedByHand]),
        Rule::Pinned
    );
    assert_eq!(rule(&[pinned(), open_pdb(), unready()]), Rule::Pinned);
}

/// The replacement would stay Pending after the uncordon.
#[test]
fn pinned_pod_stays_under_taint_of_its_node() {
    let taint = || Given::Taint("example.com/maintenance", "NoSchedule");
    assert_eq!(rule(&[pinned(), open_pdb(), taint()]), Rule::Pinned);
    assert_eq!(
        rule(&[pinned(), Given::ServedElsewhere, taint()]),
        Rule::Pinned
    );
    assert_eq!(
        rule(&[pinned(), postgres(), unready(), taint()]),
        Rule::Pinned
    );
    assert_eq!(rule(&[open_pdb(), taint()]), Rule::Movable);

    let tolerations = json!([{"key": "example.com/maintenance", "operator": "Exists"}]);
    let tolerant = Given::Pod(json!({"spec": {"tolerations": tolerations}}));
    assert_eq!(
        rule(&[pinned(), open_pdb(), taint(), tolerant]),
        Rule::SpareReplica
    );
    for harmless in [
        Given::Taint("node.kubernetes.io/unschedulable", "NoSchedule"),
        Given::Taint("example.com/maintenance", "PreferNoSchedule"),
    ] {
        assert_eq!(rule(&[pinned(), open_pdb(), harmless]), Rule::SpareReplica);
    }
}

#[test]
fn other_pinned_pods_restart_in_place() {
    let requires_nothing = Given::Pdb {
        pods: 1,
        required: 0,
        healthy: 1,
    };
    assert_eq!(rule(&[pinned()]), Rule::Pinned);
    assert_eq!(rule(&[pinned(), requires_nothing]), Rule::Pinned);
    assert_eq!(rule(&[Given::OnlyNode]), Rule::Pinned);
}
