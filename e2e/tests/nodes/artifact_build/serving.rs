//! Tests `deploy/nginx` and the upload exporter from the Go operator's README: uploads through the
//! Service, which only exporters may make, and downloads through the Service and the NodePort.

use std::path::Path;

use api_types::osartifact::OSArtifactStatus;
use e2e::cluster::Cluster;
use e2e::nodes::Node;
use e2e::objects;
use e2e::operator::Spec;
use e2e::wait::{TIMEOUT, eventually};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::fixture::{Fixture, sha256};
use super::images::KAIROS;
use super::site::Load::FewBuilds;
use super::site::shared;

const NAME: &str = "kairos-operator-nginx";
/// The Service for machines outside of the cluster.
const FOR_READING: &str = "kairos-operator-nginx-read";
const CURL: &str = "curlimages/curl";
/// The image that `deploy/nginx` runs. In this test it has the same content as [`CURL`].
pub(crate) const WEB: &str = "docker.io/nginxinc/nginx-unprivileged:1.29-alpine";
/// The files that `kubectl apply -k deploy/nginx` applies.
const MANIFESTS: [&str; 5] = [
    include_str!("../../../../deploy/nginx/config-map.yaml"),
    include_str!("../../../../deploy/nginx/claim.yaml"),
    include_str!("../../../../deploy/nginx/deployment.yaml"),
    include_str!("../../../../deploy/nginx/service.yaml"),
    include_str!("../../../../deploy/nginx/role.yaml"),
];
const UPLOAD: &str = include_str!("../../data/compat/osartifact-nginx-upload.yaml");

/// The file server.
struct Server<'a> {
    cluster: &'a Cluster,
    fixture: &'a Fixture,
    /// Address of the NodePort, without a path. Clients outside of the cluster use it.
    address: String,
    password: String,
}

/// The Service of the chart, for a controller that runs beside the control plane.
const UPLOAD_CHECK: &str = "apiVersion: v1
kind: Service
metadata: {name: artifact-controller, namespace: kairos-operator}
spec: {ports: [{name: upload-check, port: 8081}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: artifact-controller
  namespace: kairos-operator
  labels: {kubernetes.io/service-name: artifact-controller}
addressType: IPv4
endpoints: [{addresses: [10.99.0.1], conditions: {ready: true}}]
ports: [{name: upload-check, port: 8081}]
";
/// An exporter's script. It replaces a public file, and interrupts two uploads whose announced size
/// is far above the default limit of nginx, which would answer with 413.
const UPLOADS: &str = r#"
put() { printf "$2" > /tmp/file; curl -fsS -T /tmp/file "http://kairos-operator-nginx/$1"; }
put kept.iso old; put kept.iso.public ''; put kept.iso whole
put page.html '<p>'; put page.html.public ''
for name in kept.iso half.iso; do
  curl -sS --max-time 10 -X PUT -H 'Content-Length: 10000000000' --data half \
    "http://kairos-operator-nginx/$name" || true
done
"#;

/// Installs the file server from `deploy/nginx` and tests it.
#[test]
fn files_are_served() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        let node = site.node();
        let server = install(cluster, fixture, node).await;
        downloads_match_uploads(&server).await;
        export(&server, UPLOADS).await;
        replaced_file_needs_password(&server).await;
        other_uploads_are_rejected(&server).await;
        interrupted_upload_leaves_no_partial_file(&server).await;
        copy_role_suffices_and_hides_secrets(&server).await;
        root_owned_volume_is_explained(&server).await;
    });
}

