//! Keeps messages short.

/// What a node that fails after the confirmation of its change is left with.
pub(crate) const CHANGE_HAS_STAYED: &str = "The change has stayed, because Pods start with it.";

/// Maximum number of names in a message. The others are counted.
pub(crate) const NAMES_SHOWN: usize = 3;

/// Returns the first few of `items` as text, and how many more there are.
pub(crate) fn first_few<T>(items: &[T], separator: &str, show: impl Fn(&T) -> String) -> String {
    let mut shown: Vec<String> = items.iter().take(NAMES_SHOWN).map(show).collect();
    if items.len() > NAMES_SHOWN {
        shown.push(format!("and {} more", items.len() - NAMES_SHOWN));
    }
    shown.join(separator)
}

/// Joins the parts that are not empty, each with a full stop. Quoted errors and output often lack
/// one.
pub(crate) fn sentences<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .map(|part| format!("{}.", part.trim_end_matches('.')))
        .collect::<Vec<_>>()
        .join(" ")
}
