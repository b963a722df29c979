//! A Raft message to or from another member, opaque outside this crate.

use super::Position;
use bytes::{Bytes, BytesMut};
use raft::eraftpb;
use raft_prost::Message as _;

/// A message between members. Wraps the raft-rs message; callers only need its sender and receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct Message(pub(crate) eraftpb::Message);

/// The bytes are not a valid Raft message.
#[derive(Debug, thiserror::Error)]
#[error("decode a Raft message")]
pub struct MessageError(#[source] raft_prost::DecodeError);

/// Splits an outgoing message into pieces that fit a peer link.
///
/// With batching, raft-rs adds entries to an append without checking its size, so one for a lagging member could hold
/// hundreds of megabytes. A sequence of smaller appends is equivalent.
pub(crate) fn split(message: eraftpb::Message, bytes_max: usize) -> impl Iterator<Item = Message> {
    let mut rest = Some(message);
    std::iter::from_fn(move || {
        let mut piece = rest.take()?;
        let mut bytes = 0;
        let mut within = |entry: &eraftpb::Entry| {
            bytes += entry.encoded_len();
            bytes <= bytes_max
        };
        let fit = piece
            .entries
            .iter()
            .take_while(|entry| within(entry))
            .count()
            .max(1);
        if piece.entries.len() > fit {
            let entries = piece.entries.split_off(fit);
            let sent = std::mem::take(&mut piece.entries);
            let (index, log_term) = sent
                .last()
                .map_or((0, 0), |entry| (entry.index, entry.term));
            rest = Some(eraftpb::Message {
                index,
                log_term,
                entries,
                ..piece.clone()
            });
            piece.entries = sent;
        }
        Some(Message(piece))
    })
}

impl Message {
    /// The sender.
    pub fn from(&self) -> u64 {
        self.0.from
    }

    /// The receiver.
    pub fn to(&self) -> u64 {
        self.0.to
    }

    /// Whether this is an append without entries, which a leader uses to announce its commit index.
    pub(crate) fn is_empty_append(&self) -> bool {
        self.0.msg_type == eraftpb::MessageType::MsgAppend as i32 && self.0.entries.is_empty()
    }

    /// Whether this is a leader's heartbeat. It may overtake appends, and may be sent twice.
    pub fn is_heartbeat(&self) -> bool {
        self.0.msg_type == eraftpb::MessageType::MsgHeartbeat as i32
    }

    /// Whether the message promises only its sender's term, and nothing about its log.
    pub(super) fn promises_only_term(&self) -> bool {
        [
            eraftpb::MessageType::MsgHeartbeatResponse,
            eraftpb::MessageType::MsgReadIndex,
        ]
        .iter()
        .any(|kind| self.0.msg_type == *kind as i32)
    }

    /// Size on the wire, in bytes.
    pub fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    /// Position of the accompanying snapshot, if this is a snapshot message.
    pub fn snapshot(&self) -> Option<Position> {
        let is_snapshot = self.0.msg_type == eraftpb::MessageType::MsgSnapshot as i32;
        let metadata = self.0.snapshot.as_ref()?.metadata.as_ref()?;
        is_snapshot.then_some(Position {
            index: metadata.index,
            term: metadata.term,
        })
    }

    /// Encodes the message for the wire.
    pub fn encode(&self) -> Bytes {
        self.0.encode_to_vec().into()
    }

    /// Appends the encoded message to `buffer`.
    pub fn encode_to(&self, buffer: &mut BytesMut) {
        let encoded = self.0.encode(buffer);
        encoded.expect("the buffer grows as needed");
    }

    /// Decodes a message. Its content is validated by `Core::step`.
    ///
    /// # Errors
    /// [`MessageError`] if the bytes are not a Raft message.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        eraftpb::Message::decode(bytes)
            .map(Message)
            .map_err(MessageError)
    }
}
