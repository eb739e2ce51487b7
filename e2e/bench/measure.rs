//! Runs the programs of one row, and measures what they cost.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use e2e::operator::{self, PLUGIN, Spec};
use e2e::port::Port;
use e2e::proxy::Proxy;
use e2e::supervisor::ProcessHandle;
use e2e::wait;
use futures::future::LocalBoxFuture;
use tokio::process::Command;
use tokio::time::sleep;

use crate::arguments::Arguments;
use crate::fixture::{Fixture, TIMEOUT, USER_NAMESPACE, http_get};
use crate::float;
use crate::meter::{Meter, Traffic};
use crate::table::{self, Cost, Line};
use crate::usage::{TIME_FORMAT, Usage};

/// The controllers are at rest if they read nothing and use next to no CPU for this long.
const REST: Duration = Duration::from_secs(1);
const MAX_CPU_SECONDS_AT_REST: f64 = 0.025;
/// Controllers that keep polling never come to rest.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(30);
const TAGS_PER_NODE: usize = 20;
/// The exit code of `timeout` after it has ended its command.
const TIMED_OUT: i32 = 124;
const MAX_KINDS_SHOWN: usize = 12;

/// What the figures of a measurement are divided by.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Per {
    Run,
    Node(usize),
    Minute,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Controller {
    NodeOp,
    Upgrade,
    Artifact,
    Labeller,
}

impl Controller {
    fn name_and_argument(self) -> (&'static str, &'static str) {
        match self {
            Self::NodeOp => ("nodeop-controller", "--agent-image=agent"),
            Self::Upgrade => ("upgrade-controller", "--agent-image=agent"),
            Self::Artifact => ("artifact-controller", "--worker-image=worker"),
            Self::Labeller => ("node-labeller", "--detect-image=detect"),
        }
    }
}

/// What a row works with.
pub(crate) struct Bench<'a> {
    pub(crate) fixture: &'a Fixture,
    arguments: &'a Arguments,
    controllers: Meter,
    plugin: Meter,
    running: RefCell<Vec<(ProcessHandle, Proxy)>>,
}

impl<'a> Bench<'a> {
    pub(crate) fn new(fixture: &'a Fixture, arguments: &'a Arguments) -> Self {
        Self {
            fixture,
            arguments,
            controllers: Meter::default(),
            plugin: Meter::default(),
            running: RefCell::default(),
        }
    }

    /// Starts controllers, and waits until they have filled their caches.
    pub(crate) async fn start(&self, controllers: &[Controller]) -> anyhow::Result<()> {
        let cluster = &self.fixture.cluster;
        for controller in controllers {
            let (name, argument) = controller.name_and_argument();
            let proxy = self.controllers.proxy(cluster, name, 0).await?;
            let spec = Spec::new(name).arguments([argument]);
            let mut process = spec.process(cluster, &proxy.url()).await?;
            let admin = Port::reserve()?.address;
            process
                .argv
                .retain(|flag| !flag.starts_with("--admin-address"));
            process.argv.push(format!("--admin-address={admin}"));
            let handle = cluster.spawn(process)?;
            self.running.borrow_mut().push((handle.clone(), proxy));
            let has_started = wait::until(async || {
                handle.exit().is_some() || http_get(admin, "/readyz").await.is_ok()
            });
            ensure!(
                has_started.await && handle.exit().is_none(),
                "{name} is not ready"
            );
        }
        Ok(())
    }

    /// Stops the controllers, and returns the ends of their logs.
    pub(crate) async fn stop(self) -> anyhow::Result<String> {
        let mut logs = Vec::new();
        for process in self.processes() {
            process.kill()?;
            process.wait().await?;
            logs.push(format!("{}:\n{}", process.name(), process.log_tail(10)));
        }
        Ok(logs.join("\n"))
    }

