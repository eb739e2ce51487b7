//! Follows an operation, and shows each change as a line.

use std::mem;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use k8s_openapi::jiff::Timestamp;
use tokio::time::sleep;

use crate::connection::Connection;
use crate::find;
use crate::operation::{Kind, Operation};
use crate::progress::{changes, missing_status};
use crate::terminal::note;

/// Interval at which the operation is read.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time for which the API server may not answer. Upgrades restart it, and a cluster may have only
/// one.
const MAX_OUTAGE: Duration = Duration::from_mins(30);

/// Which changes of an operation are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verbosity {
    /// Every step of each node.
    Steps,
    /// Failures and waits, because something else shows the rest.
    Problems,
    /// None.
    Silent,
}

/// Reads an operation again and again.
pub(crate) struct Follower<'a> {
    connection: &'a Connection,
    kind: Kind,
    name: &'a str,
    shown: Verbosity,
    started: Instant,
    last_response: Option<Instant>,
    last: Option<Operation>,
}

impl<'a> Follower<'a> {
    /// Returns a follower that has read nothing yet.
    pub(crate) fn new(
        connection: &'a Connection,
        kind: Kind,
        name: &'a str,
        shown: Verbosity,
    ) -> Self {
        Self {
            connection,
            kind,
            name,
            shown,
            started: Instant::now(),
            last_response: None,
            last: None,
        }
    }

    /// Returns the operation after a pause, and shows what has changed. Fails if it does not go on
    /// until somebody changes something.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Operation> {
        let operation = self.read().await?;
        if self.shown != Verbosity::Silent {
            let only_problems = self.shown == Verbosity::Problems;
            let last = self.last.as_ref();
            for line in changes(last, &operation, only_problems, Timestamp::now()) {
                note(&line);
            }
        }
        if !operation.is_finished() {
            if let Some(why) = operation.blocker() {
                bail!("{operation} waits: {why}");
            }
            if let Some(why) = missing_status(&operation, self.started.elapsed().as_secs()) {
                bail!(why);
            }
        }
        self.last = Some(operation.clone());
        Ok(operation)
    }

    /// Returns the operation when it has ended.
    pub(crate) async fn end(&mut self) -> anyhow::Result<Operation> {
        loop {
            let operation = self.next().await?;
            if operation.is_finished() {
                return Ok(operation);
            }
        }
    }

    /// Reads the operation. The first error is final, for example a missing right. Later ones are
    /// so only after a long outage.
    async fn read(&mut self) -> anyhow::Result<Operation> {
        let mut is_reported = false;
        loop {
            if self.last_response.is_some() {
                sleep(INTERVAL).await;
            }
            let found = find::by_kind(self.connection, self.kind, self.name).await;
            let may_recover = self
                .last_response
                .is_some_and(|last| last.elapsed() < MAX_OUTAGE);
            match found {
                Err(error) if may_recover => {
                    if !mem::replace(&mut is_reported, true) {
                        note(&format!("{error}; trying again"));
                    }
                }
                found => {
                    self.last_response = Some(Instant::now());
                    let deleted = || format!("{}/{} was deleted", self.kind.resource(), self.name);
                    return found?.with_context(deleted);
                }
            }
        }
    }
}
