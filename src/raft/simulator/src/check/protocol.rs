//! Raft's safety invariants: one leader and one vote per term, log matching, durability before acknowledgement, and
//! monotonic progress.

use super::Checker;
use super::quorum::{LeaderTerm, Quorum, ReadIndexRequest};
use crate::trace::digest;
use consensus::Role;
use consensus::core::{Core, Message, Position};
use consensus::simulation::{self, Kind};
use storage::{Family, LogStore, MemoryDisk, Record};

/// The log store's column families, and the key of its first index.
const RECORDS: Family = Family("log");
const META: Family = Family("meta");
const FIRST_INDEX: &[u8] = b"first_index";
/// Length of the checksum that prefixes each value in the log store.
const CHECKSUM_BYTES: usize = 4;

/// What the checker tracks per node.
#[derive(Default)]
pub(super) struct MemberRecord {
    /// First index of its log, and the term of each entry from there, as its core sees them.
    first: u64,
    terms: Vec<u64>,
    /// The highest term in which it voted or acknowledged entries.
    term: u64,
    current_term: u64,
    committed: u64,
    applied: u64,
    /// The term it led when last observed.
    leads: Option<u64>,
    /// The node's voter configuration when last observed.
    pub(super) quorum: Quorum,
    /// The read index request that started its current turn.
    pub(super) read_request: Option<ReadIndexRequest>,
    /// Registry revision and applied index at the last scan; `None` if the registry may have been replaced since.
    pub(super) last_scan: Option<(u64, u64)>,
    /// Entries created by this node that no other node can have seen. A crash may erase them along with their term.
    private: Vec<(u64, u64)>,
}

impl MemberRecord {
    fn term_at(&self, index: u64) -> Option<u64> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.terms.get(at).copied()
    }
}

impl Checker {
    /// Records and checks the state that a node recovered from disk.
    pub(crate) fn started(&mut self, node: usize, core: &Core, log: &LogStore) {
        let first = log.first_index();
        let records = log.read(first..log.last_index() + 1, usize::MAX);
        let record = &mut self.nodes[node];
        let promised = record.term;
        record.first = first;
        record.terms.clear();
        (record.committed, record.applied) = (0, 0);
        (record.leads, record.last_scan, record.read_request) = (None, None, None);
        record.current_term = core.term();
        record.quorum = Quorum::of(core);
        for entry in records.unwrap_or_default() {
            let term = simulation::position(&entry).map_or(0, |position| position.term);
            record.terms.push(term);
        }
        for (index, term) in std::mem::take(&mut self.nodes[node].private) {
            // An unsynced write may have survived anyway.
            if self.nodes[node].term_at(index) != Some(term) {
                self.appended.remove(&(index, term));
                self.unproposed((index, term));
            }
        }
        self.require(core.term() >= promised, "a term survives restart", || {
            format!(
                "node {} started in term {} after {promised}",
                core.node_id(),
                core.term()
            )
        });
    }

    /// Records the term in which a node is executing its core's effects.
    pub(crate) fn acts(&mut self, node: usize, term: u64) {
        self.nodes[node].current_term = term;
    }

    /// Checks entries appended to a node's log.
    pub(crate) fn appended(&mut self, node: usize, records: &[Record]) {
        for entry in records {
            let Ok(position) = simulation::position(entry) else {
                self.fail("an entry can be read", || format!("entry {}", entry.index));
                return;
            };
            let record = &mut self.nodes[node];
            let index = position.index;
            if record.terms.is_empty() && record.first == 0 {
                record.first = index;
            }
            let previous = index.checked_sub(1).and_then(|index| record.term_at(index));
            let keep = usize::try_from(index.saturating_sub(record.first)).unwrap_or(0);
            record.terms.truncate(keep);
            record.terms.push(position.term);
            let previous = previous.unwrap_or(0);
            let seen = (digest(&entry.payload), previous);
            let at = (index, position.term);
            if !self.appended.contains_key(&at) {
                self.nodes[node].private.push(at);
            }
            let first = *self.appended.entry(at).or_insert(seen);
            // The preceding term is unknown at the start of a truncated log.
            let same = first.0 == seen.0 && (previous == 0 || first.1 == 0 || first.1 == previous);
            self.require(same, "logs match", || {
                format!("two entries {index} of term {}", position.term)
            });
        }
    }

    /// Records that a node's writes so far are durable.
    pub(crate) fn written(&mut self, node: usize) {
        self.nodes[node].private.clear();
    }

    /// Records that a snapshot is about to replace a node's log.
    pub(crate) fn replaced(&mut self, node: usize, position: Position) {
        let record = &mut self.nodes[node];
        record.first = position.index + 1;
        record.terms.clear();
    }

    /// Checks a snapshot that replaced a node's log and state.
    pub(crate) fn installed(&mut self, node: usize, position: Position) {
        self.nodes[node].last_scan = None;
        let term = self.committed.get(position.index).map(|entry| entry.term);
        self.require(
            term == Some(position.term),
            "a snapshot is at a committed position",
            || {
                let id = node + 1;
                format!("node {id} installed {position:?}, committed is term {term:?}")
            },
        );
    }

    /// Records a truncation of a node's log.
    pub(crate) fn truncated(&mut self, node: usize, first: u64) {
        let record = &mut self.nodes[node];
        let removed = usize::try_from(first.saturating_sub(record.first)).unwrap_or(0);
        record.terms.drain(..removed.min(record.terms.len()));
        record.first = first;
    }

