//! The questions that all programs ask about a Pod. Pure.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodCondition};
use kube::Resource;

/// Questions about a Pod.
pub trait PodExt: Resource {
    /// Returns the phase, such as `Running`.
    fn phase(&self) -> Option<&str>;

    /// Returns the condition of this type.
    fn condition(&self, type_: &str) -> Option<&PodCondition>;

    /// Returns the node to which the Pod is bound.
    fn node_name(&self) -> Option<&str>;

    /// Returns `spec.restartPolicy`.
    fn restart_policy(&self) -> Option<&str>;

    /// Returns the statuses of the init containers, which include native sidecars.
    fn init_statuses(&self) -> impl Iterator<Item = &ContainerStatus>;

    /// Returns the statuses of the app containers.
    fn app_statuses(&self) -> impl Iterator<Item = &ContainerStatus>;

    /// Returns the statuses of the init containers, then of the app containers.
    fn statuses(&self) -> impl Iterator<Item = &ContainerStatus> {
        self.init_statuses().chain(self.app_statuses())
    }

    /// Returns `true` if none of the Pod's containers will run again.
    fn is_terminal(&self) -> bool {
        matches!(self.phase(), Some("Succeeded" | "Failed"))
    }

    /// Returns `true` if the Pod is being deleted.
    fn is_terminating(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }

    /// Returns `true` if the Ready condition is True, which it may be while the Pod terminates.
    fn is_ready(&self) -> bool {
        self.condition("Ready")
            .is_some_and(|ready| ready.status == "True")
    }

    /// Returns `true` if the Pod is Ready and is not being deleted.
    fn is_available(&self) -> bool {
        self.phase() == Some("Running") && !self.is_terminating() && self.is_ready()
    }

    /// Returns `true` if the Pod ends when its containers have succeeded.
    fn runs_to_completion(&self) -> bool {
        self.restart_policy()
            .is_some_and(|policy| policy != "Always")
    }
}

impl PodExt for Pod {
    fn phase(&self) -> Option<&str> {
        self.status.as_ref()?.phase.as_deref()
    }

    fn condition(&self, type_: &str) -> Option<&PodCondition> {
        let conditions = self.status.as_ref()?.conditions.as_ref()?;
        conditions.iter().find(|condition| condition.type_ == type_)
    }

    fn node_name(&self) -> Option<&str> {
        self.spec.as_ref()?.node_name.as_deref()
    }

    fn restart_policy(&self) -> Option<&str> {
        self.spec.as_ref()?.restart_policy.as_deref()
    }

    fn init_statuses(&self) -> impl Iterator<Item = &ContainerStatus> {
        self.status
            .iter()
            .flat_map(|status| status.init_container_statuses.iter().flatten())
    }

    fn app_statuses(&self) -> impl Iterator<Item = &ContainerStatus> {
        self.status
            .iter()
            .flat_map(|status| status.container_statuses.iter().flatten())
    }
}
