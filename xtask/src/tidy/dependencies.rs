//! Checks which crate depends on which: the layers of ARCHITECTURE.md, read from `cargo metadata`.

use cargo_metadata::DependencyKind;

use crate::workspace::Workspace;

/// The crates that every controller uses. They depend on no crate of this workspace.
const FOUNDATION: [&str; 2] = ["api-types", "operator-runtime"];
/// The crate of the foundation that a leaf crate can use.
const WIRE_NAMES: &str = "api-types";
/// The parts of one controller that are crates of their own, each after that controller.
const LIBRARIES: [(&str, &str); 2] = [
    ("nodeop-controller", "health-checks"),
    ("nodeop-controller", "workload-rules"),
];
/// The crate that only tests of controllers use. It depends on no crate of this workspace either.
const FAKE_API_SERVER: &str = "fake-apiserver";
/// The crate with the samples of stored data, which the tests of any crate may read.
const SAMPLES: &str = "contracts";
/// The model of a cluster. It knows only the API, and only its tests depend on controllers.
const MODEL: &str = "cluster-model";
/// The packages that consist of tests of several controllers. They belong to no layer.
const TEST_PACKAGES: [&str; 2] = ["contracts", "isolation"];

/// A package below `crates/`, and the packages of this workspace in any section of its Cargo.toml.
#[derive(Debug)]
pub(super) struct Layer {
    name: String,
    /// Relative to the root.
    manifest: String,
    depends_on: Vec<String>,
}

pub(super) fn layers(workspace: &Workspace) -> Vec<Layer> {
    workspace
        .packages
        .iter()
        .filter(|package| !TEST_PACKAGES.contains(&package.name.as_str()))
        .map(|package| Layer {
            name: package.name.to_string(),
            manifest: workspace.relative(&package.manifest_path),
            depends_on: package
                .dependencies
                .iter()
                .filter(|dependency| dependency.path.is_some())
                .filter(|dependency| {
                    ![FAKE_API_SERVER, SAMPLES].contains(&dependency.name.as_str())
                        || dependency.kind != DependencyKind::Development
                })
                .filter(|dependency| {
                    package.name.as_str() != MODEL
                        || dependency.name != FAKE_API_SERVER
                            && dependency.kind != DependencyKind::Development
                })
                .map(|dependency| dependency.name.clone())
                .collect(),
        })
        .filter(|layer| layer.manifest.starts_with("crates/"))
        .collect()
}

/// Returns `true` if a crate needs at most the wire names and crates without any dependency in this
/// workspace, such as node-agent and kairos-host. Every crate outside the foundation can use it.
fn is_leaf(layers: &[Layer], name: &str) -> bool {
    let dependencies = |name: &str| {
        if [FAKE_API_SERVER, MODEL].contains(&name) {
            return None;
        }
        layers
            .iter()
            .find(|layer| layer.name == name)
            .map(|layer| &layer.depends_on)
    };
    let is_allowed = |name: &String| {
        name == WIRE_NAMES
            || !FOUNDATION.contains(&&**name) && dependencies(name).is_some_and(Vec::is_empty)
    };
    dependencies(name).is_some_and(|names| names.iter().all(is_allowed))
}

pub(super) fn check(layers: &[Layer]) -> Vec<String> {
    let mut findings = Vec::new();
    for layer in layers {
        let is_foundation = layer.name == FAKE_API_SERVER || FOUNDATION.contains(&&*layer.name);
        for dependency in &layer.depends_on {
            let is_own_library = LIBRARIES.contains(&(&layer.name, dependency));
            if !is_foundation
                && (FOUNDATION.contains(&&**dependency)
                    || is_leaf(layers, dependency)
                    || is_own_library)
            {
                continue;
            }
            let remedy = if is_foundation {
                "move what it needs into this crate, or the code that needs it out of it"
            } else {
                "controllers coordinate only through the Kubernetes API: \
                 move shared code to operator-runtime or api-types"
            };
            findings.push(format!(
                "{}: {} must not depend on {dependency}; {remedy}",
                layer.manifest, layer.name
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layer(name: &str, depends_on: &[&str]) -> Layer {
        Layer {
            name: name.into(),
            manifest: format!("crates/{name}/Cargo.toml"),
            depends_on: depends_on.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn controllers_may_depend_on_foundation() {
        let layers = [
            layer("api-types", &[]),
            layer("carrot-controller", &["api-types", "operator-runtime"]),
        ];
        assert_eq!(check(&layers), [""; 0]);
    }

    #[test]
    fn leaf_crates_are_allowed_outside_foundation() {
        let layers = [
            layer("leaf", &[]),
            layer("node-agent", &["api-types", "leaf"]),
            layer("carrot-controller", &["leaf", "node-agent"]),
            layer("operator-runtime", &["leaf"]),
        ];
        let findings = check(&layers);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].starts_with("crates/operator-runtime/Cargo.toml:"));
    }

    #[test]
    fn library_belongs_to_one_controller() {
        let layers = [
            layer("health-checks", &["operator-runtime"]),
            layer("nodeop-controller", &["health-checks"]),
            layer("carrot-controller", &["health-checks"]),
        ];
        let findings = check(&layers);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].starts_with("crates/carrot-controller/Cargo.toml:"));
    }

    #[test]
    fn foundation_has_no_workspace_dependencies() {
        let findings = check(&[layer("operator-runtime", &["api-types"])]);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].contains("operator-runtime must not depend on api-types"));
    }

    #[test]
    fn controllers_cannot_use_controllers_or_tests() {
        let findings = check(&[layer(
            "carrot-controller",
            &["api-types", "turnip-controller", "e2e"],
        )]);
        assert_eq!(findings.len(), 2);
        for (finding, dependency) in findings.iter().zip(["turnip-controller", "e2e"]) {
            let what = format!("carrot-controller must not depend on {dependency}");
            assert!(finding.contains(&what), "{finding}");
        }
    }
}
