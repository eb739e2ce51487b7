//! The first step: writes everything that later steps read to the build directory. `customize`
//! and `overlay` prepare files in later steps, because they need the unpacked system.

mod auth;
pub(super) mod build_args;
mod cloud_config;
pub(super) mod customize;
pub(super) mod dockerfile;
mod live_system;
pub(super) mod overlay;
pub(crate) mod template;

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, bail, ensure};
use api_types::text::decode;
use operator_runtime::names::short_hash;

use super::fs::{Layout, create_directory, read_text, secret_files, set_mode, with_path, write};
use super::inspect::architecture;
use super::report::suspicious;
use super::tools::redact::Redactor;
use crate::plan::formats::Format;
use crate::plan::steps::LOCAL_TAG;
use crate::plan::{Form, Plan, Source, generated, paths};
use dockerfile::Dockerfile;

/// Replaces mksquashfs for AuroraBoot, which does not choose a compression. The default, gzip -9,
/// takes most of the time of an ISO. Every kernel and boot loader reads gzip.
const MKSQUASHFS: &str = r#"#!/bin/sh
case "$*" in *-comp*) ;; *) set -- "$@" -comp gzip -Xcompression-level 2 ;; esac
PATH=${PATH#*:}
exec mksquashfs "$@"
"#;
/// Replaces xorriso for AuroraBoot, which cannot add settings to its boot menu. One argument is the
/// directory with the files of the ISO. The settings are in [`paths::GRUB_SETTINGS`].
const XORRISO: &str = r#"#!/bin/sh
settings=${0%/*}/../grub-settings.cfg
for argument; do
    case $argument in /?*) menu=$argument/boot/grub2/grub.cfg ;; *) continue ;; esac
    if [ -f "$settings" ] && [ -f "$menu" ]; then
        cat "$settings" >> "$menu" && rm "$settings" || exit
    fi
done
PATH=${PATH#*:}
exec xorriso "$@"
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
    set_mode(&worker, 0o755)?;
    for (name, script) in [("mksquashfs", MKSQUASHFS), ("xorriso", XORRISO)] {
        let wrapper = layout.path(paths::BIN).join(name);
        write(&wrapper, script)?;
        set_mode(&wrapper, 0o755)?;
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
    let about_config = cloud_config::prepare(layout, plan)?;
    warnings.extend(about_config.into_iter().map(str::to_owned));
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
        let script = generated::ipxe(url.trim_end_matches('/'), &plan.base_name(Format::Netboot));
        write(&layout.path(paths::NETBOOT_SCRIPT), script)?;
    }
    Ok(warnings.iter().map(|warning| suspicious(warning)).collect())
}

/// Writes the user's Dockerfile and the one that converts its image, and a hash of both. The
/// previous build's image is reused if its hash and its base images are the same. Returns the
/// warnings about the user's Dockerfile.
fn write_dockerfiles(layout: &Layout, plan: &Plan) -> Result<Vec<String>> {
    let rendered = plan.dockerfile.as_ref().map(|_| render(layout, plan));
    let Rendered {
        text,
        mut warnings,
        secrets,
    } = rendered.transpose()?.unwrap_or_default();
    write(
        &layout.path(paths::SECRET_VALUES),
        serde_json::to_vec(&secrets)?,
    )?;
    let dockerfile = Dockerfile::parse(&text);
    let convert = match &plan.source {
        Source::Base(image) if plan.dockerfile.is_some() => {
            ensure!(
                !dockerfile.has_from(),
                "image.ociSpec has an instruction FROM, but image.buildOptions.baseImage already \
                 names the base image. Remove one of the two"
            );
            let instructions = dockerfile.closed();
            let converted =
                generated::convert_dockerfile(image, &plan.conversion, Some(&instructions))?;
            format!("{}{converted}", dockerfile.directive())
        }
        Source::Image(image) | Source::Base(image) => {
            generated::convert_dockerfile(image, &plan.conversion, None)?
        }
        Source::Dockerfile => {
            ensure!(
                !dockerfile.has_empty_from(),
                "the first FROM of the Dockerfile names no image. If a template value supplies it, \
                 check that the value is set and that its name is spelled correctly"
            );
            warnings.extend(build_args::global_args_warning(plan, &dockerfile));
            generated::convert_dockerfile(LOCAL_TAG, &plan.conversion, None)?
        }
    };
    // The values of build Secrets and variables are not known here, so the hash covers their
    // definitions. An instruction that gets another Secret or variable then causes a new build.
    let mounted = plan.dockerfile.as_ref().map(|file| &file.secrets);
    let arguments: Vec<_> = plan.build_args().collect();
    let inputs = serde_json::to_string(&(mounted, &plan.image.build_env, arguments))?;
    let mut sources = vec![
        inputs.as_str(),
        convert.as_str(),
        text.as_str(),
        plan.arch().unwrap_or_else(|| architecture::host()),
        plan.rebuild.as_deref().unwrap_or_default(),
    ];
    // An image with a history must not be reused once its Dockerfile has moved into a Secret.
    sources.extend(plan.has_secret_instructions().then_some("no history"));
    write(&layout.path(paths::IMAGE_SOURCES), short_hash(&sources))?;
    write(&layout.path(paths::CONVERT_DOCKERFILE), &convert)?;
    write(&layout.path(paths::DOCKERFILE), &text)?;
    Ok(warnings)
}

/// The user's Dockerfile as buildah gets it.
#[derive(Default)]
struct Rendered {
    text: String,
    warnings: Vec<String>,
    /// The values from a Secret that the text contains.
    secrets: BTreeMap<String, String>,
}

/// Renders the user's Dockerfile.
fn render(layout: &Layout, plan: &Plan) -> Result<Rendered> {
    let dockerfile = plan.dockerfile.clone().unwrap_or_default();
    let values = dockerfile.template_values.unwrap_or_default();
    let (source, name) = if let Some(secret) = &dockerfile.reference {
        let name = format!("the Dockerfile of the Secret {:?}", secret.name);
        let path = layout.path(paths::DOCKERFILE_SECRET).join("Dockerfile");
        (read_text(&path, &name)?, name)
    } else {
        let source = decode(dockerfile.inline.unwrap_or_default().as_bytes())?;
        (source, "the Dockerfile in image.ociSpec.inline".to_owned())
    };
    // buildah would keep the carriage returns in a here-document, where they break a script.
    let source = source.replace("\r\n", "\n");
    let has_secret_values = dockerfile.template_values_from.is_some();
    if dockerfile.reference.is_none() && values.is_empty() && !has_secret_values {
        // Without values, an inline Dockerfile is not a template. Any braces in it are meant for
        // another tool, such as Kairos in a cloud config.
        let warning = source.contains(r#""{{""#).then_some(NEEDLESS_ESCAPE);
        return Ok(Rendered {
            text: source,
            warnings: Vec::from_iter(warning.map(str::to_owned)),
            secrets: BTreeMap::new(),
        });
    }
    let mut secrets = BTreeMap::new();
    if has_secret_values {
        secrets = secret_values(layout, &source)?;
    }
    let values = secrets.clone().into_iter().chain(values).collect();
    let mut redactor = Redactor::default();
    for (name, value) in &secrets {
        redactor.add_value(name, value);
    }
    let rendered = template::render(&source, &values).map_err(|error| {
        let error = redactor.redact(&error.to_string());
        anyhow!("failed to render {name}: {error}")
    })?;
    // Later steps run the image's binaries, which can read the saved values. So keep only the
    // values that the Dockerfile contains anyway.
    redactor.retain_shown(&mut secrets, &rendered.text);
    let warnings = rendered.warnings(match plan.form {
        Form::Nested => "image.ociSpec.templateValues",
        Form::Legacy => "dockerfileTemplateValues",
    });
    Ok(Rendered {
        text: rendered.text,
        warnings,
        secrets,
    })
}

/// Reads the Secret with the template values. It may also hold binary entries for other uses.
fn secret_values(layout: &Layout, template: &str) -> Result<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for (name, bytes) in secret_files(&layout.path(paths::VALUES_SECRET))? {
        match decode(&bytes) {
            Ok(value) => _ = values.insert(name, value),
            Err(error) if template.contains(&name) => {
                bail!("failed to read the template value {name}: {error}");
            }
            Err(_) => {}
        }
    }
    Ok(values)
}
