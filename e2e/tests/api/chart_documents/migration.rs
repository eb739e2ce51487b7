//! Follows the migration guides for users of the Go operator or system-upgrade-controller.

use std::path::{Path, PathBuf};

use e2e::chart;
use e2e::operator::{self, NAMESPACE};
use e2e::supervisor::ProcessHandle;
use e2e::wait::{self, eventually};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::commands_with;
use super::gitops::assert_flux_keeps;
use super::pages::{Piece, pieces};
use super::shell::Shell;
use crate::api::chart_cluster::fixture::Fixture;

const FROM_GO_OPERATOR: &str = "docs/migrate.md";
const FROM_SYSTEM_UPGRADE_CONTROLLER: &str = "docs/system-upgrade-controller.md";
const UNINSTALL: &str = "docs/uninstall.md";
/// The page warns against this command.
const NOT_RUN: &str = "kubectl delete -f install.yaml\n";
/// Lists what the user has in the namespace of the chart, apart from operations.
const USER_OBJECTS: &str = "kubectl get --namespace kairos-operator \
    osartifact/built pvc/built-artifacts secret/signing-keys --no-headers \
    -o custom-columns=:metadata.uid,:metadata.deletionTimestamp";
/// What the guide has to find among the [`objects`], whatever their phases say.
const NODES_IN_PROGRESS: &str = "continues simulated-1 Draining
rebooting simulated-0 Completed
under-way simulated-0 Running
under-way simulated-1 Pending";
const CONTROLLERS: [(&str, &str); 4] = [
    ("nodeop-controller", "--shutdown-grace-seconds=1"),
    ("upgrade-controller", "--shutdown-grace-seconds=1"),
    ("artifact-controller", "--worker-image=worker"),
    ("node-labeller", "--detect-image=detect"),
];

#[tokio::test]
async fn migrates_from_go_operator_and_back() {
    migrate_and_revert("").await;
}

/// `helm uninstall` would delete the namespace, as by default up to v0.4.0.
#[tokio::test]
async fn migrates_from_chart_that_owns_namespace() {
    migrate_and_revert("--set namespace.create=true").await;
}

/// Follows the guide with all objects in the namespace of the Go operator's chart. Nothing may be
/// lost, and nothing may run twice.
async fn migrate_and_revert(helm_values: &str) {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    install_go_operator(&shell, helm_values).await;
    objects(&fixture, &shell).await;
    let user_objects = shell.run("setup", USER_OBJECTS).await;

    let mut running: Vec<ProcessHandle> = Vec::new();
    for piece in read(FROM_GO_OPERATOR) {
        let Piece::Commands(commands) = piece else {
            panic!("a manifest that no test applies")
        };
        if commands == NOT_RUN {
            continue;
        }
        if commands.contains("deployment/operator-kairos-operator") {
            assert_is_refused(&shell, "operator-system/operator-kairos-operator").await;
        }
        let installs = commands.contains("helm install kairos-operator \"$CHART\"");
        if installs {
            is_ready_for_this_operator(&fixture, &shell).await;
        }
        let chart = format!(" {}", stand_in("go-operator").display());
        let for_this_cluster = commands
            .replace("NODE", "simulated-0")
            .replace("--namespace NAMESPACE", "--namespace kairos-operator")
            .replace(" kairos-operator/kairos-operator", &chart);
        let mut output = String::new();
        for name in ["up", "three-at-once"] {
            let named = for_this_cluster.replace("upgrade NAME", &format!("upgrade {name}"));
            output = shell.run(FROM_GO_OPERATOR, &named).await;
            if named == for_this_cluster {
                break;
            }
        }
        if commands.contains(".status.nodeStatuses") {
            assert_eq!(output.trim(), NODES_IN_PROGRESS);
        }
        if installs {
            for (name, argument) in CONTROLLERS {
                running.push(fixture.start(name, &[argument]).await);
            }
            taken_over(&fixture, &shell).await;
        }
        if commands.contains("kubectl delete nodeopupgrades") {
            for process in running.drain(..) {
                process.kill().unwrap();
            }
            fixture.uninstall().await;
        }
    }
    assert!(running.is_empty(), "the page does not remove this operator");
    assert_eq!(shell.run("the end", USER_OBJECTS).await, user_objects);
    assert_only_artifact_is_left(&shell).await;
    assert!(!fixture.knows_verify().await, "the CRDs are still ours");
    // The Go operator is installed again, so this covers the procedure without Helm.
    let kustomize = "kubectl apply -k deploy/default";
    shell.run(FROM_GO_OPERATOR, kustomize).await;
    assert!(fixture.knows_verify().await, "the CRDs were not updated");
    let remove = commands_with(UNINSTALL, "kubectl delete -k");
    shell.run(UNINSTALL, &remove).await;
    assert_eq!(shell.run("the end", USER_OBJECTS).await, user_objects);
    shell.run(FROM_GO_OPERATOR, kustomize).await;
}

