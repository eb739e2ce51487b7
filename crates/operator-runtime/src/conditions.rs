//! Finds and sets the conditions of a status. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// Returns the condition of that type.
pub fn find<'a>(conditions: &'a [Condition], name: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == name)
}

/// Returns `true` if the condition of that type is True.
pub fn is_true(conditions: &[Condition], name: &str) -> bool {
    find(conditions, name).is_some_and(|condition| condition.status == "True")
}

/// The current state of a condition.
#[derive(Clone, Copy, Debug)]
pub struct Update<'a> {
    /// The type of the condition, such as `Ready`.
    pub type_: &'a str,
    /// Whether its status is True.
    pub is_true: bool,
    /// The cause, as one word in `CamelCase`.
    pub reason: &'a str,
    /// The human-readable cause.
    pub message: &'a str,
    /// The generation of the spec that it describes.
    pub observed_generation: Option<i64>,
}

/// Sets the condition of that type. `lastTransitionTime` changes only if the status changes.
pub fn set(conditions: &mut Vec<Condition>, update: Update<'_>, now: Timestamp) {
    let mut condition = Condition {
        type_: update.type_.to_owned(),
        status: if update.is_true { "True" } else { "False" }.to_owned(),
        reason: update.reason.to_owned(),
        message: update.message.to_owned(),
        observed_generation: update.observed_generation,
        last_transition_time: Time(now),
    };
    let Some(known) = conditions
        .iter_mut()
        .find(|known| known.type_ == update.type_)
    else {
        return conditions.push(condition);
    };
    if known.status == condition.status {
        condition.last_transition_time = known.last_transition_time.clone();
    }
    *known = condition;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_time_changes_only_with_status() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let mut conditions = Vec::new();
        let slow = Update {
            type_: "Ready",
            is_true: false,
            reason: "Slow",
            message: "a",
            observed_generation: Some(1),
        };
        let lost = Update {
            reason: "Lost",
            message: "b",
            observed_generation: Some(2),
            ..slow
        };
        set(
            &mut conditions,
            Update {
                type_: "Other",
                ..slow
            },
            at(1),
        );
        set(&mut conditions, slow, at(1));
        set(&mut conditions, lost, at(2));
        let ready = find(&conditions, "Ready").unwrap();
        assert_eq!(ready.last_transition_time, Time(at(1)));
        assert_eq!((&*ready.reason, &*ready.message), ("Lost", "b"));
        assert_eq!(ready.observed_generation, Some(2));
        set(
            &mut conditions,
            Update {
                is_true: true,
                ..lost
            },
            at(3),
        );
        assert!(is_true(&conditions, "Ready"));
        assert_eq!(conditions[1].last_transition_time, Time(at(3)));
        assert_eq!(conditions.len(), 2);
    }
}
