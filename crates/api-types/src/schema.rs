//! Schemas of embedded Kubernetes types. Their full descriptions would make a CRD too large for
//! client-side `kubectl apply`, and without limits the API server rejects CEL rules as too
//! expensive.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::LocalObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize as _, Deserializer};
use serde_json::{Value, json};

pub(crate) mod edit;

/// Returns the schema of an embedded Kubernetes type without descriptions. Its direct fields keep
/// their first sentence as the `title`; one more level would make the OSArtifact CRD too large.
pub(crate) fn embedded<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = generator.subschema_for::<T>().to_value();
    summarize(&mut schema);
    shorten(&mut schema);
    Schema::try_from(schema).unwrap_or_default()
}

/// Sets the `title` of each direct field to the first sentence of its description.
fn summarize(schema: &mut Value) {
    if let Some(items) = schema.get_mut("items") {
        return summarize(items);
    }
    let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
    for field in fields.into_iter().flat_map(|fields| fields.values_mut()) {
        if let Some(description) = field["description"].as_str() {
            field["title"] = first_sentence(description).into();
        }
    }
}

fn first_sentence(description: &str) -> &str {
    let paragraph = description.split("\n\n").next().unwrap_or_default();

    let is_abbreviation = |text: &&str| text.ends_with("e.g.") || text.ends_with("i.e.");
    paragraph
        .match_indices(". ")
        .map(|(end, _)| &paragraph[..=end])
        .find(|text| !is_abbreviation(text))
        .unwrap_or(paragraph)
}

/// Removes the keyword `description` at any depth, but not properties with this name. Lists the
/// metadata that users write in templates, because the API server prunes what is not listed.
fn shorten(value: &mut Value) {
    const WRITTEN: [&str; 7] = [
        "annotations",
        "creationTimestamp",
        "finalizers",
        "generateName",
        "labels",
        "name",
        "namespace",
    ];
    match value {
        Value::Array(items) => items.iter_mut().for_each(shorten),
        Value::Object(object) => {
            if object.get("description").is_some_and(Value::is_string) {
                object.remove("description");
            }
            if let Some(Value::Object(properties)) = object.get_mut("properties")
                && properties.contains_key("managedFields")
            {
                properties.retain(|name, _| WRITTEN.contains(&name.as_str()));
            }
            object.values_mut().for_each(shorten);
        }
        _ => {}
    }
}

/// Returns the schema of a label selector. Valid labels fit its limits: 317 characters of key, 63
/// of value.
pub(crate) fn label_selector(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = embedded::<LabelSelector>(generator);
    let properties = &mut schema.ensure_object()["properties"];
    let labels = &mut properties["matchLabels"];
    labels["maxProperties"] = json!(64);
    labels["additionalProperties"]["maxLength"] = json!(63);
    let expressions = &mut properties["matchExpressions"];
    expressions["maxItems"] = json!(64);
    let fields = &mut expressions["items"]["properties"];
    fields["key"]["maxLength"] = json!(317);
    fields["operator"]["enum"] = json!(["In", "NotIn", "Exists", "DoesNotExist"]);
    fields["values"]["maxItems"] = json!(1024);
    fields["values"]["items"]["maxLength"] = json!(63);
    expressions["x-kubernetes-validations"] = json!([{
        "rule": "self.all(expression, (expression.operator in ['In', 'NotIn']) == \
            (has(expression.values) && expression.values.size() > 0))",
        "message": "the operators In and NotIn need values to compare with, and Exists and \
            DoesNotExist take none; add or remove values",
    }]);
    schema
}

/// Returns the schema of the selector for all nodes of an operation. It must not be empty: a client
/// that does not validate drops a misspelled field, and all nodes would be selected.
pub(crate) fn node_selector(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = label_selector(generator);
    let rules = json!([{
        "rule": "has(self.matchLabels) && self.matchLabels.size() > 0 || \
                 has(self.matchExpressions) && self.matchExpressions.size() > 0",
        "message": "nodeSelector has neither matchLabels nor matchExpressions; write one of them, \
            or remove nodeSelector to select all nodes",
    }]);
    schema.insert("x-kubernetes-validations".into(), rules);
    schema
}

