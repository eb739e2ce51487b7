//! [`Run`] for the commands of the standard library, and [`RunAsync`] for those of tokio.

use std::process::Output;

use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use tokio::process::Command;

pub use crate::assets::Run;
use crate::assets::check_output;

/// Like [`Run`]. The command starts at once, and inherits stdin, as with [`Command::output`].
pub trait RunAsync {
    /// See [`Run::run`].
    fn run(&mut self) -> BoxFuture<'static, anyhow::Result<Output>>;

    /// See [`Run::read`].
    fn read(&mut self) -> BoxFuture<'static, anyhow::Result<String>> {
        self.run()
            .map_ok(|output| String::from_utf8_lossy(&output.stdout).into_owned())
            .boxed()
    }
}

impl RunAsync for Command {
    fn run(&mut self) -> BoxFuture<'static, anyhow::Result<Output>> {
        let program = self.as_std().get_program().to_owned();
        self.output()
            .map(move |output| check_output(&program, output))
            .boxed()
    }
}
