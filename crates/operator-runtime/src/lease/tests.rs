//! Tests candidates against a simulated API server, in paused time.

use std::sync::{Arc, Mutex};

use fake_apiserver::{ApiServer, Objects, Reply};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const DURATION: Duration = Duration::from_secs(24);
const LIMIT: Duration = Duration::from_secs(4);
const OWN: &str = "/apis/coordination.k8s.io/v1/namespaces/system/leases/own";
const OTHER_LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/system/leases/other";

/// How the server treats requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Network {
    Good,
    /// Answers just before the deadline of a request.
    Slow,
    /// Executes requests without responding.
    LosesAnswers,
    Down,
    /// Rejects requests, and asks for a minute without any.
    Throttled,
}

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) api: ApiServer,
    objects: Arc<Mutex<Objects>>,
    network: Arc<Mutex<Network>>,
}

impl Server {
    pub(crate) fn start() -> Self {
        let objects = Arc::new(Mutex::new(Objects::default()));
        let network = Arc::new(Mutex::new(Network::Good));
        let stored = Arc::clone(&objects);
        let current = Arc::clone(&network);
        let api = ApiServer::start(move |call| {
            let network = *current.lock().unwrap();
            if network == Network::Down {
                return Reply::Never;
            }
            if network == Network::Throttled {
                let details = serde_json::json!({"retryAfterSeconds": 60});
                return Reply::Json(429, serde_json::json!({"code": 429, "details": details}));
            }
            let answer = stored.lock().unwrap().serve(call).into();
            match (network, answer) {
                (Network::LosesAnswers, _) => Reply::Never,
                (Network::Slow, Reply::Json(code, body)) => {
                    Reply::Later(LIMIT * 9 / 10, code, body)
                }
                (_, answer) => answer,
            }
        });
        Self {
            api,
            objects,
            network,
        }
    }

    pub(crate) fn set(&self, network: Network) {
        *self.network.lock().unwrap() = network;
    }

    fn get(&self) -> Value {
        let objects = self.objects.lock().unwrap();
        objects.get(OWN).cloned().unwrap_or_default()
    }

    pub(crate) fn holder(&self) -> String {
        let holder = self.get()["spec"]["holderIdentity"].clone();
        holder.as_str().unwrap_or("nobody").to_owned()
    }

    /// Writes a Lease as another client would.
    fn put(&self, path: &str, lease: Option<Value>) {
        let objects = &mut self.objects.lock().unwrap().objects;
        objects.remove(path);
        objects.extend(lease.map(|lease| (path.to_owned(), lease)));
    }

    pub(crate) fn candidate(&self, identity: &str) -> (Leadership, LeaseHolder) {
        let lease = |name| ObservedLease::new(self.api.client(), "system", name, LIMIT);
        let metrics = Metrics::new("sample-controller", "1.2.3");
        let own = lease("own");
        let others = vec![lease("other")];
        let readiness = Readiness::default();
        let (leads_until, receiver) = watch::channel(None);
        let leadership = Leadership(receiver);
        let holder = LeaseHolder {
            own,
            others,
            identity: identity.to_owned(),
            duration: DURATION,
            readiness,
            metrics,
            leads_until,
        };
        (leadership, holder)
    }
}

/// Runs the candidate for this time. Returns why it has lost the Lease, if it has.
async fn run(holder: &mut LeaseHolder, time: Duration) -> Option<String> {
    timeout(time, holder.hold()).await.ok()
}

