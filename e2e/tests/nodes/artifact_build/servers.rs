//! The servers that the manifests name: `registry.example` and `proxy.example`. Pods find them,
//! because names are looked up in `default.svc.cluster.local` first.

use api_types::osartifact::OSArtifactStatus;
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::nodes::Authority;
use e2e::objects;
use e2e::supervisor::Process;
use e2e::wait::eventually;
use serde_json::{Value, json};

use super::fixture::{Fixture, sha256};
use super::serving::WEB;
use super::site::Load::FewBuilds;
use super::site::shared;

/// Address of the registry that receives images. `registry.example` adds TLS and the login.
pub(crate) const PUSHED: &str = "10.99.0.1:5001";
/// The login of the manifests, `user:pass`, in base64.
const LOGIN: &str = "dXNlcjpwYXNz";
/// The token for uploads by HTTP PUT.
pub(crate) const TOKEN: &str = "open-sesame";

/// Configuration of `registry.example`: published images, a registry for pushes with and without
/// TLS, and uploads.
const NGINX: &str = r#"
daemon off;
user root;
events {}
http {
  client_max_body_size 0;
  proxy_set_header Host $http_host;
  ssl_certificate /config/certificate;
  ssl_certificate_key /config/key;
  server {
    listen 443 ssl;
    location / { proxy_pass http://10.99.0.1:5000; }
  }
  server {
    listen 5000;
    listen 5443 ssl;
    auth_basic login;
    auth_basic_user_file /config/users;
    location / { proxy_pass http://10.99.0.1:5001; }
  }
  server {
    listen 80;
    root /tmp;
    dav_methods PUT;
    if ($http_authorization != "Bearer TOKEN") { return 403; }
  }
}
"#;

/// Starts the registry at [`PUSHED`].
pub(crate) async fn start_registry(cluster: &Cluster) {
    let crane = tokio::task::spawn_blocking(|| assets::tool(Tool::Crane))
        .await
        .unwrap()
        .unwrap();
    let binary = crane.to_string_lossy();
    let argv = [&*binary, "registry", "serve", "--address", PUSHED];
    let network = cluster.network_namespace().unwrap();
    let registry = Process::new("pushed-images", argv, "").network_namespace(network);
    cluster.spawn(registry).unwrap();
}

/// Starts `registry.example` and `proxy.example`. Returns the certificate of their CA.
pub(crate) async fn start(cluster: &Cluster, fixture: &Fixture) -> String {
    let authority = Authority::new().unwrap();
    let host = "registry.example".to_owned();
    let own = authority.issue("registry", None, &[host]).unwrap();
    let files = json!({
        "nginx": NGINX.replace("TOKEN", TOKEN), "users": "user:{PLAIN}pass\n",
        "certificate": own.certificate, "key": own.key,
        "proxy": "Port 3128\n",
    });
    fixture.secret("servers", "Opaque", files).await;
    let service = "apiVersion: v1
kind: Service
metadata: {name: example}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: example}}
";
    cluster.apply_yaml(service).await.unwrap();
    tokio::join!(
        server(fixture, "registry", 443, "nginx -c /config/nginx"),
        server(fixture, "proxy", 3128, "tinyproxy -d -c /config/proxy"),
    );
    authority.certificate()
}

/// Starts the server `NAME.example` and waits until it listens on this port.
async fn server(fixture: &Fixture, name: &str, port: u16, command: &str) {
    let command: Vec<&str> = command.split(' ').collect();
    let pod = json!({
        "metadata": {"name": name, "labels": {"app": "example"}},
        "spec": {
            "hostname": name, "subdomain": "example",
            "containers": [{
                "name": name, "image": WEB, "command": command,
                "resources": {"requests": {"cpu": "200m"}},
                "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1},
                "volumeMounts": [{"name": "config", "mountPath": "/config"}],
            }],
            "volumes": [{"name": "config", "secret": {"secretName": "servers"}}],
        },
    });
    let pods = fixture.pods();
    objects::create(&pods, pod).await;
    eventually(name, async || {
        let status = pods.get(name).await.unwrap().status?;
        let ready = status
            .conditions?
            .into_iter()
            .find(|condition| condition.type_ == "Ready")?;
        (ready.status == "True").then_some(())
    })
    .await;
}

/// Checks that the status names the image `name`, and that the registry has it under this tag.
pub(crate) async fn assert_pushed(
    cluster: &Cluster,
    status: &OSArtifactStatus,
    name: &str,
    tag: &str,
) {
    let (_, repository) = name.split_once('/').unwrap();
    let url = format!("http://{PUSHED}/v2/{repository}/manifests/{tag}");
    let manifest = cluster.get(&url).await.unwrap();
    let expected = format!("{name}@sha256:{}", sha256(&manifest));
    assert_eq!(status.image, Some(expected));
}

/// Only the build's own volume has the registry's CA certificate.
#[test]
fn push_uses_login_and_tls() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        let certificate = site.start_servers().await;
        let host = "registry.example:5443";
        let dockerfile = "FROM docker.io/library/debian:13\nRUN echo pushed > /etc/pushed\n";
        fixture
            .secret("push", "Opaque", json!({"ociSpec": dockerfile}))
            .await;
        fixture
            .secret("push-ca", "Opaque", json!({"ca.crt": certificate}))
            .await;
        let logins = json!({"auths": {host: {"auth": LOGIN}}}).to_string();
        let type_ = "kubernetes.io/dockerconfigjson";
        fixture
            .secret("push-login", type_, json!({".dockerconfigjson": logins}))
            .await;
        let spec = json!({
            "volumes": [{"name": "ca", "secret": {"secretName": "push-ca"}}],
            "image": {
                "ociSpec": {"ref": {"name": "push"}},
                "buildImage": {"registry": host, "repository": "edge/tls", "tag": "v1"},
                "push": true,
                "imageCredentialsSecretRef": {"name": "push-login"},
                "caCertificatesVolume": "ca",
            },
        });
        fixture.create("push", spec).await;
        let status = fixture.end_ready("push").await;
        assert_pushed(cluster, &status, &format!("{host}/edge/tls"), "v1").await;

        // The Dockerfile comes from a Secret, so the image must not repeat its instructions.
        let get = async |path: &str| {
            let url = format!("http://{PUSHED}/v2/edge/tls/{path}");
            serde_json::from_slice::<Value>(&cluster.get(&url).await.unwrap()).unwrap()
        };
        let manifest = get("manifests/v1").await;
        let digest = manifest["config"]["digest"].as_str().unwrap();
        let config = get(&format!("blobs/{digest}")).await;
        assert!(config["rootfs"]["diff_ids"].is_array(), "{config}");
        assert!(!config.to_string().contains("echo pushed"), "{config}");
    });
}
