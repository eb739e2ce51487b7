//! The steps of a build, in order. Each is a container of the builder Pod. Pure.

use api_types::osartifact::OciSpec;

use super::formats::{Format, output_steps};
use super::run_option::RunOption;
use super::step_name::StepName;
use super::tools::auroraboot::Overlays;
use super::tools::command_line::{Argv, CommandLine, Pull};
use super::tools::{auroraboot, buildah};
use super::{Plan, Source, paths};

/// The name of the image in buildah's local storage.
pub(crate) const LOCAL_TAG: &str = "localhost/kairos-build:image";

/// A step of the build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// The name of the step.
    pub(crate) name: StepName,
    /// Options of `artifact-worker run`, which runs the commands.
    pub(crate) options: Vec<RunOption>,
    /// The commands to run, in this order. Empty for steps that the worker does itself.
    pub(crate) commands: Vec<Argv>,
}

fn step(name: StepName, options: &[RunOption], commands: Vec<Argv>) -> Step {
    Step {
        name,
        options: options.to_vec(),
        commands,
    }
}

fn worker_command(subcommand: &str) -> Argv {
    CommandLine::new(&[paths::WORKER, subcommand]).positional(&[])
}

/// Returns the steps of `plan`. The user's importers are not included; they run before.
pub(crate) fn steps(plan: &Plan) -> Vec<Step> {
    let mut steps = vec![step(StepName::Prepare, &[], Vec::new())];
    steps.extend(plan.unpack_bundles());
    plan.add_source(&mut steps);
    if plan.has_changes() {
        let customize = worker_command("customize");
        steps.push(step(StepName::Customize, &[], vec![customize]));
    }
    if plan.scratch_volume().is_some()
        && let Some(first_tool) = steps.get_mut(1)
    {
        // A killed build may have left files in the scratch volume, which this build would mistake
        // for its own.
        first_tool.options.push(RunOption::Clear(paths::SCRATCH));
    }
    if let Some(completes_system) = steps.last_mut() {
        completes_system.options.push(RunOption::CheckSystem);
    }
    let outputs = output_steps(&plan.formats);
    steps.extend(outputs.into_iter().map(|name| plan.output(name)));
    if plan.needs_packing() {
        let pack = plan.worker("pack", &[plan.archive_name()]);
        steps.push(step(StepName::PackImage, &[], vec![pack]));
    }
    if plan.needs_root()
        && let Some(reads_root_last) = steps.last_mut()
    {
        reads_root_last
            .options
            .push(RunOption::Discard(paths::ROOT));
    }
    steps.push(step(StepName::Collect, &[], Vec::new()));
    steps.extend(plan.image.push.then(|| plan.push()));
    steps
}

