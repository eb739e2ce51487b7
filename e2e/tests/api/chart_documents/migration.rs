//! Follows the migration guides for users of the Go operator or system-upgrade-controller.

use std::path::{Path, PathBuf};

use api_types::names::FINALIZER_GO_OPERATOR_NODEOP;
use api_types::nodeop::{NodeOp, Phase};
use api_types::nodeopupgrade::NodeOpUpgrade;
use api_types::osartifact::OSArtifact;
use e2e::chart;
use e2e::operator::{self, NAMESPACE};
use e2e::supervisor::ProcessHandle;
use e2e::wait::eventually;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::gitops::assert_flux_keeps;
use super::pages::{Piece, pieces};
use super::shell::Shell;
use crate::api::chart_cluster::fixture::Fixture;

const FROM_GO_OPERATOR: &str = "docs/migrate.md";
const FROM_SYSTEM_UPGRADE_CONTROLLER: &str = "docs/system-upgrade-controller.md";
/// The page warns against the first two commands. The third is an alternative to the installation
/// with Helm, so it runs last.
const NOT_RUN: [&str; 3] = [
    "kubectl delete -f install.yaml\n",
    "kubectl delete -k deploy/default\n",
    "kubectl apply -k deploy/default\n",
];
/// Removes this operator, if it was installed without Helm.
const REMOVE: &str =
    "kubectl delete namespace kairos-operator kairos-operator-detect --ignore-not-found\n";
const CONTROLLERS: [(&str, &str); 4] = [
    ("nodeop-controller", "--shutdown-grace-seconds=1"),
    ("upgrade-controller", "--shutdown-grace-seconds=1"),
    ("artifact-controller", "--worker-image=worker"),
    ("node-labeller", "--detect-image=detect"),
];

/// Nothing may run twice.
#[tokio::test]
async fn migrates_from_go_operator_and_back() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    // The Go operator is installed twice here, so that the commands for both kinds of installation
    // have something to remove.
    let chart = stand_in("go-operator");
    let manifests = stand_in("go-operator.yaml");
    let install = format!(
        "helm install kairos-operator {} --namespace kairos-operator --create-namespace",
        chart.display()
    );
    shell.run("setup", &install).await;
    assert_is_refused(&shell, "kairos-operator/kairos-operator").await;
    let install = format!(
        "(cat {chart}/crds/*.yaml; echo ---; cat {manifests}) > install.yaml\n\
         kubectl apply --server-side --force-conflicts -f install.yaml",
        chart = chart.display(),
        manifests = manifests.display(),
    );
    shell.run("setup", &install).await;
    objects(&fixture).await;
    // A failed operation has left this cordon.
    shell.run("setup", "kubectl cordon simulated-0").await;

    let mut running: Vec<ProcessHandle> = Vec::new();
    for piece in read(FROM_GO_OPERATOR) {
        let Piece::Commands(commands) = piece else {
            panic!("a manifest that no test applies")
        };
        if NOT_RUN.contains(&&*commands) {
            continue;
        }
        if commands.contains("delete nodeopupgrades,nodeops --all") {
            assert_eq!(jobs(&fixture).await, ["old-job"], "Jobs of ours");
        }
        if commands.contains("kubectl delete namespace kairos-operator") {
            for process in running.drain(..) {
                process.kill().unwrap();
            }
        }
        let for_this_cluster = commands
            .replace("NODE", "simulated-0")
            .replace(
                "NAMESPACE patch nodeopupgrade NAME",
                "default patch nodeopupgrade up",
            )
            .replace(
                " kairos-operator/kairos-operator",
                &format!(" {}", chart.display()),
            );
        if commands.contains("deployment/operator-kairos-operator") {
            assert_is_refused(&shell, "operator-system/operator-kairos-operator").await;
        }
        let installs = commands.contains("helm install kairos-operator \"$CHART\"");
        if installs {
            is_ready_for_this_operator(&fixture, &shell).await;
        }
        shell.run(FROM_GO_OPERATOR, &for_this_cluster).await;
        if installs {
            for (name, argument) in CONTROLLERS {
                running.push(fixture.start(name, &[argument]).await);
            }
            taken_over(&fixture).await;
        }
    }
    assert!(running.is_empty(), "the page does not remove this operator");
    assert_only_artifact_is_left(&shell).await;
    assert!(!fixture.knows_verify().await, "the CRDs are still ours");
    // The Go operator is installed again, so this covers the procedure without Helm.
    let kustomize = "kubectl apply -k deploy/default";
    shell.run(FROM_GO_OPERATOR, kustomize).await;
    assert!(fixture.knows_verify().await, "the CRDs were not updated");
    let page = std::fs::read_to_string(chart::root().join(FROM_GO_OPERATOR)).unwrap();
    assert!(page.contains(REMOVE), "the page has another command");
    shell.run(FROM_GO_OPERATOR, REMOVE).await;
    assert_only_artifact_is_left(&shell).await;
    shell.run(FROM_GO_OPERATOR, kustomize).await;
}

