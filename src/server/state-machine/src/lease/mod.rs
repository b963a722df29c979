//! Leases as replicated state, and the leader's tracking of their deadlines. A pure core with no clock or blocking
//! channels; callers pass the time in milliseconds.
//!
//! [`Store`] holds the replicated part: the leases, their TTLs and attached keys, and occasional checkpoints of the
//! remaining time. Only the leader knows the deadlines ([`Deadlines`]). Time alone never removes a lease: the leader
//! proposes the expiry, and it takes effect when applied. See `docs/reference/consistency.md`.

mod deadlines;
mod reader;
mod record;
mod store;

pub use deadlines::{Deadlines, Renewal, TimeToLive};
pub use protocol::placement::internal::v1::LeaseRef;
pub use reader::{Counters, LeaseReader, Revocation};
pub use store::Store;

use crate::kv::IndexRows;
use storage::{Family, Read, Result};

/// Lease id -> record.
const LEASE: Family = Family("lease");
/// Lease id and user key -> the key's [`IndexRows`]; empty without labels.
const LEASE_KEY: Family = Family("lease_key");

/// The column families owned by this state machine.
pub const FAMILIES: &[Family] = &[LEASE, LEASE_KEY];

/// Maximum TTL in seconds, as in etcd.
pub const TTL_MAX: i64 = 9_000_000_000;

/// The replicated state of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    /// TTL in seconds.
    pub ttl: i64,
    /// Log index of the grant. Distinguishes successive grants of one id.
    pub granted: u64,
    /// Remaining time at the last checkpoint; 0 means the full TTL.
    pub remaining_ms: u64,
    /// Number of attached keys. Not stored; counted when the state is opened.
    pub keys: u64,
    /// The total size of their names, counted in the same way.
    pub key_bytes: usize,
    /// The rows of their labels, counted in the same way.
    pub labels: IndexRows,
}

/// A lease's remaining time, to be written to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub lease: LeaseRef,
    /// 0 means the full TTL, which clears the checkpoint.
    pub remaining_ms: u64,
}

/// The keys attached to a lease, in order.
///
/// # Errors
/// When the state is unreadable or corrupt.
pub fn keys<R: Read>(reader: &R, id: i64) -> Result<Vec<bytes::Bytes>> {
    store::keys(reader, id)
}

#[cfg(test)]
mod tests;
