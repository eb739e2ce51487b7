//! Publishes a release with `cargo xtask release --push`, and installs it on a real node with the
//! commands in its notes: first its chart from the registry, then its install.yaml. Also installs
//! the chart's archive, and the overlay of docs/install.md from a Git URL.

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
use oci_image::{Image, ImageConfig, archive, tar_gzip};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use crate::api::chart_documents::commands_with_chart;
use crate::api::chart_render::kustomize::documented_overlay;

/// A pre-release, so that nothing works only because the repository has the same version.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-rc.1");
const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

#[tokio::test(flavor = "multi_thread")]
async fn released_chart_and_manifest_install_operator() {
    let specs = [NodeSpec::new("only").control_plane()];
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let registry = format!("{}/kairos", start_registry(&cluster).await);
    release(here, &registry);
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
    let shell = |commands: &str| {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", commands])
            .env("PATH", path_with(here))
            .env("HOME", here)
            .env("KUBECONFIG", cluster.kubeconfig())
            .current_dir(here.join("files"));
        block_in_place(|| shell.read()).unwrap()
    };
    let release_notes = fs::read_to_string(here.join("files/NOTES.md")).unwrap();
    let (installation, _changelog) = release_notes.split_once("### Upgrade steps").unwrap();
    let blocks: Vec<&str> = installation
        .split("```sh\n")
        .skip(1)
        .map(|text| text.split_once("\n```").unwrap().0)
        .collect();
    let [with_helm, without_helm, plugin] = blocks[..] else {
        panic!("{release_notes}")
    };

    shell(&format!("{with_helm} --wait --timeout=3m"));
    runs_a_node_op(&world, "by-chart").await;
    shell(&plugin.replace("sudo ", "").replace("/usr/local/bin", "."));
    assert!(here.join("files").join(PLUGIN).is_file());

    // The guides work with the published chart, and keep its images.
    let (set_chart, _) = with_helm.split_once('\n').unwrap();
    let monitoring = include_str!("../api/chart_cluster/monitoring.yaml");
    cluster.apply_yaml(monitoring).await.unwrap();
    symlink(chart::root().join("deploy"), here.join("files/deploy")).unwrap();
    for command in commands_with_chart() {
        if command.starts_with("helm template") {
            let rendered = shell(&format!("{set_chart}\n{command} --plain-http"));
            assert!(rendered.starts_with("---\n"), "{command}: {rendered:.200}");
        } else if command.starts_with("helm upgrade") && !command.contains("image.") {
            let rendered = shell(&format!(
                "{set_chart}\n{command} --plain-http --dry-run=server"
            ));
            let image = format!("{registry}/nodeop-controller:{VERSION}");
            assert!(rendered.contains(&image), "{command}");
        }
    }

    // Upgrades from a self-built installation to a release, as in docs/install.md. The self-built
    // images do not exist.
    shell(&format!(
        "{with_helm} --set image.registry=own,image.tag=own"
    ));
    shell(&format!(
        "{with_helm} --set image.registry={registry},image.tag= --wait --timeout=3m"
    ));
    // A plain `--wait` can return before the objects are gone; see the chart's README.
    let uninstall = format!(
        "helm uninstall kairos-operator --namespace={NAMESPACE} --cascade=foreground --wait=legacy"
    );
    shell(&uninstall);

    shell(&format!(
        "helm install kairos-operator kairos-operator-{VERSION}.tgz --namespace={NAMESPACE} \
         --wait --timeout=3m"
    ));
    runs_a_node_op(&world, "by-archive").await;
    shell(&uninstall);

    let overlay = documented_overlay(&registry, VERSION);
    let apply_overlay = format!("kubectl apply -k {}/overlay", overlay.path().display());
    for (name, apply) in [("by-manifest", without_helm), ("by-url", &apply_overlay)] {
        shell(&format!(
            "{apply}
            kubectl wait deployment --all --for=condition=Available -n {NAMESPACE} --timeout=3m"
        ));
        runs_a_node_op(&world, name).await;
        // Otherwise, these controllers would run the next NodeOp too.
        shell(&format!(
            "kubectl delete deployments --all --cascade=foreground -n {NAMESPACE} --timeout=3m"
        ));
    }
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
fn release(directory: &Path, registry: &str) {
    let plugin = tar_gzip(&[(PLUGIN.to_owned(), 0o755, Vec::new())]).unwrap();
    let plugin_path = directory.join("kubectl-kairos-linux-amd64.tar.gz");
    fs::write(&plugin_path, plugin).unwrap();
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
    for (tool, name) in [(Tool::Helm, "helm"), (Tool::Kubectl, "kubectl")] {
        symlink(assets::tool(tool).unwrap(), directory.join(name)).unwrap();
    }
    let mut xtask = Command::new(operator::binary("xtask").unwrap());
    xtask
        .args(["release", "--push", "--plain-http", "--registry", registry])
        .arg(format!("--tag=v{VERSION}"))
        .arg("--images")
        .arg(directory)
        .arg("--plugin")
        .arg(plugin_path)
        .arg("--output")
        .arg(directory.join("files"))
        .env("PATH", path_with(directory))
        // Under sudo, cargo is not in the PATH.
        .env("CARGO", env!("CARGO"))
        .current_dir(chart::root());
    block_in_place(|| xtask.run()).unwrap();
}

fn path_with(directory: &Path) -> String {
    format!("{}:{}", directory.display(), std::env::var("PATH").unwrap())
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