/// Installs the Go operator twice, so that the commands for both kinds of installation have
/// something to remove.
async fn install_go_operator(shell: &Shell, helm_values: &str) {
    let [chart, manifests, labeler] = ["go-operator", "go-operator.yaml", "node-labeler.yaml"]
        .map(|name| stand_in(name).display().to_string());
    let install = format!(
        "helm install kairos-operator {chart} --namespace kairos-operator --create-namespace \
         {helm_values}"
    );
    shell.run("setup", &install).await;
    assert_is_refused(shell, "kairos-operator/kairos-operator").await;
    let install = format!(
        "(cat {chart}/crds/*.yaml; echo ---; cat {manifests}) > install.yaml
         kubectl apply --server-side --force-conflicts -f install.yaml
         kubectl apply --namespace kairos-operator -f {labeler}
         kubectl apply --namespace operator-system -f {labeler}"
    );
    shell.run("setup", &install).await;
}

#[tokio::test]
async fn go_operator_is_found_elsewhere_and_without_deployment() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    let chart = stand_in("go-operator");
    let install = |namespace| {
        let chart = chart.display();
        format!(
            "helm install kairos-operator {chart} --namespace {namespace} --create-namespace \
             --set namespace.create=true"
        )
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
                --take-ownership --reset-values --dry-run=server";
    shell.run("check", keep).await;
}

/// Over the official chart, these flags would otherwise delete its namespace.
async fn assert_is_refused(shell: &Shell, object: &str) {
    let install = "! helm upgrade --install kairos-operator \"$CHART\" --namespace kairos-operator \
                   --create-namespace --take-ownership --force-conflicts --reset-values";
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
        "namespace/kairos-operator",
    ] {
        let field = [
            "metadata",
            "annotations",
            "kustomize.toolkit.fluxcd.io/prune",
        ];
        assert_flux_keeps(shell, object, &field, "disabled").await;
    }
    assert!(!fixture.is_cordoned().await);
    let left = "kubectl get --all-namespaces --selector=of=go-operator -o name \
                clusterrolebindings,deployments,daemonsets,jobs,leases,serviceaccounts";
    assert_eq!(shell.run("check", left).await.trim(), "");
    let concurrency = "kubectl get --namespace kairos-operator nodeopupgrades up three-at-once \
                       -o 'jsonpath={.items[*].spec.concurrency}'";
    assert_eq!(shell.run("check", concurrency).await.trim(), "1 3");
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
                let commands = commands
                    .replace("uncordon NODE", "uncordon simulated-0")
                    .replace("PLAN", "os-upgrade");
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
    let api: Api<Job> = Api::namespaced(fixture.client.clone(), NAMESPACE);
    let jobs = api.list(&ListParams::default()).await.unwrap();
    jobs.iter().map(ResourceExt::name_any).collect()
}

/// Creates objects as the Go operator leaves them, in the namespace of its chart. Only the running
/// NodeOp still has a Job.
async fn objects(fixture: &Fixture, shell: &Shell) {
    let text = include_str!("migration/objects.yaml");
    for manifest in serde_saphyr::from_multiple::<Value>(text).unwrap() {
        let created = fixture.create(NAMESPACE, manifest.clone()).await;
        let name = created.name_any();
        if let Some(status) = manifest.get("status") {
            let patch = format!(
                "kubectl --namespace {NAMESPACE} patch {kind} {name} --subresource=status \
                 --type=merge --patch '{status}'",
                kind = manifest["kind"],
                status = json!({"status": status}),
            );
            shell.run("setup", &patch).await;
        }
        if name == "under-way" {
            let job = old_job(&created.uid().unwrap());
            fixture.create(NAMESPACE, job).await;
        }
    }
    // A failed operation has left this cordon.
    shell.run("setup", "kubectl cordon simulated-0").await;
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
async fn taken_over(fixture: &Fixture, shell: &Shell) {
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
    let results = "kubectl get --namespace kairos-operator nodeops,nodeopupgrades,osartifacts \
        -o 'jsonpath={range .items[*]}{.metadata.name} {.status.phase} \
        {.status.conditions[?(@.type==\"Ready\")].reason}, {end}'";
    let expected = "continues Failed Adopted, done Completed Adopted, rebooting Failed Adopted, \
        under-way Failed Adopted, no-system Failed InvalidSpec, three-at-once Completed Completed, \
        up Completed Completed, built Ready Adopted,";
    let mut found = String::new();
    wait::until(async || {
        found = shell.run("check", results).await;
        found.trim() == expected
    })
    .await;
    assert_eq!(found.trim(), expected);
    assert_eq!(jobs(fixture).await, ["old-job"]);
    let fields = "kubectl get --namespace kairos-operator nodeop/done nodeopupgrade/up \
        osartifact/built -o 'jsonpath={.items[*].spec.jobTTLSecondsAfterFinished} \
        {.items[*].spec.tolerations[*].key} {.items[*].spec.artifacts.disk.stateSlots}'";
    assert_eq!(shell.run("check", fields).await.trim(), "0 604800 pool 2");
    // The chart takes a namespace with the Go operator's marks for one that Helm would delete.
    let update = "helm upgrade kairos-operator \"$CHART\" --namespace kairos-operator \
                  --reset-then-reuse-values --dry-run=server";
    shell.run("check", update).await;
}
