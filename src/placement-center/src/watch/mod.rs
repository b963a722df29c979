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

#[cfg(test)]
mod tests;

use crate::kv::service::KvService;
use crate::raft::Raft;
use state::watch::Hub;
use std::sync::Arc;
