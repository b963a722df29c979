//! The labels, listeners and keys whose meaning the center and the brokers share.

/// The broker goes on leading without a lease, as long as the replicas of its shards confirm its leadership.
pub const SERVES_WITHOUT_CENTER: &str = "serves-without-center";
/// The version that an application has declared for itself.
pub const PROGRAM_VERSION: &str = "declared-version";
/// The name of the listener at which the brokers of the library replicate. Without it, they use the default address.
pub const REPLICATION_LISTENER: &str = "replication";
/// What the center publishes in place of the peer key of a broker that has lost its access. No certificate has this
/// hash, so brokers of every version refuse that broker.
pub const REVOKED_PEER_KEY: &str = "revoked";
/// The label by which an agent announces failsafe mode.
pub const FAILSAFE_LABEL: &str = "failsafe";
/// The label by which an agent announces that its Redis refuses writes below [`ENFORCED_MIN_ISR`].
pub const ENFORCES_MIN_ISR: &str = "enforces-min-isr";
/// The setting of a group of Redis servers in which the center records the min ISR that the ISRs have reached. Without
/// the setting, the min ISR does not bind the servers.
pub const ENFORCED_MIN_ISR: &str = "placement.enforced_min_isr";
