//! Tests the whole way from an edit of a Dockerfile to a changed file on a node.

use std::time::Duration;

use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::RealNodes;
use e2e::objects;
use e2e::operator::{self, Spec};
use e2e::plugin::kairos;
use serde_json::json;

use super::fixture::Fixture;
use super::images::in_registry;
use super::outputs::pushed_image;
use super::servers::PUSHED;

const NAME: &str = "site";
/// Timeout for a build and an upgrade.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(15);

/// Returns a release file with this version.
pub(crate) fn release(version: &str) -> String {
    format!(
        "KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\n\
         KAIROS_SOFTWARE_VERSION=\"v1.34.1+k3s1\"\nKAIROS_SOFTWARE_VERSION_PREFIX=\"k3s\"\n"
    )
}

/// The stand-in for kairos-agent installs only the release file, so the Dockerfile changes that.
pub(crate) async fn dockerfile_edit_reaches_node(
    cluster: &Cluster,
    fixture: &Fixture,
    nodes: &RealNodes,
) {
    let base = in_registry("edge/kairos:v3.6.0");
    let image = images::kairos(nodes.busybox().unwrap(), &release("v3.6.0"), Upgrade::Works);
    nodes.images().put(&base, image.unwrap()).unwrap();
    let dockerfile = |site| format!("FROM {base}\nRUN echo SITE={site} >> /etc/kairos-release\n");
    let exporter = json!({"template": {"spec": {"containers": [{
        "name": "check", "image": "busybox",
        "command": ["sh", "-c", "echo $PUSHED_IMAGE | grep -Fx \"$1\" | grep edge/site@sha256:", "sh"],
        // The kubelet expands this variable, which the recipe that signs the image relies on.
        "args": ["$(PUSHED_IMAGE)"],
    }]}}});
    let spec = json!({"image": pushed_image(NAME, &dockerfile("old")), "exporters": [exporter]});
    fixture.create(NAME, spec).await;
    let old = fixture.end_ready(NAME).await.image;

    let edit = json!({"spec": {"image": {"ociSpec": {"inline": dockerfile("new")}}}});
    objects::patch(&fixture.artifacts(), NAME, edit).await;
    let args = ["upgrade", "osartifact/site"];
    let [output, progress] = kairos(cluster, &fixture.namespace, TIMEOUT, &args).await;
    println!("$ kubectl kairos {}\n{progress}{output}", args.join(" "));

    let node = nodes.get("builder").unwrap();
    let file = node.written_file("etc/kairos-release").unwrap();
    assert_eq!(file, release("v3.6.0") + "SITE=new\n");
    let new = fixture.end_ready(NAME).await.image;
    assert_ne!(new, old);
    let digest = node.written_file("etc/kairos-image-digest").unwrap();
    assert_eq!(new, Some(format!("{PUSHED}/edge/site@{}", digest.trim())));
}

/// By default, test nodes pull every image from the read-only registry.
pub(crate) async fn let_node_pull_pushed_images(fixture: &Fixture) {
    // containerd 1.7 ignores a file without a host.
    let hosts = format!("server = \"http://{PUSHED}\"\n[host.\"http://{PUSHED}\"]");
    let script = format!("mkdir /hosts/{PUSHED}; echo '{hosts}' > /hosts/{PUSHED}/hosts.toml");
    let spec = json!({
        "containers": [{
            "name": "write", "image": "busybox", "command": ["sh", "-ec", script],
            "volumeMounts": [{"name": "hosts", "mountPath": "/hosts"}],
        }],
        "restartPolicy": "Never",
        "volumes": [{"name": "hosts", "hostPath": {"path": "/etc/containerd/certs.d"}}],
    });
    fixture.run("configure-registry", spec).await;
}

/// Starts the controllers that upgrade nodes. They stop with the cluster.
pub(crate) async fn start_controllers(cluster: &Cluster, nodes: &RealNodes) {
    operator::agent_image(nodes).unwrap();
    let specs = vec![Spec::nodeop(), Spec::upgrade()];
    operator::start(cluster, specs).await.unwrap();
}
