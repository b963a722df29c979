//! The task that sends the records of one shard's queue, to that shard or to its descendants.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use placement_client::cluster::KeyRanges;
use tokio::time::{Instant, sleep, timeout};

use super::queue::Receiver;
use super::window::{RetryDecision, Sent, Window};
use super::{Delivery, Guarantee, Queued, Route, Written};
use crate::cause::{Unavailable, Unknown};
use crate::{Error, clock};

/// The most bytes of values in one batch. A larger record is sent alone.
const BATCH_BYTES_MAX: usize = 1 << 20;
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(250);
/// How long an attempt still waits after the leader has changed. A deposed leader still acknowledges the records that
/// its successor commits. One that the center has replaced for its silence gets no such time.
const DEPOSED_GRACE: Duration = Duration::from_secs(1);
/// Replaces `DEPOSED_GRACE` for an attempt with a sequence, which is safe to repeat.
const IDEMPOTENT_GRACE: Duration = Duration::from_millis(100);
/// An idempotent producer times its attempts out so that this many fit into a record's time.
const ATTEMPTS_MIN: u32 = 3;
/// A producer id has the Unix time in milliseconds above this many random bits.
const RANDOM_BITS: u32 = 80;
/// While new producer ids are rejected as forgotten, the time in them runs ahead of the clock. Each rejection
/// multiplies that lead by this factor.
const LEAD_FACTOR: u64 = 4;

/// Sends the records of one queue in batches, and retries them.
pub(super) struct Sender {
    route: Route,
    /// The number of the shard for which the queue was created.
    own: u32,
    queue: Receiver,
    /// The records that have left the queue, and are in no batch in flight.
    waiting: VecDeque<Queued>,
    backoff: Duration,
    /// How far the time in the next producer id is ahead of the clock; see [`LEAD_FACTOR`].
    lead_ms: u64,
    /// The broker to which a batch in doubt is sent once its shard is sealed, because the table of leaders lacks sealed
    /// shards.
    sealed_address: Option<String>,
    /// Counts the failures without a redirect, to rotate `sealed_address` through the leaders of the open shards.
    failures: usize,
}

fn fail(records: impl IntoIterator<Item = Queued>, error: &Error) {
    for queued in records {
        let _ = queued.reply.send(Err(error.clone()));
    }
}

/// The open shard that has the record's key now. A record without a key, or of a fixed group, stays in the shard `own`.
fn shard_of(queued: &Queued, ranges: &KeyRanges, own: u32) -> u32 {
    queued
        .hash
        .and_then(|hash| ranges.find(hash))
        .map_or(own, |range| range.number)
}

impl Sender {
    pub(super) fn new(route: Route, own: u32, queue: Receiver) -> Sender {
        Sender {
            route,
            own,
            queue,
            waiting: VecDeque::new(),
            backoff: BACKOFF_MIN,
            lead_ms: 0,
            sealed_address: None,
            failures: 0,
        }
    }

    pub(super) async fn run(mut self) {
        while !self.waiting.is_empty() || self.receive().await {
            let ranges = self.route.leaders.ranges();
            // The sort is stable, so each key keeps its order.
            self.waiting
                .make_contiguous()
                .sort_by_key(|queued| shard_of(queued, &ranges, self.own));
            let shard = shard_of(&self.waiting[0], &ranges, self.own);
            match self.new_producer() {
                _ if !self.is_open(shard) => fail(self.next_batch(shard), &Error::Sealed),
                Ok(producer) => self.send(shard, Window::new(producer)).await,
                Err(error) => fail(self.next_batch(shard), &error),
            }
        }
    }

    /// Moves records from the queue to `waiting`, and returns whether the queue is still open. Cancel-safe.
    async fn receive(&mut self) -> bool {
        self.queue
            .receive()
            .await
            .map(|received| self.waiting.extend(received))
            .is_some()
    }

    fn is_open(&self, shard: u32) -> bool {
        self.route.leaders.shard(shard).is_some() || self.route.leaders.ranges().is_empty()
    }

    /// Draws a producer id, or returns `None` for a producer without sequences. An id begins with the time, so that a
    /// later one is higher than the ids that a shard has forgotten.
    fn new_producer(&self) -> Result<Option<u128>, Error> {
        if self.route.guarantee == Guarantee::AtMostOnce {
            return Ok(None);
        }
        let mut random = [0; size_of::<u128>()];
        getrandom::fill(&mut random).map_err(Error::cannot("draw a producer id"))?;
        let time = u128::from(clock::unix_ms().wrapping_add(self.lead_ms)) << RANDOM_BITS;
        Ok(Some(
            time | (u128::from_be_bytes(random) % (1 << RANDOM_BITS)),
        ))
    }

    /// Takes the next batch for `shard` from `waiting`. The batch is empty if the next record belongs to another shard.
    fn next_batch(&mut self, shard: u32) -> Vec<Queued> {
        let ranges = self.route.leaders.ranges();
        let mut bytes = 0;
        let fitting = self
            .waiting
            .iter()
            .enumerate()
            .take_while(|(index, queued)| {
                bytes += queued.value.len();
                (bytes <= BATCH_BYTES_MAX || *index == 0)
                    && shard_of(queued, &ranges, self.own) == shard
            });
        let count = fitting.take(self.queue.capacity).count();
        self.waiting.drain(..count).collect()
    }

