//! Polls an operation or a build, riding out outages of the API server.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use k8s_openapi::jiff::Timestamp;
use tokio::time::sleep;

use crate::client::connection::Connection;
use crate::client::find;
use crate::output::terminal::note;
use crate::render::progress::{Verbosity, changes, missing_status};
use crate::state::object::{Object, ObjectKind};
use crate::state::operation::{Kind, Operation};

/// Interval between two reads.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the API server may be unavailable. Upgrades restart it, and a cluster may have only
/// one.
const MAX_OUTAGE: Duration = Duration::from_mins(30);

/// The result of one read.
pub(crate) enum Poll {
    Found(Object),
    /// The read failed, and the next one may succeed.
    Unavailable(anyhow::Error),
}

/// Reads one object repeatedly.
pub(crate) struct Poller<'a> {
    connection: &'a Connection,
    kind: ObjectKind,
    name: &'a str,
    last_response: Option<Instant>,
    /// When the object last had a status, or else when polling started.
    last_reconciled: Instant,
}

impl<'a> Poller<'a> {
    pub(crate) fn new(connection: &'a Connection, kind: ObjectKind, name: &'a str) -> Self {
        Self {
            connection,
            kind,
            name,
            last_response: None,
            last_reconciled: Instant::now(),
        }
    }

    /// Reads the object, after a pause unless this is the first read. An error of the first read
    /// is final, such as a missing permission. Later errors are final only after a long outage.
    pub(crate) async fn poll(&mut self) -> anyhow::Result<Poll> {
        if self.last_response.is_some() {
            sleep(INTERVAL).await;
        }
        let found = find::by_kind(self.connection, self.kind, self.name).await;
        let last = self.last_response;
        let found = match found {
            Err(error) if last.is_some_and(|last| last.elapsed() < MAX_OUTAGE) => {
                return Ok(Poll::Unavailable(error));
            }
            found => found?,
        };
        self.last_response = Some(Instant::now());
        let deleted = || format!("{}/{} was deleted", self.kind.resource(), self.name);
        let object = found.with_context(deleted)?;
        if object.is_reconciled() {
            self.last_reconciled = Instant::now();
        }
        Ok(Poll::Found(object))
    }

    /// Polls until a read succeeds. Reports an outage once on stderr.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Object> {
        let mut is_reported = false;
        loop {
            match self.poll().await? {
                Poll::Found(object) => return Ok(object),
                Poll::Unavailable(error) if !is_reported => {
                    note(&format!("{error}; retrying"));
                    is_reported = true;
                }
                Poll::Unavailable(_) => {}
            }
        }
    }

    /// Fails if the object cannot finish until an administrator intervenes.
    pub(crate) fn ensure_progress(&self, object: &Object) -> anyhow::Result<()> {
        if let Some(why) = object.blocker() {
            bail!("{object} is blocked: {why}");
        }
        if let Some(why) = missing_status(object, self.last_reconciled.elapsed().as_secs()) {
            bail!(why);
        }
        Ok(())
    }
}

/// Polls an operation on behalf of a command with output of its own, and logs changes on stderr.
pub(crate) struct Follower<'a> {
    poller: Poller<'a>,
    verbosity: Verbosity,
    last: Option<Operation>,
}

impl<'a> Follower<'a> {
    pub(crate) fn new(
        connection: &'a Connection,
        kind: Kind,
        name: &'a str,
        verbosity: Verbosity,
    ) -> Self {
        Self {
            poller: Poller::new(connection, ObjectKind::Operation(kind), name),
            verbosity,
            last: None,
        }
    }

    /// Returns the next state of the operation. Fails if it is blocked.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Operation> {
        let object = self.poller.next().await?;
        let progress = self.poller.ensure_progress(&object);
        let operation = object.into_operation()?;
        let last = self.last.replace(operation.clone());
        for line in changes(last.as_ref(), &operation, self.verbosity, Timestamp::now()) {
            note(&line);
        }
        progress.map(|()| operation)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::commands::status::PERMISSIONS;
    use crate::testing;

    #[tokio::test]
    async fn only_an_error_of_the_first_read_is_final() {
        let requests = AtomicUsize::new(0);
        let connection = testing::connection_to(PERMISSIONS, move |_, _| {
            match requests.fetch_add(1, Ordering::Relaxed) {
                0 | 2 => ("500 -".to_owned(), String::new()),
                _ => ("200 OK".to_owned(), r#"{"metadata": {}}"#.to_owned()),
            }
        })
        .await;
        let mut poller = Poller::new(&connection, ObjectKind::Artifact, "my");
        assert!(poller.poll().await.is_err());
        assert!(matches!(poller.poll().await, Ok(Poll::Found(_))));
        assert!(matches!(poller.poll().await, Ok(Poll::Unavailable(_))));
    }
}
