//! A real Prometheus, and its answers.

use std::collections::BTreeMap;
use std::path::Path;

use e2e::assets::debian_binary;
use e2e::port::Port;
use e2e::supervisor::{Process, ProcessHandle};
use e2e::wait::eventually;
use serde_json::{Value, json};

use super::http::http;
use super::rules::rule_files;
use super::world::World;

/// The label `cluster` of a target that is not ours.
pub(crate) const FOREIGN: &str = "foreign";
/// The column with the value of a series.
pub(crate) const VALUE: &str = "Value";

/// The labels and the value of a series, or the cells of a table's row.
pub(crate) type Row = BTreeMap<String, String>;

#[derive(Debug)]
pub(crate) struct Rows(pub(crate) Vec<Row>);

impl Rows {
    /// Returns these cells of each row. Names and cells are separated by `|`.
    pub(crate) fn columns(&self, names: &str) -> Vec<String> {
        let cells = |row: &Row| {
            let cell = |name| row.get(name).map_or("", String::as_str);
            names.split('|').map(cell).collect::<Vec<_>>().join("|")
        };
        self.0.iter().map(cells).collect()
    }
}

pub(crate) struct Prometheus {
    address: String,
    _port: Port,
    _running: ProcessHandle,
}

impl Prometheus {
    /// Starts a Prometheus with its data in `directory/data`. `config` gets its address.
    pub(crate) async fn start(
        directory: &Path,
        config: impl FnOnce(&str) -> Value,
        spawn: impl FnOnce(Process) -> ProcessHandle,
    ) -> Self {
        // Prometheus does not report which port it got for port 0.
        let port = Port::reserve().unwrap();
        let address = port.address.to_string();
        let file = directory.join("prometheus.yml");
        std::fs::write(&file, config(&address).to_string()).unwrap();
        let binary = debian_binary("prometheus", "prometheus").unwrap();
        let argv = [
            binary.display().to_string(),
            format!("--config.file={}", file.display()),
            format!("--storage.tsdb.path={}", directory.join("data").display()),
            format!("--web.listen-address={address}"),
        ];
        let log = directory.join("prometheus.log");
        let running = spawn(Process::new("prometheus", argv, log));
        eventually("Prometheus responds", async || {
            let response = http(&address, "/-/ready").await?;
            response.contains("Ready").then_some(())
        })
        .await;
        Self {
            address,
            _port: port,
            _running: running,
        }
    }

    /// Starts a Prometheus that evaluates our alerts, and scrapes the controllers with the labels
    /// of a `ServiceMonitor`. It also scrapes itself, as a foreign target with one of our labels.
    pub(crate) async fn scraping(world: &World) -> Self {
        let directory = world.cluster.directory().join("prometheus");
        std::fs::create_dir_all(&directory).unwrap();
        let job = |name: &str, address: &str, labels: Value| {
            let target = json!({"targets": [address], "labels": labels});
            json!({"job_name": name, "static_configs": [target]})
        };
        let config = |own_address: &str| {
            let foreign = json!({"cluster": FOREIGN, "controller": "nodeop-controller"});
            let jobs: Vec<Value> = world
                .controllers
                .iter()
                .map(|controller| {
                    let name = &controller.name;
                    let labels = json!({"namespace": "kairos-operator", "pod": name});
                    job(name, &controller.address, labels)
                })
                .chain([job("prometheus", own_address, foreign)])
                .collect();
            json!({
                "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
                "rule_files": rule_files(), "scrape_configs": jobs,
            })
        };
        let spawn = |process| world.cluster.spawn(process).unwrap();
        let prometheus = Self::start(&directory, config, spawn).await;
        // Later changes then count as an increase.
        eventually("every target is scraped", async || {
            let seen = prometheus.query("up == 1").await;
            (seen.0.len() == world.controllers.len() + 1).then_some(())
        })
        .await;
        prometheus
    }

    async fn get(&self, path: &str) -> Value {
        let text = http(&self.address, path).await.unwrap();
        let response: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(response["status"], "success", "{path}: {response}");
        response["data"].clone()
    }

    /// Returns the current series of an expression.
    pub(crate) async fn query(&self, expression: &str) -> Rows {
        let path = format!("/api/v1/query?query={}", encoded(expression));
        let data = self.get(&path).await;
        let row = |series: &Value| {
            let mut row: Row = serde_json::from_value(series["metric"].clone()).unwrap();
            let value = series["value"][1].as_str().unwrap();
            row.insert(VALUE.to_owned(), value.to_owned());
            row
        };
        Rows(data["result"].as_array().unwrap().iter().map(row).collect())
    }

    /// Checks that Prometheus could evaluate every rule.
    pub(crate) async fn rules_are_healthy(&self) {
        let data = self.get("/api/v1/rules").await;
        let groups = data["groups"].as_array().unwrap();
        assert_eq!(groups.len(), rule_files().len());
        for rule in groups
            .iter()
            .flat_map(|group| group["rules"].as_array().unwrap())
        {
            assert_eq!(rule["health"], "ok", "{rule:#}");
        }
        // A controller that responds late is missing for a moment.
        eventually("no alert says that a controller is missing", async || {
            let alerts = r#"ALERTS{alertname=~".*(Down|NoLeader|Silent.*)"}"#;
            self.query(alerts).await.0.is_empty().then_some(())
        })
        .await;
    }
}

fn encoded(text: &str) -> String {
    text.bytes()
        .map(|byte| {
            if byte.is_ascii_alphanumeric() {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}
