//! Generates the list of public names: what users write in manifests, scripts, Helm values and
//! queries. `cargo xtask tidy` requires an upgrade step for each name that leaves the list.
//!
//! The last word of a line is the name, and the words before it say where the name applies, as in
//! `kubectl-kairos upgrade --preview`.

use std::{collections::BTreeSet, fs};

use anyhow::{Context as _, ensure};
use assets::Run as _;
use serde_json::Value;

use super::output::Generated;
use super::reference::{INTERNAL, kind_name, parts};
use crate::workspace::{PLUGIN, Workspace, compile};

/// The generated file.
pub(crate) const PATH: &str = "docs/reference/names.txt";
/// The binaries that users pass flags to.
const BINARIES: [&str; 5] = [
    PLUGIN,
    "artifact-controller",
    "node-labeller",
    "nodeop-controller",
    "upgrade-controller",
];

/// Returns the list for these CRDs and for the reasons that no CRD enumerates.
pub(super) fn list(
    workspace: &Workspace,
    crds: &[Value],
    reasons: &[String],
) -> anyhow::Result<Generated> {
    let read = |path: &str| {
        fs::read_to_string(workspace.root.join(path))
            .with_context(|| format!("failed to read {path}"))
    };
    let mut names = BTreeSet::new();
    for crd in crds {
        for part in ["spec", "status"] {
            let path = format!("{} {part}", kind_name(crd));
            names.extend(fields(&path, &parts(crd)[part]));
        }
        let short_names = strings(&crd["spec"]["names"]["shortNames"]);
        names.extend(short_names.map(|name| format!("short-name {name}")));
    }
    names.extend(reasons.iter().map(|reason| format!("reason {reason}")));

    ensure!(
        compile("compiling the binaries", workspace.build_binaries(BINARIES))?,
        "failed to build the binaries; see the compiler errors above"
    );
    for binary in BINARIES {
        names.extend(command_line(workspace, binary, &[], &[])?);
    }

    let schema = serde_json::from_str(&read("charts/kairos-operator/values.schema.json")?)
        .context("failed to parse the schema of the chart's values")?;
    let values = chart_values(&schema, &schema);
    names.extend(values.iter().map(|value| format!("chart {value}")));
    for (path, text) in workspace.read(&["yaml"])? {
        if path.starts_with("charts/kairos-operator/alerts/") {
            names.extend(alerts(&text));
        }
    }

    let sources: String = workspace
        .read(&["rs"])?
        .into_iter()
        .filter(|(path, _)| path.starts_with("crates/") && path.contains("/src/"))
        .map(|(_, text)| text)
        .collect();
    names.extend(metrics(&read("docs/metrics.md")?, &sources)?);

    let guides: String = workspace
        .read(&["md"])?
        .into_iter()
        .filter(|(path, _)| path.starts_with("docs/") && !path.starts_with("docs/contributing/"))
        .map(|(_, text)| text)
        .collect();
    names.extend(keys(&read("crates/api-types/src/names.rs")?, &guides));
    names.extend(release_keys(&read("crates/node-labeller/src/values.rs")?));

    let lines: Vec<String> = names.into_iter().collect();
    Ok(Generated {
        path: PATH.to_owned(),
        content: format!(
            "# Made by `cargo xtask generate`; edits here are lost.\n\
             # The public names. A name leaves this list only with an upgrade step in \
             CHANGELOG.md.\n\
             {}\n",
            lines.join("\n")
        ),
    })
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

/// Returns the fields and enum values within a schema. The fields of Kubernetes' own types have no
/// description, and are not ours to keep.
fn fields(path: &str, schema: &Value) -> Vec<String> {
    // Many fields share the reasons, which users look up without the field.
    let scope = match path.rsplit('.').next() {
        Some("reason") => "reason",
        _ => path,
    };
    let mut names: Vec<String> = strings(&schema["enum"])
        .map(|value| format!("{scope} {value}"))
        .collect();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let description = field["description"].as_str();
        if description.is_some_and(|text| !text.starts_with(INTERNAL)) {
            let path = format!("{path}.{name}");
            names.extend(fields(&path, field));
            names.push(path);
        }
    }
    for inner in [&schema["items"], &schema["additionalProperties"]] {
        if inner.is_object() {
            names.extend(fields(&format!("{path}[]"), inner));
        }
    }
    names
}

