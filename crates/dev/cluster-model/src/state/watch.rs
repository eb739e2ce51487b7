//! The watches that controllers have opened.

use bytes::Bytes;
use futures::channel::mpsc::UnboundedSender;

use crate::store::{Filter, Kind};

pub(crate) struct Watch {
    pub(crate) kind: Kind,
    pub(crate) filter: Filter,
    pub(crate) metadata_only: bool,
    /// Index of the next entry in the log.
    pub(crate) position: usize,
    pub(crate) events: UnboundedSender<Bytes>,
}
