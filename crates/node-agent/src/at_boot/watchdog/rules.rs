//! Decides when the watchdog undoes a change, and when it ends. Pure.
//!
//! The node and the cluster model both call [`Watchdog::step`] every [`POLL_SECONDS`]. Two timeouts
//! apply: the node has to *join* its cluster, and the operator then has to *verify* it. In
//! addition, a state has to last for a while before it counts, which is the *grace period*. With
//! the defaults, these are 30, 30 and 5 minutes:
//!
//! | the node | the watchdog |
//! | --- | --- |
//! | is not Ready in this boot | undoes the change 30 minutes after the boot |
//! | gets no response, or lacks its gateway | waits twice as long, because this may be an outage |
//! | is Ready, and waits for its verification | undoes the change 30 minutes after it has joined |
//! | is Ready and verified | ends once the node has been Ready for 5 minutes |
//!
//! A NodeOp's change is verified by a Pod that confirms it. If it is cancelled instead, or the node
//! loses the NodeOp's claim, a node that has joined restores its files at once, without a reboot.
//!
//! A changed cloud config gets a *trial* of two boots, each with both timeouts. Kairos runs the
//! *late stages* `boot` and `network` beside the kubelet, so the first boot only writes their files,
//! and the second one uses them. In each, the watchdog waits until the node has joined with the
//! claim and those stages have ended, and then judges the cloud config. Only the second verdict
//! lets a Pod confirm the change.
//!
//! Suppose that the API server is down from minute 20 to minute 40, and that the node is Ready at
//! minute 41. At minute 40 it is overdue, but the API server has only just begun to say so. Without
//! the grace period, a good image would fall back.
//!
//! The rules never learn whether an action has succeeded. They ask for it again in each step, until
//! an action ends the process. `docs/decisions/watchdog.md` names the failure that each prevents.

use std::mem;

pub use kairos_host::boot_loader::grub::FallbackOwner;
use strum::Display;

pub use crate::host::watchdog::notes::{Gateway, Verification};
pub use crate::host::watchdog::plan::{Loader, Timeouts};

/// Seconds since the boot. The wall clock may jump, so the watchdog never reads it.
pub type Uptime = u64;

/// The time between two steps.
pub const POLL_SECONDS: u64 = 10;
/// The number of boots with a change after which the node gives it up, however short they were.
pub const MAX_BOOTS: usize = 2;
const MAX_GRACE_SECONDS: u64 = 300;
/// The time between two steps if the API server and the gateway do not respond.
const SLOW_POLL_SECONDS: u64 = 30;
/// Minimum time between two announcements on the console.
const ANNOUNCEMENT_SECONDS: u64 = 60;

/// What the watchdog guards in this boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The image of an upgrade.
    Image {
        /// The boot loader of the node.
        loader: Loader,
        /// The boots that count against the image, including this one.
        boots: usize,
        /// What an earlier boot has recorded.
        verification: Option<Verification>,
    },
    /// A NodeOp's change, in the boot in which its command runs.
    ConfigurationBeforeReboot,
    /// A NodeOp's change, in a later boot.
    Configuration,
    /// Like [`Self::Configuration`], for a changed cloud config that has not passed both boots.
    CloudConfig {
        /// `true` in every boot after [`Action::BootAgain`].
        is_second_boot: bool,
    },
}

/// How far a changed cloud config has got in this boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    /// A late stage is queued or running.
    Running,
    /// Only another file's step keeps a stage running, and that stage hung before the change too.
    RunningAsBefore,
    /// The late stages have ended.
    Ended,
    /// [`Action::Judge`] has found nothing.
    Passed,
    /// [`Action::Judge`] has found a mistake in the file, or a step that has failed.
    Failed,
}

/// What the API server says about the Node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It has not returned the Node, for whatever reason.
    NoResponse,
    /// The Node is not Ready with the ID of this boot.
    NotJoined,
    /// The Node has joined, and has the annotation that says that the operation is not done with
    /// it: `pending-verification` for an image, and the NodeOp's claim for a configuration.
    Pending,
    /// The Node has joined, and lacks that annotation.
    Released,
}

/// What the watchdog finds in one poll.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The state of the Node.
    pub node: NodeState,
    /// `None` if the node needs no gateway.
    pub gateway: Option<Gateway>,
    /// Why nothing is left to guard, if that is so.
    pub obsolete: Option<Reason>,
    /// Who has set the boot variables that select the previous image, in this boot. `None` also if
    /// a later upgrade has taken them over.
    pub fallback_owner: Option<FallbackOwner>,
    /// Counts only for [`Subject::CloudConfig`].
    pub trial: Trial,
    /// `true` if a Pod has cancelled a NodeOp's change.
    pub is_cancelled: bool,
    /// `true` while an administrator upgrades the node by hand.
    pub is_upgrading: bool,
    /// `true` once systemd has asked the watchdog to stop, as it does at a shutdown.
    pub is_stopping: bool,
}

