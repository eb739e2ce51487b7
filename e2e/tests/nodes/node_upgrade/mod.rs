//! Tests upgrades of three real nodes, including reboots, with fake Kairos images. `kwok_nodeop`
//! tests edits and node ordering, and `kwok_crash` tests controller crashes.

mod desired_state;
mod fixture;
mod requests;
mod rollback;
mod workloads;

use api_types::nodeop::{NodePhase, NodeStep, RebootStatus};
use api_types::nodeopupgrade::UpgradePhase;
use e2e::images::Upgrade;
use e2e::nodes;
use e2e::operator;
use e2e::plugin::kairos;
use serde_json::json;

use fixture::{CALL, Fixture, NODES, TIMEOUT, release};

/// The example from `deploy`, with all its fields.
const EXAMPLE: &str = include_str!("../../../../deploy/examples/nodeopupgrade.yaml");
const EXAMPLE_NAME: &str = "kairos";
const EXAMPLE_IMAGE: &str =
    "quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1";

/// A manifest for the Go operator, and the image that it names.
const CANARY: &str = include_str!("../../data/compat/upgrade-canary.yaml");
const CANARY_IMAGE: &str =
    "quay.io/kairos/opensuse:leap-15.6-standard-amd64-generic-v3.4.2-k3sv1.30.11-k3s1";

/// An image that is superseded by another while its agent is running.
const SUPERSEDED_IMAGE: &str = "registry.example.com/kairos:superseded";

