//! The committed log, as reported by the first node to commit each entry. It is the reference for checking all other
//! nodes and all responses.

use super::{CheckContext, Checker};
use crate::counters::{Count, Counters};
use crate::model::{Change, Model};
use crate::ops::OpId;
use crate::trace::digest;
use crate::workload::Request;
use consensus::core::{Committed, CommittedKind, Core, Position};
use consensus::payload;
use consensus::simulation::chain_hash;
use state_machine::machine::Reply;
use std::collections::{BTreeMap, BTreeSet};
use storage::Applied;

/// One committed entry.
pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) digest: u64,
    pub(super) chain: u64,
    /// The entry was committed in this term or an earlier one.
    committed_in: u64,
    pub(super) ops: Vec<OpId>,
    pub(super) replies: Vec<Reply>,
}

/// What a leader proposed at one position.
pub(super) struct Proposed {
    digest: u64,
    ops: Vec<OpId>,
}

/// A membership, in effect from the entry that introduced it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Members {
    pub(super) index: u64,
    pub(crate) voters: Vec<u64>,
    pub(crate) outgoing: Vec<u64>,
    pub(crate) learners: Vec<u64>,
}

impl Members {
    /// Index of the entry that introduced it.
    pub(crate) fn since(&self) -> u64 {
        self.index
    }

    /// Whether `id` is a voter, outgoing voter or learner.
    pub(crate) fn contains(&self, id: u64) -> bool {
        let voters = self.voters.iter().chain(&self.outgoing);
        voters.chain(&self.learners).any(|member| *member == id)
    }
}

/// The committed entries, from index 1.
pub(super) struct CommittedLog {
    entries: Vec<Entry>,
    /// Never empty; starts with the initial membership.
    pub(super) members: Vec<Members>,
    /// Positions at which a membership change was proposed.
    pub(super) changes: BTreeSet<(u64, u64)>,
    pub(super) proposed: BTreeMap<(u64, u64), Proposed>,
    /// Requests that were committed.
    pub(super) ops: BTreeSet<OpId>,
    pub(super) model: Model,
    stamp: u64,
}

impl CommittedLog {
    pub(super) fn new(initial_voters: Vec<u64>) -> Self {
        let initial = Members {
            index: 0,
            voters: initial_voters,
            outgoing: Vec::new(),
            learners: Vec::new(),
        };
        CommittedLog {
            entries: Vec::new(),
            members: vec![initial],
            changes: BTreeSet::new(),
            proposed: BTreeMap::new(),
            ops: BTreeSet::new(),
            model: Model::new(),
            stamp: 0,
        }
    }

    pub(super) fn last(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        self.entries
            .get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    /// Index and term of the entries committed before `term` began.
    pub(super) fn until_term(&self, term: u64) -> impl Iterator<Item = (u64, u64)> {
        let known = self
            .entries
            .iter()
            .rposition(|entry| entry.committed_in < term)
            .map_or(0, |at| at + 1);
        (1..)
            .zip(&self.entries[..known])
            .map(|(index, entry)| (index, entry.term))
    }
}

impl Checker {
    /// Records that a leader appended the commands of these requests.
    pub(crate) fn proposed(&mut self, position: Position, payload: &[u8], ops: &[OpId]) {
        let proposed = Proposed {
            digest: digest(payload),
            ops: ops.to_vec(),
        };
        let key = (position.index, position.term);
        let twice = self.committed.proposed.insert(key, proposed).is_some();
        self.require(!twice, "one entry at a position", || {
            format!("{position:?}")
        });
    }

    /// Drops a proposal that was lost, with its term, before any other node saw it. The position may be reused.
    pub(super) fn unproposed(&mut self, key: (u64, u64)) {
        self.committed.proposed.remove(&key);
        self.committed.changes.remove(&key);
    }

    /// Checks an entry that a node reports as committed.
    pub(crate) fn committed(
        &mut self,
        core: &Core,
        committed: &Committed,
        context: &mut CheckContext<'_>,
    ) {
        let position = committed.position;
        let bytes = digest(&committed.payload);
        if let Some(entry) = self.committed.get(position.index) {
            let same = (entry.term, entry.digest) == (position.term, bytes);
            self.require(same, "committed entries never change", || {
                format!("node {} has another entry at {position:?}", core.node_id())
            });
            self.check_members(core, committed);
            return;
        }
        let next = self.committed.last() + 1;
        self.require(position.index == next, "entries commit in order", || {
            format!("{position:?} after {}", next - 1)
        });
        if self.violation.is_some() {
            return;
        }
        context.counters.add(Count::Committed);
        self.check_quorum(context.node, core, position);
        self.check_stamp(committed);
        self.note_members(committed, context.counters);
        self.replay(core, committed, context);
    }

    /// The latest membership.
    pub(crate) fn members(&self) -> &Members {
        self.committed
            .members
            .last()
            .expect("the initial membership is never removed")
    }

    /// Whether `id` is or ever was a member.
    pub(crate) fn was_member(&self, id: u64) -> bool {
        let mut all = self.committed.members.iter();
        all.any(|members| members.contains(id))
    }

    /// Whether a proposed membership change may still take effect.
    pub(crate) fn may_change_members(&self) -> bool {
        let open = (self.committed.last() + 1, 0);
        self.committed.changes.range(open..).next().is_some()
    }

    /// Records that a leader appended a membership change.
    pub(crate) fn proposed_change(&mut self, position: Position) {
        let key = (position.index, position.term);
        self.committed.changes.insert(key);
    }

