//! Keeps the instructions of a Dockerfile out of buildah's output, if they may contain a Secret.
//! Kubernetes' role `view` reads logs, but no Secrets. Pure.
//!
//! buildah quotes an instruction when it starts, and in its errors. `STEP 2/3: RUN login hunter2`
//! becomes `STEP 2/3: RUN (line 4)`. What the instruction itself prints stays.

use std::ops::Range;

use crate::worker::prepare::dockerfile::Dockerfile;

/// What precedes the instruction in buildah's error.
pub(super) const FAILED: &str = "building at STEP \"";
/// What precedes the keyword in that error, once the instruction is omitted.
pub(super) const FAILED_OMITTED: &str = "Error: an instruction ";
/// What precedes the quote in the errors about a malformed instruction.
const MALFORMED: [&str; 5] = [
    "parsing main Dockerfile",
    "Error: resolving step",
    "requires a FROM instruction",
    "processing ARG",
    "while replacing arg variables",
];
const KEYWORDS: &str = "ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE FROM HEALTHCHECK LABEL MAINTAINER \
    ONBUILD RUN SHELL STOPSIGNAL USER VOLUME WORKDIR";

/// A filter for the output of one build.
#[derive(Clone)]
pub(crate) struct Instructions {
    /// See [`Dockerfile::stages`].
    stages: Vec<Vec<usize>>,
    /// The indexes of the lines that the user has written.
    own_lines: Range<usize>,
    /// The keyword of the failed instruction, until its quote ends. That may take several lines.
    failed: Option<&'static str>,
}

impl Instructions {
    /// `built` is the Dockerfile that buildah gets, which may embed the user's `own` one.
    pub(crate) fn new(built: &str, own: &str) -> Self {
        let own = Dockerfile::parse(own).closed();
        let own_lines = built.split_once(&own).map_or(0..0, |(before, _)| {
            let start = before.lines().count();
            start..start + own.lines().count()
        });
        Self {
            stages: Dockerfile::parse(built).stages(),
            own_lines,
            failed: None,
        }
    }

    /// Returns a line of the output without the instruction that it quotes, or `None` if it has
    /// nothing else.
    pub(crate) fn omit(&mut self, line: String) -> Option<String> {
        if let Some((_, quoted)) = line.split_once(FAILED) {
            self.failed = keyword(quoted);
            if self.failed.is_none() {
                return Some("Error: a line has an unknown instruction".to_owned());
            }
        }
        if let Some(keyword) = self.failed {
            let (_, cause) = line.rsplit_once("\": ")?;
            self.failed = None;
            return Some(format!("{FAILED_OMITTED}{keyword} failed: {cause}"));
        }
        // The output of the previous instruction may lack its line end.
        let mut steps = line.match_indices("STEP ");
        if let Some(step) = steps.find_map(|(offset, _)| self.step(&line, offset)) {
            return Some(step);
        }
        for error in MALFORMED {
            if let Some((before, _)) = line.split_once(error) {
                return Some(format!("{before}{error}: the Dockerfile is malformed"));
            }
        }
        // These two print a whole step, with the variables of all earlier ones.
        if let Some((before, step)) = line.split_once(" step {") {
            let (_, cause) = step.rsplit_once("}: ").unwrap_or_default();
            return Some(format!("{before} step: {cause}"));
        }
        (!line.contains("imagebuilder.Step{")).then_some(line)
    }

    /// Rewrites `[STAGE/STAGES] STEP NUMBER/STEPS: INSTRUCTION`, if that `STEP` is at the offset.
    fn step(&self, line: &str, offset: usize) -> Option<String> {
        let (before, rest) = line.split_at(offset);
        let is_counter = |sign: char| sign.is_ascii_digit() || sign == '/';
        let rest = rest.strip_prefix("STEP ")?;
        let (counter, rest) = rest.split_at(rest.find(|sign| !is_counter(sign))?);
        let name = match keyword(rest.strip_prefix(": ")?) {
            Some(keyword) => keyword,
            None if counter.contains('/') => "an unknown instruction",
            None => return None,
        };
        let place = self
            .line_of(before, counter)
            .map(|line| format!(" (line {line})"));
        Some(format!(
            "{before}STEP {counter}: {name}{}",
            place.unwrap_or_default()
        ))
    }

    fn line_of(&self, before: &str, counter: &str) -> Option<usize> {
        let numbers = |text: &str| -> Option<(usize, usize)> {
            let (number, total) = text.split_once('/')?;
            Some((
                number.parse::<usize>().ok()?.checked_sub(1)?,
                total.parse().ok()?,
            ))
        };
        let stage = before
            .strip_suffix("] ")
            .and_then(|text| numbers(text.rsplit('[').next()?));
        let starts = self.stages.get(stage.map_or(0, |(index, _)| index))?;
        let (index, total) = numbers(counter)?;
        let start = starts.get(index)?;
        // The totals differ if the base image adds instructions with ONBUILD.
        (total == starts.len() && self.own_lines.contains(start))
            .then(|| start - self.own_lines.start + 1)
    }
}

/// Returns the first word, unless it is unknown. After a forgotten backslash, it may be a password.
fn keyword(instruction: &str) -> Option<&'static str> {
    let word = instruction.trim_start().split([' ', '\t', '"']).next()?;
    KEYWORDS
        .split(' ')
        .find(|known| known.eq_ignore_ascii_case(word))
}