/// Each step needs what the previous one has left on the nodes, such as the cordon of a failure.
#[tokio::test(flavor = "multi_thread")]
async fn upgrades_fail_succeed_and_fall_back() {
    let _lock = nodes::lock_passive_image(nodes::PassiveImage::Absent).unwrap();
    let fixture = Fixture::start().await;
    for (name, version, upgrade, seconds) in [
        (
            "registry.example.com/kairos:full",
            "v3.5.5",
            Upgrade::Fails,
            0,
        ),
        (EXAMPLE_IMAGE, "v3.6.0", Upgrade::Works, 0),
        (CANARY_IMAGE, "v3.7.0", Upgrade::FallsBack, 0),
        (SUPERSEDED_IMAGE, "v3.8.0", Upgrade::Works, 5),
    ] {
        fixture.image(name, version, upgrade, seconds);
    }

    failing_agent_stops_after_first_node(&fixture).await;
    plugin_upgrades_node_by_node(&fixture).await;
    same_image_skips_all_nodes(&fixture).await;
    let name = fallback_stops_canary(&fixture).await;
    new_image_repairs_fallback(&fixture, &name).await;
    fixture.delete(&name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unpullable_image_fails_before_cordon() {
    let fixture = Fixture::start().await;
    let spec = json!({
        "image": "registry.example.com/kairos:missing", "concurrency": 1, "stopOnFailure": true,
    });
    fixture.upgrade("unpullable", spec).await;
    let status = fixture.world.finished("unpullable").await;
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    assert_eq!(
        status.node_statuses.len(),
        1,
        "the rest is untouched: {status:#?}"
    );
    let message = status.node_statuses[NODES[0]].message.as_ref().unwrap();
    assert!(
        message.contains("registry.example.com/kairos:missing"),
        "{message}"
    );
    assert!(
        message.starts_with("An image was not pulled within 30 s. "),
        "{message}"
    );
    assert!(status.message.unwrap().contains(NODES[0]));
    let user = operator::user("nodeop-controller");
    let patches = fixture.world.cluster.audit_of(&user).unwrap();
    assert_eq!(
        patches.verb("patch").resource("nodes").count(),
        0,
        "no Node was written to"
    );
    assert_eq!(fixture.boots(), [1, 1, 1]);
}

async fn failing_agent_stops_after_first_node(fixture: &Fixture) {
    let spec = json!({
        "image": "registry.example.com/kairos:full", "concurrency": 1, "stopOnFailure": true,
    });
    fixture.upgrade("full", spec).await;
    let status = fixture.world.finished("full").await;
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    assert_eq!(status.node_statuses.len(), 1, "it stopped: {status:#?}");
    let entry = &status.node_statuses[NODES[0]];
    assert_eq!(
        (entry.phase, entry.reboot_status),
        (NodePhase::Failed, Some(RebootStatus::Cancelled))
    );
    let message = entry.message.as_ref().unwrap();
    assert!(
        message.starts_with("No space left on device. ") && message.contains("is unchanged"),
        "{message}"
    );
    fixture.cordons([false; 3]).await;
    assert_eq!(fixture.boots(), [1, 1, 1]);
    assert_eq!(fixture.release(NODES[0]), release("v3.5.0"));
}

async fn plugin_upgrades_node_by_node(fixture: &Fixture) {
    // The failed upgrade selects the same nodes, so a second one needs a name.
    let line = format!("upgrade {EXAMPLE_IMAGE} --name {EXAMPLE_NAME} -l kairos.io/managed=true");
    let args: Vec<&str> = line.split(' ').collect();
    let [progress, _] = kairos(&fixture.world.cluster, fixture.world.name(), TIMEOUT, &args).await;
    let created = format!("nodeopupgrade/{EXAMPLE_NAME} created\n");
    assert!(progress.starts_with(&created), "{progress}");
    let summary = format!(
        "\n3 nodes Completed ({}): Upgraded v3.6.0-k3sv1.34.1+k3s1\n",
        NODES.join(", ")
    );
    assert!(progress.ends_with(&summary), "{progress}");
    let has_times =
        |line: &str| line.contains("Z 2 of 3 nodes done, ") && line.ends_with(" per node");
    assert!(progress.lines().any(has_times), "{progress}");
    let status = fixture.world.finished(EXAMPLE_NAME).await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    assert_eq!(status.summary.unwrap().done, "3/3");
    for node in NODES {
        let entry = &status.node_statuses[node];
        assert_eq!(entry.reboot_status, Some(RebootStatus::Completed), "{node}");
        assert_eq!(
            entry.message.as_deref(),
            Some("Upgraded v3.6.0-k3sv1.34.1+k3s1"),
            "{node}"
        );
        assert_eq!(
            entry.warnings,
            [],
            "every check after the installation passed"
        );
        assert_eq!(fixture.release(node), release("v3.6.0"), "{node}");
        let state = |file| fixture.node(node).state_file(file).unwrap_or_default();
        assert_eq!(state("passive"), release("v3.5.0"), "{node} can fall back");
        assert_eq!(state("calls").lines().last(), Some(CALL), "{node}");
    }
    // The image has the next minor version of Kubernetes, and the test nodes have no systemd.
    for (node, blocker) in [(NODES[0], "KubernetesChange; "), (NODES[1], "NoSystemd; ")] {
        let message = fixture.applied(EXAMPLE_NAME, node).await;
        assert!(message.starts_with(blocker), "{node}: {message}");
    }
    // The first node has also recorded the calls of the earlier, failed upgrade.
    for node in &NODES[1..] {
        assert_eq!(
            fixture
                .node(node)
                .state_file("calls")
                .unwrap()
                .lines()
                .count(),
            1,
            "{node}"
        );
    }
    assert_eq!(fixture.boots(), [2, 2, 2], "one reboot each");
    fixture.cordons([false; 3]).await;
    fixture.shows(EXAMPLE_NAME, "Completed").await;
}

async fn same_image_skips_all_nodes(fixture: &Fixture) {
    let mut by_plugin = fixture.world.get(EXAMPLE_NAME).await.spec;
    fixture.delete(EXAMPLE_NAME).await;
    fixture.world.apply(EXAMPLE).await;
    let by_hand = fixture.world.get(EXAMPLE_NAME).await.spec;
    // The plugin writes the same label as an expression.
    let managed = json!([{"key": "kairos.io/managed", "operator": "In", "values": ["true"]}]);
    let selector = by_plugin.node_selector.take().unwrap();
    assert_eq!(json!(selector.match_expressions), managed);
    by_plugin.node_selector.clone_from(&by_hand.node_selector);
    assert_eq!(by_plugin, by_hand);
    let status = fixture.world.finished(EXAMPLE_NAME).await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    assert_eq!(status.summary.unwrap().skipped, 3);
    for node in NODES {
        let entry = &status.node_statuses[node];
        let message = entry.message.as_deref().unwrap();
        assert!(
            message.starts_with("Skipped: The node already runs v3.6.0-k3sv1.34.1+k3s1."),
            "{node}: {message}"
        );
    }
    assert_eq!(fixture.boots(), [2, 2, 2]);
    fixture.cordons([false; 3]).await;
}

/// Returns the name of the upgrade.
async fn fallback_stops_canary(fixture: &Fixture) -> String {
    let digest = fixture.digest(NODES[0]);
    assert!(digest.is_some());
    // The next step repairs a node that has only fallen back.
    let manifest = CANARY.replace("\nspec:\n", "\nspec:\n  rollbackOnFailure: false\n");
    let name = fixture.world.apply(&manifest).await;
    let status = fixture.world.finished(&name).await;
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    assert_eq!(status.node_statuses.len(), 1, "it stopped: {status:#?}");
    let message = status.node_statuses[NODES[0]].message.as_ref().unwrap();
    assert!(
        message.contains("did not boot. The node is back on v3.6.0-k3sv1.34.1+k3s1."),
        "{message}"
    );
    assert_eq!(fixture.boots(), [3, 2, 2]);
    assert_eq!(
        fixture.release(NODES[0]),
        release("v3.6.0"),
        "the node runs its old system"
    );
    assert_eq!(fixture.digest(NODES[0]), digest);
    fixture.cordons([true, false, false]).await;
    name
}

/// The node that fell back gets the new image without a reboot in between.
async fn new_image_repairs_fallback(fixture: &Fixture, name: &str) {
    let edit = async |image: &str| {
        let edited = fixture.world.edit(name, json!({"image": image})).await;
        edited.unwrap();
    };
    edit(SUPERSEDED_IMAGE).await;
    fixture
        .world
        .until(name, "the agent runs", |status| {
            let entry = status.node_statuses.get(NODES[0]);
            entry.is_some_and(|entry| entry.step == Some(NodeStep::Running))
        })
        .await;
    edit(EXAMPLE_IMAGE).await;
    let status = fixture
        .world
        .until(name, "all nodes have the example", |status| {
            let last = status.history.first();
            status.phase == Some(UpgradePhase::Completed)
                && last.is_some_and(|last| last.image == EXAMPLE_IMAGE)
        })
        .await;
    assert_eq!(status.history.len(), 3, "{status:#?}");
    assert_eq!(fixture.boots(), [4, 2, 2], "the others were up to date");
    fixture.cordons([false; 3]).await;
}
