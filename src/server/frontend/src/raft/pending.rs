//! A command in flight, on this member or on the leader, and the leader's side of that.

use super::peers::{COMMAND, Forwarded, Requester, STRANDED_REPLY};
use bytes::Bytes;
use consensus::{CommandId, Completion, Handle, PendingCompletion, ProposeError};
use replica::peer::{Answer, RequestError};
use state_machine::lease::LeaseReader;
use state_machine::machine::{self, Reply};
use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A command in flight. Dropping it abandons the reply, not the command.
pub struct PendingWrite(Route);

enum Route {
    Local(PendingCompletion<Reply>, Requester),
    Forwarded {
        leader: u64,
        reply_rx: Forwarded,
    },
    /// The command is committed, and this member's successor is asked for the reply.
    Stranded {
        leader: u64,
        reply_rx: Forwarded,
    },
}

impl PendingWrite {
    /// Submits a command on this member.
    ///
    /// # Errors
    /// As for [`Handle::submit`]; the command was not applied.
    pub fn propose(
        handle: &Handle<Reply>,
        leases: &Arc<LeaseReader>,
        peers: &Requester,
        command: Bytes,
    ) -> Result<PendingWrite, ProposeError> {
        // A deadline begins at the time of its entry. Senders wait and try again, as during an election.
        if machine::extends_keys(&command) && !handle.is_time_known() {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let revocation = machine::revoked_lease(&command)
            .map(|id| Box::new(leases.begin_revocation(id)) as Box<dyn Any + Send>);
        let pending = handle.submit_tracked(machine::priority(&command), command, revocation)?;
        Ok(PendingWrite(Route::Local(pending, peers.clone())))
    }

    pub(super) fn forward(peers: &Requester, leader: u64, command: &[u8]) -> PendingWrite {
        let reply_rx = peers.request(leader, COMMAND, command);
        PendingWrite(Route::Forwarded { leader, reply_rx })
    }
}

impl Future for PendingWrite {
    type Output = Result<Reply, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let (leader, response) = match &mut self.0 {
            Route::Local(pending, peers) => match ready!(Pin::new(pending).poll(task))? {
                Completion::Applied(reply) => return Poll::Ready(Ok(reply)),
                Completion::Stranded { leader, id } => {
                    let reply_rx = peers.request(leader, STRANDED_REPLY, &id.encode());
                    self.0 = Route::Stranded { leader, reply_rx };
                    return self.poll(task);
                }
            },
            Route::Forwarded { leader, reply_rx } => match ready!(Pin::new(reply_rx).poll(task)) {
                Ok(Err(RequestError::NotSent)) => {
                    return Poll::Ready(Err(ProposeError::NotLeader { leader: None }));
                }
                Ok(Err(RequestError::Overloaded)) => {
                    return Poll::Ready(Err(ProposeError::Overloaded));
                }
                response => (*leader, response),
            },
            Route::Stranded { leader, reply_rx } => {
                (*leader, ready!(Pin::new(reply_rx).poll(task)))
            }
        };
        let bytes = response.ok().and_then(Result::ok);
        let reply = bytes.and_then(|bytes| machine::decode_reply(bytes).ok());
        let leader = Some(leader);
        Poll::Ready(reply.unwrap_or(Err(ProposeError::OutcomeUnknown { leader })))
    }
}

/// Responds to a member whose command was [submitted](PendingWrite::propose) here.
pub fn respond_to_forwarded(submitted: Result<PendingWrite, ProposeError>) -> Answer {
    Box::pin(async move { machine::encode_reply(async { submitted?.await }.await) })
}

/// Responds to the previous leader, which asks for the reply to a command. An empty response means that it is unknown.
pub fn respond_to_stranded(handle: &Handle<Reply>, encoded_id: &[u8]) -> Answer {
    let (handle, id) = (handle.clone(), CommandId::decode(encoded_id));
    Box::pin(async move {
        let reply = async { handle.claim_reply(id?).await }.await;
        reply.map_or_else(Bytes::new, |reply| machine::encode_reply(Ok(reply)))
    })
}
