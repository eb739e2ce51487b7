//! Scenarios: a cluster, an operation, and its timed disturbances.

pub(crate) mod progress;

use std::fmt;
use std::str::FromStr;

use api_types::nodeop::NodeStep;
use fastrand::Rng;
use serde_json::{Value, json};
use strum::VariantArray;

use crate::disturbance::{Disturbance, Moment};
use crate::setting::{Setting, cloud_config};
use crate::state::machine::Role;
use crate::store::Kind;
use crate::time::Seconds;

/// The namespace of all operations.
pub(crate) const NAMESPACE: &str = "ops";
pub(crate) const OLD_IMAGE: &str = "example.com/kairos:v1";
pub(crate) const NEW_IMAGE: &str = "example.com/kairos:v2";
pub(crate) const NEXT_IMAGE: &str = "example.com/kairos:v3";
const LAST_IMAGE: &str = "example.com/kairos:v4";
/// Name of the operation whose steps time the disturbances.
pub(crate) const MAIN: &str = "main";
/// Timeouts are short because controllers poll while they wait, which costs real time.
pub(crate) const NODE_READY_TIMEOUT: Seconds = 240;
/// The reboot timeout of a NodeOp.
pub(crate) const REBOOT_TIMEOUT: Seconds = 200;
/// The lowest `fallbackAfterSeconds` that the CRDs accept.
pub(crate) const FALLBACK_AFTER: Seconds = 300;
/// Longer than any wait for a workload that will be back.
const WORKLOAD_TIMEOUT: Seconds = 150;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// One untainted control-plane node.
    Single,
    /// One tainted control-plane node and one worker.
    Pair,
    /// Three tainted control-plane nodes and three workers.
    Six,
    /// Two untainted control-plane nodes. The API server is down while either reboots.
    Twin,
    /// Three untainted control-plane nodes, the k3s default.
    Servers,
    /// One tainted control-plane node and three workers. The target is the first one to start.
    Four,
    /// The shape of a generated cluster.
    Generated {
        control_plane: usize,
        workers: usize,
        is_tainted: bool,
    },
}

impl Shape {
    pub(crate) fn nodes(self) -> Vec<(&'static str, Role)> {
        let (control_plane, workers) = match self {
            Self::Single => (1, 0),
            Self::Pair => (1, 1),
            Self::Six => (3, 3),
            Self::Twin => (2, 0),
            Self::Servers => (3, 0),
            Self::Four => (1, 3),
            Self::Generated {
                control_plane,
                workers,
                ..
            } => (control_plane, workers),
        };
        [
            &["cp1", "cp2", "cp3"].map(|name| (name, Role::ControlPlane))[..control_plane],
            &["w1", "w2", "w3", "w4", "w5"].map(|name| (name, Role::Worker))[..workers],
        ]
        .concat()
    }

    /// Returns `true` if the control-plane nodes are tainted.
    pub(crate) fn has_taints(self) -> bool {
        match self {
            Self::Single | Self::Twin | Self::Servers => false,
            Self::Pair | Self::Six | Self::Four => true,
            Self::Generated { is_tainted, .. } => is_tainted,
        }
    }

    /// Returns the nodes that take ordinary Pods.
    pub(crate) fn untainted(self) -> Vec<&'static str> {
        self.nodes()
            .iter()
            .filter(|(_, role)| *role == Role::Worker || !self.has_taints())
            .map(|(name, _)| *name)
            .collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, VariantArray)]
pub(crate) enum Operation {
    /// A NodeOp that passes through every step.
    Reboot,
    /// Like `Reboot`, with a preflight that skips the nodes which have the change.
    SkippingReboot,
    /// A NodeOpUpgrade that selects nodes by a label that it changes.
    Upgrade,
    /// A NodeOp that drains but does not reboot. By default, it stops at the first failure.
    Drain,
    /// Like `Drain`, after an earlier NodeOp has failed on the target and left its cordon. It
    /// continues after failures.
    Repair,
    /// A plain command.
    Command,
    /// A command with a preflight and a verification, which does not disrupt the node.
    CheckedCommand,
    /// A NodeOpUpgrade that soaks, stops at the first failure, and writes the recovery system.
    CarefulUpgrade,
    /// A NodeOpUpgrade after an earlier one has completed, which still exists.
    NextUpgrade,
    /// A NodeOpUpgrade that arms the rollback watchdog, stops at the first failure, and has
    /// `rollbackOnFailure: false`.
    WatchedUpgrade,
    /// Like `WatchedUpgrade`, with the default of `rollbackOnFailure`.
    RollbackUpgrade,
    /// Like `RollbackUpgrade`, on machines with Trusted Boot.
    TrustedUpgrade,
    /// A NodeOp with `fallbackAfterSeconds`, whose Job repeats its command even in another boot.
    Configure,
    /// A NodeConfig, whose first cloud config has the defect of the setting. The administrator
    /// corrects a bad one once it has failed.
    NodeConfig,
}

