//! Tests the admission policy in `deploy/policies`, which SECURITY.md recommends: which objects it
//! allows, and its denial messages.

use api_types::names::{ANNOTATION_RETRY_NODES, FINALIZER_NODEOP};
use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::NodeOp;
use e2e::cluster::Cluster;
use e2e::objects;
use e2e::wait::eventually;
use k8s_openapi::api::core::v1::{Namespace, ServiceAccount};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};
use upgrade_controller::node_config;
use upgrade_controller::objects::node_op::rollback_node_op;

const POLICY: &str = include_str!("../../../../deploy/policies/admission-policy.yaml");
const OPERATIONS: &str = "kairos-operations";
const CONTROLLER: &str = "system:serviceaccount:kairos-operator:nodeop-controller";
const UPGRADE_CONTROLLER: &str = "system:serviceaccount:kairos-operator:upgrade-controller";
const JOB_CONTROLLER: &str = "system:serviceaccount:kube-system:job-controller";
const ADMIN: &str = "an-admin";

/// Creates an object as a dry run, as a user with full RBAC permissions, so that only the policy
/// can deny it. The error is the denial message.
async fn create(
    cluster: &Cluster,
    user: &str,
    namespace: &str,
    manifest: Value,
) -> Result<(), String> {
    let mut config = cluster.config();
    config.auth_info.impersonate = Some(user.to_owned());
    config.auth_info.impersonate_groups = Some(vec!["system:masters".to_owned()]);
    let client = e2e::client::from_config(&config).unwrap();
    let api_version = manifest["apiVersion"].as_str().unwrap();
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    let kind = GroupVersionKind::gvk(group, version, manifest["kind"].as_str().unwrap());
    let api: Api<DynamicObject> =
        Api::namespaced_with(client, namespace, &ApiResource::from_gvk(&kind));
    let dry_run = PostParams {
        dry_run: true,
        field_manager: None,
    };
    let created = api
        .create(&dry_run, &serde_json::from_value(manifest).unwrap())
        .await;
    created.map(drop).map_err(|error| error.to_string())
}

fn node_op(spec: Value) -> Value {
    let mut spec = spec;
    spec["command"] = json!(["run"]);
    json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp", "metadata": {"name": "op"},
        "spec": spec,
    })
}

fn pod_spec() -> Value {
    json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "busybox"}]})
}

fn pod() -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod"}, "spec": pod_spec()})
}

fn job() -> Value {
    json!({
        "apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job"},
        "spec": {"template": {"spec": pod_spec()}},
    })
}

/// Starts a cluster that does not have the policy yet.
async fn without_policy() -> Cluster {
    let cluster = Cluster::builder().start().await.unwrap();
    cluster.install_crds().await.unwrap();
    let client = cluster.client().unwrap();
    let namespaces: Api<Namespace> = Api::all(client.clone());
    objects::create(&namespaces, json!({"metadata": {"name": OPERATIONS}})).await;
    // This cluster has no controller manager, which would create the ServiceAccount.
    let accounts: Api<ServiceAccount> = Api::namespaced(client, OPERATIONS);
    objects::create(&accounts, json!({"metadata": {"name": "default"}})).await;
    cluster
}

/// Applies the policy and waits until it is enforced.
async fn apply_policy(cluster: &Cluster) {
    cluster.apply_yaml(POLICY).await.unwrap();
    // The API server enforces a new policy only after a short delay.
    for manifest in [job(), node_op(json!({}))] {
        eventually("the policy is in force", async || {
            let created = create(cluster, ADMIN, OPERATIONS, manifest.clone()).await;
            let rejection = created.err()?;
            rejection
                .contains("ValidatingAdmissionPolicy")
                .then_some(())
        })
        .await;
    }
}

