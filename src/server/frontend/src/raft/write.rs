//! Routes commands to the Raft leader, locally or over the peer link. A command that is known not to be applied because
//! of a leader change is retried with the next leader.

use super::Raft;
use super::deadline::Deadline;
use super::deadline::Interrupted;
use super::pending::PendingWrite;
use super::reply::{FromReply, typed};
use crate::error::{Outcome, ServiceError};
use bytes::Bytes;
use consensus::ProposeError;
use state_machine::machine::{self, Reply};
use std::time::Duration;

/// Retry interval while there is no leader. A leader change ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Raft {
    /// Rejects a command that exceeds the request size limit.
    pub fn check_size(&self, command: &Bytes) -> Result<(), ServiceError> {
        if command.len() > self.limits.request_bytes_max {
            Err(ServiceError::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Fails while a new cluster would store clients' writes on too few disks.
    pub fn check_formed(&self) -> Result<(), ServiceError> {
        if self.formed.is_cancelled() {
            Ok(())
        } else {
            Err(ServiceError::Forming)
        }
    }

    fn must_wait(&self, command: &[u8]) -> bool {
        self.check_formed().is_err() && machine::changes_client_data(command)
    }

    /// Submits a command without waiting. The commands of one task enter the log in order while the leader stays the
    /// same. Unlike [`Raft::write`], it leaves the caller's fence to [`fence::on_keys`](super::fence::on_keys).
    ///
    /// # Errors
    /// As for [`consensus::Handle::submit`]; the command was not applied. A cluster that is still
    /// [forming](Raft::check_formed) has no room for clients' writes, and so counts as overloaded.
    pub fn submit(&self, command: Bytes) -> Result<PendingWrite, ProposeError> {
        if self.must_wait(&command) {
            return Err(ProposeError::Overloaded);
        }
        let command = self.signed(command);
        match self.handle.status().leader {
            Some(leader) if leader != self.identity.node_id => {
                Ok(PendingWrite::forward(&self.peers, leader, &command))
            }
            _ => PendingWrite::propose(&self.handle, &self.published.leases, &self.peers, command),
        }
    }

    /// Proposes a command whose reply is a `T`, and waits for it.
    pub async fn propose<T: FromReply<Reply>>(
        &self,
        command: Bytes,
        deadline: Deadline,
    ) -> Result<T, ServiceError> {
        typed(self.write(command, deadline).await?)
    }

    /// Proposes a command and waits for its reply.
    pub async fn write(&self, command: Bytes, deadline: Deadline) -> Result<Reply, ServiceError> {
        let command = super::fence::fenced(command)?;
        self.check_size(&command)?;
        if self.must_wait(&command) {
            let deadline = deadline.no_later_than(self.leader_wait);
            let formed = deadline.within(&self.abort, self.formed.cancelled()).await;
            formed.map_err(|_| ServiceError::Forming)?;
        }
        let leader_deadline = deadline.no_later_than(self.leader_wait);
        loop {
            let refused = match self.attempt(command.clone(), deadline).await {
                Err(ServiceError::Propose(error)) if is_between_leaders(&error) => error,
                result => return result,
            };
            // The leader may also be unchanged, with its link reconnecting.
            let next_leader = tokio::time::timeout(RETRY_PAUSE, self.handle.leader_changed());
            let waited = leader_deadline.within(&self.abort, next_leader).await;
            if waited.is_err() {
                return Err(refused.into());
            }
        }
    }

    /// Sends a command to each other member in turn, for a member that knows no leader because none can reach it. The
    /// leader accepts it and the others reject it. It may be applied more than once.
    pub async fn write_via_any_member(
        &self,
        command: &Bytes,
        time: Duration,
    ) -> Result<Reply, ServiceError> {
        let mut result = Err(ProposeError::NotLeader { leader: None }.into());
        for link in self.peers.links() {
            let command = self.signed(command.clone());
            let pending = PendingWrite::forward(&self.peers, link.node_id, &command);
            result = self.reply(pending, Deadline::after(time)).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    async fn attempt(&self, command: Bytes, deadline: Deadline) -> Result<Reply, ServiceError> {
        let pending = self.submit(command)?;
        self.reply(pending, deadline).await
    }

    async fn reply(
        &self,
        pending: PendingWrite,
        deadline: Deadline,
    ) -> Result<Reply, ServiceError> {
        match deadline.within(&self.abort, pending).await {
            Ok(reply) => permitted(reply?),
            Err(Interrupted::TimedOut) => Err(ServiceError::TimedOut(Outcome::Unknown)),
            Err(Interrupted::Stopping) => Err(ServiceError::Stopping(Outcome::Unknown)),
        }
    }
}

/// Turns a failed authorization or fence in a reply into an error.
pub fn permitted(reply: Reply) -> Result<Reply, ServiceError> {
    match reply {
        Reply::Fenced(refusal) => Err(refusal.into()),
        Reply::Denied(refusal) => Err(refusal.into()),
        reply => Ok(reply),
    }
}

/// Whether the command was not applied and can be retried with another leader.
pub fn is_between_leaders(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::NotLeader { .. } | ProposeError::Superseded { .. }
    )
}
