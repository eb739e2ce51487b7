//! Makes a Kairos node boot its passive image from the next boot until the next upgrade.
//!
//! The container holds only the node agent, because a broken network may be the reason for the
//! rollback. Each step therefore chroots into the node's root and runs the node's own commands.

use anyhow::{Context as _, anyhow, bail, ensure};
use api_types::agent::{NodeRole, Step};
use api_types::names::ENV_NODE_ROLE;
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::{self, BootLoader, Slot, grub};
use kairos_host::commands::Commands;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;

use crate::container::{Container, Exit};
use crate::pe::PeFile;
use crate::trusted_boot::RunningSystem;

/// The directories of the node in which commands are searched.
const NODE_PATH: [&str; 4] = ["usr/sbin", "usr/bin", "sbin", "bin"];
/// Directories in /var/lib that identify a node with a datastore, regardless of its labels.
const DATASTORES: [&str; 5] = [
    "etcd/member",
    "k0s/etcd",
    "k0s/db",
    "rancher/k3s/server/db",
    "rancher/rke2/server/db",
];

/// Arguments of the `rollback` subcommand. [`api_types::agent::rollback_command`] builds them.
#[derive(Clone, Debug, clap::Args)]
pub struct RollbackArgs {
    /// The step to run: preflight, apply or verify.
    pub step: Step,
}

/// Runs one step of a rollback.
pub fn run(args: &RollbackArgs, container: &Container<'_>) -> Exit {
    run_step(args.step, container).unwrap_or_else(Exit::from)
}

fn run_step(step: Step, container: &Container<'_>) -> anyhow::Result<Exit> {
    let root = container.kernel.change_root(container.host_directory()?);
    let host = HostRoot::open(&root.context("failed to change the root to that of the node")?)?;
    let path = std::env::join_paths(NODE_PATH.map(|directory| host.join(directory)))?;
    let commands = container.commands.with_variable("PATH", path);
    let boot = Boot::read(&host)?;
    let loader = boot_loader::detect(&host, &boot);
    match step {
        Step::Preflight => {
            can_boot_passive_image(&boot, &*loader)?;
            let uki = boot
                .is_trusted()
                .then(|| passive_uki(&host, &boot))
                .transpose()?;
            let role: NodeRole = container.variable(ENV_NODE_ROLE)?.parse()?;
            let has_datastore = DATASTORES
                .iter()
                .any(|path| host.exists(&format!("var/lib/{path}")));
            if role == NodeRole::ControlPlane || has_datastore {
                let passive = match uki {
                    Some(uki) => uki.release().context(
                        "failed to read the version of the previous image; choose the entry Kairos \
                         (fallback) at its console",
                    )?,
                    None => passive_release(&host, &commands)?,
                };
                keeps_kubernetes_minor(&Release::read(&host)?, &passive)?;
            }
            Ok(Exit::SILENT)
        }
        Step::Apply => {
            // The EFI partition may have changed during the drain.
            if boot.is_trusted() {
                passive_uki(&host, &boot)?;
            }
            if let Err(error) = loader.fall_back(&commands) {
                bail!(
                    "the boot entry could not be changed: {error:#}; choose the entry fallback at \
                     the console of the node"
                );
            }
            Ok(Exit::SILENT)
        }
        Step::Verify => {
            ensure!(
                boot.state == BootState::Passive,
                "the node did not boot its previous image; choose the entry Kairos (fallback) at \
                 its console"
            );
            Ok(Exit::success(
                "the node runs its previous image, and boots it until the next upgrade",
            ))
        }
    }
}

fn can_boot_passive_image(boot: &Boot, loader: &dyn BootLoader) -> anyhow::Result<()> {
    match boot.state {
        // If the passive image was selected at the console, the active one would boot next.
        BootState::Passive => ensure!(
            !loader.has_fallen_back()?,
            "the node runs its previous image already, and boots it until the next upgrade"
        ),
        BootState::Active if !boot.runs_in_memory() => {}
        _ => bail!(
            "the node runs neither its new nor its previous image; choose one of them at its \
             console"
        ),
    }
    // Installation copies the active image to the passive slot, so they differ only after an
    // upgrade.
    let passive = loader.image_id(Slot::Passive);
    ensure!(
        passive.is_some() && passive != loader.image_id(Slot::Active),
        "there is no previous image, because the node was not upgraded since its installation"
    );
    if loader.can_fall_back() {
        Ok(())
    } else if boot.is_trusted() {
        bail!("the previous image has failed to boot before; upgrade the node to a good image")
    } else {
        bail!(
            "this version of Kairos can boot the previous image only once; choose the entry Kairos \
             (fallback) at its console, and upgrade the node from there"
        )
    }
}

/// Returns the passive UKI if the node can boot it. After a rollback, it tries no other entry.
fn passive_uki(host: &HostRoot, boot: &Boot) -> anyhow::Result<PeFile> {
    let running = RunningSystem::find(host, boot.state).map_err(|error| {
        anyhow!("{error:#}; choose the entry Kairos (fallback) at the console of the node")
    })?;
    let uki = running.layout.main_uki(Slot::Passive.as_ref());
    let path = &uki.context("there is no previous image")?.path;
    running.check_uki(path).map_err(|defect| {
        anyhow!(
            "the previous image may not boot: {defect}; choose the entry Kairos (fallback) at the \
             console, and if it boots, repeat the rollback"
        )
    })
}

/// Reads the release of passive.img.
fn passive_release(host: &HostRoot, commands: &Commands) -> anyhow::Result<Release> {
    // Only this container sees the mount.
    let mount_point = host.join("tmp");
    let image = host.join(&grub::image_path(Slot::Passive));
    if let Err(error) = commands.run("mount", &[&"-o", &"ro,loop", &image, &mount_point]) {
        bail!(
            "failed to read the previous image: {error:#}; choose the entry Kairos (fallback) at \
             its console"
        );
    }
    let passive = HostRoot::open(&mount_point).and_then(|root| Release::read(&root));
    commands.run("umount", &[&mount_point])?;
    passive
}

/// Fails if the passive image has an older minor version of Kubernetes than the running system.
fn keeps_kubernetes_minor(running: &Release, passive: &Release) -> anyhow::Result<()> {
    if let Some((previous, current)) = passive.kubernetes_minor().zip(running.kubernetes_minor()) {
        ensure!(
            previous >= current,
            "the previous image has Kubernetes {previous} and this control-plane node {current}, \
             whose datastore {previous} may not be able to read; roll back by hand, and restore a \
             snapshot of the datastore from before the upgrade"
        );
    }
    Ok(())
}
