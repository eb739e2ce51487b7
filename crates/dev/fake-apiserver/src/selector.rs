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
/// selectors.
pub(crate) fn selects(call: &Call, path: &str, object: &Value) -> bool {
    let (collection, _) = path.rsplit_once('/').unwrap();
    let is_across_namespaces = !call.path.contains("/namespaces/")
        && collection.rsplit('/').next() == call.path.rsplit('/').next();
    let label = |key: &str| object["metadata"]["labels"][key].as_str();
    let field = |path: &str| {
        let value = path.split('.').fold(object, |value, key| &value[key]);
        Some(value.as_str().unwrap_or_default())
    };
    let selector = |name| call.parameter(name).unwrap_or_default();
    (collection == call.path || is_across_namespaces)
        && matches_selector(&selector("labelSelector"), label)
        && matches_selector(&selector("fieldSelector"), field)
}

/// Evaluates a label selector or a field selector, as it is in a request.
pub fn matches_selector<'a>(selector: &str, value_of: impl Fn(&str) -> Option<&'a str>) -> bool {
    let mut is_in_set = false;
    let ends_term = |character: char| {
        is_in_set = character == '(' || (is_in_set && character != ')');
        character == ',' && !is_in_set
    };
    let is_in = |key: &str, set: &str| {
        let values = set.strip_suffix(')').unwrap();
        value_of(key).is_some_and(|found| values.split(',').any(|value| value == found))
    };
    selector
        .split(ends_term)
        .filter(|term| !term.is_empty())
        .all(|term| {
            if let Some((key, set)) = term.split_once(" in (") {
                is_in(key, set)
            } else if let Some((key, set)) = term.split_once(" notin (") {
                !is_in(key, set)
            } else if let Some((key, value)) = term.split_once("!=") {
                value_of(key) != Some(value)
            } else if let Some((key, value)) = term.split_once('=') {
                value_of(key) == Some(value.trim_start_matches('='))
            } else if let Some(key) = term.strip_prefix('!') {
                value_of(key).is_none()
            } else {
                assert!(!term.contains([' ', '(']), "invalid selector {selector}");
                value_of(term).is_some()
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_match_as_in_kubernetes() {
        for (selector, expected) in [
            ("", true),
            ("app in (db,web),app", true),
            ("app in (db,web),tier", false),
            ("app in (db,we)", false),
            ("tier in (web)", false),
            ("app notin (db,web)", false),
            ("tier notin (web),!tier,tier!=a,app==web", true),
            ("app!=web", false),
        ] {
            let found = matches_selector(selector, |key| (key == "app").then_some("web"));
            assert_eq!(found, expected, "{selector}");
        }
    }
}
