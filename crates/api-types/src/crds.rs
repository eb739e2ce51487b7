//! The CustomResourceDefinitions as they are installed.

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt;
use serde_json::json;

use crate::nodeop::FIXED_FIELDS;
use crate::schema::edit::fixed;
use crate::{NodeConfig, NodeOp, NodeOpUpgrade, OSArtifact};

/// Returns the CustomResourceDefinitions of NodeOp, NodeOpUpgrade, OSArtifact and NodeConfig.
pub fn all() -> Vec<CustomResourceDefinition> {
    let mut all = described();
    for crd in &mut all {
        each_schema(crd, replace_entry_schema);
        each_schema(crd, exempt_stored_values);
        each_schema(crd, |schema| visit(schema, &mut state_values));
        each_schema(crd, |schema| visit(schema, &mut state_default));
        each_schema(crd, |schema| visit(schema, &mut show_summary));
    }
    all
}

/// Returns the CustomResourceDefinitions with the schema of every field, also of fields that the
/// API server does not check. For the reference documentation.
pub fn described() -> Vec<CustomResourceDefinition> {
    let mut node_op = NodeOp::crd();
    // The derive macro takes no list of rules.
    each_schema(&mut node_op, |schema| {
        let rules = schema.x_kubernetes_validations.get_or_insert_default();
        rules.extend(fixed(FIXED_FIELDS));
    });
    [
        node_op,
        NodeOpUpgrade::crd(),
        OSArtifact::crd(),
        NodeConfig::crd(),
    ]
    .map(finish)
    .into()
}

/// Makes the rules of all fields accept a value that a write leaves unchanged.
///
/// The Go operator or an earlier version may have stored an object that a rule rejects. That object
/// needs a status that says so, and its finalizers have to be removable. The API server makes this
/// exception itself, but for a write of the status only since Kubernetes 1.33.
///
/// Two places cannot be exempt. The root changes with every write, so its rules compare with
/// `oldSelf` themselves. The items of a list have no previous value, so a rule that a stored item
/// may break belongs to the list.
fn exempt_stored_values(parent: &mut JSONSchemaProps) {
    for field in parent.properties.iter_mut().flat_map(BTreeMap::values_mut) {
        for rule in field.x_kubernetes_validations.iter_mut().flatten() {
            rule.rule = format!(
                "({}) || oldSelf.hasValue() && oldSelf.value() == self",
                rule.rule
            );
            rule.optional_old_self = Some(true);
        }
        exempt_stored_values(field);
    }
}

/// Replaces the schema of the node entries with a description. Otherwise, the API server would
/// spend most of its time validating every entry on every status write. Only controllers write
/// them.
fn replace_entry_schema(schema: &mut JSONSchemaProps) {
    let Some(status) = property(schema, "status") else {
        return;
    };
    for follow_up in ["recovery", "rollback"] {
        if let Some(nodes) = property(status, follow_up).and_then(|found| property(found, "nodes"))
        {
            take_entry_schema(nodes);
        }
    }
    let Some(entries) = property(status, "nodeStatuses") else {
        return;
    };
    let Some(JSONSchemaPropsOrBool::Schema(entry)) = take_entry_schema(entries) else {
        return;
    };
    let description = entries.description.get_or_insert_default();
    description.push_str(" Each entry has:");
    for (name, field) in entry.properties.iter().flatten() {
        let text = field.description.as_deref().unwrap_or_default();
        description.extend(["\n\n", name, ": ", text]);
    }
}

fn take_entry_schema(entries: &mut JSONSchemaProps) -> Option<JSONSchemaPropsOrBool> {
    entries.x_kubernetes_preserve_unknown_fields = Some(true);
    entries.additional_properties.take()
}

/// Adds to a field's description what `kubectl explain` omits: it shows the type of an
/// int-or-string field as `<Object>` (kubernetes/kubernetes#130946), and no enum values for the
/// items of a list.
fn state_values(schema: &mut JSONSchemaProps) {
    let Some(description) = &mut schema.description else {
        return;
    };
    if schema.x_kubernetes_int_or_string == Some(true) {
        description.insert_str(0, "An integer or a string. ");
    }
    if let Some(JSONSchemaPropsOrArray::Schema(item)) = &schema.items
        && let Some(values) = &item.enum_
    {
        let values: Vec<&str> = values.iter().filter_map(|value| value.0.as_str()).collect();
        description.extend([" Allowed values: ", &values.join(", "), "."]);
    }
}

/// Describes a field of an embedded Kubernetes type by its summary. The reference documentation
/// leaves these fields out, so [`described`] has the summary only as the title.
fn show_summary(schema: &mut JSONSchemaProps) {
    if schema.description.is_none() {
        schema.description = schema.title.take();
    }
}

/// Adds the default to a field's description, because `kubectl explain` does not show it. The
/// default of an object is described at its fields.
fn state_default(schema: &mut JSONSchemaProps) {
    if let (Some(description), Some(default)) = (&mut schema.description, &schema.default)
        && !default.0.is_object()
    {
        description.extend([" Defaults to ", &default.0.to_string(), "."]);
    }
}

/// Adapts a derived CRD to the API server.
fn finish(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    each_schema(&mut crd, |schema| {
        visit(schema, &mut tidy);
        // Controllers write the status and leave out default values, so the schema must not add
        // them.
        if let Some(status) = property(schema, "status") {
            visit(status, &mut |schema| schema.default = None);
            // Without a status, Flux would consider a new object done.
            status.default = Some(JSON(json!({"observedGeneration": -1})));
        }
    });
    crd
}

fn property<'a>(schema: &'a mut JSONSchemaProps, name: &str) -> Option<&'a mut JSONSchemaProps> {
    schema.properties.as_mut()?.get_mut(name)
}

/// Applies a change to the schema of each version.
fn each_schema(crd: &mut CustomResourceDefinition, change: impl Fn(&mut JSONSchemaProps)) {
    for version in &mut crd.spec.versions {
        let schema = version.schema.as_mut();
        if let Some(schema) = schema.and_then(|schema| schema.open_api_v3_schema.as_mut()) {
            change(schema);
        }
    }
}

/// Corrects what the derive macros generate and Kubernetes understands differently.
fn tidy(schema: &mut JSONSchemaProps) {
    // Without `nullable`, the API server drops or defaults a null in a manifest before any rule
    // sees it. Go programs write `creationTimestamp: null`, for example.
    schema.nullable = None;
    schema.default = schema.default.take().filter(|value| !value.0.is_null());
    // Kubernetes knows only int32 and int64, and warns about other formats.
    let format = schema.format.take();
    schema.format = format.filter(|format| !format.starts_with("uint"));
    // Line breaks of our comments would appear in `kubectl explain`.
    if let Some(description) = &mut schema.description {
        *description = description
            .split("\n\n")
            .map(|paragraph| paragraph.replace('\n', " "))
            .collect::<Vec<_>>()
            .join("\n\n");
    }
}

/// Applies a change to a schema and to all schemas within it.
fn visit(schema: &mut JSONSchemaProps, change: &mut impl FnMut(&mut JSONSchemaProps)) {
    change(schema);
    for property in schema.properties.iter_mut().flat_map(BTreeMap::values_mut) {
        visit(property, change);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(item)) = &mut schema.items {
        visit(item, change);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut schema.additional_properties {
        visit(value, change);
    }
}

#[cfg(test)]
mod tests;
