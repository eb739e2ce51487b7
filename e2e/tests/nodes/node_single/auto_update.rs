//! Runs the Job of the chart's `CronJob`: with its image and its permissions, under the admission
//! policy, and against a registry with a password behind a proxy.

use std::collections::BTreeSet;

use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::images::{self, Upgrade};
use e2e::nodes::{self, RealNodes};
use e2e::objects;
use e2e::operator::{self, NAMESPACE};
use e2e::plugin::{kairos, kairos_error};
use e2e::wait::{self, TIMEOUT};
use e2e::world::{World, has_finished};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::{NODE, REGISTRY, ends, fallback};

/// The name of the upgrade, which is the chart's default.
pub(crate) const NAME: &str = "kairos";
/// The version that the node runs at first.
pub(crate) const FIRST: &str = "v4.1.0";
const GOOD: &str = "v4.1.2";
const BAD: &str = "v4.2.0";
const FIXED: &str = "v4.3.0";
/// The registry that the Job queries. Only the proxy knows this name.
const MIRROR: &str = "mirror.example.com";
const POLICY: &str = include_str!("../../../../deploy/policies/admission-policy.yaml");

/// Returns the release file of a published image.
pub(crate) fn release(version: &str) -> String {
    [
        ("ID", "kairos"),
        ("VERSION", version),
        ("RELEASE", version),
        ("FLAVOR", "hadron"),
        ("FLAVOR_RELEASE", "v0.4.0"),
        ("VARIANT", "standard"),
        ("ARCH", "amd64"),
        ("MODEL", "generic"),
        ("SOFTWARE_VERSION", "v1.34.8+k3s1"),
        ("SOFTWARE_VERSION_PREFIX", "k3s"),
    ]
    .map(|(key, value)| format!("KAIROS_{key}=\"{value}\"\n"))
    .concat()
}

fn image(version: &str) -> String {
    format!("{REGISTRY}/kairos/hadron:v0.4.0-standard-amd64-generic-{version}-k3s-v1.34.8-k3s1")
}

/// Returns the argument for Helm.
pub(crate) fn values(namespace: &str) -> String {
    let proxy = format!("http://{}", nodes::registry_address());
    let values = json!({
        "enabled": true, "namespace": namespace,
        // The test starts the Jobs.
        "schedule": "0 0 29 2 *",
        "mirror": format!("http://{MIRROR}/kairos"),
        "credentialsSecret": "mirror", "caConfigMap": "kube-root-ca.crt",
        // Requests to the API server must not use the proxy.
        "extraEnv": [
            {"name": "HTTP_PROXY", "value": proxy}, {"name": "HTTPS_PROXY", "value": proxy},
        ],
    });
    format!("--set-json=autoUpdate={values}")
}

pub(crate) struct AutoUpdate<'a> {
    world: &'a World<NodeOp>,
    nodes: &'a RealNodes,
}

impl<'a> AutoUpdate<'a> {
    /// Creates the upgrade with the image that the node runs, as docs/auto-update.md does.
    pub(crate) async fn start(world: &'a World<NodeOp>, nodes: &'a RealNodes) -> Self {
        let policy = POLICY.replace("kairos-operations", world.name());
        world.cluster.apply_yaml(&policy).await.unwrap();
        objects::set_pod_security(&world.client, NAMESPACE, "restricted").await;
        nodes
            .images()
            .require_password(MIRROR, "ann", "secret")
            .unwrap();
        let secret = format!(
            "create secret docker-registry mirror --namespace={NAMESPACE} --docker-server={MIRROR} \
             --docker-username=ann --docker-password=secret"
        );
        world.kubectl(&secret.split(' ').collect::<Vec<_>>()).await;
        let updates = Self { world, nodes };
        updates.publish(FIRST, Upgrade::Works);
        // Without the rollback, a bad release shows what the watchdog alone leaves behind.
        let spec = json!({"image": image(FIRST), "rollbackOnFailure": false});
        let upgrade = json!({"metadata": {"name": NAME}, "spec": spec});
        world.create::<NodeOpUpgrade>(upgrade).await;
        finishes(world, &image(FIRST), UpgradePhase::Completed).await;
        updates.has_label("kairos.io/release", FIRST).await;
        updates
    }

    pub(crate) async fn new_release_is_installed_once(&self) {
        self.publish(GOOD, Upgrade::Works);
        run_job(self.world, "Succeeded", "kairos edited").await;
        finishes(self.world, &image(GOOD), UpgradePhase::Completed).await;
        let running = self
            .nodes
            .get(NODE)
            .unwrap()
            .written_file("etc/kairos-release");
        assert_eq!(running, Some(release(GOOD)));
        run_job(self.world, "Succeeded", "has no newer release").await;
        assert_eq!(self.upgrade().await.metadata.generation, Some(2));
    }

