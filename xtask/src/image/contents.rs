//! The contents and labels of each image, all from `cargo metadata`.

use std::collections::BTreeMap;

use cargo_metadata::{Package, TargetKind};

use crate::workspace::{AGENT, Workspace, targets};

/// The image that also contains the node agent, so that both always have the same version.
const AGENT_IMAGE: &str = "nodeop-controller";

/// An image. Each package below `crates/` with a binary of its own name has one, except for the
/// node agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    /// Name of the package and the image.
    pub(super) name: String,
    /// The binaries of the package. The first has the name of the package, and a container starts
    /// it.
    pub(super) binaries: Vec<String>,
    pub(super) version: String,
    pub(super) description: String,
    pub(super) license: String,
    pub(super) repository: Option<String>,
}

/// Returns the images of a workspace, sorted by name.
pub(super) fn for_workspace(workspace: &Workspace) -> Vec<Contents> {
    let mut images: Vec<Contents> = workspace
        .packages
        .iter()
        .filter(|package| {
            workspace
                .relative(&package.manifest_path)
                .starts_with("crates/")
        })
        .filter(|package| package.name.as_str() != AGENT)
        .filter_map(contents)
        .collect();
    images.sort_by(|one, other| one.name.cmp(&other.name));
    images
}

fn contents(package: &Package) -> Option<Contents> {
    let name = package.name.to_string();
    let mut binaries: Vec<String> = targets(package, TargetKind::Bin)
        .map(str::to_owned)
        .collect();
    if !binaries.contains(&name) {
        return None;
    }
    binaries.sort_by_key(|binary| (*binary != name, binary.clone()));
    binaries.extend((name == AGENT_IMAGE).then(|| AGENT.to_owned()));
    Some(Contents {
        name,
        binaries,
        version: package.version.to_string(),
        description: format!(
            "Part of an independent operator for Kairos. {}",
            package.description.as_deref().unwrap_or_default()
        ),
        license: package.license.clone().unwrap_or_default(),
        repository: package.repository.clone(),
    })
}

impl Contents {
    /// Returns the labels of the OCI image specification. Leaves out the source label if the source
    /// is unknown. The version is the tag, which the binaries report too.
    pub(super) fn labels(
        &self,
        tag: &str,
        revision: &str,
        source: Option<&str>,
    ) -> BTreeMap<String, String> {
        let source = source.or(self.repository.as_deref());
        let labels = [
            ("title", Some(&*self.name)),
            ("description", Some(&*self.description)),
            ("version", Some(tag)),
            ("licenses", Some(&*self.license)),
            ("revision", Some(revision)),
            ("source", source),
        ];
        labels
            .into_iter()
            .filter_map(|(key, value)| {
                Some((format!("org.opencontainers.image.{key}"), value?.to_owned()))
            })
            .collect()
    }
}

/// Returns name and version of each image.
pub(crate) fn names(workspace: &Workspace) -> Vec<(String, String)> {
    for_workspace(workspace)
        .into_iter()
        .map(|image| (image.name, image.version))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_controller_image_starts_its_binary() {
        let workspace = Workspace::load().unwrap();
        let images: Vec<(String, Vec<String>)> = for_workspace(&workspace)
            .into_iter()
            .map(|contents| (contents.name, contents.binaries))
            .collect();
        let expected = [
            (
                "artifact-controller",
                vec!["artifact-controller", "artifact-worker"],
            ),
            ("kubectl-kairos", vec!["kubectl-kairos"]),
            (
                "node-labeller",
                vec!["node-labeller", "node-labeller-detect"],
            ),
            ("nodeop-controller", vec!["nodeop-controller", "node-agent"]),
            ("upgrade-controller", vec!["upgrade-controller"]),
        ]
        .map(|(name, binaries)| {
            let binaries = binaries.into_iter().map(str::to_owned).collect();
            (name.to_owned(), binaries)
        });
        assert_eq!(images, expected);
    }

    #[test]
    fn source_label_needs_known_source() {
        let contents = for_workspace(&Workspace::load().unwrap()).remove(0);
        let labels = contents.labels("1", "abc", Some("https://example.com/repository"));
        for key in [
            "title",
            "description",
            "version",
            "licenses",
            "revision",
            "source",
        ] {
            let value = &labels[&format!("org.opencontainers.image.{key}")];
            assert!(!value.is_empty(), "{key}");
        }
        let unknown = Contents {
            repository: None,
            ..contents
        };
        assert_eq!(unknown.labels("1", "abc", None).len(), labels.len() - 1);
    }
}
