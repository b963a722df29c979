//! State and helpers shared by the handlers.

use crate::monitoring::log_level::LogLevel;
use super::error::ApiError;
use crate::monitoring::events::{Leadership, READERS_MAX};
use super::layers::{Counters, Limits};
use crate::members::Admin;
use state::auth::State;
use crate::config::Config;
use crate::node::Addresses;
use crate::raft::Context;
use crate::tls::Tls;
use axum::Json;
use http::StatusCode;
use parking_lot::Mutex;
use protocol::placement::internal::v1::auth_change::Change;
use serde::Serialize;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

/// Maximum concurrent disk reads of the health and status routes. If the disk hangs, repeated probes must not use up
/// the blocking threads.
const DISK_READS_MAX: usize = 4;

/// The response to a change that has no other result.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Changed {
    /// Revision of the change.
    revision: u64,
}

impl Changed {
    pub(crate) fn at(revision: u64) -> Json<Changed> {
        Json(Changed { revision })
    }
}

/// The dependencies of the HTTP API.
pub struct Parts {
    /// The effective configuration.
    pub config: Arc<Config>,
    /// Where the node listens.
    pub addresses: Addresses,
    /// The services that gRPC and HTTP share.
    pub context: Arc<Context>,
    /// The administration of the cluster.
    pub admin: Arc<dyn Admin>,
    /// Controls the log level.
    pub log_level: Arc<dyn LogLevel>,
    /// The TLS settings of the ports.
    pub tls: Tls,
    /// Cancelled when requests still in flight at shutdown must fail immediately.
    pub cut: CancellationToken,
}

/// What handlers share; cheap to clone.
#[derive(Clone)]
pub struct Shared {
    pub(crate) parts: Arc<Parts>,
    pub(crate) limits: Limits,
    pub(crate) started: Instant,
    disk_reads: Arc<Semaphore>,
    /// Permits for event stream readers.
    pub(crate) readers: Arc<Semaphore>,
    /// The leader as last observed.
    pub(crate) leadership: Arc<Mutex<Option<Leadership>>>,
}

impl Shared {
    /// Creates the shared state; uptime counts from here.
    pub fn new(parts: Parts) -> Shared {
        let limits = Limits {
            body_bytes_max: parts.config.limits.request_bytes_max,
            timeout: parts.config.limits.request_timeout,
            cut: parts.cut.clone(),
            counters: Arc::new(Counters::default()),
        };
        Shared {
            parts: Arc::new(parts),
            limits,
            started: Instant::now(),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            leadership: Arc::default(),
        }
    }

    /// Reads users and roles linearizably.
    pub(crate) async fn users(&self) -> Result<Arc<State>, ApiError> {
        Ok(self.parts.context.read_users(self.deadline()).await?)
    }

    /// Changes users and roles. `what` is for the audit log.
    pub(crate) async fn change_users(&self, what: &str, change: Change) -> Result<(), ApiError> {
        let context = &self.parts.context;
        Ok(context.change_users(what, change, self.deadline()).await?)
    }

    /// Runs a short disk read on a blocking thread, within the request timeout.
    pub(crate) async fn disk_read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Context) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let context = Arc::clone(&self.parts.context);
        let reading = self.run_blocking(&self.disk_reads, move || read(&context));
        reading.await.ok_or_else(|| {
            ApiError::new(
                StatusCode::GATEWAY_TIMEOUT,
                "timeout",
                "the disk read timed out",
                "check this member's disk",
            )
        })
    }

    /// Runs `work` on a blocking thread once a permit is free. Returns `None` on timeout.
    async fn run_blocking<T: Send + 'static>(
        &self,
        slots: &Arc<Semaphore>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let working = async {
            let permit = Arc::clone(slots).acquire_owned().await;
            tokio::task::spawn_blocking(move || {
                // Held until the work ends, even after a timeout.
                let _permit = permit;
                work()
            })
            .await
        };
        match tokio::time::timeout(self.limits.timeout, working).await {
            Ok(Ok(value)) => Some(value),
            Ok(Err(panicked)) => std::panic::resume_unwind(panicked.into_panic()),
            Err(_) => None,
        }
    }
}
