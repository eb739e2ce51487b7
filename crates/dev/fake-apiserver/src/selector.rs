//! Which objects a list or a watch returns.

use serde_json::Value;

use crate::call::Call;

/// Returns `true` if a path names a collection, such as `/api/v1/namespaces/shop/pods`.
pub(crate) fn is_collection(path: &str) -> bool {
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    matches!(
        segments[..],
        ["api", _, _]
            | ["api", _, "namespaces", _, _]
            | ["apis", _, _, _]
            | ["apis", _, _, "namespaces", _, _]
    )
}

/// Returns `true` if the object at this path is in the request's collection, and matches its
/// selectors. They may have the terms `KEY=VALUE`, `KEY!=VALUE` and `KEY`.
pub(crate) fn selects(call: &Call, path: &str, object: &Value) -> bool {
    let (collection, _) = path.rsplit_once('/').unwrap();
    let is_across_namespaces = !call.path.contains("/namespaces/")
        && collection.rsplit('/').next() == call.path.rsplit('/').next();
    let label = |key: &str| &object["metadata"]["labels"][key];
    let field = |path: &str| path.split('.').fold(object, |value, key| &value[key]);
    (collection == call.path || is_across_namespaces)
        && matches(call.parameter("labelSelector"), label)
        && matches(call.parameter("fieldSelector"), field)
}

fn matches<'a>(selector: Option<String>, value_of: impl Fn(&str) -> &'a Value) -> bool {
    selector
        .unwrap_or_default()
        .split_terminator(',')
        .all(|term| match term.split_once('=') {
            Some((key, value)) => match key.strip_suffix('!') {
                Some(key) => value_of(key) != value,
                None => value_of(key) == value,
            },
            None => !value_of(term).is_null(),
        })
}
