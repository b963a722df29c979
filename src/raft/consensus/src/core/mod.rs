//! A sans-I/O wrapper around raft-rs: no clock, sockets, disk, threads or randomness. Inputs are method calls, and
//! outputs come from [`Core::take_effects`]. The driver performs the effects in production, the simulator in tests.
//!
//! The core guarantees the following, so that a driver cannot get it wrong:
//! - votes and acknowledgements are only released after the corresponding write was reported durable;
//! - entries are readable through the log before raft-rs is advanced past them;
//! - durability reports are only accepted in order;
//! - a non-leader rejects proposals and drops read requests of other members, and never forwards either;
//! - a membership change takes effect once, and is rejected while another may be pending;
//! - the same inputs give the same outputs, including election timeouts.

mod change;
mod check;
mod effects;
mod election;
mod hung_disk;
mod inspect;
mod logger;
mod loss;
mod message;
mod open;
mod progress;
mod reads;
mod ready;
mod roll_call;
mod rounds;
mod snapshots;
mod windows;

pub use change::ChangeRefused;
pub use check::StepError;
pub use effects::{Ballot, Committed, CommittedKind, Effects, Persist, Position};
pub use message::{Message, MessageError};
pub use open::{Bounds, CoreConfig, OpenError};
pub use progress::{PeerProgress, Replication};
pub use reads::{ReadOutcome, ReadRound};
pub use snapshots::SnapshotMark;

pub(crate) use ready::conf_change;

pub use crate::log::LogError;
pub use crate::log::codec::CodecError;

use crate::log::{LogView, codec};
use crate::status::Role;
use bytes::Bytes;
use election::ElectionState;
use loss::Loss;
use mutants::mutant;
use raft::eraftpb::{ConfChangeV2, ConfState, EntryType, HardState, MessageType};
use raft::{RawNode, StateRole};
use raft_prost::Message as _;
use reads::Reads;
use ready::Outstanding;
use snapshots::{Install, OutgoingSnapshots};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use storage::LogStore;

/// Maximum number of entries scanned backwards for a timestamp when the log is opened.
const STAMP_SCAN_ENTRIES_MAX: u64 = 1024;

/// Why a proposal was not appended. It will never be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalRefused {
    /// Retry on the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// Too many bytes are uncommitted.
    #[error("too many bytes are uncommitted")]
    Full,
    /// Another membership change may be pending.
    #[error("another membership change is pending")]
    ChangePending,
    /// The change is malformed or invalid for the current membership.
    #[error("the membership change is not possible now")]
    ChangeImpossible,
}

/// A change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a member that receives the log and does not vote.
    AddLearner(u64),
    /// Adds a voter or promotes a learner.
    AddVoter(u64),
    /// Makes a voter a learner.
    Demote(u64),
    /// Removes a member.
    Remove(u64),
}

/// A raft-rs node behind a sans-I/O interface; see the module documentation.
pub struct Core {
    raw: RawNode<LogView>,
    config: CoreConfig,
    conf_state: ConfState,
    reads: Reads,
    /// Newest read request seen from each member, as `(incarnation, counter)`.
    reads_seen: BTreeMap<u64, (u64, u64)>,
    outstanding: VecDeque<Outstanding>,
    /// Hard state that differs from the durable one only in its commit index. Written with the next write or tick.
    lazy_hard_state: Option<HardState>,
    ballot: Ballot,
    /// `(index, bytes)` of the entries emitted for applying and not yet reported as applied.
    apply_backlog: VecDeque<(u64, usize)>,
    apply_backlog_bytes: usize,
    applied: u64,
    /// Newest timestamp in the log.
    time_ms: u64,
    /// Ticks since the core was opened.
    ticks: u64,
    /// Tick of the last message from each member.
    heard: BTreeMap<u64, u64>,
    roll_call: roll_call::RollCall,
    windows: windows::Windows,
    oldest_write: hung_disk::OldestWrite,
    /// For how many more ticks the followers' disks count as slow.
    slow_followers_ticks: usize,
    loss: Loss,
    outgoing_snapshots: OutgoingSnapshots,
    installing: Option<Install>,
    /// Cached election timeout and the state it was computed for.
    election: Option<(ElectionState, usize)>,
    effects: Effects,
}

