//! The format of a test's list of exceptions: the violations that do not fail it.
//!
//! Each row is `STATUS | CLASS | SCOPE`, below a comment that says why. The status is `open bug` or
//! `accepted limit`. A violation without a row fails the test.

use std::fmt;

/// Where a class of violation is excused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// `any case`. One of the cases that run on every change has to show it.
    AnyCase,
    /// `if the remedy works`. The model reports such a class only after a run with the remedy.
    Remedied,
    /// `6 of 2000 new seeds`: in seeds that nobody has reviewed, at about this rate.
    NewSeeds { affected: u32, seeds: u32 },
    /// The name of a scenario, or a cluster. It runs on every change, and has to show the class.
    Case(&'static str),
}

impl Scope {
    fn parse(text: &'static str) -> Self {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["any", "case"] => Self::AnyCase,
            ["if", "the", "remedy", "works"] => Self::Remedied,
            [affected, "of", seeds, "new", "seeds"] => Self::NewSeeds {
                affected: affected.parse().unwrap(),
                seeds: seeds.parse().unwrap(),
            },
            [case] => Self::Case(case),
            _ => panic!("unknown scope: {text}"),
        }
    }
}

pub(crate) struct Exception {
    status: &'static str,
    pub(crate) class: &'static str,
    pub(crate) scope: Scope,
}

impl Exception {
    fn excuses(&self, class: &str, case: &str) -> bool {
        let is_in_scope = match self.scope {
            Scope::AnyCase | Scope::Remedied => true,
            Scope::NewSeeds { .. } => false,
            Scope::Case(listed) => listed == case,
        };
        is_in_scope && self.class == class
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the {} {}", self.status, self.class)?;
        if let Scope::Case(case) = self.scope {
            write!(formatter, " in {case}")?;
        }
        Ok(())
    }
}

/// Returns the lines that are neither empty nor comments, with their numbers.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

pub(crate) struct Exceptions(pub(crate) Vec<Exception>);

impl Exceptions {
    pub(crate) fn parse(text: &'static str) -> Self {
        let rows = lines(text).map(|(_, line)| {
            let columns: Vec<_> = line.split('|').map(str::trim).collect();
            let [status @ ("open bug" | "accepted limit"), class, scope] = columns[..] else {
                panic!("malformed exception: {line}");
            };
            Exception {
                status,
                class,
                scope: Scope::parse(scope),
            }
        });
        Self(rows.collect())
    }

    pub(crate) fn excuses(&self, class: &str, case: &str) -> bool {
        self.0.iter().any(|row| row.excuses(class, case))
    }

    /// Returns the cases that the rows name.
    pub(crate) fn cases(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().filter_map(|row| match row.scope {
            Scope::Case(case) => Some(case),
            _ => None,
        })
    }

    /// Describes each row that a complete run has not needed. `found` has the class and the case of
    /// each violation.
    pub(crate) fn outdated(&self, found: &[(&str, String)]) -> Vec<String> {
        self.0
            .iter()
            .filter(|row| matches!(row.scope, Scope::AnyCase | Scope::Case(_)))
            .filter(|row| !found.iter().any(|(class, case)| row.excuses(class, case)))
            .map(|row| format!("{row} no longer occurs; remove it from the list of exceptions"))
            .collect()
    }
}

#[test]
fn row_excuses_only_its_class_in_its_case() {
    let exceptions = Exceptions::parse("# Why.\nopen bug | G1 twice | Reboot/Pair");
    for (class, case, is_excused) in [
        ("G1 twice", "Reboot/Pair", true),
        ("G1 twice", "Reboot/Six", false),
        ("G2 not-cordoned", "Reboot/Pair", false),
    ] {
        assert_eq!(exceptions.excuses(class, case), is_excused);
        let outdated = exceptions.outdated(&[(class, case.to_owned())]);
        assert_eq!(outdated.is_empty(), is_excused);
    }
}
