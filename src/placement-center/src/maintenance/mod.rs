//! Maintenance of a member: alarms, corruption checks, hashes, defragmentation, backup and restore.

mod alarms;
pub mod backup;
mod defragment;
mod downgrade;
pub mod grpc;
mod hash;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod monitor;
mod snapshot;

/// Maximum concurrent backups. Each reads the whole state and pins the data deleted meanwhile.
pub(crate) const BACKUPS_MAX: usize = 2;

/// Alarms, hashes, defragmentation and backups.
pub(crate) struct MaintenanceService {
    pub(crate) raft: Arc<Raft>,
    pub(crate) admin: Arc<dyn Admin>,
    /// Allows one defragmentation at a time.
    pub(crate) reclaiming: Arc<Semaphore>,
    /// Has [`BACKUPS_MAX`] permits.
    pub(crate) backups: Arc<Semaphore>,
    /// The Unix time of the newest backup in `backup.path`.
    pub(crate) newest_backup: Mutex<Option<u64>>,
}

#[cfg(test)]
mod tests;

use crate::members::Admin;
use crate::raft::Raft;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;