/// Returns the flags and subcommands of a command, without the flags that it inherits.
fn command_line(
    workspace: &Workspace,
    binary: &str,
    command: &[&str],
    inherited: &[&str],
) -> anyhow::Result<Vec<String>> {
    let help = workspace
        .binary(binary)
        .args(command)
        .arg("--help")
        .read()?;
    let path = [&[binary], command].concat().join(" ");
    let flags = flags(&help);
    let mut names: Vec<String> = flags
        .iter()
        .filter(|flag| !inherited.contains(flag))
        .map(|flag| format!("{path} {flag}"))
        .collect();
    for subcommand in subcommands(&help) {
        names.push(format!("{path} {subcommand}"));
        let command = [command, &[subcommand]].concat();
        names.extend(command_line(workspace, binary, &command, &flags)?);
    }
    Ok(names)
}

/// Returns the flags in clap's help, and the environment variables that set them.
fn flags(help: &str) -> Vec<&str> {
    let variables = help
        .split("[env: ")
        .skip(1)
        .filter_map(|rest| rest.split(['=', ']']).next());
    help.lines()
        .filter(|line| line.starts_with("  -") || line.starts_with("      --"))
        .flat_map(|line| {
            line.split_whitespace()
                .take_while(|word| word.starts_with('-'))
        })
        .filter_map(|word| word.split([',', '[', '=', '.']).next())
        .chain(variables)
        .collect()
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    help.lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .map_while(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !["", "help"].contains(name))
}

/// Returns the paths of the values within a part of the chart's schema `root`.
fn chart_values(root: &Value, schema: &Value) -> Vec<String> {
    let referenced = schema["$ref"]
        .as_str()
        .and_then(|reference| root.pointer(reference.strip_prefix('#')?));
    if let Some(referenced) = referenced {
        return chart_values(root, referenced);
    }
    let mut paths = Vec::new();
    for (name, value) in schema["properties"].as_object().into_iter().flatten() {
        let inner = chart_values(root, value);
        paths.extend(inner.iter().map(|inner| format!("{name}.{inner}")));
        paths.push(name.clone());
    }
    paths
}

fn alerts(rules: &str) -> impl Iterator<Item = String> {
    rules
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("- alert: "))
        .map(|name| format!("alert {name}"))
}

/// Returns the metrics in the tables of their page, and their labels. The test
/// `observe_controllers` compares that page with real scrapes, but is outside the gate, so a metric
/// that only the code has renamed is an error here.
fn metrics(page: &str, sources: &str) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for row in page.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let ["", metric, _, labels, ..] = cells[..] else {
            continue;
        };
        let metric = metric.trim_matches('`');
        // The registry adds the prefix, and the suffix of a counter.
        let registered = metric
            .trim_start_matches("kairos_")
            .trim_end_matches("_total");
        ensure!(
            sources.contains(&format!("\"{registered}\"")),
            "docs/metrics.md lists {metric}, which no controller registers: correct that page"
        );
        names.push(format!("metric {metric}"));
        let labels = labels.split('`').skip(1).step_by(2);
        names.extend(labels.map(|label| format!("metric {metric} {label}")));
    }
    Ok(names)
}

/// Returns the name and the string literals of each constant in Rust source.
fn constants(source: &str) -> impl Iterator<Item = (&str, impl Iterator<Item = &str>)> {
    source.split(" const ").skip(1).filter_map(|rest| {
        let (name, rest) = rest.split_once(':')?;
        let (value, _) = rest.split_once(";\n")?;
        Some((name, value.split('"').skip(1).step_by(2)))
    })
}

