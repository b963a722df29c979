//! Sends a relayed request to its shard's leader, numbers the writes, and repeats what has failed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use network::backoff::Backoff;
use parking_lot::Mutex;
use placement_client::cluster::{IsrMember, Layout};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::Anywhere;
use super::connections::REQUEST_BYTES_MIN;
use crate::cause::{Unavailable, Unknown};
use crate::relay::{Effect, Next, Operation, Request, Response, Retries, relay_producer};
use crate::runtime::api::appends::REJECTION_TIME;
use crate::runtime::api::membership::is_live;
use crate::{APPEND_BYTES_MAX, Error, NewBatch, Sequence, ShardId, clock};

/// The most bytes of the writes in progress. Further writes are refused as overload.
const WRITE_BYTES_MAX: usize = 8 * APPEND_BYTES_MAX;
/// The most relay producers of one broker in one shard, each of which takes a place in the shard's table of producers.
const PRODUCERS_MAX: usize = 128;
/// Beyond this many shards, the producers of the idle ones are dropped.
const SHARDS_MAX: usize = 1 << 17;
/// While new producer ids are rejected as forgotten, the time in them runs ahead of the clock by this factor more.
const LEAD_FACTOR: u64 = 8;
const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(5), Duration::from_millis(250)).starting_at_zero();
/// The least time for an attempt, so that one which begins late does not end in doubt.
const ATTEMPT_TIME_MIN: Duration = Duration::from_secs(1);
/// How long an attempt still waits after another broker has taken over its shard.
const DEPOSED_GRACE: Duration = Duration::from_millis(100);
/// A long poll that fails after this time has been served, so its time for retries begins anew. A leader that does not
/// accept connections fails sooner.
const SERVED_TIME: Duration = Duration::from_secs(3);

/// The room for writes, and the relay producers of each shard.
pub(super) struct Writes {
    room: Semaphore,
    producers: Mutex<HashMap<ShardId, Arc<Producers>>>,
}

struct Producers {
    permits: Semaphore,
    /// The next sequence of each producer that has no write in progress.
    idle: Mutex<Vec<Sequence>>,
}

/// The course of one request.
struct Delivery {
    request: Request,
    retries: Retries,
    began: Instant,
    /// The sequence of the request's relay producer, if it has one.
    sequence: Option<Sequence>,
}

impl Default for Writes {
    fn default() -> Writes {
        Writes {
            room: Semaphore::new(WRITE_BYTES_MAX),
            producers: Mutex::default(),
        }
    }
}

impl Writes {
    fn producers_of(&self, shard: ShardId) -> Arc<Producers> {
        let mut by_shard = self.producers.lock();
        if by_shard.len() >= SHARDS_MAX {
            by_shard.retain(|_, producers| Arc::strong_count(producers) > 1);
        }
        Arc::clone(by_shard.entry(shard).or_insert_with(|| {
            Arc::new(Producers {
                permits: Semaphore::new(PRODUCERS_MAX),
                idle: Mutex::default(),
            })
        }))
    }
}

impl Delivery {
    fn new(request: Request, effect: Effect) -> Delivery {
        Delivery {
            request,
            retries: Retries::new(effect),
            began: Instant::now(),
            sequence: None,
        }
    }

    fn number(&mut self, sequence: Sequence) {
        self.sequence = Some(sequence);
        self.request.set_sequence(self.sequence);
    }
}

/// The first sequence of a new relay producer, whose id is `lead_ms` ahead of the clock.
fn new_producer(lead_ms: u64) -> Result<Sequence, Error> {
    let random = getrandom::u64().map_err(Error::cannot("draw a producer id"))?;
    let time_ms = clock::unix_ms().wrapping_add(lead_ms);
    Ok(Sequence::new(relay_producer(time_ms, random), 0))
}

/// Whether an attempt that has ended with `error` after some `time` counts as a long poll that a leader has served.
/// `failures` is the number of earlier attempts.
fn was_served(operation: Operation, time: Duration, failures: usize, error: &Error) -> bool {
    match operation {
        Operation::WaitFor => time > SERVED_TIME,
        Operation::WaitUntil => {
            (failures == 0 || time > SERVED_TIME) && *error != Unavailable::QueryTimedOut.error()
        }
        _ => false,
    }
}

impl Anywhere {
    pub(super) async fn deliver(self, request: Request, effect: Effect) -> Result<Response, Error> {
        self.repeat(&mut Delivery::new(request, effect)).await
    }

