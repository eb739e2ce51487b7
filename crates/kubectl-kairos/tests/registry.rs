//! Tests that `images` reaches registries the way Docker does, and the API server through a proxy.
//! These tests run the binary, because credentials and proxies come from its environment.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

#[path = "../src/registry/mock.rs"]
mod mock;

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use fake_apiserver::socket::{Response, read_request, serve};
use mock::{LOGIN, Mock, REGISTRIES, numbered_tags};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio_rustls::TlsAcceptor;

const TAG: &str = "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1";
const BASIC: &str = "Basic realm=\"r\"";

/// Acts as an API server with one node and as a registry that requires a password.
fn respond(request: &str, challenge: &str) -> Response {
    if request.starts_with("GET /v2/endless/") {
        let start = "{\"name\": \"a\", \"tags\": [".to_owned();
        return Response::Endless(start, "\"a\",".repeat(1 << 16));
    }
    let unauthorized = format!("401 -\r\nwww-authenticate: {challenge}");
    let (status, body) = if request.starts_with("GET /api/v1/nodes") {
        let labels = [
            ("flavor", "hadron"),
            ("flavor-release", "v0.5.1"),
            ("variant", "standard"),
            ("arch", "amd64"),
            ("model", "generic"),
            ("release", "v4.3.0"),
            ("software-version-prefix", "k3s"),
            ("software-version", "v1.37.1-k3s1"),
        ];
        let labels = labels.map(|(name, value)| (format!("kairos.io/{name}"), value));
        let node = json!({"metadata": {"name": "worker-1", "labels": Value::from_iter(labels)}});
        ("200 OK", json!({"metadata": {}, "items": [node]}))
    } else if request.contains(LOGIN) {
        ("200 OK", json!({"name": "kairos/hadron", "tags": [TAG]}))
    } else {
        (unauthorized.as_str(), json!({}))
    };
    Response::Whole(status.to_owned(), body.to_string())
}

/// Connects the client of a proxy to the server at this address.
async fn relay(mut client: impl AsyncRead + AsyncWrite + Unpin, address: &str) {
    let mut server = TcpStream::connect(address).await.unwrap();
    tokio::io::copy_bidirectional(&mut client, &mut server)
        .await
        .ok();
}

/// Starts the API server, and a proxy that is the only way to reach `registry.invalid`. Writes a
/// kubeconfig and `ca.pem` to `home`, and returns the URL of the proxy.
async fn start_servers(home: &Path) -> String {
    start_servers_with(home, BASIC.to_owned()).await
}

/// Like [`start_servers`], with the registry's `WWW-Authenticate` header.
async fn start_servers_with(home: &Path, challenge: String) -> String {
    let certified = rcgen::generate_simple_self_signed(["registry.invalid".to_owned()]).unwrap();
    fs::write(home.join("ca.pem"), certified.cert.pem()).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    #[expect(
        deprecated,
        reason = "the alternative names ring, which is deprecated too"
    )]
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certified.cert.der().clone()], key.into());
    let tls = TlsAcceptor::from(Arc::new(config.unwrap()));

    let server = serve(move |_, request| respond(request, &challenge)).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy_url = format!("http://{}", proxy.local_addr().unwrap());
    let kubeconfig = json!({
        "current-context": "a",
        "clusters": [{"name": "a", "cluster": {"server": format!("http://{server}")}}],
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
    });
    fs::write(home.join("kubeconfig"), kubeconfig.to_string()).unwrap();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = proxy.accept().await.unwrap();
            assert_eq!(
                open_tunnel(&mut stream, "http").await,
                "registry.invalid:443"
            );
            if let Ok(stream) = tls.accept(stream).await {
                relay(stream, &server).await;
            }
        }
    });
    proxy_url
}

