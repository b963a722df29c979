//! Names, locks and elections.

use crate::Open;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A name, lock or election.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Claim)]
pub struct ClaimView {
    pub name: String,
    pub holder: Option<HolderView>,
    /// Fencing token. It increases with each holder, so writes with an older token can be rejected.
    pub token: u64,
    /// When the claim expires, in Unix milliseconds.
    pub until_ms: Option<u64>,
    /// The waiters, in order.
    pub waiting: Vec<HolderView>,
}

/// A holder of, or waiter for, a name, lock or election.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Holder)]
pub struct HolderView {
    #[schema(value_type = Option<OwnerView>)]
    pub owner: Option<Open<OwnerView>>,
    /// Distinguishes holders that share an owner.
    pub id: String,
    /// An arbitrary value that the holder publishes.
    pub value: String,
    /// The holder's process, if it declared one.
    pub identity: Option<IdentityView>,
}

/// The owner of an entry: a broker registration or a lease.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Owner)]
#[serde(untagged, deny_unknown_fields)]
pub enum OwnerView {
    Node {
        node: u32,
        epoch: u64,
    },
    Lease {
        #[schema(pattern = "^[0-9a-f]{1,16}$")]
        lease: String,
    },
}

/// Distinguishes processes that use the same address.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Identity)]
pub struct IdentityView {
    pub address: String,
    pub process_id: Option<u64>,
    /// Start time, in Unix milliseconds.
    pub started_ms: Option<u64>,
    /// Hexadecimal.
    pub incarnation: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Released {
    /// False if the holder changed concurrently.
    pub released: bool,
    pub revision: u64,
}
