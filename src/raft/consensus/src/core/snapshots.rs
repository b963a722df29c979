//! Sending and receiving snapshots. To raft-rs, a snapshot is a message with a position and a membership. The state
//! itself is transferred separately; this module only learns that it was taken, delivered or staged.
//!
//! Sending: raft-rs asks the log for a snapshot. The core requests one ([`Effects::snapshots`]), learns that it was
//! taken ([`Core::snapshot_taken`]) and emits the message ([`Effects::send_snapshots`]), which is sent with the data.
//! raft-rs then pauses replication to that member until the outcome is reported, so every transfer ends in a report,
//! from the transport or from a timeout.
//!
//! Receiving: the message and the staged data arrive together ([`Core::step_snapshot`]). If raft-rs accepts them, the
//! next log write carries a mark ([`Persist::snapshot`]) and only counts as durable once the state is installed.
//! Further snapshots are rejected until then.

use super::check::{self, Receiver};
use super::*;
use raft::SnapshotStatus;
use raft::eraftpb::{Snapshot, SnapshotMetadata};
use storage::Applied;

/// Maximum backoff after failed snapshots, in election timeouts. Each attempt may send the whole state to a full disk,
/// yet the member should recover soon after space is freed. The cap is one election timeout when the member is needed
/// for quorum.
const BACKOFF_ELECTIONS_MAX: u32 = 32;

/// Retry state of a member whose last snapshots failed.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    failures: u32,
    /// Ticks until the next attempt.
    ticks: u32,
}

/// A snapshot in transit to a member.
#[derive(Debug)]
struct OutgoingSnapshot {
    index: u64,
    age_ticks: u32,
    delivered: bool,
}

/// The leader's state of outgoing snapshots.
#[derive(Debug, Default)]
pub(super) struct OutgoingSnapshots {
    /// Members for which a snapshot is being taken.
    requested: BTreeSet<u64>,
    /// Snapshots that were sent, kept until the receiver resumes replication.
    in_flight: BTreeMap<u64, OutgoingSnapshot>,
    /// Kept until the member receives a snapshot or no longer needs one.
    backoffs: BTreeMap<u64, Backoff>,
}

/// A snapshot that raft-rs accepted and that is being installed.
#[derive(Debug)]
pub(super) struct Install {
    pub(super) number: u64,
    index: u64,
    /// Newest later write that is already durable. Reported to raft-rs when the installation completes.
    pub(super) durable: u64,
}

/// Metadata to store in the log when a snapshot replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMark {
    /// Last entry the snapshot contains.
    pub position: Position,
    /// Term of that entry, encoded for the log.
    pub boundary: Bytes,
    /// Newest timestamp in the leader's log, encoded for the log.
    pub stamp: Bytes,
}

impl Core {
    /// Reports that a snapshot was taken for a member. Returns false if it is not needed and can be dropped. Otherwise
    /// the caller keeps it until its message appears in the effects or [`Core::has_offer`] returns false.
    pub fn snapshot_taken(
        &mut self,
        to: u64,
        applied: Applied,
        conf_state: Option<&Bytes>,
    ) -> bool {
        let requested = self.outgoing_snapshots.requested.remove(&to);
        let leads = self.role() == Role::Leader && self.raw.raft.prs().get(to).is_some();
        let Some(conf_state) = self.conf_state_of(conf_state) else {
            return false;
        };
        if !requested || !leads || applied.index == 0 {
            return false;
        }
        let snapshot = Snapshot {
            data: self.time_ms.to_be_bytes().to_vec(),
            metadata: Some(SnapshotMetadata {
                conf_state: Some(conf_state),
                index: applied.index,
                term: applied.term,
            }),
        };
        self.raw.mut_store().offers().offer(to, snapshot);
        self.raw.raft.send_append(to);
        self.settle();
        true
    }

    /// Reports that no snapshot could be taken for a member.
    pub fn snapshot_not_taken(&mut self, to: u64) {
        if self.outgoing_snapshots.requested.remove(&to) {
            self.back_off(to);
        }
    }

    /// Whether a snapshot taken for a member may still be sent.
    pub fn has_offer(&self, to: u64) -> bool {
        self.raw.store().offered().has(to)
    }

    /// Reports the outcome of a snapshot transfer. Replication to the member is paused until then.
    pub fn snapshot_sent(&mut self, to: u64, delivered: bool) {
        let Some(outgoing) = self.outgoing_snapshots.in_flight.get_mut(&to) else {
            return;
        };
        if outgoing.delivered {
            return;
        }
        outgoing.delivered = delivered;
        let status = if delivered {
            self.outgoing_snapshots.backoffs.remove(&to);
            SnapshotStatus::Finish
        } else {
            self.outgoing_snapshots.in_flight.remove(&to);
            self.back_off(to);
            SnapshotStatus::Failure
        };
        self.raw.report_snapshot(to, status);
        self.settle();
    }

