//! Applies the rules of Flux to the commands and the examples of the guides.

use serde_json::Value;

use crate::shell::Shell;

/// Panics unless a field has this value, and keeps it although the manifest in Git lacks it.
///
/// Before it applies a manifest, Flux takes over the fields of all managers whose name starts with
/// `kubectl`. The API server then removes those that have no other manager. Source: `apply()` in
/// kustomize-controller 1.9.
pub(crate) async fn assert_flux_keeps(
    shell: &Shell,
    name: &str,
    path: &[&str],
    value: impl Into<Value>,
) {
    let get = format!("kubectl get {name} --show-managed-fields -o json");
    let object: Value = serde_json::from_str(&shell.run("Flux", &get).await).unwrap();
    let found = path.iter().fold(&object, |parent, key| &parent[key]);
    assert_eq!(*found, value.into(), "{path:?} of {name}");
    let managers: Vec<&str> = object["metadata"]["managedFields"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|entry| {
            path.iter()
                .try_fold(&entry["fieldsV1"], |parent, key| {
                    parent.get(format!("f:{key}"))
                })
                .is_some()
        })
        .map(|entry| entry["manager"].as_str().unwrap())
        .collect();
    assert!(
        managers
            .iter()
            .any(|manager| !manager.starts_with("kubectl")),
        "Flux removes {path:?} of {name}, whose managers are {managers:?}"
    );
}
