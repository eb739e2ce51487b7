//! Tests each controller's RBAC permissions, and that the Pods that the controllers create have
//! none.

use std::collections::BTreeSet;

use e2e::cluster::Cluster;
use e2e::operator::{self, CONTROLLERS, DETECT_NAMESPACE, NAMESPACE};
use e2e::wait::eventually;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, ResourceRule, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
    SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
};
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::json;

use super::server::cluster;

/// Resources that no controller may use.
const NEVER: [&str; 14] = [
    "*",
    "secrets",
    "serviceaccounts",
    "serviceaccounts/token",
    "pods/exec",
    "pods/attach",
    "pods/portforward",
    "pods/ephemeralcontainers",
    "nodes/proxy",
    "roles",
    "rolebindings",
    "clusterroles",
    "clusterrolebindings",
    "customresourcedefinitions",
];
/// Verbs with which a controller could escalate its privileges.
const NEVER_VERBS: [&str; 4] = ["*", "impersonate", "escalate", "bind"];

const VERBS: [&str; 8] = [
    "get",
    "list",
    "watch",
    "create",
    "update",
    "patch",
    "delete",
    "deletecollection",
];

/// Returns a client that impersonates the ServiceAccount of the controller.
fn client(cluster: &Cluster, controller: &str) -> Client {
    let mut config = cluster.config();
    config.auth_info.impersonate = Some(operator::user(controller));
    config.auth_info.impersonate_groups = Some(vec![
        "system:serviceaccounts".to_owned(),
        "system:authenticated".to_owned(),
    ]);
    e2e::client::from_config(&config).unwrap()
}

/// Returns the rules of a controller in a namespace, without the rules that every account has.
async fn rules(cluster: &Cluster, controller: &str, namespace: &str) -> Vec<ResourceRule> {
    let api: Api<SelfSubjectRulesReview> = Api::all(client(cluster, controller));
    let review = SelfSubjectRulesReview {
        spec: SelfSubjectRulesReviewSpec {
            namespace: Some(namespace.to_owned()),
        },
        ..SelfSubjectRulesReview::default()
    };
    let answer = api.create(&PostParams::default(), &review).await.unwrap();
    let status = answer.status.unwrap();
    assert!(!status.incomplete, "{:?}", status.evaluation_error);
    let every =
        ["authorization.k8s.io", "authentication.k8s.io"].map(|group| vec![group.to_owned()]);
    // Since Kubernetes 1.37, every account may read these.
    let bundles = Some(vec!["clustertrustbundles".to_owned()]);
    let own = |rule: &ResourceRule| {
        let groups = rule.api_groups.as_ref();
        rule.resources != bundles && groups.is_none_or(|groups| !every.contains(groups))
    };
    status.resource_rules.into_iter().filter(own).collect()
}

/// Returns one line per API group, resource and name.
fn lines(rules: &[ResourceRule]) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for rule in rules {
        for group in rule.api_groups.iter().flatten() {
            for resource in rule.resources.iter().flatten() {
                let only = match rule.resource_names.as_deref() {
                    None | Some([]) => String::new(),
                    Some(names) => format!(" named {}", names.join(", ")),
                };
                let of = if group.is_empty() {
                    String::new()
                } else {
                    format!(".{group}")
                };
                lines.insert(format!("{resource}{of}{only}: {}", rule.verbs.join(", ")));
            }
        }
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_have_only_listed_permissions() {
    let cluster = cluster().await;
    let mut listed = Vec::new();
    for controller in CONTROLLERS {
        for namespace in [NAMESPACE, DETECT_NAMESPACE, "default"] {
            let rules = rules(cluster, controller, namespace).await;
            for rule in &rules {
                for resource in rule.resources.iter().flatten() {
                    assert!(!NEVER.contains(&&**resource), "{controller}: {rule:?}");
                }
                // The one exception: a user without permissions of its own, for health checks.
                let health_checks = "users named kairos-operator:health-checks: impersonate";
                if lines(std::slice::from_ref(rule)) == [health_checks.to_owned()].into() {
                    continue;
                }
                for verb in &rule.verbs {
                    assert!(!NEVER_VERBS.contains(&&**verb), "{controller}: {rule:?}");
                }
            }
            listed.push(format!("{controller} in {namespace}"));
            listed.extend(lines(&rules).iter().map(|line| format!("  {line}")));
        }
    }
    insta::assert_snapshot!(listed.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_cannot_touch_other_leases() {
    let cluster = cluster().await;
    for controller in CONTROLLERS {
        let api: Api<SelfSubjectAccessReview> = Api::all(client(cluster, controller));
        let may = async |verb: &str, namespace: &str, name: &str| {
            let review = SelfSubjectAccessReview {
                spec: SelfSubjectAccessReviewSpec {
                    resource_attributes: Some(ResourceAttributes {
                        group: Some("coordination.k8s.io".to_owned()),
                        resource: Some("leases".to_owned()),
                        namespace: Some(namespace.to_owned()),
                        name: Some(name.to_owned()),
                        verb: Some(verb.to_owned()),
                        ..ResourceAttributes::default()
                    }),
                    ..SelfSubjectAccessReviewSpec::default()
                },
                ..SelfSubjectAccessReview::default()
            };
            let answer = api.create(&PostParams::default(), &review).await.unwrap();
            answer.status.unwrap().allowed
        };
        assert!(may("patch", NAMESPACE, controller).await, "{controller}");
        let other = CONTROLLERS.into_iter().find(|name| *name != controller);
        for verb in VERBS {
            for (namespace, name) in [
                ("kube-system", "kube-scheduler"),
                ("kube-node-lease", "worker-1"),
                ("default", controller),
                (DETECT_NAMESPACE, controller),
                (NAMESPACE, other.unwrap()),
            ] {
                // RBAC cannot restrict `create` by name. The permission is harmless, because a
                // Lease cannot be created under a name that is already taken.
                let own = verb == "create" && namespace == NAMESPACE;
                let heartbeat = (controller, verb, namespace)
                    == ("nodeop-controller", "get", "kube-node-lease");
                let found = may(verb, namespace, name).await;
                assert_eq!(
                    found,
                    own || heartbeat,
                    "{controller}: {verb} {namespace}/{name}"
                );
            }
        }
    }
}

/// Every test cluster that runs a controller has the policy that this test checks.
#[tokio::test(flavor = "multi_thread")]
async fn policy_rejects_pods_with_token() {
    let cluster = cluster().await;
    // This cluster has no controller manager to create the ServiceAccount, which Pods need.
    let account = "{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}";
    cluster.apply_yaml(account).await.unwrap();
    let api: Api<Pod> = Api::namespaced(client(cluster, "artifact-controller"), "default");
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let create = async |token: bool| {
        let pod = serde_json::from_value(json!({
            "metadata": {"name": "builder"},
            "spec": {
                "automountServiceAccountToken": token, "containers": [{"name": "a", "image": "a"}],
            },
        }))
        .unwrap();
        let rejection = api.create(&dry_run, &pod).await.err();
        rejection.map(|error| error.to_string())
    };
    // The API server enforces a new policy only after a moment.
    eventually("it is rejected", async || {
        let rejection = create(true).await?;
        let expected = "must have no ServiceAccount token";
        rejection.contains(expected).then_some(())
    })
    .await;
    assert_eq!(create(false).await, None);
}
