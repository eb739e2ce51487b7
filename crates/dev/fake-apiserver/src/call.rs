//! A request to a fake API server, and its response.

use std::sync::Arc;

use serde_json::{Value, json};

/// One request.
#[derive(Clone, Debug)]
pub struct Call {
    /// `GET`, `PATCH` and so on.
    pub method: String,
    /// The path, including its leading slash.
    pub path: String,
    /// The query string, which may be empty.
    pub query: String,
    /// The body, or null.
    pub body: Value,
}

impl Call {
    /// Returns `true` if the request changes nothing.
    pub fn is_read(&self) -> bool {
        self.method == "GET"
    }

    /// Returns the decoded value of a query parameter.
    pub fn parameter(&self, name: &str) -> Option<String> {
        form_urlencoded::parse(self.query.as_bytes())
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.into_owned())
    }

    /// Returns the name of the namespaced object that the request refers to, or an empty string.
    pub fn name(&self) -> &str {
        self.path
            .split('/')
            .skip_while(|part| *part != "namespaces")
            .nth(3)
            .unwrap_or_default()
    }
}

/// Status code and body.
pub(crate) type Answer = (u16, Arc<Value>);

/// Returns an error like the API server.
pub(crate) fn rejection(code: u16, reason: &str) -> Answer {
    let body = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code,
        "reason": reason, "message": reason});
    (code, Arc::new(body))
}
