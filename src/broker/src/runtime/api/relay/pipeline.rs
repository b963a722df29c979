//! The queue of an appender for any broker. It has one write in flight, which keeps the order through failovers, and
//! joins the batches that have waited meanwhile, which keeps the throughput.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::Anywhere;
use super::connections::REQUEST_BYTES_MIN;
use crate::batch::appended_at;
use crate::cause::{Unavailable, Unknown};
use crate::core::AppenderSlot;
use crate::{Appended, Error, NewBatch, ShardId};

/// An appender waits while its batches take this many bytes. A larger batch counts as this size.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// Batches are joined up to this size.
const JOINED_BYTES_MAX: usize = 1 << 20;

/// What an appender shares with the task that writes its batches.
pub(crate) struct Pipeline {
    anywhere: Anywhere,
    shard: ShardId,
    room: Arc<Semaphore>,
    /// The batches that wait; `None` while no task runs.
    queue: Mutex<Option<VecDeque<(NewBatch, Receipt)>>>,
}

/// The parts of a batch that stay with its appender while the batch is written.
struct Receipt {
    span: u64,
    slot: AppenderSlot,
    reply: oneshot::Sender<Result<Appended, Error>>,
    _room: OwnedSemaphorePermit,
}

/// The task that writes a pipeline's batches. If it is dropped before its end, as when the broker's runtime has
/// stopped, the waiting batches fail.
struct Writer(Option<Arc<Pipeline>>);

impl Writer {
    async fn run(mut self) {
        if let Some(pipeline) = &self.0 {
            pipeline.drain().await;
        }
        self.0 = None;
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let abandoned = self
            .0
            .take()
            .and_then(|pipeline| pipeline.queue.lock().take());
        for (_, receipt) in abandoned.into_iter().flatten() {
            drop(receipt.slot);
            let _ = receipt.reply.send(Err(Unavailable::BrokerStopped.error()));
        }
    }
}

impl Pipeline {
    pub(crate) fn new(anywhere: Anywhere, shard: ShardId) -> Arc<Pipeline> {
        Arc::new(Pipeline {
            anywhere,
            shard,
            room: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
            queue: Mutex::default(),
        })
    }

    /// Queues a batch once there is room, and returns the future of its result.
    pub(crate) async fn push(
        self: &Arc<Self>,
        batch: NewBatch,
        slot: AppenderSlot,
    ) -> impl Future<Output = Result<Appended, Error>> + Send + use<> {
        let bytes = batch.bytes.len().clamp(REQUEST_BYTES_MIN, QUEUED_BYTES_MAX);
        let (reply, result) = oneshot::channel();
        if let Ok(room) = Arc::clone(&self.room)
            .acquire_many_owned(bytes as u32)
            .await
        {
            let receipt = Receipt {
                span: batch.header.span.into(),
                slot,
                reply,
                _room: room,
            };
            self.enqueue(batch, receipt);
        }
        async { result.await.map_err(|_| Unknown::BrokerStopped.error())? }
    }

    fn enqueue(self: &Arc<Self>, batch: NewBatch, receipt: Receipt) {
        let mut queue = self.queue.lock();
        let is_idle = queue.is_none();
        queue.get_or_insert_default().push_back((batch, receipt));
        drop(queue);
        if is_idle {
            // The task has no owner, so that the batches are written although the appender is dropped.
            let runtime = &self.anywhere.broker.0.requests.runtime;
            runtime.spawn(Writer(Some(Arc::clone(self))).run());
        }
    }

    /// Writes the batches until none is left.
    async fn drain(&self) {
        while let Some((batch, receipts)) = self.take_next() {
            let mut result = if receipts[0].slot.follows_failure() {
                Err(Unavailable::EarlierBatchFailed.error())
            } else {
                self.anywhere.append_batch(self.shard, batch).await
            };
            for receipt in receipts {
                match result {
                    Ok(_) => receipt.slot.succeed(),
                    Err(_) => drop(receipt.slot),
                }
                let _ = receipt.reply.send(result.clone());
                result = result.map(|own| appended_at(own.offset + receipt.span, own.time_ms));
            }
        }
    }

    /// Takes the next batch, joined with those behind it where possible. With `None`, the task must end.
    fn take_next(&self) -> Option<(NewBatch, Vec<Receipt>)> {
        let mut queue = self.queue.lock();
        let Some((mut batch, first)) = queue.as_mut()?.pop_front() else {
            *queue = None;
            return None;
        };
        let (is_plain, mut receipts) = (batch.is_plain(), vec![first]);
        while is_plain
            && let Some((later, receipt)) = queue.as_mut()?.pop_front_if(|(later, receipt)| {
                batch.bytes.len() + later.bytes.len() <= JOINED_BYTES_MAX
                    && later.is_plain()
                    && !receipt.slot.follows_failure()
            })
        {
            batch.extend(&later);
            receipts.push(receipt);
        }
        Some((batch, receipts))
    }
}
