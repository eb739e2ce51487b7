//! Properties of the rules, on generated stories of one boot. The expectations restate the promises
//! in `docs/rollback.md`, and share no code with the rules.

use proptest::prelude::*;
use proptest::sample::select;

use super::NodeState::{NoResponse, NotJoined, Pending, Released};
use super::*;

/// Longer than any wait of the watchdog in these stories.
const FOREVER: u64 = 20_000;
/// The longest time between two polls, because reading the Node takes time too.
const MAX_PAUSE: u64 = 30;

#[derive(Clone, Debug)]
struct Story {
    subject: Subject,
    timeouts: Timeouts,
    /// The uptime at which the watchdog starts.
    start: Uptime,
    pause: u64,
    /// Each observation, and for how many seconds it lasts.
    phases: Vec<(Observation, u64)>,
}

/// One poll of a story.
#[derive(Debug)]
struct Poll {
    now: Uptime,
    seen: Observation,
    actions: Vec<Action>,
}

impl Poll {
    fn problem(&self) -> Option<Problem> {
        self.actions.iter().find_map(|action| match action {
            Action::FallBack(problem) => Some(*problem),
            _ => None,
        })
    }

    fn is_connected(&self) -> bool {
        matches!(self.seen.node, Pending | Released) && self.seen.gateway != Some(Gateway::Lost)
    }
}

fn ends_process(action: &Action) -> bool {
    matches!(
        action,
        Action::FallBack(_)
            | Action::BootAgain
            | Action::Restore
            | Action::Retire(_)
            | Action::Exit
    )
}

impl Story {
    /// Returns the polls up to the one that ends the process.
    fn play(&self) -> Vec<Poll> {
        let mut watchdog = Watchdog::new(self.subject, self.timeouts, self.start);
        let mut polls = Vec::new();
        let mut now = self.start;
        for &(seen, seconds) in &self.phases {
            let end = now + seconds;
            while now < end {
                let actions = watchdog.step(seen, now);
                let is_last = actions.iter().any(ends_process);
                polls.push(Poll { now, seen, actions });
                if is_last {
                    return polls;
                }
                now += self.pause;
            }
        }
        polls
    }

    fn join(&self) -> u64 {
        self.timeouts.join.into()
    }

    fn verify(&self) -> u64 {
        self.timeouts.verify.into()
    }

    /// With Trusted Boot, the image is booted a third time, only to fall back.
    fn is_given_up(&self) -> bool {
        matches!(
            self.subject,
            Subject::Image {
                loader: Loader::SystemdBoot,
                boots: 3..,
                ..
            }
        )
    }

    fn was_verified(&self) -> bool {
        matches!(
            self.subject,
            Subject::Image {
                verification: Some(Verification::Done),
                ..
            }
        )
    }
}

fn subject() -> impl Strategy<Value = Subject> {
    let verification = select(vec![
        None,
        None,
        Some(Verification::Pending),
        Some(Verification::Done),
    ]);
    prop_oneof![
        2 => (select(vec![Loader::Grub, Loader::SystemdBoot]), 1..4_usize, verification).prop_map(
            |(loader, boots, verification)| Subject::Image { loader, boots, verification }
        ),
        1 => select(vec![Subject::Configuration, Subject::ConfigurationBeforeReboot]),
    ]
}

/// Returns observations of a node with which nobody interferes.
fn undisturbed(states: &[NodeState]) -> impl Strategy<Value = Observation> + use<> {
    let gateways = vec![None, None, Some(Gateway::Reachable), Some(Gateway::Lost)];
    let owners = vec![None, Some(FallbackOwner::Watchdog)];
    let trials = vec![
        Trial::Running,
        Trial::RunningAsBefore,
        Trial::Ended,
        Trial::Passed,
        Trial::Failed,
    ];
    (
        select(states.to_vec()),
        select(gateways),
        select(owners),
        select(trials),
    )
        .prop_map(|(node, gateway, fallback_owner, trial)| Observation {
            node,
            gateway,
            obsolete: None,
            fallback_owner,
            trial,
            is_cancelled: false,
            is_upgrading: false,
            is_stopping: false,
        })
}

