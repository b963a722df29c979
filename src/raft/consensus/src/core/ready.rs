//! Converts raft-rs `Ready` values into [`Effects`] in the order raft-rs requires, and holds back messages until the
//! writes they depend on are durable.

use super::*;
use crate::machine::Membership;
use mutants::mutant;
use raft::eraftpb::{ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, Entry};
use raft::{ReadState, Ready};

/// Per-entry memory overhead in the apply backlog. Without it, a log of tiny entries would never reach the limit.
const ENTRY_OVERHEAD_BYTES: usize = 128;
/// Maximum writes of a follower that are not durable yet. A leader with a full window causes half as many.
const WRITES_MAX: usize = 2 * super::open::MESSAGES_IN_FLIGHT_MAX;

fn split_messages(
    messages: Vec<raft::eraftpb::Message>,
    bytes_max: usize,
) -> impl Iterator<Item = Message> {
    messages
        .into_iter()
        .flat_map(move |message| message::split(message, bytes_max))
}

/// A `Ready` not yet reported to raft-rs as persisted.
pub(super) struct Outstanding {
    number: u64,
    /// False if it has no write to sync and only waits for earlier readies.
    awaits_write: bool,
    /// Whether it writes a new term or vote.
    has_ballot: bool,
    /// Messages to send once it is durable.
    messages: Vec<Message>,
}

impl Core {
    /// Drains raft-rs's readies. Terminates because raft-rs produces nothing new without input.
    pub(super) fn take_readies(&mut self) {
        while self.wants_ready() {
            self.take_ready();
        }
    }

    /// Every `Ready` carries committed entries. While the apply backlog is full, a `Ready` is only taken if it has
    /// other work, which bounds the backlog's growth.
    fn wants_ready(&self) -> bool {
        if !self.raw.has_ready() {
            return false;
        }
        let raft = &self.raw.raft;
        self.apply_backlog_bytes < self.config.bounds.backlog_bytes_max
            || !raft.msgs.is_empty()
            || !raft.raft_log.unstable_entries().is_empty()
            || !raft.read_states.is_empty()
            || Ballot {
                term: raft.term,
                vote: raft.vote,
            } != self.ballot
    }

    fn take_ready(&mut self) {
        self.windows.proposed_bytes = 0;
        let mut ready = self.raw.ready();
        let mut waiting = self.send_if_vote_durable(&mut ready);
        let read_states = ready.take_read_states();
        let committed = ready.take_committed_entries();
        let bytes_max = self.config.bounds.message_bytes_max;
        waiting.extend(split_messages(ready.take_persisted_messages(), bytes_max));
        // A follower whose disk stalls still confirms its leader, on which reads and brokers' leases depend.
        if !self.outstanding.is_empty() && !self.is_ballot_pending(&ready) {
            let early = waiting.extract_if(.., |message| message.promises_only_term());
            self.queue_messages(early);
        }
        let waiting = if mutant!(PromiseBeforePersist) {
            self.effects.send.extend(waiting);
            Vec::new()
        } else {
            waiting
        };
        self.persist_ready(&mut ready, waiting);
        // From here on, raft-rs expects the entries to be readable through the log.
        self.raw.advance_append_async(ready);
        self.release_ready_writes();
        for state in read_states {
            self.complete_read(&state);
        }
        for entry in committed {
            self.emit_committed(entry);
        }
        self.step_down_unless_voter();
    }

    /// Sends the messages that a leader may send before its entries are durable, unless its own vote is not durable
    /// yet; in that case they are returned to be held back.
    ///
    /// A candidate persists its vote before requesting others, but a sole voter becomes leader at once. If a crash lost
    /// its vote, it could vote for another member in a term in which it has already sent entries.
    fn send_if_vote_durable(&mut self, ready: &mut Ready) -> Vec<Message> {
        let bytes_max = self.config.bounds.message_bytes_max;
        let messages = split_messages(ready.take_messages(), bytes_max).collect();
        let vote_pending = self.is_ballot_pending(ready);
        let vote_pending = vote_pending && !mutant!(LeadsBeforeVote);
        if vote_pending {
            return messages;
        }
        self.queue_messages(messages);
        Vec::new()
    }

    /// Whether the current term or vote is not durable yet.
    fn is_ballot_pending(&self, ready: &Ready) -> bool {
        self.has_new_ballot(ready) || self.outstanding.iter().any(|ready| ready.has_ballot)
    }