/// The policy restricts operations to their namespace, registry and controllers.
#[tokio::test(flavor = "multi_thread")]
async fn recommended_policy_restricts_operations() {
    let cluster = without_policy().await;
    apply_policy(&cluster).await;
    let ours = "registry.example.com/tools:v1";
    let check = |image: &str| json!({"command": ["check"], "image": image});
    let upgrade = |image: &str| {
        json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
            "metadata": {"name": "up"},
            "spec": {"image": image},
        })
    };
    let let_in = [
        (ADMIN, node_op(json!({"image": ours}))),
        (
            ADMIN,
            node_op(json!({"image": ours, "preflight": check(ours), "verify": check(ours)})),
        ),
        (
            ADMIN,
            node_op(json!({"image": ours, "advanced": {"agentImage": ours}})),
        ),
        (
            UPGRADE_CONTROLLER,
            node_op(json!({"image": ours, "advanced": {"agentImage": "nodeop-controller:1"}})),
        ),
        (ADMIN, upgrade(ours)),
        (CONTROLLER, pod()),
        (CONTROLLER, job()),
        (JOB_CONTROLLER, pod()),
    ];
    for (user, manifest) in let_in {
        let what = format!("{user}: {manifest}");
        let created = create(&cluster, user, OPERATIONS, manifest).await;
        assert_eq!(created, Ok(()), "{what}");
    }

    let place = "create operations on nodes in the namespace kairos-operations";
    let registry = "use images of registry.example.com/";
    let by_hand =
        "only the nodeop-controller may create Pods and Jobs here; create a NodeOp instead";
    let kept_out = [
        (ADMIN, "default", node_op(json!({"image": ours})), place),
        (ADMIN, "default", upgrade(ours), place),
        (
            ADMIN,
            OPERATIONS,
            node_op(json!({"image": ours, "advanced": {"agentImage": "busybox"}})),
            registry,
        ),
        (
            ADMIN,
            OPERATIONS,
            node_op(json!({})),
            "name the image in spec.image",
        ),
        (
            ADMIN,
            OPERATIONS,
            node_op(json!({"image": "busybox"})),
            registry,
        ),
        (
            ADMIN,
            OPERATIONS,
            node_op(json!({"image": ours, "preflight": check("busybox")})),
            registry,
        ),
        (
            ADMIN,
            OPERATIONS,
            node_op(json!({"image": ours, "verify": check("busybox")})),
            registry,
        ),
        (ADMIN, OPERATIONS, upgrade("quay.io/kairos:v1"), registry),
        (ADMIN, OPERATIONS, pod(), by_hand),
        (ADMIN, OPERATIONS, job(), by_hand),
        (JOB_CONTROLLER, OPERATIONS, job(), by_hand),
    ];
    for (user, namespace, manifest, expected) in kept_out {
        let what = format!("{user}: {manifest}");
        let rejection = create(&cluster, user, namespace, manifest)
            .await
            .unwrap_err();
        assert!(rejection.contains(expected), "{what}: {rejection}");
    }
    // The policy does not restrict Jobs in other namespaces.
    let elsewhere = create(&cluster, ADMIN, "default", job()).await;
    assert_eq!(elsewhere, Ok(()));
    command_reads_only_its_secrets(&cluster, ours).await;
    only_controller_rolls_back_with_its_image(&cluster, ours, registry).await;
    node_config_is_confined(&cluster, place).await;
}

/// The NodeOp of a NodeConfig names no image, which must help nobody else.
async fn node_config_is_confined(cluster: &Cluster, place: &str) {
    let config = |spec: Value| {
        json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeConfig",
            "metadata": {"name": "tuning"}, "spec": spec,
        })
    };
    let inline = config(json!({"cloudConfig": "name: tuning"}));
    let secret = |name: &str| config(json!({"cloudConfigRef": {"name": name}}));
    for (namespace, manifest, denial) in [
        ("default", inline.clone(), place),
        (OPERATIONS, secret("registry"), "start with nodeop-"),
    ] {
        let why = create(cluster, ADMIN, namespace, manifest)
            .await
            .unwrap_err();
        assert!(why.contains(denial), "{why}");
    }
    for mut manifest in [inline, secret("nodeop-tuning")] {
        let created = create(cluster, ADMIN, OPERATIONS, manifest.clone()).await;
        assert_eq!(created, Ok(()));
        manifest["metadata"] = json!({"name": "tuning", "namespace": OPERATIONS, "uid": "1"});
        let config: NodeConfig = serde_json::from_value(manifest).unwrap();
        let source = config.spec.source().unwrap();
        let own = json!(node_config::node_op::node_op(&config, source));
        let created = create(cluster, UPGRADE_CONTROLLER, OPERATIONS, own.clone()).await;
        assert_eq!(created, Ok(()));
        let shell = json!({"command": ["sh", "-c", "true"]});
        for (user, change) in [
            (ADMIN, json!({})),
            (UPGRADE_CONTROLLER, json!({"image": "busybox"})),
            (UPGRADE_CONTROLLER, shell.clone()),
            (UPGRADE_CONTROLLER, json!({"preflight": shell})),
            (UPGRADE_CONTROLLER, json!({"verify": shell})),
        ] {
            let mut changed = own.clone();
            json_patch::merge(&mut changed["spec"], &change);
            let created = create(cluster, user, OPERATIONS, changed).await;
            let is_denied = created.as_ref().is_err_and(|why| why.contains("Policy"));
            assert!(is_denied, "{user}, {change}: {created:?}");
        }
    }
}

