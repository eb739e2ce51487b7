//! The annotation `pending-verification`, which tells a node's rollback watchdog not to keep its
//! new image yet.
//!
//! A Ready kubelet proves little. If no Pod starts on the only node of a cluster, the operator is
//! gone too, and cannot even report the failure. So the operator announces the verification before
//! it writes the image, and the watchdog on the node boots the previous image unless the
//! announcement is withdrawn in time. The watchdog only looks at whether the annotation exists. Its
//! value is for this controller, which has to know when to remove it.
//!
//! For example, with the default timeouts, an image on which no Pod starts goes like this:
//!
//! ```text
//! 02:00  the claim of worker-1 sets the annotation
//! 02:05  the node is Ready with the new image, and the watchdog starts to count
//! 02:20  the verification times out; the annotation gets a `fallback` with the time 02:35
//! 02:35  the watchdog reboots the node into its previous image
//! 02:37  the sweep sees the new boot, and replaces the annotation with `next-boot`
//! ```
//!
//! An annotation without a [`Fallback`] belongs to a claim, and ends with it at the latest. One
//! with a `Fallback` outlives its claim, its NodeOp and its upgrade, so that neither a retry nor a
//! deletion makes a node keep an image that nothing has verified. It ends when a verification
//! passes, when the image is cancelled or replaced, or when [`review`] says so.
//!
//! What must stay true: the watchdog reboots without a drain. So the annotation has to go whenever
//! a node that runs the image is given Pods that could run elsewhere. It stays if the node is
//! uncordoned only because its Pods have no other node, or has yet to boot the image.

use api_types::NodeExt as _;
use api_types::agent::{UpgradeOptions, WatchdogBlocker, code_of, watchdog_seconds};
use api_types::detection::current_boot_state;
use api_types::names::{ANNOTATION_CORDONED_BY, ANNOTATION_PENDING_VERIFICATION};
use api_types::nodeop::{ExpectedWatchdog, FallbackPhase, NodeFallback, NodeOp};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::state::observed::annotation;
use crate::state::system::versions_hash;

/// How much earlier than announced a node may be back from its fallback. The watchdog starts to
/// count when it sees the node Ready, which the controller learns a little later.
const MAX_EARLY: SignedDuration = SignedDuration::from_mins(2);
/// Time in which a node is back from its fallback.
const MAX_LATE: SignedDuration = SignedDuration::from_mins(10);

/// The value of the annotation, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingVerification {
    /// The NodeOp that has set the annotation, as `namespace/name@uid`.
    pub operation: String,
    /// A hash of the versions that the kubelet has reported with the previous image.
    #[serde(default)]
    pub previous: String,
    /// Set once the node has failed, or its operation is being deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback: Option<Fallback>,
}

/// The fallback that a failed node is waiting for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fallback {
    /// The image that was not verified.
    pub image: String,
    /// Seconds for which the watchdog waits, once the node is Ready with that image.
    pub seconds: i32,
    /// `true` if the node may have no watchdog, because the report of its Job is lost. Such a
    /// fallback is cancelled once it is overdue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_assumed: bool,
    /// The last boot that the Node has reported.
    #[serde(rename = "bootID")]
    pub boot_id: String,
    /// A hash of the versions that the kubelet reports with that image. `None` until the node is
    /// known to have booted it.
    pub versions: Option<String>,
    /// When the watchdog is expected to act. `None` if the node has not come up in a new boot, in
    /// which case `boot_id` is the boot before the upgrade.
    pub time: Option<Time>,
    /// `true` if the node had the cordon of an administrator when it failed. Unlike an operation's
    /// cordon, that leaves no trace when it is removed.
    pub has_foreign_cordon: bool,
}

impl Fallback {
    /// Returns the fallback in the node's current boot, in which the watchdog has been counting
    /// since `ready_since`.
    pub(crate) fn in_current_boot(self, node: &Node, ready_since: Option<Timestamp>) -> Self {
        let wait = SignedDuration::from_secs(self.seconds.into());
        Self {
            boot_id: node.boot_id().unwrap_or_default().to_owned(),
            time: ready_since.and_then(|since| since.checked_add(wait).ok().map(Time)),
            ..self
        }
    }

    fn awaits_boot(&self, node: &Node) -> bool {
        self.time.is_none() && node.is_ready() && node.boot_id() == Some(&self.boot_id)
    }

    /// Returns what the status of the node says about this fallback.
    pub(crate) fn to_status(&self) -> NodeFallback {
        NodeFallback {
            phase: FallbackPhase::expected(self.is_assumed),
            time: self.time.clone(),
        }
    }
}

impl PendingVerification {
    /// Returns the annotation for a node that still runs what will be its previous image.
    pub(crate) fn new(operation: String, node: &Node) -> Self {
        Self {
            operation,
            previous: versions_hash(node),
            fallback: None,
        }
    }

