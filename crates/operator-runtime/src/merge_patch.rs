//! Computes JSON merge patches (RFC 7396) with only what has changed. Pure. Such a patch is small
//! even if a status has thousands of nodes, and it keeps fields that the controller does not know.

use serde_json::{Map, Value};

/// Returns the merge patch from one value to another, or `None` if they are equal. Lists are
/// replaced as a whole.
pub fn difference(before: &Value, after: &Value) -> Option<Value> {
    if before == after {
        return None;
    }
    let (Value::Object(before), Value::Object(after)) = (before, after) else {
        return Some(after.clone());
    };
    let mut patch = Map::new();
    for key in before.keys().filter(|key| !after.contains_key(*key)) {
        patch.insert(key.clone(), Value::Null);
    }
    for (key, value) in after {
        if let Some(change) = difference(before.get(key).unwrap_or(&Value::Null), value) {
            patch.insert(key.clone(), change);
        }
    }
    Some(Value::Object(patch))
}

#[cfg(test)]
mod tests {
    use fake_apiserver::merge;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn tree() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            any::<bool>().prop_map(Value::from),
            "[a-c]{0,2}".prop_map(Value::from),
            proptest::collection::vec("[a-c]", 0..3).prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 12, 4, |inner| {
            proptest::collection::btree_map("[a-d]", inner, 0..4)
                .prop_map(|map| Value::Object(map.into_iter().collect()))
        })
    }

    #[test]
    fn equal_values_need_no_patch() {
        let value = json!({"a": [1], "b": {"c": "d"}});
        assert_eq!(difference(&value, &value.clone()), None);
    }

    proptest! {
        #[test]
        fn applying_patch_yields_new_value(before in tree(), after in tree()) {
            let mut merged = before.clone();
            if let Some(patch) = difference(&before, &after) {
                merge(&mut merged, &patch);
            }
            prop_assert_eq!(merged, after);
        }
    }
}