    /// Lowest index of the outgoing snapshots. Their receivers still need the entries after it.
    pub fn shipped_index(&self) -> Option<u64> {
        let shipped = self
            .outgoing_snapshots
            .in_flight
            .values()
            .map(|sent| sent.index);
        shipped
            .chain(self.raw.store().offered().oldest_index())
            .min()
    }

    /// Handles a snapshot message whose data is staged (complete, verified and durable). Returns whether the snapshot
    /// will be installed, in which case the write appears in the effects.
    ///
    /// # Errors
    /// [`StepError`] if the message is invalid in the current state; nothing is changed then.
    pub fn step_snapshot(
        &mut self,
        message: Message,
        applied: Applied,
        conf_state: Option<&Bytes>,
    ) -> Result<bool, StepError> {
        let message = message.0;
        if self.installing.is_some() {
            // raft-rs would let the second overtake the first.
            return Err(StepError::Busy);
        }
        if self.is_sole_voter() {
            return Err(StepError::Sender(message.from));
        }
        let members = check::check_snapshot(&message, self.receiver(), applied)?;
        let staged = self.conf_state_of(conf_state);
        if staged.as_ref().map(sorted) != Some(sorted(&members)) {
            return Err(StepError::Snapshot("membership does not match its state"));
        }
        let knows_sender = self.raw.raft.prs().get(message.from).is_some()
            || [&members.voters, &members.voters_outgoing, &members.learners]
                .into_iter()
                .any(|ids| ids.contains(&message.from));
        if !knows_sender {
            return Err(StepError::Sender(message.from));
        }
        let from = message.from;
        self.record_contact(from);
        if let Err(error) = self.raw.step(message) {
            ::log::warn!(target: "raft", "failed to step a snapshot from node {from}: {error}");
        }
        let taken = self.raw.raft.raft_log.unstable_snapshot().is_some();
        self.settle();
        Ok(taken)
    }

    /// Turns the snapshot requests that raft-rs made of the log into effects.
    pub(super) fn request_snapshots(&mut self) {
        for to in self.raw.mut_store().offers().take_wanted() {
            let is_new = !self.outgoing_snapshots.requested.contains(&to);
            let backoff = self.outgoing_snapshots.backoffs.get(&to);
            let may_try = backoff.is_none_or(|backoff| backoff.ticks == 0);
            if is_new && may_try && self.role() == Role::Leader {
                self.outgoing_snapshots.requested.insert(to);
                self.effects.snapshots.push(to);
            }
        }
    }

    /// Queues messages for sending. Snapshot messages go to their own list.
    pub(super) fn queue_messages(&mut self, messages: impl IntoIterator<Item = Message>) {
        for message in messages {
            if message.0.msg_type != MessageType::MsgSnapshot as i32 {
                self.record_sent(&message.0);
                self.effects.send.push(message);
                continue;
            }
            let index = message.snapshot().map_or(0, |position| position.index);
            let to = message.to();
            self.raw.mut_store().offers().withdraw(to);
            let outgoing = OutgoingSnapshot {
                index,
                age_ticks: 0,
                delivered: false,
            };
            self.outgoing_snapshots.in_flight.insert(to, outgoing);
            self.effects.send_snapshots.push(message);
        }
    }

    /// Advances the timers: fails transfers that timed out and drops state that is no longer needed.
    pub(super) fn tick_snapshots(&mut self) {
        if self.role() != Role::Leader {
            self.outgoing_snapshots = OutgoingSnapshots::default();
            self.raw.mut_store().offers().withdraw_all();
            return;
        }
        let offer_ticks_max = 3 * self.config.election_ticks as u32;
        self.raw.mut_store().offers().tick(offer_ticks_max);
        let progress = self.progress();
        let replicates = |id: u64| {
            let peer = progress.iter().find(|peer| peer.node_id == id);
            peer.is_none_or(|peer| peer.replication == Replication::Replicate)
        };
        self.outgoing_snapshots.backoffs.retain(|to, backoff| {
            backoff.ticks = backoff.ticks.saturating_sub(1);
            !replicates(*to)
        });
        self.cap_backoff_without_quorum();
        let ticks_max = self.config.snapshot_ticks_max;
        let mut lost = Vec::new();
        self.outgoing_snapshots.in_flight.retain(|to, outgoing| {
            outgoing.age_ticks += 1;
            if outgoing.age_ticks > ticks_max && !outgoing.delivered {
                lost.push(*to);
            }
            !(outgoing.delivered && (replicates(*to) || outgoing.age_ticks > ticks_max))
        });
        for to in lost {
            ::log::warn!(target: "raft", "snapshot transfer to node {to} timed out; retrying");
            self.snapshot_sent(to, false);
        }
    }

