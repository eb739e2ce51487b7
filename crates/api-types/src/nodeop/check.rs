//! Commands that check a node before and after the operation.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A command that runs before a node is changed, and determines whether it needs the operation.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreflightCommand {
    /// The command to run and its arguments. The node's root file system is mounted read-only. If
    /// the command fails, the node fails. If it writes a reason to /dev/termination-log, the node
    /// is skipped with that reason.
    #[schemars(schema_with = "crate::schema::command")]
    pub command: Vec<String>,

    /// Image of the container that runs the check. If not set, the operation's image is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image")]
    pub image: Option<String>,

    /// Timeout in seconds for the check on one node.
    #[serde(default = "default_preflight_deadline")]
    #[schemars(range(min = 1))]
    pub active_deadline_seconds: i32,

    /// Run the check in a privileged container, so that it can read the node's devices, for example
    /// a partition that is not mounted.
    #[serde(default)]
    pub privileged: bool,
}

/// A command that runs on a node after the operation. The node is complete only if it succeeds.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyCommand {
    /// The command to run and its arguments. The node's root file system is mounted read-only. If
    /// the command fails, the node fails.
    #[schemars(schema_with = "crate::schema::command")]
    pub command: Vec<String>,

    /// Image of the container that runs the check. If not set, the operation's image is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image")]
    pub image: Option<String>,

    /// Timeout in seconds for the check on one node.
    #[serde(default = "default_verify_deadline")]
    #[schemars(range(min = 1))]
    pub active_deadline_seconds: i32,
}

impl PreflightCommand {
    /// Returns a preflight with this command, and with the defaults of all other fields.
    pub fn new(command: Vec<String>) -> Self {
        Self {
            command,
            image: None,
            active_deadline_seconds: default_preflight_deadline(),
            privileged: false,
        }
    }
}

impl VerifyCommand {
    /// Returns a verification with this command, and with the defaults of all other fields.
    pub fn new(command: Vec<String>) -> Self {
        Self {
            command,
            image: None,
            active_deadline_seconds: default_verify_deadline(),
        }
    }
}

fn default_preflight_deadline() -> i32 {
    120
}

fn default_verify_deadline() -> i32 {
    300
}
