//! Tests that the nodeop-controller's memory usage does not depend on what tenants write or send.

use api_types::names::LABEL_NODEOP;
use e2e::cluster::Cluster;
use e2e::tasks::{STAGES, chosen_node};
use e2e::wait::eventually;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::fixture::{Fixture, NODEOP_CONTROLLER, TENANT, log, peak_memory};

const MAX_MEMORY_MIB: u64 = 100;

#[tokio::test(flavor = "multi_thread")]
async fn large_jobs_and_admin_flood_stay_bounded() {
    let fixture = Fixture::start().await;
    let container = json!({"name": "a", "image": "a", "args": ["x".repeat(800_000)]});
    let mut job = json!({
        "metadata": {
            "labels": {LABEL_NODEOP: "x"},
            "annotations": {"large": "x".repeat(200_000)},
        },
        "spec": {
            "suspend": true,
            "template": {"spec": {"restartPolicy": "Never", "containers": [container]}},
        },
    });
    for index in 0..200 {
        job["metadata"]["name"] = json!(format!("large-{index}"));
        let path = format!("/apis/batch/v1/namespaces/{TENANT}/jobs");
        fixture.post(&path, &job).await;
    }
    let controller = fixture.start_controller(NODEOP_CONTROLLER).await;
    fixture.create_node_op("first", json!({})).await;
    fixture.status_has("first", "phase", "Completed").await;
    let after_jobs = peak_memory(&controller);

    let address = eventually("the log has the admin address", async || {
        let log = log(&controller);
        let (_, rest) = log.split_once("admin_address=")?;
        rest.split_whitespace().next().map(str::to_owned)
    })
    .await;
    let unfinished = format!("GET / HTTP/1.1\r\nhost: {}", "x".repeat(400_000));
    let mut connections = Vec::new();
    // Stays below the usual limit of 1,024 open files.
    for _ in 0..800 {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        // The server may close the connection early.
        drop(stream.write_all(unfinished.as_bytes()).await);
        connections.push(stream);
    }
    fixture.create_node_op("second", json!({})).await;
    fixture.status_has("second", "phase", "Completed").await;
    let after_flood = peak_memory(&controller);

    println!("peak memory: {after_jobs} MiB after the Jobs, {after_flood} MiB after the flood");
    assert!(after_flood < MAX_MEMORY_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_many_large_pods_stays_bounded() {
    const NODES: usize = 12;
    let node = |number| {
        let mut node = chosen_node();
        node.metadata.name = Some(format!("node-{number}"));
        node
    };
    // The tenant's Pods never finish.
    let selector = "    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}\n";
    let other_namespaces = "    - {key: .metadata.namespace, operator: NotIn, values: [tenant]}\n";
    let stages = STAGES.replace(selector, &format!("{selector}{other_namespaces}"));
    let nodes = Cluster::builder().simulated_nodes_with(NODES, node);
    let fixture = Fixture::start_with(nodes.stages(stages)).await;

    let volume = |number| json!({"name": format!("v{number}"), "emptyDir": {}});
    let volumes: Vec<_> = (0..140).map(volume).collect();
    for number in 0..NODES {
        // The API server escapes each of these characters with six bytes.
        for (index, args) in ["<".repeat(400_000)]
            .into_iter()
            .chain(vec![String::new(); 19])
            .enumerate()
        {
            let containers = [json!({"name": "a", "image": "a", "args": [args]})];
            let node = format!("node-{number}");
            let pod = json!({
                "metadata": {"name": format!("large-{number}-{index}")},
                "spec": {"nodeName": node, "containers": containers, "volumes": volumes},
            });
            let path = format!("/api/v1/namespaces/{TENANT}/pods");
            fixture.post(&path, &pod).await;
        }
    }
    let controller = fixture.start_controller(NODEOP_CONTROLLER).await;
    let spec = json!({"concurrency": 0, "drainOptions": {"enabled": true}});
    fixture.create_node_op("drain", spec).await;
    let node_op = fixture.status_has("drain", "phase", "Failed").await;
    for entry in node_op["status"]["nodeStatuses"]
        .as_object()
        .unwrap()
        .values()
    {
        assert_eq!(entry["reason"], "DrainForbidden", "{entry}");
    }
    assert_eq!(node_op["status"]["summary"]["failed"], NODES);
    let peak = peak_memory(&controller);
    println!("peak memory: {peak} MiB");
    assert!(peak < MAX_MEMORY_MIB);
}
