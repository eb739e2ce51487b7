//! Fills a cluster with workloads.

use anyhow::ensure;
use e2e::wait;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::{Namespace, Pod, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use serde_json::{Value, json};

use crate::arguments::{Shape, Size};
use crate::fixture::{Fixture, Kind, TIMEOUT};
use crate::objects::{LABEL_HOSTNAME, template, worker_name};

const REPLICAS: usize = 5;
const NAMESPACES: usize = 20;
const DAEMON_SETS: usize = 2;

/// A Deployment whose Pods are on given nodes.
pub(crate) struct Placed {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// The node of each replica.
    pub(crate) nodes: Vec<String>,
    pub(crate) has_pdb: bool,
    /// The only node that takes replacements.
    pub(crate) destination: Option<String>,
}

/// Returns the number of workers that have the Pods of Deployments. The others are spare.
pub(crate) fn busy_nodes(size: Size) -> usize {
    (2 * size.nodes).div_ceil(3)
}

/// Returns the namespace of one of `count` workloads.
pub(crate) fn namespace(shape: Shape, index: usize, count: usize) -> String {
    match shape {
        Shape::Deployments => format!("team-{}", index * NAMESPACES / count),
        Shape::StatefulSets => "team-0".to_owned(),
    }
}

/// Creates the workloads of the fixture's size and shape, and waits until they are Ready.
pub(crate) async fn fill(fixture: &Fixture) -> anyhow::Result<()> {
    let Fixture { size, shape, .. } = *fixture;
    let mut names: Vec<String> = (0..NAMESPACES)
        .map(|index| namespace(shape, index, NAMESPACES))
        .collect();
    names.dedup();
    let namespaces = names.iter().map(|name| json!({"metadata": {"name": name}}));
    fixture.create_all::<Namespace>(namespaces).await?;
    let in_use = ListParams::default().fields("metadata.name=default");
    let has_accounts = wait::until(async || {
        let accounts = fixture
            .list::<ServiceAccount>(&in_use)
            .await
            .unwrap_or_default();
        let has_account = |name: &str| {
            accounts
                .iter()
                .any(|found| found["metadata"]["namespace"] == name)
        };
        names.iter().map(String::as_str).all(has_account)
    });
    ensure!(has_accounts.await, "the namespaces have no ServiceAccounts");
    match shape {
        Shape::Deployments => deploy(fixture, &deployments(size)).await,
        Shape::StatefulSets => deploy_stateful_sets(fixture).await,
    }
}

/// At every size, the Pods of a node belong to different Deployments in different namespaces.
fn deployments(size: Size) -> Vec<Placed> {
    let count = size.pods / REPLICAS;
    let busy = busy_nodes(size);
    (0..count)
        .map(|index| Placed {
            namespace: namespace(Shape::Deployments, index, count),
            name: format!("app-{index}"),
            nodes: (0..REPLICAS)
                .map(|replica| worker_name((index + replica * busy / REPLICAS) % busy))
                .collect(),
            has_pdb: index % 2 == 0,
            destination: None,
        })
        .collect()
}

/// Creates the Pods first, and then the owners that adopt them. That gives each run the same
/// placement, and takes far fewer writes than the scheduler would.
pub(crate) async fn deploy(fixture: &Fixture, workloads: &[Placed]) -> anyhow::Result<()> {
    let template_with_hash = |workload: &Placed| {
        let mut template = template(&workload.name);
        template["metadata"]["labels"]["pod-template-hash"] = json!("7d9c5b6f84");
        template
    };
    let pods = workloads.iter().flat_map(|workload| {
        workload.nodes.iter().map(move |node| {
            let mut pod = template_with_hash(workload);
            pod["metadata"]["generateName"] = json!(format!("{}-7d9c5b6f84-", workload.name));
            pod["metadata"]["namespace"] = json!(workload.namespace);
            pod["spec"]["nodeName"] = json!(node);
            pod
        })
    });
    fixture.create_all::<Pod>(pods).await?;
    let pending = ListParams::default().fields("status.phase=Pending");
    fixture.until_none::<Pod>(&pending).await?;
    let owner = |workload: &Placed, name: &str, mut template: Value| {
        if let Some(node) = &workload.destination {
            template["spec"]["nodeSelector"] = json!({LABEL_HOSTNAME: node});
        }
        owner(
            &workload.namespace,
            name,
            template,
            Some(workload.nodes.len()),
        )
    };
    let sets = workloads.iter().map(|workload| {
        let name = format!("{}-7d9c5b6f84", workload.name);
        owner(workload, &name, template_with_hash(workload))
    });
    fixture.create_all::<ReplicaSet>(sets).await?;
    until_ready::<ReplicaSet>(fixture, "/status/readyReplicas", "/spec/replicas").await?;
    let deployments = workloads
        .iter()
        .map(|workload| owner(workload, &workload.name, template(&workload.name)));
    fixture.create_all::<Deployment>(deployments).await?;
    let pdbs = workloads
        .iter()
        .filter(|workload| workload.has_pdb)
        .map(|workload| pdb(&workload.namespace, &workload.name));
    fixture.create_all::<PodDisruptionBudget>(pdbs).await?;
    until_all_ready(fixture).await
}

/// Leaves the placement to the scheduler.
async fn deploy_stateful_sets(fixture: &Fixture) -> anyhow::Result<()> {
    let size = fixture.size;
    let namespace = namespace(Shape::StatefulSets, 0, 1);
    let daemon_sets = (0..DAEMON_SETS)
        .map(|index| format!("daemon-{index}"))
        .map(|name| owner(&namespace, &name, template(&name), None));
    fixture.create_all::<DaemonSet>(daemon_sets).await?;
    let names: Vec<String> = (0..(size.pods - DAEMON_SETS * size.nodes) / REPLICAS)
        .map(|index| format!("database-{index}"))
        .collect();
    let sets = names.iter().map(|name| {
        let mut set = owner(&namespace, name, template(name), Some(REPLICAS));
        set["spec"]["podManagementPolicy"] = json!("Parallel");
        set
    });
    fixture.create_all::<StatefulSet>(sets).await?;
    until_all_ready(fixture).await?;
    let pdbs = names.iter().step_by(2).map(|name| pdb(&namespace, name));
    fixture.create_all::<PodDisruptionBudget>(pdbs).await?;
    until_all_ready(fixture).await
}

fn owner(namespace: &str, name: &str, template: Value, replicas: Option<usize>) -> Value {
    let labels = template["metadata"]["labels"].clone();
    let mut owner = json!({
        "metadata": {"namespace": namespace, "name": name, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}},
    });
    owner["spec"]["template"] = template;
    if let Some(replicas) = replicas {
        owner["spec"]["replicas"] = json!(replicas);
    }
    owner
}

