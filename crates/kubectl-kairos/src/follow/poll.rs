//! Polls an operation or a build, and tolerates outages of the API server.

use std::mem;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use k8s_openapi::jiff::Timestamp;
use tokio::time::sleep;

use crate::cluster::connection::Connection;
use crate::cluster::explain::delay_after;
use crate::cluster::find;
use crate::output::terminal::note;
use crate::render::progress::{Verbosity, changes, missing_status};
use crate::state::controller::Controller;
use crate::state::object::{Object, ObjectKind};
use crate::state::operation::{Kind, Operation};

/// Interval between two reads.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the API server may be unavailable. Upgrades restart API servers, and a cluster may have
/// only one.
const MAX_OUTAGE: Duration = Duration::from_mins(30);

/// How long to wait for a controller's response before checking its Deployment.
pub(crate) const CONTROLLER_DELAY: Duration = Duration::from_secs(3);
/// How long a running object may stay unchanged before the Deployments of its controllers are
/// checked. Most steps take longer than [`CONTROLLER_DELAY`].
const CONTROLLER_INTERVAL: Duration = Duration::from_secs(10);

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
    /// The pause before the next read.
    pause: Duration,
    /// When the object last had a status, or else when polling started.
    last_reconciled: Instant,
    controllers: Option<ControllerCheck>,
}

/// What is known about the controllers since the object last changed.
struct ControllerCheck {
    resource_version: Option<String>,
    next_check: Instant,
    problem: Option<String>,
}

impl<'a> Poller<'a> {
    pub(crate) fn new(connection: &'a Connection, kind: ObjectKind, name: &'a str) -> Self {
        Self {
            connection,
            kind,
            name,
            last_response: None,
            pause: INTERVAL,
            last_reconciled: Instant::now(),
            controllers: None,
        }
    }

    /// Reads the object, after a pause unless this is the first read. An error of the first read
    /// is final, such as a missing permission. Later errors are final only after a long outage.
    pub(crate) async fn poll(&mut self) -> anyhow::Result<Poll> {
        if self.last_response.is_some() {
            sleep(mem::replace(&mut self.pause, INTERVAL)).await;
        }
        let found = find::by_kind(self.connection, self.kind, self.name).await;
        let last = self.last_response;
        let found = match found {
            Err(error) if last.is_some_and(|last| last.elapsed() < MAX_OUTAGE) => {
                self.pause = delay_after(&error, INTERVAL);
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
        self.check_controllers(&object, Instant::now()).await;
        Ok(Poll::Found(object))
    }

    /// Checks the Deployments of the controllers while the object does not change. A problem does
    /// not end the wait, because a controller may be starting, or may run outside the cluster.
    async fn check_controllers(&mut self, object: &Object, now: Instant) {
        let awaited = Controller::awaited_by(object);
        let delay = if awaited.is_some() || self.controllers.is_none() {
            CONTROLLER_DELAY
        } else {
            CONTROLLER_INTERVAL
        };
        let resource_version = &object.metadata().resource_version;
        self.controllers
            .take_if(|check| check.resource_version != *resource_version);
        let check = self.controllers.get_or_insert_with(|| ControllerCheck {
            resource_version: resource_version.clone(),
            next_check: now + delay,
            problem: None,
        });
        if now >= check.next_check {
            check.next_check = now + CONTROLLER_INTERVAL;
            check.problem = find::controller_problem(self.connection, object, awaited).await;
        }
    }

    /// Returns why a controller does not respond to the object, if that is known.
    pub(crate) fn controller_problem(&self) -> Option<&str> {
        self.controllers.as_ref()?.problem.as_deref()
    }

    /// Polls until a read succeeds. Reports an outage or a missing controller once on stderr.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Object> {
        let knew_problem = self.controller_problem().is_some();
        let mut is_reported = false;
        loop {
            match self.poll().await? {
                Poll::Found(object) => {
                    if let Some(problem) = self.controller_problem()
                        && !knew_problem
                    {
                        note(&format!("warning: {problem}"));
                    }
                    return Ok(object);
                }
                Poll::Unavailable(error) if !is_reported => {
                    note(&format!("{error}. Retrying."));
                    is_reported = true;
                }
                Poll::Unavailable(_) => {}
            }
        }
    }

    /// Fails if the object cannot finish until an administrator intervenes.
    pub(crate) fn ensure_progress(&self, object: &Object) -> anyhow::Result<()> {
        if let Some(why) = object.blocker() {
            if matches!(object, Object::Operation(operation) if operation.awaits_recovery()) {
                bail!("{object} has stalled. {why}");
            }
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
    use crate::testing;
    use crate::testing::PERMISSIONS;

    #[tokio::test]
    async fn stopped_controller_is_reported_until_change() {
        let requests = AtomicUsize::new(0);
        let connection = testing::connection_to(PERMISSIONS, move |_, request| {
            let is_first_check = requests.fetch_add(1, Ordering::Relaxed) < 2;
            let ready = u8::from(is_first_check || request.contains("nodeop-controller"));
            let deployment = serde_json::json!({
                "metadata": {"namespace": "ours"}, "status": {"readyReplicas": ready},
            });
            let list = serde_json::json!({"metadata": {}, "items": [deployment]});
            ("200 OK".to_owned(), list.to_string())
        })
        .await;
        let mut poller = Poller::new(&connection, ObjectKind::Operation(Kind::Upgrade), "my");
        let start = Instant::now();
        for (second, version, is_reported) in [
            (0, "1", false),
            (3, "1", false),
            (4, "2", false),
            (13, "2", false),
            (14, "2", true),
            (15, "3", false),
        ] {
            let mut upgrade = testing::operation("Running", &[]);
            upgrade.kind = Kind::Upgrade;
            upgrade.metadata.resource_version = Some(version.to_owned());
            let object = Object::Operation(Box::new(upgrade));
            let now = start + Duration::from_secs(second);
            poller.check_controllers(&object, now).await;
            let problem = poller.controller_problem().unwrap_or_default();
            let names_it = problem.starts_with("the upgrade-controller has no ready Pod");
            assert_eq!(names_it, is_reported, "{second}: {problem}");
        }
    }

    #[tokio::test]
    async fn controller_is_not_reported_during_reboot() {
        let connection = testing::connection_to(PERMISSIONS, |_, _| {
            let list = serde_json::json!({"metadata": {}, "items": [{"metadata": {}}]});
            ("200 OK".to_owned(), list.to_string())
        })
        .await;
        for (step, is_reported) in [("Rebooting", false), ("Preflight", true)] {
            let mut node = testing::node(step, "");
            node.since.as_mut().unwrap().0 = Timestamp::now();
            let mut upgrade = testing::operation("Running", &[("a".to_owned(), node)]);
            upgrade.kind = Kind::Upgrade;
            let object = Object::Operation(Box::new(upgrade));
            let problem = find::controller_problem(&connection, &object, None).await;
            assert_eq!(problem.is_some(), is_reported, "{step}");
        }
    }

    #[tokio::test]
    async fn only_first_read_error_is_final() {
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
