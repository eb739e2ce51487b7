//! The names of the machine and of the Kairos versions that it is upgraded to.

/// The registry address. Image names include it, because kairos-agent does not use mirrors.
pub(super) const REGISTRY: &str = "10.99.0.1:5000";
/// The name of the node.
pub const NODE: &str = "machine";
/// The Kairos version that is installed on the machine.
pub const INSTALLED: &str = "v3.6.0";
/// A version that boots.
pub const NEXT: &str = "v3.7.0";
/// A version whose kernel finds no initrd.
pub const DOES_NOT_BOOT: &str = "v3.8.0";
/// A version that boots, but its kubelet, k0s or k3s exits at once.
pub const DOES_NOT_JOIN: &str = "v3.9.0";
/// Like [`DOES_NOT_JOIN`], and it has a file system in memory instead of the persistent partition.
pub const NOT_PERSISTENT: &str = "v3.6.2";
/// Another version that boots.
pub const LATEST: &str = "v3.10.0";
/// A version that joins the cluster, but on which no Pod starts.
pub const STARTS_NO_POD: &str = "v3.11.0";
/// A version that has a kernel setting which an application rejects. It also adds
/// [`PERSISTENT_FILE`].
pub const BREAKS_APPLICATION: &str = "v3.12.0";
/// A version whose kubelet exits at once, because of a drop-in in a persistent directory.
pub const BAD_DROP_IN: &str = "v3.6.1";
/// The path and the content of the file with the setting of [`BREAKS_APPLICATION`].
pub const BAD_SETTING: (&str, &str) = ("usr/lib/sysctl.d/99-memory.conf", "vm.swappiness = 99\n");
/// A file in one of the directories that Kairos copies to the persistent partition.
pub const PERSISTENT_FILE: &str = "etc/modprobe.d/of-bad-image.conf";

/// Returns the image name for a version.
pub fn image(version: &str) -> String {
    format!("{REGISTRY}/kairos:{version}")
}
