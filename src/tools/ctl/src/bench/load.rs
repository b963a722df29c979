//! The benchmark's load generator: schedules operations, sends them and records the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use protocol::etcdserverpb::{PutRequest, RangeRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Bench;
use crate::Error;
use crate::session::{Effect, Session};
use host::clock;
use parking_lot::Mutex;

/// Backoff after a failure, so that a center that is down does not cause a busy loop.
const PAUSE: Duration = Duration::from_millis(100);

/// Upper bound of the latency histograms.
const MICROSECONDS_MAX: u64 = 3_600_000_000;

/// Grace period after the end for sending operations that were already due.
const LATE_MAX: Duration = Duration::from_secs(1);

/// The failure reason of operations that missed the grace period.
const MISSED: &str = "not sent on schedule: the center or this machine is slower than --rate";

/// Significant digits of the latency histograms.
const PRECISION: u8 = 3;

/// The keys of one run, under a unique prefix.
#[derive(Clone, Debug)]
pub struct Keys {
    prefix: String,
    count: u64,
}

impl Keys {
    pub fn new(bench: &Bench) -> Keys {
        let (process, now) = (std::process::id(), clock::unix_seconds());
        Keys {
            prefix: format!("placement-ctl/bench/{now}-{process}/"),
            count: bench.keys.into(),
        }
    }

    /// The key of the n-th operation. Cycles through all keys in a scattered order.
    fn key(&self, operation: u64) -> Bytes {
        /// A large prime, so that consecutive operations use distant keys.
        const STRIDE: u64 = 2_147_483_647;
        let number = operation.wrapping_mul(STRIDE) % self.count;
        format!("{}{number:08}", self.prefix).into()
    }

    /// The etcd range that covers all keys.
    pub fn range(&self) -> (Bytes, Bytes) {
        // The prefix ends in '/', and '0' is the next byte.
        let end = format!("{}0", self.prefix.trim_end_matches('/'));
        (self.prefix.clone().into(), end.into())
    }
}

/// Results of the operations so far.
#[derive(Clone, Debug)]
pub struct Record {
    /// Latencies of writes, in microseconds.
    pub writes: Histogram<u64>,
    /// Latencies of reads.
    pub reads: Histogram<u64>,
    /// Failure counts by reason.
    pub failures: BTreeMap<String, u64>,
    /// Time from the start to the last response.
    pub time: Duration,
}

impl Record {
    fn new() -> Record {
        let histogram = || {
            Histogram::new_with_max(MICROSECONDS_MAX, PRECISION).expect("valid histogram bounds")
        };
        Record {
            writes: histogram(),
            reads: histogram(),
            failures: BTreeMap::new(),
            time: Duration::ZERO,
        }
    }

    fn observe(&mut self, is_read: bool, latency: Duration, outcome: Result<(), String>) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(MICROSECONDS_MAX);
        match outcome {
            Ok(()) if is_read => self.reads.saturating_record(micros),
            Ok(()) => self.writes.saturating_record(micros),
            Err(reason) => *self.failures.entry(reason).or_default() += 1,
        }
    }
}

struct Shared {
    keys: Keys,
    bench: Bench,
    value: Bytes,
    begin: Instant,
    stopped: AtomicBool,
    /// Number of the next operation.
    next: AtomicU64,
    /// Results of the whole run and of the current interval.
    records: Mutex<(Record, Record)>,
}

impl Shared {
    /// The scheduled time of an operation; now if there is no rate.
    fn due(&self, operation: u64) -> Instant {
        let at = self
            .bench
            .rate
            .map(|rate| operation as f64 / f64::from(rate));
        at.map_or_else(Instant::now, |at| self.begin + Duration::from_secs_f64(at))
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Counts operations that were due but never sent. Ignoring them would make an overloaded center look fast.
    fn missed(&self, record: &Record) -> u64 {
        let Some(rate) = self.bench.rate.filter(|_| !self.is_stopped()) else {
            return 0;
        };
        let due = (self.bench.seconds.as_secs_f64() * f64::from(rate)).ceil() as u64;
        let begun =
            record.writes.len() + record.reads.len() + record.failures.values().sum::<u64>();
        due.saturating_sub(begun)
    }

    /// Spreads the reads evenly among the writes.
    fn is_read(&self, operation: u64) -> bool {
        let share = u64::from(self.bench.reads);
        (operation + 1) * share / 100 > operation * share / 100
    }

    fn observe(&self, is_read: bool, latency: Duration, outcome: Result<(), String>) {
        let mut records = self.records.lock();
        records.0.observe(is_read, latency, outcome.clone());
        records.1.observe(is_read, latency, outcome);
    }
}

/// A running load.
pub struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

impl Load {
    /// Starts all clients.
    pub fn start(sessions: &[Session], keys: &Keys, bench: &Bench) -> Load {
        let shared = Arc::new(Shared {
            keys: keys.clone(),
            bench: bench.clone(),
            value: value(bench),
            begin: Instant::now(),
            stopped: AtomicBool::new(false),
            next: AtomicU64::new(0),
            records: Mutex::new((Record::new(), Record::new())),
        });
        let mut clients = JoinSet::new();
        for session in sessions.iter().cycle().take(bench.clients as usize) {
            clients.spawn(client(session.clone(), Arc::clone(&shared)));
        }
        Load { shared, clients }
    }