    /// Reads the annotation. The watchdog obeys any value, so one that cannot be parsed counts as
    /// a fallback at an unknown time. It lasts until the annotation is replaced or removed.
    pub(crate) fn from_node(node: &Node) -> Option<Self> {
        let value = annotation(node, ANNOTATION_PENDING_VERIFICATION)?;
        Some(serde_json::from_str(value).unwrap_or_else(|_| Self {
            fallback: Some(Fallback {
                is_assumed: true,
                boot_id: node.boot_id().unwrap_or_default().to_owned(),
                ..Fallback::default()
            }),
            ..Self::default()
        }))
    }

    /// Returns the value of the annotation.
    pub(crate) fn to_annotation(&self) -> String {
        // Serializing plain values cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Returns the fallback of a node that has failed, until it is known to be over.
pub(crate) fn fallback(node: &Node) -> Option<Fallback> {
    PendingVerification::from_node(node)?.fallback
}

/// Returns the time at which the watchdog is going to end the node's current boot.
pub(crate) fn fallback_time(node: &Node) -> Option<Timestamp> {
    let fallback = fallback(node).filter(|fallback| node.boot_id() == Some(&fallback.boot_id))?;
    Some(fallback.time?.0)
}

/// Returns the watchdog of a node whose command has succeeded with this report. A missing report is
/// no proof that the node has none: the operator would then tell it to keep an image that fails.
pub(crate) fn expected_watchdog(
    node_op: &NodeOp,
    report: Option<&str>,
) -> Option<ExpectedWatchdog> {
    if let Some(seconds) = report.and_then(watchdog_seconds) {
        return Some(ExpectedWatchdog {
            seconds,
            assumed: false,
        });
    }
    if report.and_then(code_of::<WatchdogBlocker>).is_some() || !node_op.purpose().boots_new_image()
    {
        return None;
    }
    let verify_timeout = node_op.spec.verify.as_ref()?.active_deadline_seconds;
    let seconds = UpgradeOptions::from_command(&node_op.spec.command)?
        .watchdog_seconds(verify_timeout.try_into().ok()?)?;
    Some(ExpectedWatchdog {
        seconds: seconds.try_into().ok()?,
        assumed: true,
    })
}

/// Returns `true` if the node has yet to boot the image from which it would fall back.
pub(crate) fn awaits_boot(node: &Node) -> bool {
    fallback(node).is_some_and(|fallback| fallback.awaits_boot(node))
}

/// What has become of the fallback of a node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Review {
    /// The fallback is still expected.
    Unchanged,
    /// The node has booted the new image again, so the watchdog counts from the start.
    Restarted(Fallback),
    /// The node has booted its previous image.
    FellBack,
    /// The node must not fall back, or will not.
    Cancelled,
}

/// Reviews the fallback of a node. `previous` is [`PendingVerification::previous`]. Pure.
///
/// No Pod of the operation reports what the node has booted. Removing the annotation from a node
/// that runs the failed image makes that image permanent, whereas no watchdog runs on the previous
/// image. So a new boot counts as the fallback only with evidence. A node that is switched off for
/// a night, for example, starts the failed image again, long after its fallback was due.
pub(crate) fn review(node: &Node, fallback: &Fallback, previous: &str, now: Timestamp) -> Review {
    let late_by = fallback
        .time
        .as_ref()
        .map(|time| now.duration_since(time.0));
    let is_new_boot = node.boot_id().is_some_and(|boot| boot != fallback.boot_id);
    let has_rebooted_since_upgrade = is_new_boot || fallback.time.is_some();
    if has_rebooted_since_upgrade && current_boot_state(node) == Some("passive") {
        return Review::FellBack;
    }
    if is_new_boot {
        let versions = versions_hash(node);
        let restarted = |versions| {
            let fallback = Fallback {
                versions,
                // An uncordon before the boot has said nothing about the image.
                has_foreign_cordon: fallback.has_foreign_cordon
                    && (fallback.time.is_some() || node.is_cordoned()),
                ..fallback.clone()
            };
            Review::Restarted(fallback.in_current_boot(node, Some(now)))
        };
        return match &fallback.versions {
            Some(failed) if *failed != versions => Review::FellBack,
            _ if versions != previous => restarted(Some(versions)),
            // Both images may have these versions, so only the time of the reboot is left.
            _ if late_by.is_some_and(|late| (-MAX_EARLY..=MAX_LATE).contains(&late)) => {
                Review::FellBack
            }
            failed => restarted(failed.clone()),
        };
    }
    if fallback.awaits_boot(node) {
        return Review::Unchanged;
    }
    let had_cordon =
        fallback.has_foreign_cordon || annotation(node, ANNOTATION_CORDONED_BY).is_some();
    // The watchdog waits up to twice as long if it loses the API server in between.
    let max_delay = SignedDuration::from_secs(fallback.seconds.into()) + MAX_LATE;
    let is_overdue = node.is_ready() && late_by.is_some_and(|late| late > max_delay);
    if (had_cordon && !node.is_cordoned()) || is_overdue {
        Review::Cancelled
    } else {
        Review::Unchanged
    }
}

#[cfg(test)]
mod tests {
    use api_types::detection::ANNOTATION_DETECTED;
    use api_types::names::LABEL_BOOT_STATE;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{at, parse};

