//! `kubectl kairos images`: shows the newest images for the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;

use anyhow::ensure;
use k8s_openapi::api::core::v1::Node;
use kairos_host::version::tag::{self, Reading};
use kube::ResourceExt as _;

use crate::cluster::connection::Connection;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::flags::{ConnectionFlags, given};
use crate::output::terminal::{note, print};
use crate::output::text::table;
use crate::registry::Registry;
use crate::registry::tags::{HADRON, PUBLISHER, System};
use crate::render::summary::abbreviate_names;
use crate::updater::approval::{approved_version, unknown_approval};

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "images",
    rules: &[("nodes", "list")],
};

/// Arguments of `images`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImagesArguments {
    /// Registry and path of the Kairos images. Prefix it with http:// if it has no TLS.
    #[arg(long, value_name = "REGISTRY", default_value = PUBLISHER)]
    registry: String,
    /// PEM file with CA certificates to trust in addition to those of the system.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Show only images with the same Kubernetes minor version as the nodes, or with the next one.
    #[arg(long, value_name = "MINOR")]
    kubernetes: Option<Minor>,
    /// Print only the image names, for scripts.
    #[arg(short, long, value_parser = ["name"])]
    output: Option<String>,
}

/// A Kubernetes minor version, relative to that of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Minor {
    Same,
    Next,
}

/// The images for the nodes of a cluster.
#[derive(Debug, Default)]
struct Search {
    /// Nodes, Kubernetes version and image.
    found: Vec<[String; 3]>,
    /// Why there is no image for some nodes, and warnings. Never empty if `found` is.
    missing: Vec<String>,
}

async fn search(nodes: &[Node], registry: &Registry, wanted: Option<Minor>) -> Search {
    let Search {
        mut found,
        mut missing,
    } = Search::default();
    if nodes.is_empty() {
        missing.push("the cluster has no nodes".to_owned());
    }
    let mut systems: BTreeMap<System, Vec<String>> = BTreeMap::new();
    let mut unknown: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in nodes {
        let nodes = match System::new(node) {
            Ok(system) => systems.entry(system).or_default(),
            Err(why) => unknown.entry(why.to_string()).or_default(),
        };
        nodes.push(node.name_any());
    }
    for (why, nodes) in unknown {
        missing.push(format!("{}: {why}", abbreviate_names(&nodes, nodes.len())));
    }
    let mut tags_by_flavor = BTreeMap::new();
    let flavors: BTreeSet<_> = systems.keys().map(|system| &system.flavor).collect();
    for flavor in flavors {
        match registry.tags(flavor).await {
            Ok(tags) if tags.is_empty() => {
                missing.push(format!(
                    "{} has no tags. Check --registry.",
                    registry.image(flavor)
                ));
            }
            Ok(mut tags) => {
                if flavor == HADRON {
                    missing.extend(remove_unapproved(registry, &mut tags).await);
                }
                tags_by_flavor.insert(flavor, tags);
            }
            Err(why) => missing.push(format!("{why:#}")),
        }
    }
    for (system, nodes) in &systems {
        let Some(tags) = tags_by_flavor.get(&system.flavor) else {
            continue;
        };
        let nodes = abbreviate_names(nodes, nodes.len());
        let image = registry.image(&system.flavor);
        for (minor, number) in [
            (Minor::Same, system.minor()),
            (Minor::Next, system.minor() + 1),
        ] {
            if wanted.is_some_and(|wanted| wanted != minor) {
                continue;
            }
            let kubernetes = format!("1.{number}");
            match system.newest(tags, number) {
                Some(tag) => found.push([nodes.clone(), kubernetes, format!("{image}:{tag}")]),
                None => missing.push(format!(
                    "{nodes}: {image} has no {} image with {} {kubernetes} that is at least as \
                     new as the node",
                    system.build, system.distribution
                )),
            }
        }
    }
    Search { found, missing }
}

