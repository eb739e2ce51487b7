//! Selects the tests of `.ci/run`, which every change has to pass.

use crate::{
    suites::{self, Suite, TestFile},
    workspace::Workspace,
};

/// The gate has every test that needs no cluster, and these test files or modules of one.
const WITH_CLUSTER: [&str; 5] = [
    // The schemas and their CEL rules.
    "api_server",
    "chart_render",
    "node_agent",
    // An upgrade and a configuration that undo themselves.
    "node_fallback",
    // Builds of the Go operator's manifests.
    "artifact_build::flat",
];

/// Returns `true` if the gate runs at least one test of this file.
pub(super) fn has_file(file: TestFile) -> bool {
    !file.suite.needs_cluster()
        || WITH_CLUSTER
            .iter()
            .any(|entry| entry.split("::").next() == Some(file.name))
}

/// Returns `true` if the gate runs this test in `e2e/tests`, such as `api::cluster::starts`.
pub(super) fn has_test(name: &str) -> bool {
    let below_suite = name.split_once("::").map_or(name, |(_, rest)| rest);
    WITH_CLUSTER
        .iter()
        .any(|entry| below_suite.starts_with(&format!("{entry}::")))
}

/// Names what `cargo xtask test` runs and the gate does not, in one line for each suite.
pub(super) fn left_out(workspace: &Workspace) -> Vec<String> {
    Suite::DEFAULT
        .into_iter()
        .filter_map(|suite| {
            let names: Vec<String> = suites::files(workspace, &[suite], &[])
                .into_iter()
                .filter_map(describe_rest)
                .collect();
            let (suite, names) = (suite.name(), names.join(", "));
            (!names.is_empty()).then(|| format!("outside the gate, in the suite {suite}: {names}"))
        })
        .collect()
}

/// Returns `None` if the gate runs the whole file.
fn describe_rest(file: TestFile) -> Option<String> {
    if !has_file(file) {
        return Some(file.name.to_owned());
    }
    let modules: Vec<&str> = WITH_CLUSTER
        .iter()
        .filter_map(|entry| entry.strip_prefix(file.name)?.strip_prefix("::"))
        .collect();
    (!modules.is_empty()).then(|| format!("{} (except {})", file.name, modules.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise, a renamed file would leave the gate unnoticed. For a renamed module, the runner
    /// finds no test, and fails.
    #[test]
    fn every_entry_names_default_file() {
        let workspace = Workspace::load().unwrap();
        let files = suites::files(&workspace, &Suite::DEFAULT, &[]);
        for entry in WITH_CLUSTER {
            let name = entry.split("::").next().unwrap();
            assert!(files.iter().any(|file| file.name == name), "{entry}");
        }
    }

    #[test]
    fn entry_selects_whole_module_names() {
        assert!(has_test("nodes::node_agent::pods::reboots"));
        assert!(has_test("nodes::artifact_build::flat::builds"));
        assert!(!has_test("nodes::artifact_build::flatten::builds"));
        assert!(!has_test("nodes::artifact_build::serving::uploads"));
        assert!(!has_test("api::chart_cluster::api_server::starts"));
    }

    #[test]
    fn every_file_runs_or_is_named() {
        let workspace = Workspace::load().unwrap();
        let text = left_out(&workspace).join("\n");
        let words: Vec<&str> = text.split([' ', ',', '\n']).collect();
        for file in suites::files(&workspace, &Suite::DEFAULT, &[]) {
            let runs_whole = !file.suite.needs_cluster() || WITH_CLUSTER.contains(&file.name);
            assert_ne!(words.contains(&file.name), runs_whole, "{}", file.name);
        }
        assert!(text.contains("artifact_build (except flat)"), "{text}");
    }
}
