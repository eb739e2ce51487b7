//! Runs every command and applies every manifest in the documentation as written.

mod changelog;
mod gitops;
mod migration;
mod pages;
mod shell;
mod uninstall;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use e2e::chart;
use e2e::cluster::simulated_node;
use e2e::wait::eventually;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use crate::api::chart_cluster::fixture::Fixture;
use pages::{Piece, commands_of_notes, pieces};
use shell::Shell;

/// The pages in reading order. The last page removes the operator.
const PAGES: &[&str] = &[
    "README.md",
    "docs/install.md",
    "docs/monitoring.md",
    "docs/registries.md",
    "docs/one-node.md",
    "docs/auto-update.md",
    "docs/k0s.md",
    "docs/nodeop.md",
    "docs/configuration.md",
    "docs/reference/nodeconfig.md",
    "docs/reference/nodeop.md",
    "docs/upgrade.md",
    "docs/reference/nodeopupgrade.md",
    "docs/how-upgrades-work.md",
    "docs/drains.md",
    "docs/images.md",
    "docs/kubernetes-version.md",
    "docs/rollback.md",
    "docs/rollouts.md",
    "docs/tested.md",
    "CONTRIBUTING.md",
    "docs/contributing/testing.md",
    "ARCHITECTURE.md",
    "SECURITY.md",
    "docs/kubectl.md",
    "docs/labels.md",
    "docs/osartifacts.md",
    "docs/reference/osartifact.md",
    "docs/weekly-rebuild.md",
    "docs/trusted-boot.md",
    "docs/metrics.md",
    "docs/gitops.md",
    "docs/troubleshooting.md",
    "docs/reasons.md",
    "charts/kairos-operator/README.md",
    "docs/uninstall.md",
];
/// Pages that have their own test, or only repeat what other tests check.
const OTHER_PAGES: &[&str] = &[
    "CHANGELOG.md",
    "docs/README.md",
    "docs/guarantees.md",
    "docs/migrate.md",
    "docs/performance.md",
    "docs/system-upgrade-controller.md",
];
/// Commands that would break later commands, or need an operation that has finished: the prefix of
/// each, and the test that runs it.
const ELSEWHERE: [(&str, &str); 9] = [
    (
        "kubectl kairos status kairos --watch",
        "watch_redraws_terminal_and_logs_to_pipe",
    ),
    (
        "kubectl kairos retry ",
        "retry_selects_failed_nodes_despite_labels",
    ),
    ("kubectl kairos logs kairos", "logs_come_from_own_pods"),
    ("kubectl kairos logs hello", "logs_come_from_own_pods"),
    (
        "kubectl apply -f deploy/crds",
        "chart_installs_beside_applied_crds",
    ),
    (
        "kubectl apply -k deploy/default",
        "apply_is_repeatable_and_delete_cleans_up",
    ),
    (
        "kubectl delete -k deploy/default",
        "kustomize_removal_keeps_built_files",
    ),
    (
        "helm install kairos-operator \"$CHART\" --namespace kairos-operator \
         --create-namespace --take-ownership",
        "foreign_crds_are_adopted_on_request",
    ),
    (
        "kubectl delete --cascade=foreground",
        "deleting_node_op_ends_jobs",
    ),
];
const NAMESPACE: &str = "default";
/// The API server publishes the schemas of new CRDs some seconds after it has accepted them, and
/// `kubectl explain` fails until then.
const WAIT_FOR_SCHEMAS: &str = "for kind in nodeop nodeconfig nodeopupgrade osartifact; do
  for attempt in $(seq 240); do kubectl explain $kind.spec && break; sleep 1; done
done";
/// Simulated nodes cannot confirm a change, so the example selects none. `kubectl apply` keeps a
/// field that only `kubectl create` has set.
const CREATE_NODE_CONFIG: &str = r#"kubectl get nodeconfig tuning ||
  kubectl patch --local -f deploy/examples/nodeconfig.yaml --type=merge -o yaml \
    -p '{"spec": {"nodeSelector": {"matchLabels": {"example.com/none": ""}}}}' |
  kubectl create -f -"#;

