//! Holds the answer to a read back until the replicas have confirmed it.

use tokio::sync::oneshot;

use super::calls::stopped;
use super::state::State;
use crate::core::{Authority, Core, Observation};
use crate::{Error, ShardId};

/// The result of a request that reads, which may have to wait for a round.
pub(crate) struct Unconfirmed<T> {
    result: Result<T, Error>,
    round: Option<oneshot::Receiver<Result<(), Error>>>,
}

impl<T> Unconfirmed<T> {
    pub(crate) async fn confirmed(self) -> Result<T, Error> {
        if let Some(round) = self.round {
            round.await.map_err(|_| stopped())??;
        }
        self.result
    }

    pub(crate) fn peek(&self) -> Option<&T> {
        self.result.as_ref().ok()
    }
}

impl State {
    /// See [`Core::answer`].
    pub(crate) fn answer<T: Observation>(
        &mut self,
        shard: ShardId,
        request: impl FnOnce(&mut Core, Authority) -> Result<T, Error>,
    ) -> Unconfirmed<T> {
        self.check_lease();
        let answer = self.core.answer(shard, request);
        let round = answer.ticket.map(|ticket| {
            let (sender, round) = oneshot::channel();
            self.rounds.insert(ticket, sender);
            round
        });
        Unconfirmed {
            result: answer.result,
            round,
        }
    }
}
