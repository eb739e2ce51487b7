//! Automatic updates in a cluster that trusts neither its workers, nor its registry, nor a tenant.
//! It has all settings of SECURITY.md, so its only control-plane node runs the whole operator.

use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::{self, NodeSpec, RealNodes};
use e2e::operator::{self, NAMESPACE};
use e2e::plugin::{kairos, kairos_error};
use e2e::wait::TIMEOUT;
use e2e::world::{World, is_cordoned};
use e2e::{chart, progress};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::json;

use crate::nodes::node_single::auto_update::{NAME, finishes, release, run_job};

const NODES: [&str; 3] = ["server", "worker-1", "worker-2"];
const REPOSITORY: &str = "registry.example.com/own/os";
const ADMISSION: &str = include_str!("../../../deploy/policies/admission-policy.yaml");

/// Admits only images with a digest, as a policy for signatures does.
const DIGESTS: &str = "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: digests}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kairos-operations}}
    resourceRules:
    - {apiGroups: [''], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}
  validations:
  - expression: >-
      (object.spec.containers + object.spec.?initContainers.orValue([]))
      .all(container, container.image.contains('@sha256:'))
    message: every image must be named by its digest
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: digests}
spec: {policyName: digests, validationActions: [Deny]}
";

/// A DaemonSet that is Ready only until its node reboots.
const TENANT: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: tenant}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: veto, namespace: tenant}
spec:
  selector: {matchLabels: {app: veto}}
  template:
    metadata: {labels: {app: veto}}
    spec:
      containers:
      - name: main
        image: busybox
        command: [sh, -ec, 'mkdir /state/started; sleep 1d']
        volumeMounts: [{name: state, mountPath: /state}]
      volumes: [{name: state, emptyDir: {}}]
";

#[tokio::test(flavor = "multi_thread")]
async fn updates_withstand_workers_registry_and_tenant() {
    let site = Site::start().await;
    let world = &site.world;
    let first = site.publish("1.0.0", "1.0.0", Upgrade::Works);
    let spec = json!({"image": first, "concurrency": 2});
    world
        .create::<NodeOpUpgrade>(json!({"metadata": {"name": NAME}, "spec": spec}))
        .await;
    finishes(world, &first, UpgradePhase::Completed).await;

    progress("a good release, which the tenant rejects");
    let good = site.publish("1.0.1", "1.0.1", Upgrade::Works);
    run_job(world, "Succeeded", "kairos edited").await;
    finishes(world, &good, UpgradePhase::Completed).await;
    site.assert_nodes_run(["1.0.1"; 3]).await;

    progress("a higher tag on the first image");
    site.publish("1.99.0", "1.0.0", Upgrade::Works);
    run_job(
        world,
        "Failed",
        "1.99.0 is a higher tag on an earlier image",
    )
    .await;
    site.publish("1.99.0", "1.0.1", Upgrade::Works);

    progress("a release on which no Pod starts, so that the whole operator is down");
    let bad = site.publish("1.0.2", "1.0.2", Upgrade::StartsNoPod);
    let before = site.boots();
    run_job(world, "Succeeded", &bad).await;
    finishes(world, &bad, UpgradePhase::Failed).await;
    site.assert_nodes_run(["1.0.1"; 3]).await;
    assert_eq!(site.boots(), [before[0] + 2, before[1], before[2]]);
    run_job(world, "Failed", "so the cluster misses this release").await;

    progress("a rollback by hand");
    kairos(
        &world.cluster,
        world.name(),
        2 * TIMEOUT,
        &["rollback", NODES[1]],
    )
    .await;
    site.assert_nodes_run(["1.0.1", "1.0.0", "1.0.1"]).await;

    let by_tag = format!("--image={REPOSITORY}:1.0.1");
    let args = ["run", &by_tag, "--", "true"];
    let error = kairos_error(&world.cluster, world.name(), TIMEOUT, &args).await;
    assert!(error.contains("must be named by its digest"), "{error}");
    site.only_server_gets_tokens().await;
}

