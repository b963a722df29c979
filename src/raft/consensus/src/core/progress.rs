//! Replication progress of the peers, as seen by the leader, and leadership transfer.

use super::{Core, Role};
use mutants::mutant;
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

/// A member answers a heartbeat at every tick. One that has missed more than this many may have just failed.
const RESPONSIVE_SILENT_TICKS_MAX: u64 = 2;

/// How the leader replicates to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// The leader is searching for the point where the logs match.
    Probe,
    /// The leader is streaming entries.
    Replicate,
    /// The member is receiving a snapshot.
    Snapshot,
}

/// The leader's view of one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// ID of the peer.
    pub node_id: u64,
    /// Highest index known to be durable on the peer.
    pub matched: u64,
    /// How the leader replicates to it.
    pub replication: Replication,
    /// Ticks since its last message; `None` before the first.
    pub silent_ticks: Option<u64>,
}

impl PeerProgress {
    /// Whether the peer lacks entries that a log starting at `first_index` no longer has. However short its lag, it
    /// cannot acknowledge anything before it has installed a snapshot.
    pub fn needs_snapshot(&self, first_index: u64) -> bool {
        self.matched + 1 < first_index
    }
}

impl Core {
    /// Progress of all peers; empty on a non-leader.
    pub fn progress(&self) -> Vec<PeerProgress> {
        if self.role() != Role::Leader {
            return Vec::new();
        }
        let others = self.raw.raft.prs().iter();
        let mut progress: Vec<PeerProgress> = others
            .filter(|(id, _)| **id != self.config.node_id)
            .map(|(id, progress)| PeerProgress {
                node_id: *id,
                matched: progress.matched,
                replication: match progress.state {
                    ProgressState::Probe => Replication::Probe,
                    ProgressState::Replicate => Replication::Replicate,
                    ProgressState::Snapshot => Replication::Snapshot,
                },
                silent_ticks: self.silent_ticks(*id),
            })
            .collect();
        progress.sort_unstable_by_key(|peer| peer.node_id);
        progress
    }

    /// Ticks since a member's last message; `None` before the first.
    pub(super) fn silent_ticks(&self, node_id: u64) -> Option<u64> {
        self.heard.get(&node_id).map(|heard| self.ticks - heard)
    }

    /// Whether a member has answered the latest heartbeats.
    pub(crate) fn is_responsive(&self, node_id: u64) -> bool {
        self.silent_ticks(node_id)
            .is_some_and(|ticks| ticks <= RESPONSIVE_SILENT_TICKS_MAX)
    }

    /// Reports that messages to a member are being lost. The leader stops pipelining until it responds again.
    pub fn unreachable(&mut self, node_id: u64) {
        self.raw.report_unreachable(node_id);
        self.settle();
    }

    /// The best leadership transfer target: among the voters that responded within an election timeout, one that
    /// answers the latest heartbeats, then the one with the longest log, then the lowest ID. `None` if there is none or
    /// this member is not the leader.
    pub fn successor(&self) -> Option<u64> {
        let is_reachable = |peer: &PeerProgress| {
            let timeout = self.config.election_ticks as u64;
            let is_voter = self.conf_state.voters.contains(&peer.node_id);
            is_voter && peer.silent_ticks.is_some_and(|ticks| ticks < timeout)
        };
        let present = self.progress().into_iter().filter(is_reachable);
        let best = present.max_by_key(|peer| {
            (
                self.is_responsive(peer.node_id),
                peer.matched,
                std::cmp::Reverse(peer.node_id),
            )
        });
        best.map(|peer| peer.node_id)
    }

    /// Whether the voters that have stored this leader's whole log could elect a successor without the leader. An
    /// election waits for the disks of its voters.
    pub(crate) fn is_dispensable(&self) -> bool {
        let peers = self.progress().into_iter();
        let stored = peers
            .filter(|peer| peer.matched == self.last_index() && self.is_responsive(peer.node_id));
        self.raw
            .raft
            .prs()
            .has_quorum(&stored.map(|peer| peer.node_id).collect())
    }

    /// Starts a leadership transfer. Proposals are rejected until it completes or an election timeout elapses. Returns
    /// false if this member is not the leader or `to` is not another voter.
    pub fn transfer(&mut self, to: u64) -> bool {
        let can_lead = to != self.config.node_id
            && self.role() == Role::Leader
            && self.conf_state.voters.contains(&to);
        if can_lead {
            self.raw.transfer_leader(to);
            self.settle();
        }
        can_lead
    }

    /// Steps down if this member is no longer a voter. raft-rs would keep it as leader and depend on it for every
    /// commit.
    pub(super) fn step_down_unless_voter(&mut self) {
        if mutant!(LeadsWithoutVote) {
            return;
        }
        let state = &self.conf_state;
        let mut votes = state.voters.iter().chain(&state.voters_outgoing);
        if self.role() != Role::Leader || votes.any(|id| *id == self.config.node_id) {
            return;
        }
        let term = self.raw.raft.term;
        ::log::info!(target: "raft", "stepping down in term {term}: this node is no longer a voter");
        if let Some(successor) = self.successor() {
            self.raw.raft.send_timeout_now(successor);
        }
        self.raw.raft.become_follower(term, 0);
    }

    /// Whether a leadership transfer is in progress.
    pub fn is_transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Handles an empty append that only announces that the newest entry is committed. Returns false for any other
    /// message.
    ///
    /// raft-rs would acknowledge that entry a second time, which accounts for one message in four. If the first
    /// acknowledgement is lost, the leader resends with each heartbeat, and a notice that does not advance the commit
    /// index is answered as usual.
    pub(super) fn take_commit_notice(&mut self, message: &Message) -> bool {
        let raft = &mut self.raw.raft;
        // An entry of this term came from this leader, and was acknowledged to it.
        let is_notice = message.msg_type == MessageType::MsgAppend as i32
            && message.entries.is_empty()
            && message.from == raft.leader_id
            && message.term == raft.term
            && message.log_term == raft.term
            && message.commit == message.index;
        is_notice && raft.raft_log.maybe_commit(message.commit, message.term)
    }

    /// Whether the message rejects entries that the member is known to hold, because a later acknowledgement overtook
    /// it. While probing, raft-rs 0.7 trusts it, rewinds below the matched index (raft-rs issue 555) and may then send
    /// a snapshot to a member that is up to date.
    pub(super) fn is_stale_rejection(&self, message: &Message) -> bool {
        let is_rejection =
            message.reject && message.msg_type == MessageType::MsgAppendResponse as i32;
        if !is_rejection || message.term != self.raw.raft.term || self.role() != Role::Leader {
            return false;
        }
        let Some(progress) = self.raw.raft.prs().get(message.from) else {
            return false;
        };
        let resume = match message.log_term {
            0 => message.reject_hint,
            term => {
                let log = &self.raw.raft.raft_log;
                log.find_conflict_by_term(message.reject_hint, term).0
            }
        };
        message.index <= progress.matched || resume < progress.matched
    }
}
