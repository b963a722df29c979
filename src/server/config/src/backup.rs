//! Settings of scheduled backups.

use std::path::PathBuf;
use std::time::Duration;

/// Settings of scheduled backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// The directory that receives them. Without one, none are saved.
    pub path: Option<PathBuf>,
    /// The age of the newest backup at which the next one is due.
    pub interval: Duration,
    /// How many backups of this cluster are kept.
    pub keep: usize,
}

impl Default for BackupConfig {
    fn default() -> Self {
        BackupConfig {
            path: None,
            interval: Duration::from_secs(3600),
            keep: 48,
        }
    }
}