/// Why a change is undone. It is displayed as a clause about the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
pub enum Problem {
    /// The timeout to join has expired.
    #[strum(to_string = "has not joined its cluster")]
    NotJoined,
    /// The timeout of the verification has expired.
    #[strum(to_string = "has not been verified")]
    NotVerified,
    /// The node has used up [`MAX_BOOTS`].
    #[strum(to_string = "has restarted twice")]
    Restarted,
    /// Like [`Self::Restarted`], and the timer has caused a restart.
    #[strum(to_string = "has hung early in its boot")]
    Hung,
    /// Earlier boots have not got as far as the watchdog, without a hang.
    #[strum(to_string = "has failed to mount a partition or a persistent path")]
    Unmounted,
    /// The note with the boots of a configuration cannot be read.
    #[strum(to_string = "has lost the count of its boots")]
    Uncounted,
    /// The timeout of the verification has expired while a late stage was running.
    #[strum(to_string = "has not finished the stages of its boot")]
    Unfinished,
    /// The trial of a cloud config has failed.
    #[strum(to_string = "has found an error")]
    Rejected,
}

/// Why the watchdog removes itself. It is displayed as a clause for the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
pub enum Reason {
    /// The node works with its new image.
    #[strum(to_string = "the node has joined its cluster, and is verified")]
    Verified,
    /// The node has not booted the image of the upgrade.
    #[strum(to_string = "the node does not run the system of the upgrade")]
    OtherSystem,
    /// The hook is gone.
    #[strum(to_string = "/oem/95_rollback_watchdog.yaml was removed")]
    Withdrawn,
    /// The hook or the marker is that of a later operation.
    #[strum(to_string = "another operation has armed its own watchdog")]
    Replaced,
    /// The slots hold other images than the plan names.
    #[strum(to_string = "another upgrade has written an image")]
    OtherImages,
    /// A Pod has confirmed the NodeOp's change.
    #[strum(to_string = "the change is confirmed")]
    Confirmed,
    /// The NodeOp's change is undone.
    #[strum(to_string = "the previous configuration is restored")]
    Restored,
}

/// Something to do on the node. The caller performs the actions of a step in order, and drops the
/// rest if one fails. Writing a note or a message never counts as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Notes how far the node has got with its image.
    Record(Verification),
    /// Says on the console that the change is going to be undone.
    Announce {
        /// Why.
        problem: Problem,
        /// The time that is left, rounded up.
        minutes: u64,
    },
    /// Selects the previous image for the next boot, in case this one ends in a crash too.
    SetPrecaution,
    /// Selects the new image again.
    ClearPrecaution,
    /// Removes this boot from those that count against the image.
    ForgetBoot,
    /// Decides between [`Trial::Passed`] and [`Trial::Failed`]. Once the second boot has passed, a
    /// Pod may confirm the change.
    Judge,
    /// Starts the second boot, and ends the process. This boot no longer counts against the change.
    BootAgain,
    /// Undoes the change, reboots, and ends the process.
    FallBack(Problem),
    /// Undoes a NodeOp's change without a reboot, removes the hooks, and ends the process.
    Restore,
    /// Removes the hooks, and ends the process.
    Retire(Reason),
    /// Ends the process. The hook starts it again in the next boot.
    Exit,
}

/// What becomes of the change at an uptime, unless the node's state changes first.
#[derive(Clone, Copy, Debug)]
enum Deadline {
    Keep(Uptime),
    Undo(Uptime, Problem),
}

/// Returns `true` if a node restores its configuration before systemd starts. `boots` includes the
/// boot of the command and this one, but not one that [`Action::BootAgain`] has ended.
pub fn restores_at_boot(boots: usize) -> bool {
    boots > 1 + MAX_BOOTS
}

/// What the watchdog remembers during one boot.
#[derive(Clone, Debug)]
pub struct Watchdog {
    subject: Subject,
    timeouts: Timeouts,
    /// Whether the node has been [`NodeState::Released`] in this boot.
    is_verified: bool,
    last_poll: Uptime,
    /// The uptimes of the first or the last poll that has found each of these states.
    first_pending: Option<Uptime>,
    last_joined: Uptime,
    last_away: Uptime,
    /// The API server has not said that the node is missing: it has joined, or got no response.
    last_not_missing: Uptime,
    last_without_gateway: Uptime,
    /// When a rollback has first delayed the fallback.
    first_delay: Option<Uptime>,
    last_announcement: Uptime,
}

