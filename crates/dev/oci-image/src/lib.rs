//! Builds container images in the OCI image format from local files, without a container engine.
//! Builds are reproducible: the same files and settings produce the same bytes.
//!
//! - [`Image`]: one layer of files, links and directories, and the defaults for containers.
//! - [`Blobs`]: a finished image, for a registry.
//! - [`archive`]: an image as one file, which `docker load`, `podman load`, `skopeo`, `ctr images
//!   import` and `kind load image-archive` read.
//!
//! The types of the crate `oci-spec` contain hash maps, which would change the digest on every run.

#![allow(
    clippy::missing_errors_doc,
    reason = "only tests call this, and they print the error"
)]

pub mod archive;
mod image;

pub use image::{
    Blobs, Compression, Image, ImageConfig, MANIFEST_TYPE, digest, hex_digest, tar_gzip,
};
