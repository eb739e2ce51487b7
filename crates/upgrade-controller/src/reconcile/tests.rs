use std::sync::{Arc, Mutex};
use std::time::Duration;

use fake_apiserver::{ApiServer, Objects, cache};
use operator_runtime::api::Requests;
use operator_runtime::reconcile::RETRY;
use prometheus_client::registry::Registry;
use serde_json::json;

use super::*;
use crate::metrics::Metrics;
use crate::metrics::node_configs::{ConfigSeries, WatchedConfig};
use crate::node_config;
use crate::objects::BuildSettings;
use crate::pacing::Pacing;
use crate::summaries::Summaries;
use crate::testing::{at, upgrade};

const UPGRADES: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeopupgrades";
const NODE_OP: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops/to-v2";

/// An API server with these upgrades, and a controller whose cache has them.
struct Fixture {
    objects: Arc<Mutex<Objects>>,
    server: ApiServer,
    context: Context,
}

impl Fixture {
    fn with(upgrades: &[NodeOpUpgrade]) -> Self {
        let objects = Arc::new(Mutex::new(Objects::default()));
        for upgrade in upgrades {
            let path = format!("{UPGRADES}/{}", upgrade.name_any());
            objects.lock().unwrap().objects.insert(path, json!(upgrade));
        }
        let server = ApiServer::with(&objects);
        let cached = cache(upgrades.iter().map(watched));
        let timeout = Duration::from_secs(30);
        let context = Context {
            requests: Requests::for_tests(server.client(), timeout).with_clock(Arc::new(|| at(10))),
            settings: BuildSettings::default(),
            metrics: Metrics::register(&mut Registry::default()),
            summaries: Summaries::new(cached.clone()),
            configs: ConfigSeries::new(cache([])),
            pacing: Pacing::default(),
            upgrades: cached,
            node_ops: cache([]),
        };
        Self {
            objects,
            server,
            context,
        }
    }

    /// Changes an object as another client would.
    fn change(&self, path: &str, change: &serde_json::Value) {
        let mut objects = self.objects.lock().unwrap();
        fake_apiserver::merge(objects.objects.get_mut(path).unwrap(), change);
    }

    /// Reconciles the upgrade, and returns the writes, except Events.
    async fn reconcile(&self, upgrade: &NodeOpUpgrade) -> (Next, Vec<String>) {
        let before = self.server.requests().len();
        let next = reconcile(&watched(upgrade), &self.context).await;
        let calls = self.server.requests().split_off(before);
        (
            next.unwrap(),
            calls
                .iter()
                .filter(|call| !call.is_read() && !call.path.contains("/events"))
                .map(|call| {
                    format!(
                        "{} {}",
                        call.method,
                        call.path.rsplit_once("shop/").unwrap().1
                    )
                })
                .collect(),
        )
    }
}

/// Returns the upgrade as a metadata-only watch delivers it.
fn watched(upgrade: &NodeOpUpgrade) -> WatchedUpgrade {
    serde_json::from_value(json!({"metadata": upgrade.metadata})).unwrap()
}

