//! The APIs of watches on keys. The hub that delivers the events is in `state_machine::watch`.

pub mod grpc;
pub mod http;
pub mod metrics;

use crate::kv::service::KvService;
use crate::memory::{Account, Charge};
use crate::raft::Raft;
use bytes::Bytes;
use futures::future::BoxFuture;
use state_machine::watch::{Hub, Runner};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Opens watches.
pub struct WatchService {
    pub raft: Arc<Raft>,
    pub watches: Hub,
    pub kv: Arc<KvService>,
}

/// Charges encoded events that have left the outbox, and wait for the client of the current request.
fn hold_events<'e>(events: impl Iterator<Item = &'e Bytes>) -> Option<Charge> {
    let bytes = events.map(|event| size_of::<Bytes>() + event.len()).sum();
    Account::current().map(|account| account.hold(bytes))
}

/// Delivers events until `stop`.
pub fn run_hub(runner: Runner, stop: CancellationToken) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(runner.run(stop))
}