/// The kubelet does not apply `fsGroup` to a `hostPath` volume.
async fn root_owned_volume_is_explained(server: &Server<'_>) {
    let mut spec = json!(server.pod().await.spec);
    spec["restartPolicy"] = json!("Never");
    let host_path = json!({"path": "/var/lib/owned-by-root", "type": "DirectoryOrCreate"});
    spec["volumes"][0] = json!({"name": "files", "hostPath": host_path});
    let pods = server.fixture.pods();
    objects::create(
        &pods,
        json!({"metadata": {"name": "owned-by-root"}, "spec": spec}),
    )
    .await;
    let message = eventually("the server has failed", async || {
        let status = pods.get("owned-by-root").await.unwrap().status?;
        status.container_statuses?.pop()?.state?.terminated?.message
    })
    .await;
    assert!(message.contains("chown 101:101"), "{message}");
}

/// Installs the server and waits until it answers.
async fn install<'a>(cluster: &'a Cluster, fixture: &'a Fixture, node: &Node) -> Server<'a> {
    // A standby answers, because the site's own controller is outside the cluster's network.
    let standby = Spec::new("artifact-controller")
        .identity("upload-check")
        .arguments(["--upload-check-address=10.99.0.1:8081"]);
    let standby = standby.process(cluster, cluster.inner_url()).await.unwrap();
    let network = cluster.network_namespace().unwrap();
    cluster.spawn(standby.network_namespace(network)).unwrap();
    cluster.apply_yaml(UPLOAD_CHECK).await.unwrap();
    volume(fixture, node).await;
    for text in MANIFESTS {
        cluster
            .apply_yaml_in(&fixture.namespace, text)
            .await
            .unwrap();
    }
    let deployments: Api<Deployment> = Api::namespaced(fixture.client.clone(), &fixture.namespace);
    eventually("the server is available", async || {
        let status = deployments.get(NAME).await.unwrap().status?;
        (status.available_replicas == Some(1)).then_some(())
    })
    .await;
    let services: Api<Service> = Api::namespaced(fixture.client.clone(), &fixture.namespace);
    let spec = services.get(FOR_READING).await.unwrap().spec.unwrap();
    let port = spec.ports.unwrap()[0].node_port.unwrap();
    let reader = json!({
        "containers": [{
            "name": "read", "image": "busybox", "command": ["cat", "/files/.password"],
            "volumeMounts": [{"name": "files", "mountPath": "/files"}],
        }],
        "restartPolicy": "Never",
        "volumes": [{"name": "files", "persistentVolumeClaim": {"claimName": NAME}}],
    });
    let password = fixture.run("read-password", reader).await;
    let server = Server {
        password: password.trim().to_owned(),
        cluster,
        fixture,
        address: format!("http://{}:{port}", node.address()),
    };
    eventually("the NodePort answers", async || server.get("").await.ok()).await;
    server
}

/// Creates a volume as a provisioner would: a directory on the node. The kubelet assigns the
/// directory to the Pod's group.
async fn volume(fixture: &Fixture, node: &Node) {
    let directory = format!("/var/lib/{NAME}");
    let make = json!({
        "containers": [{
            "name": "make", "image": "busybox", "command": ["mkdir", &directory],
            "volumeMounts": [{"name": "lib", "mountPath": "/var/lib"}],
        }],
        "restartPolicy": "Never",
        "volumes": [{"name": "lib", "hostPath": {"path": "/var/lib"}}],
    });
    fixture.run("make-directory", make).await;
    fixture
        .create_volume(json!({
            "metadata": {"name": NAME},
            "spec": {
                "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "50Gi"},
                "storageClassName": "",
                "claimRef": {"namespace": fixture.namespace, "name": NAME},
                "local": {"path": directory},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name()]},
                ]}]}},
            },
        }))
        .await;
}