/// Deserializes a selector. An empty one, which only older objects have, becomes `None`: it means
/// the same, and the API server would reject it in a new object.
pub(crate) fn read_selector<'de, D>(deserializer: D) -> Result<Option<LabelSelector>, D::Error>
where
    D: Deserializer<'de>,
{
    let selector = Option::<LabelSelector>::deserialize(deserializer)?;
    let is_empty = |selector: &LabelSelector| {
        selector
            .match_labels
            .as_ref()
            .is_none_or(BTreeMap::is_empty)
            && selector
                .match_expressions
                .as_ref()
                .is_none_or(Vec::is_empty)
    };
    Ok(selector.filter(|selector| !is_empty(selector)))
}

/// Returns the schema of references to pull secrets in the object's namespace.
pub(crate) fn image_pull_secrets(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = embedded::<Vec<LocalObjectReference>>(generator);
    schema.insert("maxItems".into(), json!(64));
    schema.ensure_object()["items"]["properties"]["name"]["maxLength"] = json!(253);
    schema
}

/// Returns the schema of a status's conditions: a list with one entry per type.
pub(crate) fn conditions(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = embedded::<Vec<Condition>>(generator);
    schema.insert("x-kubernetes-list-type".into(), "map".into());
    schema.insert(
        "x-kubernetes-list-map-keys".into(),
        ["type"].as_slice().into(),
    );
    schema
}

/// Returns the schema of a command: a list of arguments. Linux allows 128 KiB per argument,
/// including the terminating NUL.
pub(crate) fn command(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 1024,
        "items": { "type": "string", "maxLength": 131_071 },
        "x-kubernetes-validations": [{
            "rule": "self.size() > 0 && self[0].trim() != ''",
            "message": "command must name at least a binary, for example [\"sh\", \"-c\", \"uname \
                -a\"]",
        }],
    })
}

/// Matches image references. It accepts a few that container runtimes reject, but rejects none that
/// they accept.
const IMAGE: &str = "^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?\
    [a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*\
    (:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$";

/// Returns the schema of an image for containers.
pub(crate) fn image(_: &mut SchemaGenerator) -> Schema {
    let message = "this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for \
        example registry.example.com/tools:v2 or busybox:1.37";
    text(1024, IMAGE, message)
}

/// Returns the schema of the Kairos image of an upgrade.
pub(crate) fn kairos_image(_: &mut SchemaGenerator) -> Schema {
    let message = "image must name the Kairos image to upgrade to, for example \
                   quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1";
    let mut schema = text(1024, IMAGE, message);
    let rules = &mut schema.ensure_object()["x-kubernetes-validations"];
    rules.as_array_mut().into_iter().for_each(|rules| {
        rules.push(json!({
            "rule": "!self.matches('-img(@.*)?$')",
            "message": "images with -img at the end of their tag contain a disk; name the image \
                without this end",
        }));
    });
    schema
}

/// Returns the schema of a string of at most `max` characters that is rejected with `message`
/// unless it matches `pattern`.
pub(crate) fn text(max: u32, pattern: &str, message: &str) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": max,
        "x-kubernetes-validations": [{
            "rule": format!("self.matches('{pattern}')"),
            "message": message,
        }],
    })
}

#[cfg(test)]
mod tests {
    use crate::nodeop::NodeOpSpec;
    use serde_json::json;

    #[test]
    fn empty_selector_deserializes_as_none() {
        for (selector, is_some) in [
            (json!({}), false),
            (json!({"matchLabels": {}, "matchExpressions": []}), false),
            (json!({"matchLabels": {"a": "b"}}), true),
        ] {
            let spec = json!({"command": ["run"], "nodeSelector": selector});
            let spec: NodeOpSpec = serde_json::from_value(spec).unwrap();
            assert_eq!(spec.node_selector.is_some(), is_some, "{selector}");
        }
    }
}
