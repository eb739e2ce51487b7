//! SIGTERM, SIGINT and SIGHUP as a token that any number of tasks can await.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Returns a token that is cancelled by the first of these signals. Closing a terminal sends
/// SIGHUP.
///
/// # Errors
///
/// Fails if a signal handler cannot be registered.
pub fn from_signals() -> std::io::Result<CancellationToken> {
    let token = CancellationToken::new();
    for kind in [
        SignalKind::terminate(),
        SignalKind::interrupt(),
        SignalKind::hangup(),
    ] {
        let mut signal = signal(kind)?;
        let token = token.clone();
        tokio::spawn(async move {
            signal.recv().await;
            tracing::info!("received a shutdown signal");
            token.cancel();
        });
    }
    Ok(token)
}
