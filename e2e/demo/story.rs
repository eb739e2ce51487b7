//! The story of the demo: a release breaks an application, the operator rolls that node back, and a
//! fixed release reaches all nodes. No node loses the only image that is known to work.
//!
//! The summary comes from the nodes' own files and from a client of the application, so it does not
//! depend on what the operator reports.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use e2e::cluster::Cluster;
use e2e::nodes::RealNodes;

use crate::availability;
use crate::recording::{self, Scene};
use crate::shell::{Shell, heading};

/// The nodes, in the order of their upgrades.
pub(crate) const NODES: [&str; 3] = ["control-plane", "worker-1", "worker-2"];
/// The release that all nodes run at first.
pub(crate) const OLD: &str = "v4.0.3";
/// The release in upgrade.yaml, on which workloads/web.yaml crashes.
pub(crate) const BAD: &str = "v4.1.2";
pub(crate) const FIXED: &str = "v4.1.3";

const MANIFEST: &str = "cat e2e/demo/upgrade.yaml";
const UPGRADE: &str = "kubectl apply -f e2e/demo/upgrade.yaml";
const WATCH: &str = "kubectl kairos status kairos --watch";

/// Returns the image of a release. The registry of the nodes has a stand-in under this name.
pub(crate) fn image(version: &str) -> String {
    format!("registry.example.com/kairos/hadron:{version}")
}

pub(crate) fn upgrade_command(version: &str) -> String {
    format!("kubectl kairos upgrade {}", image(version))
}

/// Returns the content of /etc/kairos-release for a Kairos version.
pub(crate) fn release(version: &str) -> String {
    format!(
        "KAIROS_ID=kairos\nKAIROS_FLAVOR=hadron\nKAIROS_FLAVOR_RELEASE=v0.4.0\n\
         KAIROS_VARIANT=standard\nKAIROS_MODEL=generic\nKAIROS_ARCH=amd64\n\
         KAIROS_RELEASE={version}\nKAIROS_VERSION={version}\n"
    )
}

/// Shows both upgrades, saves them as an image in `recording`, and returns their summary.
pub(crate) async fn tell(
    shell: &Shell,
    cluster: &Cluster,
    nodes: &RealNodes,
    recording: Option<&Path>,
) -> anyhow::Result<String> {
    heading(
        "Preview an upgrade",
        "The preview checks the image on the nodes and shows their order. It changes nothing.",
    );
    shell
        .run(&format!("{} --preview", upgrade_command(BAD)))
        .await?;
    let upgrades = Box::pin(fail_and_repair(shell, nodes, recording));
    let (summary, samples) = availability::sample(cluster, upgrades).await?;
    Ok(format!("{summary}\n- {}", availability::summary(&samples)?))
}

async fn fail_and_repair(
    shell: &Shell,
    nodes: &RealNodes,
    recording: Option<&Path>,
) -> anyhow::Result<String> {
    let [completed, failed, spared] = NODES;
    let [mut failure, mut repair] = [Scene::new(), Scene::new()];
    let show = async |command: &str, scene: &mut Scene| match recording {
        Some(_) => shell.record(command, scene).await,
        None => shell.show(command).await,
    };

    heading(
        "A bad release undoes itself",
        &format!(
            "{BAD} boots, but the application web crashes on it. The upgrade stops at the first \
             worker,\nand the operator rolls that node back. A client sends requests to web all \
             the time."
        ),
    );
    shell.run(MANIFEST).await?;
    let start = Instant::now();
    ensure!(show(UPGRADE, &mut failure).await?, "{UPGRADE} failed");
    ensure!(
        !show(WATCH, &mut failure).await?,
        "{BAD} has broken nothing"
    );
    let rollback_seconds = start.elapsed().as_secs();
    check_nodes(nodes, [(BAD, 1), (OLD, 2), (OLD, 0)])?;

    heading(
        "A fixed release reaches all nodes",
        &format!(
            "The same upgrade gets an image on which web runs. {completed} still runs {BAD}, and \
             is rolled\nback first. Otherwise, {BAD} would become the image that it falls back to."
        ),
    );
    let start = Instant::now();
    let command = upgrade_command(FIXED);
    ensure!(show(&command, &mut repair).await?, "{command} failed");
    let repair_seconds = start.elapsed().as_secs();
    check_nodes(nodes, [(FIXED, 3), (FIXED, 3), (FIXED, 1)])?;
    check_previous_images(nodes)?;

    if let Some(path) = recording {
        fs::write(path, recording::svg(&[failure, repair])?)
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(format!(
        "- {BAD} broke the application web on {failed}, and never reached {spared}.\n\
         - With nobody acting, {failed} was back on {OLD} {rollback_seconds} s after the upgrade \
         had started.\n\
         - {FIXED} then reached all {} nodes in {repair_seconds} s, and each can fall back to \
         {OLD}.",
        NODES.len()
    ))
}

/// Fails unless each of [`NODES`] runs this version after this number of reboots.
fn check_nodes(nodes: &RealNodes, expected: [(&str, usize); 3]) -> anyhow::Result<()> {
    for (name, (version, reboots)) in NODES.into_iter().zip(expected) {
        let node = nodes.get(name)?;
        ensure!(
            node.written_file("etc/kairos-release") == Some(release(version))
                && node.boots()?.len() == 1 + reboots,
            "{name} should run {version} after {reboots} reboots"
        );
    }
    Ok(())
}

/// Fails unless each of [`NODES`] has the first release as its previous image.
fn check_previous_images(nodes: &RealNodes) -> anyhow::Result<()> {
    for name in NODES {
        ensure!(
            nodes.get(name)?.state_file("passive") == Some(release(OLD)),
            "{name} has lost {OLD}, its only good image to fall back to"
        );
    }
    Ok(())
}

/// If this fails, run `cargo xtask demo --record docs/demo.svg`.
#[test]
fn recording_shows_demo_within_25_seconds() {
    let svg = include_str!("../../docs/demo.svg");
    let (failure, repair) = svg.split_once(&upgrade_command(FIXED)).unwrap();
    for part in [UPGRADE, WATCH, "default/web", "Rolling back", "rolled back"] {
        assert!(failure.contains(part), "{part}");
    }
    // The repair starts with the rollback of the node that had completed.
    let (_, end) = repair.rsplit_once("3 of 3 nodes done").unwrap();
    assert!(!end.contains("rolled back"));
    let (_, animation) = svg.split_once("animation:play ").unwrap();
    let (seconds, _) = animation.split_once('s').unwrap();
    assert!(seconds.parse::<f64>().unwrap() <= 25.0);
}
