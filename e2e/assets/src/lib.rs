//! Provides the binaries, Debian packages and root file systems that test clusters need, without
//! Docker or an image registry. `e2e` uses it to start clusters, and `xtask` to fetch everything
//! before the tests start. It has no Kubernetes client, so that it compiles quickly and downloads
//! can run while cargo builds the rest of the workspace.
//!
//! [`tool()`] is the main entry point. It looks up a [`Tool`] in the table in `tool.rs`, and gets
//! the binary from the source that the table names:
//!
//! | source | module | used for |
//! | --- | --- | --- |
//! | a conda-forge package | `conda` | prebuilt releases, and Go if the machine has no recent one |
//! | a Debian package, unpacked but not installed | `debian` | binaries that Debian ships |
//! | a Go build of a module in `e2e/tools` | `build` | all others |
//!
//! [`tool_for`] builds another Kubernetes version, from a module that `kubernetes` generates. The
//! real Kairos binaries ([`kairos_binary`]) and each [`Distribution`] are opt-in: the developer
//! supplies them.
//!
//! Real nodes need more, and require root. [`real_nodes_possible`] installs their packages and
//! checks the kernel, [`root_file_system`] builds their Debian system, and [`control_groups`] finds
//! the cgroup hierarchies.
//!
//! Downloads and builds are kept in [`cache_directory`], outside the checkout. Concurrent test
//! processes share it: each entry is written under a temporary name and renamed when complete, so a
//! killed run leaves no entry that appears finished. All functions block, some for minutes on a
//! cold cache, so async callers use `spawn_blocking`.

#![allow(
    clippy::missing_errors_doc,
    reason = "only tests call this, and they print the error"
)]

mod apt;
mod build;
mod buildah;
mod cache;
mod command;
mod conda;
pub mod control_groups;
mod debian;
mod distribution;
mod host;
mod kairos;
mod kubernetes;
mod progress;
mod renovate;
pub mod requirements;
pub mod root_file_system;
mod supported;
mod tool;

use std::path::PathBuf;
use std::thread;

use anyhow::{Context, bail};

pub use apt::{apt_install, has_apt};
pub use buildah::{BUILDAH_VERSION, buildah_files};
pub use cache::{CACHE_VARIABLE, READ_ONLY_CACHE_VARIABLE, cache_directory};
pub use command::{Run, check_output};
pub use conda::{CONDA_CLIENT_VARIABLES, conda_binary, ensure_conda_client};
pub use debian::{debian_binary, faketime, file as debian_file};
pub use distribution::{Distribution, K0S, K3S, Release};
pub use host::{is_root, lower_priority, temporary_directory};
pub use kairos::{
    KAIROS_TOOLS_VARIABLE, KairosTools, copy_image, installed_kairos_init, kairos_binary,
    kairos_tools,
};
pub use progress::{Progress, Visibility, print, progress, set_progress, with_progress};
pub use renovate::renovate;
pub use supported::{Reason, real_nodes_possible, supported};
pub use tool::{CONTROL_PLANE, KUBERNETES_VERSION, NEWEST_KUBERNETES, NODE, OTHERS, Tool};

use build::Module;
use tool::{CONDA_ETCD_VERSION, Package};

/// Returns the path of a tool's binary. Downloads or builds the binary if it is missing, which
/// blocks.
pub fn tool(tool: Tool) -> anyhow::Result<PathBuf> {
    tool_for(tool, None)
}

/// Like [`tool()`], for a cluster of this Kubernetes version: `v1.33.5`, or `v1.33` (also
/// `v1.33.x`) for its newest patch release. Go builds Kubernetes and containerd 2 for it.
pub fn tool_for(tool: Tool, kubernetes: Option<&str>) -> anyhow::Result<PathBuf> {
    let source = tool.source();
    if tool == Tool::Etcd && !has_apt() {
        return conda_binary("etcd", CONDA_ETCD_VERSION, source.binary);
    }
    let must_build = kubernetes.is_some() && source.go.is_some();
    match source.package {
        Some(Package::Debian(package, release)) if !must_build => {
            let path = format!("usr/bin/{}", source.binary);
            return debian::file(release, package, &path);
        }
        Some(Package::Conda(package, version)) if !must_build => {
            return conda_binary(package, version, source.binary);
        }
        _ => {}
    }
    let package = source
        .go
        .with_context(|| format!("{} has no source", source.binary))?;
    let module = if package.module == "kubernetes" {
        kubernetes::module(kubernetes.unwrap_or(KUBERNETES_VERSION))?
    } else {
        Module::committed(package.module)
    };
    build::ensure(tool, &package, &module)
}

/// Gets the binaries of these tools, so that nothing waits for them later.
pub fn get(tools: &[Tool]) -> anyhow::Result<()> {
    tools.iter().try_for_each(|needed| tool(*needed).map(drop))
}

/// Gets the binaries that tests without real nodes use, so that no test waits for them.
pub fn get_cluster_binaries() -> anyhow::Result<()> {
    get(&CONTROL_PLANE)?;
    get(&OTHERS)?;
    debian_binary("prometheus", "prometheus")?;
    debian_binary("prometheus-alertmanager", "amtool")?;
    faketime()?;
    get(&[Tool::ArgoCd])
}

/// Gets the additional binaries that tests with real nodes use. Needs no root.
pub fn get_node_binaries() -> anyhow::Result<()> {
    get(&NODE)?;
    get(&[Tool::Ctr])?;
    buildah_files().map(drop)
}

/// Builds the root file systems and installs the packages that tests with real nodes use. Needs
/// root.
pub fn get_root_file_systems() -> anyhow::Result<()> {
    apt_install(&["skopeo", "strace"])?;
    let cache = cache_directory()?;
    root_file_system::directory(&cache)?;
    for packages in [root_file_system::BUILD_TOOLS, root_file_system::WEB_TOOLS] {
        root_file_system::unpacked(&cache, packages)?;
    }
    Ok(())
}

/// Runs `work` and `other` concurrently, because each of them often waits for downloads or for a
/// single compiler.
pub fn concurrently<T>(
    other: impl FnOnce() -> anyhow::Result<()> + Send,
    work: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    thread::scope(|scope| {
        // Shown at once, because `work` can take minutes.
        let show = |error: &anyhow::Error| progress(format!("error: {error:#}"));
        let other = scope.spawn(move || other().inspect_err(show));
        let done = work()?;
        match other.join() {
            Ok(result) => result.map(|()| done),
            Err(_) => bail!("a thread of the preparation or the tests has panicked"),
        }
    })
}
