//! Returns a virtual machine to its previous image: by `rollbackOnFailure`, and by a fallback after
//! a restart and a retry. Only `cargo xtask test vm` runs it.

use std::time::Duration;

use api_types::nodeop::{NodePhase, NodeReason, Recheck};
use e2e::images::BUSYBOX;
use e2e::machine::{
    BREAKS_APPLICATION, Fixture, INSTALLED, NEXT, NODE, OnFailure, PERSISTENT_FILE, Upgrade,
};
use e2e::{objects, wait};
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use serde_json::json;

use crate::vm::vm_interrupted::{LOADED_EXTENSIONS, load_extension};

/// Time within which a retry has verified the machine again.
const RETRY_TIMEOUT: Duration = Duration::from_mins(15);

#[tokio::test(flavor = "multi_thread")]
async fn machine_returns_to_good_image() {
    let mut fixture = Fixture::start("rollback").await.unwrap();
    // Only this boot of the good image uses the active slot, and so can load its extensions.
    load_extension(&fixture).await;
    rollback_restores_application(&mut fixture, INSTALLED).await;
    assert_eq!(fixture.booted().await.unwrap(), "v3.6.0 COS_PASSIVE");
    let extensions = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    assert_eq!(extensions, "firmware.sysext.raw\n");
    let is_gone = format!("test ! -e /{PERSISTENT_FILE}");
    fixture.machine.run(&is_gone).await.unwrap();
    restart_and_retry_keep_good_image(&mut fixture).await;
    println!("{}", fixture.times);
}

/// Upgrades a machine that runs the version `running` to an image that breaks an application.
/// Returns the node's message.
pub(crate) async fn rollback_restores_application(fixture: &mut Fixture, running: &str) -> String {
    deploy_application(fixture).await;
    wait_for_application(fixture).await;
    let upgrade = Upgrade {
        version: BREAKS_APPLICATION,
        on_failure: OnFailure::RollBack,
        ..Upgrade::default()
    };
    let entry = fixture.upgrade(&upgrade).await.unwrap();
    fixture.times.end("rollbackOnFailure");
    assert_eq!(entry.reason, Some(NodeReason::WorkloadsNotReady));
    let expected = format!("previous image. It runs {}", fixture.reported(running));
    let message = entry.message.unwrap();
    // A digest follows if an upgrade has installed that image.
    let (_, rest) = message.split_once(&expected).unwrap();
    assert!(
        rest.starts_with(". ") || rest.starts_with("@sha256:"),
        "{message}"
    );
    wait_for_application(fixture).await;
    fixture.kubectl("delete deployment search").await.unwrap();
    message
}

async fn restart_and_retry_keep_good_image(fixture: &mut Fixture) {
    let upgrade = Upgrade {
        version: NEXT,
        fallback_after: Some(480),
        loses_network: true,
        ..Upgrade::default()
    };
    let name = upgrade.name();
    let failed = fixture.upgrade(&upgrade).await.unwrap();
    assert_eq!(failed.cause(), Some("NoNetwork"));

    fixture.machine.reboot().await.unwrap();
    fixture.times.end("restart by the owner");
    assert_eq!(fixture.booted().await.unwrap(), "v3.7.0 COS_ACTIVE");
    let boot = fixture.machine.boot_id().await.unwrap();
    let in_active_boot = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    let retry = format!("annotate nodeopupgrade {name} operator.kairos.io/retry=1");
    fixture.kubectl(&retry).await.unwrap();
    let is_only_verified = wait::within(RETRY_TIMEOUT, async || {
        let status = fixture.status(&name).await.unwrap_or_default();
        status.node_statuses.get(NODE).is_some_and(|entry| {
            entry.phase == NodePhase::Failed
                && entry.internal.recheck == Some(Recheck::AfterFailure)
                && entry.job_name.is_none()
        })
    })
    .await;
    assert!(is_only_verified, "{:#?}", fixture.status(&name).await);
    fixture.times.end("retry");

    fixture.machine.wait_ready(&boot).await.unwrap();
    fixture.times.end("fallback");
    assert_eq!(fixture.booted().await.unwrap(), "v3.6.0 COS_PASSIVE");
    let in_passive_boot = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    assert_eq!(
        [in_active_boot, in_passive_boot],
        ["firmware.sysext.raw\n"; 2]
    );
}

/// The application exits if the kernel swaps too readily. `vm.max_map_count`, which Elasticsearch
/// checks in this way, cannot be broken by an image, because Kairos sets it at each boot.
async fn deploy_application(fixture: &Fixture) {
    let script = "test $(cat /proc/sys/vm/swappiness) -le 60 && exec sleep 1d";
    let labels = json!({"app": "search"});
    let deployment = json!({"metadata": {"name": "search"}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "search", "image": BUSYBOX, "command": ["sh", "-c", script]}],
        }},
    }});
    let api: Api<Deployment> = Api::namespaced(fixture.machine.client().clone(), "default");
    objects::create(&api, deployment).await;
}

async fn wait_for_application(fixture: &Fixture) {
    let wait = "wait deployment/search --for=condition=Available";
    fixture.kubectl(wait).await.unwrap();
}
