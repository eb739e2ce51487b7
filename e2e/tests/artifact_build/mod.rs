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
use site::Load::{FewBuilds, ManyBuilds};
use site::{own, shared};

#[test]
fn web_ui_can_build_receive_files_and_cancel() {
    shared(FewBuilds, async |site| {
        web_ui::web_ui_can_build_receive_files_and_cancel(&site.cluster, &site.fixture).await;
    });
}

#[test]
fn files_are_served() {
    shared(FewBuilds, async |site| {
        serving::files_are_served(&site.cluster, &site.fixture, site.node()).await;
    });
}

#[test]
fn push_uses_login_and_tls() {
    shared(FewBuilds, async |site| {
        servers::push_uses_login_and_tls(&site.cluster, &site.fixture, site.start_servers().await)
            .await;
    });
}

#[test]
fn netboot_keeps_owners_and_setuid_bits() {
    shared(FewBuilds, async |site| {
        inputs::netboot_keeps_owners_and_setuid_bits(&site.fixture).await;
    });
}

#[test]
fn registry_without_tls_is_rejected() {
    shared(FewBuilds, async |site| {
        inputs::registry_without_tls_is_rejected(&site.fixture).await;
    });
}

#[test]
fn build_waits_for_missing_secret() {
    shared(FewBuilds, async |site| {
        inputs::build_waits_for_missing_secret(&site.fixture).await;
    });
}

#[test]
fn plugin_follows_build_and_downloads() {
    shared(FewBuilds, async |site| {
        plugin::plugin_follows_build_and_downloads(&site.cluster, &site.fixture).await;
    });
}

#[test]
fn plugin_reports_failed_build() {
    shared(FewBuilds, async |site| {
        plugin::plugin_reports_failed_build(&site.cluster, &site.fixture).await;
    });
}

#[test]
fn failures_are_explained_without_secrets() {
    shared(FewBuilds, async |site| {
        dockerfiles::failures_are_explained_without_secrets(&site.fixture).await;
    });
}

#[test]
fn own_volumes_spare_node_disk() {
    shared(FewBuilds, async |site| {
        dockerfiles::own_volumes_spare_node_disk(&site.cluster, &site.fixture).await;
    });
}

#[test]
fn nested_manifests_are_built() {
    shared(ManyBuilds, async |site| {
        manifests::nested_manifests_are_built(
            &site.cluster,
            &site.fixture,
            site.start_servers().await,
        )
        .await;
    });
}

#[test]
fn flat_manifests_are_built() {
    shared(ManyBuilds, async |site| {
        flat::flat_manifests_are_built(&site.cluster, &site.fixture).await;
    });
}

#[test]
fn concurrent_builds_have_one_system_each() {
    shared(FewBuilds, async |site| {
        site.with_both_drivers(async |fixture| {
            outputs::concurrent_builds_have_one_system_each(&site.cluster, fixture).await;
        })
        .await;
    });
}

#[test]
fn only_current_image_is_reused_or_tagged() {
    shared(FewBuilds, async |site| {
        site.with_both_drivers(async |fixture| {
            outputs::only_current_image_is_reused_or_tagged(&site.cluster, fixture, &site.nodes)
                .await;
        })
        .await;
    });
}

#[test]
fn deleted_build_cleans_scratch_volume() {
    shared(FewBuilds, async |site| {
        site.with_both_drivers(async |fixture| {
            outputs::deleted_build_cleans_scratch_volume(fixture).await;
        })
        .await;
    });
}

#[test]
fn signed_system_passes_preflight() {
    shared(FewBuilds, async |site| {
        site.with_both_drivers(async |fixture| {
            trusted_boot::signed_system_passes_preflight(fixture, &site.nodes).await;
        })
        .await;
    });
}

#[test]
fn build_restarts_after_eviction_and_reboot() {
    own(async |site| {
        interrupted::build_restarts_after_eviction_and_reboot(&site.fixture, site.node()).await;
    });
}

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

#[test]
fn thin_image_edit_skips_conversion() {
    shared(FewBuilds, async |site| {
        thin_image::thin_image_edit_skips_conversion(&site.fixture).await;
    });
}

#[test]
fn published_dockerfiles_build_as_in_docker() {
    shared(FewBuilds, async |site| {
        published::published_dockerfiles_build_as_in_docker(&site.fixture, &site.nodes).await;
    });
}
