//! Warns of build arguments that do not do what the user expects. Pure.

use std::collections::BTreeSet;

use super::dockerfile::Dockerfile;
use crate::plan::{Form, Plan, Source, generated};
use crate::worker::report::{list_names, suspicious};

/// Maximum number of names to collect, which is more than a message can show.
const MAX_NAMES: usize = 100;
/// The arguments that buildah sets itself, after the prefix `BUILD` or `TARGET`.
const PLATFORM_ARGS: [&str; 4] = ["PLATFORM", "OS", "ARCH", "VARIANT"];

/// The build arguments of which buildah has warned. It reports them only in its log.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    missing: BTreeSet<String>,
    unused: BTreeSet<String>,
}

impl Reported {
    /// Reads a line of the log.
    pub(crate) fn read(&mut self, line: &str) {
        let between = |start, end| Some(line.split_once(start)?.1.split_once(end)?.0);
        if let Some(name) = between(r#"level=warning msg="missing \""#, r#"\" build argument"#)
            && self.missing.len() < MAX_NAMES
        {
            self.missing.insert(name.to_owned());
        }
        if let Some(names) = between("[Warning] one or more build args were not consumed: [", "]") {
            self.unused = names
                .split(' ')
                .take(MAX_NAMES)
                .map(str::to_owned)
                .collect();
        }
    }

    /// Returns the warnings as lines of a termination message.
    pub(crate) fn warnings(mut self, plan: &Plan) -> String {
        self.missing.retain(|name| !is_option(plan, name));
        let missing = missing_args_warning(plan, &self.missing);
        let unused = list_names(&self.unused).map(|names| {
            format!("The Dockerfile has no ARG for these buildArgs: {names}. Check their spelling.")
        });
        missing
            .iter()
            .chain(&unused)
            .map(|warning| suspicious(warning))
            .collect()
    }
}

fn missing_args_warning(plan: &Plan, missing: &BTreeSet<String>) -> Option<String> {
    let remedy = match plan.form {
        Form::Nested => "Set them in image.ociSpec.buildArgs.",
        Form::Legacy => "Give them default values in the Dockerfile.",
    };
    list_names(missing)
        .map(|names| format!("These ARGs of the Dockerfile have no value: {names}. {remedy}"))
}

/// Returns a warning if an `ARG` before the first `FROM` has no value. buildah does not warn of
/// these, and fails with "invalid reference format" if a `FROM` needs one.
pub(crate) fn global_args_warning(plan: &Plan, dockerfile: &Dockerfile<'_>) -> Option<String> {
    let missing = dockerfile
        .global_args_without_value()
        .filter(|name| !is_predefined(name) && plan.build_args().all(|(given, _)| given != name))
        .map(str::to_owned)
        .collect();
    missing_args_warning(plan, &missing)
}

/// Returns `true` for the arguments that describe a platform or a proxy, which need no value.
fn is_predefined(name: &str) -> bool {
    let platform = name.strip_prefix("BUILD").or(name.strip_prefix("TARGET"));
    platform.is_some_and(|part| PLATFORM_ARGS.contains(&part))
        || name.to_ascii_uppercase().ends_with("_PROXY")
}

/// Returns a warning if build arguments are named like fields of `buildOptions`. Kairos' own
/// Dockerfile passes such arguments to kairos-init, but the generated one does not.
pub(crate) fn ignored_args_warning(plan: &Plan) -> Option<String> {
    let names = list_names(
        plan.build_args()
            .map(|(name, _)| name)
            .filter(|name| is_option(plan, name)),
    )?;
    Some(format!(
        "The conversion to Kairos ignores these buildArgs: {names}. Set its options in \
         image.buildOptions."
    ))
}

/// Returns `true` if the generated Dockerfile declares this argument for a field of `buildOptions`.
fn is_option(plan: &Plan, name: &str) -> bool {
    matches!(plan.source, Source::Base(_))
        && generated::arguments(&plan.conversion)
            .iter()
            .any(|(option, _)| *option == name)
}