    /// Updates stay stopped until an administrator acts.
    pub(crate) async fn bad_release_stops_updates(&self) {
        let cluster = &self.world.cluster;
        let namespace = self.world.name();
        let reboots = ends(self.nodes).len();
        self.publish(BAD, Upgrade::StartsNoPod);
        run_job(self.world, "Succeeded", "kairos edited").await;
        fallback::node_comes_back_without_operator(self.world, self.nodes, &release(GOOD)).await;
        finishes(self.world, &image(BAD), UpgradePhase::Failed).await;
        self.has_label("kairos.io/boot-state", "passive").await;
        self.publish(FIXED, Upgrade::Works);
        run_job(self.world, "Failed", "kairos has failed").await;
        assert_eq!(self.upgrade().await.spec.image, image(BAD));
        fallback::late_rollback_only_verifies(self.world).await;

        // A reboot includes the passive node only while it is in service.
        let reboot = ["run", "--reboot", "--dry-run=client"];
        kairos(cluster, namespace, TIMEOUT, &reboot).await;
        self.world.kubectl(&["cordon", NODE]).await;
        let error = kairos_error(cluster, namespace, TIMEOUT, &reboot).await;
        assert!(error.contains(&format!("{NODE} is left out")), "{error}");
        self.world.kubectl(&["uncordon", NODE]).await;

        // An administrator returns to the previous image. The pause saves the test a reboot.
        kairos(cluster, namespace, TIMEOUT, &["pause"]).await;
        kairos(
            cluster,
            namespace,
            TIMEOUT,
            &["upgrade", &image(GOOD), "--detach"],
        )
        .await;
        self.world
            .eventually("the new attempt waits", async || {
                self.upgrade().await.status?.preview
            })
            .await;
        run_job(self.world, "Succeeded", "The upgrade stays paused").await;
        assert_eq!(self.upgrade().await.spec.image, image(FIXED));
        assert_eq!(ends(self.nodes).len(), reboots + 2);
    }

    pub(crate) fn job_uses_all_permissions(&self) {
        let audit = self
            .world
            .cluster
            .audit_of(&operator::user("auto-update"))
            .unwrap();
        let requests: BTreeSet<[&str; 3]> = audit
            .events()
            .iter()
            .map(|event| {
                [
                    &*event.verb,
                    &event.object_ref.resource,
                    &event.object_ref.name,
                ]
            })
            .collect();
        let granted = [
            ["get", "nodeopupgrades", NAME],
            ["patch", "nodeopupgrades", NAME],
            ["list", "nodes", ""],
        ];
        assert_eq!(requests, granted.into());
    }

    /// Pushes a release, with some of the tags that Kairos publishes beside it.
    fn publish(&self, version: &str, upgrade: Upgrade) {
        let content = images::kairos(self.nodes.busybox().unwrap(), &release(version), upgrade);
        let content = images::with_watchdog_commands(content.unwrap());
        let blobs = content.unwrap().finish().unwrap();
        let mirrored = image(version).replace(REGISTRY, MIRROR);
        for name in [
            image(version),
            format!("{mirrored}-uki"),
            mirrored.replace("amd64-generic", "arm64-rpi4"),
            mirrored.replace("v1.34.8", "v1.35.8"),
            mirrored.replace("k3s1", "k0s.0").replace("k3s", "k0s"),
            mirrored,
            // These two tags show that the release is approved.
            format!("{MIRROR}/kairos/kairos-init:{version}"),
            format!("{MIRROR}/kairos/kairos-init:latest"),
        ] {
            self.nodes.images().put_blobs(&name, &blobs).unwrap();
        }
    }

    async fn upgrade(&self) -> NodeOpUpgrade {
        self.world.api::<NodeOpUpgrade>().get(NAME).await.unwrap()
    }

    async fn has_label(&self, key: &str, value: &str) {
        wait::eventually(&format!("the node has {key}={value}"), async || {
            (self.world.node(NODE).await.labels().get(key)? == value).then_some(())
        })
        .await;
    }
}

/// Runs the Job, and checks the phase and the log of its Pod.
pub(crate) async fn run_job(world: &World<NodeOp>, phase: &str, expected: &str) {
    let client = || world.client.clone();
    let cron_job = Api::<CronJob>::namespaced(client(), NAMESPACE)
        .get("kairos-auto-update")
        .await;
    let spec = &json!(cron_job.unwrap())["spec"]["jobTemplate"]["spec"];
    let job = json!({"metadata": {"generateName": "update-"}, "spec": spec});
    let job: Job = objects::create(&Api::namespaced(client(), NAMESPACE), job).await;
    let pods: Api<Pod> = Api::namespaced(client(), NAMESPACE);
    let of_job = ListParams::default().labels(&format!("job-name={}", job.name_any()));
    let (pod, found) = wait::eventually("the Job has ended", async || {
        let pod = pods.list(&of_job).await.unwrap().items.pop()?;
        let phase = pod.status.as_ref()?.phase.clone()?;
        ["Succeeded", "Failed"]
            .contains(&&*phase)
            .then_some((pod, phase))
    })
    .await;
    // The node may be rebooting already.
    let log = wait::eventually("the log is read", async || {
        pods.logs(&pod.name_any(), &LogParams::default()).await.ok()
    })
    .await;
    println!("{found}:\n{log}");
    assert_eq!(found, phase);
    assert!(log.contains(expected), "{expected}");
}

/// Waits until the upgrade has finished with this image, and checks its phase.
pub(crate) async fn finishes(world: &World<NodeOp>, image: &str, phase: UpgradePhase) {
    let upgrade = async || world.api::<NodeOpUpgrade>().get(NAME).await.unwrap();
    let is_done = wait::within(4 * TIMEOUT, async || {
        let status = upgrade().await.status.unwrap_or_default();
        has_finished(&status)
            && status
                .history
                .first()
                .is_some_and(|last| last.image == image)
    })
    .await;
    let status = upgrade().await.status.unwrap();
    assert!(is_done && status.phase == Some(phase), "{status:#?}");
}
