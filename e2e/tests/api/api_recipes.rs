//! Runs the recipes for Renovate and cosign with these tools, against a local registry. Opt-in,
//! because the tools are large.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::command::Run as _;
use e2e::objects;
use e2e::plugin::{kairos, kairos_error};
use e2e::port::Port;
use e2e::supervisor::{Process, Supervisor};
use e2e::wait::{TIMEOUT, eventually};
use kube::Api;
use serde_json::{Value, json};

const GITOPS: &str = include_str!("../../../docs/gitops.md");
const SIGNED_IMAGE: &str = include_str!("../../../deploy/examples/signed-image.yaml");
const UPGRADE: &str = include_str!("../../../deploy/examples/patch-releases.yaml");

/// A registry, and a directory in which tools run.
struct Fixture {
    port: Port,
    supervisor: Supervisor,
}

impl Fixture {
    async fn start() -> Self {
        let supervisor = Supervisor::start().unwrap();
        let port = Port::reserve().unwrap();
        let crane = assets::tool(Tool::Crane).unwrap().display().to_string();
        let argv = [
            &crane,
            "registry",
            "serve",
            "--address",
            &port.address.to_string(),
        ];
        let log = supervisor.directory().join("registry.log");
        supervisor
            .spawn(&Process::new("registry", argv, log))
            .unwrap();
        eventually("the registry listens", async || {
            TcpStream::connect(port.address).ok()
        })
        .await;
        Self { port, supervisor }
    }

    fn directory(&self) -> &Path {
        self.supervisor.directory()
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.directory().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory().join(file)).unwrap()
    }

    /// Keeps the settings of the user and of CI away from a command.
    fn isolate(&self, mut command: Command) -> Command {
        command
            .current_dir(self.directory())
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("HOME", self.directory())
            .env("COSIGN_PASSWORD", "");
        command
    }

    fn tool(&self, tool: Tool) -> Command {
        self.isolate(Command::new(assets::tool(tool).unwrap()))
    }

    /// Pushes an image that differs from all others, and returns its reference with the digest.
    fn push(&self, name: &str) -> String {
        self.write("name", name);
        self.isolate(Command::new("tar"))
            .args(["-cf", "layer.tar", "name"])
            .run()
            .unwrap();
        let image = format!("{}/{name}", self.port.address);
        self.tool(Tool::Crane)
            .args(["append", "-f", "layer.tar", "-t", &image])
            .read()
            .unwrap()
            .trim()
            .to_owned()
    }
}

/// Returns the indented block of a page that contains this text.
fn block<'a>(page: &'a str, text: &str) -> &'a str {
    page.split("\n\n")
        .find(|block| block.starts_with("    ") && block.contains(text))
        .unwrap()
}

/// Each proposal is the newest release for the same Kubernetes.
#[tokio::test]
async fn renovate_proposes_patch_and_minor_updates() {
    const PATCH: &str = "v0.6.4-standard-amd64-generic-v4.7.1-k3s-v1.37.3-k3s1";
    const MINOR: &str = "v0.7.0-standard-amd64-generic-v4.8.0-k3s-v1.37.3-k3s1";
    let fixture = Fixture::start().await;
    for tag in [
        "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1",
        "v0.6.4-standard-amd64-generic-v4.7.1-k3s-v1.37.2-k3s1",
        PATCH,
        MINOR,
        "v0.7.0-standard-amd64-generic-v4.8.1-k3s-v1.38.0-k3s1",
        "v0.7.0-standard-amd64-generic-v4.9.0-k3s-v1.37.3-k3s1-img",
        "v0.7.0-standard-amd64-generic-v4.9.0-k0s-v1.37.3-k0s.0",
        "v0.7.0-standard-arm64-generic-v4.9.0-k3s-v1.37.3-k3s1",
        "v0.7.0-core-amd64-generic-v4.9.0",
    ] {
        fixture.push(&format!("kairos/hadron:{tag}"));
    }
    let registry = fixture.port.address.to_string();
    let local = |text: &str| {
        text.replace(r"quay\\.io", &registry)
            .replace("quay.io", &registry)
    };
    let manager = local(block(GITOPS, "customManagers"));
    let rules = format!("{{{}}}", local(block(GITOPS, "packageRules")));
    let mut settings: Value = serde_json::from_str(&manager).unwrap();
    settings["packageRules"] =
        serde_json::from_str::<Value>(&rules).unwrap()["packageRules"].take();
    settings["hostRules"] = json!([{"matchHost": registry, "insecureRegistry": true}]);
    fixture.write("repository/renovate.json", &settings.to_string());
    fixture.write("repository/upgrades/kairos.yaml", &local(UPGRADE));

    let report = fixture.directory().join("report.json");
    fixture
        .isolate(assets::renovate().unwrap())
        .current_dir(fixture.directory().join("repository"))
        .args(["--platform=local", "--report-type=file", "--report-path"])
        .arg(report)
        .env("RENOVATE_BASE_DIR", fixture.directory().join("renovate"))
        // RE2 is a native module, which would have to be compiled.
        .env("RENOVATE_X_IGNORE_RE2", "true")
        .run()
        .unwrap();
    let report: Value = serde_json::from_str(&fixture.read("report.json")).unwrap();
    let image = &report["repositories"]["local"]["packageFiles"]["regex"][0]["deps"][0];
    let updates: Value = image["updates"]
        .as_array()
        .unwrap_or_else(|| panic!("{report}"))
        .iter()
        .map(|update| json!([update["updateType"], update["newValue"]]))
        .collect();
    assert_eq!(
        updates,
        json!([["patch", PATCH], ["minor", MINOR]]),
        "{report}"
    );
}

