//! Objects that earlier CRDs accepted, and that our types cannot parse.

/// Namespace of the objects that were stored before the CRDs became strict.
pub(crate) const LEGACY_NAMESPACE: &str = "legacy";

pub(crate) struct Stored {
    pub(crate) kind: &'static str,
    pub(crate) name: &'static str,
    pub(crate) object: &'static str,
    /// Prefix of the message about the object.
    pub(crate) expected: &'static str,
    /// True if the API server accepts a status for the object. It does not if a rule of the CRD
    /// reads a field that has another type.
    pub(crate) takes_status: bool,
}

/// Objects stored under earlier CRDs. The controllers must remove their finalizers.
pub(crate) const STORED: [Stored; 6] = [
    Stored {
        kind: "NodeOp",
        name: "string",
        object: "{metadata: {}, spec: {command: reboot}}",
        expected: "spec.command is",
        takes_status: false,
    },
    Stored {
        kind: "NodeOp",
        name: "large",
        object: "{metadata: {}, spec: {command: ['true'], backoffLimit: 99999999999}}",
        expected: "spec.backoffLimit is",
        takes_status: true,
    },
    Stored {
        kind: "NodeOp",
        name: "empty",
        object: "{metadata: {}}",
        expected: "spec is missing",
        takes_status: true,
    },
    Stored {
        kind: "NodeOpUpgrade",
        name: "number",
        object: "{metadata: {}, spec: {image: 5}}",
        expected: "spec.image is",
        takes_status: false,
    },
    Stored {
        kind: "OSArtifact",
        name: "yes",
        object: "{metadata: {finalizers: [build.kairos.io/osbuilder-finalizer]}, \
                 spec: {imageName: 'kairos:v2', iso: 'yes'}}",
        expected: "spec.iso is",
        takes_status: true,
    },
    Stored {
        kind: "OSArtifact",
        name: "deep",
        object: "{metadata: {}, spec: {imageName: 'kairos:v2', \
                 exporters: [{template: {spec: {containers: 5}}}]}}",
        expected: "spec.exporters[0].template.spec.containers is",
        takes_status: true,
    },
];
