//! Reports of status changes, which become an Event and often increment a counter.

/// Something that happened, to be published as an Event and counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report<R = ()> {
    /// Name of the node that the report is about, if any.
    pub node: Option<String>,
    /// Distinguishes Events that have the same reason and node.
    pub key: String,
    /// Reason of the Event.
    pub reason: String,
    /// Whether the Event is a Warning.
    pub warning: bool,
    /// Text of the Event.
    pub note: String,
    /// Result of a node, if the report is about one.
    pub result: Option<R>,
}

impl<R> Report<R> {
    /// Returns a report that becomes an Event of the type Normal.
    pub fn normal(reason: &str, note: String) -> Self {
        Self {
            node: None,
            key: String::new(),
            reason: reason.to_owned(),
            warning: false,
            note,
            result: None,
        }
    }

    /// Returns a report that becomes an Event of the type Warning.
    pub fn warning(reason: &str, note: String) -> Self {
        Self {
            warning: true,
            ..Self::normal(reason, note)
        }
    }

    /// Sets the node that the report is about.
    #[must_use]
    pub fn on_node(self, name: &str) -> Self {
        Self {
            node: Some(name.to_owned()),
            ..self
        }
    }
}