    fn node(boot: &str, kernel: &str, rest: &Value) -> Node {
        let mut node = json!({"metadata": {}, "status": {
            "conditions": [{"type": "Ready", "status": "True"}],
            "nodeInfo": {"bootID": boot, "kernelVersion": kernel},
        }});
        for (key, value) in rest.as_object().unwrap() {
            node[key] = value.clone();
        }
        parse(&node)
    }

    fn versions(kernel: &str) -> String {
        versions_hash(&node("", kernel, &json!({})))
    }

    /// A node that has been Ready with the new image since second 0, and falls back at 1800.
    fn pending() -> Fallback {
        let fallback = Fallback {
            image: "os:v2".to_owned(),
            seconds: 1800,
            is_assumed: false,
            boot_id: String::new(),
            versions: Some(versions("new")),
            time: None,
            has_foreign_cordon: false,
        };
        fallback.in_current_boot(&node("boot-2", "new", &json!({})), Some(at(0)))
    }

    /// Reviews a node whose previous image has the same versions as the failed one.
    fn review(node: &Node, fallback: &Fallback, now: Timestamp) -> Review {
        super::review(node, fallback, &versions("new"), now)
    }

    #[test]
    fn reboot_is_fallback_by_time_or_versions() {
        let review = |kernel, now| review(&node("boot-3", kernel, &json!({})), &pending(), at(now));
        for now in [1680, 1850, 2400] {
            assert_eq!(review("new", now), Review::FellBack);
        }
        assert_eq!(review("old", 600), Review::FellBack);
        assert_eq!(review("old", 9000), Review::FellBack);
        for now in [600, 1679, 2401, 9000] {
            let Review::Restarted(restarted) = review("new", now) else {
                panic!("a power cycle at {now} is no fallback");
            };
            assert_eq!(restarted.time, Some(Time(at(now + 1800))));
            assert_eq!(restarted.boot_id, "boot-3");
        }
    }

    #[test]
    fn versions_of_failed_image_are_no_fallback_at_any_time() {
        let node = node("boot-3", "new", &json!({}));
        let found = super::review(&node, &pending(), &versions("old"), at(1850));
        assert!(matches!(found, Review::Restarted(_)), "{found:?}");
    }

    #[test]
    fn only_label_of_this_boot_shows_fallback() {
        for (boot, result, expected) in [
            ("boot-2", "Kairos", Review::FellBack),
            ("boot-1", "Kairos", Review::Unchanged),
            ("boot-2", "Failed", Review::Unchanged),
        ] {
            let detected = json!({"boot": boot, "result": result}).to_string();
            let metadata = json!({"labels": {LABEL_BOOT_STATE: "passive"},
                "annotations": {ANNOTATION_DETECTED: detected}});
            let node = node("boot-2", "new", &json!({"metadata": metadata}));
            assert_eq!(review(&node, &pending(), at(60)), expected);
            // This node ran its passive image before the upgrade, and has not come back.
            assert_eq!(review(&node, &down(), at(60)), Review::Unchanged);
        }
    }

    fn down() -> Fallback {
        Fallback {
            time: None,
            versions: None,
            ..pending()
        }
    }

    /// The boot loader starts the previous image once, and then tries the new one again.
    #[test]
    fn first_boot_of_new_image_is_no_fallback() {
        let mut fallback = down();
        for (boot, kernel) in [("boot-3", "old"), ("boot-4", "new")] {
            let node = node(boot, kernel, &json!({}));
            match super::review(&node, &fallback, &versions("old"), at(9000)) {
                Review::Restarted(restarted) => fallback = restarted,
                other => panic!("{boot}: {other:?}"),
            }
        }
        assert_eq!(fallback.versions, Some(versions("new")));
    }

    #[test]
    fn node_that_comes_back_late_starts_counting() {
        let review = review(&node("boot-3", "other", &json!({})), &down(), at(9000));
        assert!(
            matches!(&review, Review::Restarted(late) if late.time == Some(Time(at(10_800)))),
            "{review:?}"
        );
    }

    #[test]
    fn only_manual_uncordon_cancels() {
        let trace = json!({"annotations": {ANNOTATION_CORDONED_BY: "shop/op@1"}});
        let cordon = json!({"unschedulable": true});
        for (rest, has_foreign_cordon, expected) in [
            (
                json!({"metadata": trace, "spec": cordon}),
                false,
                Review::Unchanged,
            ),
            (json!({"metadata": trace}), false, Review::Cancelled),
            (json!({"spec": cordon}), true, Review::Unchanged),
            (json!({}), true, Review::Cancelled),
            // The operator has uncordoned the only node.
            (json!({}), false, Review::Unchanged),
        ] {
            let fallback = Fallback {
                has_foreign_cordon,
                ..pending()
            };
            let found = review(&node("boot-2", "new", &rest), &fallback, at(60));
            assert_eq!(found, expected, "{rest}");
        }
    }

    // An administrator has stopped the watchdog at the console. Other operations must not wait for
    // this node forever.
    #[test]
    fn overdue_fallback_is_given_up() {
        let review = |now| review(&node("boot-2", "new", &json!({})), &pending(), at(now));
        assert_eq!(review(4200), Review::Unchanged);
        assert_eq!(review(4201), Review::Cancelled);
    }
}
