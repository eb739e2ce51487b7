use std::sync::{Arc, Mutex};

use api_types::agent::AGENT_PATH;
use api_types::names::LABEL_NODECONFIG;
use clap::Parser as _;
use fake_apiserver::{ApiServer, Call, Objects, Reply};

use super::*;
use crate::cli::{Cli, Command};
use crate::cluster::upgrades::Subject;

const CONFIGS: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/default/nodeconfigs";
const NODE_OPS: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/default/nodeops";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const FIRST: &str = "users: [{name: ann, passwd: hunter2}]\n";
const SECOND: &str = "users: [{name: bob, passwd: hunter2}]\n";

struct Cluster {
    objects: Arc<Mutex<Objects>>,
    server: ApiServer,
    connection: Connection,
}

/// Adds what the fake lacks: server-side apply of Secrets, and the name of a missing object. The
/// user may not read Secrets.
fn serve(objects: &mut Objects, call: &Call) -> Reply {
    if call.is_read() && call.path.starts_with(SECRETS) {
        return Reply::rejection(403, "Forbidden");
    }
    if call.method == "PATCH" && call.body["kind"] == "Secret" {
        let (method, path) = match objects.get(&call.path) {
            Some(_) => ("PUT", &*call.path),
            None => ("POST", SECRETS),
        };
        return objects.write(method, path, call.body.clone()).into();
    }
    match objects.serve(call) {
        (404, _) => Reply::Json(404, json!({"code": 404, "details": {"name": call.name()}})),
        answer => answer.into(),
    }
}

impl Cluster {
    fn new() -> Self {
        Self::with(|_, _| None)
    }

    /// `intercept` sees each request first.
    fn with(
        mut intercept: impl FnMut(&mut Objects, &Call) -> Option<Reply> + Send + 'static,
    ) -> Self {
        let objects = Arc::new(Mutex::new(Objects::default()));
        let shared = Arc::clone(&objects);
        let server = ApiServer::start(move |call| {
            let objects = &mut *shared.lock().unwrap();
            intercept(objects, call).unwrap_or_else(|| serve(objects, call))
        });
        let connection = Connection::with_client(server.client(), PERMISSIONS);
        Self {
            objects,
            server,
            connection,
        }
    }

    /// Rejects the requests of which the method and the path contain `pattern`.
    fn rejecting(pattern: impl Into<String>, code: u16) -> Self {
        let pattern = pattern.into();
        Self::with(move |_, call| {
            let request = format!("{} {}", call.method, call.path);
            let rejection = Reply::rejection(code, "Rejected");
            request.contains(&pattern).then_some(rejection)
        })
    }

    async fn configure(&self, text: &str, flags: &str) -> Result<String, String> {
        let args = format!("kubectl-kairos configure c -f - {flags}");
        let Command::Configure(arguments) = Cli::parse_from(args.split_whitespace()).command else {
            panic!("not the command configure")
        };
        let secret = ConfigSecret::new("c", text);
        let requested = requested_fields(&arguments, &secret).unwrap();
        let result = apply(&self.connection, "c", &secret, &requested).await;
        let result = result.map(|lines| lines.join("\n"));
        let result = result.map_err(|error| format!("{error:#}"));
        assert!(!format!("{result:?}").contains("hunter2"), "{result:?}");
        result
    }

    fn create(&self, collection: &str, object: Value) {
        let mut objects = self.objects.lock().unwrap();
        assert_eq!(objects.write("POST", collection, object).0, 201);
    }

    fn get(&self, collection: &str, name: &str) -> Value {
        let objects = self.objects.lock().unwrap();
        let found = objects.get(&format!("{collection}/{name}"));
        found.cloned().unwrap_or_default()
    }

    fn secrets(&self) -> Vec<String> {
        let objects = self.objects.lock().unwrap();
        let name = |secret: &Value| secret["metadata"]["name"].as_str().unwrap().to_owned();
        objects.by_kind("secrets").into_iter().map(name).collect()
    }

    fn has_changed(&self) -> bool {
        !self.server.requests().iter().all(Call::is_read)
    }

    /// Adds the NodeOp of the NodeConfig `c`, which is rolling out this text.
    fn add_node_op(&self, text: &str) {
        let volume = json!({"name": "config", "secret": {"secretName": secret_name(text)}});
        let node_op = json!({
            "metadata": {"name": "c", "namespace": "default", "labels": {LABEL_NODECONFIG: "c"}},
            "spec": {"command": [AGENT_PATH], "volumes": [volume]},
            "status": {
                "phase": "Running",
                "nodeStatuses": {"worker-1": {"phase": "Running", "step": "Rebooting"}},
            },
        });
        self.create(NODE_OPS, node_op);
    }
}

