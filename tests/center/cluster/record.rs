//! Clients that read, write, compare-and-swap and batch through all members, and record a history for the simulator's
//! linearizability checker.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::client::{self, Kv};
use harness::random::{Random, seed_from};
use harness::{binary, wait};
use simulator::linear::{Call, CheckResult, Operation, Response, check};
use tokio::task::JoinSet;

use super::calls::execute;
use super::session_calls::{PREFIX, Sessions};

/// Search limit per group of keys; ten times what the longest of these histories has needed.
const STEPS_MAX: u64 = 20_000_000;

/// Workload parameters.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// Number of clients, each with one operation in flight.
    pub clients: usize,
    /// Number of keys; few, so that clients contend.
    pub keys: u64,
    /// Use serializable instead of linearizable reads.
    pub serializable: bool,
    /// Use labels, deadlines and a cache instead of etcd's API.
    pub sessions: bool,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            clients: 12,
            keys: 10,
            serializable: false,
            sessions: false,
        }
    }
}

/// Running clients, aborted on drop.
#[derive(Debug)]
pub struct Clients {
    tasks: JoinSet<()>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    start: Instant,
    stop: AtomicBool,
    answered: AtomicU64,
    operations: Mutex<Vec<Operation>>,
}

impl Shared {
    fn now(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }
}

/// The requests and responses of all clients.
#[derive(Debug)]
pub struct History(pub Vec<Operation>);

impl Clients {
    /// Connects every client to every member and starts them.
    pub async fn start(urls: &[String], mix: Mix) -> Result<Self> {
        let mut members = Vec::new();
        let cache = if mix.sessions {
            Some(
                placement_client::Client::new(urls.to_vec())?
                    .cache(PREFIX)
                    .await?,
            )
        } else {
            None
        };
        for url in urls {
            members.push(match &cache {
                Some(cache) => Member::Native(Sessions::connect(url, cache.clone()).await?),
                None => Member::Etcd(client::kv(url).await?),
            });
        }
        let shared = Arc::new(Shared {
            start: Instant::now(),
            stop: AtomicBool::new(false),
            answered: AtomicU64::new(0),
            operations: Mutex::default(),
        });
        let mut random = Random::new(seed_from("CLUSTER_SEED"));
        let mut tasks = JoinSet::new();
        for number in 0..mix.clients {
            let client = Client {
                number,
                members: members.clone(),
                home: number % members.len(),
                random: Random::new(random.bits()),
                seen: vec![None; mix.keys as usize],
                writes: 0,
                serializable: mix.serializable,
                shared: Arc::clone(&shared),
            };
            tasks.spawn(client.run());
        }
        Ok(Self { tasks, shared })
    }

    /// Waits for `count` more successful operations.
    pub async fn wait_for_responses(&self, count: u64, deadline: Duration) -> Result<()> {
        let answered = || self.shared.answered.load(Ordering::Acquire);
        let wanted = answered() + count;
        let what = format!("{count} more responses");
        wait::until_async(&what, deadline, || answered() >= wanted).await
    }

    /// Waits for operations in flight and returns the history.
    pub async fn finish(mut self, deadline: Duration) -> Result<History> {
        self.shared.stop.store(true, Ordering::Release);
        let all = async {
            while let Some(joined) = self.tasks.join_next().await {
                joined.context("a client panicked")?;
            }
            Ok::<(), anyhow::Error>(())
        };
        match tokio::time::timeout(deadline, all).await {
            Ok(joined) => joined?,
            Err(_) => bail!("clients are still waiting after {deadline:?}"),
        }
        let mut operations = self
            .shared
            .operations
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Ok(History(std::mem::take(&mut *operations)))
    }
}

impl History {
    /// Runs the linearizability checker.
    pub fn verdict(&self) -> CheckResult {
        check(&self.0, STEPS_MAX)
    }

