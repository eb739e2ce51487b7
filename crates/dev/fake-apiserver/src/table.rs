//! The table that the API server makes of a list of Nodes.

use serde_json::{Value, json};

/// Returns the table of these Nodes, with the columns that the plugin reads.
pub fn node_table(nodes: &Value) -> Value {
    let rows: Vec<Value> = nodes.as_array().into_iter().flatten().map(row).collect();
    json!({
        "kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "rows": rows,
        "columnDefinitions": [{"name": "Name"}, {"name": "Status"}, {"name": "Version"}],
    })
}

fn row(node: &Value) -> Value {
    let ready = node["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|condition| condition["type"] == "Ready");
    let readiness = match ready {
        Some(ready) if ready["status"] == "True" => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    let status = if node["spec"]["unschedulable"] == true {
        format!("{readiness},SchedulingDisabled")
    } else {
        readiness.to_owned()
    };
    let version = node["status"]["nodeInfo"]["kubeletVersion"].as_str();
    json!({
        "cells": [node["metadata"]["name"], status, version.unwrap_or_default()],
        "object": {"metadata": node["metadata"]},
    })
}