    /// Whether so many writes wait for the disk that further entries are dropped. A leader sends one more message for
    /// each heartbeat response, so its window alone does not bound them.
    pub(super) fn has_write_backlog(&self) -> bool {
        let writes = self.outstanding.iter().filter(|ready| ready.awaits_write);
        self.outstanding.len() >= WRITES_MAX && writes.count() >= WRITES_MAX
    }

    /// The oldest write that is not durable.
    pub(super) fn oldest_write_number(&self) -> Option<u64> {
        let oldest = self.outstanding.iter().find(|ready| ready.awaits_write);
        oldest.map(|ready| ready.number)
    }

    fn has_new_ballot(&self, ready: &Ready) -> bool {
        ready.hs().is_some_and(|state| {
            let newest = Ballot {
                term: state.term,
                vote: state.vote,
            };
            newest != self.ballot
        })
    }

    /// Queues what this `Ready` writes and makes its entries readable.
    fn persist_ready(&mut self, ready: &mut Ready, messages: Vec<Message>) {
        let number = ready.number();
        let has_ballot = self.has_new_ballot(ready);
        if let Some(hard_state) = ready.hs() {
            self.lazy_hard_state = Some(hard_state.clone());
        }
        let must_sync = ready.must_sync();
        if must_sync {
            let snapshot = ready.snapshot();
            let mark = (!snapshot.is_empty()).then(|| self.begin_install(number, snapshot));
            let entries = ready.take_entries();
            // Only appended entries count: a rejected message must not advance log time.
            let mut stamps = entries
                .iter()
                .rev()
                .filter_map(|entry| crate::payload::time_ms(&entry.data));
            self.time_ms = self.time_ms.max(stamps.next().unwrap_or(0));
            let records = entries.iter().map(codec::encode_entry).collect();
            self.raw.mut_store().append(entries);
            self.push_write(Some(number), records, true);
            if let Some(write) = self.effects.persist.last_mut() {
                write.snapshot = mark;
            }
        }
        self.outstanding.push_back(Outstanding {
            number,
            awaits_write: must_sync,
            has_ballot,
            messages,
        });
    }

    fn push_write(&mut self, number: Option<u64>, records: Vec<storage::Record>, must_sync: bool) {
        let hard_state = self.lazy_hard_state.take();
        let mut ballot = None;
        if let Some(state) = &hard_state {
            let newest = Ballot {
                term: state.term,
                vote: state.vote,
            };
            if newest != self.ballot {
                self.ballot = newest;
                ballot = Some(newest);
            }
        }
        let hard_state = hard_state.as_ref().map(codec::encode_hard_state);
        self.effects.persist.push(Persist {
            number,
            records,
            hard_state,
            ballot,
            must_sync,
            snapshot: None,
        });
    }

    /// Writes a commit index that no other write has carried. Not synced: it only speeds up recovery.
    pub(super) fn persist_lazily(&mut self) {
        if self.lazy_hard_state.is_some() && self.outstanding.is_empty() {
            self.push_write(None, Vec::new(), false);
        }
    }

    /// Reports durability to raft-rs, in order, and releases the messages that waited for it.
    pub(super) fn release_until(&mut self, number: u64) {
        let known = self
            .outstanding
            .iter()
            .any(|ready| ready.number == number && ready.awaits_write);
        assert!(
            known,
            "write {number} is reported durable, but is not outstanding"
        );
        while self
            .outstanding
            .front()
            .is_some_and(|ready| ready.number <= number)
        {
            let ready = self
                .outstanding
                .pop_front()
                .expect("the loop condition saw one");
            self.queue_messages(ready.messages);
        }
        self.raw.on_persist_ready(number);
        self.release_ready_writes();
    }

    /// Completes the leading readies that have no write: everything before them is durable.
    fn release_ready_writes(&mut self) {
        while self
            .outstanding
            .front()
            .is_some_and(|ready| !ready.awaits_write)
        {
            let ready = self
                .outstanding
                .pop_front()
                .expect("the loop condition saw one");
            self.queue_messages(ready.messages);
            self.raw.on_persist_ready(ready.number);
        }
    }

    /// Accepts a response only under the term and leader of its request. Otherwise the round stays open and retries.
    fn complete_read(&mut self, state: &ReadState) {
        let leader_term = self.leader_term();
        if let Some(round) = self.reads.answered(&state.request_ctx, leader_term) {
            self.effects
                .reads
                .push((round, ReadOutcome::Ready { index: state.index }));
        }
    }

