//! The steps of a build, in order. Each is a container of the builder Pod. Pure.

use crate::formats::{Format, output_steps};
use crate::paths;
use crate::plan::{Plan, Source};
use crate::step_name::StepName;
use crate::tools::command_line::{Argv, CommandLine, Pull};
use crate::tools::{auroraboot, buildah};

/// The name of the image in buildah's local storage.
pub(crate) const LOCAL_TAG: &str = "localhost/kairos-build:image";

/// A step of the build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Step {
    /// The name of the step.
    pub(crate) name: StepName,
    /// Options of `artifact-worker run`, which runs the commands.
    pub(crate) options: Argv,
    /// The commands to run, in this order. Empty for steps that the worker does itself.
    pub(crate) commands: Vec<Argv>,
}

fn step(name: StepName, options: &[&str], commands: Vec<Argv>) -> Step {
    Step {
        name,
        options: CommandLine::new(options).positional(&[]),
        commands,
    }
}

fn worker_command(subcommand: &str) -> Argv {
    CommandLine::new(&[paths::WORKER, subcommand]).positional(&[])
}

/// Returns the steps of `plan`. The user's importers are not included; they run before.
pub(crate) fn steps(plan: &Plan) -> Vec<Step> {
    let mut steps = vec![step(StepName::Prepare, &[], Vec::new())];
    plan.add_source(&mut steps);
    if let Some(first_tool) = steps.get_mut(1).filter(|_| plan.scratch_volume().is_some()) {
        // A failed build leaves files there, which this build would mistake for its own.
        let clear = ["--clear", paths::SCRATCH].map(str::to_owned);
        first_tool.options.extend(clear);
    }
    if let Some(name) = plan.archive.as_ref().filter(|_| plan.image.push) {
        let insecure = plan.image.push_insecure_registry;
        let push = buildah::push(LOCAL_TAG, name, plan.auth_file(), insecure);
        steps.push(step(StepName::PushImage, &[], vec![push]));
    }
    let pack = plan.packs().then(|| {
        let pack = plan.worker("pack", &[plan.archive_name()]);
        step(StepName::PackImage, &[], vec![pack])
    });
    let (before, after) = if plan.archive_has_changes {
        (None, pack)
    } else {
        (pack, None)
    };
    steps.extend(before);
    if plan.needs_root() {
        plan.add_changes(&mut steps);
    }
    steps.extend(after);
    steps.extend(
        output_steps(&plan.formats)
            .into_iter()
            .map(|name| plan.output(name)),
    );
    steps.push(step(StepName::Collect, &[], Vec::new()));
    steps
}

impl Plan {
    fn pull(&self) -> Pull<'static> {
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
    fn archive_name(&self) -> &str {
        self.archive.as_deref().unwrap_or(LOCAL_TAG)
    }

    /// Reports whether the user's Dockerfile has a build context.
    fn has_context(&self) -> bool {
        let dockerfile = self.dockerfile.as_ref();
        dockerfile.is_some_and(|dockerfile| dockerfile.build_context_volume.is_some())
    }

    /// Reports whether the image stays as the Dockerfile builds it, even if it is not a Kairos
    /// image.
    pub(crate) fn is_as_built(&self) -> bool {
        self.source == Source::Dockerfile && !self.needs_root()
    }

    /// Returns the step that may reuse the image of the previous build. Its archive must hold
    /// nothing but this image. Files of a build context are not compared.
    pub(crate) fn reuses_image_in(&self) -> Option<StepName> {
        let is_plain = self.archive.is_some() && !self.archive_is_changed();
        let builds = match self.source {
            Source::Dockerfile => StepName::BuildImage,
            Source::Image(_) | Source::Base(_) => StepName::ConvertImage,
        };
        (is_plain && !self.has_context()).then_some(builds)
    }

