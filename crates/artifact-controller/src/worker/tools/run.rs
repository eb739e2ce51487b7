//! The subcommand `run`: runs the tools of one step with the arguments that the controller wrote,
//! without a shell.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Result;
use api_types::osartifact::WarningReason;
use clap::Args;
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use rustix::process::{Resource, getrlimit};

use super::instructions::Instructions;
use super::process::{ToolError, run_filtered};
use super::redact::Redactor;
use super::reuse;
use super::storage::with_usable_driver;
use crate::plan::tools::buildah::{DEFAULT_LIMIT, FILE_LIMIT, PROCESS_LIMIT};
use crate::plan::{Form, Plan, paths};
use crate::worker::fs::{
    Layout, clear_directory, create_directory, read_text, remove, secret_files, volume_content,
    with_path,
};
use crate::worker::inspect::system::is_kairos;
use crate::worker::inspect::{bootable, bundles, trusted_boot};
use crate::worker::prepare::customize::copy_tree;
use crate::worker::prepare::{build_args, overlay};
use crate::worker::report::{suspicious, warning_line};
use crate::worker::root::Root;

/// Separates one command from the next. No argument can equal it, because no value starts with `-`.
pub(crate) const THEN: &str = "--then";
/// The error of Go's HTTP client, and so of all tools, for a registry without TLS.
const NO_TLS: &str = "server gave HTTP response to HTTPS client";
/// Number of loop device files to create, which is more than a node uses at once.
const MAX_LOOP_DEVICES: u32 = 256;
/// The major device number of loop devices.
const LOOP: u32 = 7;
/// Makes `FROM golang` mean Docker Hub, as in Docker. The buildah image lists several registries,
/// and fails because it cannot ask which one to use. The image's own files in this directory win.
const SEARCH_FILE: &str = "/etc/containers/registries.conf.d/0-docker-hub.conf";
const SEARCH: &str = "unqualified-search-registries = [\"docker.io\"]\n";
/// The warning of a build that has reused the previous image.
const REUSED: &str = "The image of the previous build was reused, because its Dockerfile, context \
    and base images are unchanged. For newer packages, give the annotation build.kairos.io/rebuild \
    a new value.";

/// The commands to run, and the conditions for running them.
#[derive(Debug, Args)]
#[cfg_attr(test, derive(PartialEq))]
#[expect(clippy::struct_excessive_bools, reason = "command-line switches")]
pub(crate) struct Run {
    /// Do nothing if the root file system is already a Kairos system.
    #[arg(long)]
    unless_kairos: bool,
    /// Do nothing if this file does not exist.
    #[arg(long, value_name = "FILE")]
    if_exists: Option<PathBuf>,
    /// Empty this directory first. Can be repeated.
    #[arg(long, value_name = "DIRECTORY")]
    clear: Vec<PathBuf>,
    /// Remove this file first.
    #[arg(long, value_name = "FILE")]
    remove: Option<PathBuf>,
    /// Create the device files of all loop devices first.
    #[arg(long)]
    loop_devices: bool,
    /// Assemble the files to add to the ISO first.
    #[arg(long)]
    iso_overlay: bool,
    /// Omit output lines that quote a line of this file.
    #[arg(long, value_name = "FILE")]
    hide: Option<PathBuf>,
    /// Keep the instructions of the Dockerfile out of the log and the termination message.
    #[arg(long)]
    omit_instruction: bool,
    /// Instead of running the commands, write the previous build's image to this archive, if it was
    /// built from the same sources and base images.
    #[arg(long, value_name = "FILE")]
    reuse: Option<PathBuf>,
    /// Afterwards, record the sources and base images of the image.
    #[arg(long)]
    record_origin: bool,
    /// Afterwards, check that the bundles install something.
    #[arg(long)]
    check_bundles: bool,
    /// Afterwards, check that the system can boot in the requested way, even if nothing was done.
    #[arg(long)]
    check_system: bool,
    /// Afterwards, empty this directory, even if nothing was done. Can be repeated.
    #[arg(long, value_name = "DIRECTORY")]
    discard: Vec<PathBuf>,
    /// End the build, with the content of this file as the termination message.
    #[arg(long, value_name = "FILE")]
    finish_with: Option<PathBuf>,
    /// The commands with their arguments, separated by --then.
    #[arg(last = true, required = true)]
    commands: Vec<OsString>,
}

impl Run {
    /// Returns `true` if no other step follows.
    pub(crate) fn is_last(&self) -> bool {
        self.finish_with.is_some()
    }

