//! Paths inside the containers of a builder Pod. The controller and the worker both use them.

/// The directory that all containers of the build share: an emptyDir.
pub(crate) const BUILD: &str = "/build";
/// The directory with our executables. It comes first in the tools' `PATH`.
pub(crate) const BIN: &str = "/build/bin";
/// The worker binary, copied here so that containers with the tools' images can run it.
pub(crate) const WORKER: &str = "/build/bin/artifact-worker";
/// The plan of the build.
pub(crate) const PLAN: &str = "/build/plan.json";
/// The root file system of the image to build.
pub(crate) const ROOT: &str = "/build/rootfs";
/// An empty build context, for Dockerfiles without a context volume.
pub(crate) const EMPTY_CONTEXT: &str = "/build/context";
/// The rendered Dockerfile.
pub(crate) const DOCKERFILE: &str = "/build/dockerfiles/Dockerfile";
/// The Dockerfile that converts an image to Kairos.
pub(crate) const CONVERT_DOCKERFILE: &str = "/build/dockerfiles/Dockerfile.convert";
/// The values from a Secret that the Dockerfile contains, as JSON, so that they can be redacted.
pub(crate) const SECRET_VALUES: &str = "/build/dockerfiles/secret-values.json";
/// The directory for large temporary files. It is on the user's volume, if the spec names one.
pub(crate) const SCRATCH: &str = "/build/scratch";
/// The directories in [`SCRATCH`] that the tools expect to exist.
pub(crate) const SCRATCH_DIRECTORIES: [&str; 7] = [IMAGES, ISO, NETBOOT, DISK, UKI, SIGNED, TMP];
/// Image archives between the steps: as built, as converted, as packed.
pub(crate) const IMAGES: &str = "/build/scratch/images";
/// The image that the Dockerfile built.
pub(crate) const BUILT_ARCHIVE: &str = "/build/scratch/images/built.tar";
/// The image after its conversion.
pub(crate) const CONVERTED_ARCHIVE: &str = "/build/scratch/images/converted.tar";
/// The image with the root file system after all changes.
pub(crate) const PACKED_ARCHIVE: &str = "/build/scratch/images/packed.tar";
/// The files of [`ROOT`] that differ from the image, each followed by a null byte.
pub(crate) const CHANGED_FILES: &str = "/build/scratch/images/changed";
/// The unpacked bundles, see [`bundle`].
const BUNDLES: &str = "/build/scratch/bundles";
/// A writable copy of the build context.
pub(crate) const CONTEXT_COPY: &str = "/build/scratch/context";
/// [`IMAGE_SOURCES`] and the base images, as JSON, once the image is built.
pub(crate) const IMAGE_ORIGIN: &str = "/build/image-origin.json";
/// A hash of what the image is built from, apart from its base images.
pub(crate) const IMAGE_SOURCES: &str = "/build/image-sources";
/// The images and layers of buildah.
pub(crate) const STORAGE: &str = "/build/storage";
/// State of buildah while it runs.
pub(crate) const RUN_STORAGE: &str = "/build/storage-run";
/// Files to add to the ISO.
pub(crate) const ISO_OVERLAY: &str = "/build/scratch/overlay-iso";
/// Files to add to the live system of an ISO that has a cloud config.
pub(crate) const LIVE_OVERLAY: &str = "/build/scratch/overlay-live";
/// Lines that our wrapper of xorriso appends to the boot menu of the ISO.
pub(crate) const GRUB_SETTINGS: &str = "/build/grub-settings.cfg";
/// The directory in which the ISO is built.
pub(crate) const ISO: &str = "/build/scratch/iso";
/// Name of the ISO in [`ISO`], without its extension.
pub(crate) const ISO_NAME: &str = "installer";
/// The ISO as AuroraBoot builds it.
pub(crate) const ISO_FILE: &str = "/build/scratch/iso/installer.iso";
/// Like [`ISO`] and [`ISO_FILE`], for an ISO from which only the files for network boot are taken.
pub(crate) const PLAIN_ISO: &str = "/build/scratch/plain-iso";
pub(crate) const PLAIN_ISO_FILE: &str = "/build/scratch/plain-iso/installer.iso";
/// Files for network boot, as AuroraBoot writes them.
pub(crate) const NETBOOT: &str = "/build/scratch/netboot";
/// Prefix of the names of these files.
pub(crate) const NETBOOT_NAME: &str = "net";
/// The iPXE script that boots these files.
pub(crate) const NETBOOT_SCRIPT: &str = "/build/net.ipxe";
/// The directory in which AuroraBoot builds the raw disk, with a file name that it chooses.
pub(crate) const DISK: &str = "/build/scratch/disk";
/// The directory in which signed images are built.
pub(crate) const UKI: &str = "/build/scratch/uki";
/// Name of the signed ISO in [`UKI`], without its extension.
pub(crate) const UKI_NAME: &str = "signed";
/// The files that make an image an upgrade image for Trusted Boot: only [`UKI_EFI`].
pub(crate) const SIGNED: &str = "/build/scratch/signed";
/// The directory with the signed EFI files, under the name that the node agent expects.
pub(crate) const UKI_EFI: &str = "/build/scratch/signed/trusted-boot";
/// Files to add to the signed ISO, with the cloud config.
pub(crate) const UKI_OVERLAY: &str = "/build/scratch/overlay-uki";
/// The digest of the image that was pushed.
pub(crate) const PUSHED_DIGEST: &str = "/build/scratch/images/pushed";
/// Temporary files of the tools: their `TMPDIR`.
pub(crate) const TMP: &str = "/build/scratch/tmp";
/// The cloud config as a plain file. A mounted Secret contains symlinks, which tools would copy as
/// such.
pub(crate) const CLOUD_CONFIG: &str = "/build/cloud-config.yaml";
/// The same or the default cloud config, escaped for AuroraBoot, which renders it as a template.
pub(crate) const CLOUD_CONFIG_TEMPLATE: &str = "/build/cloud-config.template";

