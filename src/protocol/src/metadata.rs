//! The keys of the gRPC metadata that the center and its clients exchange.

/// In an error: whether the request was applied, was not, or may have been.
pub const OUTCOME_METADATA: &str = "placement-outcome";
/// In an error: the id of the center's leader.
pub const LEADER_METADATA: &str = "placement-leader";
/// In an error: the address of the center's leader.
pub const LEADER_ADDRESS_METADATA: &str = "placement-leader-address";
/// In an error: whether and where the request may be repeated.
pub const RETRY_METADATA: &str = "placement-retry";
/// In an error: its cause, as a code.
pub const REASON_METADATA: &str = "placement-reason";
/// In an error: the epoch of the broker's current registration.
pub const BROKER_EPOCH_METADATA: &str = "placement-broker-epoch";
/// In a request: the broker's registration that fences it.
pub const SESSION_METADATA: &str = "placement-session";
/// In a request: the leadership of a shard that fences it.
pub const SHARD_METADATA: &str = "placement-shard";
/// In a request: asks for an entry in the audit log.
pub const AUDIT_METADATA: &str = "placement-audit";
/// In a `Compact` call: skips to this revision, and compacts nothing.
pub const SKIP_METADATA: &str = "placement-skip-to";
/// In a `Snapshot` call: accepts the state of a member without a leader.
pub const ALLOW_STALE_METADATA: &str = "placement-allow-stale";
