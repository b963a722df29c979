//! The coordination state machine: runs the `registry` crate on the Raft log. Decodes commands, persists their changes
//! and notifies readers. Ended brokers and leases are reported to the registry while the command that ended them is
//! applied.

mod follow;
mod health_checks;
mod history;
mod owners;
mod reader;
mod restart_log;
mod store;
mod waiters;

pub use follow::{Follower, Part, Payload, RegistryFilter};
pub use health_checks::{DueCheck, HealthCheckSchedule};
pub use history::Delta;
pub use owners::Issuer;
pub use reader::RegistryReader;
pub use restart_log::{RestartChange, RestartLog, RestartStep};
pub use store::{Store, raise_revision};

use crate::versioned::{decode, encode};
use bytes::Bytes;
use registry::{Command, Reply};
use storage::Family;

/// The counters, one row per registry entry, and one per owner or ownerless instance that belongs to a user.
const REGISTRY: Family = Family("registry");

/// The column families of this state machine.
pub const FAMILIES: &[Family] = &[REGISTRY];

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryReply {
    /// The registry's reply.
    pub reply: Reply,
    /// The registry revision after the command; unchanged if the command changed nothing.
    pub revision: u64,
}

/// Encodes a command for the log.
pub fn encode_command(command: &Command) -> Bytes {
    encode(command).into()
}

/// Encodes a result for the member that forwarded the command.
pub fn encode_result(answered: &RegistryReply) -> Bytes {
    encode(&(&answered.reply, answered.revision)).into()
}

/// Decodes the result of a forwarded command; `None` if it is malformed.
pub fn decode_result(bytes: &[u8]) -> Option<RegistryReply> {
    let (reply, revision) = decode(bytes).ok()?;
    Some(RegistryReply { reply, revision })
}

#[cfg(test)]
mod tests;