struct Site {
    nodes: RealNodes,
    // Fields are dropped in order, and the cluster must be shut down last.
    world: World<NodeOp>,
}

impl Site {
    async fn start() -> Self {
        let [server, first, second] = NODES.map(|name| {
            NodeSpec::new(name)
                .runs_watchdog()
                .kairos_release(release("1.0.0"))
        });
        let specs = [server.control_plane(), first, second];
        let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await.unwrap();
        let world = World::<NodeOp>::new(&cluster, "untrusted").await;
        for manifests in [ADMISSION, DIGESTS, TENANT] {
            let manifests = manifests.replace("kairos-operations", world.name());
            cluster.apply_yaml(&manifests).await.unwrap();
        }
        let agent = operator::controller_image("nodeop-controller").unwrap();
        let digest = nodes
            .images()
            .put("registry.example.com/nodeop-controller:signed", agent)
            .unwrap();
        let proxy = format!("http://{}", nodes::registry_address());
        let updates = json!({
            "enabled": true, "namespace": world.name(),
            // The test starts the Jobs.
            "schedule": "0 0 29 2 *",
            "mirror": "http://registry.example.com/own",
            "extraEnv": [{"name": "HTTP_PROXY", "value": proxy}],
        });
        let values = [
            &format!("--set=nodeop.image.digest={digest}"),
            &format!("--set-json=autoUpdate={updates}"),
            "--set=nodeop.ignoreWorkloadsIn={tenant}",
        ];
        chart::install(&cluster.kubeconfig(), nodes.images(), &values)
            .await
            .unwrap();
        let wait = ["-n=tenant", "rollout", "status", "ds/veto", "--timeout=5m"];
        let output = world.kubectl(&wait).await;
        assert!(output.contains("successfully rolled out"), "{output}");
        Self { nodes, world }
    }

    /// Pushes the image of a version under a tag, and returns the tag with its digest.
    fn publish(&self, tag: &str, version: &str, upgrade: Upgrade) -> String {
        let image = images::kairos(self.nodes.busybox().unwrap(), &release(version), upgrade)
            .and_then(images::with_watchdog_commands);
        let name = format!("{REPOSITORY}:{tag}");
        let digest = self.nodes.images().put(&name, image.unwrap()).unwrap();
        format!("{name}@{digest}")
    }

    fn boots(&self) -> [usize; 3] {
        NODES.map(|name| self.nodes.get(name).unwrap().boots().unwrap().len())
    }

    /// Checks that the nodes have booted these versions, and are in service.
    async fn assert_nodes_run(&self, versions: [&str; 3]) {
        for (name, version) in NODES.into_iter().zip(versions) {
            let running = self
                .nodes
                .get(name)
                .unwrap()
                .written_file("etc/kairos-release");
            assert_eq!(running, Some(release(version)), "{name}");
            assert!(!is_cordoned(&self.world.node(name).await), "{name}");
        }
    }

    /// Requests the token of each controller and each run of the updater as each kubelet.
    async fn only_server_gets_tokens(&self) {
        let pods: Api<Pod> = Api::namespaced(self.world.client.clone(), NAMESPACE);
        let pods = pods.list(&ListParams::default()).await.unwrap().items;
        assert_eq!(pods.len(), 8);
        for pod in pods {
            let account = pod.spec.clone().unwrap().service_account_name.unwrap();
            for node in NODES {
                let request = format!(
                    "create token {account} -n={NAMESPACE} --as=system:node:{node} \
                     --as-group=system:nodes --bound-object-kind=Pod --bound-object-name={} \
                     --bound-object-uid={} --output=jsonpath={{.kind}}",
                    pod.name_any(),
                    pod.uid().unwrap()
                );
                let output = self
                    .world
                    .kubectl(&request.split(' ').collect::<Vec<_>>())
                    .await;
                let expected = if node == NODES[0] {
                    "TokenRequest"
                } else {
                    "forbidden"
                };
                assert!(output.contains(expected), "{request}: {output}");
            }
        }
    }
}