impl Operation {
    pub(crate) fn is_upgrade(self) -> bool {
        matches!(
            self,
            Self::Upgrade | Self::CarefulUpgrade | Self::NextUpgrade
        ) || self.arms_watchdog()
    }

    pub(crate) fn arms_watchdog(self) -> bool {
        matches!(
            self,
            Self::WatchedUpgrade | Self::RollbackUpgrade | Self::TrustedUpgrade
        )
    }

    /// Returns `true` if a node undoes the command's change unless a Pod confirms it.
    pub(crate) fn is_guarded(self) -> bool {
        matches!(self, Self::Configure | Self::NodeConfig)
    }

    pub(crate) fn reboots(self) -> bool {
        matches!(self, Self::Reboot | Self::SkippingReboot)
            || self.is_guarded()
            || self.is_upgrade()
    }

    pub(crate) fn kind(self) -> Kind {
        if self.is_upgrade() {
            Kind::NodeOpUpgrade
        } else if self == Self::NodeConfig {
            Kind::NodeConfig
        } else {
            Kind::NodeOp
        }
    }

    /// Returns an image with a higher version than the image of this upgrade.
    pub(crate) fn newer_image(self) -> &'static str {
        if self == Self::NextUpgrade {
            LAST_IMAGE
        } else {
            NEXT_IMAGE
        }
    }

    pub(crate) fn manifest(self, name: &str) -> Value {
        let drain = json!({"enabled": true, "timeoutSeconds": 90});
        let mut spec = match self {
            Self::Reboot => json!({
                "cordon": true, "drainOptions": drain, "rebootOnSuccess": true,
                "rebootTimeoutSeconds": 200, "maxFailures": 1, "minReadySeconds": 15,
                "preflight": {"command": ["true"]}, "verify": {"command": ["true"]},
            }),
            Self::SkippingReboot => json!({
                "drainOptions": drain, "rebootOnSuccess": true, "rebootTimeoutSeconds": 200,
                "preflight": {"command": ["has-change"]}, "verify": {"command": ["true"]},
            }),
            Self::Configure => json!({
                "drainOptions": drain, "rebootOnSuccess": true, "idempotent": true,
                "rebootTimeoutSeconds": REBOOT_TIMEOUT, "fallbackAfterSeconds": FALLBACK_AFTER,
            }),
            Self::NodeConfig => json!({
                "cloudConfig": cloud_config(Setting::Basic, 1), "drainOptions": drain,
                "fallbackAfterSeconds": FALLBACK_AFTER,
            }),
            Self::Upgrade => json!({"image": NEW_IMAGE, "maxFailures": "34%"}),
            // A machine that fails later is back before the end of this soak.
            Self::CarefulUpgrade => {
                json!({
                    "image": NEW_IMAGE, "minReadySeconds": 40, "upgradeRecovery": true,
                    "rollbackOnFailure": false,
                })
            }
            Self::NextUpgrade => json!({"image": NEXT_IMAGE, "rollbackOnFailure": false}),
            Self::WatchedUpgrade => json!({"image": NEW_IMAGE, "rollbackOnFailure": false}),
            Self::RollbackUpgrade | Self::TrustedUpgrade => {
                json!({"image": NEW_IMAGE})
            }
            // The operation waits for a deleted control-plane node as long as for a reboot.
            Self::Drain => json!({"drainOptions": drain, "rebootTimeoutSeconds": 200}),
            Self::Repair => {
                json!({"drainOptions": drain, "rebootTimeoutSeconds": 200, "stopOnFailure": false})
            }
            // Without a failure limit, workers would not wait for the control plane.
            Self::Command => json!({"stopOnFailure": true}),
            Self::CheckedCommand => json!({
                "stopOnFailure": true,
                "preflight": {"command": ["true"]}, "verify": {"command": ["true"]},
            }),
        };
        spec["nodeSelector"] = json!({"matchLabels": {"pool": "selected"}});
        spec["workloadTimeoutSeconds"] = json!(WORKLOAD_TIMEOUT);
        if self.is_upgrade() {
            spec["drainOptions"] = drain;
            // Long enough for the agent to force a reboot.
            spec["rebootTimeoutSeconds"] = json!(480);
            spec["activeDeadlineSeconds"] = json!(480);
            spec["fallbackAfterSeconds"] = json!(0);
        } else if self != Self::NodeConfig {
            spec["command"] = json!(["true"]);
            spec["backoffLimit"] = json!(u8::from(self == Self::Configure));
            spec["nodeReadyTimeoutSeconds"] = json!(NODE_READY_TIMEOUT);
        }
        if self.arms_watchdog() {
            // The lowest values that the CRD accepts.
            spec["fallbackAfterSeconds"] = json!(300);
            spec["rebootTimeoutSeconds"] = json!(900);
            spec["verifyTimeoutSeconds"] = json!(180);
        }
        if self == Self::Upgrade && name == MAIN {
            spec["nodeSelector"]["matchLabels"]["version"] = json!("v1");
        }
        json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": format!("{:?}", self.kind()),
            "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
        })
    }
}

