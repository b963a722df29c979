//! Runs the log's jobs for reads and repairs, so that one which hangs holds up only those that need the same records.
//!
//! A job first waits for the earlier jobs at its offset and of its shard, and then for a turn at the disk. A slow job
//! gives up that turn. All of these permits are held by tasks of the library, never by a caller's future.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::core::{Fetched, Read};
use crate::{ShardId, pool};

/// A job that takes longer gives its turn to the next one.
const TURN_TIME: Duration = Duration::from_secs(1);
/// A job that takes longer counts as hanging. Its replica is reported, and nothing waits for it any more.
const STUCK_TIME: Duration = Duration::from_secs(10);
/// The most jobs of one shard at a time.
const SHARD_JOBS_MAX: usize = 4;
/// The most jobs at a time, including those that hang.
const JOBS_MAX: usize = 256;
/// A job that is faster than this gets no pause, because the timer would lengthen so short a pause too much.
const PAUSE_MIN: Duration = Duration::from_micros(300);

/// A shard, and an offset in it.
type Place = (ShardId, u64);

/// Whether a pause follows a job before the next job gets its turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    NoPause,
    /// A pause of the job's own length, which leaves the disk time for syncs.
    HalfSpeed,
}

/// The jobs of one broker.
#[derive(Default)]
pub(crate) struct DiskReads {
    places: Permits<Place>,
    shards: Permits<ShardId>,
    /// When the job at each place began.
    running: Mutex<HashMap<Place, Instant>>,
}

/// A semaphore for each key that is in use.
struct Permits<K>(Mutex<HashMap<K, Arc<Semaphore>>>);

impl<K> Default for Permits<K> {
    fn default() -> Permits<K> {
        Permits(Mutex::default())
    }
}

impl<K: Eq + Hash> Permits<K> {
    async fn acquire(&self, key: K, count: usize) -> Option<OwnedSemaphorePermit> {
        let semaphore = Arc::clone(
            self.0
                .lock()
                .entry(key)
                .or_insert_with(|| Arc::new(Semaphore::new(count))),
        );
        semaphore.acquire_owned().await.ok()
    }

    fn drop_unused(&self) {
        self.0
            .lock()
            .retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
    }
}

/// Counts a job as running until its thread has ended, even if no request waits for it any more.
struct Running {
    reads: Arc<DiskReads>,
    place: Place,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl Drop for Running {
    fn drop(&mut self) {
        self.reads.running.lock().remove(&self.place);
    }
}

impl DiskReads {
    /// The shard of each job that hangs. Call it regularly, because it also frees memory.
    pub(crate) fn stuck_shards(&self) -> Vec<ShardId> {
        self.places.drop_unused();
        self.shards.drop_unused();
        self.stuck().into_iter().map(|(shard, _)| shard).collect()
    }

    fn stuck(&self) -> Vec<Place> {
        let running = self.running.lock();
        running
            .iter()
            .filter(|(_, began)| began.elapsed() >= STUCK_TIME)
            .map(|(place, _)| *place)
            .collect()
    }

    /// Whether a job at `place` would wait for jobs that hang.
    fn is_blocked(&self, place: Place) -> bool {
        let stuck = self.stuck();
        stuck.contains(&place)
            || stuck.iter().filter(|(shard, _)| *shard == place.0).count() >= SHARD_JOBS_MAX
    }

    /// Waits for the earlier jobs at `place` and of its shard; `None` if those hang.
    async fn admit(&self, place: Place) -> Option<[Option<OwnedSemaphorePermit>; 2]> {
        let mut permits = std::pin::pin!(async {
            [
                self.places.acquire(place, 1).await,
                self.shards.acquire(place.0, SHARD_JOBS_MAX).await,
            ]
        });
        while !self.is_blocked(place) {
            if let Ok(permits) = timeout(TURN_TIME, &mut permits).await {
                return Some(permits);
            }
        }
        None
    }

    /// Runs a job in one of the `turns`, and sends its result, which is [void](Read::void) if this or an earlier job
    /// hangs. Nothing is sent if the job panics.
    pub(crate) async fn run(
        self: Arc<Self>,
        read: Read,
        turns: Arc<Semaphore>,
        pace: Pace,
        reply: oneshot::Sender<Fetched>,
    ) {
        let (place, void) = ((read.shard, read.offset), read.void());
        let Some(permits) = self.admit(place).await else {
            return drop(reply.send(void));
        };
        let turn = turns.acquire().await;
        let began = Instant::now();
        {
            let mut running = self.running.lock();
            if reply.is_closed() || running.len() >= JOBS_MAX {
                return drop(reply.send(void));
            }
            running.insert(place, began);
        }
        let running = Running {
            reads: Arc::clone(&self),
            place,
            _permits: permits,
        };
        let mut job = pool::spawn(move || {
            let _running = running;
            read.run()
        });
        let Ok(ended) = timeout(TURN_TIME, &mut job).await else {
            drop(turn);
            let ended = timeout(STUCK_TIME - TURN_TIME, job)
                .await
                .unwrap_or(Ok(void));
            return drop(ended.map(|fetched| reply.send(fetched)));
        };
        drop(ended.map(|fetched| reply.send(fetched)));
        if pace == Pace::HalfSpeed && began.elapsed() >= PAUSE_MIN {
            sleep(began.elapsed()).await;
        }
    }
}