#[tokio::test]
async fn documented_commands_and_manifests_work() {
    let fixture = Fixture::new().await;
    // docs/monitoring.md switches the alerts on, and docs/gitops.md and the examples have
    // manifests of Flux, Argo CD and k3s.
    for crds in [
        include_str!("../chart_cluster/monitoring.yaml"),
        include_str!("git.yaml"),
    ] {
        fixture.cluster.apply_yaml(crds).await.unwrap();
    }
    let shell = Shell::new(&fixture);
    let install = commands_with("README.md", "helm install");
    let notes = shell.run("README.md", &install).await;
    shell.run("README.md", WAIT_FOR_SCHEMAS).await;
    // The Pods of simulated nodes run nothing, so the controllers run as processes.
    let controllers = start(&fixture).await;
    let reboots = tokio::spawn(simulate_reboots(fixture.client.clone()));
    // The chart's README starts with the same command for any chart.
    let same = install.replace("charts/kairos-operator", "\"$CHART\"");
    let mut known = BTreeSet::from([install, same]);
    for command in commands_of_notes(&notes) {
        // This upgrade would occupy the nodes that the pages need.
        let is_upgrade = command.starts_with("kubectl kairos upgrade");
        let dry_run = if is_upgrade && !command.contains("--preview") {
            " --dry-run=client"
        } else {
            ""
        };
        let line = fill_placeholders(&fixture, &format!("{command}{dry_run}")).await;
        shell.run("NOTES.txt", &line).await;
        known.insert(command.to_owned());
    }
    assert!(known.len() > 5, "{notes}");
    assert!(notes.contains("  kubectl kairos upgrade IMAGE"), "{notes}");
    for destructive in ["kubectl delete", "helm uninstall"] {
        assert!(!notes.contains(destructive), "{notes}");
    }
    for example in std::fs::read_dir(chart::root().join("deploy/examples")).unwrap() {
        let path = example.unwrap().path();
        // A page applies each kustomization.
        if path.is_dir() {
            continue;
        }
        let manifest = std::fs::read_to_string(&path).unwrap();
        shell.apply(&path.display().to_string(), &manifest).await;
        known.insert(manifest);
    }
    // Only commands can change or delete the objects.
    let mut has_run_commands = true;
    for &page in PAGES {
        if std::mem::take(&mut has_run_commands) {
            objects(&shell).await;
        }
        for piece in read(page) {
            match piece {
                Piece::Manifest(manifest) => {
                    if known.insert(manifest.clone()) {
                        shell.apply(page, &complete_manifest(page, &manifest)).await;
                    }
                }
                Piece::Commands(commands) => {
                    let elsewhere = ELSEWHERE
                        .iter()
                        .any(|(known, _)| commands.starts_with(known));
                    if elsewhere || !known.insert(commands.clone()) {
                        continue;
                    }
                    shell
                        .run(page, &fill_placeholders(&fixture, &commands).await)
                        .await;
                    has_run_commands = true;
                    if commands.contains("delete node NODE") {
                        let api: Api<Node> = Api::all(fixture.client.clone());
                        let node = simulated_node("simulated-0");
                        api.create(&PostParams::default(), &node).await.unwrap();
                    }
                }
            }
        }
    }
    reboots.abort();
    for controller in &controllers {
        controller.kill().unwrap();
    }
    let tried = known.len();
    eprintln!(
        "{tried} commands, blocks and manifests of {} pages were tried",
        PAGES.len()
    );
    assert!(tried > 80, "only {tried} pieces were found");
}

/// The README installs three controllers, which needs no Prometheus Operator. After the command of
/// the monitoring guide, kube-prometheus-stack has to find them.
#[tokio::test]
async fn readme_installs_crds_and_monitored_controllers() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    let crds = commands_with("README.md", "deploy/crds");
    let install = commands_with("README.md", "helm install");
    let options = "--set artifact.enabled=false --set crds.install=false";
    let both = format!("{crds}{} {options}", install.trim_end());
    shell.run("README.md", &both).await;
    let monitoring = include_str!("../chart_cluster/monitoring.yaml");
    fixture.cluster.apply_yaml(monitoring).await.unwrap();
    fixture.wait_for_crds().await;
    let enable = commands_with("docs/monitoring.md", "dashboards.enabled=true");
    shell.run("docs/monitoring.md", &enable).await;
    // The selectors are the defaults of that chart.
    for objects in [
        "deployments",
        "servicemonitors -l release=kube-prometheus-stack",
        "prometheusrules -l release=kube-prometheus-stack",
        "configmaps -l grafana_dashboard=1",
    ] {
        let get = format!("kubectl get {objects} -n kairos-operator -o name");
        let names = shell.run("README.md", &get).await;
        let found = ["nodeop", "upgrade", "labeller", "artifact"].map(|name| names.contains(name));
        assert_eq!(found, [true, true, true, false], "{objects}: {names}");
    }
}