impl Plan {
    /// Returns the options for pulling images.
    pub(crate) fn pull(&self) -> Pull<'static> {
        Pull {
            arch: self.arch(),
            insecure: self.image.pull_insecure_registry,
            auth_file: self.auth_file(),
        }
    }

    fn auth_file(&self) -> Option<&'static str> {
        (!self.pull_secrets.is_empty()).then_some(paths::REGISTRY_AUTH_FILE)
    }

    /// Returns the name of the image inside archives between the steps.
    pub(crate) fn archive_name(&self) -> &str {
        self.archive.as_deref().unwrap_or(LOCAL_TAG)
    }

    /// Returns `true` if the user's Dockerfile has a build context.
    pub(crate) fn has_context(&self) -> bool {
        let dockerfile = self.dockerfile.as_ref();
        dockerfile.is_some_and(|dockerfile| dockerfile.build_context_volume.is_some())
    }

    /// Returns `true` if the image stays as the Dockerfile builds it, even if it is not a Kairos
    /// image.
    pub(crate) fn skips_conversion(&self) -> bool {
        self.source == Source::Dockerfile && !self.needs_root()
    }

    /// Returns the first step that runs buildah. If the user has given instructions, this step runs
    /// them.
    pub(crate) fn first_build(&self) -> StepName {
        match self.source {
            Source::Dockerfile => StepName::BuildImage,
            Source::Image(_) | Source::Base(_) => StepName::ConvertImage,
        }
    }

    /// Returns the step that may reuse the image of the previous build. Returns `None` if the image
    /// is not an output. `worker/tools/reuse.rs` explains the mechanism.
    pub(crate) fn reuses_image_in(&self) -> Option<StepName> {
        self.archive.is_some().then(|| self.first_build())
    }

    /// Returns the step that builds an image from a Dockerfile, under these conditions.
    fn build(&self, name: StepName, conditions: &[RunOption]) -> Step {
        let (dockerfile, file) = match name {
            StepName::BuildImage => (paths::DOCKERFILE, paths::BUILT_ARCHIVE),
            _ => (paths::CONVERT_DOCKERFILE, paths::CONVERTED_ARCHIVE),
        };
        let is_first = name == self.first_build();
        let inputs = match &self.dockerfile {
            Some(inputs) if is_first => inputs,
            _ => &OciSpec::default(),
        };
        let context = if self.has_context() && is_first {
            paths::CONTEXT_VOLUME
        } else {
            paths::EMPTY_CONTEXT
        };
        // The history of an image shows each instruction to everyone who can pull the image.
        let omits_history = self.has_secret_instructions();
        let commands = vec![
            buildah::build(
                dockerfile,
                context,
                LOCAL_TAG,
                inputs,
                omits_history,
                &self.pull(),
            ),
            buildah::archive(LOCAL_TAG, file, self.archive_name()),
        ];
        let mut step = step(name, conditions, commands);
        if self.image.storage_volume.is_some() && is_first {
            // Layers of a build that was killed would hide newer base images.
            step.options.push(RunOption::Clear(paths::STORAGE));
        }
        if self.reuses_image_in() == Some(name) {
            step.options.push(RunOption::Reuse(file));
        }
        if self.reuses_image_in().is_some() {
            step.options.push(RunOption::RecordOrigin);
        }
        if name == StepName::ConvertImage && self.needs_root() {
            // Free the space for AuroraBoot. buildah's storage is no longer needed, because a push
            // loads the image from its archive. The temporary files include the directories of `RUN
            // --mount=type=cache`.
            step.options.extend([
                RunOption::Discard(paths::STORAGE),
                RunOption::Discard(paths::TMP),
            ]);
        }
        if self.may_quote_secrets(name) {
            step.options.push(RunOption::OmitInstruction);
        }
        step
    }

    /// Returns the step that unpacks an image to the root file system, under these conditions.
    fn unpack(&self, name: StepName, image: &str, conditions: &[RunOption]) -> Step {
        let mut commands = vec![auroraboot::unpack(image, paths::ROOT, &self.pull())];
        // Without `arch`, AuroraBoot detects the image's architecture. It always signs for the
        // node's architecture, though, so a signed image is checked too.
        if self.files.arch.is_some() || self.is_signed() {
            commands.push(self.worker("check-architecture", &[]));
        }
        let options = [conditions, &[RunOption::Clear(paths::ROOT)]].concat();
        step(name, &options, commands)
    }

    /// Adds the steps that lead from the source to the root file system of a Kairos image.
    fn add_source(&self, steps: &mut Vec<Step>) {
        let converted = auroraboot::archive(paths::CONVERTED_ARCHIVE);
        let image = match &self.source {
            Source::Base(_) => {
                steps.push(self.build(StepName::ConvertImage, &[]));
                if self.needs_root() {
                    steps.push(self.unpack(StepName::UnpackImage, &converted, &[]));
                }
                return;
            }
            Source::Image(image) => auroraboot::registry(image),
            Source::Dockerfile => {
                steps.push(self.build(StepName::BuildImage, &[]));
                if self.skips_conversion() {
                    return;
                }
                auroraboot::archive(paths::BUILT_ARCHIVE)
            }
        };
        steps.push(self.unpack(StepName::UnpackImage, &image, &[]));
        // A conversion reads neither the root file system nor the built archive, and replaces both,
        // so they are removed first.
        let options = [
            RunOption::UnlessKairos,
            RunOption::Clear(paths::ROOT),
            RunOption::Remove(paths::BUILT_ARCHIVE),
        ];
        steps.push(self.build(StepName::ConvertImage, &options));
        let condition = [RunOption::IfExists(paths::CONVERTED_ARCHIVE)];
        steps.push(self.unpack(StepName::UnpackConverted, &converted, &condition));
    }

    /// Returns the step that unpacks the bundles, if there are any.
    fn unpack_bundles(&self) -> Option<Step> {
        let commands: Vec<Argv> = self
            .bundles()
            .iter()
            .map(|bundle| auroraboot::registry(bundle))
            .enumerate()
            .map(|(index, image)| auroraboot::unpack(&image, &paths::bundle(index), &self.pull()))
            .collect();
        (!commands.is_empty()).then(|| {
            step(
                StepName::UnpackBundles,
                &[RunOption::CheckBundles],
                commands,
            )
        })
    }

    /// Returns the step that pushes the finished archive, so that the registry and the volume have
    /// the same image.
    fn push(&self) -> Step {
        let name = self.archive_name();
        let archive = format!("docker-archive:{}/{}", paths::ARTIFACTS, self.image_file());
        let load = Pull {
            arch: self.arch(),
            ..Pull::default()
        };
        let insecure = self.image.push_insecure_registry;
        let commands = vec![
            buildah::pull(&archive, &load),
            buildah::push(name, name, self.auth_file(), insecure),
        ];
        let options = [RunOption::FinishWith(paths::PUSHED_DIGEST)];
        step(StepName::PushImage, &options, commands)
    }

    /// Returns a worker command with the architecture of the output.
    fn worker(&self, command: &str, args: &[&str]) -> Argv {
        CommandLine::new(&[paths::WORKER, command])
            .flag_if("--arch", self.arch())
            .positional(args)
    }

    /// Returns a step that creates files from the root file system.
    fn output(&self, name: StepName) -> Step {
        let files = &self.files;
        let has_config = files.cloud_config_ref.is_some();
        let mut options = Vec::new();
        if has_config {
            // AuroraBoot writes the cloud config into its log. This also applies to steps without
            // `--cloud-config`, which get the cloud config in an overlay.
            options.push(RunOption::Hide(paths::CLOUD_CONFIG));
        }
        let commands = match name {
            StepName::BuildIso => {
                let has_overlay = files.overlay_iso_volume.is_some() || files.grub_config.is_some();
                let overlays = Overlays {
                    iso: has_overlay.then_some(paths::ISO_OVERLAY),
                    root: if files.iso { self.live_overlay() } else { None },
                };
                if has_overlay || overlays.root.is_some() {
                    options.push(RunOption::IsoOverlay);
                }
                let config = has_config.then_some(paths::CLOUD_CONFIG_TEMPLATE);
                vec![auroraboot::build_iso(
                    paths::ISO,
                    config,
                    overlays,
                    self.arch(),
                )]
            }
            StepName::BuildCloudImage => {
                options.push(RunOption::LoopDevices);
                vec![auroraboot::disk(self)]
            }
            StepName::BuildUki => {
                let signed = |format: &Format| match format {
                    Format::UkiIso => {
                        let overlays = Overlays {
                            iso: Some(paths::UKI_OVERLAY),
                            root: self.live_overlay(),
                        };
                        Some(auroraboot::uki("iso", paths::UKI, overlays))
                    }
                    Format::UkiContainer => Some(auroraboot::uki(
                        "container",
                        paths::UKI,
                        Overlays::default(),
                    )),
                    _ => None,
                };
                let has_iso = self.formats.contains(&Format::UkiIso);
                let has_efi = self.formats.contains(&Format::UkiEfi) || self.pushes_signed_files();
                has_iso
                    .then(|| worker_command("signed-iso-overlay"))
                    .into_iter()
                    .chain(self.formats.iter().filter_map(signed))
                    .chain(
                        has_efi
                            .then(|| auroraboot::uki("uki", paths::UKI_EFI, Overlays::default())),
                    )
                    .collect()
            }
            // The system on this build's ISO has SSH keys from the cloud config. The files for
            // network boot must not, because machines download them without a password.
            _ if has_config && files.iso => {
                options.push(RunOption::Discard(paths::PLAIN_ISO));
                vec![
                    auroraboot::build_iso(paths::PLAIN_ISO, None, Overlays::default(), self.arch()),
                    auroraboot::netboot(paths::PLAIN_ISO_FILE),
                ]
            }
            _ => vec![auroraboot::netboot(paths::ISO_FILE)],
        };
        step(name, &options, commands)
    }
}