fn pdb(namespace: &str, name: &str) -> Value {
    json!({
        "metadata": {"namespace": namespace, "name": name},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": name}}},
    })
}

/// Waits until the status of every workload and PDB shows all replicas as Ready.
pub(crate) async fn until_all_ready(fixture: &Fixture) -> anyhow::Result<()> {
    let allowed = "/status/disruptionsAllowed";
    until_ready::<PodDisruptionBudget>(fixture, allowed, "/spec/maxUnavailable").await?;
    until_ready::<Deployment>(fixture, "/status/readyReplicas", "/spec/replicas").await?;
    until_ready::<StatefulSet>(fixture, "/status/readyReplicas", "/spec/replicas").await?;
    until_ready::<DaemonSet>(
        fixture,
        "/status/numberReady",
        "/status/desiredNumberScheduled",
    )
    .await
}

/// Waits until two fields are equal in each object of a kind.
async fn until_ready<K: Kind>(fixture: &Fixture, found: &str, wanted: &str) -> anyhow::Result<()> {
    let is_ready = |object: &Value| {
        object["status"]["observedGeneration"] == object["metadata"]["generation"]
            && object.pointer(found) == object.pointer(wanted)
    };
    let are_ready = wait::within(TIMEOUT, async || {
        let objects = fixture.list::<K>(&ListParams::default()).await;
        objects.is_ok_and(|objects| objects.iter().all(is_ready))
    });
    ensure!(are_ready.await, "not every {} is Ready", K::kind(&()));
    Ok(())
}