    /// Fails unless the history is linearizable. A failing history is saved to a file.
    pub fn ensure_linearizable(&self) -> Result<()> {
        let operations = &self.0;
        let count = |answer: fn(&Option<Response>) -> bool| {
            let operations = operations.iter();
            operations
                .filter(|operation| answer(&operation.answer))
                .count()
        };
        let unknown = count(Option::is_none);
        let refused = count(|answer| *answer == Some(Response::NotApplied));
        let start = Instant::now();
        let verdict = self.verdict();
        println!(
            "{} operations, {unknown} of unknown outcome, {refused} refused: {verdict:?}, checked in {:?}",
            operations.len(),
            start.elapsed()
        );
        if verdict != CheckResult::Linearizable {
            let file = binary::scratch()?.join(format!("history-{}.json", std::process::id()));
            std::fs::write(&file, serde_json::to_vec(operations)?)?;
            println!("the history is in {}", file.display());
        }
        ensure!(verdict == CheckResult::Linearizable, "{verdict:?}");
        Ok(())
    }
}

/// A connection to a member.
#[derive(Clone)]
enum Member {
    Etcd(Kv),
    Native(Sessions),
}

struct Client {
    number: usize,
    members: Vec<Member>,
    /// The member it normally uses; advances after an error.
    home: usize,
    random: Random,
    /// The last value seen for each key, so that compare-and-swaps can succeed.
    seen: Vec<Option<String>>,
    writes: u64,
    serializable: bool,
    shared: Arc<Shared>,
}

impl Client {
    async fn run(mut self) {
        while !self.shared.stop.load(Ordering::Acquire) {
            let call = self.next();
            // Mostly stick to one member, so that a faulty member always has clients.
            let member = if self.random.one_in(8) {
                self.random.below(self.members.len() as u64) as usize
            } else {
                self.home
            };
            let invoked = self.shared.now();
            let outcome = match &mut self.members[member] {
                Member::Etcd(kv) => execute(kv, &call, self.serializable).await,
                Member::Native(sessions) => sessions.execute(&call).await,
            };
            let returned = self.shared.now();
            let failed = outcome.is_err();
            let answer = match outcome {
                Ok(answer) => Some(answer),
                Err(status) if client::was_not_applied(&status) => Some(Response::NotApplied),
                Err(_) => None,
            };
            if !failed {
                self.remember(&call, answer.as_ref());
                self.shared.answered.fetch_add(1, Ordering::AcqRel);
            }
            let operation = Operation {
                invoked,
                returned: answer.is_some().then_some(returned),
                call,
                answer,
            };
            let operations = &self.shared.operations;
            operations
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(operation);
            if failed {
                self.home = (member + 1) % self.members.len();
                wait::back_off().await;
            }
        }
    }

    fn next(&mut self) -> Call {
        let slot = self.random.below(self.seen.len() as u64) as usize;
        match self.random.below(10) {
            0..=3 => Call::Read { key: key(slot) },
            4..=6 => Call::Write {
                key: key(slot),
                value: self.value(),
            },
            7..=8 => Call::Swap {
                key: key(slot),
                expected: self.seen[slot].clone(),
                value: Some(self.unique()),
            },
            // Fixed pairs let the checker verify each pair independently.
            _ => {
                let pair = [key(slot & !1), key(slot | 1)];
                let writes = pair.iter().map(|key| (key.clone(), Some(self.unique())));
                Call::Batch {
                    writes: writes.collect(),
                    reads: pair.to_vec(),
                }
            }
        }
    }

    /// A unique value, or occasionally `None` for a delete.
    fn value(&mut self) -> Option<String> {
        (!self.random.one_in(8)).then(|| self.unique())
    }

    fn unique(&mut self) -> String {
        self.writes += 1;
        format!("{}-{}", self.number, self.writes)
    }

    fn remember(&mut self, call: &Call, answer: Option<&Response>) {
        let mut put = |name: &str, value: &Option<String>| {
            if let Some(slot) = (0..self.seen.len()).find(|slot| key(*slot) == name) {
                self.seen[slot].clone_from(value);
            }
        };
        match (call, answer) {
            (Call::Read { key }, Some(Response::Value(value))) => put(key, value),
            (Call::Write { key, value }, _) => put(key, value),
            (Call::Swap { key, value, .. }, Some(Response::Swapped(true))) => put(key, value),
            (Call::Batch { writes, .. }, _) => {
                writes.iter().for_each(|(key, value)| put(key, value));
            }
            _ => {}
        }
    }
}

fn key(slot: usize) -> String {
    format!("{PREFIX}{slot}")
}
