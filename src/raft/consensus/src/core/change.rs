//! Validation of membership changes. Raft allows any single-member change; these checks also require that the cluster
//! stays available afterwards.

use super::{Core, MemberChange, ProposalRefused};
use mutants::mutant;
use std::collections::BTreeSet;

/// Why a membership change was not proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefused {
    /// Retry on the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// Another change is in progress; retry later.
    #[error("another membership change is in progress")]
    Pending,
    /// The member already has that role.
    #[error("node {0} already has that role")]
    Already(u64),
    /// There is no such member.
    #[error("node {0} is not a member")]
    Unknown(u64),
    /// Promoting a lagging learner could block commits until it has caught up.
    #[error("node {0} has not caught up yet")]
    Behind(u64),
    /// Too few of the remaining voters have responded recently; the group would lose quorum.
    #[error("only {present} of the {voters} voters that would remain are reachable")]
    QuorumAtRisk {
        /// Reachable voters, including this member.
        present: usize,
        /// Voters after the change.
        voters: usize,
    },
    /// The change would remove or demote the leader; leadership must be transferred first.
    #[error("this node is the leader and must transfer leadership first")]
    Leads,
    /// No voter would remain.
    #[error("the last voter cannot leave")]
    LastVoter,
    /// The change is empty, names a member twice or names ID 0.
    #[error("the change is malformed")]
    Malformed,
    /// Too many bytes are uncommitted; retry later.
    #[error("too many bytes are uncommitted")]
    Full,
}

/// Maximum lag, in entries, of a learner being promoted. A healthy link delivers this many in well under a second.
pub(super) const PROMOTION_LAG_MAX: u64 = 1000;

impl Core {
    /// Checks a change against the current membership and the reachability of its members.
    ///
    /// # Errors
    /// The reason the change must not be proposed.
    pub fn check_change(&self, changes: &[MemberChange]) -> Result<(), ChangeRefused> {
        self.check_change_among(changes, |id| self.is_reachable(id))
    }

    /// Like [`Core::check_change`], but only the members that have answered the roll call count as reachable.
    pub(crate) fn check_change_by_roll_call(
        &self,
        changes: &[MemberChange],
    ) -> Result<(), ChangeRefused> {
        self.check_change_among(changes, |id| {
            id == self.config.node_id || self.roll_call.answered.contains(&id)
        })
    }

    fn check_change_among(
        &self,
        changes: &[MemberChange],
        is_present: impl Fn(u64) -> bool,
    ) -> Result<(), ChangeRefused> {
        if let Err(ProposalRefused::NotLeader { leader }) = self.refuse_unless_leader() {
            return Err(ChangeRefused::NotLeader { leader });
        }
        let pending = self.raw.raft.has_pending_conf() && !mutant!(PendingChangeAllowed);
        if pending || !self.conf_state.voters_outgoing.is_empty() {
            return Err(ChangeRefused::Pending);
        }
        let mut voters: BTreeSet<u64> = self.conf_state.voters.iter().copied().collect();
        let mut seen = BTreeSet::new();
        for change in changes {
            if !seen.insert(change.node_id()) {
                return Err(ChangeRefused::Malformed);
            }
            self.check_member(*change, &mut voters)?;
            if let MemberChange::AddVoter(id) = *change
                && !is_present(id)
            {
                return Err(ChangeRefused::Behind(id));
            }
        }
        if seen.is_empty() {
            return Err(ChangeRefused::Malformed);
        }
        if voters.is_empty() {
            return Err(ChangeRefused::LastVoter);
        }
        let present = voters.iter().filter(|id| is_present(**id)).count();
        if present * 2 <= voters.len() {
            return Err(ChangeRefused::QuorumAtRisk {
                present,
                voters: voters.len(),
            });
        }
        // Last, because it makes the caller transfer leadership.
        if !voters.contains(&self.config.node_id) {
            return Err(ChangeRefused::Leads);
        }
        Ok(())
    }

    /// Checks one member's change and applies it to `voters`.
    fn check_member(
        &self,
        change: MemberChange,
        voters: &mut BTreeSet<u64>,
    ) -> Result<(), ChangeRefused> {
        let id = change.node_id();
        let votes = self.conf_state.voters.contains(&id);
        let learns = self.conf_state.learners.contains(&id);
        match change {
            _ if id == 0 => return Err(ChangeRefused::Malformed),
            MemberChange::AddLearner(_) if votes || learns => {
                return Err(ChangeRefused::Already(id));
            }
            MemberChange::AddLearner(_) => {}
            MemberChange::AddVoter(_) if votes => return Err(ChangeRefused::Already(id)),
            // New members join as learners: a voter with an empty log would raise the quorum without helping it.
            MemberChange::AddVoter(_) if !learns => return Err(ChangeRefused::Unknown(id)),
            MemberChange::AddVoter(_) => {
                if !self.has_caught_up(id) {
                    return Err(ChangeRefused::Behind(id));
                }
                voters.insert(id);
            }
            MemberChange::Demote(_) if learns => return Err(ChangeRefused::Already(id)),
            MemberChange::Demote(_) | MemberChange::Remove(_) if !votes && !learns => {
                return Err(ChangeRefused::Unknown(id));
            }
            MemberChange::Demote(_) | MemberChange::Remove(_) => {
                voters.remove(&id);
            }
        }
        Ok(())
    }

    fn is_reachable(&self, id: u64) -> bool {
        let timeout = self.config.election_ticks as u64;
        id == self.config.node_id || self.silent_ticks(id).is_some_and(|ticks| ticks < timeout)
    }

    /// Whether a member has responded recently and is close to the end of the log. Always false on a non-leader.
    pub fn has_caught_up(&self, node_id: u64) -> bool {
        let lag = self.progress().into_iter().find_map(|peer| {
            (peer.node_id == node_id && !peer.needs_snapshot(self.first_index()))
                .then(|| self.last_index().saturating_sub(peer.matched))
        });
        self.is_reachable(node_id) && lag.is_some_and(|lag| lag <= PROMOTION_LAG_MAX)
    }
}

impl MemberChange {
    /// The member that the change applies to.
    pub fn node_id(self) -> u64 {
        match self {
            MemberChange::AddLearner(id)
            | MemberChange::AddVoter(id)
            | MemberChange::Demote(id)
            | MemberChange::Remove(id) => id,
        }
    }
}
