//! Replicated records of the center's members: addresses, data directory identities, and the ids of removed members.
//!
//! Voting membership is Raft state, kept by `consensus`. A record is created by the membership change that adds the
//! member, or by an initial member's first announcement, and is deleted by the change that removes it.

mod reader;
mod store;

pub use reader::{Admission, Members, MembersReader};
pub use store::{Configuration, Store};

pub use protocol::placement::internal::v1::command_reply::{Announced, Updated};
pub use protocol::placement::internal::v1::{MemberRecord, RemovedMember};

use prost::Message;
use protocol::placement::internal::v1::MembershipContext;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use storage::Family;

/// Maximum length of a member's alias.
pub const ALIAS_BYTES_MAX: usize = 64;

/// One row per member, one per removed member.
pub const MEMBERS: Family = Family("members");

/// The column families of this state machine.
pub const FAMILIES: &[Family] = &[MEMBERS];

/// Maximum length of an address or URL, in bytes. DNS names have up to 253.
pub const ADDRESS_BYTES_MAX: usize = 300;
/// Maximum URLs per member: one per network, with room to spare.
pub const CLIENT_URLS_MAX: usize = 8;
pub const INSTANCE_BYTES: usize = 16;

/// The context of the membership change that leaves a single member after a permanent loss of quorum.
pub fn forced_context() -> Vec<u8> {
    let context = MembershipContext {
        forced: true,
        ..MembershipContext::default()
    };
    context.encode_to_vec()
}

/// Whether a record has a valid id and is within the size limits.
pub fn is_well_formed(record: &MemberRecord) -> bool {
    let is_short = |text: &String| text.len() <= ADDRESS_BYTES_MAX;
    record.id != 0
        && record.alias.len() <= ALIAS_BYTES_MAX
        && is_short(&record.peer_address)
        && is_short(&record.http_url)
        && record.client_urls.len() <= CLIENT_URLS_MAX
        && record.client_urls.iter().all(is_short)
        && [0, INSTANCE_BYTES].contains(&record.instance.len())
}

/// A reference to a member by id or alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRef {
    /// By id.
    Id(u64),
    /// By alias.
    Alias(String),
}

impl FromStr for MemberRef {
    type Err = !;

    /// A number is parsed as an id, so a numeric alias cannot be referenced.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text.parse() {
            Ok(id) => MemberRef::Id(id),
            Err(_) => MemberRef::Alias(text.to_owned()),
        })
    }
}

impl fmt::Display for MemberRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberRef::Id(id) => write!(f, "{id}"),
            MemberRef::Alias(alias) => f.write_str(alias),
        }
    }
}

#[cfg(test)]
mod tests;
