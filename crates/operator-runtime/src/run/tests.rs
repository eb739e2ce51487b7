//! Tests how a controller and its Lease end together. `tests/process.rs` does this with a process.

use super::*;
use crate::lease::tests::{Network, Server};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(50);

/// Runs a controller that works for `work` after SIGTERM. Returns how it ended, after how much
/// time, and who holds the Lease then.
async fn end(server: &Server, identity: &str, work: Duration) -> (Stopped, Duration, String) {
    let (leadership, lease) = server.candidate(identity);
    let shutdown = CancellationToken::new();
    let controller = async {
        sleep(SECOND).await;
        shutdown.cancel();
        leadership.acquired().await;
        sleep(work).await;
        assert!(leadership.is_leading());
        Ok(())
    };
    let started_at = Instant::now();
    let ended = supervise(controller, Some(lease), &leadership, &shutdown, GRACE).await;
    (ended.unwrap(), started_at.elapsed(), server.holder())
}

#[tokio::test(start_paused = true)]
async fn lease_is_released_after_work_or_grace_period() {
    for (work, time) in [(GRACE / 2, GRACE / 2 + SECOND), (2 * GRACE, GRACE + SECOND)] {
        let ended = end(&Server::start(), "a", work).await;
        assert_eq!(ended, (Stopped::Shutdown, time, String::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn standby_stops_immediately_without_touching_lease() {
    let server = Server::start();
    let (leadership, mut leader) = server.candidate("a");
    tokio::select! {
        loss = leader.hold() => panic!("{loss}"),
        () = leadership.acquired() => {}
    }
    let ended = end(&server, "b", GRACE).await;
    assert_eq!(ended, (Stopped::Shutdown, SECOND, "a".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn unexpected_controller_exit_is_error() {
    let server = Server::start();
    let (leadership, lease) = server.candidate("a");
    let shutdown = CancellationToken::new();
    server.set(Network::Slow);
    let controller = async {
        leadership.acquired().await;
        Ok(())
    };
    let ended = supervise(controller, Some(lease), &leadership, &shutdown, GRACE).await;
    assert_eq!(
        ended.unwrap_err().to_string(),
        "the controller ended by itself"
    );
    assert_eq!(server.holder(), "");
}
