//! Runs the recipes for Renovate and Kyverno with these tools, against a local registry. Opt-in,
//! because the tools are large.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::command::Run as _;
use e2e::port::Port;
use e2e::supervisor::{Process, Supervisor};
use e2e::wait::eventually;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};

const GITOPS: &str = include_str!("../../../docs/gitops.md");
const SECURITY: &str = include_str!("../../../SECURITY.md");
const SIGNED_IMAGE: &str = include_str!("../../../deploy/examples/signed-image.yaml");
const UPGRADE: &str = include_str!("../../../deploy/examples/patch-releases.yaml");
const POLICY: &str = include_str!("../../../deploy/examples/verify-signatures.yaml");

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
async fn kyverno_admits_only_signed_images() {
    let fixture = Fixture::start().await;
    let [signed, foreign, unsigned, built] =
        ["signed", "foreign", "unsigned", "built"].map(|name| fixture.push(name));
    for (key, image) in [("ours", &signed), ("theirs", &foreign)] {
        fixture
            .tool(Tool::Cosign)
            .args(["generate-key-pair", "--output-key-prefix", key])
            .run()
            .unwrap();
        fixture
            .tool(Tool::Cosign)
            .args(["sign", "--yes", "--key", &format!("{key}.key"), image])
            .args(["--use-signing-config=false", "--tlog-upload=false"])
            .run()
            .unwrap();
    }
    sign_as_the_exporter(&fixture, &built);
    let mut policy: Value = serde_saphyr::from_str(POLICY).unwrap();
    let attestor = &mut policy["spec"]["attestors"][0]["cosign"];
    let key = fixture.read("ours.pub");
    attestor["key"]["data"] = json!(key);
    // Sigstore's servers cannot be reached. Kyverno needs keys for its logs even if it skips them.
    attestor["tuf"] = empty_trust_root(&fixture);
    attestor["ctlog"] = json!({
        "url": "http://127.0.0.1:1", "rekorPubKey": key, "ctLogPubKey": key,
        "insecureIgnoreTlog": true,
    });
    fixture.write("policy.yaml", &policy.to_string());

    let tag = format!("{}/signed:latest", fixture.port.address);
    let with_both = signed.replace('@', ":latest@");
    let verified = "kairos-operations";
    let cases = [
        ("signed", verified, &signed, &signed, Some("pass")),
        ("unsigned", verified, &signed, &unsigned, Some("fail")),
        ("other-key", verified, &signed, &foreign, Some("fail")),
        ("unsigned-agent", verified, &unsigned, &signed, Some("fail")),
        ("by-exporter", verified, &signed, &built, Some("pass")),
        ("tag", verified, &signed, &tag, Some("fail")),
        ("agent-by-tag", verified, &tag, &signed, Some("fail")),
        ("by-updater", verified, &signed, &with_both, Some("pass")),
        ("other-namespace", "default", &unsigned, &unsigned, None),
    ];
    let pods = cases.map(|(name, namespace, agent, image, _)| {
        let spec = json!({
            "initContainers": [{"name": "copy-agent", "image": agent}],
            "containers": [{"name": "nodeop", "image": image}],
        });
        let metadata = json!({"name": name, "namespace": namespace});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}).to_string()
    });
    fixture.write("pods.yaml", &pods.join("\n---\n"));
    // The Kyverno CLI exits with 1, because some Pods are rejected.
    let output = fixture
        .tool(Tool::Kyverno)
        .args([
            "apply",
            "policy.yaml",
            "--resource",
            "pods.yaml",
            "--registry",
        ])
        .args(["--policy-report", "--output-format=json"])
        .output()
        .unwrap();
    let report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let results: BTreeMap<&str, &str> = report["results"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|result| {
            result["resources"][0]["name"]
                .as_str()
                .zip(result["result"].as_str())
        })
        .collect();
    for (name, .., expected) in cases {
        assert_eq!(results.get(name).copied(), expected, "{name}: {report}");
    }
    assert!(
        report
            .to_string()
            .contains(block(SECURITY, "must be signed").trim()),
        "{report}"
    );
}

/// Runs cosign with the arguments of the exporter in the recipe, and verifies the signature with
/// the command that the recipe names.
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
    let output = fixture
        .tool(Tool::Cosign)
        .args(["verify", "--insecure-ignore-tlog", "--key=ours.pub", image])
        .run()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    for line in block(SECURITY, "The cosign claims").lines() {
        assert!(printed.contains(line.trim()), "{printed}");
    }
}

/// Writes a TUF repository without targets, and returns the attestor's setting for it.
/// <https://theupdateframework.github.io/specification/latest/#document-formats>
fn empty_trust_root(fixture: &Fixture) -> Value {
    let hex = |bytes: &[u8]| {
        bytes.iter().fold(String::new(), |mut text, byte| {
            write!(text, "{byte:02x}").unwrap();
            text
        })
    };
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let public = json!({"public": hex(key.public_key_raw())});
    let role = json!({"keyids": ["key"], "threshold": 1});
    let root = json!({
        "consistent_snapshot": false,
        "keys": {"key": {"keytype": "ed25519", "scheme": "ed25519", "keyval": public}},
        "roles": {"root": role, "targets": role, "snapshot": role, "timestamp": role},
    });
    for (role, mut signed) in [
        ("root", root),
        ("targets", json!({"targets": {}})),
        (
            "snapshot",
            json!({"meta": {"targets.json": {"version": 1}}}),
        ),
        (
            "timestamp",
            json!({"meta": {"snapshot.json": {"version": 1}}}),
        ),
    ] {
        signed["_type"] = json!(role);
        signed["spec_version"] = json!("1.0");
        signed["version"] = json!(1);
        signed["expires"] = json!("2100-01-01T00:00:00Z");
        // The signature covers canonical JSON.
        signed.sort_all_objects();
        let signature = hex(&key.sign(signed.to_string().as_bytes()).unwrap());
        let file = json!({"signed": signed, "signatures": [{"keyid": "key", "sig": signature}]});
        fixture.write(&format!("tuf/{role}.json"), &file.to_string());
    }
    let directory = fixture.directory().join("tuf");
    fs::create_dir(directory.join("targets")).unwrap();
    let mirror = format!("file://{}", directory.display());
    json!({"mirror": mirror, "root": {"path": directory.join("root.json")}})
}