#[tokio::test]
async fn honors_proxy_private_ca_and_docker_credentials() {
    let home = tempfile::tempdir().unwrap();
    let proxy = start_servers(home.path()).await;
    let images = async |flags: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
            .args([
                "images",
                "--kubeconfig=kubeconfig",
                "--registry=registry.invalid/kairos",
            ])
            .args(flags)
            .current_dir(home.path())
            .env_clear()
            .env("DOCKER_CONFIG", home.path())
            .env("HTTPS_PROXY", &proxy)
            .output();
        let output = output.await.unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let log_in = |auth: &str| {
        let config = json!({"auths": {"registry.invalid": {"auth": auth}}});
        fs::write(home.path().join("config.json"), config.to_string()).unwrap();
    };

    let untrusted = images(&[]).await;
    assert!(
        untrusted.contains("invalid peer certificate"),
        "{untrusted}"
    );
    assert!(untrusted.contains("--ca-file"), "{untrusted}");

    let anonymous = images(&["--ca-file=ca.pem"]).await;
    let expected = "requires a login. Run `docker login registry.invalid`";
    assert!(anonymous.contains(expected), "{anonymous}");

    let token = json!({"auths": {"registry.invalid": {"identitytoken": "t"}}});
    for (config, cause) in [
        (token, "identity tokens are not supported"),
        (json!({"credsStore": "missing"}), "helper cannot be run"),
    ] {
        fs::write(home.path().join("config.json"), config.to_string()).unwrap();
        let unusable = images(&["--ca-file=ca.pem"]).await;
        assert!(unusable.contains(cause), "{unusable}");
        assert!(!unusable.contains("docker login"), "{unusable}");
    }

    fs::write(home.path().join("config.json"), "{\"auths\": {},}").unwrap();
    let malformed = images(&["--ca-file=ca.pem"]).await;
    assert!(malformed.contains("config.json"), "{malformed}");
    let no_certificate = images(&["--ca-file=kubeconfig"]).await;
    let expected = "kubeconfig has no PEM certificate";
    assert!(no_certificate.contains(expected), "{no_certificate}");

    log_in("YW5uOndyb25n");
    let rejected = images(&["--ca-file=ca.pem"]).await;
    assert!(rejected.contains("rejected your credentials"), "{rejected}");

    log_in(LOGIN);
    let found = images(&["--ca-file=ca.pem"]).await;
    assert!(
        found.contains(&format!("registry.invalid/kairos/hadron:{TAG}")),
        "{found}"
    );
}