impl Core {
    /// Opens the core on a log. A sole voter campaigns immediately.
    ///
    /// # Errors
    /// [`OpenError`] if the log and the state are inconsistent.
    pub fn open(config: CoreConfig, store: LogStore) -> Result<Self, OpenError> {
        let mut log = open::open_log(&config, store)?;
        let time_ms = log.newest_stamp(STAMP_SCAN_ENTRIES_MAX)?;
        let conf_state = log.conf_state().clone();
        let hard_state = log.hard_state().clone();
        log.settled(config.applied.index);
        let raft_config = config.raft_mutated(hard_state.commit);
        let raw = RawNode::new(&raft_config, log, &logger::logger())?;
        let mut core = Core {
            raw,
            reads: Reads::new(config.origin()),
            reads_seen: BTreeMap::new(),
            outstanding: VecDeque::new(),
            lazy_hard_state: None,
            ballot: Ballot {
                term: hard_state.term,
                vote: hard_state.vote,
            },
            apply_backlog: VecDeque::new(),
            apply_backlog_bytes: 0,
            applied: config.applied.index,
            time_ms,
            ticks: 0,
            heard: BTreeMap::new(),
            roll_call: roll_call::RollCall::default(),
            windows: windows::Windows::default(),
            oldest_write: hung_disk::OldestWrite::default(),
            slow_followers_ticks: 0,
            loss: Loss::None,
            outgoing_snapshots: OutgoingSnapshots::default(),
            installing: None,
            election: None,
            effects: Effects::default(),
            conf_state,
            config,
        };
        core.campaign_if_sole_voter();
        core.settle();
        Ok(core)
    }

    /// Advances time by one heartbeat interval.
    pub fn tick(&mut self) {
        if self.lost_entries().is_some() {
            return;
        }
        self.ticks += 1;
        if self.is_sole_voter() && self.role() != Role::Leader {
            // raft-rs asserts that a sole voter's log is durable when its election timeout elapses.
            self.campaign_if_sole_voter();
        } else if self.installing.is_none() {
            // Do not campaign while installing a snapshot: raft-rs would look for unapplied entries that the log does
            // not hold.
            self.raw.tick();
        }
        for round in self.reads.tick() {
            self.effects.reads.push((round, ReadOutcome::NoLeader));
        }
        self.tick_snapshots();
        self.tick_windows();
        self.tick_oldest_write();
        self.settle();
        self.persist_lazily();
    }