#[tokio::test]
async fn results_are_saved_before_node_op_deletion() {
    let upgrade = upgrade("image: v1");
    let fixture = Fixture::with(std::slice::from_ref(&upgrade));
    let status = "PATCH nodeopupgrades/to-v2/status";
    let (next, writes) = fixture.reconcile(&upgrade).await;
    assert_eq!(writes, [status, "POST nodeops", status]);
    // Only this reconcile reports that the nodeop-controller is missing, because no event follows.
    assert!(
        matches!(next, Next::After(delay) if delay <= Duration::from_mins(1)),
        "{next:?}"
    );
    let condition = json!({"type": "Complete", "status": "True", "reason": "Completed",
        "message": "m", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let ended = json!({"phase": "Completed", "conditions": [condition]});
    fixture.change(NODE_OP, &json!({"status": ended}));
    assert_eq!(
        fixture.reconcile(&upgrade).await,
        (
            Next::OnChange,
            vec![status.to_owned(), "PATCH nodeopupgrades/to-v2".to_owned()]
        )
    );
    let edit = json!({"metadata": {"generation": 2}, "spec": {"image": "v2"}});
    fixture.change(&format!("{UPGRADES}/to-v2"), &edit);
    let (_, writes) = fixture.reconcile(&upgrade).await;
    let expected = [
        status,
        "DELETE nodeops/to-v2",
        status,
        "POST nodeops",
        status,
    ];
    assert_eq!(writes, expected);
    let objects = fixture.objects.lock().unwrap();
    assert_eq!(objects.get(NODE_OP).unwrap()["spec"]["image"], "v2");
}

#[tokio::test]
async fn blocking_upgrade_is_read_live_until_finished() {
    let younger = upgrade("image: v2");
    let mut older = upgrade("image: v3");
    older.metadata.name = Some("first".to_owned());
    older.metadata.uid = Some("first".to_owned());
    let fixture = Fixture::with(&[younger.clone(), older]);
    let (next, _) = fixture.reconcile(&younger).await;
    assert_eq!(next, Next::After(Duration::from_secs(15)));
    let path = format!("{UPGRADES}/first");
    fixture.change(&path, &json!({"status": {"phase": "Completed"}}));
    let (_, writes) = fixture.reconcile(&younger).await;
    assert!(writes.contains(&"POST nodeops".to_owned()), "{writes:?}");
}

#[tokio::test(start_paused = true)]
async fn ineffective_patch_is_not_repeated_immediately() {
    let upgrade = upgrade("image: i\nincludeNewNodes: true");
    let fixture = Fixture::with(std::slice::from_ref(&upgrade));
    fixture.reconcile(&upgrade).await;
    // The spec cannot be read, so it seems to lack the field.
    fixture.change(NODE_OP, &json!({"spec": {"command": 5}}));
    let (next, writes) = fixture.reconcile(&upgrade).await;
    assert_eq!(
        (
            writes
                .iter()
                .filter(|write| *write == "PATCH nodeops/to-v2")
                .count(),
            next
        ),
        (1, Next::After(RETRY)),
        "{writes:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn only_progress_of_large_node_op_waits() {
    let upgrade = upgrade("image: v1");
    let mut fixture = Fixture::with(std::slice::from_ref(&upgrade));
    fixture.reconcile(&upgrade).await;
    let entries: serde_json::Map<_, _> = (0..60)
        .map(|number| (format!("node-{number}"), json!({"phase": "Completed"})))
        .collect();
    let running = json!({"phase": "Running", "nodeStatuses": entries});
    fixture.change(NODE_OP, &json!({"status": running}));
    // Returns the delay if the reconcile has been postponed.
    let postponement = async |fixture: &Fixture, watched: &WatchedUpgrade| {
        let before = fixture.server.requests().len();
        let context = &fixture.context;
        let run = Box::pin(reconcile(watched, context));
        let next = context.paced(&watched.metadata, run).await.unwrap();
        (fixture.server.requests().len() == before).then_some(next)
    };
    let mut watched = watched(&upgrade);
    let quiet = Duration::from_secs(2);
    assert_eq!(postponement(&fixture, &watched).await, None);
    watched.metadata.resource_version = Some("after a status update".to_owned());
    let postponed = postponement(&fixture, &watched).await;
    assert_eq!(postponed, Some(Next::After(quiet)));

    watched.metadata.generation = Some(2);
    assert_eq!(postponement(&fixture, &watched).await, None, "an edit");
    for finalizers in [json!(["of the nodeop-controller"]), json!([])] {
        let node_op = json!({"metadata": {"name": "to-v2", "finalizers": finalizers}});
        fixture.context.node_ops = cache([serde_json::from_value(node_op).unwrap()]);
        assert_eq!(postponement(&fixture, &watched).await, None, "{finalizers}");
    }
    tokio::time::advance(quiet).await;
    assert_eq!(postponement(&fixture, &watched).await, None);
}

/// Returns an upgrade whose name is also its UID. Without a creation time, names give the order.
fn named(name: &str, spec: &str) -> NodeOpUpgrade {
    let mut named = upgrade(spec);
    named.metadata.name = Some(name.to_owned());
    named.metadata.uid = Some(name.to_owned());
    named
}

impl Fixture {
    fn status(&self) -> serde_json::Value {
        let objects = self.objects.lock().unwrap();
        objects.get(&format!("{UPGRADES}/to-v2")).unwrap()["status"].clone()
    }
}

/// Each upgrade may be large, so the result must not hold a copy of any.
#[tokio::test]
async fn reading_stops_at_first_blocking_upgrade() {
    for (prefix, expected_reads) in [("older", 1), ("younger", 10)] {
        let mut upgrades = vec![upgrade("image: v2")];
        let large = format!("image: v3\nexcludePaths: [/{}]", "x".repeat(10_000));
        upgrades.extend((0..10).map(|number| named(&format!("{prefix}-{number}"), &large)));
        let fixture = Fixture::with(&upgrades);
        let observed = observe(&fixture.context, &upgrades[0]).await.unwrap();
        assert!(format!("{:?}", observed.precedence).len() < 500);
        let calls = fixture.server.requests();
        assert_eq!(
            calls
                .iter()
                .filter(|call| call.path.contains(prefix))
                .count(),
            expected_reads
        );
    }
}

#[tokio::test]
async fn unreadable_upgrade_blocks_unless_conflict_is_impossible() {
    let conditions = |name: &str, status: &str| json!([{"type": name, "status": status}]);
    let rejected = conditions("Progressing", "False");
    let restarted = conditions("Complete", "False");
    let started_with = |image| json!({"accepted": {"spec": json!({"image": image}).to_string()}});
    for (change, waits) in [
        (json!({}), true),
        (json!({"spec": {"image": 5, "nodeSelector": 5}}), true),
        (json!({"status": {"phase": 5, "conditions": 5}}), true),
        (
            json!({"status": {"phase": "Completed", "conditions": restarted}}),
            true,
        ),
        (
            json!({"status": {"phase": "Completed", "conditions": rejected}}),
            false,
        ),
        (
            json!({"status": {"conditions": conditions("Failed", "True")}}),
            false,
        ),
        (json!({"spec": {"image": "v2"}}), false),
        (
            json!({"spec": {"image": "v2"}, "status": started_with("v2")}),
            false,
        ),
        (
            json!({"spec": {"image": "v2"}, "status": started_with("v3")}),
            true,
        ),
        (
            json!({"spec": {"nodeSelector": {"matchLabels": {"zone": "b"}}}}),
            false,
        ),
    ] {
        let own = upgrade("image: v2\nnodeSelector: {matchLabels: {zone: a}}");
        let fixture = Fixture::with(&[own.clone(), named("younger", "image: v3")]);
        let path = format!("{UPGRADES}/younger");
        fixture.change(&path, &json!({"spec": {"force": "yes"}}));
        fixture.change(&path, &change);
        let (_, writes) = fixture.reconcile(&own).await;
        let has_started = writes.contains(&"POST nodeops".to_owned());
        assert_eq!(has_started, !waits, "{change}");
    }
}

#[tokio::test]
async fn fixing_or_deleting_unreadable_upgrade_ends_wait() {
    let corrected = json!({"spec": {"force": true}});
    for correction in [Some(corrected), None] {
        let own = upgrade("image: v2");
        let other = named("younger", "image: v3");
        let fixture = Fixture::with(&[own.clone(), other]);
        let path = format!("{UPGRADES}/younger");
        fixture.change(&path, &json!({"spec": {"force": "yes"}}));
        let (next, _) = fixture.reconcile(&own).await;
        assert_eq!(next, Next::After(Duration::from_secs(15)));
        assert_eq!(
            fixture.status()["message"],
            "Waiting for nodeopupgrade/younger in namespace shop, which cannot be read and may be \
             installing another image on the same nodes. Correct the field that its status or its \
             Events name."
        );
        match correction {
            Some(correction) => fixture.change(&path, &correction),
            None => drop(fixture.objects.lock().unwrap().objects.remove(&path)),
        }
        let (_, writes) = fixture.reconcile(&own).await;
        assert!(writes.contains(&"POST nodeops".to_owned()), "{writes:?}");
    }
}

#[tokio::test]
async fn unreadable_later_upgrade_supersedes() {
    for (name, is_superseded) in [("older", false), ("younger", true)] {
        let own = upgrade("image: v2\nincludeNewNodes: true");
        let fixture = Fixture::with(&[own.clone(), named(name, "image: v3")]);
        let finished = json!({"spec": {"force": "yes"}, "status": {"phase": "Completed"}});
        fixture.change(&format!("{UPGRADES}/{name}"), &finished);
        fixture.reconcile(&own).await;
        let superseded_by = &fixture.status()["accepted"]["supersededBy"];
        assert_eq!(superseded_by == "shop/younger", is_superseded, "{name}");
    }
}

#[tokio::test]
async fn restored_upgrade_replaces_orphaned_node_ops() {
    let upgrade = upgrade("image: v1");
    let mut fixture = Fixture::with(std::slice::from_ref(&upgrade));
    let restored = ["to-v2", "to-v2-recovery-12345"].map(|name| {
        let mut node_op = crate::objects::node_op::node_op(&upgrade, &BuildSettings::default());
        node_op.metadata.name = Some(name.to_owned());
        node_op.metadata.uid = Some(name.to_owned());
        node_op.metadata.owner_references = None;
        let objects = &mut fixture.objects.lock().unwrap().objects;
        objects.insert(NODE_OP.replace("to-v2", name), json!(node_op));
        serde_json::from_value(json!({"metadata": node_op.metadata})).unwrap()
    });
    fixture.context.node_ops = cache(restored);
    let (_, writes) = fixture.reconcile(&upgrade).await;
    for expected in [
        "DELETE nodeops/to-v2",
        "DELETE nodeops/to-v2-recovery-12345",
        "POST nodeops",
    ] {
        assert!(writes.iter().any(|write| write == expected), "{writes:?}");
    }
}

#[tokio::test]
async fn node_config_reports_its_result_in_event_and_series() {
    let config = crate::testing::node_config("cloudConfig: first");
    let watched: WatchedConfig =
        serde_json::from_value(json!({"metadata": config.metadata})).unwrap();
    let mut fixture = Fixture::with(&[]);
    fixture.context.configs = ConfigSeries::new(cache([watched.clone()]));
    let node_op = NODE_OP.replace("to-v2", "tuning");
    let path = node_op.replace("nodeops", "nodeconfigs");
    let stored = json!(config);
    fixture.objects.lock().unwrap().objects.insert(path, stored);
    let reconcile = async || {
        let next = node_config::reconcile(&watched, &fixture.context).await;
        next.unwrap()
    };
    reconcile().await;
    let conditions = [("Failed", "True"), ("Progressing", "False")].map(|(name, status)| {
        json!({"type": name, "status": status, "reason": "Stopped", "message": "a has failed",
            "lastTransitionTime": "2026-01-01T00:00:00Z"})
    });
    let failed = json!({"phase": "Failed", "conditions": conditions});
    fixture.change(&node_op, &json!({"status": failed}));
    reconcile().await;
    reconcile().await;
    let calls = fixture.server.requests();
    let events: Vec<_> = calls
        .iter()
        .filter(|call| call.path.contains("/events"))
        .map(|call| json!([call.body["type"], call.body["reason"], call.body["note"]]))
        .collect();
    assert_eq!(events, [json!(["Warning", "ConfigFailed", "a has failed"])]);
    assert_eq!(
        fixture.context.configs.series()[0][0].to_string(),
        "nodeconfig_info{resource_namespace=\"shop\",name=\"tuning\",phase=\"Failed\",\
         state=\"Failed\"} 1"
    );
}
