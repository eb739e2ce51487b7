//! Shell completion. kubectl completes the arguments of a plugin by running the executable
//! `kubectl_complete-kairos`, which `kubectl kairos completion` prints. That script calls the
//! hidden `__complete`, which answers in Cobra's protocol: one candidate per line, then a
//! directive.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgMatches, CommandFactory as _, FromArgMatches as _};
use clap_complete::engine::{self, ArgValueCandidates, CompletionCandidate};
use k8s_openapi::api::core::v1::{Namespace, Node};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::PartialObjectMeta;
use kube::{Api, ResourceExt};
use operator_runtime::untrusted;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::cli::Cli;
use crate::cluster::connection::Connection;
use crate::cluster::{find, kubeconfig};
use crate::commands::status::OVERVIEW_PERMISSIONS;
use crate::flags::ConnectionFlags;
use crate::output::terminal::print;
use crate::state::object::{Object, ObjectKind};

/// The first argument with which the script runs the plugin.
pub(crate) const COMPLETE: &str = "__complete";
/// Short, because the shell is blocked meanwhile.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Cobra's `ShellCompDirectiveDefault`: the shell offers files if there are no candidates.
const DIRECTIVE_DEFAULT: &str = ":0";
/// Cobra's `ShellCompDirectiveNoFileComp`.
const DIRECTIVE_NO_FILES: &str = ":4";
/// Flags whose value is a path, which the shell completes best.
const PATH_FLAGS: [&str; 5] = [
    "--kubeconfig",
    "--filename",
    "--ca-file",
    "--output-dir",
    "-d",
];

