//! A put load that records what was sent, what was acknowledged at which revision, and what has an unknown outcome.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use tokio::task::JoinSet;
use tonic::Status;

use crate::client::{self, Kv};
use crate::wait;

/// The size from which data format 2 stores a value separately.
pub const LARGE_VALUE_BYTES: usize = 32 << 10;

/// Default retry timeout; longer than recovery from any fault on a busy machine.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// Load parameters.
#[derive(Clone, Debug)]
pub struct Plan {
    /// `http://host:port` of the server.
    pub url: String,
    /// Other members of the cluster. After an error a writer moves to the next member, and retries there if the write
    /// was certainly not applied. If this is empty, a writer stops at its first error.
    pub others: Vec<String>,
    /// Clients, each with one put in flight.
    pub writers: usize,
    /// Connections the clients share.
    pub connections: usize,
    /// Value size. A value is never shorter than its key and sequence number.
    pub value_bytes: usize,
    /// One write in this many has a value of [`LARGE_VALUE_BYTES`]; 0: none.
    pub large_every: u64,
    /// Every n-th put overwrites the writer's hot key; the others create new keys. 0 disables overwrites.
    pub overwrite_every: u64,
    /// How long a writer retries a write that the members keep rejecting.
    pub retry_timeout: Duration,
    /// Pause after each acknowledged write.
    pub rest: Duration,
    /// Key prefix; must be unique among the loads on one store.
    pub prefix: String,
}

impl Plan {
    /// 64 clients on 8 connections with values of 256 bytes.
    pub fn standard(url: &str, prefix: &str) -> Self {
        Self {
            url: url.to_owned(),
            others: Vec::new(),
            writers: 64,
            connections: 8,
            value_bytes: 256,
            large_every: 0,
            overwrite_every: 4,
            retry_timeout: RETRY_TIMEOUT,
            rest: Duration::ZERO,
            prefix: prefix.to_owned(),
        }
    }
}

impl Plan {
    /// Like [`Plan::standard`], against all members of a cluster.
    pub fn of_cluster(urls: &[String], prefix: &str) -> Self {
        let (first, others) = urls.split_first().expect("a cluster has a member");
        Self {
            others: others.to_vec(),
            ..Self::standard(first, prefix)
        }
    }

    fn urls(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.url).chain(&self.others)
    }
}

/// One put as it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub key: Bytes,
    /// The value. It starts with the key, so that a stored pair can be validated on its own.
    pub value: Bytes,
}

/// An acknowledged put.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    /// What was sent.
    pub write: Write,
    /// The revision in the response.
    pub revision: i64,
    /// When it was sent.
    pub sent: Instant,
    /// When the response arrived.
    pub answered: Instant,
}

/// A put that failed.
#[derive(Clone, Debug)]
pub struct FailedWrite {
    /// What was sent.
    pub write: Write,
    /// The error.
    pub status: Status,
}

/// The outcome of every write of a load.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Acknowledged writes, in order of acknowledgement.
    pub acknowledged: Vec<Acknowledged>,
    /// Writes with an unknown outcome.
    pub unanswered: Vec<FailedWrite>,
    /// Writes rejected as not applied on every attempt until the retry timeout.
    pub refused: Vec<FailedWrite>,
}

impl Record {
    /// Time from `instant` to the first acknowledgement of a write sent after it.
    pub fn first_after(&self, instant: Instant) -> Option<Duration> {
        let later = self
            .acknowledged
            .iter()
            .filter(|known| known.sent >= instant);
        later
            .map(|known| known.answered.duration_since(instant))
            .min()
    }

    /// The p99 latency of writes sent within `span`; `None` if there were none.
    pub fn p99(&self, span: Range<Instant>) -> Option<Duration> {
        let sent = self.acknowledged.iter();
        let sent = sent.filter(|known| span.contains(&known.sent));
        let mut times: Vec<Duration> = sent
            .map(|known| known.answered.duration_since(known.sent))
            .collect();
        times.sort_unstable();
        times.get(times.len() * 99 / 100).copied()
    }

    /// The longest interval without an acknowledgement, starting at `instant`.
    pub fn longest_gap_after(&self, instant: Instant) -> Option<Duration> {
        let responses = self.acknowledged.iter().map(|known| known.answered);
        let mut responses: Vec<Instant> =
            responses.filter(|answered| *answered >= instant).collect();
        responses.sort_unstable();
        let begins = std::iter::once(instant).chain(responses.iter().copied());
        let gaps = begins.zip(&responses);
        gaps.map(|(before, after)| after.duration_since(before))
            .max()
    }
}

/// A running load. Dropping it aborts its writers.
#[derive(Debug)]
pub struct Load {
    writers: JoinSet<()>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    running: AtomicU64,
    record: Mutex<Record>,
}

impl Shared {
    fn record(&self) -> MutexGuard<'_, Record> {
        // The lists remain valid after a writer panics.
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Load {
    /// Connects and starts all writers.
    pub async fn start(plan: &Plan) -> Result<Self> {
        let mut members = Vec::new();
        for url in plan.urls() {
            let mut connections = Vec::new();
            for _ in 0..(plan.connections / (1 + plan.others.len())).max(1) {
                connections.push(client::kv(url).await?);
            }
            members.push(connections);
        }
        let shared = Arc::new(Shared::default());
        let mut writers = JoinSet::new();
        for number in 0..plan.writers {
            let writer = Writer {
                number,
                members: members
                    .iter()
                    .map(|connections| connections[number % connections.len()].clone())
                    .collect(),
                generation: 0,
                plan: plan.clone(),
                shared: Arc::clone(&shared),
            };
            shared.running.fetch_add(1, Ordering::AcqRel);
            writers.spawn(writer.run());
        }
        Ok(Self { writers, shared })
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Acquire)
    }

