//! The objects that `status` and `logs` accept: operations and OSArtifacts. Pure.

use std::fmt;
use std::process::ExitCode;

use api_types::OSArtifact;
use api_types::lenient::readable_fields;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject};
use operator_runtime::untrusted::unreadable_reason;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::output::text::one_line;
use crate::state::artifact::Artifact;
use crate::state::operation::{Kind, Operation};

/// Kind of an [`Object`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Operation(Kind),
    Artifact,
}

impl ObjectKind {
    /// All kinds, in the order in which a name is looked up. A NodeOp has the name of its upgrade
    /// or NodeConfig, so these come first.
    pub(crate) const ALL: &[Self] = &[
        Self::Operation(Kind::Upgrade),
        Self::CONFIG,
        Self::Operation(Kind::NodeOp),
        Self::Artifact,
    ];
    /// NodeConfig. The other kinds work without its CRD, and without the permission to read it.
    pub(crate) const CONFIG: Self = Self::Operation(Kind::Config);
    /// All kinds but OSArtifact.
    pub(crate) const OPERATIONS: &[Self] = Self::ALL.split_at(3).0;

    /// Returns the singular resource name for kubectl.
    pub(crate) fn resource(self) -> &'static str {
        match self {
            Self::Operation(kind) => kind.resource(),
            Self::Artifact => "osartifact",
        }
    }

    /// Returns the resource for API requests.
    pub(crate) fn api_resource(self) -> ApiResource {
        match self {
            Self::Operation(kind) => kind.api_resource(),
            Self::Artifact => ApiResource::erase::<OSArtifact>(&()),
        }
    }
}

/// An operation or a build. Displays as `KIND/NAME`.
#[derive(Clone, Debug)]
pub(crate) enum Object {
    Operation(Box<Operation>),
    Artifact(Box<Artifact>),
}

impl Object {
    /// Parses an object, and leaves out the fields of its status that do not match our types.
    pub(crate) fn new(kind: ObjectKind, mut object: DynamicObject) -> Self {
        let placeholder = unreadable_reason(&object).map(one_line);
        let spec = object.data["spec"].take();
        let mut status = object.data["status"].take();
        if status.is_null() {
            status = json!({});
        }
        sanitize_strings(&mut status);
        let metadata = object.metadata;
        match kind {
            ObjectKind::Operation(kind) => {
                let (status, unreadable) = read_status(&status, placeholder);
                Self::Operation(Box::new(Operation {
                    kind,
                    metadata,
                    spec: spec.into(),
                    status,
                    unreadable,
                }))
            }
            ObjectKind::Artifact => {
                let (status, unreadable) = read_status(&status, placeholder);
                Self::Artifact(Box::new(Artifact {
                    metadata,
                    spec: spec.into(),
                    status,
                    unreadable,
                }))
            }
        }
    }

    /// Returns a message if a part of the status is left out.
    pub(crate) fn unreadable(&self) -> Option<String> {
        let cause = match self {
            Self::Operation(operation) => &operation.unreadable,
            Self::Artifact(artifact) => &artifact.unreadable,
        };
        Some(format!(
            "The plugin cannot read the whole status of {self}: {}. Use the plugin of the \
             operator's version.",
            cause.as_ref()?
        ))
    }

    /// Fails if a part of the status is left out. A command that acts on the status would take that
    /// part for absent, and for example repeat a command on a node that has completed.
    pub(crate) fn whole(self) -> anyhow::Result<Self> {
        match self.unreadable() {
            Some(message) => anyhow::bail!(message),
            None => Ok(self),
        }
    }

    pub(crate) fn kind(&self) -> ObjectKind {
        match self {
            Self::Operation(operation) => ObjectKind::Operation(operation.kind),
            Self::Artifact(_) => ObjectKind::Artifact,
        }
    }

    pub(crate) fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::Operation(operation) => &operation.metadata,
            Self::Artifact(artifact) => &artifact.metadata,
        }
    }

    pub(crate) fn name(&self) -> &str {
        self.metadata().name.as_deref().unwrap_or_default()
    }

    /// Returns `true` if the controller has written a status for the object.
    pub(crate) fn is_reconciled(&self) -> bool {
        match self {
            Self::Operation(operation) => operation.phase().is_some(),
            Self::Artifact(artifact) => artifact.phase().is_some(),
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        match self {
            Self::Operation(operation) => operation.is_finished(),
            Self::Artifact(artifact) => artifact.is_finished(),
        }
    }

    /// Returns why the object cannot finish until an administrator intervenes.
    pub(crate) fn blocker(&self) -> Option<&str> {
        match self {
            Self::Operation(operation) if operation.is_finished() => None,
            Self::Operation(operation) => operation.blocker(),
            Self::Artifact(artifact) => artifact.blocker(),
        }
    }

    /// Returns the exit code for a finished object: 0 if it succeeded, otherwise 1.
    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Operation(operation) => operation.exit_code(),
            Self::Artifact(artifact) => artifact.exit_code(),
        }
    }

    /// Returns the operation. Fails for an OSArtifact.
    pub(crate) fn into_operation(self) -> anyhow::Result<Operation> {
        match self {
            Self::Operation(operation) => Ok(*operation),
            Self::Artifact(artifact) => anyhow::bail!("{artifact} is not an operation"),
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.kind().resource(), self.name())
    }
}

/// Returns the readable fields of a status, and why there are others. `placeholder` is why the
/// whole object could not be read.
fn read_status<T: DeserializeOwned + Default>(
    status: &Value,
    placeholder: Option<String>,
) -> (T, Option<String>) {
    let cause = match (T::deserialize(status), placeholder) {
        (Ok(whole), None) => return (whole, None),
        (_, Some(cause)) => cause,
        (Err(error), None) => one_line(&error.to_string()),
    };
    let readable = readable_fields(status, json!({"phase": "Unknown"}));
    (readable.unwrap_or_default(), Some(cause))
}

/// Reduces each string to one line without escape codes, because messages may contain command
/// output.
fn sanitize_strings(value: &mut Value) {
    match value {
        Value::String(text) => *text = one_line(text),
        Value::Array(values) => values.iter_mut().for_each(sanitize_strings),
        Value::Object(fields) => fields.values_mut().for_each(sanitize_strings),
        _ => {}
    }
}

/// The namespaces that a list covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Namespace,
    Cluster,
}
