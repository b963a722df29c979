//! The labels and listeners by which a broker tells the center how it behaves.

/// The broker goes on leading without a lease, as long as the replicas of its shards confirm its leadership.
pub const SERVES_WITHOUT_CENTER: &str = "serves-without-center";
/// The name of the listener at which the brokers of the library replicate. Without it, they use the default address.
pub const REPLICATION_LISTENER: &str = "replication";
