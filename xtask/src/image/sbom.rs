//! Writes the SBOM of a binary as CycloneDX 1.5 JSON. cargo-cyclonedx is not used because it writes
//! local paths and omits the standard library and the C library.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::{Command, Stdio},
};

use anyhow::{Context, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::workspace::Workspace;

/// The output of `cargo metadata` for all packages.
#[derive(Debug, Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    resolve: Resolve,
}

#[derive(Debug, Deserialize)]
struct Package {
    id: String,
    name: String,
    version: String,
    license: Option<String>,
    repository: Option<String>,
    /// Set for a package from a registry.
    source: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Resolve {
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
struct Node {
    id: String,
    deps: Vec<Edge>,
}

#[derive(Debug, Deserialize)]
struct Edge {
    pkg: String,
    dep_kinds: Vec<Kind>,
}

#[derive(Debug, Deserialize)]
struct Kind {
    /// `dev`, `build`, or none for a linked dependency.
    kind: Option<String>,
}

/// A library that cargo does not know: name, version and license.
type Library = (&'static str, String, &'static str);

/// The SBOMs of all binaries for one target.
pub(super) struct Bills {
    packages: BTreeMap<String, Package>,
    /// The packages that each package links.
    links: BTreeMap<String, Vec<String>>,
    /// The Rust standard library, and the C library if binaries contain it.
    libraries: Vec<Library>,
}

impl Bills {
    /// Reads packages and versions from cargo, the compiler and the C library. `target` is a Rust
    /// target triple, such as aarch64-apple-darwin.
    pub(super) fn load(workspace: &Workspace, target: &str) -> anyhow::Result<Self> {
        let arguments = ["metadata", "--format-version", "1", "--locked"];
        let output = workspace
            .cargo(arguments)
            .args(["--filter-platform", target])
            .stderr(Stdio::inherit())
            .output()
            .context("failed to start `cargo metadata`")?;
        ensure!(
            output.status.success(),
            "`cargo metadata` failed: fix the error that it prints above"
        );
        let metadata = serde_json::from_slice(&output.stdout)
            .context("failed to read the output of `cargo metadata`")?;
        let rust = first_number(Command::new("rustc").arg("--version"))?;
        let mut libraries = vec![("rust-std", rust, "Apache-2.0 OR MIT")];
        // Binaries for macOS use the C library of the system.
        if target.contains("linux") {
            let c = first_number(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
            libraries.push(("glibc", c, "LGPL-2.1-or-later"));
        }
        Ok(Self::new(metadata, libraries))
    }

    fn new(metadata: Metadata, libraries: Vec<Library>) -> Self {
        let linked = |edge: &Edge| edge.dep_kinds.iter().any(|kind| kind.kind.is_none());
        let links = metadata.resolve.nodes.into_iter().map(|node| {
            (
                node.id,
                node.deps
                    .into_iter()
                    .filter(linked)
                    .map(|edge| edge.pkg)
                    .collect(),
            )
        });
        let packages = metadata.packages.into_iter();
        Self {
            packages: packages
                .map(|package| (package.id.clone(), package))
                .collect(),
            links: links.collect(),
            libraries,
        }
    }

    /// Returns the SBOM of a package's binaries. It contains no timestamp or random serial number,
    /// so the output is reproducible.
    pub(super) fn of(&self, name: &str) -> anyhow::Result<String> {
        let own = |package: &&Package| package.name == name && package.source.is_none();
        let Some(root) = self.packages.values().find(own) else {
            bail!("failed to list the components of {name}: `cargo metadata` has no such package")
        };
        let mut linked = BTreeSet::new();
        let mut waiting = vec![&root.id];
        while let Some(id) = waiting.pop() {
            if linked.insert(id) {
                waiting.extend(self.links.get(id).into_iter().flatten());
            }
        }
        let mut components = Vec::new();
        let mut dependencies = Vec::new();
        for package in linked.iter().filter_map(|id| self.packages.get(*id)) {
            let needs: Vec<String> = self
                .links
                .get(&package.id)
                .into_iter()
                .flatten()
                .filter_map(|id| self.packages.get(id).map(reference))
                .collect();
            dependencies.push(json!({"ref": reference(package), "dependsOn": needs}));
            if package.id != root.id {
                components.push(component(package, "library"));
            }
        }
        for (name, version, license) in &self.libraries {
            components.push(json!({
                "type": "library", "name": name, "version": version,
                "bom-ref": format!("{name}@{version}"),
                "licenses": [{"expression": license}],
            }));
        }
        let bill = json!({
            "bomFormat": "CycloneDX",
            "specVersion": "1.5",
            "version": 1,
            "metadata": {"component": component(root, "application")},
            "components": components,
            "dependencies": dependencies,
        });
        let mut text = serde_json::to_string_pretty(&bill)?;
        text.push('\n');
        Ok(text)
    }
}

fn component(package: &Package, kind: &str) -> Value {
    let mut component = json!({
        "type": kind,
        "name": package.name,
        "version": package.version,
        "bom-ref": reference(package),
    });
    if package.source.is_some() {
        component["purl"] = json!(reference(package));
    }
    if let Some(license) = &package.license {
        // Old crates write a slash instead of OR.
        component["licenses"] = json!([{"expression": license.replace('/', " OR ")}]);
    }
    if let Some(repository) = &package.repository {
        component["externalReferences"] = json!([{"type": "vcs", "url": repository}]);
    }
    component
}

/// Returns the identifier of a package in the bill of materials.
fn reference(package: &Package) -> String {
    format!("pkg:cargo/{}@{}", package.name, package.version)
}

/// Returns the first word of a binary's output that starts with a digit.
fn first_number(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().display().to_string();
    let failed = || format!("failed to read the version of {name}");
    let output = command.output().with_context(failed)?;
    let text = String::from_utf8(output.stdout).with_context(failed)?;
    text.split_whitespace()
        .find(|word| word.starts_with(|first: char| first.is_ascii_digit()))
        .map(str::to_owned)
        .with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Platform;

    /// A binary that links a library. The library is built with a tool and tested with another.
    fn bills() -> Bills {
        let package = |name: &str, source: Option<&str>| {
            json!({
                "id": name, "name": name, "version": "1.0.0", "license": "MIT/Apache-2.0",
                "repository": null, "source": source,
            })
        };
        let edge =
            |name: &str, kind: Option<&str>| json!({"pkg": name, "dep_kinds": [{"kind": kind}]});
        let metadata = serde_json::from_value(json!({
            "packages": [
                package("carrot", None), package("soil", Some("registry")),
                package("spade", Some("registry")), package("scale", Some("registry")),
            ],
            "resolve": {"nodes": [
                {"id": "carrot", "deps": [edge("soil", None), edge("scale", Some("dev"))]},
                {"id": "soil", "deps": [edge("spade", Some("build"))]},
                {"id": "spade", "deps": []}, {"id": "scale", "deps": []},
            ]},
        }))
        .unwrap();
        Bills::new(metadata, vec![("rust-std", "1.95.0".into(), "MIT")])
    }

    #[test]
    fn an_sbom_lists_only_the_linked_packages() {
        let bill: Value = serde_json::from_str(&bills().of("carrot").unwrap()).unwrap();
        let names: Vec<&str> = bill["components"]
            .as_array()
            .unwrap()
            .iter()
            .map(|component| component["name"].as_str().unwrap())
            .collect();
        assert_eq!(names, ["soil", "rust-std"]);
        let soil = &bill["components"][0];
        assert_eq!(soil["purl"], "pkg:cargo/soil@1.0.0");
        assert_eq!(soil["licenses"][0]["expression"], "MIT OR Apache-2.0");
        assert_eq!(bill["metadata"]["component"]["name"], "carrot");
        assert_eq!(
            bill["dependencies"][0],
            json!({"ref": "pkg:cargo/carrot@1.0.0", "dependsOn": ["pkg:cargo/soil@1.0.0"]})
        );
    }

    #[test]
    fn the_sbom_of_a_controller_lists_its_dependencies() {
        let target = Platform::of_machine().unwrap().target();
        let bills = Bills::load(&Workspace::load().unwrap(), &target).unwrap();
        let bill: Value = serde_json::from_str(&bills.of("upgrade-controller").unwrap()).unwrap();
        let components = bill["components"].as_array().unwrap();
        let find = |name: &str| components.iter().find(|known| known["name"] == name);
        for name in ["api-types", "kube-client", "rustls", "rust-std", "glibc"] {
            assert!(find(name).is_some(), "{name}");
        }
        assert!(find("proptest").is_none(), "it is only tested with it");
        let unlicensed = components.iter().find(|known| known["licenses"].is_null());
        assert_eq!(unlicensed, None);
    }

    #[test]
    fn an_unknown_package_has_no_sbom() {
        assert!(bills().of("leek").unwrap_err().to_string().contains("leek"));
    }
}