    /// Sends batches under one producer id, until the id must change or no more records belong to `shard`.
    async fn send(&mut self, shard: u32, mut window: Window<Queued>) {
        let mut attempts = FuturesOrdered::new();
        loop {
            while window.has_room()
                && self.is_open(shard)
                && let Some(records) =
                    Some(self.next_batch(shard)).filter(|records| !records.is_empty())
            {
                window.push(records);
            }
            for batch in window.batches.range(attempts.len()..) {
                attempts.push_back(self.attempt(shard, batch));
            }
            let result = tokio::select! {
                Some(result) = attempts.next() => result,
                true = self.receive(), if window.has_room() && self.waiting.is_empty() => continue,
                else => return,
            };
            let error = match result {
                Ok(first) => {
                    let records = window
                        .batches
                        .pop_front()
                        .into_iter()
                        .flat_map(|batch| batch.records);
                    for (offset, queued) in (first..).zip(records) {
                        let _ = queued.reply.send(Ok(Written { shard, offset }));
                    }
                    (self.backoff, self.lead_ms) = (BACKOFF_MIN, 0);
                    continue;
                }
                Err(error) => error,
            };
            let later: Vec<_> = std::mem::take(&mut attempts).collect().await;
            let decision = window.fail(&error, &later, self.is_open(shard));
            // A batch in doubt must be repeated unchanged, so it stays until the deadline of its last record has
            // passed.
            let Sent {
                records,
                is_in_doubt,
                ..
            } = &window.batches[0];
            let decisive = if *is_in_doubt {
                records.last()
            } else {
                records.first()
            };
            match decision {
                RetryDecision::RetryNow => {}
                RetryDecision::RetryLater
                    if decisive.is_some_and(|queued| Instant::now() < queued.deadline) =>
                {
                    self.back_off(error).await
                }
                _ => return self.close(window, decision, error).await,
            }
        }
    }

    /// Gives up a window after `error`. The records in doubt fail with an unknown outcome, and those that were not
    /// applied return to `waiting`.
    async fn close(
        &mut self,
        mut window: Window<Queued>,
        decision: RetryDecision,
        mut error: Error,
    ) {
        if decision == RetryDecision::Drop {
            fail(window.batches[0].records.drain(..), &error);
        }
        let remains = window.close();
        let doubt = match &error {
            Error::OutcomeUnknown(_) => error.clone(),
            last => Error::OutcomeUnknown(format!(
                "an attempt had no response, and the last one failed with: {last}"
            )),
        };
        fail(remains.unknown, &doubt);
        self.waiting = remains
            .not_applied
            .into_iter()
            .chain(self.waiting.drain(..))
            .collect();
        if error == Error::Forgotten {
            self.lead_ms = self.lead_ms.saturating_mul(LEAD_FACTOR).max(1);
        }
        if !error.may_retry() {
            if decision == RetryDecision::Drop || self.route.guarantee == Guarantee::AtMostOnce {
                return;
            }
            error = Unavailable::ExpiredBehindFailure.error();
        }
        let now = Instant::now();
        let late;
        (late, self.waiting) = self
            .waiting
            .drain(..)
            .partition(|queued| queued.deadline <= now);
        fail(late, &error);
        self.back_off(error).await;
    }

    /// Waits for the backoff or for a change of the leaders, and chooses the next `sealed_address`.
    async fn back_off(&mut self, error: Error) {
        let leaders = &mut self.route.leaders;
        let before = leaders.ranges();
        let _ = timeout(self.backoff, leaders.changed()).await;
        let ranges = leaders.ranges();
        self.backoff = if ranges == before {
            BACKOFF_MAX.min(2 * self.backoff)
        } else {
            BACKOFF_MIN
        };
        self.sealed_address = match error {
            Error::NotLeader(Some(address)) => Some(address),
            // Any broker redirects to the leader of a sealed shard, so try the leaders of the open shards in turn.
            _ => {
                self.failures += 1;
                let open = ranges.get(self.failures % ranges.len().max(1));
                open.and_then(|range| leaders.shard(range.number))
                    .map(|leader| leader.address)
            }
        };
    }

    fn attempt(
        &self,
        shard: u32,
        batch: &Sent<Queued>,
    ) -> impl Future<Output = Result<u64, Error>> + use<> {
        let Route {
            mut leaders,
            time,
            deliver,
            ..
        } = self.route.clone();
        let leader = leaders.shard(shard);
        let node = leader.as_ref().map(|leader| leader.node);
        let address = leader
            .map(|leader| leader.address)
            .or_else(|| self.sealed_address.clone().filter(|_| batch.is_in_doubt));
        let values = batch
            .records
            .iter()
            .map(|queued| queued.value.clone())
            .collect();
        let sequence = batch.sequence;
        // A leader that hangs or is cut off never responds, so the attempt ends soon after another broker leads.
        let replaced = async move {
            while [node, Some(0)].contains(&leaders.shard(shard).map(|now| now.node))
                && leaders.changed().await.is_ok()
            {}
            if !node.is_some_and(|node| leaders.is_silent(node)) {
                sleep(sequence.map_or(DEPOSED_GRACE, |_| IDEMPOTENT_GRACE)).await;
            }
        };
        async move {
            let address = address
                .filter(|address| !address.is_empty())
                .ok_or_else(|| Unavailable::NoLeaderAddress.error())?;
            let limit = sequence.map_or(time, |_| time / ATTEMPTS_MIN);
            tokio::select! {
                result = deliver(Delivery { address, shard, values, sequence }) => result,
                _ = timeout(limit, replaced) => Err(Unknown::NoResponse.error()),
            }
        }
    }
}
