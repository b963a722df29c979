//! The APIs of watches on keys. The hub that delivers the events is in `state::watch`.

pub mod grpc;
pub(crate) mod http;
pub(crate) mod metrics;

/// Opens watches.
pub(crate) struct WatchService {
    pub(crate) raft: Arc<Raft>,
    pub(crate) watches: Hub,
    pub(crate) kv: Arc<KvService>,
}

/// Charges encoded events that have left the outbox, and wait for the client of the current request.
fn hold_events<'e>(events: impl Iterator<Item = &'e Bytes>) -> Option<Charge> {
    let bytes = events.map(|event| size_of::<Bytes>() + event.len()).sum();
    Account::current().map(|account| account.hold(bytes))
}

#[cfg(test)]
mod tests;

use crate::kv::service::KvService;
use crate::memory::{Account, Charge};
use crate::raft::Raft;
use bytes::Bytes;
use state::watch::Hub;
use std::sync::Arc;