    /// Whether the run has ended or was stopped.
    pub fn is_over(&self) -> bool {
        self.shared.is_stopped() || self.shared.begin.elapsed() >= self.shared.bench.seconds
    }

    /// Stops the run early.
    pub fn stop(&self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
    }

    /// Takes the results since the last call.
    pub fn interval(&self) -> Record {
        let mut records = self.shared.records.lock();
        std::mem::replace(&mut records.1, Record::new())
    }

    /// Waits for outstanding responses and returns the results.
    pub async fn finish(mut self) -> Result<Record, Error> {
        while let Some(ended) = self.clients.join_next().await {
            ended.map_err(|error| Error::Runtime(error.into()))?;
        }
        let records = self.shared.records.lock();
        let mut record = records.0.clone();
        record.time = self.shared.begin.elapsed();
        let missed = self.shared.missed(&record);
        if missed > 0 {
            record.failures.insert(MISSED.to_owned(), missed);
        }
        Ok(record)
    }
}

/// One client's loop. Latency counts from the scheduled time, so it includes any delay in sending.
async fn client(session: Session, shared: Arc<Shared>) {
    loop {
        let operation = shared.next.fetch_add(1, Ordering::Relaxed);
        let due = shared.due(operation);
        let end = shared.begin + shared.bench.seconds;
        if due >= end {
            return;
        }
        sleep_until(due).await;
        if shared.is_stopped() || Instant::now() >= end + LATE_MAX {
            return;
        }
        let (is_read, key) = (shared.is_read(operation), shared.keys.key(operation));
        let outcome = if is_read {
            read(&session, key, shared.bench.serializable).await
        } else {
            write(&session, key, shared.value.clone()).await
        };
        let failed = outcome.is_err();
        shared.observe(
            is_read,
            due.elapsed(),
            outcome.map_err(|error| reason(&error)),
        );
        if failed {
            sleep(PAUSE).await;
        }
    }
}

/// Writes every key once, so that reads hit existing keys.
pub async fn fill(sessions: &[Session], keys: &Keys, bench: &Bench) -> Result<(), Error> {
    /// Number of concurrent writes.
    const WRITERS: u64 = 64;
    let mut writers = JoinSet::new();
    for (first, session) in (0..WRITERS).zip(sessions.iter().cycle()) {
        let (session, keys, value) = (session.clone(), keys.clone(), value(bench));
        writers.spawn(async move {
            for operation in (first..keys.count).step_by(WRITERS as usize) {
                write(&session, keys.key(operation), value.clone()).await?;
            }
            Ok::<(), Error>(())
        });
    }
    while let Some(ended) = writers.join_next().await {
        ended.map_err(|error| Error::Runtime(error.into()))??;
    }
    Ok(())
}

fn value(bench: &Bench) -> Bytes {
    vec![b'x'; bench.value_bytes as usize].into()
}

async fn write(session: &Session, key: Bytes, value: Bytes) -> Result<(), Error> {
    let request = PutRequest {
        key,
        value,
        ..PutRequest::default()
    };
    let mut client = session.etcd();
    let writing = client.put(session.unaudited_request(request));
    session.wait(Effect::Write, writing).await.map(drop)
}

async fn read(session: &Session, key: Bytes, serializable: bool) -> Result<(), Error> {
    let request = RangeRequest {
        key,
        serializable,
        ..RangeRequest::default()
    };
    let mut client = session.etcd();
    let reading = client.range(session.unaudited_request(request));
    session.wait(Effect::Read, reading).await.map(drop)
}

/// The failure reason, without details that would prevent grouping.
fn reason(error: &Error) -> String {
    match error {
        Error::Refused { message, .. } => message.clone(),
        Error::Timeout { .. } => "timed out".to_owned(),
        Error::Unreachable { reason, .. } => reason.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(rate: Option<u32>, reads: u8) -> Shared {
        let bench = Bench {
            seconds: Duration::from_secs(10),
            clients: 1,
            rate,
            reads,
            serializable: false,
            value_bytes: 0,
            keys: 1000,
        };
        Shared {
            keys: Keys::new(&bench),
            value: value(&bench),
            bench,
            begin: Instant::now(),
            stopped: AtomicBool::new(false),
            next: AtomicU64::new(0),
            records: Mutex::new((Record::new(), Record::new())),
        }
    }

    #[test]
    fn operations_are_scheduled_at_a_fixed_rate() {
        let shared = shared(Some(500), 0);
        let after = |operation| shared.due(operation) - shared.begin;
        assert_eq!(after(0), Duration::ZERO);
        assert_eq!(after(250), Duration::from_millis(500));
        assert_eq!(after(5_000), Duration::from_secs(10));
    }

    #[test]
    fn reads_match_the_requested_percentage() {
        for share in [0, 1, 33, 80, 100] {
            let shared = shared(None, share);
            let reads = (0..1000).filter(|operation| shared.is_read(*operation));
            assert_eq!(reads.count(), usize::from(share) * 10);
        }
    }

    #[test]
    fn every_key_is_used_and_in_range() {
        let keys = shared(None, 0).keys;
        let all: std::collections::BTreeSet<Bytes> = (0..1000).map(|n| keys.key(n)).collect();
        assert_eq!(all.len(), 1000);
        let (first, end) = keys.range();
        assert!(all.iter().all(|key| *key >= first && *key < end));
    }
}