    /// Resets the log to the snapshot that raft-rs accepted and returns the mark for the write.
    pub(super) fn begin_install(&mut self, number: u64, snapshot: &Snapshot) -> SnapshotMark {
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        let position = Position {
            index: metadata.index,
            term: metadata.term,
        };
        self.raw.mut_store().reset(position);
        self.conf_state = metadata.conf_state.unwrap_or_default();
        self.election = None;
        let stamp: [u8; 8] = snapshot.data.as_slice().try_into().unwrap_or_default();
        self.time_ms = self.time_ms.max(u64::from_be_bytes(stamp));
        self.installing = Some(Install {
            number,
            index: position.index,
            durable: 0,
        });
        SnapshotMark {
            position,
            boundary: codec::encode_boundary(position.term),
            stamp: codec::encode_stamp(self.time_ms),
        }
    }

    /// Reports that the log reset and the snapshot's state are durable. The snapshot covers all entries emitted before
    /// it.
    ///
    /// # Panics
    /// If no snapshot is being installed.
    pub fn installed(&mut self) {
        let install = self
            .installing
            .take()
            .expect("a snapshot is being installed");
        self.release_until(install.number.max(install.durable));
        self.apply_backlog.clear();
        self.apply_backlog_bytes = 0;
        self.applied = install.index;
        self.raw.advance_apply_to(install.index);
        self.evict();
        self.settle();
    }

    /// Whether a snapshot is being installed.
    pub fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Decodes a snapshot's membership. Without one, the initial membership is still in effect.
    fn conf_state_of(&self, conf_state: Option<&Bytes>) -> Option<ConfState> {
        match conf_state {
            Some(bytes) => codec::decode_conf_state(bytes).ok(),
            None => self.raw.store().founders(),
        }
    }

    /// Members whose last snapshots failed, with their consecutive failure counts.
    pub fn snapshots_failing(&self) -> Vec<(u64, u32)> {
        let backoffs = self.outgoing_snapshots.backoffs.iter();
        backoffs
            .map(|(to, backoff)| (*to, backoff.failures))
            .collect()
    }

    /// Consecutive snapshot failures of a member, and ticks until the next attempt.
    pub fn snapshot_rest(&self, to: u64) -> (u32, u32) {
        let backoff = self.outgoing_snapshots.backoffs.get(&to);
        backoff.map_or((0, 0), |backoff| (backoff.failures, backoff.ticks))
    }

    /// Backs off for one election timeout after the first failure, doubling with each further one.
    fn back_off(&mut self, to: u64) {
        let backoff = self.outgoing_snapshots.backoffs.entry(to).or_default();
        let elections = 1_u32.checked_shl(backoff.failures).unwrap_or(u32::MAX);
        backoff.ticks = elections.min(BACKOFF_ELECTIONS_MAX) * self.config.election_ticks as u32;
        backoff.failures = backoff.failures.saturating_add(1);
    }

    /// Caps backoffs at one election timeout if the replicating members do not form a quorum.
    fn cap_backoff_without_quorum(&mut self) {
        let backoffs = &self.outgoing_snapshots.backoffs;
        if backoffs.is_empty() {
            return;
        }
        let election_ticks = self.config.election_ticks as u32;
        let replicates = |peer: &PeerProgress| {
            let is_reachable = |ticks| ticks < u64::from(election_ticks);
            !backoffs.contains_key(&peer.node_id)
                && peer.replication != Replication::Snapshot
                && peer.silent_ticks.is_some_and(is_reachable)
        };
        let others = self.progress().into_iter().filter(replicates);
        let ids = others.map(|peer| peer.node_id);
        let serving = ids.chain([self.config.node_id]).collect();
        if !self.raw.raft.prs().has_quorum(&serving) {
            for backoff in self.outgoing_snapshots.backoffs.values_mut() {
                backoff.ticks = backoff.ticks.min(election_ticks);
            }
        }
    }

    pub(super) fn receiver(&self) -> Receiver {
        Receiver {
            node_id: self.config.node_id,
            term: self.raw.raft.term,
            last_index: self.last_index(),
            leads: self.role() == Role::Leader,
            leader: self.raw.raft.leader_id,
        }
    }
}

/// Sorts a membership so that it can be compared.
fn sorted(state: &ConfState) -> ConfState {
    let mut state = state.clone();
    state.voters.sort_unstable();
    state.learners.sort_unstable();
    state.voters_outgoing.sort_unstable();
    state.learners_next.sort_unstable();
    state
}
