//! The driver's end of a command in flight.

use super::Permit;
use crate::error::ProposeError;
use crate::reply::{Completion, ReplyTx};
use crate::unclaimed::CommandId;
use std::any::Any;
use std::sync::atomic::Ordering;

/// The sender of a command's reply. Dropping it unanswered reports an unknown outcome.
pub(crate) struct Waiter<R> {
    /// `None` once the caller was redirected.
    pub(super) reply_tx: Option<ReplyTx<R>>,
    pub(super) permit: Permit,
    pub(super) caller: Caller,
}

/// What the caller of a command expects.
pub(super) enum Caller {
    /// The caller expects only the reply from this member.
    Plain,
    /// A [`Completion`], and that the guard lives until this member has decided the command.
    Tracking { _guard: Option<Box<dyn Any + Send>> },
}

impl<R> Waiter<R> {
    /// Sends the reply. The client may have gone away.
    pub(crate) fn answer(self, reply: Result<R, ProposeError>) {
        let Waiter {
            reply_tx,
            permit,
            caller,
        } = self;
        let Some(reply_tx) = reply_tx else {
            return;
        };
        if reply.is_err() {
            let failed = &permit.shared.counters.proposals_failed;
            failed.fetch_add(1, Ordering::Relaxed);
        }
        // Release the permit first, so that the client's next command is admitted.
        drop((permit, caller));
        let _ = reply_tx.send(reply.map(Completion::Applied));
    }

    /// Tells a caller that can ask `leader` for the reply to do so.
    pub(crate) fn redirect(&mut self, leader: u64, id: CommandId) {
        if matches!(self.caller, Caller::Tracking { .. })
            && let Some(reply_tx) = self.reply_tx.take()
        {
            let _ = reply_tx.send(Ok(Completion::Stranded { leader, id }));
        }
    }
}
