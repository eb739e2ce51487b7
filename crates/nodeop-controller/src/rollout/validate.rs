//! Validates what the schema of the CRD cannot check. An error says what to change.

use api_types::nodeop::NodeOpSpec;
use health_checks::validation_error;
use kube::core::Selector;

use crate::rollout::windows::Window;

/// Returns the selector of the nodes. Without a nodeSelector, it selects all nodes.
pub(crate) fn selector(spec: &NodeOpSpec) -> Result<Selector, String> {
    let selector = spec.node_selector.clone().map(Selector::try_from);
    let selector = selector.transpose().map_err(|error| {
        format!(
            "spec.nodeSelector is invalid: {error}. Give each In and NotIn expression at least \
             one value"
        )
    });
    Ok(selector?.unwrap_or_default())
}

/// Checks the names and expressions of the health checks.
pub(crate) fn health_checks(spec: &NodeOpSpec) -> Result<(), String> {
    validation_error(&spec.rollout.health_checks).map_or(Ok(()), Err)
}

/// Returns the maintenance windows.
pub(crate) fn windows(spec: &NodeOpSpec) -> Result<Vec<Window>, String> {
    spec.rollout
        .maintenance_windows
        .iter()
        .enumerate()
        .map(|(index, window)| {
            Window::parse(window)
                .map_err(|problem| format!("spec.maintenanceWindows[{index}].{problem}"))
        })
        .collect()
}
