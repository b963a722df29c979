//! In-process brokers that register, watch their cluster and send heartbeats to any available member.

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
/// A broker switches to the next member after this timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a broker to start serving on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Running brokers. Dropping it stops them abruptly.
#[derive(Debug)]
pub struct Fleet {
    urls: Vec<String>,
    running: JoinSet<()>,
    handles: BTreeMap<u32, AbortHandle>,
    observations: Arc<Mutex<Observations>>,
}

/// What the brokers have observed.
#[derive(Debug, Default)]
struct Observations {
    /// For each broker, the leader of each shard it replicates.
    leaders: FxHashMap<u32, FxHashMap<(u32, u32), u32>>,
    /// Shard counts by observing broker and leader.
    counts: FxHashMap<(u32, u32), usize>,
    /// When each broker was first observed to be fenced.
    fenced: BTreeMap<u32, Instant>,
}

impl Observations {
    fn record(&mut self, broker: u32, change: change::Change) {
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

/// One incarnation of a broker.
struct Broker {
    urls: Vec<String>,
    node: u32,
    run: u8,
    /// The last cluster revision it has seen.
    revision: u64,
    serves_tx: mpsc::Sender<()>,
    observations: Arc<Mutex<Observations>>,
}

/// The cluster that they belong to.
pub fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "log".to_owned(),
        name: "main".to_owned(),
    })
}

impl Fleet {
    /// An empty fleet that will connect to `urls`.
    pub fn new(urls: Vec<String>) -> Fleet {
        Fleet {
            urls,
            running: JoinSet::new(),
            handles: BTreeMap::new(),
            observations: Arc::default(),
        }
    }

    /// Number of shards that running brokers believe `leader` leads, summed over those brokers.
    pub fn believed_led_by(&self, leader: u32) -> usize {
        let observations = lock(&self.observations);
        let running = self.handles.keys();
        let counts = running.filter_map(|broker| observations.counts.get(&(*broker, leader)));
        counts.sum()
    }

    /// When `node` was first observed to be fenced.
    pub fn fenced(&self, node: u32) -> Option<Instant> {
        lock(&self.observations).fenced.get(&node).copied()
    }

    /// All brokers ever observed to be fenced.
    pub fn all_fenced(&self) -> Vec<u32> {
        lock(&self.observations).fenced.keys().copied().collect()
    }

    /// Starts an incarnation of a broker and waits until it is serving.
    pub async fn start(&mut self, node: u32, run: u8) -> Result<()> {
        let (serves_tx, mut serves_rx) = mpsc::channel(1);
        let broker = Broker {
            urls: self.urls.clone(),
            node,
            run,
            revision: 0,
            serves_tx,
            observations: Arc::clone(&self.observations),
        };
        self.handles.insert(node, self.running.spawn(broker.run()));
        let serves = tokio::time::timeout(DEADLINE, serves_rx.recv()).await;
        serves
            .with_context(|| format!("broker {node} serves"))?
            .context("it runs")
    }

    /// Stops a broker abruptly.
    pub fn kill(&mut self, node: u32) {
        if let Some(handle) = self.handles.remove(&node) {
            handle.abort();
        }
    }
}

fn lock(observations: &Mutex<Observations>) -> MutexGuard<'_, Observations> {
    // The observations remain valid after a broker panics.
    observations.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Broker {
    fn record(&mut self, update: WatchClusterResponse) {
        self.revision = update.revision.max(self.revision);
        let mut observations = lock(&self.observations);
        for change in update
            .changes
            .into_iter()
            .filter_map(|update| update.change)
        {
            observations.record(self.node, change);
        }
    }

    async fn run(mut self) {
        // Brokers start at different members and move to the next on failure.
        let mut retry = tokio::time::interval(HEARTBEAT / 5);
        let urls = self.urls.clone();
        for url in urls.iter().cycle().skip(self.node as usize) {
            retry.tick().await;
            if let Err(error) = self.run_session(url).await {
                println!("broker {} leaves {url}: {error:#}", self.node);
            }
        }
    }

    /// Registers with a member, then watches and sends heartbeats until it stops responding.
    async fn run_session(&mut self, url: &str) -> Result<()> {
        let connecting = tokio::time::timeout(RESPONSE_TIMEOUT, client::connect(url));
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
        let registered = with_timeout(api.register_node(registration))
            .await?
            .into_inner();
        let watch = WatchClusterRequest {
            cluster: cluster(),
            after_revision: self.revision,
            only_node: self.node,
            ..Default::default()
        };
        let mut stream = with_timeout(api.watch_cluster(watch)).await?.into_inner();
        let (beats_tx, beats_rx) = mpsc::channel(1);
        let beating = api.heartbeat(ReceiverStream::new(beats_rx));
        let mut responses = with_timeout(beating).await?.into_inner();
        let session = Session {
            cluster: cluster(),
            node: self.node,
            epoch: registered.epoch,
        };
        let mut beat = tokio::time::interval(HEARTBEAT);
        for sequence in 1.. {
            while tokio::select! {
                _ = beat.tick() => false,
                update = stream.message() => {
                    self.record(update?.context("the watch ends")?);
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
            let response = with_timeout(responses.message()).await?;
            let response = response.context("the stream ends")?;
            if response.state() == NodeState::Serving {
                let _ = self.serves_tx.try_send(());
            }
        }
        bail!("it never stops counting")
    }
}

/// Applies the response timeout.
async fn with_timeout<T>(response: impl Future<Output = Result<T, tonic::Status>>) -> Result<T> {
    let answered = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    Ok(answered.context("no response")??)
}