/// A disturbance, `delay` seconds after a moment. With no delay, it falls between the status write
/// that records the moment and the controller's next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) moment: Moment,
    pub(crate) delay: Seconds,
    pub(crate) disturbance: Disturbance,
}

/// One run of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub(crate) shape: Shape,
    /// The role of the target: the node that is disturbed.
    pub(crate) role: Role,
    pub(crate) operation: Operation,
    pub(crate) setting: Setting,
    pub(crate) events: Vec<Event>,
}

impl Scenario {
    pub(crate) fn new(operation: Operation, shape: Shape, role: Role, setting: Setting) -> Self {
        Self {
            shape,
            role,
            operation,
            setting,
            events: Vec::new(),
        }
    }

    pub(crate) fn with(&self, events: &[Event]) -> Self {
        Self {
            events: events.to_vec(),
            ..self.clone()
        }
    }

    pub(crate) fn target(&self) -> &'static str {
        match (self.shape, self.role) {
            (_, Role::ControlPlane) => "cp1",
            (Shape::Six, Role::Worker) => "w2",
            (_, Role::Worker) => "w1",
        }
    }

    /// Returns the node that disturbances of "another node" hit.
    pub(crate) fn peer(&self) -> Option<&'static str> {
        match (self.shape, self.role) {
            (Shape::Single | Shape::Generated { .. }, _) => None,
            (Shape::Pair, Role::ControlPlane) => Some("w1"),
            (Shape::Pair, Role::Worker) => Some("cp1"),
            (Shape::Twin, _) => Some("cp2"),
            (Shape::Six, Role::ControlPlane) | (Shape::Servers, _) => Some("cp3"),
            (Shape::Six, Role::Worker) | (Shape::Four, _) => Some("w3"),
        }
    }

    /// Returns the nodes that the operation selects, in starting order. Each node slows the test
    /// down, so only the target and the neighbors that can reveal a bug are selected.
    pub(crate) fn selected(&self) -> &'static [&'static str] {
        match (self.shape, self.role) {
            // The upgrade of a generated cluster has no selector.
            (Shape::Generated { .. }, _) => &[],
            (Shape::Single, _) => &["cp1"],
            (Shape::Pair, Role::ControlPlane) => &["cp1", "w1"],
            (Shape::Pair, Role::Worker) => &["w1"],
            (Shape::Six, Role::ControlPlane) => &["cp1", "cp2", "w1"],
            (Shape::Twin, _) => &["cp1", "cp2"],
            (Shape::Servers, _) => &["cp1", "cp2", "cp3"],
            (Shape::Four, _) if self.operation == Operation::CarefulUpgrade => &["w1", "w2"],
            (Shape::Six, Role::Worker) | (Shape::Four, _) => &["w1", "w2", "w3"],
        }
    }

    /// Returns `true` for a generated cluster, whose workloads come from the catalog.
    pub(crate) fn is_generated(&self) -> bool {
        matches!(self.shape, Shape::Generated { .. })
    }

    /// Returns `true` if the scenario has several disturbances, as the random scenarios do.
    pub(crate) fn is_combined(&self) -> bool {
        self.events.len() > 1
    }

    /// Returns `true` if the script makes the target's command fail. That is not needed with a bad
    /// image, which fails the node by itself.
    pub(crate) fn starts_with_failure(&self) -> bool {
        !self.setting.is_bad_image()
            && !self.setting.is_bad_change()
            && !self.operation.arms_watchdog()
            && self
                .events
                .iter()
                .any(|event| event.moment == Moment::Failed)
    }

    /// Returns `true` if a node may fail without any disturbance.
    pub(crate) fn may_fail_a_node(&self) -> bool {
        let hosts = self.shape.untainted().len();
        match self.setting {
            // The drain may not evict the Pods, and their PDB never allows the loss of both.
            Setting::CrowdedEmptyDir => self.operation == Operation::Reboot && hosts > 1,
            // The critical Pod has nowhere to go, so that the PDB is never lifted.
            Setting::Storage => hosts == 1 && self.shape != Shape::Single,
            setting => setting.is_bad_image() || setting.is_bad_change(),
        }
    }

    pub(crate) fn disturbances(&self) -> impl Iterator<Item = Disturbance> {
        self.events.iter().map(|event| event.disturbance)
    }

    /// Returns `true` if a disturbance can happen in this scenario.
    pub(crate) fn admits(&self, disturbance: Disturbance) -> bool {
        use Disturbance as D;
        let is_large = |role| self.shape == Shape::Six && self.role == role;
        match disturbance {
            D::PeerNotReady | D::PeerDies => self.peer().is_some(),
            D::PeerDiesInApiOutage => is_large(Role::ControlPlane),
            // Otherwise a plain command creates its Job before it can notice a closed window.
            D::CloseWindowInRestart => matches!(
                self.operation,
                Operation::Command | Operation::CheckedCommand
            ),
            D::DatabasePrimary => is_large(Role::Worker),
            D::RaiseConcurrency | D::StopOnFailure => self.selected().len() > 1,
            D::ChangeImage
            | D::RevertImage
            | D::LowerImage
            | D::AddPullSecret
            | D::Recreate
            | D::LaterUpgrade
            | D::FallBack => self.operation.is_upgrade(),
            D::Retry | D::CrashNodeOpController | D::StopUpgradeController => {
                self.operation.kind() != Kind::NodeOp
            }
            D::EditConfig | D::BreakConfig | D::EmptyConfig | D::EditAndRevertConfig => {
                self.operation == Operation::NodeConfig
            }
            D::RemoveFinalizer | D::Revive | D::RollBackByHand | D::AdmitPods | D::BreakApps => {
                false
            }
            D::KeepImage
            | D::OffForHours
            | D::SetRollback
            | D::RestartAndRetry
            | D::RenameInClosedWindow => self.operation.arms_watchdog(),
            D::Rename => self.operation.arms_watchdog() || self.operation == Operation::Configure,
            D::RebootPeer => self.operation.arms_watchdog() && self.peer().is_some(),
            // The CRD lets a drain be enabled only if the operation disrupts without it.
            D::RejectReboot | D::DenyHostPid | D::EnableDrain | D::ShrinkWorkloads => {
                self.operation.reboots()
            }
            _ => true,
        }
    }

    /// Returns the combinations of shape, role and operation that get every disturbance.
    pub(crate) fn basic() -> Vec<Self> {
        use Operation as O;
        use Role::{ControlPlane, Worker};
        let mut scenarios = Vec::new();
        for operation in [
            O::Reboot,
            O::Upgrade,
            O::Drain,
            O::Repair,
            O::Command,
            O::CheckedCommand,
        ] {
            for (shape, role) in [
                (Shape::Single, ControlPlane),
                (Shape::Pair, ControlPlane),
                (Shape::Pair, Worker),
                (Shape::Six, ControlPlane),
                (Shape::Six, Worker),
            ] {
                scenarios.push(Self::new(operation, shape, role, Setting::Basic));
            }
        }
        scenarios
    }

    /// Returns the operations that reboot, in each setting and each small shape.
    pub(crate) fn variations() -> Vec<Self> {
        use Operation as O;
        use Role::{ControlPlane, Worker};
        let mut scenarios = vec![Self::new(
            O::NextUpgrade,
            Shape::Pair,
            Worker,
            Setting::Basic,
        )];
        for operation in [O::Reboot, O::Upgrade, O::CarefulUpgrade] {
            for &setting in Setting::VARIANTS {
                for (shape, role) in [
                    (Shape::Single, ControlPlane),
                    (Shape::Pair, ControlPlane),
                    (Shape::Twin, ControlPlane),
                    (Shape::Servers, ControlPlane),
                    (Shape::Four, Worker),
                ] {
                    scenarios.push(Self::new(operation, shape, role, setting));
                }
            }
        }
        let basic = Self::basic();
        scenarios.retain(|scenario| scenario.is_distinct() && !basic.contains(scenario));
        scenarios
    }

    /// Returns `true` if a variation can show something that the others cannot.
    fn is_distinct(&self) -> bool {
        let is_extreme = matches!(self.shape, Shape::Single | Shape::Four);
        match (self.operation, self.setting) {
            (_, Setting::Basic) => true,
            (_, setting) if setting.needs_watchdog() || setting.is_bad_change() => false,
            (operation, Setting::SlowCommand) => {
                operation == Operation::Reboot && self.shape == Shape::Pair
            }
            (Operation::Reboot, setting) if setting.is_bad_image() => false,
            (Operation::CarefulUpgrade, setting) => setting.is_bad_image() && is_extreme,
            (_, setting) if setting.is_bad_image() => {
                matches!(self.shape, Shape::Servers | Shape::Four)
            }
            (_, setting) if setting.clock_error() != 0 => self.shape == Shape::Four,
            (Operation::Reboot, _) => is_extreme,
            _ => true,
        }
    }
}

