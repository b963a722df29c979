//! Appends that keep the order of a client that pipelines, on the leader or through any broker.

use std::sync::Arc;

use futures::future::Either;

use super::relay::pipeline::Pipeline;
use super::{Anywhere, Broker};
use crate::core::{AppenderSlot, Payload};
use crate::{Appended, Error, NewBatch, ShardId};

impl Broker {
    /// An appender for a client that sends further batches before it has the response to the first.
    ///
    /// Creating an appender checks nothing. Its batches have no order with those of other appenders or calls.
    pub fn appender(&self, shard: ShardId) -> Appender {
        Appender {
            route: Route::Leader(self.clone(), shard),
            slot: AppenderSlot::first(),
        }
    }
}

impl Anywhere {
    /// Like [`Broker::appender`], but the appender goes on through a failover. It sends one request at a time, which
    /// has the handle's time.
    ///
    /// Batches of [`NewBatch::new`] that wait for their turn are stored as one batch, unless they have a sequence or a
    /// timestamp. Each still gets its own offset.
    pub fn appender(&self, shard: ShardId) -> Appender {
        Appender {
            route: Route::Relay(Pipeline::new(self.clone(), shard)),
            slot: AppenderSlot::first(),
        }
    }
}

/// Appends batches to one shard in order, with many in flight. A batch is committed only if all earlier ones are.
pub struct Appender {
    route: Route,
    slot: AppenderSlot,
}

/// How an appender's batches reach their shard.
enum Route {
    /// This broker has to lead the shard.
    Leader(Broker, ShardId),
    Relay(Arc<Pipeline>),
}

impl Appender {
    /// Queues a batch behind the earlier ones, and returns the future of its result. Dropping that future abandons only
    /// the reply, while cancelling this call fails the batch. An appender of [`Anywhere`] waits here
    /// while it has 4 MiB of batches.
    ///
    /// The result has the errors of [`Broker::append_batch`]. Once a batch [has failed](Appender::has_failed), the
    /// later ones are refused too.
    pub async fn append(
        &mut self,
        batch: NewBatch,
    ) -> impl Future<Output = Result<Appended, Error>> + Send + use<> {
        let slot = self.slot.take();
        match &self.route {
            Route::Leader(broker, shard) => {
                let payload = Payload::Batch(batch.into(), Some(slot));
                let (submitted, broker) = (broker.submit(*shard, payload, None), broker.clone());
                Either::Left(async move { broker.outcome(submitted).await })
            }
            Route::Relay(pipeline) => Either::Right(pipeline.push(batch, slot).await),
        }
    }

    /// Whether a batch has failed, after which all new ones are refused. Take a new appender once the client knows.
    pub fn has_failed(&self) -> bool {
        self.slot.follows_failure()
    }
}
