//! Leases, and the keys that are attached to them.

use crate::key::Key;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LeasePage {
    pub leases: Vec<LeaseLine>,
    /// Total number of leases.
    pub count: usize,
    /// URL of the next page.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LeaseLine {
    pub id: String,
    /// Granted TTL in seconds.
    pub ttl: i64,
    /// Number of attached keys.
    pub keys: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LeaseTold)]
pub struct LeaseView {
    pub id: String,
    /// Granted TTL in seconds.
    pub ttl: i64,
    /// Remaining time in milliseconds.
    pub remaining_ms: u64,
    /// The attached keys, if requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<Key>>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLease {
    /// Seconds until it expires, unless it is renewed.
    #[schema(minimum = 1)]
    pub ttl: u64,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct GrantedLease {
    pub id: String,
    /// Seconds until it expires, unless it is renewed.
    pub ttl: i64,
}
