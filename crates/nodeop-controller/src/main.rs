//! The binary of the nodeop-controller.

use std::env;

use clap::Parser as _;
use health_checks::evaluator::{self, Evaluator};
use nodeop_controller::args::Args;
use nodeop_controller::controller;
use operator_runtime::run::run;

fn main() -> anyhow::Result<()> {
    if env::args_os().nth(1) == Some(evaluator::CHILD_ARGUMENT.into()) {
        return Ok(evaluator::run_child()?);
    }
    let args = Args {
        // Unlike `current_exe`, this path works even after the binary has been replaced.
        evaluator: Evaluator::ChildProcess("/proc/self/exe".into()),
        ..Args::parse()
    };
    let name = env!("CARGO_PKG_NAME");
    let version = api_types::BUILD_VERSION;
    run(name, version, &args.runtime, |runtime| {
        controller::run(runtime, args.clone())
    })
}
