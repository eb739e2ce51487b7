//! Builds label selectors. Pure.

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Expression, Selector, SelectorExt as _};
use operator_runtime::names::is_object_name;
use serde_json::Value;

/// Parses a selector such as `role=worker,site in (a,b),!old`. An empty string, for example from an
/// unset variable, is an error, because its selector would match every node.
pub(crate) fn parse(text: &str) -> anyhow::Result<LabelSelector> {
    let mut is_in_set = false;
    let is_separator = |letter: char| {
        match letter {
            '(' => is_in_set = true,
            ')' => is_in_set = false,
            _ => {}
        }
        letter == ',' && !is_in_set
    };
    let selector: Selector = text
        .split(is_separator)
        .map(|part| {
            expression(part.trim()).with_context(|| {
                format!(
                    "\"{part}\" is not a valid label selector. Use LABEL=VALUE, LABEL!=VALUE, \
                     LABEL in (A,B), LABEL notin (A,B), LABEL or !LABEL."
                )
            })
        })
        .collect::<anyhow::Result<_>>()?;
    Ok(selector.into())
}

/// Reads a `nodeSelector`, where null selects all nodes. Returns `None` if it is invalid.
fn read(stored: &Value) -> Option<Selector> {
    let selector: Option<LabelSelector> = serde_json::from_value(stored.clone()).ok()?;
    selector.unwrap_or_default().try_into().ok()
}

/// Returns `true` if a `nodeSelector` selects a node with these labels.
pub(crate) fn matches(stored: &Value, labels: &BTreeMap<String, String>) -> bool {
    read(stored).is_some_and(|selector| selector.matches(labels))
}

/// Returns `true` if a node may match both of two `nodeSelector`s, now or after a change of its
/// labels.
pub(crate) fn may_overlap(one: &Value, other: &Value) -> bool {
    let [one, other] = [one, other].map(|stored| serde_json::from_value(stored.clone()).ok());
    operator_runtime::selectors::may_overlap(one.as_ref(), other.as_ref())
}

/// Returns a `nodeSelector` in kubectl's syntax. The text does not depend on the order of its
/// parts, or on whether they are labels or expressions.
pub(crate) fn describe(stored: &Value) -> String {
    let Some(selector) = read(stored) else {
        return stored.to_string();
    };
    if selector.selects_all() {
        return "all nodes".to_owned();
    }
    let mut parts: Vec<String> = selector
        .into_iter()
        .map(|part| match part {
            Expression::In(key, values) if values.len() == 1 => {
                format!("{key}={}", String::from_iter(values))
            }
            Expression::NotIn(key, values) if values.len() == 1 => {
                format!("{key}!={}", String::from_iter(values))
            }
            other => other.to_string(),
        })
        .collect();
    parts.sort();
    parts.join(",")
}

fn expression(part: &str) -> Option<Expression> {
    if let Some((start, set)) = part.split_once('(') {
        let (name, operator) = start.trim_end().rsplit_once(char::is_whitespace)?;
        // With an empty value, as from an unset variable, `notin` would match every node.
        let values = set
            .strip_suffix(')')?
            .split(',')
            .map(|text| value(text).filter(|value| !value.is_empty()))
            .collect::<Option<_>>()?;
        return match operator {
            "in" => Some(Expression::In(key(name)?, values)),
            "notin" => Some(Expression::NotIn(key(name)?, values)),
            _ => None,
        };
    }
    if let Some((name, text)) = part.split_once("!=") {
        return Some(Expression::NotEqual(key(name)?, value(text)?));
    }
    if let Some((name, text)) = part.split_once("==").or_else(|| part.split_once('=')) {
        // Use `In` instead of `Equal`, because a selector keeps only the last `Equal` for a label.
        return Some(Expression::In(key(name)?, [value(text)?].into()));
    }
    match part.strip_prefix('!') {
        Some(name) => key(name).map(Expression::DoesNotExist),
        None => key(part).map(Expression::Exists),
    }
}

fn key(text: &str) -> Option<String> {
    let text = text.trim();
    let name = match text.split_once('/') {
        Some((prefix, name)) => is_object_name(prefix).then_some(name)?,
        None => text,
    };
    (!name.is_empty() && is_label_value(name)).then(|| text.to_owned())
}

fn value(text: &str) -> Option<String> {
    let text = text.trim();
    is_label_value(text).then(|| text.to_owned())
}

/// <https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/>
fn is_label_value(text: &str) -> bool {
    const SIGNS: [char; 3] = ['-', '_', '.'];
    text.len() <= 63
        && text.trim_matches(SIGNS) == text
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || SIGNS.contains(&letter))
}

#[cfg(test)]
mod tests {
    use api_types::nodeop::no_node;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::seeded;

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn description_selects_same_nodes(
            text in "( ?(!?[ab]|[ab] ?(=|==|!=) ?[xy]?|[ab] (not)?in ?\\([xy](, ?[xy])?\\)),){1,3}",
            labels in proptest::collection::btree_map("[ab]", "[xy]?", 0..3),
        ) {
            let stored = serde_json::json!(parse(text.trim_end_matches(',')).unwrap());
            let again = serde_json::json!(parse(&describe(&stored)).unwrap());
            prop_assert_eq!(matches(&again, &labels), matches(&stored, &labels));
        }

        #[test]
        fn accepted_text_never_selects_all(text in "([a=!(), é/]|in|notin){0,8}") {
            if let Ok(selector) = parse(&text) {
                prop_assert!(!Selector::try_from(selector).unwrap().selects_all());
            }
        }
    }

    #[test]
    fn no_node_selector_matches_nothing() {
        let selector = Selector::try_from(no_node()).unwrap();
        let hostname = ("kubernetes.io/hostname".to_owned(), "a".to_owned());
        for labels in [BTreeMap::from([hostname]), BTreeMap::new()] {
            assert!(!selector.matches(&labels), "{labels:?}");
        }
    }

    #[test]
    fn parses_kubectl_syntax() {
        let text = "role=worker, disk!=slow,!old,example.com/new,tier=";
        insta::assert_yaml_snapshot!(parse(text).unwrap(), @r#"
        matchExpressions:
          - key: role
            operator: In
            values:
              - worker
          - key: disk
            operator: NotIn
            values:
              - slow
          - key: old
            operator: DoesNotExist
          - key: example.com/new
            operator: Exists
          - key: tier
            operator: In
            values:
              - ""
        "#);
    }

    #[test]
    fn parses_sets_as_described() {
        let described = "a in (b,c),d=e,f notin (g,h)";
        for text in [described, "f  notin(h, g), d in (e), a in ( b,c )"] {
            let stored = serde_json::json!(parse(text).unwrap());
            assert_eq!(describe(&stored), described);
        }
    }

    #[test]
    fn operators_may_be_spelled_as_in_kubectl() {
        for (text, described) in [
            ("site==a", "site=a"),
            ("site = a", "site=a"),
            ("site\t== a\r\n", "site=a"),
            ("site != a", "site!=a"),
            ("! old", "!old"),
            ("site\tin(a,b)", "site in (a,b)"),
        ] {
            let stored = serde_json::json!(parse(text).unwrap());
            assert_eq!(describe(&stored), described);
        }
    }

    #[test]
    fn invalid_selector_lists_supported_forms() {
        for text in [
            "a b",
            "=x",
            "a in (b",
            "a in (b,c) d",
            "a notin ()",
            "a of (b)",
            "in (b)",
            "a===b",
            "a>1",
            "a=b/c",
            "a=-b",
            "a/b/c",
            "",
            ",",
            "a=b,",
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(". Use "), "{text}: {error}");
        }
    }
}
