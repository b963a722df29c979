//! Why logging cannot start.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// Why logging cannot start. Each message is self-contained.
#[derive(Debug, Error)]
pub enum Error {
    /// The file cannot be opened or read.
    #[error("cannot read the log configuration {}: {reason} (log.log_config names it)", path.display())]
    Unreadable {
        /// As configured.
        path: PathBuf,
        /// The I/O error. Not a `source`, because the message includes it.
        reason: io::Error,
    },
    /// The file is not YAML, or not a log4rs configuration.
    #[error("the log configuration {name} is not valid: {reason}")]
    Invalid {
        /// The file name, or "(built in)".
        name: String,
        /// What is wrong, and where.
        reason: String,
    },
    /// An appender cannot be built.
    #[error("the log configuration {name} is not valid: appender {appender}: {reason}")]
    Appender {
        /// The file name, or "(built in)".
        name: String,
        /// The appender's name.
        appender: String,
        /// What is wrong with the appender.
        reason: String,
    },
    /// A logger is already installed: a bug in the caller.
    #[error("a logger is already installed")]
    Installed,
}
