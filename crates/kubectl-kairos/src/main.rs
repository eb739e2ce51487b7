//! Entry point of `kubectl kairos`.

use std::process::ExitCode;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    Box::pin(kubectl_kairos::run()).await
}
