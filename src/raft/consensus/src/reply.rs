//! The futures with which a caller awaits its command.

use crate::error::ProposeError;
use crate::unclaimed::CommandId;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// Sends the outcome of one command.
pub(crate) type ReplyTx<R> = oneshot::Sender<Result<Completion<R>, ProposeError>>;

/// How a committed command ends on the member that has proposed it.
#[derive(Debug)]
pub enum Completion<R> {
    /// The command was applied on this member, with this reply.
    Applied(R),
    /// This member's disk hangs, and it no longer leads. [`Handle::claim_reply`](crate::Handle::claim_reply) on the
    /// `leader` has the reply.
    Stranded {
        /// The new leader.
        leader: u64,
        /// The command.
        id: CommandId,
    },
}

/// Resolves to the [`Completion`]. Dropping it abandons the reply, not the command.
#[derive(Debug)]
pub struct PendingCompletion<R>(pub(crate) oneshot::Receiver<Result<Completion<R>, ProposeError>>);

impl<R> Future for PendingCompletion<R> {
    type Output = Result<Completion<R>, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        // The waiter was dropped unanswered: the group died with the command in flight.
        Pin::new(&mut self.0).poll(task).map(|reply| {
            reply.unwrap_or(Err(ProposeError::Stopping {
                outcome_unknown: true,
            }))
        })
    }
}

/// Resolves to the reply. Dropping it abandons the reply, not the command.
#[derive(Debug)]
pub struct PendingReply<R>(pub(crate) PendingCompletion<R>);

impl<R> Future for PendingReply<R> {
    type Output = Result<R, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let completion = Pin::new(&mut self.0).poll(task);
        completion.map(|completion| match completion? {
            Completion::Applied(reply) => Ok(reply),
            Completion::Stranded { leader, .. } => Err(ProposeError::OutcomeUnknown {
                leader: Some(leader),
            }),
        })
    }
}
