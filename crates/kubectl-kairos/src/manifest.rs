//! Builds manifests as users would write them, without default values. Pure.

pub(crate) mod selector;

use kube::Resource;
use serde_json::{Value, json};

/// Returns an object of this kind with these fields. Omits null fields.
pub(crate) fn manifest<K: Resource<DynamicType = ()>>(mut fields: Value) -> Value {
    remove_nulls(&mut fields);
    fields["apiVersion"] = json!(K::api_version(&()));
    fields["kind"] = json!(K::kind(&()));
    fields
}

/// Removes the null fields of an object, at any depth.
pub(crate) fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, value| !value.is_null());
        fields.values_mut().for_each(remove_nulls);
    }
}

#[cfg(test)]
mod tests {
    use api_types::NodeOp;

    use super::*;

    #[test]
    fn manifest_omits_unset_fields() {
        let manifest = manifest::<NodeOp>(json!({
            "metadata": {"generateName": "run-", "namespace": "team"},
            "spec": {
                "command": ["uptime"], "image": null,
                "drainOptions": {"enabled": true, "force": null},
            },
        }));
        insta::assert_snapshot!(serde_saphyr::to_string(&manifest).unwrap());
    }
}
