//! Tests OSArtifacts on a real node with what users of the Go operator have today: the manifests in
//! `data/compat`, the file server, and the official web UI. buildah builds images, stand-ins for
//! AuroraBoot and kairos-init write files, and a Pod reads them back from the volumes. All images
//! use their published names.

mod dockerfiles;
mod fixture;
mod flat;
mod images;
mod inputs;
mod interrupted;
mod manifests;
mod outputs;
mod plugin;
mod published;
mod servers;
mod serving;
mod site;
mod thin_image;
mod trusted_boot;
mod upgrade;
mod web_ui;
mod weekly;

use e2e::nodes::{PassiveImage, lock_passive_image};
use site::own;

/// Both parts reboot the node, and share its cluster.
#[test]
fn dockerfile_edit_and_weekly_rebuild_reach_node() {
    own(async |site| {
        upgrade::start_controllers(&site.cluster, &site.nodes).await;
        let lock = tokio::task::spawn_blocking(|| lock_passive_image(PassiveImage::Absent));
        let _lock = lock.await.unwrap().unwrap();
        upgrade::dockerfile_edit_reaches_node(&site.cluster, &site.fixture, &site.nodes).await;
        Box::pin(weekly::only_changed_and_tested_image_is_rolled_out(site)).await;
    });
}
