//! Whose disks must hold an entry before it counts as committed: those of the membership that its leader went by.
//! Another one, older or newer, is no excuse. And who must be heard before a read.

use super::Checker;
use consensus::Role;
use consensus::core::{Core, Position};

/// The votes of a membership; two sets of them while it changes.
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

    /// Whether enough voters do.
    fn agrees(&self, does: &impl Fn(u64) -> bool) -> bool {
        let majority = |voters: &[u64]| {
            voters.is_empty() || voters.iter().filter(|id| does(**id)).count() > voters.len() / 2
        };
        !self.voters.is_empty() && majority(&self.voters) && majority(&self.outgoing)
    }
}

/// The leader of a term, when it was last looked at.
#[derive(Debug)]
pub(super) struct Reign {
    pub(super) leader: u64,
    quorum: Quorum,
    /// What it went by before, and the last entry that it may have committed so.
    before: Option<(u64, Quorum)>,
}

impl Reign {
    pub(super) fn new(leader: u64, quorum: Quorum) -> Reign {
        Reign {
            leader,
            quorum,
            before: None,
        }
    }

    /// It has committed the entries up to `committed` and goes by this from here on.
    pub(super) fn goes_by(&mut self, quorum: Quorum, committed: u64) {
        if self.quorum != quorum {
            let before = std::mem::replace(&mut self.quorum, quorum);
            self.before = Some((committed, before));
        }
    }

    /// What it may have committed an entry by.
    fn quorums(&self, index: u64) -> impl Iterator<Item = &Quorum> {
        let before = self.before.iter().filter(move |(last, _)| index <= *last);
        std::iter::once(&self.quorum).chain(before.map(|(_, quorum)| quorum))
    }
}

/// A member has asked for a read index.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) by: u64,
    pub(super) is_answered: bool,
}

impl Checker {
    /// A turn of a node begins with the read request of a member.
    pub(crate) fn asked_to_read(&mut self, node: usize, by: u64) {
        let is_answered = false;
        self.nodes[node].asked = Some(Asked { by, is_answered });
    }

    /// A request that was answered in the turn in which it came has two witnesses. That they were too few shows as a
    /// stale read only if the two are cut off together while the others elect and write, which few seeds bring about.
    pub(super) fn check_witnesses(&mut self, node: usize, core: &Core) {
        let record = &mut self.nodes[node];
        let Some(asked) = record.asked.take().filter(|asked| asked.is_answered) else {
            return;
        };
        let witnesses = [core.node_id(), asked.by];
        // A change of membership may complete the round of an earlier request.
        let holds =
            !record.quorum.is_of(core) || record.quorum.agrees(&|id| witnesses.contains(&id));
        self.require(holds, "a read is confirmed by a quorum", || {
            format!("{witnesses:?} of {:?}", Quorum::of(core))
        });
    }

    /// What a node hands out as committed is durable on a quorum.
    pub(super) fn check_quorum(&mut self, node: usize, core: &Core, position: Position) {
        let holds = |id: u64| {
            usize::try_from(id - 1)
                .is_ok_and(|node| self.is_durable(node, position.index, Some(position.term)))
        };
        // A leader that is amid a turn may have changed what it goes by since it was last looked at.
        let now = Quorum::of(core);
        let own = [&now, &self.nodes[node].quorum];
        let own = own.into_iter().filter(|_| core.role() == Role::Leader);
        let reigns = self.leaders.range(position.term..=core.term());
        let others = reigns.flat_map(|(_, reign)| reign.quorums(position.index));
        let is_committed = own.chain(others).any(|quorum| quorum.agrees(&holds));
        let members = self.members().clone();
        self.require(
            is_committed,
            "what is committed is durable on a quorum",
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
    fn a_membership_that_was_left_commits_only_what_came_before() {
        let mut reign = Reign::new(1, quorum(&[1], &[]));
        reign.goes_by(quorum(&[1, 2], &[]), 7);
        let commits = |index| {
            let mut quorums = reign.quorums(index);
            quorums.any(|quorum| quorum.agrees(&|id| id == 1))
        };
        assert!(commits(7), "it was alone then");
        assert!(!commits(8), "one disk of two");
    }

    #[test]
    fn a_joint_membership_wants_both_majorities() {
        let joint = quorum(&[1, 2, 3], &[3, 4, 5]);
        assert!(joint.agrees(&|id| [2, 3, 4].contains(&id)));
        assert!(!joint.agrees(&|id| [1, 2, 3].contains(&id)));
    }
}
