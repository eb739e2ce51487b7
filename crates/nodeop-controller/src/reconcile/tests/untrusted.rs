//! What tenants and kubelets write is never taken for the controller's own text or facts.

use k8s_openapi::jiff::Timestamp;

use super::*;

/// Returns text that would start a manifest on a line of its own, and take over a terminal.
fn hostile() -> String {
    let padding = "x".repeat(6000);
    format!("{padding}\n---\r\nkind: ClusterRoleBinding\u{1b}[2J\u{9b}1A\u{2028}\u{202e}HOSTILE")
}

fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(values) => values.iter().flat_map(strings).collect(),
        Value::Object(fields) => fields.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// Reconciles, and checks every string in the status and the Events. Returns whether one of them
/// quotes [`hostile`].
async fn is_quoted_safely(world: &mut World, field: &str) -> bool {
    for _ in 0..3 {
        drop(world.reconcile().await);
    }
    let events: Vec<Value> = world
        .paths("/events/")
        .iter()
        .map(|path| world.get(path)["note"].clone())
        .collect();
    let stored = world.get(NODE_OP);
    let written = json!([stored["status"], events]);
    for text in strings(&written) {
        let is_plain = text.chars().all(|c| matches!(c, ' '..='~' | '…'));
        assert!(
            is_plain && text.len() <= 4096,
            "{field}: {:?}",
            text.replace("xx", "")
        );
    }
    drop(world.reconcile().await);
    assert_eq!(
        world.get(NODE_OP),
        stored,
        "{field}: the status is written again"
    );
    written.to_string().contains("xxxx")
}

#[tokio::test(start_paused = true)]
async fn object_text_becomes_one_bounded_line() {
    let text = hostile();
    let node = node_path("a");
    let owner = |field: &str| {
        let owner = json!({"apiVersion": "x.example/v1", "kind": "Db", "name": "db", "uid": "u",
            "controller": true});
        json!({"metadata": {"ownerReferences": [with(owner, &json!({field: text}))]}})
    };
    let not_ready = |field: &str| json!({"status": {"conditions": [{"type": "Ready", "status": "False", field: text}]}});
    let info = |field: &str| json!({"status": {"nodeInfo": {field: text}}});
    let annotated = |key: &str| json!({"metadata": {"annotations": {format!("operator.kairos.io/{key}"): text}}});
    let mut cases = Vec::new();
    for field in ["name", "kind", "apiVersion"] {
        cases.extend([WEB_POD, WEB_PDB].map(|path| (field, path, owner(field))));
    }
    for field in ["message", "reason"] {
        cases.extend([WEB_POD, &node].map(|path| (field, path, not_ready(field))));
    }
    for field in [
        "operatingSystem",
        "architecture",
        "kubeletVersion",
        "bootID",
        "systemUUID",
    ] {
        cases.push((field, &node, info(field)));
    }
    for key in [
        "claimed-by",
        "cordoned-by",
        "next-boot",
        "unverified",
        "workloads",
    ] {
        cases.push((key, &node, annotated(key)));
    }
    let mut quoted = Vec::new();
    for (field, path, change) in cases {
        for paused in [true, false] {
            let mut world = rolling(&["a", "b"], &json!({"paused": paused}));
            add_workload(&world, "a", &json!([]));
            world.reject("/eviction", 500);
            world.patch(path, change.clone());
            for _ in 0..2 {
                if is_quoted_safely(&mut world, field).await {
                    quoted.push(field);
                }
                world.end_pods("-preflight", 0, "");
            }
        }
    }
    for field in ["name", "message", "reason", "operatingSystem"] {
        assert!(quoted.contains(&field), "{field} was never quoted");
    }
}

