//! Writes to the shards of `tiny_broker`s in turn, at a fixed rate. Each is repeated until it succeeds, and a shard has
//! one at a time, so a write takes as long as its shard pauses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::examples::{Examples, GROUP};
use harness::wait;
use placement_client::Client;
use placement_client::cluster::{Leaders, cluster};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::DEADLINE;

const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Each takes a file descriptor.
const OPEN_WRITES_MAX: usize = 400;
/// A prime, by which the writes step through the shards.
const SHARD_STEP: u32 = 7_919;
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A write that has succeeded.
pub(crate) struct Write {
    pub(crate) shard: u32,
    pub(crate) time: Duration,
}

#[derive(Default)]
struct State {
    last_shard: u32,
    /// When the open write of each shard has begun.
    open: BTreeMap<u32, Instant>,
    finished: Vec<Write>,
}

pub(crate) struct Writer {
    leaders: Leaders,
    shards: u32,
    state: Arc<Mutex<State>>,
    task: Option<JoinHandle<()>>,
    runtime: Runtime,
}

/// Sends one write to a shard's leader, and gives it up when another broker leads.
async fn attempt(leaders: &Leaders, shard: u32) -> Result<()> {
    let leader = leaders.shard(shard).context("a leader")?;
    let write = async {
        let mut stream = TcpStream::connect(&leader.address).await?;
        let request =
            format!("POST /{GROUP}?shard={shard} HTTP/1.0\r\ncontent-length: 6\r\n\r\nrecord");
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.0 200"), response);
        Ok(())
    };
    let replaced = async {
        while leaders
            .shard(shard)
            .is_some_and(|now| [0, leader.node].contains(&now.node))
        {
            sleep(RETRY_BACKOFF).await;
        }
        anyhow::bail!("the leader has changed")
    };
    tokio::select! {
        result = write => result,
        result = replaced => result,
    }
}

async fn write(leaders: Leaders, shard: u32, state: Arc<Mutex<State>>) {
    while attempt(&leaders, shard).await.is_err() {
        sleep(RETRY_BACKOFF).await;
    }
    let mut state = state.lock().unwrap();
    let time = state.open.remove(&shard).unwrap().elapsed();
    state.finished.push(Write { shard, time });
}

impl Writer {
    pub(crate) fn new(examples: &Examples, shards: u32) -> Result<Writer> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let leaders = runtime.block_on(async {
            let center = Client::new(examples.center.urls())?;
            anyhow::Ok(center.leaders(cluster("tiny", "main"), GROUP).await?)
        })?;
        Ok(Writer {
            leaders,
            shards,
            state: Arc::default(),
            task: None,
            runtime,
        })
    }

    pub(crate) fn start(&mut self) {
        let (leaders, shards, shared) = (self.leaders.clone(), self.shards, self.state.clone());
        self.task = Some(self.runtime.spawn(async move {
            let mut ticks = interval(WRITE_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            // Ends with `stop`, or with the runtime.
            loop {
                ticks.tick().await;
                let mut state = shared.lock().unwrap();
                let shard = (state.last_shard + SHARD_STEP) % shards;
                state.last_shard = shard;
                if state.open.len() < OPEN_WRITES_MAX && !state.open.contains_key(&shard) {
                    state.open.insert(shard, Instant::now());
                    tokio::spawn(write(leaders.clone(), shard, shared.clone()));
                }
            }
        }));
    }

    /// Waits for the writes that are open now. Returns all that have finished since the last call.
    pub(crate) fn collect(&self) -> Result<Vec<Write>> {
        let now = Instant::now();
        wait::until("the open writes", DEADLINE, || {
            let mut state = self.state.lock().unwrap();
            let are_finished = state.open.values().all(|began| *began > now);
            are_finished.then(|| std::mem::take(&mut state.finished))
        })
    }

    /// Begins no more writes, and [collects](Writer::collect) the rest.
    pub(crate) fn stop(&mut self) -> Result<Vec<Write>> {
        let task = self.task.take().context("a running writer")?;
        task.abort();
        let _ = self.runtime.block_on(task);
        self.collect()
    }
}
