//! `kubectl kairos images`: shows the newest images for the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::ensure;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;

use crate::connection::Connection;
use crate::flags::ConnectionFlags;
use crate::rbac::Permissions;
use crate::registry;
use crate::summary::abbreviate_names;
use crate::tags::System;
use crate::terminal::{note, print};
use crate::text::table;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "images",
    rules: &[("nodes", "list")],
};

/// Arguments of `images`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImagesArguments {
    /// The registry, with the path before the names of the images. A registry without TLS needs
    /// http:// before its name.
    #[arg(long, value_name = "REGISTRY", default_value = "quay.io/kairos")]
    registry: String,
    /// Show only images with the same minor version of Kubernetes as the nodes, or with the next
    /// one.
    #[arg(long, value_name = "MINOR")]
    kubernetes: Option<Minor>,
    /// Print only the names of the images, for scripts.
    #[arg(short, long, value_parser = ["name"])]
    output: Option<String>,
}

/// A minor version of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Minor {
    Same,
    Next,
}

/// Returns nodes, version of Kubernetes and newest image, each as a row, and what was not found.
async fn find(nodes: &[Node], arguments: &ImagesArguments) -> (Vec<[String; 3]>, Vec<String>) {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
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
    let mut known: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (system, nodes) in systems {
        let nodes = abbreviate_names(&nodes, nodes.len());
        let registry = arguments.registry.trim_end_matches('/');
        let image = format!("{registry}/{}", system.flavor);
        if !known.contains_key(&image) {
            let tags = registry::tags(&image).await.unwrap_or_else(|why| {
                missing.push(format!("{why:#}; --registry names another registry"));
                Vec::new()
            });
            known.insert(image.clone(), tags);
        }
        let tags = &known[&image];
        if tags.is_empty() {
            continue;
        }
        let image = image.trim_start_matches("http://");
        for (minor, number) in [
            (Minor::Same, system.minor()),
            (Minor::Next, system.minor() + 1),
        ] {
            if arguments.kubernetes.is_some_and(|wanted| wanted != minor) {
                continue;
            }
            let kubernetes = format!("1.{number}");
            let Some(tag) = system.newest(tags, number) else {
                missing.push(format!(
                    "{nodes}: none of the {} tags of {image} is for {} with {} {kubernetes}, and as new as the node",
                    tags.len(),
                    system.build,
                    system.distribution
                ));
                continue;
            };
            found.push([nodes.clone(), kubernetes, format!("{image}:{tag}")]);
        }
    }
    (found, missing)
}

/// Prints the newest images. Fails if there is none.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &ImagesArguments,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let nodes = connection.nodes().await?;
    let (found, missing) = find(&nodes, arguments).await;
    for line in missing {
        note(&line);
    }
    ensure!(!found.is_empty(), "there is no image to show");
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
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::registry::tests::registry;
    use crate::tags::tests::node;

    #[tokio::test]
    async fn each_kind_of_node_gets_its_newest_images_and_the_others_are_named() {
        let (address, _) = registry(&[
            "v0.6.3-standard-amd64-generic-v4.4.0-k3s-v1.37.1-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.36.5-k3s1",
        ])
        .await;
        let hadron = |name, kubernetes| node(name, ["hadron", "v0.5.1"], "v4.3.0", kubernetes);
        let nodes = [
            hadron("worker-1", "v1.36.3-k3s1"),
            hadron("worker-2", "v1.36.3-k3s1"),
            hadron("worker-3", "v1.37.1-k3s1"),
            Node::default(),
        ];
        let registry = format!("--registry={address}/kairos");
        let words = ["kubectl-kairos", "images", &registry];
        let Command::Images(arguments) = Cli::parse_from(words).command else {
            panic!("not the command images")
        };
        let (found, missing) = find(&nodes, &arguments).await;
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
            ": label kairos.io/software-version-prefix is missing; check that the node runs Kairos \
             and that the node-labeller is running"
                .to_owned(),
            format!(
                "worker-3: none of the 3 tags of {image} is for standard-amd64-generic with k3s 1.38, and as new as the node"
            ),
        ];
        assert_eq!(missing, expected);
    }
}
