//! Runs the commands of the recipes for `afterLastNode` against the real other side.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;

use api_types::names::{
    ENV_ROLLOUT_FAILED_NODES, ENV_ROLLOUT_OBJECT, ENV_ROLLOUT_REASON, ENV_ROLLOUT_RESULT,
};
use e2e::assets::debian_binary;
use e2e::command::Run as _;
use e2e::port::Port;
use e2e::supervisor::{Process, Supervisor};
use e2e::wait::eventually;
use serde_json::{Value, json};

use super::http::http;

const SILENCE: &str = include_str!("../../../../deploy/examples/silence-alerts.yaml");
const WEBHOOK: &str = include_str!("../../../../deploy/examples/webhook.yaml");
const ALERTMANAGER: &str = "prometheus-alertmanager";
/// Debian's Alertmanager (`$0`) reads its templates from a fixed path, where an unpacked package
/// has none. This runs a copy (`$1`) in which that path is relative to the package.
const RUN_UNPACKED: &str = r#"sed 's|/usr/share/prometheus/|usr//share/prometheus/|g' "$0" >"$1"
chmod +x "$1"
cd "${0%/usr/bin/*}"
exec "$@""#;

/// Returns the command of a `CronJob` in a manifest.
fn command(manifest: &str, name: &str) -> Command {
    let objects: Vec<Value> = serde_saphyr::from_multiple(manifest).unwrap();
    let cron_job = objects
        .iter()
        .find(|object| object["metadata"]["name"] == name);
    let pod = &cron_job.unwrap()["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    let argv: Vec<String> =
        serde_json::from_value(pod["containers"][0]["command"].clone()).unwrap();
    let mut command = Command::new(&argv[0]);
    command.args(&argv[1..]).env("no_proxy", "*");
    command
}

#[tokio::test]
async fn rollout_expires_only_its_own_silence() {
    let supervisor = Supervisor::start().unwrap();
    let directory = supervisor.directory();
    let config = directory.join("alertmanager.yml");
    std::fs::write(&config, "{route: {receiver: a}, receivers: [{name: a}]}").unwrap();
    let port = Port::reserve().unwrap();
    let address = port.address.to_string();
    let binary = debian_binary(ALERTMANAGER, ALERTMANAGER).unwrap();
    let argv = [
        "sh".to_owned(),
        "-ec".to_owned(),
        RUN_UNPACKED.to_owned(),
        binary.display().to_string(),
        directory.join(ALERTMANAGER).display().to_string(),
        format!("--config.file={}", config.display()),
        format!("--storage.path={}", directory.display()),
        format!("--web.listen-address={address}"),
        "--cluster.listen-address=".to_owned(),
    ];
    let log = directory.join("alertmanager.log");
    let _running = supervisor
        .spawn(&Process::new("alertmanager", argv, log))
        .unwrap();
    eventually("Alertmanager responds", async || {
        http(&address, "/-/ready").await
    })
    .await;

    let amtool = debian_binary(ALERTMANAGER, "amtool").unwrap();
    let url = format!("http://{address}");
    let path = format!("{}:/usr/bin:/bin", amtool.parent().unwrap().display());
    let run = |name| {
        command(SILENCE, name)
            .env("URL", &url)
            .env("PATH", &path)
            .run()
            .unwrap()
    };
    let amtool = |arguments: &[&str]| {
        let url = format!("--alertmanager.url={url}");
        Command::new(&amtool)
            .arg(url)
            .args(arguments)
            .run()
            .unwrap();
    };
    for alert in ["KubeNodeNotReady", "KairosUpgradeFailed", "Other"] {
        amtool(&["alert", "add", alert]);
    }
    amtool(&["alert", "add", "KubeNodeUnreachable", "cluster=other"]);
    amtool(&["silence", "add", "--author=someone", "--comment=c", "Other"]);
    let firing = async || {
        let text = http(&address, "/api/v2/alerts?silenced=false")
            .await
            .unwrap();
        let alerts: Vec<Value> = serde_json::from_str(&text).unwrap();
        let mut names: Vec<String> = alerts
            .iter()
            .map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned())
            .collect();
        names.sort();
        names
    };

    run("silence");
    assert_eq!(
        firing().await,
        ["KairosUpgradeFailed", "KubeNodeUnreachable"]
    );
    // The second time, there is nothing to expire.
    for _ in 0..2 {
        run("unsilence");
        assert_eq!(
            firing().await,
            [
                "KairosUpgradeFailed",
                "KubeNodeNotReady",
                "KubeNodeUnreachable"
            ]
        );
    }
}

#[test]
fn webhook_gets_result_as_json() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = BufReader::new(stream.try_clone().unwrap());
        let length = request
            .by_ref()
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .filter_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok())
            .last()
            .unwrap();
        let body: Value = serde_json::from_reader(request.take(length)).unwrap();
        stream
            .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
            .unwrap();
        body
    });
    command(WEBHOOK, "notify")
        .envs([
            ("URL", &*url),
            (ENV_ROLLOUT_OBJECT, "NodeOpUpgrade/default/kairos"),
            (ENV_ROLLOUT_RESULT, "Failed"),
            (ENV_ROLLOUT_REASON, "FellBack"),
            (ENV_ROLLOUT_FAILED_NODES, "a b"),
        ])
        .run()
        .unwrap();
    let text = "NodeOpUpgrade/default/kairos: Failed with FellBack on a b";
    assert_eq!(server.join().unwrap(), json!({"text": text}));
}
