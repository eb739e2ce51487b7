//! Checks that pure modules use no client and no clock, and do not branch on the text
//! of a message, see ARCHITECTURE.md. A module is pure if its header or that of a parent says so.

use std::path::Path;

/// How the header of a module says that its results depend only on its arguments.
const CLAIMS: [&str; 3] = ["Pure.", "Pure functions", "Pure:"];
const TO_OBSERVE: &str = "read the value in `observe`, and pass it as an argument";
const TO_REASON: &str = "read a reason or a field, because a message is for people and may change";
/// The types and calls that reach the API server, read the clock, or search the text of a message,
/// each with a suggested alternative.
const IMPURE: [(&str, &str); 9] = [
    ("Client", TO_OBSERVE),
    ("&Requests", TO_OBSERVE),
    ("::now(", TO_OBSERVE),
    (".now(", TO_OBSERVE),
    (".elapsed()", TO_OBSERVE),
    ("message.contains(", TO_REASON),
    ("message.starts_with(", TO_REASON),
    ("message.ends_with(", TO_REASON),
    ("message.strip_prefix(", TO_REASON),
];

/// The kubelet says only in a message why a pull has failed.
const READS_MESSAGES: &str = "crates/workload-rules/src/pull.rs";

/// Reports such types and calls in the pure modules of all crates, except in tests. Each file has a
/// path and a text.
pub(super) fn check(files: &[(String, String)]) -> Vec<String> {
    let mut findings = Vec::new();
    let pure_modules: Vec<&str> = files
        .iter()
        .filter(|(path, text)| path.starts_with("crates/") && claims_purity(text))
        .map(|(path, _)| module(path))
        .collect();
    for (path, text) in files
        .iter()
        .filter(|(path, _)| is_pure(path, &pure_modules))
    {
        let code = text
            .lines()
            .enumerate()
            .take_while(|(_, line)| *line != "mod tests {");
        for (index, line) in code {
            let found = IMPURE.into_iter().filter(|(word, remedy)| {
                line.contains(word) && !(*remedy == TO_REASON && path == READS_MESSAGES)
            });
            for (word, remedy) in found {
                let number = index + 1;
                findings.push(format!(
                    "{path}:{number}: uses {word} in a pure module; {remedy}"
                ));
            }
        }
    }
    findings
}

fn claims_purity(text: &str) -> bool {
    let header: String = text
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .collect();
    CLAIMS.iter().any(|claim| header.contains(claim))
}

/// Returns the path of a file's module, which is also the directory of its submodules.
fn module(path: &str) -> &str {
    path.trim_end_matches(".rs")
        .trim_end_matches("/mod")
        .trim_end_matches("/lib")
}

/// Returns `true` if the file is one of these modules or a submodule, and not a test.
fn is_pure(path: &str, pure_modules: &[&str]) -> bool {
    let path = Path::new(module(path));
    pure_modules.iter().any(|pure| path.starts_with(pure))
        && path.iter().all(|part| part != "tests")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the locations of the findings in a file with this content, beside a pure `decide`.
    fn found(path: &str, text: &str) -> Vec<String> {
        let parent = (
            "crates/carrot/src/decide.rs",
            "//! Decides. Pure
//! functions.
",
        );
        let files = [parent, (path, text)].map(|(path, text)| (path.to_owned(), text.to_owned()));
        let place = |finding: String| finding.split(": ").next().unwrap().to_owned();
        check(&files).into_iter().map(place).collect()
    }

    #[test]
    fn finds_clients_clocks_and_message_matching() {
        let code = "use kube::Client;
fn age() { Timestamp::now(); }
\
                    let skipped = entry.message.starts_with(\"Skipped\");
";
        for (module, header) in [
            ("any/name", "//! Selects. Pure."),
            ("decide/plan", "//! Plans."),
        ] {
            let path = format!("crates/carrot/src/{module}.rs");
            assert_eq!(
                found(
                    &path,
                    &format!(
                        "{header}
{code}"
                    )
                ),
                [2, 3, 4].map(|line| format!("{path}:{line}"))
            );
        }
    }

    #[test]
    fn pure_lib_covers_its_crate() {
        let files = [
            ("crates/carrot/src/lib.rs", "//! Rules. Pure: no client."),
            ("crates/carrot/src/drain/rules.rs", "use kube::Client;"),
            ("crates/turnip/src/drain/rules.rs", "use kube::Client;"),
        ];
        let findings = check(&files.map(|(path, text)| (path.to_owned(), text.to_owned())));
        assert_eq!(findings.len(), 1);
        assert!(findings[0].starts_with("crates/carrot/"));
    }

    #[test]
    fn tests_and_impure_modules_are_exempt() {
        let text = "use kube::Client;
";
        let tests = format!(
            "//! Pure.
#[cfg(test)]
mod tests {{
    {text}}}
"
        );
        assert_eq!(found("crates/carrot/src/status.rs", &tests), [""; 0]);
        for module in [
            "decide/tests",
            "decide/tests/world",
            "decide_later",
            "observe/status",
        ] {
            let path = format!("crates/carrot/src/{module}.rs");
            assert_eq!(found(&path, text), [""; 0]);
        }
    }

    #[test]
    fn finds_clock_in_real_pure_modules() {
        for module in ["rollout/selection", "state/timeouts"] {
            let path = format!("crates/nodeop-controller/src/{module}.rs");
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
            let text = std::fs::read_to_string(root.join(&path)).unwrap();
            assert_eq!(found(&path, &text), [""; 0]);
            let planted = text.replacen(
                "
use ",
                "
fn now() { Timestamp::now(); }
use ",
                1,
            );
            assert_eq!(found(&path, &planted).len(), 1, "{path}");
        }
    }
}