#[tokio::test]
async fn go_operator_is_found_elsewhere_and_without_deployment() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    let chart = stand_in("go-operator");
    let install = |namespace| {
        let chart = chart.display();
        format!("helm install kairos-operator {chart} --namespace {namespace} --create-namespace")
    };
    shell.run("setup", &install("kairos-system")).await;
    assert_is_refused(&shell, "kairos-system/kairos-operator").await;
    shell.run("setup", &install("kairos-operator")).await;
    let delete = "kubectl delete deployments --all --all-namespaces";
    shell.run("setup", delete).await;
    assert_is_refused(&shell, "namespace kairos-operator").await;
    // Helm does not delete a namespace with this annotation.
    let keep = "kubectl annotate namespace kairos-operator helm.sh/resource-policy=keep\n\
                helm upgrade kairos-operator \"$CHART\" --namespace kairos-operator \
                --take-ownership --dry-run=server";
    shell.run("check", keep).await;
}

/// Over the official chart, these flags would otherwise delete its namespace.
async fn assert_is_refused(shell: &Shell, object: &str) {
    let install = "! helm upgrade --install kairos-operator \"$CHART\" --namespace kairos-operator \
                   --create-namespace --take-ownership --force-conflicts";
    let error = shell.run("check", install).await;
    assert!(error.contains(object), "{error}");
    assert!(error.contains(FROM_GO_OPERATOR), "{error}");
}

/// Checks what the steps before the installation promise.
async fn is_ready_for_this_operator(fixture: &Fixture, shell: &Shell) {
    for object in [
        "crd/nodeops.operator.kairos.io",
        "crd/nodeopupgrades.operator.kairos.io",
        "crd/osartifacts.build.kairos.io",
        "namespace/operator-system",
    ] {
        let field = [
            "metadata",
            "annotations",
            "kustomize.toolkit.fluxcd.io/prune",
        ];
        assert_flux_keeps(shell, object, &field, "disabled").await;
    }
    assert!(!fixture.is_cordoned().await);
    let bindings = "kubectl get clusterrolebindings --selector=of=go-operator -o name";
    assert_eq!(shell.run("check", bindings).await.trim(), "");
    let concurrency = "kubectl get nodeopupgrade up -o jsonpath={.spec.concurrency}";
    assert_eq!(shell.run("check", concurrency).await.trim(), "1");
}

async fn assert_only_artifact_is_left(shell: &Shell) {
    let list = "kubectl get nodeopupgrades,nodeops,osartifacts --all-namespaces -o name";
    let left = shell.run("the end", list).await;
    assert_eq!(left.trim(), "osartifact.build.kairos.io/built");
}

