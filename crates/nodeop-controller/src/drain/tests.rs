use k8s_openapi::api::core::v1::Pod;
use workload_rules::drain::choose::PodChoice;
use workload_rules::drain::pod::RemainingPod;
use workload_rules::drain::rules::Rule;
use workload_rules::wait::before_command::DrainState;

use super::evict::Drain;
use super::plan::permanent_blocker;
use crate::state::entry::StepOutcome;
use crate::state::reason::WaitReason;

#[test]
fn permanent_blocker_names_forbidden_pods() {
    let blocked = |name| RemainingPod {
        is_blocked: true,
        pod: format!("shop/{name}"),
        why: "why".to_owned(),
    };
    let mut choice = PodChoice::default();
    choice.evict.push((Pod::default(), Rule::Movable));
    assert_eq!(permanent_blocker(&choice), None);
    choice.forbidden = [4, 3, 2, 1].map(blocked).into();
    assert_eq!(
        permanent_blocker(&choice).unwrap(),
        "the drain may not evict 4 Pods: shop/1 (why), shop/2 (why), shop/3 (why), and 1 more"
    );
}

#[test]
fn blocked_pods_are_listed_first() {
    let left = |is_blocked, pod: &str| RemainingPod {
        is_blocked,
        pod: pod.to_owned(),
        why: "why".to_owned(),
    };
    let mut drain = Drain {
        left: vec![left(false, "a"), left(true, "b")],
        state: DrainState::HeldUp,
        is_blocked: true,
        next_step: None,
        workload_problem: None,
    };
    let message = "The drain waits for 2 Pods: b (why), a (why).";
    let wait = |reason| StepOutcome::wait(reason, message);
    assert_eq!(drain.outcome(), wait(WaitReason::DrainBlocked));
    drain.is_blocked = false;
    assert_eq!(drain.outcome(), wait(WaitReason::Draining));
}
