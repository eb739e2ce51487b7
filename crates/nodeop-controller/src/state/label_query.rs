//! Turns the selectors of workloads and PDBs into few requests. Pure.
//!
//! A label selector has no "or", and each list makes the API server search the whole namespace. So
//! selectors with the same keys share a request: `app=web` and `app=db` become `app in (db,web)`.
//!
//! A request may return more Pods than its selectors match, but never fewer. The caller filters.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::ListParams;
use kube::core::{Expression, Selector};

/// A tenant writes the selectors, so these limits bound the memory and the length of a URL.
const MAX_KEYS: usize = 8;
const MAX_VALUES: usize = 4;
const MAX_QUERIES_PER_LIST: usize = 20;
/// Maximum length of a label's value in Kubernetes.
const MAX_VALUE_LENGTH: usize = 63;

/// Labels that each Pod of a selector has, with their possible values. The default matches all
/// Pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LabelQuery(Vec<(String, Vec<String>)>);

impl LabelQuery {
    pub(crate) fn from_selector(selector: &LabelSelector) -> Self {
        let labels = selector
            .match_labels
            .iter()
            .flatten()
            .map(|(key, value)| (key, std::slice::from_ref(value)));
        let expressions = selector
            .match_expressions
            .iter()
            .flatten()
            .filter(|expression| expression.operator == "In")
            .filter_map(|expression| Some((&expression.key, expression.values.as_deref()?)));
        Self::new(labels.chain(expressions))
    }

    pub(crate) fn from_labels(labels: &BTreeMap<String, String>) -> Self {
        Self::new(
            labels
                .iter()
                .map(|(key, value)| (key, std::slice::from_ref(value))),
        )
    }

    fn new<'a>(requirements: impl Iterator<Item = (&'a String, &'a [String])>) -> Self {
        let usable: BTreeMap<&String, &[String]> = requirements
            .filter(|(_, values)| {
                (1..=MAX_VALUES).contains(&values.len())
                    && values.iter().all(|value| is_label_value(value))
            })
            .take(MAX_KEYS)
            .collect();
        Self(
            usable
                .into_iter()
                .map(|(key, values)| (key.clone(), values.to_vec()))
                .collect(),
        )
    }

    pub(crate) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0
            .iter()
            .all(|(key, values)| labels.get(key).is_some_and(|value| values.contains(value)))
    }
}

/// Old objects may have a selector with an invalid value, for which the API server rejects a list.
fn is_label_value(value: &str) -> bool {
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    value.len() <= MAX_VALUE_LENGTH
        && value.starts_with(is_alphanumeric)
        && value.ends_with(is_alphanumeric)
        && value
            .chars()
            .all(|character| is_alphanumeric(character) || "-_.".contains(character))
}

/// One list of Pods.
#[derive(Debug)]
pub(crate) struct PodList<T> {
    pub namespace: String,
    pub params: ListParams,
    /// What the list has all Pods of.
    pub subjects: Vec<T>,
}

/// Returns the lists for some subjects, each with its namespace and query. Each subject is in
/// exactly one list.
pub(crate) fn pod_lists<T>(
    subjects: impl IntoIterator<Item = (String, LabelQuery, T)>,
) -> Vec<PodList<T>> {
    let subjects = Vec::from_iter(subjects);
    let listed_whole: BTreeSet<String> = subjects
        .iter()
        .filter(|(_, query, _)| query.0.is_empty())
        .map(|(namespace, ..)| namespace.clone())
        .collect();
    let mut groups: BTreeMap<_, Vec<(LabelQuery, T)>> = BTreeMap::new();
    for (namespace, mut query, subject) in subjects {
        if listed_whole.contains(&namespace) {
            query = LabelQuery::default();
        }
        let keys: Vec<String> = query.0.iter().map(|(key, _)| key.clone()).collect();
        groups
            .entry((namespace, keys))
            .or_default()
            .push((query, subject));
    }
    let mut lists = Vec::new();
    for ((namespace, keys), mut group) in groups {
        while !group.is_empty() {
            let count = if keys.is_empty() {
                group.len()
            } else {
                group.len().min(MAX_QUERIES_PER_LIST)
            };
            let (queries, subjects) = group.drain(..count).unzip();
            lists.push(PodList {
                namespace: namespace.clone(),
                params: any_of(queries),
                subjects,
            });
        }
    }
    lists
}

/// Returns the parameters for the Pods of queries that have the same keys.
fn any_of(queries: Vec<LabelQuery>) -> ListParams {
    let mut merged: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (key, values) in queries.into_iter().flat_map(|query| query.0) {
        merged.entry(key).or_default().extend(values);
    }
    if merged.is_empty() {
        return ListParams::default();
    }
    let selector: Selector = merged
        .into_iter()
        .map(|(key, values)| Expression::In(key, values))
        .collect();
    ListParams::default().labels_from(&selector)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::parse;

    /// Returns each list as its namespace, its selector and the indexes of its subjects.
    fn lists(selectors: &[(&str, Value)]) -> Vec<String> {
        let subjects = selectors
            .iter()
            .enumerate()
            .map(|(index, (namespace, selector))| {
                let query = LabelQuery::from_selector(&parse(selector));
                ((*namespace).to_owned(), query, index)
            });
        pod_lists(subjects)
            .into_iter()
            .map(|list| {
                let selector = list.params.label_selector.unwrap_or_default();
                format!("{} [{selector}] {:?}", list.namespace, list.subjects)
            })
            .collect()
    }

    fn app(name: &str) -> Value {
        json!({"matchLabels": {"app": name}})
    }

    #[test]
    fn selectors_with_same_keys_share_list() {
        let tier = json!({"matchLabels": {"app": "api"},
            "matchExpressions": [{"key": "tier", "operator": "In", "values": ["a", "b"]}]});
        assert_eq!(
            lists(&[
                ("shop", app("web")),
                ("shop", tier),
                ("zoo", app("web")),
                ("shop", app("db"))
            ]),
            [
                "shop [app in (db,web)] [0, 3]",
                "shop [app in (api),tier in (a,b)] [1]",
                "zoo [app in (web)] [2]",
            ]
        );
    }

    #[test]
    fn unusable_selector_lists_namespace_once() {
        let expression = |operator: &str, values: Value| {
            let expression = json!({"key": "app", "operator": operator, "values": values});
            json!({"matchExpressions": [expression]})
        };
        for unusable in [
            json!({}),
            app(""),
            expression("NotIn", json!(["db"])),
            expression("Exists", Value::Null),
            expression("In", json!(["db", "a),b"])),
            expression("In", json!(["a", "b", "c", "d", "e"])),
        ] {
            let found = lists(&[("shop", app("web")), ("shop", unusable.clone())]);
            assert_eq!(found, ["shop [] [0, 1]"], "{unusable}");
        }
    }

    #[test]
    fn many_selectors_are_split() {
        let selectors: Vec<_> = (0..=MAX_QUERIES_PER_LIST)
            .map(|index| ("shop", app(&format!("web{index}"))))
            .collect();
        assert_eq!(lists(&selectors)[1..], ["shop [app in (web20)] [20]"]);
    }
}