    /// Checks a message sent by a node.
    pub(crate) fn sent(&mut self, node: usize, message: &Message) {
        let summary = simulation::summarize(message);
        let voted = match summary.kind {
            Kind::Vote => Some(message.from()),
            Kind::VoteResponse if !summary.reject => Some(message.to()),
            _ => None,
        };
        if let Some(candidate) = voted {
            let vote = (message.from(), summary.term);
            let first = *self.votes.entry(vote).or_insert(candidate);
            self.require(first == candidate, "one vote per term", || {
                format!(
                    "node {} voted for {first} and {candidate} in term {}",
                    vote.0, vote.1
                )
            });
            self.nodes[node].term = self.nodes[node].term.max(summary.term);
        }
        if let (Kind::ReadIndexResponse, Some(read_request)) =
            (summary.kind, &mut self.nodes[node].read_request)
        {
            read_request.is_answered |= message.to() == read_request.by;
        }
        if summary.kind == Kind::Append {
            self.nodes[node].private.clear();
            // A leader has voted in its term, at least for itself.
            self.nodes[node].term = self.nodes[node].term.max(summary.term);
        }
        if summary.kind == Kind::AppendResponse && !summary.reject {
            // A response to a former leader may refer to entries that were since replaced. The node held them when it
            // accepted them, and did not vote without them.
            let is_late = summary.term < self.nodes[node].current_term;
            let entry_term = self.nodes[node].term_at(summary.index);
            let holds = is_late || self.is_durable(node, summary.index, entry_term);
            self.require(holds, "acknowledged entries are durable", || {
                format!(
                    "node {} acknowledges entry {} in term {}",
                    message.from(),
                    summary.index,
                    summary.term
                )
            });
            self.nodes[node].term = self.nodes[node].term.max(summary.term);
        }
    }

    /// Whether entry `index` (of `term`, if known), or a state that includes it, would survive a crash of the node.
    pub(super) fn is_durable(&self, node: usize, index: u64, term: Option<u64>) -> bool {
        if index == 0 {
            return true;
        }
        let lost = self.lost.as_ref().filter(|(at, _)| *at == node);
        // A disk that was never opened has no log.
        let present = (self.nodes[node].first > 0).then_some(&self.disks[node]);
        present
            .into_iter()
            .chain(lost.map(|(_, disk)| disk))
            .any(|disk| holds(disk, index, term))
    }

    /// Checks a node after each of its steps.
    pub(crate) fn observe(&mut self, node: usize, core: &Core) {
        self.check_witnesses(node, core);
        let id = core.node_id();
        let (term, committed, applied) =
            (core.term(), core.committed_index(), core.applied_index());
        let (first, persisted, last) = (
            core.first_index(),
            core.persisted_index(),
            core.last_index(),
        );
        let record = &mut self.nodes[node];
        let forward =
            term >= record.term && committed >= record.committed && applied >= record.applied;
        let leads = (core.role() == Role::Leader).then_some(term);
        let newly_leads = leads.is_some() && record.leads != leads;
        (record.leads, record.committed, record.applied) = (leads, committed, applied);
        let has_changed = !record.quorum.is_of(core);
        if has_changed {
            record.quorum = Quorum::of(core);
        }
        let quorum = (newly_leads || has_changed).then(|| record.quorum.clone());
        self.require(forward, "term and indexes are monotonic", || {
            format!("node {id}: term {term}, committed {committed}, applied {applied}")
        });
        let ordered = (first <= applied + 1 || core.is_installing())
            && applied <= committed
            && committed <= last
            && persisted <= last;
        self.require(ordered, "positions are in order", || {
            format!(
                "node {id}: first {first}, applied {applied}, committed {committed}, last {last}"
            )
        });
        if let (Some(term), Some(quorum)) = (leads, quorum) {
            let first = || LeaderTerm::new(id, quorum.clone());
            let leader_term = self.leaders.entry(term).or_insert_with(first);
            let leader = leader_term.leader;
            leader_term.set_quorum(quorum, committed);
            self.require(leader == id, "one leader per term", || {
                format!("nodes {leader} and {id} lead term {term}")
            });
        }
        if newly_leads {
            self.check_leader_is_complete(node, id, term);
        }
    }

    /// Every entry committed in an earlier term is in the log of a new leader.
    fn check_leader_is_complete(&mut self, node: usize, id: u64, term: u64) {
        let record = &self.nodes[node];
        let missing = self.committed.until_term(term).find(|(index, entry_term)| {
            *index >= record.first && record.term_at(*index) != Some(*entry_term)
        });
        if let Some((index, entry_term)) = missing {
            self.fail("a leader has every committed entry", || {
                format!("node {id} leads term {term} without entry {index} of term {entry_term}")
            });
        }
    }
}

/// Whether a disk durably holds entry `index`, or has truncated it.
fn holds(disk: &MemoryDisk, index: u64, term: Option<u64>) -> bool {
    if let Some(sealed) = disk.durable(RECORDS, &index.to_be_bytes()) {
        let Some(term) = term else { return true };
        let payload = sealed.slice(CHECKSUM_BYTES.min(sealed.len())..);
        let position = simulation::position(&Record { index, payload });
        return position.is_ok_and(|position| position.term == term);
    }
    let first = disk
        .durable(META, FIRST_INDEX)
        .and_then(|sealed| Some(u64::from_be_bytes(*sealed.last_chunk::<8>()?)));
    first.is_some_and(|first| index < first)
}