/// Returns random numbers that depend only on a name.
pub(crate) fn seeded_by(name: &str) -> Rng {
    Rng::with_seed(name.bytes().fold(0, |seed: u64, byte| {
        seed.wrapping_mul(31).wrapping_add(byte.into())
    }))
}

/// Prints the name by which `MODEL_CASE` selects a scenario.
impl fmt::Display for Scenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:?}/{:?}/{:?}",
            self.operation, self.shape, self.role
        )?;
        if self.setting != Setting::Basic {
            write!(formatter, "/{:?}", self.setting)?;
        }
        for event in &self.events {
            match event.moment {
                Moment::Step(step) => write!(formatter, "/{step:?}")?,
                Moment::Rollback(step) => write!(formatter, "/Rollback{step:?}")?,
                end => write!(formatter, "/{end:?}")?,
            }
            write!(formatter, "+{}:{:?}", event.delay, event.disturbance)?;
        }
        Ok(())
    }
}

/// Parses the name of a scenario, which need not be in the table.
impl FromStr for Scenario {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        use Shape::{Four, Pair, Servers, Single, Six, Twin};
        let (events, words): (Vec<&str>, Vec<&str>) =
            name.split('/').partition(|part| part.contains(':'));
        let word = |index: usize| words.get(index).copied();
        Ok(Self {
            operation: variant(Operation::VARIANTS, word(0).unwrap_or_default())?,
            shape: variant(
                &[Single, Pair, Six, Twin, Servers, Four],
                word(1).unwrap_or_default(),
            )?,
            role: variant(
                &[Role::ControlPlane, Role::Worker],
                word(2).unwrap_or_default(),
            )?,
            setting: variant(Setting::VARIANTS, word(3).unwrap_or("Basic"))?,
            events: events
                .into_iter()
                .map(parse_event)
                .collect::<Result<_, _>>()?,
        })
    }
}