    /// Returns the step that builds an image from a Dockerfile, under these conditions.
    fn build(&self, name: StepName, conditions: &[&str]) -> Step {
        let (dockerfile, file) = match name {
            StepName::BuildImage => (paths::DOCKERFILE, paths::BUILT_ARCHIVE),
            _ => (paths::CONVERT_DOCKERFILE, paths::CONVERTED_ARCHIVE),
        };
        let is_first = name == StepName::BuildImage || self.source != Source::Dockerfile;
        let context = if self.has_context() && is_first {
            paths::CONTEXT_VOLUME
        } else {
            paths::EMPTY_CONTEXT
        };
        let commands = vec![
            buildah::build(dockerfile, context, LOCAL_TAG, &self.pull()),
            buildah::archive(LOCAL_TAG, file, self.archive_name()),
        ];
        let mut step = step(name, conditions, commands);
        if self.image.storage_volume.is_some() && is_first {
            // Layers of earlier builds would fill the volume, and hide newer base images.
            step.options
                .extend(["--clear", paths::STORAGE].map(str::to_owned));
        }
        if self.reuses_image_in() == Some(name) {
            step.options.push("--reuse".to_owned());
        }
        if self.may_quote_secrets(name) {
            step.options.push("--withhold-error".to_owned());
        }
        step
    }

    /// Returns the step that unpacks an image to the root file system, under these conditions.
    fn unpack(&self, name: StepName, image: &str, conditions: &[&str]) -> Step {
        let mut commands = vec![auroraboot::unpack(image, &self.pull())];
        // Without `arch`, AuroraBoot finds out the image's architecture, but signs for the node's.
        if self.files.arch.is_some() || self.is_signed() {
            commands.push(self.worker("check-architecture", &[]));
        }
        let options = [conditions, &["--clear", paths::ROOT]].concat();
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
                if self.is_as_built() {
                    return;
                }
                auroraboot::archive(paths::BUILT_ARCHIVE)
            }
        };
        steps.push(self.unpack(StepName::UnpackImage, &image, &[]));
        steps.push(self.build(StepName::ConvertImage, &["--unless-kairos"]));
        let condition = ["--if-exists", paths::CONVERTED_ARCHIVE];
        steps.push(self.unpack(StepName::UnpackConverted, &converted, &condition));
    }

    /// Adds the steps that change the root file system.
    fn add_changes(&self, steps: &mut Vec<Step>) {
        let unpack = |bundle| auroraboot::unpack(&auroraboot::registry(bundle), &self.pull());
        let unpacks: Vec<Argv> = self
            .files
            .bundles
            .iter()
            .flatten()
            .map(|bundle| unpack(bundle))
            .collect();
        if !unpacks.is_empty() {
            steps.push(step(StepName::UnpackBundles, &[], unpacks));
        }
        let changes_release =
            self.files.os_release.is_some() || self.files.kairos_release.is_some();
        if changes_release || self.files.overlay_rootfs_volume.is_some() {
            let customize = worker_command("customize");
            steps.push(step(StepName::Customize, &[], vec![customize]));
        }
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
        let cloud_config = files.cloud_config_ref.as_ref().map(|_| paths::CLOUD_CONFIG);
        // AuroraBoot writes the cloud config into its log. Steps without the flag for it get it in
        // an overlay or in the ISO.
        let hide = ["--hide", paths::CLOUD_CONFIG];
        let mut options = if cloud_config.is_some() {
            hide.to_vec()
        } else {
            Vec::new()
        };
        let commands = match name {
            StepName::BuildIso => {
                let has_overlay = files.overlay_iso_volume.is_some() || files.grub_config.is_some();
                let overlay = has_overlay.then_some(paths::ISO_OVERLAY);
                let mut commands = Vec::from_iter(overlay.map(|_| worker_command("iso-overlay")));
                commands.push(auroraboot::build_iso(cloud_config, overlay, self.arch()));
                commands
            }
            StepName::BuildCloudImage => {
                options.push("--loop-devices");
                vec![auroraboot::disk(
                    &self.disk_settings,
                    cloud_config,
                    self.arch(),
                )]
            }
            StepName::BuildUki => {
                let signed = |format: &Format| match format {
                    Format::UkiIso => {
                        let overlay = Some(paths::UKI_OVERLAY);
                        Some(auroraboot::uki("iso", paths::UKI, overlay))
                    }
                    Format::UkiContainer => Some(auroraboot::uki("container", paths::UKI, None)),
                    Format::UkiEfi => Some(auroraboot::uki("uki", paths::UKI_EFI, None)),
                    _ => None,
                };
                let has_iso = self.formats.contains(&Format::UkiIso);
                let overlay = has_iso.then(|| worker_command("signed-iso-overlay"));
                let builds = self.formats.iter().filter_map(signed);
                overlay.into_iter().chain(builds).collect()
            }
            _ => {
                vec![auroraboot::netboot()]
            }
        };
        step(name, &options, commands)
    }
}
