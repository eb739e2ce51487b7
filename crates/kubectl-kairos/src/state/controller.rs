//! Which controller an object depends on, and what to do if it is missing. Pure.

use api_types::nodeop::NodeStep;
use api_types::nodeopupgrade::UpgradePhase;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::state::object::{Object, ObjectKind};
use crate::state::operation::Kind;

/// How long the drain or the reboot of a node explains a controller without a ready Pod.
const MAX_RESTART: SignedDuration = SignedDuration::from_mins(10);

/// A controller that can be left out of an installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Controller {
    NodeOp,
    Upgrade,
    Artifact,
}

/// What the Deployments of a controller show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Installation {
    Ready,
    NotReady {
        namespace: String,
    },
    Missing,
    /// The Deployments cannot be listed, usually for lack of permission.
    Unknown,
}

impl Controller {
    /// Returns the controller that has yet to respond to the object, if any.
    pub(crate) fn awaited_by(object: &Object) -> Option<Self> {
        if !object.is_reconciled() {
            return Some(match object.kind() {
                ObjectKind::Operation(Kind::NodeOp) => Self::NodeOp,
                ObjectKind::Operation(Kind::Upgrade | Kind::Config) => Self::Upgrade,
                ObjectKind::Artifact => Self::Artifact,
            });
        }
        let Object::Operation(operation) = object else {
            return None;
        };
        (operation.phase() == Some(UpgradePhase::Initializing)).then_some(Self::NodeOp)
    }

    /// Returns the controllers that the object needs to advance, starting with the controller of
    /// its own kind.
    pub(crate) fn needed_by(object: &Object) -> &'static [Self] {
        match object.kind() {
            _ if object.is_finished() => &[],
            ObjectKind::Operation(Kind::NodeOp) => &[Self::NodeOp],
            ObjectKind::Operation(Kind::Upgrade | Kind::Config) => &[Self::Upgrade, Self::NodeOp],
            ObjectKind::Artifact => &[Self::Artifact],
        }
    }

    /// Returns the name of its Deployment, which is also its label `app.kubernetes.io/name`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NodeOp => "nodeop-controller",
            Self::Upgrade => "upgrade-controller",
            Self::Artifact => "artifact-controller",
        }
    }

    /// Returns its key in the values of the Helm chart.
    fn helm_key(self) -> &'static str {
        match self {
            Self::NodeOp => "nodeop",
            Self::Upgrade => "upgrade",
            Self::Artifact => "artifact",
        }
    }

    /// Returns why the controller does nothing, and the next step. `None` if it is ready.
    pub(crate) fn explain(self, installation: &Installation) -> Option<String> {
        let name = self.name();
        let install = format!("it with the Helm value {}.enabled=true.", self.helm_key());
        match installation {
            Installation::Ready => None,
            Installation::NotReady { namespace } => Some(format!(
                "the {name} has no ready Pod. Run `kubectl describe deployment {name} -n \
                 {namespace}`."
            )),
            Installation::Missing => {
                Some(format!("the {name} is not installed. Install {install}"))
            }
            Installation::Unknown => Some(format!(
                "the {name} has not responded. Check that it is running, or install {install}"
            )),
        }
    }
}

/// Returns `true` if the operation itself may have stopped a controller just now, by draining or
/// rebooting its node. The status then freezes, possibly at an earlier step of that node.
pub(crate) fn may_restart_controllers(object: &Object, now: Timestamp) -> bool {
    let Object::Operation(operation) = object else {
        return false;
    };
    let stops_pods = operation.kind != Kind::NodeOp
        || operation.spec.reboot_on_success
        || operation.spec.drain_options.enabled == Some(true);
    let status = &operation.status;
    stops_pods
        && status
            .rollback
            .iter()
            .flat_map(|rollback| rollback.nodes.values())
            .chain(status.node_statuses.values())
            .filter(|node| node.step.is_some_and(NodeStep::has_slot))
            .filter_map(|node| node.since.as_ref())
            .any(|since| now.duration_since(since.0) < MAX_RESTART)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{artifact, at, node, operation};

    #[test]
    fn only_recent_disruption_explains_stopped_controller() {
        for (kind, step, second, expected) in [
            (Kind::Upgrade, "Rebooting", 120, true),
            (Kind::Upgrade, "Draining", 120, true),
            (Kind::Upgrade, "Rebooting", 660, false),
            (Kind::Upgrade, "Preflight", 120, false),
            (Kind::NodeOp, "Running", 120, false),
        ] {
            let mut operation = operation("Running", &[("a".to_owned(), node(step, ""))]);
            operation.kind = kind;
            let object = Object::Operation(Box::new(operation));
            let found = may_restart_controllers(&object, at(second));
            assert_eq!(found, expected, "{step} {second}");
        }
    }

    #[test]
    fn awaited_controller_follows_phase() {
        let mut upgrade = operation("Running", &[]);
        upgrade.kind = Kind::Upgrade;
        for (phase, expected) in [
            (None, Some(Controller::Upgrade)),
            (Some(UpgradePhase::Initializing), Some(Controller::NodeOp)),
            (Some(UpgradePhase::Pending), None),
        ] {
            upgrade.status.phase = phase;
            let object = Object::Operation(Box::new(upgrade.clone()));
            assert_eq!(Controller::awaited_by(&object), expected);
        }
        let build = Object::Artifact(Box::new(artifact(&json!({}))));
        assert_eq!(Controller::awaited_by(&build), Some(Controller::Artifact));
    }

    #[test]
    fn helm_keys_exist_in_chart() {
        let values = include_str!("../../../../charts/kairos-operator/values.yaml");
        let values: Value = serde_saphyr::from_str(values).unwrap();
        for controller in [
            Controller::NodeOp,
            Controller::Upgrade,
            Controller::Artifact,
        ] {
            assert_eq!(values[controller.helm_key()]["enabled"], true);
        }
    }
}
