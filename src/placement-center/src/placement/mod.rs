//! Cluster control as replicated state: the model of the `scheduler` crate on this center's log. A command is
//! decided by the model alone; here it is decoded, its changes are stored record by record, and readers are
//! told. Time and chance enter nowhere but with the log.

mod codec;
mod journal;
mod liveness;
mod log_ends;
mod published;
mod raise;
mod recent;
mod rows;
mod scan;
mod store;

pub use codec::{decode_placed, decode_told, encode_command, encode_placed, encode_told};
pub use journal::{Entry, Page};
pub use liveness::{
    Beat, Census, Contact, Lapse, Load, Patience, Pulse, STALL_MS, Sessions, Verdict,
    config_version,
};
pub use log_ends::{LogEnd, LogEnds};
pub use published::Published;
pub use raise::{raise_revision, skip_ids};
pub use recent::{Delta, Interest, Subject};
pub use scan::{Scan, count_shards};
pub use store::{Standing, Store};

use scheduler::Reply;
use storage::Family;

/// The records of the model, in the order in which it is rebuilt from them; see `rows`.
const PLACEMENT: Family = Family("placement");

/// The name under which a member reports that it can apply `Command::IdentifyCluster` and the commands after it.
pub const IDENTITY_FEATURE: &str = "broker-identity";

/// The families this sub state machine owns.
pub const FAMILIES: &[Family] = &[PLACEMENT];

/// What became of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// What the model answered.
    pub reply: Reply,
    /// Revision of the model after the command; that of an earlier command if this one changed nothing.
    pub revision: u64,
}

#[cfg(test)]
mod tests;
