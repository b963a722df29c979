//! Brokers as plain clients: they register, follow their cluster and send heartbeats, to any member that answers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use rustc_hash::FxHashMap;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio_stream::wrappers::ReceiverStream;

use crate::client;

const HEARTBEAT: Duration = Duration::from_millis(250);
/// A member that does not answer in this time is left for the next one.
const ANSWER: Duration = Duration::from_secs(1);
/// Longest until a broker serves, on a machine that does other things too.
const DEADLINE: Duration = Duration::from_secs(60);

/// Running brokers. Dropping it ends them without a word.
#[derive(Debug)]
pub struct Fleet {
    urls: Vec<String>,
    running: JoinSet<()>,
    handles: BTreeMap<u32, AbortHandle>,
    beliefs: Arc<Mutex<Beliefs>>,
}

/// What the brokers have heard.
#[derive(Debug, Default)]
struct Beliefs {
    /// Who leads the shards that each broker has copies of.
    leaders: FxHashMap<u32, FxHashMap<(u32, u32), u32>>,
    /// Of those, how many each broker believes to be led by whom.
    counts: FxHashMap<(u32, u32), usize>,
    /// When the first heard that a broker was fenced.
    fenced: BTreeMap<u32, Instant>,
}

impl Beliefs {
    fn hear(&mut self, broker: u32, change: change::Change) {
        match change {
            change::Change::Node(node) if node.state() == NodeState::Fenced => {
                self.fenced.entry(node.id).or_insert_with(Instant::now);
            }
            change::Change::Shard(Shard {
                id: Some(id),
                leader,
                ..
            }) => {
                let known = self.leaders.entry(broker).or_default();
                if let Some(old) = known.insert((id.group, id.number), leader) {
                    *self.counts.entry((broker, old)).or_default() -= 1;
                }
                *self.counts.entry((broker, leader)).or_default() += 1;
            }
            _ => {}
        }
    }
}

/// One run of a broker.
struct Broker {
    urls: Vec<String>,
    node: u32,
    run: u8,
    /// What it knows of its cluster.
    revision: u64,
    serves_tx: mpsc::Sender<()>,
    beliefs: Arc<Mutex<Beliefs>>,
}

/// The cluster that they belong to.
pub fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "log".to_owned(),
        name: "main".to_owned(),
    })
}

impl Fleet {
    /// None yet; they speak to these members.
    pub fn new(urls: Vec<String>) -> Fleet {
        Fleet {
            urls,
            running: JoinSet::new(),
            handles: BTreeMap::new(),
            beliefs: Arc::default(),
        }
    }

    /// Shards that the running brokers believe to be led by one, counted once for each of them.
    pub fn believed_led_by(&self, leader: u32) -> usize {
        let beliefs = lock(&self.beliefs);
        let running = self.handles.keys();
        let counts = running.filter_map(|broker| beliefs.counts.get(&(*broker, leader)));
        counts.sum()
    }

    /// When the first of them heard that a broker was fenced.
    pub fn fenced(&self, node: u32) -> Option<Instant> {
        lock(&self.beliefs).fenced.get(&node).copied()
    }

    /// Every broker of which any of them ever heard that it was fenced.
    pub fn all_fenced(&self) -> Vec<u32> {
        lock(&self.beliefs).fenced.keys().copied().collect()
    }

    /// Starts a run of a broker; it serves when this returns.
    pub async fn start(&mut self, node: u32, run: u8) -> Result<()> {
        let (serves_tx, mut serves_rx) = mpsc::channel(1);
        let broker = Broker {
            urls: self.urls.clone(),
            node,
            run,
            revision: 0,
            serves_tx,
            beliefs: Arc::clone(&self.beliefs),
        };
        self.handles.insert(node, self.running.spawn(broker.run()));
        let serves = tokio::time::timeout(DEADLINE, serves_rx.recv()).await;
        serves
            .with_context(|| format!("broker {node} serves"))?
            .context("it runs")
    }

    /// Ends a broker without a word.
    pub fn kill(&mut self, node: u32) {
        if let Some(handle) = self.handles.remove(&node) {
            handle.abort();
        }
    }
}

fn lock(beliefs: &Mutex<Beliefs>) -> MutexGuard<'_, Beliefs> {
    // A broker that panicked leaves what it has heard.
    beliefs.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Broker {
    fn hear(&mut self, told: WatchClusterResponse) {
        self.revision = told.revision.max(self.revision);
        let mut beliefs = lock(&self.beliefs);
        for change in told.changes.into_iter().filter_map(|told| told.change) {
            beliefs.hear(self.node, change);
        }
    }

    async fn run(mut self) {
        // Each begins with another member; who goes away is followed by the next.
        let mut retry = tokio::time::interval(HEARTBEAT / 5);
        for at in self.node as usize.. {
            retry.tick().await;
            let url = self.urls[at % self.urls.len()].clone();
            if let Err(error) = self.stay(&url).await {
                println!("broker {} leaves {url}: {error:#}", self.node);
            }
        }
    }

    /// Registers with a member and lives by its answers until it gives none.
    async fn stay(&mut self, url: &str) -> Result<()> {
        let connecting = tokio::time::timeout(ANSWER, client::connect(url));
        let mut api = PlacementServiceClient::new(connecting.await??);
        let rack = ["a", "b", "c"][self.node as usize % 3].to_owned();
        let registration = RegisterNodeRequest {
            cluster: cluster(),
            node: self.node,
            incarnation: vec![self.run; 16].into(),
            labels: Some(Labels {
                rack,
                ..Labels::default()
            }),
            ..RegisterNodeRequest::default()
        };
        let registered = soon(api.register_node(registration)).await?.into_inner();
        let wish = WatchClusterRequest {
            cluster: cluster(),
            after_revision: self.revision,
            only_node: self.node,
        };
        let mut news = soon(api.watch_cluster(wish)).await?.into_inner();
        let (beats_tx, beats_rx) = mpsc::channel(1);
        let beating = api.heartbeat(ReceiverStream::new(beats_rx));
        let mut answers = soon(beating).await?.into_inner();
        let session = Session {
            cluster: cluster(),
            node: self.node,
            epoch: registered.epoch,
        };
        let mut beat = tokio::time::interval(HEARTBEAT);
        for sequence in 1.. {
            while tokio::select! {
                _ = beat.tick() => false,
                told = news.message() => {
                    self.hear(told?.context("the watch ends")?);
                    true
                }
            } {}
            let request = HeartbeatRequest {
                session: Some(session.clone()),
                sequence,
                applied_revision: self.revision,
                ..HeartbeatRequest::default()
            };
            beats_tx.send(request).await?;
            let answer = soon(answers.message()).await?;
            let answer = answer.context("the stream ends")?;
            if answer.state() == NodeState::Serving {
                let _ = self.serves_tx.try_send(());
            }
        }
        bail!("it never stops counting")
    }
}

/// An answer, unless it takes too long.
async fn soon<T>(answer: impl Future<Output = Result<T, tonic::Status>>) -> Result<T> {
    let answered = tokio::time::timeout(ANSWER, answer).await;
    Ok(answered.context("no answer")??)
}