    /// Admits a write, and gives it the sequence of a relay producer unless it has one.
    pub(super) async fn deliver_batch(
        self,
        shard: ShardId,
        batch: NewBatch,
    ) -> Result<Response, Error> {
        let writes = &self.broker.0.relay.writes;
        let bytes = batch.bytes.len().max(REQUEST_BYTES_MIN);
        let Ok(_room) = writes.room.try_acquire_many(bytes as u32) else {
            drop(batch);
            sleep(REJECTION_TIME).await;
            return Err(Unavailable::Overloaded.error());
        };
        let header = batch.header;
        let request = Request::write(shard, batch);
        if header.sequence.is_some() {
            let mut delivery = Delivery::new(request, Effect::Sequenced);
            return self.repeat(&mut delivery).await;
        }
        let mut delivery = Delivery::new(request, Effect::Numbered);
        let producers = writes.producers_of(shard);
        let permit = timeout(self.time, producers.permits.acquire()).await;
        let _permit = permit.map_err(|_| Unavailable::Overloaded.error())?;
        let idle = producers.idle.lock().pop();
        delivery.number(idle.map_or_else(|| new_producer(0), Ok)?);
        let result = self.repeat(&mut delivery).await;
        let next = delivery.sequence.and_then(|used| {
            let span = header.span.into();
            delivery.retries.next_sequence(used, span, &result)
        });
        producers.idle.lock().extend(next);
        result
    }

    /// Makes attempts until one succeeds, the error is final, or the time is up.
    async fn repeat(&self, delivery: &mut Delivery) -> Result<Response, Error> {
        let (broker, shard) = (&self.broker, delivery.request.shard);
        let (mut backoff, mut lead_ms, mut hint) = (BACKOFF, 0, None);
        let mut failures = 0;
        loop {
            let known = broker.known_leader(shard);
            let known = known.map_err(|gone| delivery.retries.give_up(gone))?;
            let attempted = Instant::now();
            let error = match hint.or(known.map(|leader| leader.node)) {
                Some(node) => match self.attempt(node, known, delivery).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                },
                None => Error::NotLeader(None),
            };
            if was_served(
                delivery.request.operation(),
                attempted.elapsed(),
                failures,
                &error,
            ) {
                delivery.began = Instant::now();
                backoff.reset();
            }
            let next = delivery.retries.after(&error);
            let has_stopped = broker.0.session.strong_count() == 0;
            if next == Next::GiveUp || has_stopped || delivery.began.elapsed() >= self.time {
                return Err(delivery.retries.give_up(error));
            }
            broker.0.meters.lock().relay_retries += 1;
            if next == Next::Renumber {
                delivery.number(new_producer(lead_ms)?);
                lead_ms = lead_ms.saturating_mul(LEAD_FACTOR).max(1);
                continue;
            }
            failures += 1;
            hint = broker
                .next_to_ask(&error, failures)
                .filter(|node| !self.is_futile(&broker.follow_cluster().layout(), *node));
            if timeout(backoff.next_delay(), broker.leader_changed(shard, known))
                .await
                .is_ok()
            {
                hint = None;
            }
        }
    }

    /// Whether a hint at broker `node` leads to one that is silent or fenced in the layout of the `whole` cluster. A
    /// new leader gives such a hint until its own view has caught up. Without a lease, the layout may be the stale one.
    fn is_futile(&self, whole: &Layout, node: u32) -> bool {
        let is_fenced = whole.nodes.get(&node).is_some_and(|named| !is_live(named));
        (is_fenced || whole.is_silent(node)) && self.broker.has_lease()
    }

    /// Sends the request to broker `node`. Gives up when the leader is no longer the `known` one, or when `node` came
    /// from a hint that turns out to be futile.
    async fn attempt(
        &self,
        node: u32,
        known: Option<IsrMember>,
        delivery: &Delivery,
    ) -> Result<Response, Error> {
        let request = &delivery.request;
        let limit = if request.operation().is_long_poll() {
            Duration::MAX
        } else {
            ATTEMPT_TIME_MIN.max(self.time.saturating_sub(delivery.began.elapsed()))
        };
        let is_hinted = known.is_none_or(|leader| leader.node != node);
        let futile = async {
            let mut whole = self.broker.follow_cluster().clone();
            let found = whole.wait_for(|layout| self.is_futile(layout, node));
            found.await.is_ok()
        };
        let replaced = async {
            tokio::select! {
                () = self.broker.leader_changed(request.shard, known) => {}
                true = futile, if is_hinted => {}
            }
            sleep(DEPOSED_GRACE).await;
        };
        tokio::select! {
            biased;
            result = self.broker.send(node, request.clone()) => result,
            _ = timeout(limit, replaced) => Err(Unknown::NoResponse.error()),
        }
    }
}
