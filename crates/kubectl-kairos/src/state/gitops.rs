//! Recognizes objects that a GitOps tool manages. Pure.

use anyhow::bail;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::state::operation::Operation;

/// The labels, annotations and field managers by which GitOps tools mark their objects.
const GITOPS_MARKS: [(&str, &str); 5] = [
    // https://fluxcd.io/flux/components/kustomize/kustomizations/
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("helm.toolkit.fluxcd.io/name", "Flux"),
    // https://argo-cd.readthedocs.io/en/release-3.3/user-guide/resource_tracking/
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
    // Argo CD 2 tracks by app.kubernetes.io/instance, which other tools set too.
    ("argocd-controller", "Argo CD"),
    // https://github.com/rancher/wrangler/tree/main/pkg/apply
    ("objectset.rio.cattle.io/hash", "Fleet or a k3s manifest"),
];

/// The field managers with which Flux and Argo CD apply manifests.
const GITOPS_MANAGERS: [&str; 3] = [
    "kustomize-controller",
    "helm-controller",
    "argocd-controller",
];

/// Returns the name of the tool that manages an object. The metadata must have its field managers.
pub(crate) fn tool(metadata: &ObjectMeta) -> Option<&'static str> {
    let managers = metadata
        .managed_fields
        .iter()
        .flatten()
        .filter_map(|entry| entry.manager.as_ref());
    metadata
        .labels
        .iter()
        .chain(&metadata.annotations)
        .flat_map(|marks| marks.keys())
        .chain(managers)
        .find_map(|found| GITOPS_MARKS.iter().find(|(mark, _)| mark == found))
        .map(|(_, tool)| *tool)
}

/// Fails if the metadata shows that a GitOps tool manages the operation. `remedy` says what to do
/// in Git.
pub(crate) fn ensure_unmanaged(
    operation: &Operation,
    metadata: &ObjectMeta,
    remedy: &str,
) -> anyhow::Result<()> {
    if let Some(tool) = tool(metadata) {
        bail!("{tool} manages {operation}, and may undo an edit. Nothing was changed. {remedy}");
    }
    Ok(())
}

/// Returns `true` if Flux or Argo CD has set `spec.paused`.
pub(crate) fn has_set_paused(metadata: &ObjectMeta) -> bool {
    metadata
        .managed_fields
        .iter()
        .flatten()
        .filter(|entry| GITOPS_MANAGERS.contains(&entry.manager.as_deref().unwrap_or_default()))
        .filter_map(|entry| entry.fields_v1.as_ref())
        .any(|fields| fields.0["f:spec"].get("f:paused").is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::operation;

    #[test]
    fn managed_upgrade_is_rejected() {
        for (metadata, is_permitted) in [
            ("labels: {kustomize.toolkit.fluxcd.io/name: apps}", false),
            ("annotations: {argocd.argoproj.io/tracking-id: a}", false),
            ("managedFields: [{manager: argocd-controller}]", false),
            ("labels: {app.kubernetes.io/instance: site}", true),
            (
                "managedFields: [{manager: kubectl-client-side-apply}]",
                true,
            ),
        ] {
            let mut upgrade = operation("Completed", &[]);
            upgrade.metadata = serde_saphyr::from_str(metadata).unwrap();
            let result = ensure_unmanaged(&upgrade, &upgrade.metadata, "");
            assert_eq!(result.is_ok(), is_permitted, "{metadata}");
        }
    }
}