fn secret_name(text: &str) -> String {
    ConfigSecret::new("c", text).name()
}

fn read(bytes: &[u8]) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    read_cloud_config(file.path()).map_err(|error| format!("{error:#}"))
}

#[test]
fn encodings_and_line_ends_give_same_text() {
    let text = "# Ours\n#cloud-config for the café\nruncmd: [uptime]\n";
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), windows.as_bytes(), &utf16] {
        assert_eq!(read(bytes).as_deref(), Ok(text));
    }
}

#[test]
fn mistakes_are_named_but_not_quoted() {
    let largest = format!("hostname: {}", "a".repeat(MAX_BYTES - 10));
    assert!(read(largest.as_bytes()).is_ok());
    for (text, expected) in [
        ("", "is empty"),
        ("\u{feff}\r\n", "is empty"),
        ("a: b\n\tpasswd: hunter2", "not valid YAML in line 2"),
        ("#cloud-config\n", "is empty"),
        ("k3s: {token: hunter2}", "config.yaml.d"),
        ("stages: {hunter2: []}", "a stage in line 1 whose result"),
        // Kairos' provider runs this stage in each boot, and discards its log.
        ("stages: {kairos-agent.bootstrap: []}", "cannot check"),
        ("users: hunter2", "needs a list for users in line 1"),
        ("a: b\n---\npasswd: hunter2", "continues in line"),
        (&format!("{largest}a"), "larger than 1 MiB"),
    ] {
        let error = read(text.as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn name_fits_node_config_and_secret() {
    let longest = "a".repeat(MAX_NAME_LENGTH);
    for name in ["tuning", "nodeconfig/site-a.1", &longest] {
        assert!(config_name(name).is_ok(), "{name}");
    }
    let too_long = format!("{longest}a");
    for name in ["", "Tuning", "a_b", "a-", "a.", "../a", "a,b=c", &too_long] {
        assert!(config_name(name).is_err(), "{name}");
    }
}

#[tokio::test]
async fn first_run_creates_secret_and_node_config() {
    let cluster = Cluster::new();
    let output = cluster.configure(FIRST, "").await.unwrap();
    let expected = "nodeconfig/c created\n  selects: all nodes (0 of 0 nodes)";
    assert_eq!(output, expected);
    let name = secret_name(FIRST);
    let config = cluster.get(CONFIGS, "c");
    assert_eq!(config["spec"], json!({"cloudConfigRef": {"name": name}}));
    let config: NodeConfig = serde_json::from_value(config).unwrap();
    let secret: k8s_openapi::api::core::v1::Secret =
        serde_json::from_value(cluster.get(SECRETS, &name)).unwrap();
    assert_eq!(secret.immutable, Some(true));
    assert_eq!(Some(secret.owner_references()[0].uid.clone()), config.uid());
    let stored = &secret.data.unwrap()["cloud-config.yaml"];
    assert_eq!(stored.0, FIRST.as_bytes());
}

#[tokio::test]
async fn same_file_only_restores_its_secret() {
    let cluster = Cluster::new();
    cluster.configure(FIRST, "-l site=a").await.unwrap();
    let before = cluster.get(CONFIGS, "c");
    let secret = format!("{SECRETS}/{}", secret_name(FIRST));
    cluster.objects.lock().unwrap().objects.remove(&secret);
    let output = cluster.configure(FIRST, "").await.unwrap();
    assert!(output.starts_with("nodeconfig/c unchanged"), "{output}");
    assert_eq!(cluster.get(CONFIGS, "c"), before);
    assert_eq!(cluster.secrets(), [secret_name(FIRST)]);
}

#[tokio::test]
async fn edit_keeps_settings_and_names_changes() {
    let cluster = Cluster::new();
    let mut spec = json!({"nodeSelector": {"matchLabels": {"site": "a"}}, "concurrency": 3,
        "paused": true, "ofALaterVersion": 1, "cloudConfig": FIRST});
    cluster.create(CONFIGS, json!({"metadata": {"name": "c"}, "spec": spec}));
    let output = cluster.configure(SECOND, "").await.unwrap();
    for line in [
        "cloudConfig: inline text -> not set",
        "selects: site=a",
        "It stays paused",
    ] {
        assert!(output.contains(line), "{output}");
    }
    spec.as_object_mut().unwrap().remove("cloudConfig");
    spec["cloudConfigRef"] = json!({"name": secret_name(SECOND)});
    assert_eq!(cluster.get(CONFIGS, "c")["spec"], spec);

    for (flags, line) in [
        ("-l site", "nodeSelector: site=a -> site\n"),
        ("--all", "nodeSelector: site -> all nodes\n"),
    ] {
        let output = cluster.configure(SECOND, flags).await.unwrap();
        assert!(output.contains(line), "{output}");
    }
}

#[tokio::test]
async fn secret_of_user_is_replaced_but_stays() {
    let cluster = Cluster::new();
    let metadata = json!({"name": "mine", "labels": {LABEL_NODECONFIG: "c"}});
    cluster.create(SECRETS, json!({"metadata": metadata}));
    let spec = json!({"cloudConfigRef": {"name": "mine", "key": "other"}});
    cluster.create(CONFIGS, json!({"metadata": {"name": "c"}, "spec": spec}));
    cluster.configure(FIRST, "").await.unwrap();
    let name = secret_name(FIRST);
    let spec = json!({"cloudConfigRef": {"name": name}});
    assert_eq!(cluster.get(CONFIGS, "c")["spec"], spec);
    assert_eq!(cluster.secrets(), ["mine", &name]);
}

#[tokio::test]
async fn only_secrets_in_use_stay() {
    let cluster = Cluster::new();
    cluster.configure(FIRST, "").await.unwrap();
    cluster.add_node_op(FIRST);
    for text in ["a: 1", "a: 2", SECOND] {
        cluster.configure(text, "").await.unwrap();
        let mut expected = [FIRST, text].map(secret_name);
        expected.sort();
        assert_eq!(cluster.secrets(), expected);
    }
    // Kubernetes deletes each Secret with its only owner.
    for (text, collection) in [(FIRST, NODE_OPS), (SECOND, CONFIGS)] {
        let owners = &cluster.get(SECRETS, &secret_name(text))["metadata"]["ownerReferences"];
        assert_eq!(owners.as_array().unwrap().len(), 1);
        assert_eq!(
            owners[0]["uid"],
            cluster.get(collection, "c")["metadata"]["uid"]
        );
    }
}

#[tokio::test]
async fn secret_that_another_run_has_written_stays() {
    let cluster = Cluster::with(|objects, call| {
        if call.method == "DELETE" {
            objects.write("PATCH", &call.path, json!({}));
        }
        None
    });
    for text in [FIRST, SECOND] {
        cluster.configure(text, "").await.unwrap();
    }
    assert_eq!(cluster.secrets().len(), 2);
}

#[tokio::test]
async fn secrets_stay_if_their_users_are_unknown() {
    let cluster = Cluster::rejecting("/nodeops", 403);
    for text in [FIRST, SECOND] {
        cluster.configure(text, "").await.unwrap();
    }
    assert_eq!(cluster.secrets().len(), 2);
}

#[tokio::test]
async fn rejected_write_leaves_nothing() {
    for (pattern, code, expected) in [
        (format!("POST {CONFIGS}"), 422, "create the NodeConfig"),
        ("/secrets".to_owned(), 403, "kubectl-kairos-configure"),
        ("/nodeconfigs".to_owned(), 404, "update it and its CRDs"),
    ] {
        let cluster = Cluster::rejecting(pattern, code);
        let error = cluster.configure(FIRST, "").await.unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(cluster.objects.lock().unwrap().objects.is_empty());
    }
}

#[tokio::test]
async fn node_config_of_git_or_other_namespace_is_left_alone() {
    let flux = json!({"name": "c", "labels": {"kustomize.toolkit.fluxcd.io/name": "apps"}});
    let deleting = json!({"name": "c", "deletionTimestamp": "2027-01-01T00:00:00Z"});
    let other = json!({"name": "c", "namespace": "ops"});
    let elsewhere = CONFIGS.replace("default", "ops");
    let spec = json!({"nodeSelector": {"matchLabels": {"site": "a"}}});
    for (collection, metadata, expected) in [
        (CONFIGS, &flux, "Flux manages nodeconfig/c"),
        (CONFIGS, &deleting, "is being deleted"),
        (&elsewhere, &other, "add --namespace ops"),
    ] {
        let cluster = Cluster::new();
        cluster.create(collection, json!({"metadata": metadata, "spec": spec}));
        let error = cluster.configure(FIRST, "").await.unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(!cluster.has_changed());
    }
    let cluster = Cluster::new();
    cluster.create(&elsewhere, json!({"metadata": other, "spec": spec}));
    cluster.configure(FIRST, "-l site=b").await.unwrap();
}

#[tokio::test]
async fn name_of_other_operation_is_rejected() {
    let upgrades = CONFIGS.replace("nodeconfigs", "nodeopupgrades");
    let labeled = json!({"name": "c", "labels": {api_types::names::LABEL_NODEOPUPGRADE: "c"}});
    for (collection, metadata, expected) in [
        (&*upgrades, json!({"name": "c"}), "nodeopupgrade/c exists"),
        (NODE_OPS, json!({"name": "c"}), "nodeop/c exists"),
        (NODE_OPS, labeled, "nodeop/c exists"),
    ] {
        let cluster = Cluster::new();
        cluster.create(collection, json!({"metadata": metadata}));
        let error = cluster.configure(FIRST, "").await.unwrap_err();
        assert!(error.starts_with(expected), "{error}");
        assert!(!cluster.has_changed());
    }
    // The controller replaces the NodeOp of an earlier NodeConfig.
    let cluster = Cluster::rejecting("/nodeopupgrades", 403);
    cluster.add_node_op(FIRST);
    cluster.configure(FIRST, "").await.unwrap();
}

#[tokio::test]
async fn upgrade_cannot_take_name_of_node_config() {
    let cluster = Cluster::new();
    cluster.configure(FIRST, "").await.unwrap();
    let check = |name| others::ensure_free_name(&cluster.connection, Kind::Upgrade, name);
    let error = check("c").await.unwrap_err().to_string();
    assert!(error.starts_with("nodeconfig/c exists"), "{error}");
    check("other").await.unwrap();
}

/// Adds a finished upgrade, and the running NodeConfig `c` with its NodeOp.
fn add_rollout(cluster: &Cluster, node_op_name: Option<&str>) {
    let object = |name: &str, status: Value| {
        let metadata = json!({"name": name, "namespace": "default"});
        json!({"metadata": metadata, "status": status})
    };
    let upgrades = CONFIGS.replace("nodeconfigs", "nodeopupgrades");
    cluster.create(&upgrades, object("kairos", json!({"phase": "Completed"})));
    let status = json!({"phase": "Running", "nodeOpName": node_op_name,
        "accepted": {"source": "a", "generation": 1}});
    cluster.create(CONFIGS, object("c", status));
    cluster.add_node_op(FIRST);
}

async fn listed(cluster: &Cluster) -> Vec<&'static str> {
    let listing = find::list_all(&cluster.connection, Scope::Namespace).await;
    assert!(listing.error.is_none(), "{:?}", listing.error);
    let kinds = listing.objects.iter().map(|(kind, _)| kind.resource());
    kinds.collect()
}

#[tokio::test]
async fn node_config_stands_for_its_node_op() {
    for (node_op_name, nodes) in [(Some("c"), 1), (None, 0)] {
        let cluster = Cluster::new();
        add_rollout(&cluster, node_op_name);
        let found = find::operation(&cluster.connection, "c").await.unwrap();
        assert_eq!(found.to_string(), "nodeconfig/c");
        assert_eq!(found.status.node_statuses.len(), nodes);
        assert_eq!(listed(&cluster).await, ["nodeopupgrade", "nodeconfig"]);
        let only = upgrades::only(&cluster.connection, Scope::Cluster, Subject::Running);
        assert_eq!(only.await.unwrap().1, "nodeconfig/c");
    }
}

#[tokio::test]
async fn other_kinds_work_without_node_configs() {
    for code in [403, 404] {
        let cluster = Cluster::rejecting("/nodeconfigs", code);
        add_rollout(&cluster, Some("c"));
        let connection = &cluster.connection;
        assert_eq!(listed(&cluster).await, ["nodeopupgrade", "nodeop"]);
        let only = upgrades::only(connection, Scope::Cluster, Subject::Failed);
        assert_eq!(only.await.unwrap().1, "nodeopupgrade/kairos");
        let node_op = find::operation(connection, "c").await.unwrap();
        assert_eq!(node_op.parent().unwrap().to_string(), "nodeconfig/c");
        let missing = find::operation(connection, "other").await.unwrap_err();
        assert!(!missing.to_string().contains("nodeconfig"), "{missing}");
        let named = find::operation(connection, "nodeconfig/c").await;
        assert!(named.unwrap_err().to_string().contains("Rejected"));
    }
}
