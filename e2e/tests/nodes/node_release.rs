//! Publishes a release with `cargo xtask release --push`, and installs it on a real node without
//! the clone: first its chart from the registry, then its install.yaml.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::thread;

use api_types::nodeop::{NodeOp, Phase};
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::command::Run as _;
use e2e::nodes::NodeSpec;
use e2e::operator::{self, CONTROLLERS, NAMESPACE, PLUGIN};
use e2e::port::Port;
use e2e::supervisor::Process;
use e2e::world::World;
use e2e::{chart, wait};
use oci_image::{Image, ImageConfig, archive};
use serde_json::{Value, json};
use tokio::task::block_in_place;

/// A pre-release, so that nothing works only because the repository has the same version.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-rc.1");
const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

#[tokio::test(flavor = "multi_thread")]
async fn released_chart_and_manifest_install_operator() {
    let specs = [NodeSpec::new("only")];
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let registry = format!("{}/kairos", start_registry(&cluster).await);
    let printed = release(here, &registry);
    for name in CONTROLLERS {
        let reference = format!("{registry}/{name}:{VERSION}");
        assert_eq!(pushed_architectures(&reference), ARCHITECTURES);
        // The node cannot reach that registry. Its mirror has this build under the same names.
        let image = operator::controller_image(name).unwrap();
        nodes.images().put(&reference, image).unwrap();
    }
    assert_eq!(
        pushed_architectures(&format!("{registry}/{PLUGIN}:{VERSION}")),
        ARCHITECTURES
    );
    let world = World::<NodeOp>::new(&cluster, "release").await;
    let with_cluster = |mut command: Command, arguments: &str| {
        command
            .args(arguments.split(' '))
            .env("KUBECONFIG", cluster.kubeconfig())
            .current_dir(here.join("files"));
        block_in_place(|| command.run()).unwrap();
    };
    let helm = |arguments: &str| {
        let arguments = format!("{arguments} --namespace={NAMESPACE} --timeout=3m");
        with_cluster(chart::helm(here).unwrap(), &arguments);
    };
    let kubectl = |arguments: &str| {
        with_cluster(
            Command::new(assets::tool(Tool::Kubectl).unwrap()),
            arguments,
        );
    };

    let install = printed.lines().find_map(|line| line.strip_prefix("helm "));
    helm(&format!("{} --wait", install.unwrap()));
    runs_a_node_op(&world, "by-chart").await;
    // Upgrades from a self-built installation to a release, as in docs/install.md. The self-built
    // images do not exist.
    let upgrade = format!(
        "upgrade kairos-operator oci://{registry}/charts/kairos-operator --version={VERSION} \
         --plain-http --reset-then-reuse-values"
    );
    let own = format!("{upgrade} --set=image.registry=own,image.tag=own --namespace={NAMESPACE}");
    with_cluster(chart::helm(here).unwrap(), &own);
    helm(&format!(
        "{upgrade} --set=image.registry={registry},image.tag= --wait"
    ));
    // A plain `--wait` can return before the objects are gone; see the chart's README.
    helm("uninstall kairos-operator --cascade=foreground --wait=legacy");

    kubectl("apply --filename=install.yaml");
    kubectl(&format!(
        "wait deployment --all --for=condition=Available --namespace={NAMESPACE} --timeout=3m"
    ));
    runs_a_node_op(&world, "by-manifest").await;
}

#[test]
fn missing_login_fails_before_compiling() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        let denial = "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"r\"\r\n\
            Content-Length: 0\r\nConnection: close\r\n\r\n";
        for mut stream in listener.incoming().flatten() {
            if stream.read(&mut [0; 8192]).is_ok_and(|length| length > 0) {
                stream.write_all(denial.as_bytes()).ok();
            }
        }
    });
    let output = Command::new(operator::binary("xtask").unwrap())
        .args(["image", "--plain-http", "--push", &registry])
        .env("CARGO", env!("CARGO"))
        .env("RUSTC", Path::new(env!("CARGO")).with_file_name("rustc"))
        // With this setting, a compilation would fail at once with a different error.
        .env("CARGO_BUILD_JOBS", "0")
        .current_dir(chart::root())
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        errors.contains(&format!("run `skopeo login {registry}`")),
        "{errors}"
    );
    assert!(!output.status.success());
}

async fn runs_a_node_op(world: &World<NodeOp>, name: &str) {
    let node_op = json!({"metadata": {"name": name}, "spec": {"command": ["true"]}});
    world.create::<NodeOp>(node_op).await;
    let status = world.finished(name).await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
}

/// Starts a registry that accepts pushes, and returns its address.
async fn start_registry(cluster: &Cluster) -> String {
    let port = Port::reserve().unwrap();
    let address = port.address.to_string();
    let crane = block_in_place(|| assets::tool(Tool::Crane)).unwrap();
    let argv = [
        crane.to_str().unwrap(),
        "registry",
        "serve",
        "--address",
        &address,
    ];
    cluster
        .spawn(Process::new("release-registry", argv, ""))
        .unwrap();
    assert!(wait::until(async || TcpStream::connect(&address).is_ok()).await);
    address
}

/// Releases empty images, because a release build takes too long. The files are in `files`.
/// Returns what the command has printed.
fn release(directory: &Path, registry: &str) -> String {
    let write = |name: String| fs::write(directory.join(name), "").unwrap();
    for architecture in ARCHITECTURES {
        write(format!("kubectl-kairos-linux-{architecture}.tar.gz"));
    }
    let images = ARCHITECTURES.map(|architecture| {
        let config = ImageConfig {
            architecture: Some(architecture),
            ..ImageConfig::default()
        };
        Image::new(config).finish().unwrap()
    });
    for name in CONTROLLERS.into_iter().chain([PLUGIN]) {
        let path = directory.join(format!("{name}.tar"));
        archive::write_for_all(&images, "localhost/other:tag", &path).unwrap();
    }
    symlink(assets::tool(Tool::Helm).unwrap(), directory.join("helm")).unwrap();
    let path = format!("{}:{}", directory.display(), std::env::var("PATH").unwrap());
    let mut xtask = Command::new(operator::binary("xtask").unwrap());
    xtask
        .args(["release", "--push", "--plain-http", "--registry", registry])
        .arg(format!("--tag=v{VERSION}"))
        .arg("--images")
        .arg(directory)
        .arg("--output")
        .arg(directory.join("files"))
        .env("PATH", path)
        // Under sudo, cargo is not in the PATH.
        .env("CARGO", env!("CARGO"))
        .current_dir(chart::root());
    block_in_place(|| xtask.read()).unwrap()
}

fn pushed_architectures(reference: &str) -> Vec<String> {
    let mut crane = Command::new(assets::tool(Tool::Crane).unwrap());
    let index =
        block_in_place(|| crane.args(["manifest", "--insecure", reference]).read()).unwrap();
    let index: Value = serde_json::from_str(&index).unwrap();
    index["manifests"]
        .as_array()
        .unwrap()
        .iter()
        .map(|image| {
            image["platform"]["architecture"]
                .as_str()
                .unwrap()
                .to_owned()
        })
        .collect()
}
