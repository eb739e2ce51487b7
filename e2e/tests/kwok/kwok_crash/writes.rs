//! Kills each controller after one of its writes, while each has a task. In the first round, the
//! API server is killed too.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use e2e::cluster::{Cluster, ControlPlane};
use e2e::operator::{self, Spec};
use e2e::proxy::Proxy;
use e2e::supervisor::{Process, ProcessHandle};
use e2e::tasks::{CONTROLLERS, STAGES, Tasks, chosen_node};
use http::Method;

/// Number of objects that the tasks of one run need: a Job each for the command and the upgrade.
const ONCE: [(&str, &str, usize); 3] = [
    ("nodeop-controller", "jobs", 2),
    ("upgrade-controller", "nodeops", 1),
    ("artifact-controller", "pods", 1),
];

/// The process to kill, and the number of its writes until then.
type Target = Option<(usize, ProcessHandle)>;

/// A controller behind a proxy that kills it.
struct Victim {
    controller: Process,
    target: Arc<Mutex<Target>>,
    _proxy: Proxy,
}

impl Victim {
    async fn new(cluster: &Cluster, name: &'static str, argument: &str) -> Self {
        let target = Arc::new(Mutex::new(Target::None));
        let hook = Arc::clone(&target);
        let proxy = Proxy::start(cluster, move |method, path| {
            kill_in_time(&mut hook.lock().unwrap(), method, path)
        })
        .await
        .unwrap();
        let spec = Spec::new(name).arguments([argument]);
        Self {
            controller: spec.process(cluster, &proxy.url()).await.unwrap(),
            target,
            _proxy: proxy,
        }
    }

    /// Starts the controller, which is killed after this many writes.
    fn start(&self, cluster: &Cluster, writes: usize) -> ProcessHandle {
        let process = cluster.spawn(self.controller.clone()).unwrap();
        *self.target.lock().unwrap() = Some((writes, process.clone()));
        process
    }
}

/// Kills the process once the API server has applied the last write, and withholds the response.
fn kill_in_time(target: &mut Target, method: &Method, path: &str) -> bool {
    let is_work = method != Method::GET && !path.contains("/leases") && !path.contains("/events");
    if !is_work {
        return false;
    }
    let Some((writes, process)) = target.as_mut() else {
        return false;
    };
    *writes -= 1;
    if *writes > 0 {
        return false;
    }
    process.kill().unwrap();
    *target = None;
    true
}

fn created(cluster: &Cluster) -> [usize; 3] {
    ONCE.map(|(controller, resource, _)| {
        let audit = cluster.audit_of(&operator::user(controller)).unwrap();
        audit.verb("create").resource(resource).succeeded().count()
    })
}

/// Restarts each controller that has exited.
async fn restart(cluster: &Cluster, victims: &[Victim], running: &mut [ProcessHandle]) {
    loop {
        for (victim, process) in victims.iter().zip(&mut *running) {
            if process.exit().is_some() {
                *process = cluster.spawn(victim.controller.clone()).unwrap();
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_between_writes_keeps_result() {
    let cluster = Cluster::builder()
        .control_plane(ControlPlane::Full)
        .simulated_nodes_with(1, |_| chosen_node())
        .stages(STAGES)
        .start()
        .await
        .unwrap();
    operator::install(&cluster, &operator::CONTROLLERS)
        .await
        .unwrap();
    let mut victims = Vec::new();
    for (name, argument) in CONTROLLERS {
        victims.push(Victim::new(&cluster, name, argument).await);
    }
    for writes in (1..).step_by(3) {
        let before = created(&cluster);
        let namespace = cluster.temp_namespace("crash").await.unwrap();
        let tasks = Tasks::create(&cluster, &namespace, "work").await.unwrap();
        let start = |victim: &Victim| victim.start(&cluster, writes);
        let mut running: Vec<ProcessHandle> = victims.iter().map(start).collect();
        if writes == 1 {
            cluster.restart_api_server().await.unwrap();
        }
        tokio::select! {
            done = tasks.done() => done.unwrap(),
            () = restart(&cluster, &victims, &mut running) => {}
        }
        for process in &running {
            process.kill().unwrap();
            process.wait().await.unwrap();
        }
        // If a controller dies before the response, the audit log may miss the creation.
        let made = created(&cluster);
        for (index, (controller, resource, once)) in ONCE.into_iter().enumerate() {
            let made = made[index] - before[index];
            assert!(made <= once, "{made} {resource} of the {controller}");
        }
        let alive = victims
            .iter()
            .filter(|victim| victim.target.lock().unwrap().take().is_some())
            .count();
        let killed = victims.len() - alive;
        eprintln!("{killed} controllers were killed after {writes} writes");
        if killed == 0 {
            assert!(writes > 5, "no controller writes more than {writes} times");
            break;
        }
    }
}