    /// Handles a message from a peer.
    ///
    /// # Errors
    /// [`StepError`] if the message is invalid in the current state; the Raft state is then unchanged.
    pub fn step(&mut self, message: Message) -> Result<(), StepError> {
        let message = message.0;
        if self.lost_entries().is_some() {
            return Err(StepError::Busy);
        }
        let checked = check::check(&message, self.receiver());
        if loss::is_heartbeat(&message) {
            match checked {
                Ok(()) => self.loss = Loss::None,
                Err(StepError::Index(index)) if index == message.commit => {
                    self.suspect_loss(&message)
                }
                Err(_) => {}
            }
        }
        checked?;
        let is_append = message.msg_type == MessageType::MsgAppend as i32;
        if is_append
            && !message.entries.is_empty()
            && (self.apply_backlog_bytes >= self.config.bounds.backlog_bytes_max
                || self.has_write_backlog())
        {
            return Err(StepError::Busy);
        }
        if message.msg_type == MessageType::MsgTimeoutNow as i32 {
            self.check_timeout_now(message.from)?;
        }
        if message.msg_type == MessageType::MsgReadIndex as i32 {
            if self.role() != Role::Leader {
                // raft-rs would forward it under the original sender's ID, and the leader would close the connection
                // because of that. The sender retries.
                return Ok(());
            }
            self.check_read_request(&message)?;
            if self.is_confirmed_by_sender(&message) {
                self.record_contact(message.from);
                self.grant_read(message);
                self.settle();
                return Ok(());
            }
        }
        let from = message.from;
        if self.is_stale_rejection(&message) {
            return Ok(());
        }
        // A pre-vote does not count as contact: its sender is not following this member, however current its log.
        if message.msg_type != MessageType::MsgRequestPreVote as i32 {
            self.record_contact(from);
        }
        self.record_roll_call_answer(&message);
        if self.take_commit_notice(&message) {
            self.settle();
            return Ok(());
        }
        match self.step_within_window(message) {
            Ok(()) | Err(raft::Error::ProposalDropped) => {}
            Err(raft::Error::StepPeerNotFound) => return Err(StepError::Sender(from)),
            Err(error) => {
                ::log::warn!(target: "raft", "failed to step a message from node {from}: {error}")
            }
        }
        self.settle();
        Ok(())
    }

    /// Appends an entry on the leader. Several proposals before the next `take_effects` become one
    /// write. The payload is in the format of [`crate::payload`].
    ///
    /// # Errors
    /// [`ProposalRefused`] if this member is not the leader, or too many bytes are uncommitted.
    pub fn propose(&mut self, payload: Vec<u8>) -> Result<Position, ProposalRefused> {
        self.refuse_unless_leader()?;
        let (stamp, bytes) = (crate::payload::time_ms(&payload), payload.len());
        match self.raw.propose(Vec::new(), payload) {
            Ok(()) => {
                self.record_proposed(bytes);
                self.time_ms = self.time_ms.max(stamp.unwrap_or(0));
                Ok(self.last_position())
            }
            Err(_) => Err(ProposalRefused::Full),
        }
    }

    /// Appends a membership change on the leader. `context` is passed to every state machine with it.
    ///
    /// # Errors
    /// [`ProposalRefused`], in particular while another change may be pending: raft-rs would silently replace the
    /// second change with an empty entry.
    pub fn propose_members(
        &mut self,
        changes: &[MemberChange],
        context: &[u8],
    ) -> Result<Position, ProposalRefused> {
        self.refuse_unless_leader()?;
        let pending = self.raw.raft.has_pending_conf() && !mutant!(PendingChangeAllowed);
        if pending {
            return Err(ProposalRefused::ChangePending);
        }
        let change = ready::conf_change(changes, context);
        let leaves_joint = change.changes.is_empty();
        let is_joint = !self.conf_state.voters_outgoing.is_empty();
        if leaves_joint != is_joint {
            return Err(ProposalRefused::ChangeImpossible);
        }
        self.raw
            .propose_conf_change(Vec::new(), change)
            .map_err(|_| ProposalRefused::Full)?;
        Ok(self.last_position())
    }

    /// Reports that write `number` and all earlier writes are durable.
    ///
    /// # Panics
    /// If that write is not outstanding: an out-of-order report could acknowledge entries that are not durable.
    pub fn persisted(&mut self, number: u64) {
        if let Some(install) = &mut self.installing
            && number >= install.number
        {
            // Deferred until the snapshot is installed; see `installed`.
            install.durable = install.durable.max(number);
            return;
        }
        self.release_until(number);
        self.evict();
        self.settle();
    }

    /// Reports that the state machine has applied all entries up to `index`.
    ///
    /// # Panics
    /// If `index` decreases or was never emitted.
    pub fn applied(&mut self, index: u64) {
        assert!(
            index >= self.applied,
            "applied goes back from {} to {index}",
            self.applied
        );
        while self
            .apply_backlog
            .front()
            .is_some_and(|(first, _)| *first <= index)
        {
            let (reached, bytes) = self
                .apply_backlog
                .pop_front()
                .expect("the loop condition saw an entry");
            self.apply_backlog_bytes -= bytes;
            self.applied = reached;
        }
        assert_eq!(
            index, self.applied,
            "applied is an index that was handed out"
        );
        self.raw.advance_apply_to(index);
        self.evict();
        self.campaign_if_sole_voter();
        self.settle();
    }

