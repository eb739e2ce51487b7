//! Scenarios: a cluster, an operation, and its timed disturbances.

use std::fmt;

use serde_json::{Value, json};
use strum::VariantArray;

use crate::disturbance::{Disturbance, Moment};
use crate::store::Kind;
use crate::time::Seconds;

/// The namespace of all operations.
const NAMESPACE: &str = "ops";
pub(crate) const OLD_IMAGE: &str = "example.com/kairos:v1";
pub(crate) const NEW_IMAGE: &str = "example.com/kairos:v2";
/// Name of the operation whose steps time the disturbances.
pub(crate) const MAIN: &str = "main";
/// Timeouts are short because controllers poll while they wait, which costs real time.
pub(crate) const NODE_READY_TIMEOUT: Seconds = 240;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    ControlPlane,
    Worker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Shape {
    /// One untainted control-plane node.
    Single,
    /// One tainted control-plane node and one worker.
    Pair,
    /// Three tainted control-plane nodes and three workers.
    Six,
}

impl Shape {
    pub(crate) fn nodes(self) -> &'static [(&'static str, Role)] {
        use Role::{ControlPlane, Worker};
        match self {
            Self::Single => &[("cp1", ControlPlane)],
            Self::Pair => &[("cp1", ControlPlane), ("w1", Worker)],
            Self::Six => &[
                ("cp1", ControlPlane),
                ("cp2", ControlPlane),
                ("cp3", ControlPlane),
                ("w1", Worker),
                ("w2", Worker),
                ("w3", Worker),
            ],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Operation {
    /// A NodeOp that passes through every step.
    Reboot,
    /// A NodeOpUpgrade that selects nodes by a label that it changes.
    Upgrade,
    /// A NodeOp that drains but does not reboot.
    Drain,
    /// Like `Drain`, after an earlier NodeOp has failed on the target and left its cordon.
    Repair,
    /// A plain command.
    Command,
    /// A command with a preflight and a verification, which does not disrupt the node.
    CheckedCommand,
}

impl Operation {
    pub(crate) fn kind(self) -> Kind {
        match self {
            Self::Upgrade => Kind::NodeOpUpgrade,
            _ => Kind::NodeOp,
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
            // Long enough for the agent to force a reboot.
            Self::Upgrade => json!({
                "image": NEW_IMAGE, "drainOptions": drain, "rebootTimeoutSeconds": 480,
                "fallbackAfterSeconds": 0, "maxFailures": "34%",
            }),
            // A deleted control-plane node is waited for as long as a reboot.
            Self::Drain | Self::Repair => {
                json!({"drainOptions": drain, "rebootTimeoutSeconds": 200})
            }
            // Without a failure limit, workers would not wait for the control plane.
            Self::Command => json!({"stopOnFailure": true}),
            Self::CheckedCommand => json!({
                "stopOnFailure": true,
                "preflight": {"command": ["true"]}, "verify": {"command": ["true"]},
            }),
        };
        spec["nodeSelector"] = json!({"matchLabels": {"pool": "selected"}});
        if self != Self::Upgrade {
            spec["command"] = json!(["true"]);
            spec["backoffLimit"] = json!(0);
            spec["nodeReadyTimeoutSeconds"] = json!(NODE_READY_TIMEOUT);
        } else if name == MAIN {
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
    pub(crate) events: Vec<Event>,
}

impl Scenario {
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
            (Shape::Single, _) => None,
            (Shape::Pair, Role::ControlPlane) => Some("w1"),
            (Shape::Pair, Role::Worker) => Some("cp1"),
            (Shape::Six, Role::ControlPlane) => Some("cp3"),
            (Shape::Six, Role::Worker) => Some("w3"),
        }
    }

    /// Returns the nodes that the operation selects, in starting order. Each costs time, so they
    /// are only the target and the neighbors that can show a mistake.
    pub(crate) fn selected(&self) -> &'static [&'static str] {
        match (self.shape, self.role) {
            (Shape::Single, _) => &["cp1"],
            (Shape::Pair, Role::ControlPlane) => &["cp1", "w1"],
            (Shape::Pair, Role::Worker) => &["w1"],
            (Shape::Six, Role::ControlPlane) => &["cp1", "cp2", "w1"],
            (Shape::Six, Role::Worker) => &["w1", "w2", "w3"],
        }
    }

    /// Reports whether this is a random scenario. A case of the table has at most one disturbance.
    pub(crate) fn is_random(&self) -> bool {
        self.events.len() > 1
    }

    pub(crate) fn starts_with_failure(&self) -> bool {
        (self.events.iter()).any(|event| event.moment == Moment::Failed)
    }

    pub(crate) fn disturbances(&self) -> impl Iterator<Item = Disturbance> {
        self.events.iter().map(|event| event.disturbance)
    }

    /// Reports whether a disturbance can happen in this scenario.
    pub(crate) fn admits(&self, disturbance: Disturbance) -> bool {
        use Disturbance as D;
        let reboots = matches!(self.operation, Operation::Reboot | Operation::Upgrade);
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
            D::ChangeImage | D::RevertImage | D::Retry => self.operation == Operation::Upgrade,
            // The CRD lets a drain be enabled only if the operation disrupts without it.
            D::RejectReboot | D::DenyHostPid | D::EnableDrain => reboots,
            _ => true,
        }
    }

    /// Returns every combination of shape, role and operation, without disturbances.
    pub(crate) fn undisturbed() -> Vec<Self> {
        let mut scenarios = Vec::new();
        for &operation in Operation::VARIANTS {
            for &shape in Shape::VARIANTS {
                for role in [Role::ControlPlane, Role::Worker] {
                    if shape.nodes().iter().any(|node| node.1 == role) {
                        scenarios.push(Self {
                            shape,
                            role,
                            operation,
                            events: Vec::new(),
                        });
                    }
                }
            }
        }
        scenarios
    }
}

/// Prints the name by which `MODEL_CASE` selects a scenario.
impl fmt::Display for Scenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:?}/{:?}/{:?}",
            self.operation, self.shape, self.role
        )?;
        for event in &self.events {
            match event.moment {
                Moment::Step(step) => write!(formatter, "/{step:?}")?,
                Moment::Failed => write!(formatter, "/Failed")?,
            }
            write!(formatter, "+{}:{:?}", event.delay, event.disturbance)?;
        }
        Ok(())
    }
}
