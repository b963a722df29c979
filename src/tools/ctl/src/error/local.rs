//! The errors of `placement-ctl local`.

use std::path::PathBuf;

/// Why a local member could not be started or stopped.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// The id is too high to derive ports from.
    #[error("member id {0} is too high to derive local ports from")]
    NoPorts(u64),
    /// The member is already running.
    #[error("member {0} is already running; stop it with `{1}`")]
    AlreadyRuns(u64, String),
    /// The process exited during startup.
    #[error("member {0} did not start; its output: {1}")]
    DidNotStart(u64, String),
    /// The process did not start serving in time.
    #[error("member {0} did not serve within a minute, and was stopped; its output: {1}")]
    DoesNotServe(u64, String),
    /// Ctrl-C was pressed during a start.
    #[error("interrupted; the members that were starting are stopped")]
    Interrupted,
    /// The process did not exit in time.
    #[error(
        "member {0} is still running; repeat `placement-ctl local stop` to stop it immediately"
    )]
    StillRuns(u64),
    /// There is nothing to stop.
    #[error("no running member found in {}", _0.display())]
    NoneRuns(PathBuf),
}
