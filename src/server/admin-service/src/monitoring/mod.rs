//! The routes through which an operator observes a member: health, status, metrics, configuration, events and logs.

pub mod audit;
pub mod configuration;
pub mod events;
pub mod health;
pub mod history;
pub mod log_level;
pub mod metrics;
pub mod status;

/// Maximum concurrent disk reads of the health and status routes. If the disk hangs, repeated probes must not use up
/// the blocking threads.
pub const DISK_READS_MAX: usize = 4;

/// What the monitoring routes report on.
pub struct Monitoring {
    pub config: Config,
    pub addresses: Addresses,
    pub frontend: Arc<Frontend>,
    pub admin: Arc<dyn Admin>,
    pub leases: Arc<Leases>,
    pub brokers: Arc<Controller>,
    pub watches: state_machine::watch::Hub,
    pub maintenance: Arc<MaintenanceService>,
    pub log_level: Arc<dyn LogLevel>,
    pub tls: Tls,
    pub started: Instant,
    /// Has [`DISK_READS_MAX`] permits.
    pub disk_reads: Arc<Semaphore>,
    /// Permits for the readers of the event stream.
    pub readers: Arc<Semaphore>,
    /// The leader as last observed.
    pub leadership: Mutex<Option<Leadership>>,
    pub history: history::History,
}

use crate::Http;
use crate::maintenance::MaintenanceService;
use crate::members::Admin;
use config::{Addresses, Config};
use events::Leadership;
use frontend::lease::controller::Leases;
use frontend::raft::Raft;
use frontend::server::Frontend;
use frontend::server::http::ApiError;
use frontend::server::http::reference::Api;
use frontend::tls::Tls;
use http::StatusCode;
use log_level::LogLevel;
use parking_lot::Mutex;
use placement_service::controller::Controller;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The state of the handlers.
type Shared = Http<Monitoring>;

pub fn routes() -> Api<Shared> {
    probe_routes()
        .merge(status::routes())
        .merge(history::routes())
        .merge(configuration::routes())
        .merge(log_level::routes())
        .merge(audit::routes())
        .merge(events::routes())
}

/// Health and metrics, which need no user.
pub fn probe_routes() -> Api<Shared> {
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
