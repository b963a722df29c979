//! Quorum invariants. A committed entry must be durable on a quorum of the membership its leader was using, not of an
//! older or newer one. A read index must also be confirmed by a quorum.

use super::Checker;
use consensus::Role;
use consensus::core::{Core, Position};

/// The voters of a membership; two sets during joint consensus.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Quorum {
    voters: Vec<u64>,
    outgoing: Vec<u64>,
}

impl Quorum {
    pub(super) fn of(core: &Core) -> Quorum {
        Quorum {
            voters: core.voters().to_vec(),
            outgoing: core.outgoing().to_vec(),
        }
    }

    pub(super) fn is_of(&self, core: &Core) -> bool {
        self.voters == core.voters() && self.outgoing == core.outgoing()
    }

    /// Whether the voters that satisfy `does` form a quorum.
    fn agrees(&self, does: &impl Fn(u64) -> bool) -> bool {
        let majority = |voters: &[u64]| {
            voters.is_empty() || voters.iter().filter(|id| does(**id)).count() > voters.len() / 2
        };
        !self.voters.is_empty() && majority(&self.voters) && majority(&self.outgoing)
    }
}

/// The leader of a term, as last observed.
#[derive(Debug)]
pub(super) struct LeaderTerm {
    pub(super) leader: u64,
    quorum: Quorum,
    /// The last index it may have committed with its previous quorum, and that quorum.
    before: Option<(u64, Quorum)>,
}

impl LeaderTerm {
    pub(super) fn new(leader: u64, quorum: Quorum) -> LeaderTerm {
        LeaderTerm {
            leader,
            quorum,
            before: None,
        }
    }

    /// Records that the leader has committed up to `committed` and uses `quorum` from now on.
    pub(super) fn set_quorum(&mut self, quorum: Quorum, committed: u64) {
        if self.quorum != quorum {
            let before = std::mem::replace(&mut self.quorum, quorum);
            self.before = Some((committed, before));
        }
    }

    /// The quorums with which it may have committed `index`.
    fn quorums(&self, index: u64) -> impl Iterator<Item = &Quorum> {
        let before = self.before.iter().filter(move |(last, _)| index <= *last);
        std::iter::once(&self.quorum).chain(before.map(|(_, quorum)| quorum))
    }
}

/// A read index request from a member.
#[derive(Debug)]
pub(super) struct ReadIndexRequest {
    pub(super) by: u64,
    pub(super) is_answered: bool,
}

impl Checker {
    /// Records that a node's turn starts with a read index request from `by`.
    pub(crate) fn read_index_requested(&mut self, node: usize, by: u64) {
        let is_answered = false;
        self.nodes[node].read_request = Some(ReadIndexRequest { by, is_answered });
    }

    /// A read index served in the turn its request arrived has only two witnesses, which must form a quorum. Checked
    /// directly, because a stale read would show only if both were partitioned away while the rest elected a leader and
    /// wrote, which few seeds produce.
    pub(super) fn check_witnesses(&mut self, node: usize, core: &Core) {
        let record = &mut self.nodes[node];
        let Some(read_request) = record
            .read_request
            .take()
            .filter(|read_request| read_request.is_answered)
        else {
            return;
        };
        let witnesses = [core.node_id(), read_request.by];
        // A membership change may complete the round of an earlier request.
        let holds =
            !record.quorum.is_of(core) || record.quorum.agrees(&|id| witnesses.contains(&id));
        self.require(holds, "a read is confirmed by a quorum", || {
            format!("{witnesses:?} of {:?}", Quorum::of(core))
        });
    }

    /// Checks that an entry reported as committed is durable on a quorum.
    pub(super) fn check_quorum(&mut self, node: usize, core: &Core, position: Position) {
        let holds = |id: u64| {
            usize::try_from(id - 1)
                .is_ok_and(|node| self.is_durable(node, position.index, Some(position.term)))
        };
        // In mid-turn, a leader may have changed its quorum since it was last observed.
        let now = Quorum::of(core);
        let own = [&now, &self.nodes[node].quorum];
        let own = own.into_iter().filter(|_| core.role() == Role::Leader);
        let leader_terms = self.leaders.range(position.term..=core.term());
        let others = leader_terms.flat_map(|(_, leader_term)| leader_term.quorums(position.index));
        let is_committed = own.chain(others).any(|quorum| quorum.agrees(&holds));
        let members = self.members().clone();
        self.require(
            is_committed,
            "committed entries are durable on a quorum",
            || format!("{position:?} of {members:?}"),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(voters: &[u64], outgoing: &[u64]) -> Quorum {
        Quorum {
            voters: voters.to_vec(),
            outgoing: outgoing.to_vec(),
        }
    }

    #[test]
    fn old_quorum_commits_only_earlier_entries() {
        let mut leader_term = LeaderTerm::new(1, quorum(&[1], &[]));
        leader_term.set_quorum(quorum(&[1, 2], &[]), 7);
        let commits = |index| {
            let mut quorums = leader_term.quorums(index);
            quorums.any(|quorum| quorum.agrees(&|id| id == 1))
        };
        assert!(commits(7), "it was alone then");
        assert!(!commits(8), "one disk of two");
    }

    #[test]
    fn joint_quorum_needs_both_majorities() {
        let joint = quorum(&[1, 2, 3], &[3, 4, 5]);
        assert!(joint.agrees(&|id| [2, 3, 4].contains(&id)));
        assert!(!joint.agrees(&|id| [1, 2, 3].contains(&id)));
    }
}
