//! Makes fields immutable once an operation has started. The rules use `has`, because the API
//! server rejects `self.?field` as too expensive.

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// The API server puts the field before this message.
const FIXED_MESSAGE: &str = "this NodeOp has started, so the field cannot change; create a new \
    NodeOp instead, under another name";

/// True if the operation had started before this change: its status has a start time.
const STARTED: &str = "has(oldSelf.status) && has(oldSelf.status.startTime)";

/// Returns a rule that demands `condition` once the operation has started.
pub(crate) fn once_started(condition: &str) -> String {
    format!("!({STARTED}) || ({condition})")
}

/// Returns one rule for each of these fields of `spec`, that it does not change once the operation
/// has started. The API server then names the field that was edited. A field may be nested once,
/// as in `verify.image`, and its parent then cannot be added or removed.
pub(crate) fn fixed(fields: &[&str]) -> Vec<ValidationRule> {
    let conditions: BTreeMap<&str, String> = fields
        .iter()
        .flat_map(|&path| match path.split_once('.') {
            None => vec![(path, unchanged(path))],
            Some((parent, _)) => {
                let is = format!("has(self.spec.{parent})");
                let was = format!("has(oldSelf.spec.{parent})");
                vec![
                    (parent, format!("{is} == {was}")),
                    (path, format!("!{is} || !{was} || {}", unchanged(path))),
                ]
            }
        })
        .collect();
    conditions
        .into_iter()
        .map(|(path, condition)| ValidationRule {
            rule: once_started(&condition),
            field_path: Some(format!(".spec.{path}")),
            reason: Some("FieldValueForbidden".to_owned()),
            message: Some(FIXED_MESSAGE.to_owned()),
            ..ValidationRule::default()
        })
        .collect()
}

/// Returns the condition that the field at `path` below `spec` has not changed.
fn unchanged(path: &str) -> String {
    let new = format!("self.spec.{path}");
    let old = format!("oldSelf.spec.{path}");
    format!("has({new}) == has({old}) && (!has({new}) || {new} == {old})")
}