    /// Records a membership change introduced by a newly committed entry.
    fn note_members(&mut self, committed: &Committed, counters: &mut Counters) {
        let position = committed.position;
        let key = (position.index, position.term);
        let CommittedKind::Membership { conf_state, .. } = &committed.kind else {
            let dropped = self.committed.changes.contains(&key);
            self.require(!dropped, "a membership change is not dropped", || {
                format!("{position:?}")
            });
            return;
        };
        if conf_state.is_none() {
            return;
        }
        let Some(new) = members_of(committed) else {
            return;
        };
        let old = self.members();
        counters.add(Count::MembersChanged);
        if !new.outgoing.is_empty() {
            counters.add(Count::JointChanges);
        }
        let added = new.learners.iter().filter(|id| !old.contains(**id)).count();
        let promoted = new
            .voters
            .iter()
            .filter(|id| old.learners.contains(id))
            .count();
        let all = [&old.voters, &old.outgoing, &old.learners];
        let removed = all
            .into_iter()
            .flatten()
            .filter(|id| !new.contains(**id))
            .count();
        for (count, times) in [
            (Count::LearnersAdded, added),
            (Count::Promotions, promoted),
            (Count::Removals, removed),
        ] {
            (0..times).for_each(|_| counters.add(count));
        }
        self.committed.members.push(new);
    }

    /// Checks that a membership change has the same effect on every node.
    fn check_members(&mut self, core: &Core, committed: &Committed) {
        let index = committed.position.index;
        let expected = self
            .committed
            .members
            .iter()
            .rev()
            .take_while(|members| members.index >= index)
            .find(|members| members.index == index);
        let found = members_of(committed);
        if expected != found.as_ref() {
            let expected = expected.cloned();
            self.fail("membership changes agree across nodes", || {
                format!("node {}: {found:?}, not {expected:?}", core.node_id())
            });
        }
    }

    fn check_stamp(&mut self, committed: &Committed) {
        if let Some(stamp) = payload::time_ms(&committed.payload) {
            let before = self.committed.stamp;
            self.committed.stamp = stamp;
            self.require(stamp >= before, "timestamps never decrease", || {
                format!("{stamp} after {before} at {:?}", committed.position)
            });
        }
    }

    /// Replays a new entry through the model.
    fn replay(&mut self, core: &Core, committed: &Committed, context: &mut CheckContext<'_>) {
        let position = committed.position;
        let bytes = digest(&committed.payload);
        let proposed = self
            .committed
            .proposed
            .get(&(position.index, position.term));
        let ops = match proposed {
            Some(proposed) if proposed.digest == bytes => proposed.ops.clone(),
            Some(_) => {
                self.fail("committed entries were proposed", || {
                    format!("{position:?}")
                });
                return;
            }
            None => Vec::new(),
        };
        let invented = ops.is_empty() && payload::time_ms(&committed.payload).is_some();
        self.require(!invented, "committed entries were proposed", || {
            format!("{position:?}")
        });
        self.committed.ops.extend(&ops);
        let stamp = self.committed.stamp;
        self.committed.model.begin_entry(stamp);
        let mut replies = Vec::new();
        for id in &ops {
            let op = &context.ops[*id];
            if let Request::Write(change) = &op.request {
                let reply = self.committed.model.apply(change, position);
                if let Some(count) = counted(change, &reply) {
                    context.counters.add(count);
                }
                replies.push(reply);
            }
            self.require(!op.refused, "a rejected request is not applied", || {
                format!("request {id} at {position:?}")
            });
            self.require(
                op.floor < position.index,
                "a write takes effect after its invocation",
                || {
                    format!(
                        "request {id} at {position:?}, clients had seen {}",
                        op.floor
                    )
                },
            );
        }
        let ended = self.committed.model.leases.take_expired();
        self.ended(&ended, context.now);
        (0..ended.len()).for_each(|_| context.counters.add(Count::LeasesExpired));
        for violation in self.committed.model.coordination.take_broken() {
            self.fail("registry invariants hold", || format!("{violation:?}"));
        }
        for count in self.committed.model.coordination.take_counts() {
            context.counters.add(count);
        }
        for count in std::mem::take(&mut self.committed.model.counts) {
            context.counters.add(count);
        }
        self.committed.model.end_entry();
        let chain = self.committed.entries.last().map_or(0, |entry| entry.chain);
        self.committed.entries.push(Entry {
            term: position.term,
            digest: bytes,
            chain: chain_hash(chain, position, &committed.payload),
            committed_in: core.term(),
            ops,
            replies,
        });
    }

    /// Checks the position and chain hash of a batch that a node applied.
    pub(crate) fn batch(&mut self, id: u64, applied: Applied) {
        let expected = self.committed.get(applied.index);
        let same = expected
            .is_some_and(|entry| (entry.term, entry.chain) == (applied.term, applied.chain_hash));
        self.require(same, "states at one index are equal", || {
            format!("node {id} at {applied:?}")
        });
    }
}

/// The membership that an entry introduces, if any.
fn members_of(committed: &Committed) -> Option<Members> {
    let CommittedKind::Membership {
        conf_state: Some(_),
        membership,
    } = &committed.kind
    else {
        return None;
    };
    let sorted = |ids: &[u64]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    Some(Members {
        index: committed.position.index,
        voters: sorted(&membership.voters),
        outgoing: sorted(&membership.outgoing),
        learners: sorted(&membership.learners),
    })
}

/// The counter to increment for a change, if any.
fn counted(change: &Change, reply: &Reply) -> Option<Count> {
    match (change, reply) {
        (Change::Grant(_), _) => Some(Count::LeasesGranted),
        (Change::Checkpoint { .. }, Reply::Decided(true)) => Some(Count::LeasesCheckpointed),
        (Change::Txn(txn), _) if txn.compare.iter().any(|compare| compare.count.is_some()) => {
            Some(Count::CountsCompared)
        }
        _ => None,
    }
}