/// Directory with the merged registry credentials, in memory.
pub(crate) const REGISTRY_AUTH: &str = "/registry-auth";
/// The file with the credentials. Some tools get its directory instead.
pub(crate) const REGISTRY_AUTH_FILE: &str = "/registry-auth/config.json";

/// The volume with the finished files.
pub(crate) const ARTIFACTS: &str = "/artifacts";

/// The Secret with the Dockerfile, mounted as the file `Dockerfile`.
pub(crate) const DOCKERFILE_SECRET: &str = "/kairos/dockerfile";
/// The Secret with template values, one file per value.
pub(crate) const VALUES_SECRET: &str = "/kairos/values";
/// The Secrets that the Dockerfile may mount, one file per ID.
pub(crate) const BUILD_SECRETS: &str = "/kairos/build-secrets";
/// The whole volume of `image.storageVolume`, for removing the build's directory.
pub(crate) const STORAGE_VOLUME: &str = "/kairos/storage-volume";
/// The whole volume of `artifacts.rootfsVolume`, for removing the build's directory.
pub(crate) const ROOTFS_VOLUME: &str = "/kairos/rootfs-volume";
/// The Secret with the cloud config, mounted as the file `cloud-config.yaml`.
pub(crate) const CLOUD_CONFIG_SECRET: &str = "/kairos/cloud-config";
/// Secrets with registry credentials, one directory each.
pub(crate) const PULL_SECRETS: &str = "/kairos/pull-secrets";
/// The user's volume with files for the ISO.
pub(crate) const ISO_OVERLAY_VOLUME: &str = "/kairos/overlay-iso";
/// The user's volume with files for the root file system.
pub(crate) const ROOT_OVERLAY_VOLUME: &str = "/kairos/overlay-rootfs";
/// The user's volume with the keys that sign images.
pub(crate) const KEYS: &str = "/kairos/keys";
/// The user's volume with CA certificates.
pub(crate) const CERTIFICATES: &str = "/kairos/certificates";
/// The user's volume with the build context.
pub(crate) const CONTEXT_VOLUME: &str = "/kairos/context";

/// The file with the termination message of a container.
pub(crate) const TERMINATION_LOG: &str = "/dev/termination-log";

/// Returns the directory with the files of the bundle at this index of the spec.
pub(crate) fn bundle(index: usize) -> String {
    format!("{BUNDLES}/{index}")
}
