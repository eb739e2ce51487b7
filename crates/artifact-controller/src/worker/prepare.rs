//! The first step: writes everything that later steps read to the build directory.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, bail, ensure};
use operator_runtime::names::short_hash;

use super::fs::{Layout, create_directory, secret_files, set_mode, with_path, write};
use super::redact::Redactor;
use super::report::suspicious;
use super::{architecture, auth, build_args, cloud_config, template};
use crate::plan::formats::Format;
use crate::plan::steps::LOCAL_TAG;
use crate::plan::{Form, Plan, Source, generated, paths};

/// Replaces mksquashfs for AuroraBoot, which does not choose a compression. The default, gzip -9,
/// takes most of the time of an ISO. Every kernel and boot loader reads gzip.
const MKSQUASHFS: &str = r#"#!/bin/sh
case "$*" in *-comp*) ;; *) set -- "$@" -comp gzip -Xcompression-level 2 ;; esac
PATH=${PATH#*:}
exec mksquashfs "$@"
"#;
/// The warning for escaped braces in a Dockerfile that is not a template, which happens when the
/// last template value is removed from a spec.
const NEEDLESS_ESCAPE: &str = "The inline Dockerfile has no template values, so {{ \"{{\" }} stays \
    as it is. Write plain braces instead.";
/// The files that sign images.
const KEYS: [&str; 6] = [
    "PK.auth",
    "KEK.auth",
    "db.auth",
    "db.key",
    "db.pem",
    "tpm2-pcr-private.pem",
];

/// Writes all files. Returns warnings for the user, one per line.
pub(super) fn prepare(layout: &Layout, plan: &Plan) -> Result<String> {
    for directory in [paths::BIN, paths::EMPTY_CONTEXT] {
        create_directory(&layout.path(directory))?;
    }
    // The tools' images do not contain the worker.
    let worker = layout.path(paths::WORKER);
    with_path(
        "copy the worker to",
        &worker,
        std::fs::copy("/proc/self/exe", &worker),
    )?;
    let mksquashfs = layout.path(paths::BIN).join("mksquashfs");
    write(&mksquashfs, MKSQUASHFS)?;
    for executable in [worker, mksquashfs] {
        set_mode(&executable, 0o755)?;
    }
    let mut warnings = Vec::new();
    if !plan.pull_secrets.is_empty() {
        let merged = layout.path(paths::REGISTRY_AUTH_FILE);
        let names: Vec<String> = plan
            .pull_secrets
            .iter()
            .map(|secret| secret.name.clone())
            .collect();
        for missing in auth::merge(&layout.path(paths::PULL_SECRETS), &names, &merged)? {
            warnings.push(format!("The pull Secret {missing:?} is missing or empty."));
        }
    }
    warnings.extend(write_dockerfiles(layout, plan)?);
    warnings.extend(build_args::ignored_args_warning(plan));
    if plan.files.cloud_config_ref.is_some() {
        warnings.extend(
            copy_cloud_config(layout, plan)?
                .into_iter()
                .map(str::to_owned),
        );
    }
    if plan.is_signed() {
        let keys = layout.path(paths::KEYS);
        for name in KEYS {
            ensure!(
                keys.join(name).exists(),
                "the volume with the keys that sign images has no {name}. Put all files there \
                 that `auroraboot genkey` writes"
            );
        }
    }
    if let Some(url) = &plan.files.netboot_url {
        let name = plan.names.get(Format::Netboot.row().kind);
        let script = generated::ipxe(url.trim_end_matches('/'), name.unwrap_or(&plan.artifact));
        write(&layout.path(paths::NETBOOT_SCRIPT), script)?;
    }
    Ok(warnings.iter().map(|warning| suspicious(warning)).collect())
}

/// Writes the user's Dockerfile and the one that converts its image, and a hash of both. The
/// previous build's image is reused if its hash and its base images are the same. Returns the
/// warnings about the user's Dockerfile.
fn write_dockerfiles(layout: &Layout, plan: &Plan) -> Result<Vec<String>> {
    let rendered = plan.dockerfile.as_ref().map(|_| render(layout, plan));
    let (rendered, secrets) = rendered.transpose()?.unzip();
    let (rendered, warning) = rendered
        .map(|rendered| (rendered.text, rendered.warning))
        .unzip();
    let secrets = serde_json::to_vec(&secrets.unwrap_or_default())?;
    write(&layout.path(paths::SECRET_VALUES), secrets)?;
    let (base, instructions) = match &plan.source {
        Source::Image(image) => (image.as_str(), None),
        Source::Base(image) => (image.as_str(), rendered.as_deref()),
        Source::Dockerfile => (LOCAL_TAG, None),
    };
    if instructions.is_some_and(has_from) {
        bail!(
            "image.ociSpec has an instruction FROM, but image.buildOptions.baseImage already names \
             the base image. Remove one of the two"
        );
    }
    if plan.source == Source::Dockerfile && rendered.as_deref().is_some_and(has_empty_from) {
        bail!(
            "the first FROM of the Dockerfile names no image. If a template value supplies it, \
             check that the value is set and that its name is spelled correctly"
        );
    }
    let convert = generated::convert_dockerfile(base, &plan.conversion, instructions)?;
    // The values of build Secrets and variables are not known here, so the hash covers their
    // definitions. An instruction that gets another Secret or variable then causes a new build.
    let mounted = plan.dockerfile.as_ref().map(|file| &file.secrets);
    let arguments: Vec<_> = plan.build_args().collect();
    let inputs = serde_json::to_string(&(mounted, &plan.image.build_env, arguments))?;
    let sources = [
        inputs.as_str(),
        convert.as_str(),
        rendered.as_deref().unwrap_or_default(),
        plan.arch().unwrap_or_else(|| architecture::host()),
        plan.rebuild.as_deref().unwrap_or_default(),
    ];
    write(&layout.path(paths::IMAGE_SOURCES), short_hash(&sources))?;
    write(&layout.path(paths::CONVERT_DOCKERFILE), &convert)?;
    let rendered = rendered.unwrap_or_default();
    write(&layout.path(paths::DOCKERFILE), &rendered)?;
    let mut warnings = Vec::from_iter(warning.flatten());
    if plan.source == Source::Dockerfile {
        warnings.extend(build_args::global_args_warning(plan, &rendered));
    }
    Ok(warnings)
}

/// The user's Dockerfile as buildah gets it.
struct Rendered {
    text: String,
    warning: Option<String>,
}

/// Renders the user's Dockerfile. Returns it with the values from a Secret that it contains.
fn render(layout: &Layout, plan: &Plan) -> Result<(Rendered, BTreeMap<String, String>)> {
    let dockerfile = plan.dockerfile.clone().unwrap_or_default();
    let values = dockerfile.template_values.unwrap_or_default();
    let (source, place) = if let Some(secret) = dockerfile.reference {
        let path = layout.path(paths::DOCKERFILE_SECRET).join("Dockerfile");
        let source = with_path("read", &path, std::fs::read_to_string(&path))?;
        (source, format!("of the Secret {:?}", secret.name))
    } else {
        let source = dockerfile.inline.unwrap_or_default();
        if values.is_empty() && dockerfile.template_values_from.is_none() {
            // Without values, an inline Dockerfile is not a template. Any braces in it are meant
            // for another tool, such as Kairos in a cloud config.
            let warning = source
                .contains(r#""{{""#)
                .then(|| NEEDLESS_ESCAPE.to_owned());
            return Ok((
                Rendered {
                    text: source,
                    warning,
                },
                BTreeMap::new(),
            ));
        }
        (source, "in image.ociSpec.inline".to_owned())
    };
    let mut secrets = match dockerfile.template_values_from {
        Some(_) => secret_files(&layout.path(paths::VALUES_SECRET))?,
        None => BTreeMap::new(),
    };
    let values = secrets.clone().into_iter().chain(values).collect();
    let rendered = template::render(&source, &values).map_err(|error| {
        let mut redactor = Redactor::default();
        for (name, value) in &secrets {
            redactor.add_value(name, value);
        }

        let error = redactor.redact(&error.to_string());
        anyhow!("failed to render the Dockerfile {place}: {error}")
    })?;
    // Later steps run the image's binaries, which can read the saved values. So keep only the
    // values that the Dockerfile contains anyway.
    secrets.retain(|name, value| {
        let mut redactor = Redactor::default();
        redactor.add_value(name, value);
        redactor.redact(&rendered.text) != rendered.text
    });
    let warning = rendered.warning(match plan.form {
        Form::Nested => "image.ociSpec.templateValues",
        Form::Legacy => "dockerfileTemplateValues",
    });
    let text = rendered.text;
    Ok((Rendered { text, warning }, secrets))
}

/// Returns `true` if a line begins with `FROM`, unless it continues the line before or is text in a
/// here-document.
fn has_from(dockerfile: &str) -> bool {
    let dockerfile = dockerfile.replace("\\\n", " ");
    let mut lines = dockerfile.lines().map(str::trim);
    while let Some(line) = lines.next() {
        match line.split_whitespace().next() {
            Some(word) if word.eq_ignore_ascii_case("FROM") => return true,
            Some(word) if !word.starts_with('#') => {
                for delimiter in line.split_whitespace().filter_map(here_document) {
                    lines.find(|line| *line == delimiter);
                }
            }
            _ => {}
        }
    }
    false
}

/// Returns the delimiter of a word such as `<<EOF` or `<<-"EOF"`.
fn here_document(word: &str) -> Option<&str> {
    let delimiter = word.strip_prefix("<<")?.trim_matches(['-', '"', '\'']);
    delimiter
        .starts_with(char::is_alphabetic)
        .then_some(delimiter)
}

/// Returns `true` if the first `FROM` has no image. A later one may be text in a here-document.
fn has_empty_from(dockerfile: &str) -> bool {
    let dockerfile = dockerfile.replace("\\\n", " ");
    let arguments = dockerfile.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next()?.eq_ignore_ascii_case("FROM").then_some(words)
    });
    arguments.is_some_and(|mut words| words.all(|word| word.starts_with("--")))
}

/// Copies the cloud config, and returns warnings about it.
fn copy_cloud_config(layout: &Layout, plan: &Plan) -> Result<Vec<&'static str>> {
    let directory = layout.path(paths::CLOUD_CONFIG_SECRET);
    let path = directory.join("cloud-config.yaml");
    let text = with_path("read", &path, std::fs::read_to_string(&path))?;
    let target = layout.path(paths::CLOUD_CONFIG);
    write(&target, &text)?;
    set_mode(&target, 0o644)?;
    cloud_config::check(&text, plan.is_signed())
}