/// Parses `MOMENT+SECONDS:DISTURBANCE`.
fn parse_event(text: &str) -> Result<Event, String> {
    let [moment, delay, disturbance] = text.split(['+', ':']).collect::<Vec<_>>()[..] else {
        return Err(format!("{text} is no event"));
    };
    let step = |name: &str| {
        let step = serde_json::from_value(json!(name)).ok();
        step.filter(|step: &NodeStep| *step != NodeStep::Unknown)
    };
    let moment = match (step(moment), moment.strip_prefix("Rollback").and_then(step)) {
        (Some(step), _) => Moment::Step(step),
        (None, Some(step)) => Moment::Rollback(step),
        (None, None) => variant(
            &[
                Moment::SecondBoot,
                Moment::Failed,
                Moment::Succeeded,
                Moment::Finished,
            ],
            moment,
        )?,
    };
    Ok(Event {
        moment,
        delay: delay.parse().map_err(|_| format!("{delay} is no number"))?,
        disturbance: variant(Disturbance::VARIANTS, disturbance)?,
    })
}

/// Returns the value that the name of a scenario shows as `name`.
fn variant<T: Copy + fmt::Debug>(values: &[T], name: &str) -> Result<T, String> {
    values
        .iter()
        .copied()
        .find(|value| format!("{value:?}") == name)
        .ok_or_else(|| format!("{name} is none of {values:?}"))
}
