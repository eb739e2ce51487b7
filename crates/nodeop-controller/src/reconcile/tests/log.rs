//! What the debug log explains. `cargo test -p nodeop-controller tests::log -- --nocapture` prints
//! the lines that docs/troubleshooting.md quotes.

use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

use super::*;

/// Returns the controller's debug log during `work`.
async fn log_of(work: impl Future<Output = ()>) -> String {
    // With only one subscriber in the process, tracing lets the thread that reaches a statement
    // first decide whether it is enabled, and that can be the thread of another test.
    let _second = tracing::Dispatch::new(NoSubscriber::new());
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter("nodeop_controller=debug")
        .with_writer(file.reopen().unwrap())
        .with_ansi(false)
        .with_target(false)
        .without_time()
        .finish();
    work.with_subscriber(subscriber).await;
    std::fs::read_to_string(file).unwrap()
}

fn assert_has_line(log: &str, parts: &[&str]) {
    let line = log
        .lines()
        .find(|line| parts.iter().all(|part| line.contains(part)));
    println!(
        "{}",
        line.unwrap_or_else(|| panic!("no line has {parts:?}:\n{log}"))
    );
}

/// Node `a` has succeeded, and fails only during the drain of `b`. An upgrade would roll it back.
#[tokio::test(start_paused = true)]
async fn log_shows_cause_of_rollback() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["c"]}));
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    let log = log_of(Box::pin(async {
        complete(&mut world, "a").await;
        settle(&mut world).await;
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        run_for(&mut world, 700).await;
    }))
    .await;
    let on_b = r#"node="b""#;
    let counts = r#"shop/web" ready=0 expected=1"#;
    let on_a = r#"unready_on=[UpgradedNode("a")]"#;
    for parts in [
        &[r#"nodes="c" verdict=InExcludeNodes"#][..],
        &[r#"nodes="b" verdict=Pending in_progress=1"#],
        &[on_b, r#"unmet="NotDrained""#],
        &["INFO", on_b, "node waits", "WorkloadsNotReady"],
        &[on_b, counts, on_a, r#"/600 action="AwaitReady""#],
        &[on_b, counts, on_a, "timer=60", "FailUpgradedNodes"],
        &["INFO", r#"node="a""#, "node failed", "WorkloadsNotReady"],
    ] {
        assert_has_line(&log, parts);
    }
    let idle = log_of(Box::pin(run_for(&mut world, 700))).await;
    assert_eq!(idle, "");
}

#[tokio::test(start_paused = true)]
async fn log_shows_wait_after_reboot() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    let log = log_of(Box::pin(wait_out_workload_timeout(&mut world))).await;
    assert_has_line(&log, &["shop/web", "[ThisNode]", r#"action="Wait""#]);
    assert_has_line(&log, &["shop/web", "[ThisNode]", "FailThisNode"]);
}