#[tokio::test(start_paused = true)]
async fn standby_takes_over_expired_or_released_lease() {
    for (releases, longest) in [(true, 2 * SECOND), (false, DURATION + 2 * SECOND)] {
        let server = Server::start();
        let (_, mut first) = server.candidate("a");
        let (leadership, mut second) = server.candidate("b");
        assert_eq!(run(&mut first, SECOND).await, None);
        let both = async { tokio::join!(run(&mut first, 9 * DURATION), second.hold()) };
        assert!(
            timeout(8 * DURATION, both).await.is_err(),
            "neither loses the lease"
        );
        assert!(!leadership.is_leading());
        if releases {
            first.release().await;
        } else {
            drop(first);
        }
        let start = Instant::now();
        tokio::select! {
            loss = second.hold() => panic!("{loss}"),
            () = leadership.acquired() => {}
        }
        assert!(start.elapsed() <= longest, "{:?}", start.elapsed());
        assert_eq!(server.holder(), "b");
        assert_eq!(server.get()["spec"]["leaseTransitions"], 1);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_stops_at_renew_deadline() {
    let server = Server::start();
    let (leadership, mut holder) = server.candidate("a");
    assert_eq!(run(&mut holder, SECOND).await, None);
    server.set(Network::Down);
    let start = Instant::now();
    let frozen = leadership.clone();
    let loss = run(&mut holder, 2 * DURATION).await.unwrap();
    assert_eq!(loss, "the API server has accepted no renewal in time");
    assert_eq!(start.elapsed() + SECOND, DURATION * 3 / 4);
    assert!(!leadership.is_leading());
    // This process's next controller resumes immediately, even if responses are lost meanwhile.
    server.set(Network::LosesAnswers);
    let (leadership, mut holder) = server.candidate("a");
    assert_eq!(run(&mut holder, LIMIT).await, None);
    server.set(Network::Good);
    assert_eq!(run(&mut holder, 2 * SECOND).await, None);
    assert!(leadership.is_leading());
    // The task of the Lease does not run now, as in a frozen process.
    sleep(DURATION * 3 / 4).await;
    assert!(!leadership.is_leading() && !frozen.is_leading());
}

#[tokio::test(start_paused = true)]
async fn term_survives_bad_network_and_deleted_lease() {
    let server = Server::start();
    let (leadership, mut holder) = server.candidate("a");
    server.set(Network::Slow);
    assert_eq!(run(&mut holder, 9 * DURATION).await, None);
    server.set(Network::Good);
    assert_eq!(run(&mut holder, SECOND).await, None);
    server.set(Network::LosesAnswers);
    assert_eq!(run(&mut holder, DURATION / 2).await, None);
    server.set(Network::Good);
    assert_eq!(run(&mut holder, DURATION).await, None);
    server.put(OWN, None);
    assert_eq!(run(&mut holder, DURATION).await, None);
    assert!(leadership.is_leading());
    assert_eq!(server.holder(), "a");
}

/// After a restore, watches would resume from a resourceVersion that the API server has not reached
/// yet, so the standby has to start over.
#[tokio::test(start_paused = true)]
async fn restore_from_backup_ends_standby() {
    let server = Server::start();
    let (_, mut first) = server.candidate("a");
    let (_, mut standby) = server.candidate("b");
    assert_eq!(run(&mut first, SECOND).await, None);
    let backup = server.get();
    assert_eq!(run(&mut first, DURATION).await, None);
    assert_eq!(run(&mut standby, 2 * SECOND).await, None);
    server.put(OWN, Some(backup));
    let loss = run(&mut standby, 2 * SECOND).await.unwrap();
    assert!(loss.contains("restored"), "{loss}");
}

#[tokio::test(start_paused = true)]
async fn other_operators_lease_blocks_leadership() {
    let server = Server::start();
    let renew = async |times: i32| {
        for time in 0..times {
            let spec = json!({"holderIdentity": "other", "leaseDurationSeconds": 15,
                "leaseTransitions": time});
            let lease =
                json!({"metadata": {"name": "other", "resourceVersion": "1"}, "spec": spec});
            server.put(OTHER_LEASE, Some(lease));
            sleep(2 * SECOND).await;
        }
    };
    let (leadership, mut holder) = server.candidate("a");
    tokio::select! {
        loss = holder.hold() => panic!("{loss}"),
        () = renew(20) => {}
    }
    assert!(!leadership.is_leading());
    // The other operator is dead: its Lease stays, and is deleted later.
    assert_eq!(run(&mut holder, 20 * SECOND).await, None);
    assert!(leadership.is_leading());
    server.put(OTHER_LEASE, None);
    assert_eq!(run(&mut holder, 2 * DURATION).await, None);
    assert!(leadership.is_leading());
    let loss = tokio::select! {
        loss = holder.hold() => loss,
        () = renew(20) => panic!("it continues to lead"),
    };
    assert!(loss.contains("system/other"), "{loss}");
    let writes = server.api.requests();
    assert!(
        writes
            .iter()
            .filter(|request| !request.is_read())
            .all(|request| !request.path.contains("other"))
    );
}

#[tokio::test(start_paused = true)]
async fn retry_after_delays_standby_but_ends_no_term() {
    let server = Server::start();
    let (leadership, mut holder) = server.candidate("a");
    server.set(Network::Throttled);
    let observe = async {
        sleep(SECOND).await;
        server.set(Network::Good);
        sleep(SECOND * 58).await;
        assert!(!leadership.is_leading());
        sleep(SECOND * 2).await;
        assert!(leadership.is_leading());
        server.set(Network::Throttled);
        sleep(renew_interval(DURATION)).await;
        server.set(Network::Good);
        sleep(DURATION).await;
    };
    tokio::select! {
        () = observe => {}
        loss = holder.hold() => panic!("{loss}"),
    }
}

/// Two or three candidates and a network that changes at random: never two leaders at once.
#[test]
fn at_most_one_candidate_leads() {
    let config = proptest::prelude::ProptestConfig::with_cases(50);
    let changes = proptest::collection::vec((1_u64..40, 0_usize..7), 1..40);
    proptest::proptest!(config, |(changes in changes)| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(contend(changes));
    });
}

/// After each number of seconds, the network changes, or a candidate is killed and starts again.
async fn contend(changes: Vec<(u64, usize)>) {
    let server = Server::start();
    let names = ["a", "b", "c"];
    let mut candidates = names.map(|name| server.candidate(name));
    for (seconds, change) in changes {
        let [(a, first), (b, second), (c, third)] = &mut candidates;
        let watch = async {
            for _ in 0..seconds * 4 {
                sleep(SECOND / 4).await;
                let leaders = [&*a, &*b, &*c].map(Leadership::is_leading);
                assert!(
                    leaders.iter().filter(|leads| **leads).count() <= 1,
                    "{leaders:?}"
                );
            }
        };
        // A candidate that loses the Lease is idle until the next change.
        let idle = async |holder: &mut LeaseHolder| {
            holder.hold().await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = watch => {}
            () = idle(first) => {}
            () = idle(second) => {}
            () = idle(third) => {}
        }
        match change {
            0 => server.set(Network::Slow),
            1 => server.set(Network::LosesAnswers),
            2 => server.set(Network::Down),
            3 => server.set(Network::Good),
            killed => {
                let index = killed - 4;
                candidates[index] = server.candidate(names[index]);
            }
        }
    }
}
