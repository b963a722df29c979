//! Integrity of the replicated state: etcd's alarms, and the checks that raise CORRUPT.
//!
//! A member is corrupt when a read or the periodic scan meets a bad checksum, or when its state hash differs from the
//! majority's at the same log index. It then refuses client requests and gives up leadership, but still votes: its log
//! has checksums of its own.

mod alarms;
pub mod hash;
mod store;

pub use alarms::{Alarm, AlarmKind};
pub use hash::StateHash;
pub use store::{IntegrityReader, Store, clear_alarms};

use serde::{Deserialize, Serialize};

/// What a member knows of its integrity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integrity {
    /// Why this member refuses client requests; absent while it is not known to be corrupt.
    pub corruption: Option<String>,
    /// The newest hash of its state, once one was computed.
    pub state_hash: Option<StateHash>,
    /// The active alarms of all members.
    pub alarms: Vec<Alarm>,
}
