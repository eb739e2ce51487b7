//! Pulls of the applications' images, and what a kubelet reports when they fail.
//!
//! A node has the images of the Pods that have started there, also after a reboot. It pulls any
//! other image, and with `imagePullPolicy: Always` it pulls at each start of a container. After a
//! failure, the kubelet backs off, so a Pod can start minutes after its registry has recovered.
//!
//! <https://kubernetes.io/docs/concepts/containers/images/#imagepullbackoff>

use super::containers::{FIRST_BACKOFF, MAX_BACKOFF};
use crate::state::app::{Harm, Replica};
use crate::state::pod::Run;
use crate::state::pull::{FailedPull, PullError};
use crate::time::Seconds;
use crate::world::World;

/// Time until the kubelet's next sync of a Pod, which replaces the error by the back-off.
const SYNC_INTERVAL: Seconds = 12;

impl World {
    /// Returns `true` if this replica cannot start on the node without its registry.
    pub(super) fn needs_pull(&self, replica: Replica, node: &str) -> bool {
        let copy = (replica.app, replica.revision, node.to_owned());
        self.apps.all[replica.app].pulls_always || !self.apps.pulled.contains(&copy)
    }

    pub(super) fn note_pulled(&mut self, replica: Replica, node: &str) {
        let copy = (replica.app, replica.revision, node.to_owned());
        self.apps.pulled.insert(copy);
    }

    /// Returns why a replica cannot get its image on this node now, if it cannot.
    fn pull_error(&self, replica: Replica, node: &str) -> Option<PullError> {
        let scale = &self.apps.scales[replica.app];
        if !self.needs_pull(replica, node) {
            None
        } else if let Some(Harm::NoPull(error)) = self.harm_on(replica, node) {
            Some(error)
        } else if scale.wrong_tags.contains(&replica.revision)
            || self.now < scale.image_missing_until
        {
            Some(PullError::NotFound)
        } else {
            (self.now < self.apps.rate_limit_end).then_some(PullError::RateLimit)
        }
    }

    /// Gets the image of an application's Pod. Returns the Pod's state if it has no image yet.
    pub(crate) fn pull_app_image(&mut self, pod: &str) -> Option<Run> {
        let state = &self.pods[pod];
        let (replica, node) = (state.replica?, state.node.clone());
        let backoff = match state.run {
            Run::AppPullFailing(failed) if !self.is_due(failed.at + failed.backoff) => {
                return Some(Run::AppPullFailing(FailedPull {
                    shows_backoff: self.is_due(failed.at + SYNC_INTERVAL),
                    ..failed
                }));
            }
            Run::AppPullFailing(failed) => MAX_BACKOFF.min(2 * failed.backoff),
            _ => FIRST_BACKOFF,
        };
        let Some(error) = self.pull_error(replica, &node) else {
            self.note_pulled(replica, &node);
            return None;
        };
        if backoff == FIRST_BACKOFF {
            self.log(format!("{pod} cannot pull on {node}: {error:?}"));
        }
        Some(Run::AppPullFailing(FailedPull {
            error,
            revision: replica.revision,
            at: self.now,
            backoff,
            shows_backoff: false,
        }))
    }
}
