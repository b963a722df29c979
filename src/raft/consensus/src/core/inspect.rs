//! Read-only accessors of the core: role, indexes, membership, and whether reads can be served locally.

use super::{Core, Role};
use raft::StateRole;

impl Core {
    /// ID of this member.
    pub fn node_id(&self) -> u64 {
        self.config.node_id
    }

    /// Role of this member.
    pub fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Candidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        }
    }

    /// Leader of the current term, once known.
    pub fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|leader| *leader != 0)
    }

    /// Current term.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// First index of the log.
    pub fn first_index(&self) -> u64 {
        self.raw.store().first()
    }

    /// Last index of the log, durable or not.
    pub fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Last index durable here.
    pub fn persisted_index(&self) -> u64 {
        self.raw.raft.raft_log.persisted
    }

    /// Last index known to be durable on a quorum.
    pub fn committed_index(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    /// Last index reported applied.
    pub fn applied_index(&self) -> u64 {
        self.applied
    }

    /// Voters; during a joint change, those of the new membership.
    pub fn voters(&self) -> &[u64] {
        &self.conf_state.voters
    }

    /// Learners.
    pub fn learners(&self) -> &[u64] {
        &self.conf_state.learners
    }

    /// Voters of the old membership; empty except during a joint change.
    pub fn outgoing(&self) -> &[u64] {
        &self.conf_state.voters_outgoing
    }

    /// Newest timestamp in the log. A leader never stamps a proposal with a lower one, so timestamps do not decrease.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Whether reads can skip the read round. True if this member is the sole voter and leader, has applied an entry of
    /// its own term (hence all earlier ones), and no membership change is pending.
    pub fn reads_locally(&self) -> bool {
        self.is_sole_voter()
            && self.raw.raft.state == StateRole::Leader
            && !self.raw.raft.has_pending_conf()
            && self.raw.raft.apply_to_current_term()
    }
}
