//! How a guarded process has ended.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use serde::{Deserialize, Serialize};

/// How a command has ended. Displays as the predicate of a sentence.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Ending {
    /// The command has exited with this wait status.
    #[error("ended with {}", ExitStatus::from_raw(*.0))]
    Exited(i32),
    /// The command has succeeded, and left processes behind.
    #[error(
        "exited and left processes in the background, which were killed: run it in the foreground"
    )]
    Detached,
    #[error("was killed, because it may have been leading when the lease ended")]
    LeaseEnded,
    #[error("was killed")]
    Killed,
    #[error("was killed together with its guard")]
    GuardKilled,
    #[error("could not be started: {0}")]
    NotStarted(String),
}

impl Ending {
    /// Whether it has ended without being killed by its guard.
    pub fn is_voluntary(&self) -> bool {
        matches!(self, Ending::Exited(_) | Ending::Detached)
    }
}
