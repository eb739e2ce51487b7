//! Checks that the changelog has an upgrade step for each public name that is gone.
//!
//! The earlier names come from the history of the generated list, so editing that file by hand
//! hides nothing. A shallow clone knows only the names of its own commits.

use std::{collections::BTreeSet, fs, process::Command};

use anyhow::Context as _;
use assets::Run as _;

use crate::{generate::names::PATH, workspace::Workspace};

/// The heading of the steps within each release of the changelog.
const STEPS: &str = "### Upgrade steps";

pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let read = |path: &str| {
        fs::read_to_string(workspace.root.join(path))
            .with_context(|| format!("failed to read {path}"))
    };
    let history = Command::new("git")
        .current_dir(&workspace.root)
        .args(["log", "--patch", "--format=", "--no-color", "--", PATH])
        .read()
        .context("`git log` failed: install git, and use a checkout with a commit")?;
    Ok(findings(&history, &read(PATH)?, &read("CHANGELOG.md")?))
}

/// Returns a finding for each line that a patch in `history` adds, that `list` lacks, and whose
/// name no upgrade step has. A step for a field or a command also covers the names within it.
fn findings(history: &str, list: &str, changelog: &str) -> Vec<String> {
    let current: BTreeSet<&str> = list.lines().collect();
    let removed: BTreeSet<&str> = history
        .lines()
        .filter_map(|line| line.strip_prefix('+'))
        .filter(|line| !line.starts_with(['+', '#']) && !current.contains(line))
        .collect();
    let mentioned = names_in_steps(changelog);
    removed
        .iter()
        .filter(|line| !removed.iter().any(|outer| is_within(line, outer)))
        .filter_map(|line| Some((line, line.rsplit(' ').next()?)))
        .filter(|(_, name)| !mentioned.contains(name))
        .map(|(line, name)| {
            format!(
                "{PATH}: \"{line}\" is gone; keep that name, or say in CHANGELOG.md, below \
                 \"{STEPS}\", what users of `{name}` have to do"
            )
        })
        .collect()
}

fn is_within(line: &str, outer: &str) -> bool {
    line.strip_prefix(outer)
        .is_some_and(|rest| rest.starts_with([' ', '.', '[']))
}

/// Returns the words that the upgrade steps format as code.
fn names_in_steps(changelog: &str) -> BTreeSet<&str> {
    changelog
        .split(STEPS)
        .skip(1)
        .filter_map(|rest| rest.split("\n### ").next()?.split("\n## ").next())
        .flat_map(|steps| steps.split('`').skip(1).step_by(2))
        .flat_map(|code| code.split([' ', '\n', '=', ':']))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HISTORY: &str = "+++ b/names.txt\n+# A comment.\n+NodeOp spec.drain\n\
        +NodeOp spec.drain.force\n+NodeOp spec.drainAll\n+kubectl-kairos run --wait\n";
    const WITHOUT_DRAIN: &str = "NodeOp spec.drainAll\nkubectl-kairos run --wait\n";

    #[test]
    fn new_name_needs_no_step() {
        let list = format!("NodeOp spec.drain\nNodeOp spec.drain.force\n{WITHOUT_DRAIN}reason New");
        assert_eq!(findings(HISTORY, &list, ""), [""; 0]);
    }

    #[test]
    fn removed_name_needs_upgrade_step() {
        for changelog in [
            "",
            "### Changes\n- `spec.drain` is gone.\n### Upgrade steps\n",
            "### Upgrade steps\n\n### Changes\n- `spec.drain` is gone.\n",
            "### Upgrade steps\n- Set `spec.drainAll`.\n",
        ] {
            let found = findings(HISTORY, WITHOUT_DRAIN, changelog);
            assert_eq!(found.len(), 1, "{changelog}");
            assert!(found[0].contains("`spec.drain`"), "{found:?}");
        }
    }

    #[test]
    fn step_covers_only_names_within_its_own() {
        let changelog = "### Upgrade steps\n#### First\n```sh\nrun --wait=false\n```\n\
            #### Then\n- Remove `spec.drain: {}`.\n";
        let found = findings(HISTORY, "", changelog);
        assert_eq!(found.len(), 1);
        assert!(found[0].contains("`spec.drainAll`"), "{found:?}");
    }
}
