//! Plays five weeks with `deploy/examples/weekly-rebuild.yaml`. Each is a Job from its `CronJob`.

use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::assets::{self, Tool};
use e2e::images::{self, Upgrade};
use e2e::plugin::kairos;
use e2e::wait::{self, eventually};
use e2e::world::has_finished;
use e2e::{objects, operator, printed, progress};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tokio::process::Command;

use super::fixture::sha256;
use super::images::in_registry;
use super::servers::PUSHED;
use super::site::Site;
use super::upgrade::{TIMEOUT, release};

const EXAMPLE: &str = include_str!("../../../../deploy/examples/weekly-rebuild.yaml");
const GUIDE: &str = include_str!("../../../../docs/weekly-rebuild.md");
const PLUGIN_IMAGE: &str = "registry.example.com/kubectl-kairos:0.1.0";
const ARTIFACT: &str = "node-image";
const UPGRADE: &str = "kairos";

/// Stands in for apt, with one package. Its mirror is a repository of the test's registry, with a
/// tag for each version. The program of the package prints its version and the base image.
/// Version 7.4 breaks apt itself.
const APT_GET: &str = r#"#!/bin/sh
set -e
base=$(cat /etc/base)
[ ! -e /var/run/secrets/kubernetes.io ] || { echo "the image has got a token"; exit 1; }
! grep -qs 7.4 /installed || { echo "apt-get: symbol lookup error"; exit 127; }
case "$*" in
"update --error-on=any")
    [ "$base" != broken ] || { echo "E: The list of sources could not be read."; exit 100; }
    busybox wget -qO /tags http://10.99.0.1:5000/v2/mirror/smartmontools/tags/list
    grep -o '7\.[0-9]' /tags | sort | tail -n 1 > /offered ;;
"dist-upgrade -y") ;;
"install -y --no-install-recommends smartmontools")
    version=$(cat /offered)
    echo "$version" > /installed
    printf '%s\n' '#!/bin/sh' "echo $version on $base" > /bin/smartctl
    chmod +x /bin/smartctl ;;
"--simulate dist-upgrade")
    echo "Calculating upgrade..."
    [ "$(cat /installed)" = "$(cat /offered)" ] ||
        echo "Inst smartmontools [$(cat /installed)] ($(cat /offered) noble [amd64])" ;;
*) echo "E: Invalid operation $*"; exit 100 ;;
esac
"#;

/// The controllers that upgrade the node must be running.
pub(crate) async fn only_changed_and_tested_image_is_rolled_out(site: &Site) {
    publish_base(site, "first");
    publish_package(site, "7.3");
    set_up(site).await;
    assert_node_runs(site, "7.3 on first").await;

    progress("the base image breaks the build");
    publish_base(site, "broken");
    let failure = week_without_rollout(site).await.unwrap_err();
    assert!(failure.contains("list of sources"), "{failure}");

    progress("the base image changes");
    publish_base(site, "second");
    run_job(site).await.unwrap();
    assert_node_runs(site, "7.3 on second").await;

    progress("a package fails the exporter");
    let good = pushed_digest(site).await;
    publish_package(site, "7.4");
    let failure = week_without_rollout(site).await.unwrap_err();
    assert!(failure.contains("Exporter 0: Container test"), "{failure}");
    assert!(failure.contains("symbol lookup error"), "{failure}");
    assert_ne!(pushed_digest(site).await, good);

    progress("a package changes");
    publish_package(site, "7.5");
    run_job(site).await.unwrap();
    assert_node_runs(site, "7.5 on second").await;

    progress("nothing changes");
    site.cluster.apply_yaml(&manifest()).await.unwrap();
    let digest = pushed_digest(site).await;
    let build = site.fixture.end_ready(ARTIFACT).await.builder_pod;
    week_without_rollout(site).await.unwrap();
    assert_ne!(site.fixture.end_ready(ARTIFACT).await.builder_pod, build);
    assert_eq!(pushed_digest(site).await, digest);
}

/// Returns the example with a registry that has no TLS. It also gets a build context, which must
/// not keep the quiet week from reusing the image.
fn manifest() -> String {
    [
        ("registry.example.com/kairos/", format!("{PUSHED}/kairos/")),
        (
            "registry: registry.example.com",
            format!("registry: '{PUSHED}'"),
        ),
        (
            "push: true",
            "push: true\n    pushInsecureRegistry: true".to_owned(),
        ),
        (
            "ociSpec:",
            "ociSpec:\n      buildContextVolume: context".to_owned(),
        ),
        (
            "exporters:",
            "volumes: [{name: context, configMap: {name: kube-root-ca.crt}}]\n  exporters:"
                .to_owned(),
        ),
        // The only node is a worker, which the other tests upgrade without the control plane's
        // rules.
        ("node-role.kubernetes.io/control-plane", "disk".to_owned()),
        // The test starts the Jobs.
        ("0 3 * * 5", "0 0 29 2 *".to_owned()),
    ]
    .iter()
    .fold(EXAMPLE.to_owned(), |text, (from, to)| {
        assert!(text.contains(from), "the example has no {from}");
        text.replace(from, to)
    })
}

/// Returns the line of docs/weekly-rebuild.md that starts with this text.
fn command(start: &str) -> &'static str {
    GUIDE.lines().find(|line| line.starts_with(start)).unwrap()
}

