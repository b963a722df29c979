//! The labels by which a broker tells the center how it behaves.

/// The broker goes on leading without a lease, as long as the replicas of its shards confirm its leadership.
pub const SERVES_WITHOUT_CENTER: &str = "serves-without-center";
