//! Health checks on the owners of applications, and the status that they read.

use serde_json::{Value, json};

use crate::state::app::{App, Owner};
use crate::store::Kind;
use crate::world::{Actor, World};

impl App {
    /// Returns the health check on the application's owner, if the upgrade has one.
    pub(crate) fn health_check(&self) -> Option<Value> {
        let (api_version, kind, expression) = match self.owner {
            _ if !self.has_health_check => return None,
            Owner::NodeProcess((version, kind)) => {
                (version, kind, "object.status.currentState == 'running'")
            }
            Owner::VirtualMachine((version, _)) => {
                (version, "VirtualMachine", "object.status.ready")
            }
            _ => (
                "apps/v1",
                "Deployment",
                "object.status.readyReplicas >= object.spec.replicas",
            ),
        };
        Some(json!({
            "apiVersion": api_version, "kind": kind, "namespace": self.namespace,
            "name": self.name, "expression": expression,
        }))
    }
}

impl World {
    /// Writes the status that [`App::health_check`] reads. Nothing else reads it.
    pub(super) fn publish_health(&mut self, index: usize) {
        if !self.apps.all[index].has_health_check {
            return;
        }
        let App {
            name,
            namespace,
            owner,
            ..
        } = self.apps.all[index].clone();
        let ready = self
            .members(index)
            .iter()
            .filter(|member| member.is_available())
            .count();
        match owner {
            Owner::NodeProcess((version, _)) => {
                let status = json!({"currentState": if ready > 0 { "running" } else { "error" }});
                self.publish_status(Kind::InstanceManager, version, namespace, &name, &status);
            }
            Owner::VirtualMachine((version, _)) => {
                let status = json!({"ready": ready > 0});
                self.publish_status(Kind::VirtualMachine, version, namespace, &name, &status);
            }
            _ => {
                let patch = json!({"status": {"readyReplicas": ready}});
                self.patch(Kind::Deployment, &name, &patch, Actor::Kubernetes);
            }
        }
    }
}
