//! Gives up on a blocking call. On a broken node, a system call can block forever, and a process in
//! such a call does not even end at SIGKILL.

use std::sync::mpsc;
use std::time::Duration;
use std::{io, thread};

/// Time in which a working disk has synced a file or a file system.
pub const SYNC_TIMEOUT: Duration = Duration::from_mins(2);

/// Runs `work` on another thread, and abandons that thread after `timeout`.
///
/// # Errors
///
/// Returns the error of `work`, [`io::ErrorKind::TimedOut`], or the error of starting the thread.
pub fn within<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = mpsc::channel();
    // The receiver is gone if the work has taken too long.
    thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    receiver.recv_timeout(timeout).unwrap_or_else(|_| {
        let cause = format!("it has not ended within {timeout:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, cause))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_work_times_out() {
        let (_never_sends, receiver) = mpsc::channel::<()>();
        let blocked = within(Duration::from_millis(10), move || Ok(receiver.recv()));
        assert_eq!(blocked.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(within(Duration::from_mins(5), || Ok(7)).unwrap(), 7);
    }
}
