//! The state that all reconciles share.

use operator_runtime::api::Requests;

use super::metrics::Metrics;
use super::polls::Polls;
use crate::args::Settings;

/// The state that all reconciles share.
pub(crate) struct Context {
    /// The client for the API server.
    pub(crate) requests: Requests,
    /// The flags that configure builds.
    pub(crate) settings: Settings,
    pub(crate) metrics: Metrics,
    pub(crate) polls: Polls,
}