impl Watchdog {
    /// Starts to watch. Nothing is known about the time before `now`, so every grace period starts.
    pub fn new(subject: Subject, timeouts: Timeouts, now: Uptime) -> Self {
        Self {
            subject,
            timeouts,
            is_verified: false,
            last_poll: now,
            first_pending: None,
            last_joined: now,
            last_away: now,
            last_not_missing: now,
            last_without_gateway: 0,
            first_delay: None,
            last_announcement: 0,
        }
    }

    /// Takes one observation, and returns what to do. `now` must not decrease.
    pub fn step(&mut self, seen: Observation, now: Uptime) -> Vec<Action> {
        if let Some(reason) = seen.obsolete {
            return end(seen, Action::Retire(reason)).collect();
        }
        if self.restores_without_reboot(seen) {
            return vec![Action::Restore];
        }
        let node = self.interpret(seen);
        self.skip_pause(now);
        self.remember(node, seen.gateway, now);

        let mut actions = Vec::from_iter(self.record(node));
        match self.deadline(node, seen.trial) {
            Some(Deadline::Keep(due)) if now >= due => {
                actions.extend(end(seen, Action::Retire(Reason::Verified)));
                return actions;
            }
            Some(Deadline::Undo(due, problem)) if now < due => {
                actions.extend(self.announce(problem, due - now, now));
            }
            Some(Deadline::Undo(_, problem)) if !self.must_wait(seen, now) => {
                actions.push(Action::FallBack(problem));
                return actions;
            }
            Some(Deadline::Keep(..) | Deadline::Undo(..)) | None => {}
        }
        // Only the claim allows a reboot, and a shutdown ends the stages early.
        if node == NodeState::Pending && !seen.is_stopping {
            actions.extend(self.continue_trial(seen.trial, now));
        }
        // An orderly reboot of a verified node is no crash.
        if seen.is_stopping && self.is_verified {
            actions.push(Action::ForgetBoot);
            actions.extend(end(seen, Action::Exit));
            return actions;
        }
        // Kairos clears the variables once it has booted, so each step sets them.
        if self.boots_with(Loader::Grub) >= MAX_BOOTS && !seen.is_upgrading {
            actions.push(Action::SetPrecaution);
        }
        if seen.is_stopping {
            actions.push(Action::Exit);
        }
        actions
    }

    /// Returns how long a state has to last before the watchdog acts on it.
    fn grace(&self) -> u64 {
        (u64::from(self.timeouts.join) / 6).min(MAX_GRACE_SECONDS)
    }

    /// Keeps a pause of the machine from using up a grace period, which the node needs afterwards
    /// to find its cluster again. Such a gap counts like the time between two ordinary polls.
    fn skip_pause(&mut self, now: Uptime) {
        let gap = now - mem::replace(&mut self.last_poll, now);
        if gap > SLOW_POLL_SECONDS.max(self.grace() / 2) {
            for start in [
                &mut self.last_joined,
                &mut self.last_away,
                &mut self.last_not_missing,
            ] {
                *start += gap - POLL_SECONDS;
            }
        }
    }

    fn guards_image(&self) -> bool {
        matches!(self.subject, Subject::Image { .. })
    }

    /// Returns the boots that count against an image, or 0 unless the node has this boot loader.
    fn boots_with(&self, wanted: Loader) -> usize {
        match self.subject {
            Subject::Image { loader, boots, .. } if loader == wanted => boots,
            _ => 0,
        }
    }

    /// Only the claim keeps another control-plane node from rebooting at the same time. So a node
    /// without it does not reboot, even if that is what would bring its gateway back.
    fn restores_without_reboot(&self, seen: Observation) -> bool {
        !self.guards_image()
            && match seen.node {
                NodeState::Released => true,
                NodeState::Pending => seen.is_cancelled && seen.gateway != Some(Gateway::Lost),
                NodeState::NoResponse | NodeState::NotJoined => false,
            }
    }

    /// Returns the state that an observation counts as.
    fn interpret(&self, seen: Observation) -> NodeState {
        let was_verified = matches!(
            self.subject,
            Subject::Image {
                verification: Some(Verification::Done),
                ..
            }
        );
        let node = match seen.node {
            // A later annotation belongs to the next upgrade.
            NodeState::Pending if self.is_verified || was_verified => NodeState::Released,
            node => node,
        };
        match (node, seen.gateway) {
            // The verification fails, and the status announces the time for a node that has joined.
            (NodeState::Pending, _) if self.guards_image() => node,
            (NodeState::Pending | NodeState::Released, Some(Gateway::Lost)) => {
                NodeState::NoResponse
            }
            _ => node,
        }
    }

