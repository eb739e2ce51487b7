//! Tests the reboot loop with a boot ID in a real file and a fake host that records its calls.

use std::cell::RefCell;
use std::fs;

use anyhow::bail;

use super::*;

const HOUR: Duration = Duration::from_hours(1);

/// A fake host with the boot ID `boot-1`.
struct Host {
    directory: tempfile::TempDir,
    start: Instant,
    /// The recorded calls, each with its time in seconds since the start.
    done: RefCell<Vec<(&'static str, u64)>>,
    /// Whether the host reboots on request.
    obeys: bool,
    /// The result of a reboot request.
    answer: Request,
    /// The arguments `--not-after` and `--limit-seconds`. The clock of the host starts at 1000.
    limit: Option<(u64, u64)>,
    /// Time from the start until the host begins to shut down.
    shuts_down_after: Duration,
}

impl Host {
    fn obeying() -> Self {
        Self {
            obeys: true,
            ..Self::ignoring()
        }
    }

    fn ignoring() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let random = directory.path().join("1/root/proc/sys/kernel/random");
        fs::create_dir_all(random).unwrap();
        let host = Self {
            directory,
            start: Instant::now(),
            done: RefCell::default(),
            obeys: false,
            answer: Request::Accepted,
            limit: None,
            shuts_down_after: HOUR,
        };
        host.boot("boot-1");
        host
    }

    fn boot(&self, id: &str) {
        let file = "1/root/proc/sys/kernel/random/boot_id";
        fs::write(self.directory.path().join(file), format!("{id}\n")).unwrap();
    }

    fn note(&self, what: &'static str) {
        let seconds = self.start.elapsed().as_secs();
        self.done.borrow_mut().push((what, seconds));
    }

    fn done(&self) -> Vec<&'static str> {
        self.done.borrow().iter().map(|(what, _)| *what).collect()
    }

    /// Runs the agent with this expected boot ID, and sends SIGTERM after `lifetime`.
    async fn run_agent(&self, id: &str, lifetime: Duration) -> anyhow::Result<Outcome> {
        let args = RebootArgs {
            id: id.to_owned(),
            proc: self.directory.path().to_owned(),
            grace_seconds: 300,
            not_after: self.limit.map(|(not_after, _)| not_after),
            limit_seconds: self.limit.map(|(_, seconds)| seconds),
            termination_log: self.directory.path().join("termination-log"),
        };
        let unix_time = Duration::from_secs(1000) + self.start.elapsed();
        let schedule = Schedule::new(&args, unix_time);
        reboot(&args, schedule, self, sleep(lifetime)).await
    }

    /// Returns a host whose `reboot` exits with 1.
    fn rejecting(limit: Option<(u64, u64)>) -> Self {
        Self {
            answer: Request::Rejected("exit status: 1".to_owned()),
            limit,
            ..Self::ignoring()
        }
    }

    fn report(&self) -> Option<RebootCode> {
        let message = fs::read_to_string(self.directory.path().join("termination-log")).ok()?;
        StepResult::from(&*message).code()
    }
}

#[expect(
    clippy::unused_async_trait_impl,
    reason = "the host acts when it is polled"
)]
impl Power for Host {
    async fn sync(&self) {
        self.note("sync");
        sleep(Duration::from_secs(1)).await;
    }

    async fn request_reboot(&self) -> Request {
        self.note("ask");
        if self.obeys {
            self.boot("boot-2");
        }
        self.answer.clone()
    }

    async fn is_shutting_down(&self) -> bool {
        self.start.elapsed() >= self.shuts_down_after
    }

    fn force(&self) -> anyhow::Result<()> {
        assert_eq!(self.report(), Some(RebootCode::Forced));
        self.note("force");
        bail!("reboot(2) came back")
    }
}

#[tokio::test(start_paused = true)]
async fn reboots_once_per_boot_id() {
    let host = Host::obeying();
    for _ in 0..2 {
        let outcome = host.run_agent("boot-1", HOUR).await.unwrap();
        assert_eq!(outcome, Outcome::Rebooted);
        assert_eq!(host.done(), ["sync", "ask"]);
    }
}

#[tokio::test(start_paused = true)]
async fn early_sigterm_prevents_reboot() {
    let host = Host::obeying();
    let outcome = host.run_agent("boot-1", Duration::ZERO).await.unwrap();
    assert_eq!((outcome, host.done()), (Outcome::Stopped, Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn hung_reboot_is_forced_despite_sigterm() {
    let host = Host::ignoring();
    let lifetime = Duration::from_secs(10);
    let error = host.run_agent("boot-1", lifetime).await.unwrap_err();
    assert_eq!(error.to_string(), "reboot(2) came back");
    assert_eq!(host.done(), ["sync", "ask", "sync", "force"]);
    let (_, forced) = *host.done.borrow().last().unwrap();
    assert!((300..310).contains(&forced), "after {forced} s");
}

/// Otherwise systemd waits 90 s for the agent before it kills the container.
#[tokio::test(start_paused = true)]
async fn sigterm_ends_agent_during_shutdown() {
    for (terminated, shuts_down) in [(10, 20), (20, 10)] {
        let host = Host {
            shuts_down_after: Duration::from_secs(shuts_down),
            ..Host::ignoring()
        };
        let lifetime = Duration::from_secs(terminated);
        let error = host.run_agent("boot-1", lifetime).await.unwrap_err();
        assert!(error.to_string().contains("is shutting down"), "{error}");
        let seconds = host.start.elapsed().as_secs();
        assert!((20..23).contains(&seconds), "after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn deadline_prevents_request() {
    let host = Host {
        limit: Some((1000, 20)),
        ..Host::obeying()
    };
    let outcome = host.run_agent("boot-1", HOUR).await.unwrap();
    assert_eq!((outcome, host.done()), (Outcome::Expired, vec!["sync"]));
}

#[tokio::test(start_paused = true)]
async fn deadline_prevents_force_despite_clock_skew() {
    for not_after in [1020, 1_000_000] {
        let host = Host {
            limit: Some((not_after, 20)),
            ..Host::ignoring()
        };
        let outcome = host.run_agent("boot-1", HOUR).await.unwrap();
        assert_eq!(
            (outcome, host.done()),
            (Outcome::Expired, vec!["sync", "ask"])
        );
        assert_eq!(host.start.elapsed().as_secs(), 20);
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_request_is_reported_then_forced() {
    let host = Host::rejecting(Some((1600, 600)));
    host.run_agent("boot-1", HOUR).await.unwrap_err();
    assert_eq!(host.report(), Some(RebootCode::RequestFailed));
    assert_eq!(host.done(), ["sync", "ask"]);
    // The kubelet restarts the container.
    sleep(Duration::from_mins(5)).await;
    host.run_agent("boot-1", HOUR).await.unwrap_err();
    assert_eq!(host.done().last(), Some(&"force"));
}

#[tokio::test(start_paused = true)]
async fn pod_deletion_prevents_force_after_rejection() {
    // The second Pod is older than the grace period, and is deleted during the last sync.
    for limit in [None, Some((1200, 600))] {
        let host = Host::rejecting(limit);
        let outcome = host.run_agent("boot-1", Duration::from_millis(1500)).await;
        assert_eq!(outcome.unwrap(), Outcome::Stopped);
        assert!(!host.done().contains(&"force"));
    }
}
