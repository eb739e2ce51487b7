//! Generates the chart's copies of the CRDs, the chart's README, and the kustomize components from
//! the chart.

use std::{collections::BTreeMap, fs};

use anyhow::{Context, bail};
use serde_json::Value;

use super::output::{Generated, printed_by};
use super::values;
use crate::workspace::Workspace;

/// The chart's copies of the CRDs. They are not in Helm's own directory `crds`, because Helm never
/// upgrades the files there.
pub(super) const CRDS: &str = "charts/kairos-operator/files/crds";
/// Annotation that keeps an object when the chart is uninstalled.
const KEEP: &str = "helm.sh/resource-policy";

/// Its links are relative to the chart, so its name keeps the link check away from it.
const README: &str = include_str!("chart-readme.md.in");
/// The line of the README template that the table of values replaces.
const TABLE: &str = "VALUES\n";

/// Returns a CRD for the chart. It is kept when the chart is uninstalled, because deleting
/// it would delete all objects of its kind.
pub(super) fn crd(original: &Value) -> anyhow::Result<Value> {
    let mut copy = original.clone();
    let metadata = copy
        .get_mut("metadata")
        .and_then(Value::as_object_mut)
        .context("a CRD has no metadata")?;
    let annotations = metadata
        .entry("annotations")
        .or_insert_with(|| Value::Object(serde_json::Map::new()));
    annotations
        .as_object_mut()
        .context("the annotations of a CRD are not a map")?
        .insert(KEEP.to_owned(), Value::from("keep"));
    Ok(copy)
}

/// Returns the chart's README.
pub(super) fn readme(workspace: &Workspace) -> anyhow::Result<Generated> {
    let yaml = fs::read_to_string(workspace.root.join("charts/kairos-operator/values.yaml"))
        .context("failed to read the values of the chart")?;
    let Some((before, after)) = README.split_once(TABLE) else {
        bail!("xtask/src/generate/chart-readme.md.in needs a line VALUES where the table goes");
    };
    let table = values::table(&yaml)?;
    Ok(Generated {
        path: "charts/kairos-operator/README.md".to_owned(),
        content: format!(
            "<!-- Made by `cargo xtask generate`; edits here are lost. -->\n{before}{table}{after}"
        ),
    })
}

/// Returns the kustomize components below `deploy`, which helm renders from the chart. Downloads
/// helm if it is missing.
pub(super) fn components(workspace: &Workspace) -> anyhow::Result<Vec<Generated>> {
    let files: BTreeMap<String, String> = printed_by(workspace, "render-deploy")?;
    Ok(files
        .into_iter()
        .map(|(path, content)| Generated { path, content })
        .collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn chart_keeps_crds() {
        let kept = crd(&json!({"metadata": {"name": "a", "annotations": {"b": "c"}}})).unwrap();
        assert_eq!(
            kept["metadata"]["annotations"],
            json!({"b": "c", "helm.sh/resource-policy": "keep"})
        );
    }

    #[test]
    fn chart_has_workspace_version() {
        let text = include_str!("../../../charts/kairos-operator/Chart.yaml");
        let chart: Value = serde_saphyr::from_str(text).unwrap();
        assert_eq!(chart["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(chart["appVersion"], env!("CARGO_PKG_VERSION"));
    }
}
