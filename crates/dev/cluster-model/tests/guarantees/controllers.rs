//! Starts the real controllers against the model. No other file of this crate names them.

use std::time::Duration;

use clap::Parser as _;
use cluster_model::{Controller, Process};
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use nodeop_controller::args::Args as NodeOpArgs;
use operator_runtime::api::Requests;
use operator_runtime::metrics::Metrics;
use operator_runtime::run::Runtime;
use upgrade_controller::args::Args as UpgradeArgs;

/// The controllers would spend more than a quarter of their time in the allocator of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[allow(clippy::default_trait_access, reason = "names fewer of their types")]
fn runtime(name: &'static str, process: &Process) -> Runtime {
    let timeout = Duration::from_secs(30);
    let mut requests = Requests::for_tests(process.client.clone(), timeout);
    requests.manager = name;
    requests.now = process.now.clone();
    Runtime {
        requests,
        readiness: Default::default(),
        metrics: Metrics::new(name, "0"),
        shutdown: Default::default(),
    }
}

/// Runs one of the controllers. Their timeouts are short, because waiting costs real time.
pub(crate) fn controllers(process: Process) -> LocalBoxFuture<'static, ()> {
    thread_local! {
        static NODEOP: NodeOpArgs = NodeOpArgs::parse_from([
            "nodeop-controller",
            "--agent-image=example.com/agent:v1",
            &format!("--pod-start-seconds={}", crate::POD_START_SECONDS),
        ]);
        static UPGRADE: UpgradeArgs = UpgradeArgs::parse_from([
            "upgrade-controller",
            "--agent-image=example.com/agent:v1",
            "--preflight-deadline-seconds=240",
        ]);
    }
    async move {
        let ended = match process.controller {
            Controller::NodeOp => {
                let runtime = runtime("nodeop-controller", &process);
                let args = NODEOP.with(Clone::clone);
                nodeop_controller::controller::run(runtime, args).await
            }
            Controller::Upgrade => {
                let runtime = runtime("upgrade-controller", &process);
                let args = UPGRADE.with(Clone::clone);
                upgrade_controller::controller::run(runtime, args).await
            }
        };
        panic!("the {:?} controller ended: {ended:?}", process.controller);
    }
    .boxed_local()
}