/// The operator's own image is in a different registry from the one that the policy allows.
async fn only_controller_rolls_back_with_its_image(cluster: &Cluster, image: &str, denial: &str) {
    let upgrade = json!({
        "metadata": {"name": "up", "namespace": OPERATIONS, "uid": "1"}, "spec": {"image": image},
    });
    let rollback = json!(rollback_node_op(
        &serde_json::from_value(upgrade).unwrap(),
        0,
        vec!["worker".to_owned()],
        "ghcr.io/kairos/nodeop-controller:1",
    ));
    let created = create(cluster, UPGRADE_CONTROLLER, OPERATIONS, rollback.clone()).await;
    assert_eq!(created, Ok(()));
    let other = json!({"image": "busybox"});
    let shell = json!({"command": ["sh", "-c", "true"]});
    for (user, change) in [
        (ADMIN, json!({})),
        (CONTROLLER, json!({})),
        (UPGRADE_CONTROLLER, other.clone()),
        (UPGRADE_CONTROLLER, json!({"preflight": other})),
        (UPGRADE_CONTROLLER, json!({"verify": other})),
        (UPGRADE_CONTROLLER, json!({"advanced": null})),
        (UPGRADE_CONTROLLER, json!({"command": ["/node-agent"]})),
        (
            UPGRADE_CONTROLLER,
            json!({"command": ["/node-agent", "upgrade"]}),
        ),
        (UPGRADE_CONTROLLER, shell.clone()),
        (UPGRADE_CONTROLLER, json!({"preflight": shell})),
        (UPGRADE_CONTROLLER, json!({"verify": shell})),
    ] {
        let mut changed = rollback.clone();
        json_patch::merge(&mut changed["spec"], &change);
        let created = create(cluster, user, OPERATIONS, changed).await;
        let is_denied = created.as_ref().is_err_and(|why| why.contains(denial));
        assert!(is_denied, "{user}, {change}: {created:?}");
    }
}

async fn command_reads_only_its_secrets(cluster: &Cluster, image: &str) {
    for (name, is_allowed) in [("nodeop-config", true), ("registry", false)] {
        let from_key = json!({"secretKeyRef": {"name": name, "key": "a"}});
        for mut spec in [
            json!({"env": [{"name": "A", "value": "b"}, {"name": "B", "valueFrom": from_key}]}),
            json!({"envFrom": [{"secretRef": {"name": name}}]}),
            json!({"volumes": [{"name": "a", "secret": {"secretName": name}}]}),
        ] {
            spec["image"] = json!(image);
            match create(cluster, ADMIN, OPERATIONS, node_op(spec.clone())).await {
                Ok(()) => assert!(is_allowed, "{spec}"),
                Err(why) => assert!(!is_allowed && why.contains("start with nodeop-"), "{why}"),
            }
        }
    }
}

/// The policy would deny creating this NodeOp now, in its namespace and without an image.
#[tokio::test(flavor = "multi_thread")]
async fn object_older_than_policy_is_deletable() {
    let cluster = without_policy().await;
    let api: Api<NodeOp> = Api::namespaced(cluster.client().unwrap(), "default");
    let mut older = node_op(json!({}));
    older["metadata"]["finalizers"] = json!([FINALIZER_NODEOP]);
    objects::create(&api, older).await;
    apply_policy(&cluster).await;
    let patch = async |patch: Value| {
        let patched = api
            .patch("op", &PatchParams::default(), &Patch::Merge(patch))
            .await;
        patched.map(drop).map_err(|error| error.to_string())
    };
    for more_work in [
        json!({"spec": {"command": ["other"]}}),
        json!({"metadata": {"annotations": {ANNOTATION_RETRY_NODES: "1"}}}),
    ] {
        let rejection = patch(more_work).await.unwrap_err();
        assert!(rejection.contains("kairos-operations"), "{rejection}");
    }
    api.delete("op", &DeleteParams::default()).await.unwrap();
    let released = patch(json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(released, Ok(()));
    assert!(api.get_opt("op").await.unwrap().is_none());
}
