//! A Job gets a short TTL only after the status has the result of its node.

use super::*;

fn ttls(world: &World) -> Value {
    world
        .paths("/jobs/")
        .iter()
        .map(|path| world.get(path)["spec"]["ttlSecondsAfterFinished"].clone())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn both_names_set_ttl_of_finished_job() {
    for (fields, running, finished) in [
        (json!({}), 86_400, 86_400),
        (json!({"ttlSecondsAfterFinished": 600}), 86_400, 600),
        (json!({"jobTTLSecondsAfterFinished": 0}), 86_400, 0),
        (
            json!({"jobTTLSecondsAfterFinished": 604_800}),
            604_800,
            604_800,
        ),
    ] {
        for result in ["Complete", "Failed"] {
            let mut world = World::new(&with(plain(), &fields), &["a"]);
            world.reach("a", NodeStep::Running).await;
            assert_eq!(ttls(&world), json!([running]), "{fields}");
            world.end_jobs(result);
            world.reconcile_after(20).await;
            assert!(world.entry("a").is_finished());
            assert_eq!(ttls(&world), json!([finished]), "{fields}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn job_outlasts_reboot_but_not_other_nodes() {
    let spec = with(reboot(), &json!({"jobTTLSecondsAfterFinished": 0}));
    let mut world = World::new(&spec, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(ttls(&world), json!([86_400]));
    world.boot("a", "boot-2");
    world.reach("b", NodeStep::Running).await;
    assert_eq!(ttls(&world), json!([0, 86_400]));
}

#[tokio::test(start_paused = true)]
async fn ttl_follows_status_write_despite_errors() {
    let spec = with(plain(), &json!({"jobTTLSecondsAfterFinished": 0}));
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    for (rejected, is_stored) in [("/status", false), ("PATCH /apis/batch", true)] {
        world.reject(rejected, 500);
        world.reconcile().await.unwrap_err();
        assert_eq!(world.entry("a").is_finished(), is_stored);
        assert_eq!(ttls(&world), json!([86_400]));
        world.allow_all();
        world.restart();
    }
    world.reconcile().await.unwrap();
    assert_eq!(ttls(&world), json!([0]));
}
