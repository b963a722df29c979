//! What the Raft leader knows about the progress of consumer groups.

use crate::entity::*;
use std::collections::BTreeMap;

/// What only the Raft leader knows about some consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerActivity {
    /// The time since each member's last poll, as of its last heartbeat.
    pub polls: BTreeMap<BrokerId, Millis>,
    /// The samples of each group's lag, oldest first and one sampling interval apart. `None` is an unknown lag.
    pub lags: BTreeMap<GroupId, Vec<Option<u64>>>,
}

/// Why a consumer group does not keep up, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setback {
    /// A shard with unread records and a holder has had no commit for long.
    Stuck,
    /// Records were lately deleted before it had committed them.
    Skipped,
    /// The consumer group is behind, and its lag has grown for a minute, or from one burst of writes to the next.
    Growing,
}

/// What the Raft leader has found about a consumer group in its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LagStatus {
    /// The worst setback; `None` if it keeps up, as far as is known.
    pub setback: Option<Setback>,
    /// An estimate of the records that were deleted before it had committed them.
    pub expired_records: u64,
}

/// The status of each consumer group that has been sampled.
pub type LagStatuses = BTreeMap<GroupId, LagStatus>;

/// All setbacks of each consumer group that has been sampled, worst first.
pub type Setbacks = BTreeMap<GroupId, Vec<Setback>>;
