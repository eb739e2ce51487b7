//! The RBAC permissions that each subcommand needs, rendered as a Role. Pure.

use k8s_openapi::api::rbac::v1::{ClusterRole, Role};
use serde_json::{Value, json};

use crate::manifest::manifest;

/// The RBAC permissions that a subcommand needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permissions {
    /// Name of the subcommand.
    pub command: &'static str,
    /// Resources, such as `nodeops.operator.kairos.io`, and the verbs on each.
    pub rules: &'static [(&'static str, &'static str)],
}

impl Permissions {
    /// Returns the remedy for a Forbidden error: a role that grants these permissions.
    pub(crate) fn remedy(&self, namespace: &str) -> String {
        let name = format!("kubectl-kairos-{}", self.command);
        let rules: Vec<Value> = self.rules.iter().map(rule).collect();
        // Nodes are cluster-scoped.
        let role = if self.rules.iter().any(|(resource, _)| *resource == "nodes") {
            manifest::<ClusterRole>(json!({"metadata": {"name": name}, "rules": rules}))
        } else {
            let metadata = json!({"name": name, "namespace": namespace});
            manifest::<Role>(json!({"metadata": metadata, "rules": rules}))
        };
        let role = serde_saphyr::to_string(&role).unwrap_or_default();
        format!(
            "If you lack permissions, ask a cluster administrator to bind this role to you:\n\n{}",
            role.trim_end()
        )
    }
}

/// Returns one entry of [`Permissions::rules`] as the rule of a Role.
pub(crate) fn rule(&(resource, verbs): &(&str, &str)) -> Value {
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    let verbs: Vec<&str> = verbs.split(' ').collect();
    json!({"apiGroups": [group], "resources": [resource], "verbs": verbs})
}