    /// Runs the commands until one fails, and writes their redacted output to `log`. Returns the
    /// termination message.
    pub(crate) fn run(self, layout: &Layout, log: &mut impl Write) -> Result<String> {
        let plan = layout.plan()?;
        let mut message = String::new();
        if let Some(reason) = self.reason_to_skip(layout)? {
            writeln!(log, "nothing to do: {reason}")?;
        } else {
            self.set_up(layout)?;
            if self.iso_overlay {
                message += &overlay::iso(layout, &plan)?;
            }
            let redactor = self.redactor(layout, &plan)?;
            message += &match self.reuse_image(layout, &plan, &redactor, log)? {
                Some(warnings) => warning_line(WarningReason::ImageReused, REUSED) + &warnings,
                None => self.run_commands(layout, &plan, &redactor, log)?,
            };
        }
        if self.check_bundles {
            bundles::check(layout, &plan)?;
        }
        if self.iso_overlay {
            message += &overlay::unused_grub_settings(layout);
        }
        if self.check_system {
            message.extend(bootable::warning(layout, &plan)?.as_deref().map(suspicious));
            if plan.is_signed() {
                message.extend(trusted_boot::check(layout)?.map(suspicious));
            }
        }
        for directory in &self.discard {
            // This only frees space, so an error does not fail the build.
            if let Err(error) = clear_directory(directory) {
                writeln!(log, "{error}")?;
            }
        }
        if let Some(path) = &self.finish_with {
            message += &with_path("read", path, std::fs::read_to_string(path))?;
        }
        Ok(message)
    }

    fn set_up(&self, layout: &Layout) -> Result<()> {
        for directory in &self.clear {
            clear_directory(directory)?;
        }
        if let Some(path) = &self.remove {
            remove(path)?;
        }
        for directory in paths::SCRATCH_DIRECTORIES {
            create_directory(&layout.path(directory))?;
        }
        // Ignore errors. Only the buildah image has this directory, and if it is read-only, fully
        // qualified image names still work.
        std::fs::write(layout.path(SEARCH_FILE), SEARCH).ok();
        if self.loop_devices {
            create_loop_devices(&layout.path("/dev"));
        }
        Ok(())
    }

    /// Reuses the previous build's image if that is allowed and possible. Returns the warnings of
    /// its build, or `None` if the image has to be built.
    fn reuse_image(
        &self,
        layout: &Layout,
        plan: &Plan,
        redactor: &Redactor,
        log: &mut impl Write,
    ) -> Result<Option<String>> {
        let Some(archive) = &self.reuse else {
            return Ok(None);
        };
        let restored = reuse::restore(layout, plan, archive, redactor, log);
        let line = match &restored {
            Ok(_) => "reusing the previous build's image: same sources and base images".to_owned(),
            Err(reason) => format!("building the image: {reason}"),
        };
        // The name of a base image may be a value from a Secret.
        writeln!(log, "{}", redactor.redact(&line))?;
        Ok(restored.ok())
    }

    /// Returns the warnings of the tools.
    fn run_commands(
        &self,
        layout: &Layout,
        plan: &Plan,
        redactor: &Redactor,
        log: &mut impl Write,
    ) -> Result<String> {
        let args: Vec<OsString> = self
            .commands
            .iter()
            .map(|arg| resolve(layout, arg))
            .collect::<Result<_>>()?;
        let args = with_usable_driver(layout, &args, log)?;
        let mut reported = build_args::Reported::default();
        let result = args
            .split(|arg| arg == THEN)
            .try_for_each(|argv| run_filtered(argv, redactor, log, |line| reported.read(line)));
        let warnings = reported.warnings(plan);
        if let Err(mut error) = result {
            // A missing build argument is often the cause, so keep the warnings. They go first,
            // because the controller takes the last line as the error.
            if let Some(failure) = error.downcast_mut::<ToolError>() {
                let next_step = self.tls_next_step(plan, &failure.message);
                failure.message = format!(
                    "{warnings}{}{}",
                    failure.message,
                    next_step.unwrap_or_default()
                );
            }
            return Err(error);
        }
        if self.record_origin {
            reuse::record_origin(layout, plan, &warnings, redactor, log)?;
        }
        Ok(warnings)
    }

    /// Returns the sentence to append to a tool's error about a registry without TLS.
    fn tls_next_step(&self, plan: &Plan, error: &str) -> Option<String> {
        // Only the last step pushes.
        let field = match plan.form {
            Form::Nested if self.is_last() => "image.pushInsecureRegistry or ",
            Form::Nested => "image.pullInsecureRegistry or ",
            Form::Legacy => "",
        };
        error.contains(NO_TLS).then(|| {
            format!(
                ". To use a registry without TLS, set {field}the Helm value \
                 artifact.allowInsecureRegistries"
            )
        })
    }

    fn reason_to_skip(&self, layout: &Layout) -> Result<Option<String>> {
        let root = layout.path(paths::ROOT);
        if self.unless_kairos && with_path("read the release files of", &root, is_kairos(&root))? {
            return Ok(Some("the image is already a Kairos image".to_owned()));
        }
        let missing = self.if_exists.as_ref().filter(|path| !path.exists());
        Ok(missing.map(|path| format!("{} does not exist", path.display())))
    }