/// Runs `images` with the password, and with the files that `save` writes, and returns its output.
async fn images_with_files(repositories: &str, save: fn(&str) -> Vec<u8>) -> String {
    let home = tempfile::tempdir().unwrap();
    let proxy = start_servers(home.path()).await;
    let config = json!({"auths": {"registry.invalid": {"auth": LOGIN}}});
    fs::write(home.path().join("config.json"), save(&config.to_string())).unwrap();
    let ca_file = home.path().join("ca.pem");
    fs::write(&ca_file, save(&fs::read_to_string(&ca_file).unwrap())).unwrap();
    // Without a limit of its own, the plugin must not take the memory of the machine.
    let output = Command::new("/bin/sh")
        .args(["-c", "ulimit -d 262144; exec \"$@\"", "sh"])
        .arg(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .args(["images", "--kubeconfig=kubeconfig", "--ca-file=ca.pem"])
        .arg(format!("--registry=registry.invalid/{repositories}"))
        .current_dir(home.path())
        .env_clear()
        .env("DOCKER_CONFIG", home.path())
        .env("HTTPS_PROXY", &proxy)
        .output();
    let output = output.await.unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test]
async fn files_may_be_saved_on_windows() {
    let with_mark = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes();
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    for save in [with_mark, utf16] {
        let found = images_with_files("kairos", save).await;
        assert!(found.contains(TAG), "{found}");
    }
}

#[tokio::test]
async fn endless_page_of_tags_names_limit() {
    let error = images_with_files("endless", |text| text.into()).await;
    assert!(error.contains("larger than 8 MiB"), "{error}");
}

#[tokio::test]
async fn password_stays_off_token_service_without_tls() {
    let home = tempfile::tempdir().unwrap();
    let tokens = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let realm = format!("Bearer realm=\"http://{}/\"", tokens.local_addr().unwrap());
    let proxy = start_servers_with(home.path(), realm).await;
    let config = json!({"auths": {"registry.invalid": {"auth": LOGIN}}});
    fs::write(home.path().join("config.json"), config.to_string()).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .args(["images", "--kubeconfig=kubeconfig", "--ca-file=ca.pem"])
        .arg("--registry=registry.invalid/kairos")
        .current_dir(home.path())
        .env_clear()
        .env("DOCKER_CONFIG", home.path())
        .env("HTTPS_PROXY", &proxy)
        .kill_on_drop(true)
        .output();
    let received = async { read_request(&mut tokens.accept().await.unwrap().0).await };
    let error = tokio::select! {
        output = output => Ok(String::from_utf8(output.unwrap().stderr).unwrap()),
        request = received => Err(request),
    };
    let error = error.unwrap();
    assert!(error.contains("token service has no TLS"), "{error}");
}

/// Runs `images` for a registry without TLS, with or without the password, and returns its output.
async fn images_at(address: &str, has_login: bool) -> String {
    let home = tempfile::tempdir().unwrap();
    start_servers(home.path()).await;
    if has_login {
        let config = json!({"auths": {address: {"auth": LOGIN}}});
        fs::write(home.path().join("config.json"), config.to_string()).unwrap();
    }
    let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .args(["images", "--kubeconfig=kubeconfig"])
        .arg(format!("--registry=http://{address}/kairos"))
        .current_dir(home.path())
        .env_clear()
        .env("DOCKER_CONFIG", home.path())
        .output();
    let output = output.await.unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test]
async fn private_repository_of_every_registry_needs_login() {
    let mut failures = Vec::new();
    for (name, deviations) in REGISTRIES {
        let mock = Mock {
            deviations,
            tags: [numbered_tags(1100), vec![TAG.to_owned()]].concat(),
            is_private: true,
            ..Mock::default()
        };
        let address = mock.start().await;
        for (has_login, expected) in [(true, TAG), (false, "Run `docker login")] {
            let output = images_at(&address, has_login).await;
            if !output.contains(expected) {
                failures.push(format!("{name}: {output}"));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test]
async fn credentials_follow_no_link_or_redirect() {
    for head in [
        "200 OK\r\nlink: <http://OTHER/page>; rel=next",
        "307 -\r\nlocation: http://OTHER/page",
    ] {
        let received = Arc::new(Mutex::new(String::new()));
        let log = Arc::clone(&received);
        let other = serve(move |address, request| {
            log.lock().unwrap().push_str(request);
            let challenge = format!("www-authenticate: Bearer realm=\"http://{address}/token\"");
            Response::Whole(format!("401 -\r\n{challenge}"), String::new())
        });
        let head = head.replace("OTHER", &other.await);
        let registry = serve(move |_, request| {
            if request.contains(LOGIN) {
                Response::Whole(head.clone(), json!({"tags": [TAG]}).to_string())
            } else {
                respond(request, BASIC)
            }
        });
        let output = images_at(&registry.await, true).await;
        assert!(output.contains("failed to"), "{output}");
        assert!(!output.contains("rejected your credentials"), "{output}");
        assert!(!received.lock().unwrap().contains("authorization"));
    }
}

/// Accepts the request of an HTTP or a SOCKS client for a tunnel, and returns its destination.
async fn open_tunnel(stream: &mut TcpStream, scheme: &str) -> String {
    if scheme == "http" {
        let request = read_request(stream).await.unwrap();
        assert!(request.starts_with("CONNECT "), "{request}");
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        return request.split(' ').nth(1).unwrap().to_owned();
    }
    // RFC 1928: one method without authentication, and then a request with a domain name.
    let (mut greeting, mut request) = ([0; 3], [0; 5]);
    stream.read_exact(&mut greeting).await.unwrap();
    stream.write_all(&[5, 0]).await.unwrap();
    stream.read_exact(&mut request).await.unwrap();
    let mut host = vec![0; request[4].into()];
    stream.read_exact(&mut host).await.unwrap();
    let port = stream.read_u16().await.unwrap();
    let granted = [5, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    stream.write_all(&granted).await.unwrap();
    format!("{}:{port}", String::from_utf8(host).unwrap())
}

#[tokio::test]
async fn reaches_api_server_through_proxy_of_kubeconfig() {
    for scheme in ["http", "socks5"] {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}", proxy.local_addr().unwrap());
        let server = serve(|_, request| respond(request, BASIC)).await;
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = proxy.accept().await.unwrap();
                assert_eq!(open_tunnel(&mut stream, scheme).await, "api.invalid:6443");
                relay(stream, &server).await;
            }
        });
        let home = tempfile::tempdir().unwrap();
        let cluster = json!({"server": "http://api.invalid:6443", "proxy-url": url});
        let kubeconfig = json!({
            "current-context": "a",
            "clusters": [{"name": "a", "cluster": cluster}],
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        });
        fs::write(home.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
        // The environment may name the same proxy, or another one.
        for environment in ["", &url, "http://127.0.0.1:1"] {
            let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
                .args(["images", "--kubeconfig=kubeconfig"])
                .arg("--registry=127.0.0.1:1/kairos")
                .current_dir(home.path())
                .env_clear()
                .envs([("HTTPS_PROXY", environment), ("NO_PROXY", "127.0.0.1")])
                .output();
            let error = String::from_utf8(output.await.unwrap().stderr).unwrap();
            // The plugin takes the name of this repository from the Node.
            let expected = "failed to list the tags of 127.0.0.1:1/kairos/hadron";
            assert!(error.contains(expected), "{url}, {environment}: {error}");
        }
    }
}

#[tokio::test]
async fn unsupported_proxy_does_not_reveal_password() {
    let home = tempfile::tempdir().unwrap();
    let kubeconfig = json!({
        "current-context": "a",
        "clusters": [{"name": "a", "cluster": {"server": "http://api.invalid:6443"}}],
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
    });
    fs::write(home.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
    for proxy in ["bob:secret@127.0.0.1:1", "ftp://bob:secret@127.0.0.1:1"] {
        let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
            .args(["status", "--kubeconfig=kubeconfig"])
            .current_dir(home.path())
            .env_clear()
            .env("HTTPS_PROXY", proxy)
            .output();
        let error = String::from_utf8(output.await.unwrap().stderr).unwrap();
        assert!(error.contains("has to start with http://"), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }
}