#[tokio::test]
async fn updater_takes_only_releases_that_cosign_has_signed() {
    let fixture = Fixture::start().await;
    let cosign = |line: String| {
        let offline = ["--use-signing-config=false", "--tlog-upload=false"];
        let mut command = fixture.tool(Tool::Cosign);
        command.args(line.split(' ')).args(offline).run().unwrap();
    };
    for key in ["ours", "theirs"] {
        let arguments = ["generate-key-pair", "--output-key-prefix", key];
        fixture.tool(Tool::Cosign).args(arguments).run().unwrap();
    }
    let [signed, _unsigned, foreign, scanned, retagged] =
        [1, 2, 3, 4, 5].map(|patch| fixture.push(&format!("kairos/ubuntu:1.0.{patch}")));
    fixture.write("report.json", "{}");
    for image in [&signed, &scanned] {
        cosign(format!(
            "attest --key=ours.key --predicate=report.json {image}"
        ));
    }
    cosign(format!(
        "sign --key=ours.key -a release=ubuntu:1.0.1 {signed}"
    ));
    cosign(format!(
        "sign --key=theirs.key -a release=ubuntu:1.0.3 {foreign}"
    ));
    cosign(format!(
        "sign --key=ours.key -a release=ubuntu:0.9.0 {retagged}"
    ));
    let built = fixture.push("kairos/ubuntu:stable");

    let cluster = Cluster::builder().start().await.unwrap();
    cluster.install_crds().await.unwrap();
    let upgrades = Api::<NodeOpUpgrade>::namespaced(cluster.client().unwrap(), "default");
    let repository = "registry.example.com/kairos/ubuntu";
    for (name, tag) in [("versions", "1.0.0"), ("moving", "stable")] {
        let spec = json!({"image": format!("{repository}:{tag}")});
        objects::create(&upgrades, json!({"metadata": {"name": name}, "spec": spec})).await;
        let status = json!({"phase": "Completed", "observedGeneration": 1});
        objects::patch_status(&upgrades, name, status).await;
    }
    let registry = format!("--registry=http://{}/kairos", fixture.port.address);
    let key = format!("--signed-by={}", fixture.read("ours.pub"));
    let latest = |name| ["upgrade", "--latest", "--detach", &registry, &key, name];
    let assert_has = async |name: &str, tag: &str, pushed: &str| {
        let (_, digest) = pushed.split_once('@').unwrap();
        let image = upgrades.get(name).await.unwrap().spec.image;
        assert_eq!(image, format!("{repository}:{tag}@{digest}"));
    };

    let log = kairos_error(&cluster, "default", TIMEOUT, &latest("--name=versions")).await;
    for expected in [
        "is signed by the configured key, as ubuntu:1.0.1",
        "1.0.5 is not installed: it was not signed with `--annotations release=ubuntu:1.0.5`",
    ] {
        assert!(log.contains(expected), "{log}");
    }
    assert_has("versions", "1.0.1", &signed).await;

    let log = kairos_error(&cluster, "default", TIMEOUT, &latest("--name=moving")).await;
    assert!(log.contains("has no signature"), "{log}");
    sign_as_the_exporter(&fixture, &built);
    kairos(&cluster, "default", TIMEOUT, &latest("--name=moving")).await;
    assert_has("moving", "stable", &built).await;
}

/// Runs cosign with the arguments of the exporter in the recipe.
fn sign_as_the_exporter(fixture: &Fixture, image: &str) {
    let artifact: Value = serde_saphyr::from_str(SIGNED_IMAGE).unwrap();
    let container = &artifact["spec"]["exporters"][0]["template"]["spec"]["containers"][0];
    let arguments = container["args"]
        .as_array()
        .unwrap()
        .iter()
        .map(|argument| {
            let argument = argument.as_str().unwrap();
            argument
                .replace("$(PUSHED_IMAGE)", image)
                .replace("/cosign/cosign.key", "ours.key")
        });
    fixture.tool(Tool::Cosign).args(arguments).run().unwrap();
}
