//! Compares two node selectors without knowing the nodes. A selector may have tens of thousands of
//! values, so each is visited only a constant number of times. Pure.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

/// Returns `true` if a node may match both selectors, because they do not contradict each other
/// about any label. A missing selector matches all nodes.
pub fn may_overlap(one: Option<&LabelSelector>, other: Option<&LabelSelector>) -> bool {
    let Some((one, other)) = one.zip(other) else {
        return true;
    };
    let other = constraints(other);
    !constraints(one).iter().any(|(key, one)| {
        let other = other.get(key);
        other.is_some_and(|other| one.excludes(other) || other.excludes(one))
    })
}

/// Everything that a selector requires of one label.
#[derive(Debug, Default)]
struct Constraint<'a> {
    must_exist: bool,
    must_not_exist: bool,
    /// `None` allows every value.
    allowed: Option<BTreeSet<&'a str>>,
    forbidden: BTreeSet<&'a str>,
}

impl<'a> Constraint<'a> {
    fn allow_only(&mut self, values: impl Iterator<Item = &'a str>) {
        self.must_exist = true;
        self.allowed = Some(values.filter(|value| self.allows(value)).collect());
    }

    fn allows(&self, value: &str) -> bool {
        let allowed = self.allowed.as_ref();
        allowed.is_none_or(|allowed| allowed.contains(value)) && !self.forbidden.contains(value)
    }

    fn excludes(&self, other: &Self) -> bool {
        let suits_both = |value: &&str| self.allows(value) && other.allows(value);
        let allowed = self.allowed.as_ref();
        self.must_exist && other.must_not_exist
            || allowed.is_some_and(|allowed| !allowed.iter().any(suits_both))
    }
}

/// Folds a selector into one constraint per label. An unknown operator constrains nothing.
fn constraints(selector: &LabelSelector) -> BTreeMap<&str, Constraint<'_>> {
    let mut by_key = BTreeMap::<&str, Constraint<'_>>::new();
    for (key, value) in selector.match_labels.iter().flatten() {
        let constraint = by_key.entry(key).or_default();
        constraint.allow_only([value.as_str()].into_iter());
    }
    for expression in selector.match_expressions.iter().flatten() {
        let constraint = by_key.entry(&expression.key).or_default();
        let values = expression.values.iter().flatten().map(String::as_str);
        match &*expression.operator {
            "In" => constraint.allow_only(values),
            "NotIn" => constraint.forbidden.extend(values),
            "Exists" => constraint.must_exist = true,
            "DoesNotExist" => constraint.must_not_exist = true,
            _ => {}
        }
    }
    by_key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const OPERATORS: [&str; 4] = ["In", "NotIn", "Exists", "DoesNotExist"];

    /// The operators and values of expressions about one label.
    type Expressions = Vec<(&'static str, Vec<u16>)>;

    fn selector(expressions: &Expressions) -> LabelSelector {
        let expressions: Vec<_> = expressions
            .iter()
            .map(|(operator, values)| {
                let values: Vec<_> = values.iter().map(u16::to_string).collect();
                json!({"key": "k", "operator": operator, "values": values})
            })
            .collect();
        serde_json::from_value(json!({"matchExpressions": expressions})).unwrap()
    }

    fn matches(expressions: &Expressions, label: Option<u16>) -> bool {
        expressions.iter().all(|(operator, values)| {
            let is_listed = label.is_some_and(|label| values.contains(&label));
            match *operator {
                "In" => is_listed,
                "NotIn" => !is_listed,
                "Exists" => label.is_some(),
                _ => label.is_none(),
            }
        })
    }

    fn expressions() -> impl Strategy<Value = Expressions> {
        let values = prop::collection::vec(0..3_u16, 1..4);
        prop::collection::vec((prop::sample::select(&OPERATORS[..]), values), 0..4)
    }

    #[test]
    fn largest_selector_folds_into_one_constraint() {
        let allow = ("In", (0..1024).collect());
        let forbid = ("NotIn", (1..1025).collect());
        let largest = selector(&[vec![allow; 32], vec![forbid; 32]].concat());
        let folded = constraints(&largest);
        assert_eq!(
            folded
                .values()
                .map(|constraint| (
                    constraint.allowed.as_ref().unwrap().len(),
                    constraint.forbidden.len()
                ))
                .collect::<Vec<_>>(),
            [(1024, 1024)]
        );
        // No single expression contradicts this one.
        let other = selector(&vec![("NotIn", vec![0])]);
        assert!(!may_overlap(Some(&largest), Some(&other)));
    }

    proptest! {
        #[test]
        fn selectors_overlap_if_label_matches_both(one in expressions(), other in expressions()) {
            let labels = [None, Some(0), Some(1), Some(2), Some(3)];
            let is_satisfiable =
                |all: &Expressions| labels.iter().any(|label| matches(all, *label));
            if is_satisfiable(&one) && is_satisfiable(&other) {
                prop_assert_eq!(
                    may_overlap(Some(&selector(&one)), Some(&selector(&other))),
                    is_satisfiable(&[one, other].concat())
                );
            }
        }
    }
}
