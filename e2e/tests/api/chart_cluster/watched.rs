//! Tests `watchNamespaces`: the chart's RBAC permissions are sufficient, even after one of the
//! namespaces is deleted, and the controller does nothing in other namespaces.

use api_types::nodeop::{NodeStep, Phase};
use e2e::chart;
use e2e::cluster::TempNamespace;
use e2e::wait::eventually;
use e2e::{objects, operator};
use serde_json::{Value, json};

use super::fixture::Fixture;

/// Installs the chart for these namespaces. Returns the argument that the controller needs.
async fn install(fixture: &Fixture, namespaces: [&TempNamespace; 2]) -> String {
    fixture.restricted_namespace().await;
    let names = namespaces.map(TempNamespace::name).join(",");
    let newer = chart::directory();
    let watched = format!("watchNamespaces={{{names}}}");
    let args = [
        "install",
        "kairos-operator",
        newer.to_str().unwrap(),
        "--set",
        &watched,
    ];
    fixture.helm(&args).await.assert_success();
    for namespace in namespaces {
        let request = json!({
            "group": "operator.kairos.io", "resource": "nodeops", "verb": "list",
            "namespace": namespace.name(),
        });
        let user = operator::user("nodeop-controller");
        objects::until_permitted(&fixture.client, &user, request).await;
    }
    format!("--watch-namespace={names}")
}

fn node_op(image: &str) -> Value {
    json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp", "metadata": {"name": "op"},
        "spec": {
            "command": ["run"], "image": image,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "simulated-0"}},
            "drainOptions": {"enabled": true, "force": true},
        },
    })
}

/// Deleting a namespace deletes its Roles and an operation's Job. Only the finalizer keeps the
/// NodeOp until the controller runs again.
#[tokio::test]
async fn roles_suffice_even_after_namespace_deletion() {
    let fixture = Fixture::new().await;
    let [one, two, other] =
        ["one", "two", "other"].map(|name| fixture.cluster.temp_namespace(name));
    let one = one.await.unwrap();
    let two = two.await.unwrap();
    let other = other.await.unwrap();
    let argument = install(&fixture, [&one, &two]).await;
    let arguments = [&*argument, "--agent-image=agent"];
    let controller = fixture.start("nodeop-controller", &arguments).await;
    fixture.create(other.name(), node_op("busybox")).await;
    fixture.create(two.name(), node_op("hangs")).await;
    eventually("the command runs", async || {
        let status = fixture.node_op(two.name()).await?.status?;
        let entry = status.node_statuses.into_values().next()?;
        (entry.step == Some(NodeStep::Running)).then_some(())
    })
    .await;
    let log = std::fs::read_to_string(controller.log()).unwrap();
    // The log also has the lines of controllers that other tests started earlier.
    let (_, own_lines) = log.rsplit_once("starting controller=").unwrap();
    assert!(
        !own_lines.to_lowercase().contains("forbidden"),
        "{own_lines}"
    );

    controller.kill().unwrap();
    let deletion = ["delete", "namespace", two.name(), "--wait=false"];
    fixture.kubectl(&deletion).await.assert_success();
    let inside = format!(" {}/", two.name());
    let rest = format!("NodeOp{inside}op");
    eventually("only the NodeOp is left", async || {
        let mut all = fixture.everything().await;
        all.retain(|line| line.contains(&inside));
        (all.len() == 1 && all.contains(&rest)).then_some(())
    })
    .await;

    let controller = fixture.start("nodeop-controller", &arguments).await;
    // This NodeOp selects the node that the other NodeOp occupies until it is deleted.
    fixture.create(one.name(), node_op("busybox")).await;
    eventually("the operation is complete", async || {
        let status = fixture.node_op(one.name()).await?.status?;
        (status.phase == Some(Phase::Completed)).then_some(())
    })
    .await;
    let untouched = fixture.node_op(other.name()).await.unwrap().status;
    assert_eq!(untouched.and_then(|status| status.phase), None);
    fixture.delete_namespace(two.name()).await;
    controller.kill().unwrap();
}