/// Returns the labels and annotations among the names of the API, and the environment variables
/// that the guides show. The other variables only connect the controllers to the node agent.
fn keys(source: &str, guides: &str) -> Vec<String> {
    constants(source)
        .filter_map(|(name, mut values)| {
            let value = values.next()?;
            match name.split('_').next()? {
                "LABEL" => Some(format!("label {value}")),
                "ANNOTATION" => Some(format!("annotation {value}")),
                "ENV" if guides.contains(value) => Some(format!("variable {value}")),
                _ => None,
            }
        })
        .collect()
}

/// Returns the labels and annotations that the node-labeller copies from the release file.
fn release_keys(source: &str) -> Vec<String> {
    constants(source)
        .filter_map(|(name, values)| match name {
            "RELEASE_LABELS" => Some(("label", values)),
            "ANNOTATIONS" => Some(("annotation", values)),
            _ => None,
        })
        .flat_map(|(kind, values)| values.map(move |value| format!("{kind} kairos.io/{value}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction, Command};
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_leave_out_internal_and_embedded_ones() {
        let schema = json!({"properties": {
            "allow": {"description": "Checks.", "items": {"enum": ["Downgrade"]}},
            "internal": {"description": "Unstable.", "properties": {"a": {"description": "A."}}},
            "reason": {"description": "Why.", "enum": ["Paused"]},
            "volumes": {"description": "Volumes.", "items": {"properties": {"nfs": {}}}},
        }});
        let mut names = fields("NodeOp spec", &schema);
        names.sort();
        let expected = [
            "NodeOp spec.allow",
            "NodeOp spec.allow[] Downgrade",
            "NodeOp spec.reason",
            "NodeOp spec.volumes",
            "reason Paused",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn help_of_clap_yields_flags_and_subcommands() {
        let level = Arg::new("level").long("level").env("LEVEL");
        let verbose = Arg::new("v").short('v').long("verbose");
        let help = Command::new("tool")
            .arg(level.long_help("Unlike\n--other, it is long."))
            .arg(verbose.action(ArgAction::Count))
            .arg(Arg::new("secret").long("secret").hide(true))
            .subcommand(Command::new("run").about("Runs"))
            .after_help("Examples:\n  tool run \\\n    --example")
            .render_long_help()
            .to_string();
        let expected = ["--level", "-v", "--verbose", "-h", "--help", "LEVEL"];
        assert_eq!(flags(&help), expected);
        assert_eq!(subcommands(&help).collect::<Vec<_>>(), ["run"]);
    }

    #[test]
    fn chart_values_follow_references() {
        let schema = json!({
            "properties": {"image": {"$ref": "#/$defs/image"}},
            "$defs": {"image": {"properties": {"tag": {}}}},
        });
        assert_eq!(chart_values(&schema, &schema), ["image.tag", "image"]);
    }

    #[test]
    fn metric_must_exist_in_code() {
        let page = "| `kairos_jobs_total` | counter | `result`: Failed | Jobs with `x`. |";
        assert_eq!(
            metrics(page, r#"register("jobs")"#).unwrap(),
            [
                "metric kairos_jobs_total",
                "metric kairos_jobs_total result"
            ]
        );
        let error = metrics(page, r#"register("tasks")"#).unwrap_err();
        assert!(error.to_string().contains("kairos_jobs_total"), "{error}");
    }

    #[test]
    fn real_sources_yield_keys() {
        let names = include_str!("../../../crates/api-types/src/names.rs");
        let values = include_str!("../../../crates/node-labeller/src/values.rs");
        let found = [keys(names, "Use $NODE_NAME."), release_keys(values)].concat();
        for line in [
            "label kairos.io/managed",
            "annotation operator.kairos.io/do-not-disrupt",
            "variable NODE_NAME",
            "label kairos.io/release",
            "annotation kairos.io/home-url",
        ] {
            assert!(found.contains(&line.to_owned()), "{line}");
        }
        assert!(!found.contains(&"variable NODE_ROLE".to_owned()));
    }
}
