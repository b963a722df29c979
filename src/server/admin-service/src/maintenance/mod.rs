//! Maintenance of a member: alarms, corruption checks, hashes, defragmentation and backups.

mod alarms;
mod defragment;
mod downgrade;
pub mod grpc;
mod hash;
pub mod http;
pub mod metrics;
pub mod monitor;
mod schedule;
mod snapshot;

pub use schedule::Schedule;

/// Maximum concurrent backups. Each reads the whole state and pins the data deleted meanwhile.
pub const BACKUPS_MAX: usize = 2;

/// Alarms, hashes, defragmentation and backups.
pub struct MaintenanceService {
    pub raft: Arc<Raft>,
    pub admin: Arc<dyn Admin>,
    /// Allows one defragmentation at a time.
    pub reclaiming: Arc<Semaphore>,
    /// Has [`BACKUPS_MAX`] permits.
    pub backups: Arc<Semaphore>,
    /// The Unix time of the newest backup in `backup.path`.
    pub newest_backup: Mutex<Option<u64>>,
    /// Whether the last attempt at a scheduled backup has failed.
    pub is_backup_failing: AtomicBool,
}

use crate::members::Admin;
use frontend::raft::Raft;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::Semaphore;
