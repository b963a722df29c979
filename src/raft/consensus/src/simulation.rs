//! Internals exposed for the simulator, which acts as its own driver: the data directory identity, the chain hash, the
//! names of log values, and inspection of messages and records. The production driver uses the same code.

pub use crate::apply::chain_hash;

use crate::config::Config;
use crate::core::{Ballot, Message, Position};
use crate::error::StartError;
use crate::identity::IdentityStore;
use crate::log::codec::{self, CodecError};
use raft::eraftpb::MessageType;
use storage::{DataDir, Record, Stores};

/// Name of the log value that holds the hard state.
pub const HARD_STATE: &str = codec::HARD_STATE;
/// Name of the log value that holds the term of the entry before the first.
pub const BOUNDARY: &str = codec::BOUNDARY;
/// Name of the log value that holds the newest timestamp of the removed entries.
pub const STAMP: &str = codec::STAMP;

/// The identity and the watermark of an open data directory.
pub struct Directory(IdentityStore);

impl Directory {
    /// Checks the directory against the configuration and the log, initializes a new one, and increments the
    /// incarnation.
    ///
    /// # Errors
    /// [`StartError`] if this node must not start on it.
    pub fn open(config: &Config, directory: DataDir, stores: &Stores) -> Result<Self, StartError> {
        IdentityStore::open(config, directory, stores).map(Directory)
    }

    /// Boot epoch of this run.
    pub fn incarnation(&self) -> u64 {
        self.0.incarnation()
    }

    /// Records a term and vote that are durable in the log. Must be called before the vote is sent.
    ///
    /// # Errors
    /// If the identity cannot be saved.
    pub fn save_ballot(&mut self, ballot: Ballot) -> Result<(), storage::Error> {
        self.0.save_ballot(ballot)
    }

    /// Records that the log is durable and committed up to `index`.
    ///
    /// # Errors
    /// If the identity cannot be saved.
    pub fn save_index(&mut self, index: u64) -> Result<(), storage::Error> {
        self.0.save_index(index)
    }
}

/// The position of a log record.
///
/// # Errors
/// [`CodecError`] if the record is not a valid entry.
pub fn position(record: &Record) -> Result<Position, CodecError> {
    let entry = codec::decode_entry(record)?;
    Ok(Position {
        index: entry.index,
        term: entry.term,
    })
}

/// The message fields that invariant checkers need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageSummary {
    /// The message's type.
    pub kind: Kind,
    /// The message's term.
    pub term: u64,
    /// For an append, the index before its entries; for an append response, the matched index.
    pub index: u64,
    /// Whether a response is a rejection.
    pub reject: bool,
}

/// The message types that checkers distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Entries from a leader.
    Append,
    /// Response to an append. Unless it rejects, it promises that the entries are durable.
    AppendResponse,
    /// A vote request from a candidate that has voted for itself.
    Vote,
    /// Response to a vote request. Unless it rejects, it grants the vote.
    VoteResponse,
    /// A snapshot from a leader.
    Snapshot,
    /// A request for the read index, sent to the leader.
    ReadIndex,
    /// Response to a read index request.
    ReadIndexResponse,
    /// A leader tells a member to take over.
    TimeoutNow,
    /// Anything else.
    Other,
}

/// Extracts the fields that checkers need from a message.
pub fn summarize(message: &Message) -> MessageSummary {
    let message = &message.0;
    let kind = match MessageType::from_i32(message.msg_type) {
        Some(MessageType::MsgAppend) => Kind::Append,
        Some(MessageType::MsgAppendResponse) => Kind::AppendResponse,
        Some(MessageType::MsgRequestVote) => Kind::Vote,
        Some(MessageType::MsgRequestVoteResponse) => Kind::VoteResponse,
        Some(MessageType::MsgSnapshot) => Kind::Snapshot,
        Some(MessageType::MsgReadIndex) => Kind::ReadIndex,
        Some(MessageType::MsgReadIndexResp) => Kind::ReadIndexResponse,
        Some(MessageType::MsgTimeoutNow) => Kind::TimeoutNow,
        _ => Kind::Other,
    };
    MessageSummary {
        kind,
        term: message.term,
        index: message.index,
        reject: message.reject,
    }
}

/// The raft-rs name of the message's type.
pub fn kind_name(message: &Message) -> String {
    let kind = MessageType::from_i32(message.0.msg_type);
    kind.map_or_else(|| "unknown".to_owned(), |kind| format!("{kind:?}"))
}
