//! One module per subcommand. Each has pure functions that render text or build objects, and a
//! `run` function that makes the API calls.
//!
//! This module may depend on every other module.

pub(crate) mod configure;
pub(crate) mod download;
pub(crate) mod images;
pub(crate) mod logs;
pub(crate) mod pause;
pub(crate) mod retry;
pub(crate) mod rollback;
pub(crate) mod run;
pub(crate) mod status;
pub(crate) mod upgrade;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;
    use crate::cluster::rbac::rule;

    /// The chart's ClusterRole for users.
    const USER_ROLE: &str =
        include_str!("../../../charts/kairos-operator/templates/user-role.yaml");

    #[test]
    fn chart_role_covers_every_subcommand() {
        let all = [
            configure::PERMISSIONS,
            download::PERMISSIONS,
            images::PERMISSIONS,
            logs::PERMISSIONS,
            pause::PERMISSIONS,
            retry::PERMISSIONS,
            status::OVERVIEW_PERMISSIONS,
            rollback::PERMISSIONS,
            run::PERMISSIONS,
            run::REBOOT_PERMISSIONS,
            status::PERMISSIONS,
            upgrade::PERMISSIONS,
            upgrade::from_build::PERMISSIONS,
            crate::updater::PERMISSIONS,
            upgrade::PREVIEW_PERMISSIONS,
        ];
        let needed: BTreeSet<String> = all
            .iter()
            .flat_map(|permissions| permissions.rules)
            .flat_map(|found| expand(&rule(found)))
            .collect();
        let plain: Vec<&str> = USER_ROLE
            .lines()
            .filter(|line| !line.trim_start().starts_with("{{"))
            .collect();
        let role: Value = serde_saphyr::from_str(&plain.join("\n")).unwrap();
        let granted: BTreeSet<String> = role["rules"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(expand)
            .collect();
        let missing: Vec<&String> = needed.difference(&granted).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    /// Returns every pair of verb and resource of a rule.
    fn expand(rule: &Value) -> Vec<String> {
        let list = |key: &str| rule[key].as_array().unwrap().clone();
        list("resources")
            .into_iter()
            .flat_map(|resource| {
                list("verbs")
                    .into_iter()
                    .map(move |verb| (verb, resource.clone()))
            })
            .map(|(verb, resource)| format!("{verb} {resource} of {}", rule["apiGroups"]))
            .collect()
    }

    #[test]
    fn role_names_api_groups() {
        insta::assert_snapshot!(logs::PERMISSIONS.remedy("team"), @r#"
        If you lack permissions, ask a cluster administrator to bind this role to you:

        apiVersion: rbac.authorization.k8s.io/v1
        kind: Role
        metadata:
          name: kubectl-kairos-logs
          namespace: team
        rules:
        - apiGroups:
          - operator.kairos.io
          resources:
          - nodeops
          verbs:
          - get
        - apiGroups:
          - operator.kairos.io
          resources:
          - nodeopupgrades
          verbs:
          - get
          - list
        - apiGroups:
          - operator.kairos.io
          resources:
          - nodeconfigs
          verbs:
          - get
          - list
        - apiGroups:
          - build.kairos.io
          resources:
          - osartifacts
          verbs:
          - get
        - apiGroups:
          - ""
          resources:
          - pods
          verbs:
          - list
        - apiGroups:
          - ""
          resources:
          - pods/log
          verbs:
          - get
        "#);
    }
}
