//! The clusters on which the tests build. Tests that leave the node alone share one, because
//! starting a cluster is slow.

use std::sync::Arc;

use e2e::cluster::Cluster;
use e2e::nodes::{Node, NodeSpec, RealNodes};
use e2e::operator::{self, Spec};
use tokio::runtime::Runtime;
use tokio::sync::{OnceCell, Semaphore};

use super::fixture::{Driver, Fixture};
use super::images::{self, KAIROS_INIT, REGISTRY, TOOLS, in_registry};
use super::serving::WEB;
use super::{servers, upgrade};

const NODE: &str = "builder";
/// How many tests with few builds the shared node runs at once.
const SLOTS: u32 = 6;
/// The package managers of Debian and openSUSE, as far as a build notices.
const PACKAGE_MANAGERS: [(&str, &[u8]); 2] = [
    ("bin/apt-get", b"#!/bin/sh\necho apt-get \"$@\"\n"),
    ("bin/zypper", b"#!/bin/sh\necho zypper \"$@\"\n"),
];

/// How much of the shared node a test needs.
#[derive(Clone, Copy)]
pub(crate) enum Load {
    FewBuilds,
    /// Together with other tests, its builds would overload the node.
    ManyBuilds,
}

/// A cluster with one real node, the controller, and a registry for pushed images.
pub(crate) struct Site {
    pub(crate) nodes: RealNodes,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) fixture: Fixture,
    with_overlay: Fixture,
    certificate: OnceCell<String>,
}

/// Runs a test on the shared cluster. The first test starts it.
pub(crate) fn shared(load: Load, test: impl AsyncFnOnce(&Site)) {
    static SITE: OnceCell<Site> = OnceCell::const_new();
    static FREE: Semaphore = Semaphore::const_new(SLOTS as usize);
    let slots = match load {
        Load::FewBuilds => 1,
        Load::ManyBuilds => SLOTS,
    };
    e2e::shared::block_on(async {
        let site = SITE.get_or_init(|| Box::pin(Site::start())).await;
        let _slots = FREE.acquire_many(slots).await.unwrap();
        test(site).await;
    });
}

/// Runs a test that reboots the node on a cluster of its own.
pub(crate) fn own(test: impl AsyncFnOnce(&Site)) {
    let runtime = Runtime::new().unwrap();
    runtime.block_on(async { test(&Box::pin(Site::start()).await).await });
}

impl Site {
    async fn start() -> Self {
        let node = NodeSpec::new(NODE)
            .kairos_release(upgrade::release("v3.5.0"))
            .label("kairos.io/managed", "true")
            .label("disk", "fast");
        let (cluster, nodes) = Cluster::builder()
            // The web UI chooses the names of its builds, so their volumes come after the PVCs.
            .controller_manager_argument("--pvclaimbinder-sync-period=1s")
            .start_with_nodes(&[node])
            .await
            .unwrap();
        put_images(&nodes).await;
        cluster.start_dns().await.unwrap();
        let controller = Spec::new("artifact-controller")
            .arguments(
                ["worker", "auroraboot", "buildah"].map(|flag| format!("--{flag}-image={TOOLS}")),
            )
            .arguments([format!("--kairos-init-image={KAIROS_INIT}")]);
        operator::start(&cluster, vec![controller]).await.unwrap();
        let fixture = Fixture::new(&cluster, "default", Driver::Vfs).await;
        let with_overlay = Fixture::new(&cluster, "overlay", Driver::Overlay).await;
        servers::start_registry(&cluster).await;
        upgrade::let_node_pull_pushed_images(&fixture).await;
        Self {
            nodes,
            cluster,
            fixture,
            with_overlay,
            certificate: OnceCell::new(),
        }
    }

    /// Runs a test once with each storage driver.
    pub(crate) async fn with_both_drivers(&self, test: impl AsyncFn(&Fixture)) {
        Box::pin(test(&self.with_overlay)).await;
        Box::pin(test(&self.fixture)).await;
    }

    pub(crate) fn node(&self) -> &Node {
        self.nodes.get(NODE).unwrap()
    }

    /// Starts the [`servers`], unless they run already. Returns the certificate of their CA.
    pub(crate) async fn start_servers(&self) -> &str {
        self.certificate
            .get_or_init(|| servers::start(&self.cluster, &self.fixture))
            .await
    }
}

/// Stores images for the kubelet under their names. The tools find theirs in a mirror, as the
/// kubelet does.
async fn put_images(nodes: &RealNodes) {
    let store = nodes.images();
    let mirrors = ["docker.io", "quay.io", "registry.opensuse.org"].map(|host| {
        format!(
            "[[registry]]\nprefix = \"{host}\"\nlocation = \"{REGISTRY}/{host}\"\ninsecure = true\n"
        )
    });
    let made = tokio::task::spawn_blocking(|| (images::tools(), images::web().finish().unwrap()));
    let (tools, web) = made.await.unwrap();
    let path = "etc/containers/registries.conf.d/mirrors.conf";
    let with_mirrors = tools.file(path, 0o644, mirrors.concat().as_bytes());
    store.put(TOOLS, with_mirrors.unwrap()).unwrap();
    for name in [
        WEB,
        "docker.io/curlimages/curl:8.15.0",
        "docker.io/curlimages/curl:latest",
        "docker.io/library/debian:latest",
    ] {
        store.put_blobs(name, &web).unwrap();
    }
    let kairos = images::kairos(nodes).finish().unwrap();
    for system in ["debian:13", "opensuse:leap-15.6", "ubuntu:24.04"] {
        let name = format!("quay.io/kairos/{system}-core-amd64-generic-v3.6.0");
        store.put_blobs(&in_registry(&name), &kairos).unwrap();
    }
    let mut image = nodes.busybox().unwrap();
    for (path, script) in PACKAGE_MANAGERS {
        image = image.file(path, 0o755, script).unwrap();
    }
    let vanilla = image.finish().unwrap();
    for name in [
        "registry.example/debian:13",
        &in_registry("docker.io/library/debian:13"),
        &in_registry("docker.io/library/ubuntu:24.04"),
        &in_registry("docker.io/opensuse/leap:15.6"),
        // buildah knows this short name.
        &in_registry("registry.opensuse.org/opensuse/leap:15.6"),
    ] {
        store.put_blobs(name, &vanilla).unwrap();
    }
    let name = in_registry("docker.io/library/script:latest");
    store.put(&name, images::script_bundle()).unwrap();
    for bundle in ["docker", "k3s"] {
        let name = in_registry(&format!("docker.io/library/{bundle}:latest"));
        store.put(&name, images::bundle(bundle)).unwrap();
    }
    let kairos_init = in_registry(KAIROS_INIT);
    store.put(&kairos_init, images::kairos_init()).unwrap();
}