/// Simulates a reboot of each node that has a reboot Pod. Otherwise the documented upgrades would
/// hold the nodes forever.
async fn simulate_reboots(client: Client) {
    let pods: Api<Pod> = Api::all(client.clone());
    let nodes: Api<Node> = Api::all(client);
    let reboots = ListParams::default().labels("kairos.io/reboot=true");
    loop {
        for pod in pods.list(&reboots).await.unwrap() {
            let info = json!({"status": {"nodeInfo": {"bootID": pod.uid().unwrap()}}});
            let name = pod.spec.unwrap().node_name.unwrap();
            let params = PatchParams::default();
            // The page may have deleted the node.
            drop(
                nodes
                    .patch_status(&name, &params, &Patch::Strategic(&info))
                    .await,
            );
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Returns each Helm command of the guides that names a chart, without its pipe or redirection.
pub(crate) fn commands_with_chart() -> Vec<String> {
    PAGES
        .iter()
        .chain(OTHER_PAGES)
        // It installs the images that its reader has just built.
        .filter(|page| **page != "README.md")
        .flat_map(|page| read(page))
        .filter_map(|piece| match piece {
            Piece::Commands(commands) => Some(commands.replace("\\\n", "")),
            Piece::Manifest(_) => None,
        })
        .flat_map(|commands| -> Vec<String> {
            let parts = commands.split(['\n', '|', '>']);
            parts.map(|part| part.trim().to_owned()).collect()
        })
        .filter(|command| command.starts_with("helm "))
        .filter(|command| command.contains("$CHART") || command.contains("charts/"))
        .collect()
}

fn read(page: &str) -> Vec<Piece> {
    pieces(&std::fs::read_to_string(chart::root().join(page)).unwrap())
}

/// Returns the first commands of a page that contain this text.
fn commands_with(page: &str, text: &str) -> String {
    read(page)
        .into_iter()
        .find_map(|piece| match piece {
            Piece::Commands(commands) if commands.contains(text) => Some(commands),
            _ => None,
        })
        .unwrap_or_else(|| panic!("{page} has no command with {text}"))
}

/// Starts the controllers as processes.
async fn start(fixture: &Fixture) -> Vec<e2e::supervisor::ProcessHandle> {
    vec![
        fixture
            .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
            .await,
        fixture
            .start("artifact-controller", &["--worker-image=worker"])
            .await,
        fixture.start("upgrade-controller", &[]).await,
        fixture
            .start("node-labeller", &["--detect-image=detect"])
            .await,
    ]
}

/// Creates the objects that the commands name.
async fn objects(shell: &Shell) {
    let examples = ["nodeop", "nodeopupgrade", "osartifact", "etcd-snapshot"]
        .map(|name| format!(" -f deploy/examples/{name}.yaml"));
    let web = "kubectl create deployment web --image=web --replicas=0 --dry-run=client -o yaml";
    let apply = format!("{web} | kubectl apply -f -{}", examples.concat());
    shell.run("the examples", &apply).await;
    shell.run("the examples", CREATE_NODE_CONFIG).await;
}

/// Completes a manifest that has only a part of a spec. The page decides its kind.
fn complete_manifest(page: &str, manifest: &str) -> String {
    let Some(fields) = manifest.strip_prefix("spec:\n") else {
        return manifest.to_owned();
    };
    let (version, kind, required) = match page {
        "docs/osartifacts.md" | "docs/reference/osartifact.md" => {
            ("build.kairos.io/v1alpha2", "OSArtifact", None)
        }
        "docs/configuration.md" | "docs/reference/nodeconfig.md" => (
            "operator.kairos.io/v1alpha1",
            "NodeConfig",
            (!manifest.contains("\n  cloudConfigRef:"))
                .then_some(("cloudConfig", "'runcmd: [uname]'")),
        ),
        "docs/nodeop.md" | "docs/reference/nodeop.md" => (
            "operator.kairos.io/v1alpha1",
            "NodeOp",
            Some(("command", "[uname]")),
        ),
        _ => (
            "operator.kairos.io/v1alpha1",
            "NodeOpUpgrade",
            Some(("image", "kairos:v1")),
        ),
    };
    let missing = required
        .filter(|(name, _)| !manifest.contains(&format!("\n  {name}:")))
        .map_or_default(|(name, value)| format!("  {name}: {value}\n"));
    format!(
        "apiVersion: {version}\nkind: {kind}\nmetadata: {{name: piece}}\nspec:\n{missing}{fields}"
    )
}

/// Replaces the placeholders in capitals with names from the cluster.
async fn fill_placeholders(fixture: &Fixture, commands: &str) -> String {
    let mut text = commands
        .replace("NAMESPACE", NAMESPACE)
        .replace("kairos.io/NAME-", "kairos.io/release-")
        .replace("v1.33.x", "v1.33.0")
        .replace("vX", "v0.1.0")
        .replace("DIRECTORY", "deploy")
        .replace("MACHINE", "127.0.0.1")
        .replace("IMAGE", "registry.example.com/kairos:v4.7.0")
        .replace("-f FILE", "-f deploy/examples/nodeopupgrade.yaml");
    for (kind, name) in [
        ("nodeopupgrade", "kairos"),
        ("nodeconfig", "tuning"),
        ("nodeop", "hello"),
        ("involvedObject.name", "hello"),
        ("osartifact", "my-artifact"),
        ("artifact", "my-artifact"),
        ("node", "simulated-0"),
    ] {
        for between in [" ", "/", "="] {
            text = text.replace(
                &format!("{kind}{between}NAME"),
                &format!("{kind}{between}{name}"),
            );
        }
    }
    text = text.replace("NODE", "simulated-0");
    if text.contains("JOB") {
        let jobs: Api<Job> = Api::namespaced(fixture.client.clone(), NAMESPACE);
        let found = eventually("a Job of the NodeOp", async || {
            let of = ListParams::default().labels("kairos.io/nodeop=hello");
            jobs.list(&of).await.unwrap().items.pop()
        });
        text = text.replace("JOB", &found.await.name_any());
    }
    if text.contains("POD") {
        let label = if text.contains("STEP") {
            "build.kairos.io/artifact"
        } else {
            "kairos.io/nodeop=hello"
        };
        let pods: Api<Pod> = Api::namespaced(fixture.client.clone(), NAMESPACE);
        let found = eventually("a Pod to read the log of", async || {
            pods.list(&ListParams::default().labels(label))
                .await
                .unwrap()
                .items
                .into_iter()
                .find(|pod| pod.metadata.deletion_timestamp.is_none())
        });
        let pod = found.await;
        let step = pod
            .spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .next()
            .unwrap();
        text = text
            .replace("POD", &pod.name_any())
            .replace("STEP", &step.name);
    }
    text
}

#[test]
fn documented_examples_match_deploy() {
    for (page, example) in [
        ("README.md", "sunday-night"),
        ("README.md", "nodeconfig"),
        ("README.md", "osartifact"),
        ("docs/auto-update.md", "sunday-night"),
        ("docs/configuration.md", "nodeconfig"),
        ("docs/nodeop.md", "nodeop"),
        ("docs/nodeop.md", "nodeop-reboot"),
        ("docs/upgrade.md", "nodeopupgrade"),
        ("docs/rollouts.md", "canary"),
        ("docs/rollouts.md", "node-check"),
        ("docs/osartifacts.md", "osartifact"),
        ("docs/gitops.md", "patch-releases"),
        ("docs/trusted-boot.md", "trusted-boot"),
    ] {
        let path = chart::root().join(format!("deploy/examples/{example}.yaml"));
        let manifest = std::fs::read_to_string(path).unwrap();
        let found = read(page).contains(&Piece::Manifest(manifest));
        assert!(found, "{page} has another {example}");
    }
}

#[test]
fn helm_commands_need_no_clone() {
    let commands = commands_with_chart();
    assert!(commands.len() > 10, "{commands:#?}");
    for command in commands {
        assert!(command.contains(" \"$CHART\" "), "{command}");
    }
}

#[test]
fn no_page_is_left_out() {
    // Of the pages for contributors, only this one has commands to check.
    let mut found = BTreeSet::from(["docs/contributing/testing.md".to_owned()]);
    for directory in ["", "docs", "docs/reference", "charts/kairos-operator"] {
        for entry in std::fs::read_dir(chart::root().join(directory)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if Path::new(&name)
                .extension()
                .is_some_and(|found| found == "md")
            {
                found.insert(
                    format!("{directory}/{name}")
                        .trim_start_matches('/')
                        .to_owned(),
                );
            }
        }
    }
    let known: BTreeSet<String> = PAGES
        .iter()
        .chain(OTHER_PAGES)
        .map(|&page| page.to_owned())
        .collect();
    assert_eq!(found, known);
}

#[test]
fn delegated_commands_name_existing_tests() {
    let mut sources = String::new();
    for directory in [
        "api/chart_cluster",
        "api/chart_documents",
        "kwok/kwok_nodeop",
    ] {
        for entry in std::fs::read_dir(chart::root().join("e2e/tests").join(directory)).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                sources.push_str(&std::fs::read_to_string(path).unwrap());
            }
        }
    }
    for (command, test) in ELSEWHERE {
        assert!(
            sources.contains(&format!("fn {test}(")),
            "{command}: there is no test {test}"
        );
    }
}
