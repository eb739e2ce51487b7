//! Checks the table in docs/gitops.md that says what `kubectl get`, Argo CD and Flux show for each
//! state of an object, with the real tools.

#![allow(
    clippy::missing_panics_doc,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::collections::BTreeSet;
use std::fs::{self, File};

use tokio::process::Command;
use tokio::task::spawn_blocking;

use crate::assets::{self, Tool};
use crate::command::RunAsync as _;
use crate::world::World;
use crate::{chart, wait};

const PAGE: &str = include_str!("../../docs/gitops.md");
const HEADER: &str = "| state | kinds | `PHASE` and `REASON` | Argo CD | Flux |";
/// Maximum width of the default columns of `kubectl get`.
const MAX_WIDTH: usize = 100;

/// One row of the table.
struct Row {
    state: &'static str,
    /// The phase and the reason that `kubectl get` shows, or nothing if they are outdated.
    columns: Vec<&'static str>,
    argo_cd: &'static str,
    flux: &'static str,
}

/// The rows of the table for some kinds.
pub struct Table {
    resources: &'static [&'static str],
    rows: Vec<Row>,
    checked: BTreeSet<&'static str>,
}

impl Table {
    /// Returns the rows for upgrades. They are checked on an upgrade and on its NodeOp.
    pub fn for_operations() -> Self {
        Self::new("operations", &["nodeopupgrade", "nodeop"])
    }

    /// Returns the rows for NodeConfigs.
    pub fn for_node_configs() -> Self {
        Self::new("operations", &["nodeconfig"])
    }

    /// Returns the rows for OSArtifacts.
    pub fn for_builds() -> Self {
        Self::new("builds", &["osartifact"])
    }

    fn new(kinds: &str, resources: &'static [&'static str]) -> Self {
        let (_, table) = PAGE.split_once(HEADER).unwrap();
        let rows = table
            .lines()
            .skip(2)
            .take_while(|line| !line.is_empty())
            .map(|line| line.split('|').map(str::trim).collect::<Vec<_>>())
            .filter(|cells| [kinds, "all"].contains(&cells[2]))
            .map(|cells| Row {
                state: cells[1],
                columns: cells[3].split('`').skip(1).step_by(2).collect(),
                argo_cd: cells[4],
                flux: cells[5],
            })
            .collect();
        Self {
            resources,
            rows,
            checked: BTreeSet::new(),
        }
    }

    /// Waits until `kubectl get` shows the objects of this name in a state, and then checks the
    /// health that Argo CD and Flux report for them.
    pub async fn check<K>(&mut self, world: &World<K>, name: &str, state: &'static str) {
        self.checked.insert(state);
        let row = self.row(state);
        for resource in self.resources {
            let mut shown = String::new();
            let is_shown = wait::until(async || {
                shown = world.kubectl(&["get", resource, name]).await;
                let line = shown.lines().nth(1).unwrap_or_default();
                line.split_whitespace()
                    .skip(1)
                    .take(2)
                    .eq(row.columns.iter().copied())
            })
            .await;
            assert!(is_shown, "{state}: kubectl shows\n{shown}");
            assert!(shown.lines().all(|line| line.len() <= MAX_WIDTH), "{shown}");
            println!("$ kubectl get {resource} {name}\n{shown}");
            row.check(&world.kubectl(&["get", resource, name, "-o=json"]).await)
                .await;
        }
    }

    /// Checks the objects that kubectl prints for a command, in which `RESOURCE` is replaced. The
    /// command is a dry run, so no controller can have seen its result.
    pub async fn check_unseen<K>(&mut self, world: &World<K>, args: &[&str], state: &'static str) {
        self.checked.insert(state);
        for &resource in self.resources {
            let args: Vec<&str> = args
                .iter()
                .map(|&arg| if arg == "RESOURCE" { resource } else { arg })
                .chain(["--dry-run=server", "-o=json"])
                .collect();
            self.row(state).check(&world.kubectl(&args).await).await;
        }
    }

    fn row(&self, state: &str) -> &Row {
        let row = self.rows.iter().find(|row| row.state == state);
        row.unwrap_or_else(|| panic!("the table has no row {state}"))
    }

    /// Panics unless every row was checked.
    pub fn assert_complete(&self) {
        let states: BTreeSet<&str> = self.rows.iter().map(|row| row.state).collect();
        assert_eq!(self.checked, states);
    }
}

impl Row {
    async fn check(&self, object: &str) {
        let found = [argo_cd(object).await, flux(object).await];
        assert_eq!(found, [self.argo_cd, self.flux], "{}: {object}", self.state);
    }
}

/// Returns the health that Argo CD computes for an object in JSON, with the example's settings.
async fn argo_cd(object: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("object.json");
    fs::write(&file, object).unwrap();
    let mut command = command(Tool::ArgoCd).await;
    command
        .args(["admin", "settings", "resource-overrides", "health"])
        .arg(file)
        .arg("--argocd-cm-path")
        .arg(chart::root().join("deploy/examples/argo-cd-health.yaml"))
        .env("HOME", directory.path());
    let output = command.read().await.unwrap();
    let health = output
        .lines()
        .find_map(|line| line.strip_prefix("STATUS: "));
    health.unwrap_or(&output).to_owned()
}

/// Returns the status that kstatus computes for an object in JSON.
pub async fn flux(object: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, object).unwrap();
    let mut command = command(Tool::Kstatus).await;
    command.stdin(File::open(&file).unwrap());
    command.read().await.unwrap().trim().to_owned()
}

async fn command(tool: Tool) -> Command {
    let binary = spawn_blocking(move || assets::tool(tool)).await.unwrap();
    Command::new(binary.unwrap())
}