/// Builds the example, whose exporter uploads the files, and compares the downloads with the build.
async fn downloads_match_uploads(server: &Server<'_>) {
    let fixture = server.fixture;
    let objects = server.cluster.apply_yaml(UPLOAD).await.unwrap();
    let name = objects[0].name_any();
    fixture.volume(&format!("{name}-artifacts")).await;
    let status = fixture.end_ready(&name).await;
    let expected = iso_checksum(&status);

    let iso = format!("{name}.iso");
    assert_eq!(sha256(&server.get(&iso).await.unwrap()), expected);
    let sum = server.get(&format!("{iso}.sha256")).await.unwrap();
    assert_eq!(
        String::from_utf8(sum).unwrap(),
        format!("{expected}  {iso}\n")
    );
    let listing = String::from_utf8(server.get("").await.unwrap()).unwrap();
    assert!(listing.contains(&format!("href=\"{iso}\"")), "{listing}");

    let download = format!("curl -fsS http://{NAME}/{iso} -o /tmp/iso; sha256sum /tmp/iso");
    let spec = json!({
        "containers": [{"name": "get", "image": CURL, "command": ["sh", "-ec", download]}],
        "restartPolicy": "Never",
    });
    let log = fixture.run("download", spec).await;
    assert!(log.starts_with(&expected), "by the Service: {log}");
}

fn iso_checksum(status: &OSArtifactStatus) -> String {
    let is_iso = |name: &str| {
        Path::new(name)
            .extension()
            .is_some_and(|found| found == "iso")
    };
    status
        .artifacts
        .iter()
        .find(|file| is_iso(&file.file))
        .unwrap()
        .sha256
        .clone()
}

/// Builds an artifact whose exporter runs this script.
async fn export(server: &Server<'_>, script: &str) {
    let container = json!({"name": "upload", "image": CURL, "command": ["sh", "-ec", script]});
    let exporter = json!({"template": {"spec": {"containers": [container]}}});
    let spec = json!({"imageName": KAIROS, "iso": true, "exporters": [exporter]});
    server.fixture.create("uploads", spec).await;
    server.fixture.end_ready("uploads").await;
}

async fn replaced_file_needs_password(server: &Server<'_>) {
    let error = server.get("kept.iso").await.unwrap_err().to_string();
    assert!(error.contains("401"), "{error}");
    assert_eq!(server.get_private("kept.iso").await.unwrap(), b"whole");
    let url = format!("{}/page.html", server.address);
    let call = ["curl", "-fsS", "-w", " %{content_type}", &url];
    let page = server.cluster.within_network(&call).await.unwrap();
    assert_eq!(page, b"<p> application/octet-stream");
}

/// Anyone who reaches a node, and any Pod, could otherwise replace the images that others boot.
async fn other_uploads_are_rejected(server: &Server<'_>) {
    let url = format!("{}/kept.iso", server.address);
    let call = ["curl", "-fsS", "-X", "PUT", "--data", "theirs", &url];
    let uploaded = server.cluster.within_network(&call).await;
    assert!(uploaded.is_err(), "the upload was taken");
    let url = format!("http://{NAME}/kept.iso");
    let command = ["curl", "-sS", "-X", "PUT", "--data", "theirs", &url];
    let spec = json!({
        "containers": [{"name": "put", "image": CURL, "command": command}],
        "restartPolicy": "Never",
    });
    let log = server.fixture.run("no-exporter", spec).await;
    assert!(log.contains("Only a running exporter"), "{log}");
    assert_eq!(server.get_private("kept.iso").await.unwrap(), b"whole");
}

/// An interrupted upload must neither create a file nor replace an existing file.
async fn interrupted_upload_leaves_no_partial_file(server: &Server<'_>) {
    for name in ["kept.iso", "half.iso"] {
        // The server logs a request at its end, with code 400 if the body was incomplete.
        let noted = format!("\"PUT /{name} HTTP/1.1\" 400");
        eventually("the server has noticed", async || {
            server.log().await.contains(&noted).then_some(())
        })
        .await;
    }
    assert_eq!(server.get_private("kept.iso").await.unwrap(), b"whole");
    let error = server
        .get_private("half.iso")
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("404"), "{error}");
    let listing = String::from_utf8(server.get("").await.unwrap()).unwrap();
    assert!(!listing.contains("half"), "{listing}");
    let error = server.get(".uploads/").await.unwrap_err().to_string();
    assert!(
        error.contains("403"),
        "what is under way is not served: {error}"
    );
}

