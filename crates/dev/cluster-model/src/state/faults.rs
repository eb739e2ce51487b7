//! Faults: the conditions that disturbances leave behind.

use serde::{Deserialize, Serialize};

use crate::state::pod::Purpose;
use crate::store::Kind;
use crate::time::Seconds;

/// A condition that lasts for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    SlowPull,
    RegistryDown,
    StaleImage,
    ContainerFails(Purpose),
    RebootRejected,
    SidecarInjected,
    InjectedInitFails,
    QuotaExceeded,
    PodsRefused,
    HostPidDenied,
    NodePatchesDenied,
    WritesFail,
    ResponseLost,
    UnreliableRequests,
    CrashAfterWrite,
    ApiOutage,
    StaleCache(Kind),
}

/// A fault that hits a single request of a controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RequestFault {
    pub(crate) loses: Loss,
    /// The number of the write that it hits. With 0, it hits the next read or write.
    pub(crate) write: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Loss {
    Request,
    Response,
    /// Both controllers crash before the response arrives.
    Controllers,
}

/// Faults with their start and end.
#[derive(Default)]
pub(crate) struct Faults(pub(crate) Vec<(Fault, Seconds, Seconds)>);

impl Faults {
    /// Ends a fault. Returns `true` if there was one.
    pub(crate) fn take(&mut self, fault: Fault) -> bool {
        let before = self.0.len();
        self.0.retain(|known| known.0 != fault);
        self.0.len() < before
    }

    /// Returns the latest end of a fault up to `now`, or 0.
    pub(crate) fn last_end(&self, now: Seconds) -> Seconds {
        let ends = self.0.iter().map(|known| known.2);
        ends.filter(|end| *end <= now).max().unwrap_or_default()
    }

    pub(crate) fn started_at(&self, fault: Fault) -> Option<Seconds> {
        Some(self.0.iter().find(|known| known.0 == fault)?.1)
    }
}