/// Prints the script.
pub(crate) fn run() -> anyhow::Result<ExitCode> {
    print(&[format!("#!/bin/sh\nexec kubectl-kairos {COMPLETE} \"$@\"")])?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the candidates for the last of `args`, which follow `kubectl kairos`.
pub(crate) async fn complete(mut args: Vec<OsString>) -> anyhow::Result<ExitCode> {
    if args.is_empty() {
        args.push(OsString::new());
    }
    args.insert(0, "kubectl-kairos".into());
    let previous = &args[args.len() - 2];
    // For `logs`, -f is --follow.
    let is_file = previous == "-f" && args.iter().any(|arg| arg == "configure");
    if is_file || PATH_FLAGS.iter().any(|flag| previous == flag) {
        print(&[DIRECTIVE_DEFAULT.to_owned()])?;
        return Ok(ExitCode::SUCCESS);
    }
    let runtime = Handle::current();
    // clap asks for names synchronously, and only for the argument that is being completed.
    let mut lines = tokio::task::spawn_blocking(move || {
        let typed = Cli::command().ignore_errors(true);
        let typed = typed
            .try_get_matches_from(&args[..args.len() - 1])
            .unwrap_or_default();
        candidates(args, move |names| {
            let lookup = async { timeout(TIMEOUT, look_up(names, &typed)).await };
            // Ignore errors, because a message would garble the line that is being typed.
            runtime
                .block_on(lookup)
                .ok()
                .and_then(Result::ok)
                .unwrap_or_default()
        })
    })
    .await??;
    lines.push(DIRECTIVE_NO_FILES.to_owned());
    print(&lines)?;
    Ok(ExitCode::SUCCESS)
}

/// Names that come from the cluster or the kubeconfig.
#[derive(Clone, Copy, Debug)]
enum Names {
    Objects(&'static [ObjectKind]),
    Nodes,
    /// The nodes of the operation, or the steps of the build, that the command line already names.
    Logs,
    /// The files of the OSArtifact that the command line already names.
    Files,
    Namespaces,
    Contexts,
}

impl Names {
    fn for_argument(argument: &Arg) -> Option<Self> {
        Some(match argument.get_id().as_str() {
            "object" => Self::Objects(ObjectKind::ALL),
            "operation" => Self::Objects(ObjectKind::OPERATIONS),
            "config" => Self::Objects(&[ObjectKind::CONFIG]),
            "artifact" => Self::Objects(&[ObjectKind::Artifact]),
            "nodes" => Self::Nodes,
            "node" => Self::Logs,
            "files" => Self::Files,
            "namespace" => Self::Namespaces,
            "context" => Self::Contexts,
            _ => return None,
        })
    }
}

/// Returns the candidates for the last argument, each followed by a tab and its help if it has any.
fn candidates(
    args: Vec<OsString>,
    look_up: impl Fn(Names) -> Vec<String> + Clone + Send + Sync + 'static,
) -> std::io::Result<Vec<String>> {
    let with_names = |argument: Arg| {
        let (Some(names), look_up) = (Names::for_argument(&argument), look_up.clone()) else {
            return argument;
        };
        let names = move || {
            look_up(names)
                .into_iter()
                // A build chooses the names of its files, and the shell expands each candidate.
                .filter(|name| !name.contains(is_special))
                .map(CompletionCandidate::new)
                .collect()
        };
        argument.add(ArgValueCandidates::new(names))
    };
    let mut command = Cli::command()
        .mut_args(with_names)
        .mut_subcommands(|subcommand| subcommand.mut_args(with_names));
    let index = args.len() - 1;
    // Like kubectl, offer flags only after a dash.
    let wants_flag = args[index].as_encoded_bytes().starts_with(b"-");
    let found = engine::complete(&mut command, args, index, None)?;
    Ok(found
        .iter()
        .filter_map(|candidate| {
            let value = candidate.get_value().to_str()?;
            let help = candidate.get_help().map(|help| format!("\t{help}"));
            let line = format!(
                "{value}{}",
                help.unwrap_or_default().lines().next().unwrap_or_default()
            );
            (wants_flag || !value.starts_with('-')).then_some(line)
        })
        .collect())
}

fn is_special(letter: char) -> bool {
    letter.is_control() || "$`<>;&|".contains(letter)
}

/// Reads names with the connection flags of the command line that is being typed.
async fn look_up(names: Names, typed: &ArgMatches) -> anyhow::Result<Vec<String>> {
    let flags = ConnectionFlags::from_arg_matches(typed)?;
    let connect = async || Connection::open(&flags, OVERVIEW_PERMISSIONS).await;
    let typed_object = async |id: &str, kinds| {
        let name = typed
            .subcommand()
            .and_then(|(_, typed)| typed.get_one::<String>(id));
        find::object(&connect().await?, name.map_or("", String::as_str), kinds).await
    };
    let cluster_scoped = async |resource: ApiResource| {
        list_names(Api::all_with(connect().await?.client().clone(), &resource)).await
    };
    Ok(match names {
        Names::Objects(kinds) => {
            let connection = connect().await?;
            let mut names = Vec::new();
            for kind in kinds {
                let client = connection.client().clone();
                let resource = kind.api_resource();
                let api = Api::namespaced_with(client, connection.namespace(), &resource);
                let listed = list_names(api).await;
                names.extend(listed.unwrap_or_default());
            }
            names.sort();
            names.dedup();
            names
        }
        Names::Nodes => cluster_scoped(ApiResource::erase::<Node>(&())).await?,
        Names::Namespaces => cluster_scoped(ApiResource::erase::<Namespace>(&())).await?,
        Names::Logs => match typed_object("object", ObjectKind::ALL).await? {
            Object::Operation(operation) => operation.status.node_statuses.into_keys().collect(),
            Object::Artifact(artifact) => artifact
                .status
                .steps
                .into_iter()
                .map(|step| step.name)
                .collect(),
        },
        Names::Files => match typed_object("artifact", &[ObjectKind::Artifact]).await? {
            Object::Artifact(artifact) => artifact
                .status
                .artifacts
                .into_iter()
                .map(|file| file.file)
                .collect(),
            Object::Operation(_) => Vec::new(),
        },
        Names::Contexts => kubeconfig::read(&flags)?
            .contexts
            .into_iter()
            .map(|context| context.name)
            .collect(),
    })
}

async fn list_names(api: Api<PartialObjectMeta<DynamicObject>>) -> anyhow::Result<Vec<String>> {
    let objects = untrusted::list(&api, &ListParams::default()).await?;
    Ok(objects.iter().map(ResourceExt::name_any).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the candidates without their help. Names from the cluster say what was looked up.
    fn offered(line: &str) -> Vec<String> {
        let args = format!("kubectl-kairos {line}");
        let args = args.split(' ').map(OsString::from).collect();
        let lines = candidates(args, |names| vec![format!("{names:?}")]).unwrap();
        let value = |line: &String| line.split('\t').next().unwrap().to_owned();
        lines.iter().map(value).collect()
    }

    #[test]
    fn offers_subcommands_flags_and_values() {
        assert_eq!(offered("-n team st"), ["status"]);
        assert_eq!(offered("status --wa"), ["--watch"]);
        assert_eq!(offered("images --kubernetes "), ["same", "next"]);
    }

    #[test]
    fn arguments_complete_matching_names() {
        for (line, expected) in [
            ("status ", Names::Objects(ObjectKind::ALL)),
            ("pause ", Names::Objects(ObjectKind::OPERATIONS)),
            ("retry ", Names::Objects(ObjectKind::ALL)),
            ("configure ", Names::Objects(&[ObjectKind::CONFIG])),
            ("download ", Names::Objects(&[ObjectKind::Artifact])),
            ("download my ", Names::Files),
            ("logs to-v2 ", Names::Logs),
            ("rollback worker-1 ", Names::Nodes),
            ("status -n ", Names::Namespaces),
            ("--context ", Names::Contexts),
        ] {
            assert_eq!(offered(line), [format!("{expected:?}")], "{line}");
        }
    }

    #[tokio::test]
    async fn unrepresentable_timestamp_hides_no_name() {
        let response = r#"{"metadata": {}, "items": [
            {"metadata": {"name": "a", "deletionTimestamp": "9999-12-31T23:59:59Z"}},
            {"metadata": {"name": "b"}}]}"#;
        let connection = crate::testing::connection(OVERVIEW_PERMISSIONS, 200, response).await;
        let api = Api::all_with(
            connection.client().clone(),
            &ApiResource::erase::<Node>(&()),
        );
        assert_eq!(list_names(api).await.unwrap(), ["a", "b"]);
    }

    #[test]
    fn names_for_shell_are_not_offered() {
        let args = ["kubectl-kairos", "download", "my", ""].map(OsString::from);
        let names = |_| ["$(reboot).iso", "my.iso"].map(str::to_owned).into();
        assert_eq!(candidates(args.into(), names).unwrap(), ["my.iso"]);
    }
}
