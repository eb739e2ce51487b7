//! Says what in a build can contain the content of a Secret or of a volume. Pure.

use super::formats::Format;
use super::step_name::StepName;
use super::{Plan, paths};

impl Plan {
    /// Returns `true` if the Dockerfile or a template value comes from a Secret.
    pub(crate) fn has_secret_instructions(&self) -> bool {
        self.dockerfile.as_ref().is_some_and(|dockerfile| {
            dockerfile.reference.is_some() || dockerfile.template_values_from.is_some()
        })
    }

    /// Returns `true` if the step's errors may quote a Secret, because buildah quotes the
    /// instruction that failed. Redaction misses a value that the template has transformed, so such
    /// an instruction must stay out of the status.
    pub(crate) fn may_quote_secrets(&self, step: StepName) -> bool {
        self.has_secret_instructions()
            && matches!(step, StepName::BuildImage | StepName::ConvertImage)
    }

    /// Returns `true` if the files of this format can contain nothing from a Secret or a volume.
    /// Pull Secrets and CA certificates do not count, because only the tools read them.
    pub(crate) fn is_public(&self, format: Format) -> bool {
        let has_config = self.files.cloud_config_ref.is_some();
        let adds_secret = match format {
            Format::NetbootScript => return true,
            Format::Netboot => false,
            Format::Image => self.pushes_signed_files(),
            Format::Iso => has_config || self.files.overlay_iso_volume.is_some(),
            Format::CloudImage | Format::Qcow2 | Format::AzureImage | Format::GceImage => {
                has_config
            }
            // They contain files from the volume with the keys.
            Format::UkiIso | Format::UkiContainer | Format::UkiEfi => true,
        };
        !adds_secret && !self.has_secret_system()
    }

    fn has_secret_system(&self) -> bool {
        let has_secret_variable = self
            .image
            .build_env
            .iter()
            .flatten()
            .filter_map(|variable| variable.value_from.as_ref())
            .any(|source| source.secret_key_ref.is_some());
        self.has_secret_instructions()
            || !self.build_secrets().is_empty()
            || self.has_context()
            || self.files.overlay_rootfs_volume.is_some()
            || self.builds_image() && has_secret_variable
    }

    /// Returns the directory with the files that protect the live system of an ISO, if the ISO has
    /// a cloud config. `worker/prepare/live_system.rs` writes them.
    pub(crate) fn live_overlay(&self) -> Option<&'static str> {
        let has_iso = self.files.iso || self.formats.contains(&Format::UkiIso);
        (has_iso && self.files.cloud_config_ref.is_some()).then_some(paths::LIVE_OVERLAY)
    }
}