    fn remember(&mut self, node: NodeState, gateway: Option<Gateway>, now: Uptime) {
        match node {
            NodeState::Pending | NodeState::Released => self.last_joined = now,
            NodeState::NoResponse | NodeState::NotJoined => self.last_away = now,
        }
        if node != NodeState::NotJoined {
            self.last_not_missing = now;
        }
        if node == NodeState::Pending {
            self.first_pending.get_or_insert(now);
        }
        if gateway == Some(Gateway::Lost) {
            self.last_without_gateway = now;
        }
        self.is_verified |= node == NodeState::Released;
    }

    fn record(&self, node: NodeState) -> Option<Action> {
        match node {
            _ if !self.guards_image() => None,
            NodeState::Pending => Some(Action::Record(Verification::Pending)),
            NodeState::Released => Some(Action::Record(Verification::Done)),
            NodeState::NoResponse | NodeState::NotJoined => None,
        }
    }

    /// Returns what is due for a changed cloud config on a node that has joined with the claim.
    fn continue_trial(&self, trial: Trial, now: Uptime) -> Option<Action> {
        let Subject::CloudConfig { is_second_boot } = self.subject else {
            return None;
        };
        // The other half is left for the confirmation.
        let has_waited = now >= self.first_pending? + u64::from(self.timeouts.verify) / 2;
        match trial {
            Trial::Running => None,
            Trial::RunningAsBefore => has_waited.then_some(Action::Judge),
            Trial::Ended => Some(Action::Judge),
            Trial::Passed => (!is_second_boot).then_some(Action::BootAgain),
            Trial::Failed => Some(Action::FallBack(Problem::Rejected)),
        }
    }

    /// Returns `None` if the node may stay in this state for as long as it likes.
    fn deadline(&self, node: NodeState, trial: Trial) -> Option<Deadline> {
        // systemd-boot has no variable for a precaution, and stops counting once systemd has
        // started. So the boot that GRUB would give to the previous image ends at once.
        if self.boots_with(Loader::SystemdBoot) > MAX_BOOTS {
            return Some(Deadline::Undo(0, Problem::Restarted));
        }
        let join = u64::from(self.timeouts.join);
        let verify = u64::from(self.timeouts.verify);
        let grace = self.grace();
        // A slow command or a blocked drain may delay the reboot for hours.
        let is_before_reboot = self.subject == Subject::ConfigurationBeforeReboot;
        let start = if is_before_reboot {
            self.last_joined
        } else {
            0
        };
        Some(match node {
            NodeState::NotJoined => {
                let due = (start + join).max(self.last_not_missing + grace);
                Deadline::Undo(due, Problem::NotJoined)
            }
            NodeState::NoResponse => {
                let due = (start + 2 * join).max(self.last_joined + grace);
                Deadline::Undo(due, Problem::NotJoined)
            }
            NodeState::Pending if is_before_reboot => return None,
            NodeState::Pending => {
                // After an outage, the operator gets a grace period. The wait at most doubles,
                // because a control plane may restart in a loop.
                let timeout = self.first_pending? + verify;
                let due = (self.last_away + grace).clamp(timeout, timeout + verify);
                let problem = match (self.subject, trial) {
                    (Subject::CloudConfig { .. }, Trial::Running) => Problem::Unfinished,
                    _ => Problem::NotVerified,
                };
                Deadline::Undo(due, problem)
            }
            NodeState::Released => {
                Deadline::Keep(self.last_away.max(self.last_without_gateway) + grace)
            }
        })
    }

    fn announce(&mut self, problem: Problem, seconds_left: u64, now: Uptime) -> Option<Action> {
        if seconds_left > 2 * self.grace() || now < self.last_announcement + ANNOUNCEMENT_SECONDS {
            return None;
        }
        self.last_announcement = now;
        let minutes = seconds_left.div_ceil(60);
        Some(Action::Announce { problem, minutes })
    }

    /// Returns `true` if a fallback that is due has to wait for another writer of the boot
    /// variables. A rollback reboots the node itself, after its drain. If it has not done so after
    /// a grace period, the watchdog takes over.
    fn must_wait(&mut self, seen: Observation, now: Uptime) -> bool {
        if !self.guards_image() {
            return false;
        }
        seen.is_upgrading
            || seen.fallback_owner == Some(FallbackOwner::Rollback)
                && now < *self.first_delay.get_or_insert(now) + self.grace()
    }
}

/// Returns the actions that end the process without a fallback. The precaution goes first, because
/// nothing would clear it later, and the node would boot its previous image.
fn end(seen: Observation, last: Action) -> impl Iterator<Item = Action> {
    (seen.fallback_owner == Some(FallbackOwner::Watchdog))
        .then_some(Action::ClearPrecaution)
        .into_iter()
        .chain([last])
}

#[cfg(test)]
mod tests;