    /// Returns a filter for everything from Secrets that the tools may print: buildah prints each
    /// instruction, an instruction may print its environment, and AuroraBoot logs the cloud config.
    fn redactor(&self, layout: &Layout, plan: &Plan) -> Result<Redactor> {
        let mut redactor = Redactor::default();
        if self.omit_instruction {
            let read = |path| read_text(&layout.path(path), path);
            let is_conversion = self.commands.contains(&paths::CONVERT_DOCKERFILE.into());
            let built = if is_conversion {
                paths::CONVERT_DOCKERFILE
            } else {
                paths::DOCKERFILE
            };
            let instructions = Instructions::new(&read(built)?, &read(paths::DOCKERFILE)?);
            redactor.instructions = Some(instructions);
        }
        // Only the step that runs the user's instructions mounts the build Secrets.
        let mounted = Some(layout.path(paths::BUILD_SECRETS)).filter(|path| path.exists());
        let mounted = mounted.map(|path| secret_files(&path)).transpose()?;
        for (name, bytes) in mounted.unwrap_or_default() {
            // An instruction gets the bytes as they are, and the log shows them in this form.
            redactor.add_value(&name, &String::from_utf8_lossy(&bytes));
        }
        for (name, value) in layout.secret_values()? {
            redactor.add_value(&name, &value);
        }
        for variable in plan.image.build_env.iter().flatten() {
            let secret = variable
                .value_from
                .as_ref()
                .and_then(|from| from.secret_key_ref.as_ref());
            if let Some(value) = secret.and(std::env::var(&variable.name).ok()) {
                redactor.add_value(&variable.name, &value);
            }
        }
        if let Some(path) = &self.hide {
            let content = with_path("read", path, std::fs::read(path))?;
            redactor.add_file(&String::from_utf8_lossy(&content));
        }
        Ok(redactor)
    }
}

/// Replaces an argument that stands for something that only the worker knows.
fn resolve(layout: &Layout, arg: &OsString) -> Result<OsString> {
    let limit = |name: &str, resource| {
        let allowed = getrlimit(resource).maximum.unwrap_or(u64::MAX);
        let limit = allowed.min(DEFAULT_LIMIT);
        format!("{name}={limit}:{limit}").into()
    };
    Ok(match arg.to_str() {
        Some(paths::CONTEXT_VOLUME) => build_context(layout)?.into(),
        Some(FILE_LIMIT) => limit("nofile", Resource::Nofile),
        Some(PROCESS_LIMIT) => limit("nproc", Resource::Nproc),
        _ => arg.clone(),
    })
}

/// Returns the directory with the content of the context volume, so that `COPY .` does not copy the
/// kubelet's directories and symlinks. For `RUN --mount`, it is a copy, because buildah opens a
/// file for writing even to mount it read-only.
fn build_context(layout: &Layout) -> Result<PathBuf> {
    let content = volume_content(&layout.path(paths::CONTEXT_VOLUME));
    let dockerfile = layout.path(paths::DOCKERFILE);
    if !with_path("read", &dockerfile, std::fs::read_to_string(&dockerfile))?.contains("--mount") {
        return Ok(content);
    }
    let copy = layout.path(paths::CONTEXT_COPY);
    clear_directory(&copy)?;
    let root = with_path("open", &copy, Root::open(&copy))?;
    copy_tree(&content, &root, Path::new(""))?;
    Ok(copy)
}

/// Creates the missing device files of loop devices. A container has a copy of the node's `/dev`
/// from its start, so it lacks a device that the kernel adds later. Errors are ignored, because the
/// existing devices may be enough.
fn create_loop_devices(devices: &Path) {
    let mode = Mode::from_raw_mode(0o660);
    for number in 0..MAX_LOOP_DEVICES {
        let path = devices.join(format!("loop{number}"));
        let device = makedev(LOOP, number);
        mknodat(CWD, &path, FileType::BlockDevice, mode, device).ok();
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::Run;
    use crate::plan::run_option::RunOption;
    use crate::worker::StepArgs;

    #[test]
    fn every_planned_option_reaches_its_field() {
        let options: [RunOption; <RunOption as strum::EnumCount>::COUNT] = [
            RunOption::UnlessKairos,
            RunOption::IfExists("/condition"),
            RunOption::Clear("/cleared"),
            RunOption::Remove("/removed"),
            RunOption::LoopDevices,
            RunOption::IsoOverlay,
            RunOption::Hide("/hidden"),
            RunOption::OmitInstruction,
            RunOption::Reuse("/reused"),
            RunOption::RecordOrigin,
            RunOption::CheckBundles,
            RunOption::CheckSystem,
            RunOption::Discard("/discarded"),
            RunOption::FinishWith("/message"),
        ];
        let args = ["artifact-worker", "run"]
            .map(str::to_owned)
            .into_iter()
            .chain(options.into_iter().flat_map(RunOption::into_args))
            .chain(["--", "true"].map(str::to_owned));
        let StepArgs::Run(parsed) = StepArgs::try_parse_from(args).unwrap() else {
            panic!("expected the subcommand run");
        };
        let expected = Run {
            unless_kairos: true,
            if_exists: Some("/condition".into()),
            clear: vec!["/cleared".into()],
            remove: Some("/removed".into()),
            loop_devices: true,
            iso_overlay: true,
            hide: Some("/hidden".into()),
            omit_instruction: true,
            reuse: Some("/reused".into()),
            record_origin: true,
            check_bundles: true,
            check_system: true,
            discard: vec!["/discarded".into()],
            finish_with: Some("/message".into()),
            commands: vec!["true".into()],
        };
        assert_eq!(parsed, expected);
    }
}
