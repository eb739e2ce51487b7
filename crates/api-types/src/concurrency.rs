//! Node counts in specs: an absolute number, or a percentage of the selected nodes.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A number of nodes: an integer, or a percentage such as "25%".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeCount(pub IntOrString);

/// Maximum number of nodes in progress at once. 0 means all matching nodes.
pub type Concurrency = NodeCount;

impl NodeCount {
    /// Returns a number of `count` nodes.
    pub fn nodes(count: i32) -> Self {
        Self(IntOrString::Int(count))
    }

    /// Returns `percent` % of the nodes, 1 to 100.
    pub fn percent(percent: u8) -> Self {
        Self(IntOrString::String(format!("{percent}%")))
    }

    /// Returns how many nodes may be in progress at once if `matching` nodes are selected. A
    /// percentage yields at least 1, and so does a negative number, which the Go operator accepts.
    pub fn limit(&self, matching: usize) -> usize {
        match self.0 {
            IntOrString::Int(0) => matching,
            _ => self.rounded_down(matching).max(1),
        }
    }

    /// Returns the number of nodes. A percentage of `total` is rounded down.
    pub fn rounded_down(&self, total: usize) -> usize {
        match &self.0 {
            IntOrString::Int(count) => usize::try_from(*count).unwrap_or_default(),
            IntOrString::String(text) => {
                let percent = text.trim_end_matches('%').parse().unwrap_or_default();
                total.saturating_mul(percent) / 100
            }
        }
    }
}

const MESSAGE: &str = "concurrency must be a whole number of nodes from 0 (0 means all at once), \
    or a percentage of the matching nodes from \"1%\" to \"100%\"";

pub(crate) fn schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "x-kubernetes-validations": [{
            "rule": "type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')",
            "message": MESSAGE,
            "messageExpression": format!(
                "type(self) == string && self.matches('^[0-9]{{1,9}}$') ? 'write ' + self + ' \
                 without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : \
                 '{MESSAGE}'"
            ),
        }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(text: &str, matching: usize) -> usize {
        NodeCount(IntOrString::String(text.to_owned())).limit(matching)
    }

    #[test]
    fn zero_means_all_matching_nodes() {
        assert_eq!(Concurrency::nodes(0).limit(7), 7);
        assert_eq!(Concurrency::nodes(0).limit(0), 0);
    }

    #[test]
    fn number_is_not_capped() {
        assert_eq!(Concurrency::nodes(3).limit(10), 3);
        assert_eq!(Concurrency::nodes(30).limit(10), 30);
    }

    #[test]
    fn percentage_rounds_down_to_at_least_one() {
        assert_eq!(Concurrency::percent(25).limit(10), 2);
        assert_eq!(limit("100%", 10), 10);
        assert_eq!(limit("1%", 10), 1);
        assert_eq!(limit("99%", 100), 99);
        assert_eq!(limit("50%", 0), 1);
    }

    #[test]
    fn negative_number_means_one_node() {
        assert_eq!(Concurrency::nodes(-1).limit(10), 1);
    }

    #[test]
    fn serializes_as_number_or_string() {
        let number: Concurrency = serde_json::from_str("5").unwrap();
        let percentage: Concurrency = serde_json::from_str("\"5%\"").unwrap();
        assert_eq!(number, Concurrency::nodes(5));
        assert_eq!(percentage, Concurrency::percent(5));
        assert_eq!(serde_json::to_string(&percentage).unwrap(), "\"5%\"");
    }
}
