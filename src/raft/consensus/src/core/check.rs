//! Validation of incoming messages. raft-rs panics on messages that no correct member sends (a commit index beyond the
//! log, a request without its entry, an overflowing index), so forged or corrupt ones are rejected here first.

use crate::log::codec::is_well_formed;
use raft::eraftpb::{ConfState, Message, MessageType};
use std::collections::BTreeSet;
use storage::Applied;

/// How far a message's term may be ahead of ours: more elections than any cluster holds, but far from overflow.
const TERM_AHEAD_MAX: u64 = 1 << 32;
/// Largest accepted index. No real log reaches it, and it leaves room for arithmetic without overflow.
const INDEX_MAX: u64 = 1 << 62;

/// Why a message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// Peers do not send this message type, or this version does not handle it.
    #[error("messages of type {0} are not accepted from peers")]
    Kind(i32),
    /// The message is for another member.
    #[error("the message is for node {0}")]
    Receiver(u64),
    /// The sender is 0, this member, a non-member, or not the leader when it has to be.
    #[error("the message claims to be from node {0}")]
    Sender(u64),
    /// The message's term is missing or too far ahead.
    #[error("the message claims term {0}")]
    Term(u64),
    /// An index is out of range.
    #[error("the message has invalid index {0}")]
    Index(u64),
    /// The entries are not consecutive, or one is malformed.
    #[error("the entries of the message are malformed")]
    Entries,
    /// The snapshot is malformed or does not match the staged state.
    #[error("the snapshot {0}")]
    Snapshot(&'static str),
    /// The apply backlog is at its memory limit, or a snapshot is being installed. The leader will resend.
    #[error("this node is busy applying committed entries")]
    Busy,
}

/// State of the receiving member that validation needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receiver {
    pub(crate) node_id: u64,
    pub(crate) term: u64,
    pub(crate) last_index: u64,
    /// Whether it is the leader. A non-leader ignores append responses, so they are not checked against its log: it may
    /// be a former leader that restarted without the entries it had sent.
    pub(crate) leads: bool,
    /// Leader of the current term; 0 if unknown.
    pub(crate) leader: u64,
}

/// Checks a snapshot message against the staged state and returns its membership.
pub(crate) fn check_snapshot(
    message: &Message,
    receiver: Receiver,
    staged: Applied,
) -> Result<ConfState, StepError> {
    if message.msg_type != MessageType::MsgSnapshot as i32 || message.request_snapshot != 0 {
        return Err(StepError::Kind(message.msg_type));
    }
    check_addresses(message, receiver)?;
    check_term(message, MessageType::MsgSnapshot, receiver)?;
    check_leader(message, receiver)?;
    if !message.entries.is_empty() {
        return Err(StepError::Entries);
    }
    let snapshot = message.snapshot.as_ref();
    let Some(metadata) = snapshot.and_then(|snapshot| snapshot.metadata.as_ref()) else {
        return Err(StepError::Snapshot("has no metadata"));
    };
    if metadata.index == 0 || metadata.index > INDEX_MAX {
        return Err(StepError::Index(metadata.index));
    }
    if metadata.term == 0 || metadata.term > message.term {
        return Err(StepError::Term(metadata.term));
    }
    if (metadata.index, metadata.term) != (staged.index, staged.term) {
        return Err(StepError::Snapshot("position does not match its state"));
    }
    match &metadata.conf_state {
        Some(members) if is_valid_membership(members) => Ok(members.clone()),
        _ => Err(StepError::Snapshot("has an invalid membership")),
    }
}

/// Whether the membership is consistent. raft-rs panics on an inconsistent one.
pub(super) fn is_valid_membership(state: &ConfState) -> bool {
    let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
    let lists = [
        &state.voters,
        &state.learners,
        &state.voters_outgoing,
        &state.learners_next,
    ];
    let [voters, learners, outgoing, next] = lists.map(|ids| set(ids));
    let has_duplicates = lists.iter().any(|ids| set(ids).len() != ids.len());
    let is_joint = !outgoing.is_empty();
    !has_duplicates
        && !lists.iter().any(|ids| ids.contains(&0))
        && !voters.is_empty()
        && learners.is_disjoint(&voters)
        && learners.is_disjoint(&outgoing)
        && next.is_subset(&outgoing)
        && next.is_disjoint(&voters)
        && next.is_disjoint(&learners)
        && (is_joint || !state.auto_leave)
}

fn check_addresses(message: &Message, receiver: Receiver) -> Result<(), StepError> {
    if message.to != receiver.node_id {
        return Err(StepError::Receiver(message.to));
    }
    if message.from == 0 || message.from == receiver.node_id {
        return Err(StepError::Sender(message.from));
    }
    Ok(())
}