    fn emit_committed(&mut self, entry: Entry) {
        let position = Position {
            index: entry.index,
            term: entry.term,
        };
        let weight = ENTRY_OVERHEAD_BYTES + entry.data.len();
        self.apply_backlog.push_back((entry.index, weight));
        self.apply_backlog_bytes += weight;
        let kind = if entry.entry_type == EntryType::EntryNormal as i32 {
            CommittedKind::Commands
        } else {
            let (conf_state, context) = self.change_membership(&entry);
            CommittedKind::Membership {
                conf_state,
                membership: self.membership(context),
            }
        };
        self.effects.apply.push(Committed {
            position,
            payload: entry.data.into(),
            kind,
        });
    }

    /// Applies a committed membership change, once. If raft-rs rejects it, it does so on every member, because the
    /// outcome depends only on the log and the membership.
    fn change_membership(&mut self, entry: &Entry) -> (Option<Bytes>, Bytes) {
        let data = entry.data.as_slice();
        let mut context = Vec::new();
        if mutant!(MembershipTwice)
            && let Ok(change) = ConfChangeV2::decode(data)
        {
            let _ = self.raw.apply_conf_change(&change);
        }
        let applied = if entry.entry_type == EntryType::EntryConfChange as i32 {
            ConfChange::decode(data).map(|change| self.raw.apply_conf_change(&change))
        } else {
            ConfChangeV2::decode(data).map(|mut change| {
                context = std::mem::take(&mut change.context);
                if entry.context == crate::forced::ENTRY_MARK {
                    self.apply_forced(&change)
                } else {
                    self.raw.apply_conf_change(&change)
                }
            })
        };
        let changed = match applied {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let conf_state = match changed {
            Ok(conf_state) => {
                self.conf_state = conf_state;
                // The set of candidates changed, so recompute the election timeout.
                self.election = None;
                Some(codec::encode_conf_state(&self.conf_state))
            }
            Err(error) => {
                ::log::error!(target: "raft", "membership change at {} refused: {error}", entry.index);
                None
            }
        };
        (conf_state, context.into())
    }

    /// Removes all members except the voter named by a forced change. That voter starts with this membership, but a
    /// member that joins later and replays the log still has the lost members at this point.
    fn apply_forced(&mut self, change: &ConfChangeV2) -> raft::Result<raft::eraftpb::ConfState> {
        if !self.conf_state.voters_outgoing.is_empty() {
            // An empty change leaves the joint membership.
            self.raw.apply_conf_change(&ConfChangeV2::default())?;
        }
        let mut state = self.raw.apply_conf_change(change)?;
        for id in [state.voters.clone(), state.learners.clone()].concat() {
            if change.changes.iter().all(|kept| kept.node_id != id) {
                let removal = conf_change(&[MemberChange::Remove(id)], &[]);
                state = self.raw.apply_conf_change(&removal)?;
            }
        }
        Ok(state)
    }

    /// The membership in effect.
    fn membership(&self, context: Bytes) -> Membership {
        let state = &self.conf_state;
        let learners = state.learners.iter().chain(&state.learners_next);
        Membership {
            voters: state.voters.clone(),
            outgoing: state.voters_outgoing.clone(),
            learners: learners.copied().collect(),
            context,
        }
    }
}

/// Builds the raft-rs change. Changing several members uses joint consensus, which raft-rs leaves automatically.
pub(crate) fn conf_change(changes: &[MemberChange], context: &[u8]) -> ConfChangeV2 {
    let mut change = ConfChangeV2 {
        context: context.to_vec(),
        ..ConfChangeV2::default()
    };
    change.set_transition(ConfChangeTransition::Auto);
    for member in changes {
        let (kind, node_id) = match *member {
            MemberChange::AddLearner(id) => (ConfChangeType::AddLearnerNode, id),
            MemberChange::Demote(id) => (ConfChangeType::AddLearnerNode, id),
            MemberChange::AddVoter(id) => (ConfChangeType::AddNode, id),
            MemberChange::Remove(id) => (ConfChangeType::RemoveNode, id),
        };
        let mut single = ConfChangeSingle {
            node_id,
            ..ConfChangeSingle::default()
        };
        single.set_change_type(kind);
        change.changes.push(single);
    }
    change
}