impl Server<'_> {
    async fn get(&self, path: &str) -> anyhow::Result<Vec<u8>> {
        self.cluster.get(&format!("{}/{path}", self.address)).await
    }

    /// Downloads a file with the password.
    async fn get_private(&self, path: &str) -> anyhow::Result<Vec<u8>> {
        let login = format!("kairos:{}", self.password);
        let url = format!("{}/{path}", self.address);
        self.cluster
            .within_network(&["curl", "-fsS", "-u", &login, &url])
            .await
    }

    async fn pod(&self) -> Pod {
        let selected = ListParams::default().labels(&format!("app.kubernetes.io/name={NAME}"));
        let mut pods = self.fixture.pods().list(&selected).await.unwrap().items;
        pods.pop().unwrap()
    }

    async fn log(&self) -> String {
        let name = self.pod().await.name_any();
        let pods = self.fixture.pods();
        pods.logs(&name, &LogParams::default()).await.unwrap()
    }
}

/// `kubectl cp` must work with only the Role from `deploy/nginx`.
async fn copy_role_suffices_and_hides_secrets(server: &Server<'_>) {
    let cluster = server.cluster;
    let fixture = server.fixture;
    let binding = format!(
        "apiVersion: v1
kind: ServiceAccount
metadata: {{name: copier}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: copier}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: artifactCopier}}
subjects: [{{kind: ServiceAccount, name: copier, namespace: {}}}]
",
        fixture.namespace
    );
    cluster
        .apply_yaml_in(&fixture.namespace, &binding)
        .await
        .unwrap();
    let user = format!("system:serviceaccount:{}:copier", fixture.namespace);
    let request = json!({"resource": "pods", "verb": "list", "namespace": fixture.namespace});
    objects::until_permitted(&fixture.client, &user, request).await;
    let kubeconfig = cluster
        .service_account_kubeconfig(&fixture.namespace, "copier")
        .await
        .unwrap();
    let file = cluster.directory().join("copied.txt");
    std::fs::write(&file, "copied").unwrap();
    let binary = tokio::task::spawn_blocking(|| e2e::assets::tool(e2e::assets::Tool::Kubectl))
        .await
        .unwrap()
        .unwrap();
    let kubectl = |arguments: Vec<String>| {
        let mut command = tokio::process::Command::new(&binary);
        command
            .arg(format!("--kubeconfig={}", kubeconfig.display()))
            .arg(format!("--namespace={}", fixture.namespace))
            .args(arguments)
            .kill_on_drop(true);
        async move {
            let output = tokio::time::timeout(TIMEOUT, command.output())
                .await
                .unwrap()
                .unwrap();
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            if output.status.success() {
                Ok(String::from_utf8_lossy(&output.stdout).into_owned())
            } else {
                Err(error)
            }
        }
    };
    let split_args = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let select = format!("get pods --selector=app.kubernetes.io/name={NAME} --output=name");
    let printed = kubectl(split_args(&select)).await.unwrap();
    let pod = printed.trim().trim_start_matches("pod/");
    let target = format!("{pod}:/usr/share/nginx/html/copied.txt");
    let copy = || {
        kubectl(vec![
            "cp".into(),
            file.display().to_string(),
            target.clone(),
        ])
    };
    // kubectl gives its first command in the Pod a fixed 30 seconds (kubernetes#131097), which the
    // server can miss while the builds of other tests take the node's CPU and disk.
    let mut copied = copy().await;
    for _ in 0..10 {
        if copied
            .as_ref()
            .is_err_and(|error| error.contains("context deadline exceeded"))
        {
            copied = copy().await;
        }
    }
    copied.unwrap();
    assert_eq!(server.get_private("copied.txt").await.unwrap(), b"copied");
    let rejected = kubectl(split_args("get secrets")).await.unwrap_err();
    assert!(rejected.contains("forbidden"), "{rejected}");
}
