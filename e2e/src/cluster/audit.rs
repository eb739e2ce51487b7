//! Reads the API server's audit log: each request, its user and its response. Tests use it to count
//! requests exactly.

use std::fs;
use std::path::Path;

use anyhow::Context;
use serde::Deserialize;

/// Completed requests, in response order. Most methods narrow the selection.
///
/// ```text
/// let user = e2e::operator::user("nodeop-controller");
/// let created = cluster.audit_of(&user)?.verb("create").resource("jobs").succeeded().count();
/// ```
#[derive(Debug, Clone)]
pub struct Audit {
    events: Vec<AuditEvent>,
}

/// A request and its response.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AuditEvent {
    stage: String,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`.
    pub verb: String,
    /// Path and query of the request.
    #[serde(rename = "requestURI")]
    pub request_uri: String,
    /// The user who sent the request.
    pub user: AuditUser,
    /// The requested object. Empty for non-resource paths such as /readyz.
    #[serde(default)]
    pub object_ref: AuditObject,
    response_status: Option<AuditStatus>,
    /// When the response was complete (for a watch: when it started), in RFC 3339 format.
    pub stage_timestamp: String,
}

/// The user who sent a request.
#[derive(Debug, Clone, Deserialize)]
pub struct AuditUser {
    /// The user's name, such as `system:serviceaccount:NAMESPACE:NAME`. Empty if the API server
    /// recognized no user.
    #[serde(default)]
    pub username: String,
}

/// The requested object. Fields that do not apply are empty.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AuditObject {
    /// Plural name, such as `jobs`.
    pub resource: String,
    /// Namespace of the object.
    pub namespace: String,
    /// Name of the object. Empty for a create request, whose URL has no name.
    pub name: String,
    /// API group. Empty for the core group.
    pub api_group: String,
    /// Subresource, such as `status`.
    pub subresource: String,
}

#[derive(Debug, Clone, Deserialize)]
struct AuditStatus {
    #[serde(default)]
    code: u16,
}

impl AuditEvent {
    /// Returns the HTTP status of the response, or 0 if there was none.
    pub fn code(&self) -> u16 {
        self.response_status
            .as_ref()
            .map_or(0, |status| status.code)
    }

    /// Returns `true` if this event represents a request: a completed request, or the start of a
    /// watch. Including the end of a watch would count it twice.
    fn counts(&self) -> bool {
        (self.verb == "watch") == (self.stage == "ResponseStarted")
    }
}

impl Audit {
    pub(super) fn read(path: &Path, user: &str) -> anyhow::Result<Self> {
        let text = fs::read(path)
            .with_context(|| format!("failed to read the audit log {}", path.display()))?;
        let audit = Self::parse(&String::from_utf8_lossy(&text), user)?;
        Ok(audit.filter(|event| event.user.username.starts_with(user)))
    }

    /// Parses only the lines that contain the user's name, because the log has many lines of other
    /// users.
    fn parse(text: &str, user: &str) -> anyhow::Result<Self> {
        // The last line may be incomplete.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        let events = whole
            .lines()
            .filter(|line| line.contains(user))
            .map(serde_json::from_str)
            // A killed API server can leave half a line, and the next API server appends to that
            // line.
            .filter(|event| !event.as_ref().is_err_and(serde_json::Error::is_syntax))
            .collect::<Result<Vec<AuditEvent>, _>>()
            .context("a line of the audit log has an unknown shape")?;
        Ok(Self {
            events: events.into_iter().filter(AuditEvent::counts).collect(),
        })
    }

    /// Returns the selected events.
    pub fn events(&self) -> &[AuditEvent] {
        &self.events
    }

    /// Returns the number of selected events.
    pub fn count(&self) -> usize {
        self.events.len()
    }

    /// Selects the events for which `keep` is true.
    #[must_use]
    pub fn filter(mut self, keep: impl Fn(&AuditEvent) -> bool) -> Self {
        self.events.retain(keep);
        self
    }

    /// Selects the events of a user.
    #[must_use]
    pub fn user(self, name: &str) -> Self {
        self.filter(|event| event.user.username == name)
    }

    /// Selects the events of a ServiceAccount.
    #[must_use]
    pub fn service_account(self, namespace: &str, name: &str) -> Self {
        self.user(&format!("system:serviceaccount:{namespace}:{name}"))
    }

    /// Selects the events with this verb.
    #[must_use]
    pub fn verb(self, verb: &str) -> Self {
        self.filter(|event| event.verb == verb)
    }

    /// Selects the events of mutating requests.
    #[must_use]
    pub fn writes(self) -> Self {
        self.filter(|event| !matches!(event.verb.as_str(), "get" | "list" | "watch"))
    }

    /// Selects the events of this resource (`jobs`), or of one of its subresources
    /// (`nodeops/status`).
    #[must_use]
    pub fn resource(self, resource: &str) -> Self {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        self.filter(|event| {
            event.object_ref.resource == resource && event.object_ref.subresource == subresource
        })
    }

    /// Selects the events in this namespace.
    #[must_use]
    pub fn namespace(self, namespace: &str) -> Self {
        self.filter(|event| event.object_ref.namespace == namespace)
    }

    /// Selects the events of objects with this name.
    #[must_use]
    pub fn name(self, name: &str) -> Self {
        self.filter(|event| event.object_ref.name == name)
    }

    /// Selects the events with this HTTP response status.
    #[must_use]
    pub fn code(self, code: u16) -> Self {
        self.filter(|event| event.code() == code)
    }

    /// Selects the events with a 2xx response status.
    #[must_use]
    pub fn succeeded(self) -> Self {
        self.filter(|event| (200..300).contains(&event.code()))
    }
}