/// Follows the guide in a cluster that already has an upgrade with settings of its own.
async fn set_up(site: &Site) {
    let plugin = operator::controller_image(operator::PLUGIN).unwrap();
    site.nodes.images().put(PLUGIN_IMAGE, plugin).unwrap();
    site.fixture.volume(&format!("{ARTIFACT}-artifacts")).await;
    let existing = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": UPGRADE},
        "spec": {
            "image": upgrade(site).await.spec.image,
            "nodeSelector": {"matchLabels": {"kubernetes.io/os": "linux"}},
            "maintenanceWindows": [{"schedule": "0 * * * *", "duration": "3h"}],
            "minReadySeconds": 1, "imagePullSecrets": [{"name": "registry"}],
        },
    });
    site.cluster
        .apply_yaml(&existing.to_string())
        .await
        .unwrap();
    let mut expected = upgrade(site).await.spec;

    site.cluster.apply_yaml(&manifest()).await.unwrap();
    let args: Vec<&str> = command("kubectl kairos upgrade")
        .split(' ')
        .skip(2)
        .collect();
    kairos(&site.cluster, &site.fixture.namespace, TIMEOUT, &args).await;
    expected.image = format!(
        "{PUSHED}/kairos/ubuntu:stable@{}",
        pushed_digest(site).await
    );
    assert_eq!(upgrade(site).await.spec, expected);
    assert_eq!(site.fixture.end_ready(ARTIFACT).await.warnings, []);
}

/// Moves the tag `ubuntu:24.04`. The stand-in for kairos-init brings no agent, so the base has one.
fn publish_base(site: &Site, name: &str) {
    let busybox = site.nodes.busybox().unwrap();
    let image = images::kairos(busybox, &release("v0.0.0"), Upgrade::Works)
        .and_then(|image| image.file("etc/base", 0o644, name.as_bytes()))
        .and_then(|image| image.file("bin/apt-get", 0o755, APT_GET.as_bytes()));
    let tag = in_registry("docker.io/library/ubuntu:24.04");
    site.nodes.images().put(&tag, image.unwrap()).unwrap();
}

fn publish_package(site: &Site, version: &str) {
    let tag = in_registry(&format!("mirror/smartmontools:{version}"));
    let content = super::images::bundle("smartmontools");
    site.nodes.images().put(&tag, content).unwrap();
}

/// Returns the digest that the registry has for the tag `stable`.
async fn pushed_digest(site: &Site) -> String {
    let url = format!("http://{PUSHED}/v2/kairos/ubuntu/manifests/stable");
    format!("sha256:{}", sha256(&site.cluster.get(&url).await.unwrap()))
}

async fn upgrade(site: &Site) -> NodeOpUpgrade {
    let upgrades = Api::namespaced(site.fixture.client.clone(), &site.fixture.namespace);
    upgrades.get(UPGRADE).await.unwrap()
}

/// Runs the Job. If it fails, returns what the guide's command shows.
async fn run_job(site: &Site) -> Result<(), String> {
    let (client, namespace) = (&site.fixture.client, &site.fixture.namespace);
    let cron_jobs = Api::<CronJob>::namespaced(client.clone(), namespace);
    let cron_job = cron_jobs.get("kairos-auto-update").await.unwrap();
    let spec = &json!(cron_job)["spec"]["jobTemplate"]["spec"];
    let job = json!({"metadata": {"generateName": "week-"}, "spec": spec});
    let job: Job = objects::create(&Api::namespaced(client.clone(), namespace), job).await;

    let pods = site.fixture.pods();
    let of_job = ListParams::default().labels(&format!("job-name={}", job.name_any()));
    let mut pod = None;
    let has_ended = wait::within(TIMEOUT, async || {
        pod = pods.list(&of_job).await.unwrap().items.pop();
        let phase = pod
            .as_ref()
            .and_then(|pod| pod.status.as_ref()?.phase.as_deref());
        matches!(phase, Some("Succeeded" | "Failed"))
    })
    .await;
    assert!(has_ended, "{pod:#?}");
    let pod = pod.unwrap();
    let status = pod.status.as_ref().unwrap();
    if status.phase.as_deref() == Some("Succeeded") {
        return Ok(());
    }
    let logs = command("kubectl logs").replace("first-rebuild", &job.name_any());
    let output = Command::new(assets::tool(Tool::Kubectl).unwrap())
        .args(logs.split(' ').skip(1))
        .env("KUBECONFIG", site.cluster.kubeconfig())
        .output()
        .await;
    Err(printed::text(&output.unwrap()))
}

/// Runs the Job, and checks that it neither edits the upgrade nor makes the node reboot.
async fn week_without_rollout(site: &Site) -> Result<(), String> {
    let state = async || {
        let upgrade = upgrade(site).await;
        let boots = site.node().boots().unwrap().len();
        (upgrade.spec.image, upgrade.metadata.annotations, boots)
    };
    let before = state().await;
    let result = run_job(site).await;
    assert_eq!(state().await, before, "{result:?}");
    result
}

/// Waits for the upgrade, and checks what `smartctl` prints in the image that the node has booted.
/// The stand-in for kairos-agent installs only its digest and its release file, so a Pod runs it.
async fn assert_node_runs(site: &Site, expected: &str) {
    let status = eventually("the upgrade has finished", async || {
        let upgrade = upgrade(site).await;
        let status = upgrade.status?;
        (status.observed_generation == upgrade.metadata.generation && has_finished(&status))
            .then_some(status)
    })
    .await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    let digest = site.node().written_file("etc/kairos-image-digest").unwrap();
    let image = format!("{PUSHED}/kairos/ubuntu@{}", digest.trim());
    let spec = json!({
        "containers": [{"name": "smartctl", "image": image, "command": ["smartctl"]}],
        "restartPolicy": "Never",
    });
    let name = expected.replace([' ', '.'], "-");
    assert_eq!(site.fixture.run(&name, spec).await.trim(), expected);
}
