//! The placement state machine: the state of `placement-model`, replicated through the Raft log. The model decides
//! the outcome of each command; this module decodes commands, stores the changed records and notifies readers. Time and
//! randomness enter only through the log.

mod codec;
mod deletions;
mod encoding;
mod journal;
pub mod messages;
mod raise;
mod reader;
mod recent;
mod rows;
mod scan;
mod store;

pub use codec::{
    added_format, decode_peer_message, decode_placed, encode_command, encode_peer_message,
    encode_placed,
};
pub(crate) use codec::{is_from_consumer, stores_offsets};
pub use encoding::{Encodable, TAGGED_FORMAT};
pub use journal::{Entry, Page};
pub use raise::{raise_revision, skip_ids};
pub use reader::PlacementReader;
pub use recent::{Delta, Interest, Subject};
pub use scan::Scan;
pub use store::{BrokerStatus, Store};

use placement_model::Reply;
use storage::Family;

/// Column family of the placement records, in restore order; see `rows`.
const PLACEMENT: Family = Family("placement");

/// The column families of this state machine.
pub const FAMILIES: &[Family] = &[PLACEMENT];

/// The result of a placement command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementReply {
    /// The model's reply.
    pub reply: Reply,
    /// Placement revision after the command; unchanged if the command had no effect.
    pub revision: u64,
}

#[cfg(test)]
mod tests;
