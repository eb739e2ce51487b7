//! The row `agent`: the CPU time and memory of each step of the node agent, while it upgrades a
//! real node with a stand-in for `kairos-agent`. The CPU time includes the commands that a step
//! runs.
//!
//! The steps are no children of this process, so their usage is sampled. A step that ends between
//! two samples is missing.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, iter, process};

use anyhow::ensure;
use api_types::names::LABEL_MANAGED;
use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::NodeSpec;
use e2e::operator::{self, Spec};
use e2e::plugin::kairos;
use tokio::time::sleep;

use crate::arguments::Size;
use crate::fixture::TIMEOUT;
use crate::table::{Cost, Line};
use crate::usage::{self, Usage};

const IMAGE: &str = "registry.example.com/kairos:bench";
const FILES_PER_NODE: usize = 100;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// The last sample of each process, by its step and its ID.
type Samples = BTreeMap<(String, i32), Usage>;

pub(crate) async fn run(sizes: &[Size]) -> anyhow::Result<Vec<Line>> {
    let mut lines = Vec::new();
    for &size in sizes {
        let mut steps: BTreeMap<String, Usage> = BTreeMap::new();
        for ((step, _), usage) in Box::pin(upgrade(FILES_PER_NODE * size.nodes)).await? {
            let total = steps.entry(step).or_default();
            *total = total.merge(usage);
        }
        ensure!(!steps.is_empty(), "no process of the node agent was seen");
        lines.extend(steps.into_iter().map(|(feature, usage)| Line {
            feature,
            program: "node agent",
            size,
            cost: Cost {
                cpu_seconds: usage.cpu_seconds,
                peak_mebibytes: usage.peak_mebibytes,
                ..Cost::default()
            },
        }));
    }
    Ok(lines)
}

/// Upgrades a node to an image with this many further files.
async fn upgrade(files: usize) -> anyhow::Result<Samples> {
    let release = |version: &str| format!("KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\n");
    let node = NodeSpec::new("worker")
        .label(LABEL_MANAGED, "true")
        .runs_cloud_configs()
        .kairos_release(release("v3.5.0"));
    let (cluster, nodes) = Cluster::builder()
        .controllers([Spec::nodeop_with_priority(), Spec::upgrade()])
        .start_with_nodes(&[node])
        .await?;
    let system = images::kairos(nodes.busybox()?, &release("v3.6.0"), Upgrade::Works)?;
    let mut image = images::with_watchdog_commands(system)?.directory("opt", 0o755)?;
    for index in 0..files {
        image = image.file(&format!("opt/{index}"), 0o644, b"content")?;
    }
    nodes.images().put(IMAGE, image)?;
    let agent_bytes = operator::static_agent()?.metadata()?.len();
    let mut samples = Samples::new();
    let sampling = async {
        loop {
            samples.extend(sample(agent_bytes));
            sleep(SAMPLE_INTERVAL).await;
        }
    };
    tokio::select! {
        _ = kairos(&cluster, "default", TIMEOUT, &["upgrade", IMAGE]) => {}
        () = sampling => {}
    }
    Ok(samples)
}

/// Samples the agents below this process. Their copies have several names, but the same length.
fn sample(agent_bytes: u64) -> Samples {
    let is_agent = |pid: &i32| {
        fs::metadata(format!("/proc/{pid}/exe")).is_ok_and(|file| file.len() == agent_bytes)
    };
    let is_ours = |pid: &i32| {
        iter::successors(Some(*pid), |pid| usage::parent(*pid))
            .any(|pid| pid.cast_unsigned() == process::id())
    };
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
        .filter(|pid| is_agent(pid) && is_ours(pid))
        .filter_map(|pid| {
            let argv = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
            let subcommands: Vec<&str> = argv
                .split('\0')
                .skip(1)
                .take_while(|word| word.starts_with(char::is_alphabetic))
                .collect();
            // A process that is exiting has lost its arguments, and would count a second time.
            subcommands.first()?;
            Some(((subcommands.join(" "), pid), Usage::from_process(pid).ok()?))
        })
        .collect()
}