#[tokio::test(start_paused = true)]
async fn kubelet_text_becomes_one_bounded_line() {
    let text = hostile();
    let container_status = |phase: &str, state: Value| {
        let reported = json!({"image": text, "imageID": text});
        json!({"phase": phase, "containerStatuses": [with(container("nodeop", &state), &reported)]})
    };
    let statuses = [
        container_status("Pending", json!({"waiting": {"reason": text}})),
        container_status(
            "Pending",
            json!({"waiting": {"reason": "ErrImagePull", "message": text}}),
        ),
        container_status(
            "Succeeded",
            json!({"terminated": {"exitCode": 0, "message": text}}),
        ),
        container_status(
            "Failed",
            json!({"terminated": {"exitCode": 1, "message": text}}),
        ),
        container_status(
            "Failed",
            json!({"terminated": {"exitCode": 1, "reason": text}}),
        ),
        json!({"phase": "Failed", "reason": text, "message": text}),
    ];
    for (step, pod) in [
        (NodeStep::Preflight, "-preflight"),
        (NodeStep::Running, "of-job"),
        (NodeStep::Verifying, "-verify"),
    ] {
        let mut is_quoted = false;
        for (index, status) in statuses.iter().enumerate() {
            let mut world = World::new(&with_preflight(reboot()), &["a"]);
            world.reach("a", step).await;
            if step == NodeStep::Running {
                add_pod_of_job(&world, &json!({}));
            }
            world.patch(&world.paths(pod)[0], json!({"status": status}));
            is_quoted |= is_quoted_safely(&mut world, &format!("{pod} {index}")).await;
        }
        assert!(is_quoted, "{pod}");
    }
}

/// NodeRestriction lets a kubelet write all annotations of its Node, and these labels.
#[tokio::test(start_paused = true)]
async fn worker_cannot_promote_itself_to_control_plane() {
    for metadata in [
        json!({"annotations": {"operator.kairos.io/control-plane": "true"}}),
        json!({"annotations": {"node-role.kubernetes.io/control-plane": "true"}}),
        json!({"labels": {"node.k0sproject.io/role": "control-plane"}}),
        json!({"labels": {"node.kubernetes.io/microk8s-controlplane": "microk8s-controlplane"}}),
    ] {
        let mut world = World::new(&reboot(), &["a", "cp-1"]);
        world.patch(&node_path("a"), json!({"metadata": metadata}));
        world.reach("cp-1", NodeStep::Preflight).await;
        // The first preflight to answer decides the digest.
        assert_eq!(count(&world, "-preflight"), 1, "{metadata}");
    }
}

#[tokio::test(start_paused = true)]
async fn restored_completion_time_is_clamped() {
    for time in ["9999-01-01T00:00:00Z", "-000001-01-01T00:00:00Z"] {
        let mut world = World::new(&plain(), &["a"]);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Complete");
        world.reconcile().await.unwrap();
        let mut stored = world.get(NODE_OP);
        let annotation = &mut stored["metadata"]["annotations"][ANNOTATION_FINISHED];
        let record = serde_json::from_str(annotation.as_str().unwrap()).unwrap();
        *annotation = json!(with(record, &json!({"time": time})).to_string());
        stored["status"].take();
        world.put(NODE_OP, stored);
        world.restart();
        world.reconcile().await.unwrap();
        assert_progressing(&world, Reason::Restored, "");
        let finished = world.status().completion_time.unwrap().0;
        assert!(
            (Timestamp::UNIX_EPOCH..=world.now()).contains(&finished),
            "{finished}"
        );
    }
}

/// k0s adds no standard role label to a controller that already has another role.
#[tokio::test(start_paused = true)]
async fn unconfirmed_control_plane_is_not_rebooted_as_worker() {
    for (role, expected) in [
        ("worker", NodePhase::Failed),
        ("control-plane", NodePhase::Running),
    ] {
        let mut world = World::new(&with(reboot(), &json!({"paused": true})), &["a", "b"]);
        let labels = json!({"node.k0sproject.io/role": "control-plane",
            format!("node-role.kubernetes.io/{role}"): "true"});
        world.patch(&node_path("a"), json!({"metadata": {"labels": labels}}));
        world.reconcile().await.unwrap();
        let blockers = world.status().preview.unwrap().blockers;
        world.patch(NODE_OP, json!({"spec": {"paused": false}}));
        settle(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
        for text in [message(&world, "a"), json!(blockers).to_string()] {
            assert_eq!(
                text.contains("kubectl label node a"),
                expected == NodePhase::Failed,
                "{text}"
            );
        }
    }
}
