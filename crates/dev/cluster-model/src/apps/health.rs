//! Health checks on Deployments, and the status that they read.

use serde_json::{Value, json};

use crate::state::app::App;
use crate::store::Kind;
use crate::world::{Actor, World};

impl App {
    /// Returns the health check on the application's Deployment, if the upgrade has one.
    pub(crate) fn health_check(&self) -> Option<Value> {
        self.has_health_check.then(|| {
            json!({
                "apiVersion": "apps/v1", "kind": "Deployment", "namespace": self.namespace,
                "name": self.name,
                "expression": "object.status.readyReplicas >= object.spec.replicas",
            })
        })
    }
}

impl World {
    /// Writes the status that [`App::health_check`] reads. Nothing else reads it.
    pub(super) fn publish_health(&mut self, index: usize) {
        if !self.apps.all[index].has_health_check {
            return;
        }
        let name = self.apps.all[index].name.clone();
        let ready = self
            .members(index)
            .iter()
            .filter(|member| member.is_available())
            .count();
        let patch = json!({"status": {"readyReplicas": ready}});
        self.patch(Kind::Deployment, &name, &patch, Actor::Kubernetes);
    }
}
