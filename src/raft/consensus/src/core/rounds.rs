//! Issues ReadIndex requests and handles those of other members. [`super::reads`] validates the responses.

use super::reads::{self, LeaderTerm};
use super::*;
use mutants::mutant;

impl Core {
    /// Opens a read round: once its index is applied, a local read sees everything acknowledged
    /// before this call. The outcome comes with the effects.
    pub fn read(&mut self) -> ReadRound {
        let round = self.reads.open();
        self.settle();
        round
    }

    pub(super) fn leader_term(&self) -> LeaderTerm {
        LeaderTerm {
            term: self.raw.raft.term,
            leader: self.raw.raft.leader_id,
        }
    }

    /// Requires a member's read request to be newer than all its earlier ones. A duplicate could be confirmed by the
    /// acknowledgements of its first delivery.
    pub(super) fn check_read_request(
        &mut self,
        message: &raft::eraftpb::Message,
    ) -> Result<(), StepError> {
        let context = message
            .entries
            .first()
            .map(|entry| entry.data.as_slice())
            .unwrap_or_default();
        let (node_id, epoch, counter) = reads::parse_context(context).ok_or(StepError::Entries)?;
        if node_id != message.from || self.raw.raft.prs().get(node_id).is_none() {
            return Err(StepError::Sender(node_id));
        }
        let seen = self.reads_seen.entry(node_id).or_default();
        if mutant!(ReadContextReused) {
            return Ok(());
        }
        if (epoch, counter) <= *seen {
            return Err(StepError::Entries);
        }
        *seen = (epoch, counter);
        Ok(())
    }

    /// Whether a member's read request is itself enough to confirm leadership.
    ///
    /// A heartbeat round proves that a majority was still in the leader's term after the read began. The request proves
    /// this for its sender, and the leader knows it of itself. If those two form a majority, as with three voters, no
    /// round is needed. No clock is involved.
    pub(super) fn is_confirmed_by_sender(&self, request: &raft::eraftpb::Message) -> bool {
        let raft = &self.raw.raft;
        let witnesses = [raft.id, request.from].into_iter().collect();
        let is_majority = raft.prs().has_quorum(&witnesses);
        let is_majority = is_majority || mutant!(ReadConfirmedByAny);
        // Until it commits in its own term, its commit index may be behind what an earlier leader acknowledged.
        is_majority && request.log_term == raft.term && raft.commit_to_current_term()
    }

    /// Sends the read index to the sender of a confirmed request.
    pub(super) fn grant_read(&mut self, request: raft::eraftpb::Message) {
        let raft = &mut self.raw.raft;
        let answer = raft::eraftpb::Message {
            msg_type: MessageType::MsgReadIndexResp as i32,
            from: raft.id,
            to: request.from,
            term: raft.term,
            index: raft.raft_log.committed,
            entries: request.entries,
            ..Default::default()
        };
        raft.msgs.push(answer);
    }

    /// Passes a request to raft-rs. A request forwarded to the leader carries the sender's term in `log_term`, because
    /// raft-rs requires `term` to be unset. A leader that ignores the field, or finds it empty, runs a heartbeat round.
    fn request_read(&mut self, context: Vec<u8>) {
        let (term, queued) = (self.term(), self.raw.raft.msgs.len());
        self.raw.read_index(context);
        for message in &mut self.raw.raft.msgs[queued..] {
            if message.msg_type == MessageType::MsgReadIndex as i32 {
                message.log_term = term;
            }
        }
    }

    /// Issues the requests that are due and returns whether any was accepted.
    ///
    /// raft-rs silently drops a request while no leader is known or the leader has committed nothing in its term. On a
    /// leader, the read counts reveal this; the round then stays due and is retried.
    pub(super) fn request_reads(&mut self) -> bool {
        if self.reads.is_empty() || self.leader().is_none() {
            return false;
        }
        let leader_term = self.leader_term();
        let mut requested = false;
        for round in self.reads.due(leader_term) {
            let count = |raw: &RawNode<LogView>| {
                raw.raft.pending_read_count() + raw.raft.ready_read_count()
            };
            let before = count(&self.raw);
            let (counter, context) = self.reads.next_context();
            self.request_read(context);
            let taken = self.raw.raft.state != StateRole::Leader || count(&self.raw) > before;
            if !taken {
                break;
            }
            self.reads.requested(round, counter, leader_term);
            requested = true;
        }
        requested
    }
}