    /// Measures what the controllers do during an action, and until they are at rest again.
    pub(crate) async fn measure(
        &self,
        feature: &str,
        per: Per,
        action: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Vec<Line>> {
        let action = async { action.await.map(|()| None) };
        self.record(feature, per, Box::pin(action)).await
    }

    /// Measures the controllers for some minutes, in which nothing else happens.
    pub(crate) async fn wait(&self, feature: &str, minutes: u64) -> anyhow::Result<Vec<Line>> {
        let action = async {
            sleep(self.window(minutes)).await;
            Ok(())
        };
        self.measure(feature, Per::Minute, action).await
    }

    /// Measures a command of the plugin, and what it makes the controllers do. A command that is
    /// measured by the minute has to keep running. `REGISTRY` stands for the URL of a registry.
    pub(crate) async fn kairos(
        &self,
        feature: &str,
        per: Per,
        command: &str,
    ) -> anyhow::Result<Vec<Line>> {
        let cluster = &self.fixture.cluster;
        let tags = TAGS_PER_NODE * self.fixture.size.nodes;
        let proxy = self.plugin.proxy(cluster, PLUGIN, tags).await?;
        let kubeconfig = cluster
            .service_account_kubeconfig_via(&proxy.url(), USER_NAMESPACE, PLUGIN)
            .await?;
        let (limit, exit_code) = match per {
            Per::Minute => (self.window(1), TIMED_OUT),
            Per::Run | Per::Node(_) => (TIMEOUT, 0),
        };
        let directory = cluster.directory();
        let path = format!("{}:{}", directory.display(), std::env::var("PATH")?);
        let command = command.replace("REGISTRY", &proxy.url());
        let words = shlex::split(&command).context("a quote is not closed")?;
        let mut time = Command::new("time");
        time.args([
            "--format",
            TIME_FORMAT,
            "timeout",
            "--foreground",
            &limit.as_secs().to_string(),
        ])
        .arg(std::path::absolute(operator::binary(PLUGIN)?)?)
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args(words)
        .envs([("PATH", &*path), ("NO_PROXY", "*"), ("no_proxy", "*")])
        .current_dir(directory);
        let action = async {
            let output = time.output().await.context("failed to run GNU time")?;
            let [stdout, stderr] =
                [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
            ensure!(
                output.status.code() == Some(exit_code),
                "`kubectl kairos {command}` has ended with {}:\n{stdout}{stderr}",
                output.status
            );
            Usage::from_report(&stderr).map(Some)
        };
        self.record(feature, per, Box::pin(action)).await
    }

    /// Measures an action, which returns the usage of the plugin if it has run the plugin.
    async fn record(
        &self,
        feature: &str,
        per: Per,
        action: LocalBoxFuture<'_, anyhow::Result<Option<Usage>>>,
    ) -> anyhow::Result<Vec<Line>> {
        let fixture = self.fixture;
        self.settle().await?;
        let stored_before = fixture.stored_bytes().await?;
        let cpu_before = self.usage()?.cpu_seconds;
        self.controllers.take();
        let (start, added_before) = (Instant::now(), fixture.waits.added());
        let plugin_usage = action.await?;
        let seconds = start.elapsed().as_secs_f64();
        let added = fixture.waits.added().saturating_sub(added_before);
        let (feature, divisor) = match per {
            Per::Run => (feature.to_owned(), 1.0),
            Per::Node(nodes) => (format!("{feature}, per node"), float(nodes)),
            Per::Minute => (format!("{feature}, per minute"), seconds / 60.0),
        };
        let seconds = if matches!(per, Per::Minute) {
            None
        } else {
            // Events and the cleanup follow the status.
            self.settle().await?;
            Some(seconds / divisor)
        };
        let line = |program, cost| Line {
            feature: feature.clone(),
            program,
            size: fixture.size,
            cost: Cost { seconds, ..cost },
        };
        let (controllers, plugin) = (self.controllers.take(), self.plugin.take());
        let mut lines = Vec::new();
        // A command that only reads says nothing about the controllers.
        let has_plugin_only = plugin_usage.is_some()
            && (self.processes().is_empty() || plugin.values().all(|traffic| traffic.writes == 0));
        if !has_plugin_only {
            let mut usage = self.usage()?;
            usage.cpu_seconds -= cpu_before;
            let stored = fixture.stored_bytes().await? - stored_before;
            let cost = Cost {
                stored_megabytes: Some(stored / 1e6 / divisor),
                added_seconds: matches!(per, Per::Node(_)).then(|| added.as_secs_f64() / divisor),
                ..cost(&controllers, usage, divisor)
            };
            lines.push(line("controllers", cost));
        }
        lines.extend(plugin_usage.map(|usage| line("plugin", cost(&plugin, usage, divisor))));
        // A long run shows its figures as they come.
        for row in table::render(&lines).lines().skip(2) {
            eprintln!("{row}");
        }
        if self.arguments.requests {
            print_kinds(controllers.iter().chain(&plugin).collect(), divisor);
        }
        Ok(lines)
    }

    /// Waits until the controllers are at rest.
    async fn settle(&self) -> anyhow::Result<()> {
        let start = Instant::now();
        while !self.processes().is_empty() && start.elapsed() < MAX_SETTLE_TIME {
            let (traffic, usage) = (self.controllers.peek(), self.usage()?);
            sleep(REST).await;
            let cpu_seconds = self.usage()?.cpu_seconds - usage.cpu_seconds;
            if self.controllers.peek() == traffic && cpu_seconds < MAX_CPU_SECONDS_AT_REST {
                break;
            }
        }
        Ok(())
    }

    /// Returns how long to measure a rate that needs this many minutes.
    pub(crate) fn window(&self, minutes: u64) -> Duration {
        let limit = self.arguments.window.map_or(u64::MAX, u64::from);
        Duration::from_secs(limit.min(60 * minutes))
    }

    fn processes(&self) -> Vec<ProcessHandle> {
        let running = self.running.borrow();
        running.iter().map(|(process, _)| process.clone()).collect()
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        let mut total = Usage::default();
        for process in self.processes() {
            let exited = || format!("{} has exited", process.name());
            total = total.merge(Usage::from_process(process.pid()).with_context(exited)?);
        }
        Ok(total)
    }
}

fn cost(kinds: &BTreeMap<String, Traffic>, usage: Usage, divisor: f64) -> Cost {
    let total = |figure: fn(&Traffic) -> usize| float(kinds.values().map(figure).sum()) / divisor;
    let is_compressed = kinds
        .values()
        .any(|traffic| traffic.wire != traffic.decoded);
    Cost {
        decoded_megabytes: Some(total(|traffic| traffic.decoded) / 1e6),
        wire_megabytes: is_compressed.then(|| total(|traffic| traffic.wire) / 1e6),
        requests: Some(total(|traffic| traffic.requests)),
        cpu_seconds: usage.cpu_seconds / divisor,
        peak_mebibytes: usage.peak_mebibytes,
        ..Cost::default()
    }
}

fn print_kinds(mut kinds: Vec<(&String, &Traffic)>, divisor: f64) {
    kinds.sort_by_key(|(_, traffic)| Reverse(traffic.decoded));
    for (kind, traffic) in kinds.into_iter().take(MAX_KINDS_SHOWN) {
        let megabytes = float(traffic.decoded) / 1e6 / divisor;
        let requests = float(traffic.requests) / divisor;
        eprintln!("  {megabytes:>9.3} MB {requests:>7.1} requests  {kind}");
    }
}