/// Removes the releases that are newer than the approved one. Returns a warning if that one is not
/// known.
async fn remove_unapproved(registry: &Registry, tags: &mut Vec<String>) -> Option<String> {
    let approved = match approved_version(registry).await {
        Ok(Some(approved)) => approved,
        Ok(None) => return Some(format!("warning: {}", unknown_approval(registry))),
        Err(error) => return Some(format!("warning: {error:#}")),
    };
    tags.retain(
        |tag| matches!(tag::read(tag), Reading::Version(tag) if tag.release.kairos <= approved),
    );
    None
}

/// Prints the newest images. Fails with the reasons if there are none.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &ImagesArguments,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let nodes = nodes::all(&connection).await?;
    let registry = Registry::new(
        given(Some(&arguments.registry)).unwrap_or(PUBLISHER),
        given(arguments.ca_file.as_ref()).map(Path::new),
    )?;
    let Search { found, missing } = search(&nodes, &registry, arguments.kubernetes).await;
    ensure!(
        !found.is_empty(),
        "no images found:\n  {}",
        missing.join("\n  ")
    );
    for line in missing {
        note(&line);
    }
    if arguments.output.is_some() {
        let names: BTreeSet<String> = found.into_iter().map(|[_, _, image]| image).collect();
        print(&names.into_iter().collect::<Vec<String>>())?;
    } else {
        let headings = ["NODES", "KUBERNETES", "NEWEST IMAGE"];
        print(&table(&headings, found.into_iter().map(Vec::from)))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::mock::Mock;
    use crate::registry::tags::tests::node;

    /// Starts a registry with these tags, and returns its URL.
    async fn registry(tags: &[&str]) -> String {
        let mut mock = Mock::default();
        mock.tags.extend(tags.iter().copied().map(str::to_owned));
        mock.tags.sort();
        format!("http://{}", mock.start().await)
    }

    #[tokio::test]
    async fn search_finds_newest_images_per_system() {
        let address = registry(&[
            "v0.6.3-standard-amd64-generic-v4.4.0-k3s-v1.37.1-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.36.5-k3s1",
            "v0.6.3-standard-amd64-generic-v4.8.0-k3s-v1.36.5-k3s1",
        ])
        .await;
        let hadron = |name, kubernetes| node(name, ["hadron", "v0.5.1"], "v4.3.0", kubernetes);
        let nodes = [
            hadron("worker-1", "v1.36.3-k3s1"),
            hadron("worker-2", "v1.36.3-k3s1"),
            hadron("worker-3", "v1.37.1-k3s1"),
            Node::default(),
        ];
        let registry = Registry::new(&format!("{address}/kairos"), None).unwrap();
        let Search { found, missing } = search(&nodes, &registry, None).await;
        let found: Vec<String> = found.iter().map(|row| row.join(" ")).collect();
        let image = format!("{}/kairos/hadron", address.trim_start_matches("http://"));
        let expected = [
            ("worker-1, worker-2 1.36", "k3s-v1.36.5-k3s1"),
            ("worker-1, worker-2 1.37", "k3s-v1.37.2-k3s1"),
            ("worker-3 1.37", "k3s-v1.37.2-k3s1"),
        ]
        .map(|(nodes, end)| format!("{nodes} {image}:v0.6.3-standard-amd64-generic-v4.7.0-{end}"));
        assert_eq!(found, expected);
        let expected = [
            ": label kairos.io/software-version-prefix is missing. Check that the node runs Kairos \
             and that the node-labeller is running."
                .to_owned(),
            format!(
                "worker-3: {image} has no standard-amd64-generic image with k3s 1.38 that is at \
                 least as new as the node"
            ),
        ];
        assert_eq!(missing, expected);
    }

    #[tokio::test]
    async fn empty_result_has_reason() {
        let address = registry(&[]).await;
        let registry = Registry::new(&format!("{address}/kairos"), None).unwrap();
        let node = node("worker-1", ["hadron", "v0.5.1"], "v4.3.0", "v1.36.3-k3s1");
        for (nodes, expected) in [(vec![], "has no nodes"), (vec![node], "has no tags")] {
            let result = search(&nodes, &registry, None).await;
            assert!(result.missing.concat().contains(expected), "{result:?}");
        }
    }
}