    /// Compacts the log below `first` and returns the boundary to store with the truncation. `flushed` is the applied
    /// index that survives a crash.
    ///
    /// # Errors
    /// [`LogError`] if the log cannot be read.
    ///
    /// # Panics
    /// If `first` is beyond `flushed + 1`: a crash would lose entries that are in neither the log nor the state.
    pub fn compact(&mut self, first: u64, flushed: u64) -> Result<Bytes, LogError> {
        assert!(
            first <= flushed + 1,
            "log truncated at {first}, beyond the flushed state at {flushed}"
        );
        assert!(
            flushed <= self.applied,
            "the state is flushed at {flushed}, beyond applied {}",
            self.applied
        );
        self.raw.mut_store().compact(first)
    }

    /// The newest timestamp, encoded. Stored with a truncation, which may remove the last entry that carries one.
    pub fn stamp(&self) -> Bytes {
        codec::encode_stamp(self.time_ms)
    }

    /// Returns the effects produced since the last call.
    pub fn take_effects(&mut self) -> Effects {
        self.settle();
        std::mem::take(&mut self.effects)
    }

    /// Records contact with a member. Ignores non-members, so that forged sender IDs cannot grow the map.
    fn record_contact(&mut self, from: u64) {
        if self.raw.raft.prs().get(from).is_some() {
            self.heard.insert(from, self.ticks);
        }
    }

    /// Checks whether this member may start an election in response to `MsgTimeoutNow`.
    fn check_timeout_now(&self, from: u64) -> Result<(), StepError> {
        if self.installing.is_some() {
            return Err(StepError::Busy);
        }
        if self.is_sole_voter() {
            return Err(StepError::Sender(from));
        }
        Ok(())
    }

    fn refuse_unless_leader(&self) -> Result<(), ProposalRefused> {
        if mutant!(ProposalForwarded) {
            return Ok(());
        }
        // raft-rs 0.7 forwards a follower's proposal and reports success, so the caller would wait for an index that
        // never arrives.
        if self.raw.raft.state == StateRole::Leader && self.raw.raft.lead_transferee.is_none() {
            return Ok(());
        }
        let leader = self
            .leader()
            .filter(|leader| *leader != self.config.node_id);
        Err(ProposalRefused::NotLeader { leader })
    }

    fn last_position(&self) -> Position {
        Position {
            index: self.raw.raft.raft_log.last_index(),
            term: self.raw.raft.term,
        }
    }

    fn is_sole_voter(&self) -> bool {
        self.conf_state.voters == [self.config.node_id]
            && self.conf_state.voters_outgoing.is_empty()
    }

    fn campaign_if_sole_voter(&mut self) {
        let log = &self.raw.raft.raft_log;
        // Becoming leader asserts that the whole log is durable.
        let durable = log.unstable_entries().is_empty() && log.persisted == log.last_index();
        let may_campaign =
            self.is_sole_voter() && self.raw.raft.state != StateRole::Leader && durable;
        if may_campaign && let Err(error) = self.raw.campaign() {
            ::log::warn!(target: "raft", "campaign: {error}");
        }
    }

    /// Runs after every input: resets the election timeout and turns pending raft-rs work into effects.
    fn settle(&mut self) {
        self.fix_election_timeout();
        self.take_readies();
        if self.request_reads() {
            self.take_readies();
        }
        self.request_snapshots();
    }

    fn evict(&mut self) {
        let settled = self.persisted_index().min(self.applied);
        self.raw.mut_store().settled(settled);
    }
}

#[cfg(test)]
mod tests;
