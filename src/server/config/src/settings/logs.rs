//! The `[log]` section: log4rs file, log directory and level.

use std::fs::File;
use std::path::{Path, PathBuf};

use log::LevelFilter;

/// The `[log]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// The log4rs file. If the default file is missing, the built-in copy is used.
    pub config: PathBuf,
    /// Directory of all log files.
    pub path: PathBuf,
    /// Level of the server and raft logs; the audit and slow logs have their own.
    pub level: LevelFilter,
}

impl Default for LogSettings {
    fn default() -> Self {
        LogSettings {
            config: PathBuf::from("config/log4rs.yaml"),
            path: PathBuf::from("./logs"),
            level: LevelFilter::Info,
        }
    }
}

impl LogSettings {
    /// Replaces a default file that the working directory lacks with the one beside the configuration file, if any.
    pub(super) fn look_beside(&mut self, configuration: &Path) {
        let beside = configuration.with_file_name("log4rs.yaml");
        if self.config == LogSettings::default().config
            && !self.config.exists()
            && File::open(&beside).is_ok()
        {
            self.config = beside;
        }
    }
}