pub(crate) fn check(message: &Message, receiver: Receiver) -> Result<(), StepError> {
    let kind = MessageType::from_i32(message.msg_type).ok_or(StepError::Kind(message.msg_type))?;
    check_addresses(message, receiver)?;
    check_term(message, kind, receiver)?;
    for index in [
        message.index,
        message.commit,
        message.reject_hint,
        message.request_snapshot,
    ] {
        if index > INDEX_MAX {
            return Err(StepError::Index(index));
        }
    }
    if message.snapshot.is_some() || message.request_snapshot != 0 {
        return Err(StepError::Kind(message.msg_type));
    }
    check_kind(message, kind, receiver)
}

fn check_term(message: &Message, kind: MessageType, receiver: Receiver) -> Result<(), StepError> {
    // A forwarded read has no term. raft-rs would treat any other message without one as local.
    let may_lack_term = kind == MessageType::MsgReadIndex;
    let too_far = message.term.saturating_sub(receiver.term) > TERM_AHEAD_MAX;
    if too_far || (message.term == 0) != may_lack_term || message.log_term > INDEX_MAX {
        return Err(StepError::Term(message.term));
    }
    Ok(())
}

/// Enforces one leader per term. raft-rs would follow any sender that claims to be leader.
fn check_leader(message: &Message, receiver: Receiver) -> Result<(), StepError> {
    let is_led = receiver.leader != 0 && message.term == receiver.term;
    if is_led && message.from != receiver.leader {
        Err(StepError::Sender(message.from))
    } else {
        Ok(())
    }
}

fn check_kind(message: &Message, kind: MessageType, receiver: Receiver) -> Result<(), StepError> {
    use MessageType as Kind;
    if matches!(kind, Kind::MsgAppend | Kind::MsgHeartbeat) {
        check_leader(message, receiver)?;
    }
    match kind {
        Kind::MsgAppend => return check_entries(message),
        Kind::MsgReadIndex | Kind::MsgReadIndexResp => {
            let one_context = message.entries.len() == 1 && !message.entries[0].data.is_empty();
            return if one_context {
                Ok(())
            } else {
                Err(StepError::Entries)
            };
        }
        Kind::MsgHeartbeat
            if message.term >= receiver.term && message.commit > receiver.last_index =>
        {
            return Err(StepError::Index(message.commit));
        }
        Kind::MsgAppendResponse if receiver.leads && message.term == receiver.term => {
            let hint = if message.reject {
                message.reject_hint
            } else {
                0
            };
            let furthest = message.index.max(hint);
            if furthest > receiver.last_index {
                return Err(StepError::Index(furthest));
            }
        }
        Kind::MsgHeartbeat
        | Kind::MsgAppendResponse
        | Kind::MsgHeartbeatResponse
        | Kind::MsgRequestVote
        | Kind::MsgRequestVoteResponse
        | Kind::MsgRequestPreVote
        | Kind::MsgRequestPreVoteResponse => {}
        // This starts an election immediately, without a pre-vote, so only the current term's leader may send it. A
        // delayed one would depose that leader's successor.
        Kind::MsgTimeoutNow => {
            if message.term != receiver.term || message.from != receiver.leader {
                return Err(StepError::Sender(message.from));
            }
        }
        // Proposals and transfers are never forwarded, snapshots go through `check_snapshot`, and the other types are
        // local.
        Kind::MsgTransferLeader
        | Kind::MsgHup
        | Kind::MsgBeat
        | Kind::MsgPropose
        | Kind::MsgSnapshot
        | Kind::MsgUnreachable
        | Kind::MsgSnapStatus
        | Kind::MsgCheckQuorum => return Err(StepError::Kind(message.msg_type)),
    }
    if message.entries.is_empty() {
        Ok(())
    } else {
        Err(StepError::Entries)
    }
}

fn check_entries(message: &Message) -> Result<(), StepError> {
    // raft-rs reports term 0 for an index beyond its log, so an append with `log_term` 0 would match there.
    if (message.index == 0) != (message.log_term == 0) {
        return Err(StepError::Term(message.log_term));
    }
    let mut previous_term = message.log_term;
    for (index, entry) in (message.index + 1..).zip(&message.entries) {
        let in_order =
            entry.index == index && entry.term >= previous_term && entry.term <= message.term;
        if !in_order || entry.term == 0 || !is_well_formed(entry) {
            return Err(StepError::Entries);
        }
        previous_term = entry.term;
    }
    Ok(())
}
