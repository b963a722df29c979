//! How the supervisor of the signals asks the node's task to stop.

use parking_lot::Mutex;
use placement_center::set::SafeStop;
use tokio_util::sync::CancellationToken;

/// The two steps of a stop.
#[derive(Default)]
pub struct Stop {
    /// The first signal has arrived, so no further node may start.
    pub requested: CancellationToken,
    /// The running node must shut down.
    pub due: CancellationToken,
    /// The safe stop that must finish between `requested` and `due`, while a node with `set.safe_stop` runs.
    pub delay: Mutex<Option<SafeStop>>,
}