#[tokio::test]
async fn migrates_from_system_upgrade_controller() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    // Another test runs the commands of the page that the last step names.
    operator::install(fixture.cluster, &["nodeop-controller"])
        .await
        .unwrap();
    let stand_in = stand_in("system-upgrade-controller.yaml");
    let text = std::fs::read_to_string(stand_in).unwrap();
    fixture.cluster.apply_yaml(&text).await.unwrap();
    let (plans, others): (Vec<Piece>, Vec<Piece>) = read(FROM_SYSTEM_UPGRADE_CONTROLLER)
        .into_iter()
        .partition(|piece| matches!(piece, Piece::Manifest(text) if text.contains("kind: Plan\n")));
    for plan in plans {
        let Piece::Manifest(plan) = plan else {
            continue;
        };
        fixture.cluster.apply_yaml(&plan).await.unwrap();
        // The real system-upgrade-controller sets this condition when no node is left.
        let complete = r#"{"status":{"conditions":[{"type":"Complete","status":"True"}]}}"#;
        let command = format!(
            "kubectl --namespace system-upgrade patch plan os-upgrade --subresource=status \
             --type=merge --patch '{complete}'"
        );
        shell.run("setup", &command).await;
    }
    for piece in others {
        match piece {
            Piece::Commands(commands) => {
                let commands = commands.replace("uncordon NODE", "uncordon simulated-0");
                shell.run(FROM_SYSTEM_UPGRADE_CONTROLLER, &commands).await;
            }
            Piece::Manifest(manifest) => {
                shell.apply(FROM_SYSTEM_UPGRADE_CONTROLLER, &manifest).await;
            }
        }
    }
    let all = fixture.everything().await;
    let left: Vec<&String> = all
        .iter()
        .filter(|line| line.contains("system-upgrade"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

fn read(page: &str) -> Vec<Piece> {
    pieces(&std::fs::read_to_string(chart::root().join(page)).unwrap())
}

fn stand_in(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/api/chart_documents/migration")
        .join(name)
}

async fn jobs(fixture: &Fixture) -> Vec<String> {
    let api: Api<Job> = Api::all(fixture.client.clone());
    let jobs = api.list(&ListParams::default()).await.unwrap();
    jobs.iter().map(ResourceExt::name_any).collect()
}

/// Creates objects as the Go operator leaves them: a NodeOpUpgrade, an OSArtifact, a finished
/// NodeOp whose Job is gone, and a running NodeOp with a Job.
async fn objects(fixture: &Fixture) {
    for (name, status) in [
        (
            "done",
            json!({"phase": "Completed", "nodeStatuses": {
                "simulated-0": {
                    "phase": "Completed", "jobName": "done-job", "rebootStatus": "completed",
                },
            }}),
        ),
        (
            "under-way",
            json!({"phase": "Running", "nodeStatuses": {
                "simulated-0": {
                    "phase": "Running", "jobName": "old-job", "rebootStatus": "not-requested",
                },
                "simulated-1": {"phase": "Pending"},
            }}),
        ),
    ] {
        let manifest = json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
            "metadata": {"name": name, "finalizers": [FINALIZER_GO_OPERATOR_NODEOP]},
            "spec": {"command": ["run"]},
        });
        let created = fixture.create("default", manifest).await;
        let api: Api<NodeOp> = Api::namespaced(fixture.client.clone(), "default");
        let patch = Patch::Merge(json!({"status": status}));
        api.patch_status(name, &PatchParams::default(), &patch)
            .await
            .unwrap();
        if name == "under-way" {
            fixture
                .create("default", old_job(&created.uid().unwrap()))
                .await;
        }
    }
    let upgrade = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "up"},
        "spec": {"image": "quay.io/kairos/opensuse:v3.6.0"},
    });
    fixture.create("default", upgrade).await;
    let api: Api<NodeOpUpgrade> = Api::namespaced(fixture.client.clone(), "default");
    let status = json!({"status": {"phase": "Completed", "nodeOpName": "up"}});
    api.patch_status("up", &PatchParams::default(), &Patch::Merge(status))
        .await
        .unwrap();
    let artifact = json!({
        "apiVersion": "build.kairos.io/v1alpha2", "kind": "OSArtifact",
        "metadata": {"name": "built"},
        "spec": {"image": {"ref": "quay.io/kairos/hadron:v1"}, "artifacts": {"iso": true}},
    });
    fixture.create("default", artifact).await;
    let api: Api<OSArtifact> = Api::namespaced(fixture.client.clone(), "default");
    let status = json!({"status": {"phase": "Ready"}});
    api.patch_status("built", &PatchParams::default(), &Patch::Merge(status))
        .await
        .unwrap();
}

/// Returns a Job as the Go operator creates it.
fn old_job(owner: &str) -> Value {
    json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": {
            "name": "old-job",
            "labels": {"kairos.io/nodeop": "under-way", "kairos.io/node": "simulated-0"},
            "ownerReferences": [{
                "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp", "name": "under-way",
                "uid": owner,
                "controller": true,
            }],
        },
        "spec": {"template": {"spec": {
            "restartPolicy": "Never", "nodeName": "simulated-0",
            "containers": [{"name": "nodeop", "image": "busybox", "command": ["run"]}],
        }}},
    })
}

/// Checks that each Lease gets a holder, and that the controllers give old NodeOps a result instead
/// of running them.
async fn taken_over(fixture: &Fixture) {
    let leases: Api<Lease> = Api::namespaced(fixture.client.clone(), NAMESPACE);
    eventually("each Lease has a holder", async || {
        let listed = leases.list(&ListParams::default()).await.unwrap();
        (listed
            .items
            .iter()
            .filter(|lease| {
                let holder = lease
                    .spec
                    .as_ref()
                    .and_then(|spec| spec.holder_identity.as_deref());
                holder.is_some_and(|holder| !holder.is_empty())
            })
            .count()
            == CONTROLLERS.len())
        .then_some(())
    })
    .await;
    // Before a controller acquires its Lease, it checks whether the Go operator's Lease is held.
    for (name, _) in CONTROLLERS {
        let requests = fixture.cluster.audit_of(&operator::user(name)).unwrap();
        let reads = requests
            .verb("get")
            .resource("leases")
            .namespace("operator-system")
            .name("ce9721c3.kairos.io");
        assert!(reads.count() > 0, "{name}");
    }
    let api: Api<NodeOp> = Api::namespaced(fixture.client.clone(), "default");
    for (name, phase) in [("done", Phase::Completed), ("under-way", Phase::Failed)] {
        eventually("the Go operator's NodeOp is adopted", async || {
            let status = api.get(name).await.unwrap().status.unwrap();
            let adopted = status
                .conditions
                .iter()
                .any(|condition| condition.reason == "Adopted");
            (status.phase == Some(phase) && adopted).then_some(())
        })
        .await;
    }
}