fn any_observation() -> impl Strategy<Value = Observation> {
    let states = [
        NoResponse, NoResponse, NotJoined, NotJoined, Pending, Pending, Released,
    ];
    (undisturbed(&states), 0..24).prop_map(|(seen, interference)| match interference {
        0 => Observation {
            obsolete: Some(Reason::Withdrawn),
            ..seen
        },
        1 => Observation {
            is_stopping: true,
            ..seen
        },
        2 | 3 => Observation {
            is_upgrading: true,
            ..seen
        },
        4 | 5 => Observation {
            fallback_owner: Some(FallbackOwner::Rollback),
            ..seen
        },
        6 | 7 => Observation {
            is_cancelled: true,
            ..seen
        },
        _ => seen,
    })
}

fn story(observation: impl Strategy<Value = Observation>) -> impl Strategy<Value = Story> {
    let timeouts = (300..2400_u32, 0..900_u32).prop_map(|(join, more)| Timeouts {
        join,
        verify: join + more,
    });
    let seconds = prop_oneof![10..100_u64, 100..2000_u64];
    let phases = prop::collection::vec((observation, seconds), 1..12);
    (
        subject(),
        timeouts,
        0..200_u64,
        POLL_SECONDS..=MAX_PAUSE,
        phases,
    )
        .prop_map(|(subject, timeouts, start, pause, phases)| Story {
            subject,
            timeouts,
            start,
            pause,
            phases,
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// A fallback ends the process. Whatever starts it again finds the change obsolete, and must
    /// not touch the boot variables that the fallback has set.
    #[test]
    fn change_is_undone_at_most_once(story in story(any_observation())) {
        let polls = story.play();
        let actions: Vec<Action> = polls.iter().flat_map(|poll| poll.actions.clone()).collect();
        let first_end = actions.iter().position(ends_process);
        prop_assert!(first_end.is_none_or(|index| index + 1 == actions.len()));

        let mut again = story;
        for (seen, _) in &mut again.phases {
            (seen.obsolete, seen.fallback_owner) = (Some(Reason::Withdrawn), None);
        }
        prop_assert_eq!(&again.play()[0].actions, &[Action::Retire(Reason::Withdrawn)]);
    }

    #[test]
    fn change_is_never_undone_before_its_time(story in story(any_observation())) {
        let polls = story.play();
        let last = polls.last().unwrap();
        let Some(problem) = last.problem() else { return Ok(()) };
        let last_connected = polls.iter().rfind(|poll| poll.is_connected()).map(|poll| poll.now);
        let is_image = matches!(story.subject, Subject::Image { .. });
        prop_assert!(last.seen.obsolete.is_none() && !(is_image && last.seen.is_upgrading));
        if problem == Problem::Restarted {
            prop_assert!(story.is_given_up());
        } else if problem == Problem::NotVerified {
            let joined = polls.iter().find(|poll| poll.seen.node == Pending).unwrap();
            prop_assert!(last.now >= joined.now + story.verify());
            prop_assert!(story.subject != Subject::ConfigurationBeforeReboot);
            let is_verified = |poll: &Poll| poll.is_connected() && poll.seen.node == Released;
            prop_assert!(!story.was_verified() && !polls.iter().any(is_verified));
        } else {
            let since = match story.subject {
                Subject::ConfigurationBeforeReboot => last_connected.unwrap_or(story.start),
                _ => 0,
            };
            let factor = if last.seen.node == NotJoined { 1 } else { 2 };
            prop_assert!(last.now >= since + factor * story.join());
            let grace = (story.join() / 6).min(300);
            prop_assert!(last.now >= last_connected.unwrap_or(story.start) + grace);
        }
    }

    /// The node may have been anything before, and may alternate between ways of being away.
    #[test]
    fn change_is_undone_if_node_stays_away(
        mut story in story(undisturbed(&[NoResponse, NotJoined, Pending, Released])),
        away in prop::collection::vec((undisturbed(&[NoResponse, NotJoined]), 10..400_u64), 1..4),
    ) {
        prop_assume!(!story.is_given_up());
        let has_ended = |poll: &Poll| poll.actions.iter().any(ends_process);
        while story.play().last().is_some_and(has_ended) {
            story.phases.pop();
        }
        let left_at = story.play().last().map_or(story.start, |poll| poll.now);
        let cycle = away.iter().cycle().take(usize::try_from(FOREVER / 10).unwrap());
        story.phases.extend(cycle);
        let last = story.play().pop().unwrap();
        prop_assert_eq!(last.problem(), Some(Problem::NotJoined));
        prop_assert!(last.now <= left_at + 2 * story.join() + 300 + 2 * MAX_PAUSE);
    }

    /// A control plane that restarts in a loop, or a rollback that gets no further, only delays it.
    #[test]
    fn change_is_undone_if_node_stays_unverified(
        mut story in story(undisturbed(&[NoResponse, NotJoined, Pending])),
        has_rollback: bool,
    ) {
        prop_assume!(story.subject != Subject::ConfigurationBeforeReboot && !story.was_verified());
        if has_rollback {
            for (seen, _) in &mut story.phases {
                seen.fallback_owner = Some(FallbackOwner::Rollback);
            }
        }
        let cycle = story.phases.iter().copied().cycle();
        story.phases = cycle.take(usize::try_from(FOREVER / 10).unwrap()).collect();
        prop_assert!(story.play().pop().unwrap().problem().is_some());
    }

    /// The node never keeps an unconfirmed change, and never reboots while it is Ready and
    /// unclaimed.
    #[test]
    fn only_cancelled_or_unclaimed_change_is_undone_without_reboot(
        story in story(any_observation()),
    ) {
        let is_image = matches!(story.subject, Subject::Image { .. });
        for Poll { seen, actions, .. } in story.play() {
            let has_gateway = seen.gateway != Some(Gateway::Lost);
            let is_due = !is_image
                && seen.obsolete.is_none()
                && (seen.node == Released || seen.node == Pending && seen.is_cancelled && has_gateway);
            prop_assert_eq!(actions == [Action::Restore], is_due);
            prop_assert!(is_image || !actions.contains(&Action::Retire(Reason::Verified)));
        }
    }

    #[test]
    fn trial_continues_only_with_claim_and_after_late_stages(
        mut story in story(any_observation()),
        is_second_boot: bool,
    ) {
        let is_of_trial = |action: &Action| {
            matches!(
                action,
                Action::Judge | Action::BootAgain | Action::FallBack(Problem::Rejected)
            )
        };
        prop_assert!(!story.play().iter().flat_map(|poll| &poll.actions).any(is_of_trial));

        story.subject = Subject::CloudConfig { is_second_boot };
        let mut joined = None;
        for poll in story.play() {
            let seen = poll.seen;
            let is_claimed = poll.is_connected() && seen.node == Pending;
            let waited = if is_claimed { poll.now - *joined.get_or_insert(poll.now) } else { 0 };
            if let Some(problem @ (Problem::NotVerified | Problem::Unfinished)) = poll.problem() {
                prop_assert!(waited >= story.verify());
                prop_assert_eq!(problem == Problem::Unfinished, seen.trial == Trial::Running);
                continue;
            }
            let may_act =
                is_claimed && !seen.is_cancelled && !seen.is_stopping && seen.obsolete.is_none();
            let expected = match seen.trial {
                Trial::Ended => Some(Action::Judge),
                Trial::RunningAsBefore if waited >= story.verify() / 2 => Some(Action::Judge),
                Trial::Passed if !is_second_boot => Some(Action::BootAgain),
                Trial::Failed => Some(Action::FallBack(Problem::Rejected)),
                _ => None,
            };
            let found = poll.actions.iter().copied().find(is_of_trial);
            prop_assert_eq!(found, expected.filter(|_| may_act));
        }
    }

    #[test]
    fn trusted_boot_gives_up_third_boot_instead_of_precaution(
        story in story(undisturbed(&[NoResponse, NotJoined, Pending, Released])),
    ) {
        let polls = story.play();
        prop_assert_eq!(polls[0].problem() == Some(Problem::Restarted), story.is_given_up());
        let is_grub = matches!(story.subject, Subject::Image { loader: Loader::Grub, .. });
        let has_precaution = |poll: &Poll| poll.actions.contains(&Action::SetPrecaution);
        prop_assert!(is_grub || !polls.iter().any(has_precaution));
    }

    #[test]
    fn precaution_never_outlives_hook(story in story(any_observation())) {
        let last = story.play().pop().unwrap();
        if let [.., Action::Retire(_)] = last.actions[..] {
            let is_ours = last.seen.fallback_owner == Some(FallbackOwner::Watchdog);
            prop_assert_eq!(last.actions.contains(&Action::ClearPrecaution), is_ours);
        }
    }
}
