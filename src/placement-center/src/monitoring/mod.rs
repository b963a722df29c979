//! The routes through which an operator observes a member: health, status, metrics, configuration, events and logs.

pub(crate) mod audit;
pub(crate) mod configuration;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod log_level;
pub(crate) mod metrics;
pub(crate) mod status;

/// Maximum concurrent disk reads of the health and status routes. If the disk hangs, repeated probes must not use up
/// the blocking threads.
pub(crate) const DISK_READS_MAX: usize = 4;

/// What the monitoring routes report on.
pub(crate) struct Monitoring {
    pub(crate) config: Config,
    pub(crate) addresses: Addresses,
    pub(crate) frontend: Arc<Frontend>,
    pub(crate) admin: Arc<dyn Admin>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) brokers: Arc<Controller>,
    pub(crate) watches: state::watch::Hub,
    pub(crate) maintenance: Arc<MaintenanceService>,
    pub(crate) log_level: Arc<dyn LogLevel>,
    pub(crate) tls: Tls,
    pub(crate) started: Instant,
    /// Has [`DISK_READS_MAX`] permits.
    pub(crate) disk_reads: Arc<Semaphore>,
    /// Permits for the readers of the event stream.
    pub(crate) readers: Arc<Semaphore>,
    /// The leader as last observed.
    pub(crate) leadership: Mutex<Option<Leadership>>,
    pub(crate) history: history::History,
}

#[cfg(test)]
mod tests;

use crate::config::{Addresses, Config};
use crate::lease::controller::Leases;
use crate::maintenance::MaintenanceService;
use crate::members::Admin;
use crate::placement::controller::Controller;
use crate::raft::Raft;
use crate::server::Frontend;
use crate::server::http::ApiError;
use crate::server::http::Http;
use crate::server::http::reference::Api;
use crate::tls::Tls;
use events::Leadership;
use http::StatusCode;
use log_level::LogLevel;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The state of the handlers.
type Shared = Http<Monitoring>;

pub(crate) fn routes() -> Api<Shared> {
    probe_routes()
        .merge(status::routes())
        .merge(history::routes())
        .merge(configuration::routes())
        .merge(log_level::routes())
        .merge(audit::routes())
        .merge(events::routes())
}

/// Health and metrics, which need no user.
pub(crate) fn probe_routes() -> Api<Shared> {
    health::routes().merge(metrics::routes())
}

impl Shared {
    /// Runs a short disk read on a blocking thread, within the request timeout.
    pub(crate) async fn disk_read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Raft) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let raft = Arc::clone(&self.raft);
        let reading = self.run_blocking(&self.service.disk_reads, move || read(&raft));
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