    /// Waits until `count` writes are acknowledged. Fails early if all writers have stopped.
    pub async fn reached(&self, count: u64, deadline: Duration) -> Result<()> {
        let what = format!("{count} acknowledged writes");
        let over = || self.shared.running.load(Ordering::Acquire) == 0;
        wait::until_async(&what, deadline, || self.acknowledged() >= count || over()).await?;
        if self.acknowledged() < count {
            bail!(
                "{what}: all writers have ended, by {:?}",
                self.so_far().unanswered.first()
            );
        }
        Ok(())
    }

    /// A snapshot of the record while the load is running.
    pub fn so_far(&self) -> Record {
        self.shared.record().clone()
    }

    /// Stops the writers after their current put and returns the record.
    pub async fn finish(self, deadline: Duration) -> Result<Record> {
        self.shared.stop.store(true, Ordering::Release);
        self.ended(deadline).await
    }

    /// Waits for all writers to stop on their own, as they do when a single server fails.
    pub async fn ended(mut self, deadline: Duration) -> Result<Record> {
        let all = async {
            while let Some(joined) = self.writers.join_next().await {
                joined.context("a writer panicked")?;
            }
            Ok::<(), anyhow::Error>(())
        };
        match tokio::time::timeout(deadline, all).await {
            Ok(joined) => joined?,
            Err(_) => bail!("writers are still waiting after {deadline:?}"),
        }
        Ok(std::mem::take(&mut *self.shared.record()))
    }
}

struct Writer {
    number: usize,
    /// One client per member.
    members: Vec<Kv>,
    plan: Plan,
    shared: Arc<Shared>,
    /// Number of writes with an unknown outcome. The writer switches to a new hot key after each, because overwriting a
    /// version it never saw would leave a gap in the record.
    generation: u64,
}

/// The outcome of one write.
enum Outcome {
    Acknowledged(i64, Instant),
    Unanswered(Status),
    Refused(Status),
}

impl Writer {
    async fn run(mut self) {
        self.write_on().await;
        self.shared.running.fetch_sub(1, Ordering::AcqRel);
    }

    async fn write_on(&mut self) {
        let mut sequence = 0;
        // Spread the writers across the members.
        let mut member = self.number % self.members.len();
        while !self.shared.stop.load(Ordering::Acquire) {
            let write = self.write(sequence);
            sequence += 1;
            let is_one_server = self.members.len() == 1;
            match self.put(&write, &mut member).await {
                Outcome::Acknowledged(revision, sent) => {
                    let answered = Instant::now();
                    self.shared.record().acknowledged.push(Acknowledged {
                        write,
                        revision,
                        sent,
                        answered,
                    });
                    self.shared.acknowledged.fetch_add(1, Ordering::AcqRel);
                    if !self.plan.rest.is_zero() {
                        wait::rest(self.plan.rest).await;
                    }
                    continue;
                }
                Outcome::Unanswered(status) => {
                    let lost = FailedWrite { write, status };
                    self.shared.record().unanswered.push(lost);
                    self.generation += 1;
                }
                Outcome::Refused(status) => {
                    let refused = FailedWrite { write, status };
                    self.shared.record().refused.push(refused);
                }
            }
            if is_one_server {
                return;
            }
        }
    }

    /// Retries a write until it is acknowledged, its outcome is unknown, or the retry timeout passes.
    async fn put(&mut self, write: &Write, member: &mut usize) -> Outcome {
        let deadline = Instant::now() + self.plan.retry_timeout;
        loop {
            let sent = Instant::now();
            let request = client::put(write.key.clone(), write.value.clone());
            let status = match self.members[*member].put(request).await {
                Ok(response) => {
                    let header = response.into_inner().header.unwrap_or_default();
                    return Outcome::Acknowledged(header.revision, sent);
                }
                Err(status) => status,
            };
            *member = (*member + 1) % self.members.len();
            if self.members.len() == 1 || !client::was_not_applied(&status) {
                return Outcome::Unanswered(status);
            }
            if Instant::now() >= deadline {
                return Outcome::Refused(status);
            }
            wait::back_off().await;
        }
    }

    fn write(&self, sequence: u64) -> Write {
        let Plan {
            prefix,
            overwrite_every: every,
            value_bytes,
            ..
        } = &self.plan;
        let hot = *every > 0 && sequence % every == every - 1;
        let key = if hot {
            format!("{prefix}/hot/{:05}/{}", self.number, self.generation)
        } else {
            format!("{prefix}/new/{:05}/{sequence:010}", self.number)
        };
        let mut value = format!("{key}@{sequence};").into_bytes();
        let bytes = if (sequence + 1).is_multiple_of(self.plan.large_every) {
            LARGE_VALUE_BYTES
        } else {
            *value_bytes
        };
        value.resize(bytes.max(value.len()), b'.');
        Write {
            key: key.into(),
            value: value.into(),
        }
    }
}
