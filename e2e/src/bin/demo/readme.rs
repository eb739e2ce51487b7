//! Compares the output that the README shows with what the demo prints.

const README: &str = include_str!("../../../../README.md");

/// Returns the lines that the README shows as the output of `command`.
pub(crate) fn output_of(command: &str) -> impl Iterator<Item = &'static str> {
    README
        .lines()
        .skip_while(move |line| line.strip_prefix("$ ") != Some(command))
        .skip(1)
        .take_while(|line| !line.starts_with("$ ") && !line.starts_with("```"))
}

/// Reports whether a line of `output` matches `shown`, in which `…` stands for any text.
pub(crate) fn is_printed(shown: &str, output: &str) -> bool {
    output.lines().any(|line| {
        let rest = shown
            .split('…')
            .map(str::trim)
            .try_fold(line, |rest, part| Some(rest.split_once(part)?.1));
        rest.is_some()
    })
}

/// Returns the commands that the README shows with a prompt.
#[cfg(test)]
pub(crate) fn commands() -> Vec<&'static str> {
    README
        .lines()
        .filter_map(|line| line.strip_prefix("$ "))
        .collect()
}

#[test]
fn the_parts_of_a_shown_line_must_be_printed_in_order_on_one_line() {
    let output = "a   v1   Failed   it broke\nb   v2   Completed\n";
    assert!(is_printed("a … Failed … broke …", output));
    assert!(!is_printed("Failed … v1", output));
    assert!(!is_printed("a … Completed", output));
}
