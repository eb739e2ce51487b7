//! Splits a Dockerfile into its instructions, for the few checks of the first step. buildah judges
//! everything else, so text that this module does not understand is never an error. Pure.

use std::collections::BTreeMap;

/// The instructions that can have a here-document.
const WITH_HERE_DOCUMENTS: [&str; 4] = ["RUN", "COPY", "ADD", "ONBUILD"];

/// A Dockerfile.
pub(crate) struct Dockerfile<'a> {
    lines: Vec<&'a str>,
    /// The character that continues a line.
    escape: char,
    /// Each instruction on one line, without its here-documents.
    instructions: Vec<String>,
    /// The index of the first line of each instruction.
    starts: Vec<usize>,
    /// The index of the last line with text of an instruction, if that line is continued.
    open_line: Option<usize>,
}

impl<'a> Dockerfile<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let escape = escape_character(&lines);
        let last_index: BTreeMap<&str, usize> =
            lines.iter().map(|line| line.trim()).zip(0..).collect();
        let mut instructions = Vec::new();
        let mut starts = Vec::new();
        let mut current = String::new();
        let mut open_line = None;
        let mut remaining = lines.iter().enumerate();
        while let Some((index, line)) = remaining.next() {
            // Neither an empty line nor a comment ends a continued instruction.
            if without_filler(line, escape).is_empty() || line.trim_start().starts_with('#') {
                continue;
            }
            if open_line.is_none() {
                starts.push(index);
            }
            let continued = line.trim_end().strip_suffix(escape);
            current.push_str(continued.unwrap_or(line));
            open_line = continued.map(|_| index);
            if open_line.is_some() {
                continue;
            }
            let mut position = index;
            for delimiter in here_documents(&current) {
                // Without its end, `<<` is something else, such as a shift.
                if last_index.get(delimiter).is_some_and(|end| *end > position) {
                    let end = remaining.find(|(_, line)| line.trim() == delimiter);
                    position = end.map_or(position, |(index, _)| index);
                }
            }
            instructions.push(std::mem::take(&mut current));
        }
        instructions.extend(open_line.map(|_| current));
        Self {
            lines,
            escape,
            instructions,
            starts,
            open_line,
        }
    }

    /// Returns for each stage the index of the first line of each instruction, from its `FROM` on.
    pub(crate) fn stages(&self) -> Vec<Vec<usize>> {
        let mut stages = Vec::new();
        for (instruction, start) in self.instructions.iter().zip(&self.starts) {
            if arguments(instruction, "FROM").is_some() {
                stages.push(vec![*start]);
            } else if let Some(stage) = stages.last_mut() {
                stage.push(*start);
            }
        }
        stages
    }

    /// Returns `true` if there is a `FROM`.
    pub(crate) fn has_from(&self) -> bool {
        self.first_from().is_some()
    }

    /// Returns `true` if the first `FROM` has no image.
    pub(crate) fn has_empty_from(&self) -> bool {
        self.first_from()
            .is_some_and(|mut words| words.all(|word| word.starts_with("--")))
    }

    fn first_from(&self) -> Option<impl Iterator<Item = &str>> {
        self.instructions
            .iter()
            .find_map(|instruction| arguments(instruction, "FROM"))
    }

    /// Returns the names of the `ARG`s before the first `FROM` that have no default value.
    pub(crate) fn global_args_without_value(&self) -> impl Iterator<Item = &str> {
        self.instructions
            .iter()
            .take_while(|instruction| arguments(instruction, "FROM").is_none())
            .filter_map(|instruction| arguments(instruction, "ARG"))
            // The words after a `=` may be part of a quoted value, which may come from a Secret.
            .flat_map(|words| words.take_while(|name| !name.contains('=')))
    }

    /// Returns the text in a form that other instructions can follow.
    pub(crate) fn closed(&self) -> String {
        let Some(index) = self.open_line else {
            return self.lines.join("\n");
        };
        without_filler(&self.lines[..=index].join("\n"), self.escape).to_owned()
    }

    /// Returns the directive that a Dockerfile with these instructions needs as its first line.
    pub(crate) fn directive(&self) -> &'static str {
        if self.escape == '`' {
            "# escape=`\n"
        } else {
            ""
        }
    }
}

fn without_filler(text: &str, escape: char) -> &str {
    text.trim_end_matches(|last: char| last == escape || last.is_whitespace())
}

/// Reads the parser directive `escape`. Directives are the first lines, such as `# name=value`.
fn escape_character(lines: &[&str]) -> char {
    let is_backtick = lines
        .iter()
        .map_while(|line| line.trim().strip_prefix('#')?.split_once('='))
        .any(|(name, value)| name.trim().eq_ignore_ascii_case("escape") && value.trim() == "`");
    if is_backtick { '`' } else { '\\' }
}

/// Returns the words after the keyword, if the instruction has this keyword.
fn arguments<'a>(instruction: &'a str, keyword: &str) -> Option<std::str::SplitWhitespace<'a>> {
    let mut words = instruction.split_whitespace();
    words.next()?.eq_ignore_ascii_case(keyword).then_some(words)
}

/// Returns the delimiters in forms such as `<<EOF`, `<<-"EOF"` or `<< EOF`.
fn here_documents(instruction: &str) -> impl Iterator<Item = &str> {
    let can_have = WITH_HERE_DOCUMENTS
        .iter()
        .any(|keyword| arguments(instruction, keyword).is_some());
    let text = if can_have { instruction } else { "" };
    text.split("<<").skip(1).filter_map(|rest| {
        let rest = rest.strip_prefix('-').unwrap_or(rest).trim_start();
        let delimiter = match rest.chars().next()? {
            quote @ ('"' | '\'') => rest.split(quote).nth(1)?,
            _ => rest.split([' ', '\t', '<', '>', '|', ';']).next()?,
        };
        Some(delimiter.trim_start_matches('\\')).filter(|delimiter| !delimiter.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn appended_instruction_stays_separate(
            text in r"(RUN |ARG |a|é|#|<<|-|'|EOF|\\| |\n|\r\n|\\\n){0,16}"
        ) {
            let extended = Dockerfile::parse(&text).closed() + "\nUSER 0\n";
            let extended = Dockerfile::parse(&extended);
            prop_assert_eq!(extended.instructions.last().map(String::as_str), Some("USER 0"));
            prop_assert!(!extended.has_from());
        }
    }
}
