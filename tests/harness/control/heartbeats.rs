//! Heartbeat latency with many brokers, on an idle cluster and under saturating write load.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::{DEADLINE, DedicatedRuntime, Latencies};
use crate::fleet::cluster;
use crate::load::{Load, Plan};
use crate::usage::Usage;
use crate::{Cluster, client, wait};

const BROKERS_PER_CONNECTION: usize = 500;
/// Duration of each measurement.
const MEASURED: Duration = Duration::from_secs(10);
/// Maximum concurrent registrations.
const REGISTRATIONS_MAX: usize = 64;
const INTERVAL: Duration = Duration::from_secs(1);

type Api = PlacementServiceClient<Channel>;

/// Results of one measurement.
#[derive(Clone, Debug)]
pub struct Heartbeats {
    /// Heartbeat round-trip times.
    pub times: Latencies,
    /// CPU cores used by the Raft leader in total.
    pub cores: f64,
    /// Key writes per second.
    pub writes: f64,
}

/// Measures `brokers` brokers that each send one heartbeat per second: first idle, then under write load.
pub async fn measure_heartbeats(brokers: u64) -> Result<[Heartbeats; 2]> {
    let center = Cluster::three()?;
    let leader = center.leader(DEADLINE)?;
    let (url, pid) = (center.url(leader)?, center.member(leader)?.pid());
    let heartbeaters = Heartbeaters::start(&url, u32::try_from(brokers)?).await?;

    let idle = Period::pass(pid).await?;
    let runtime = DedicatedRuntime::new(1)?;
    runtime.lower_priority(1).await?;
    let plan = Plan::standard(&url, "beside");
    let load = runtime.run(async move { Load::start(&plan).await }).await?;
    let before = load.acknowledged();
    let busy = Period::pass(pid).await?;
    let written = (load.acknowledged() - before) as f64;
    load.finish(DEADLINE).await?;

    let Heartbeaters {
        mut running,
        serves_rx,
    } = heartbeaters;
    drop(serves_rx);
    let mut beats = Vec::new();
    while let Some(result) = running.join_next().await {
        beats.extend(result??);
    }
    Ok([idle.results(&beats, 0.0), busy.results(&beats, written)])
}

/// Brokers that only send heartbeats.
pub(super) struct Heartbeaters {
    running: JoinSet<Result<Vec<Beat>>>,
    /// Dropping it stops them.
    serves_rx: mpsc::Receiver<()>,
}

impl Heartbeaters {
    /// Starts the brokers 1 to `brokers`, and waits until they serve.
    pub(super) async fn start(url: &str, brokers: u32) -> Result<Heartbeaters> {
        let permits = Arc::new(Semaphore::new(REGISTRATIONS_MAX));
        let (serves_tx, mut serves_rx) = mpsc::channel(REGISTRATIONS_MAX);
        let mut running = JoinSet::new();
        let started = Instant::now();
        let nodes: Vec<u32> = (1..=brokers).collect();
        for neighbours in nodes.chunks(BROKERS_PER_CONNECTION) {
            let api = Api::new(client::connect(url).await?);
            for &node in neighbours {
                let phase = started + INTERVAL * (node % 1000) / 1000;
                running.spawn(run_broker(
                    api.clone(),
                    node,
                    phase,
                    Arc::clone(&permits),
                    serves_tx.clone(),
                ));
            }
        }
        for _ in nodes {
            tokio::select! {
                served = tokio::time::timeout(DEADLINE, serves_rx.recv()) => served.context("every broker serves")?,
                Some(ended) = running.join_next() => bail!("a broker has ended: {:#}", ended?.unwrap_err()),
            };
        }
        eprintln!("{brokers} brokers serve after {:.1?}", started.elapsed());
        Ok(Heartbeaters { running, serves_rx })
    }
}

/// Send time and round-trip time of a heartbeat.
type Beat = (Instant, Duration);

/// One measurement period.
pub(super) struct Period {
    span: Range<Instant>,
    /// CPU time of the Raft leader.
    cpu: Duration,
}

impl Period {
    pub(super) async fn pass(pid: u32) -> Result<Period> {
        let (before, started) = (Usage::of(pid)?.cpu, Instant::now());
        wait::rest(MEASURED).await;
        Ok(Period {
            span: started..Instant::now(),
            cpu: Usage::of(pid)?.cpu - before,
        })
    }

    /// CPU cores that the Raft leader used.
    pub(super) fn cores(&self) -> f64 {
        self.cpu.as_secs_f64() / (self.span.end - self.span.start).as_secs_f64()
    }

    fn results(&self, beats: &[Beat], written: f64) -> Heartbeats {
        let seconds = (self.span.end - self.span.start).as_secs_f64();
        let within = beats.iter().filter(|(sent, _)| self.span.contains(sent));
        Heartbeats {
            times: Latencies::new(within.map(|(_, took)| *took).collect()),
            cores: self.cores(),
            writes: written / seconds,
        }
    }
}

pub(super) async fn register(mut api: Api, node: u32) -> Result<Session> {
    let registration = RegisterNodeRequest {
        cluster: cluster(),
        node,
        incarnation: vec![1; 16].into(),
        ..RegisterNodeRequest::default()
    };
    let registered = api.register_node(registration).await?.into_inner();
    Ok(Session {
        cluster: cluster(),
        node,
        epoch: registered.epoch,
    })
}

/// Registers a broker and sends a heartbeat at once, then at whole intervals after `phase`. Signals `serves_tx` when
/// the broker is serving, and stops when that channel closes.
async fn run_broker(
    mut api: Api,
    node: u32,
    phase: Instant,
    permits: Arc<Semaphore>,
    serves_tx: mpsc::Sender<()>,
) -> Result<Vec<Beat>> {
    let permit = permits.acquire().await?;
    let session = register(api.clone(), node).await?;
    let (beats_tx, beats_rx) = mpsc::channel(1);
    let mut responses = api
        .heartbeat(ReceiverStream::new(beats_rx))
        .await?
        .into_inner();
    drop(permit);
    let mut pace = tokio::time::interval_at((phase - INTERVAL).into(), INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut beats, mut serves) = (Vec::with_capacity(64), false);
    while !serves_tx.is_closed() {
        pace.tick().await;
        let request = HeartbeatRequest {
            session: beats.is_empty().then(|| session.clone()),
            sequence: beats.len() as u64 + 1,
            applied_revision: session.epoch,
            ..HeartbeatRequest::default()
        };
        let sent = Instant::now();
        beats_tx.send(request).await?;
        let state = responses.message().await?.context("a response")?.state();
        beats.push((sent, sent.elapsed()));
        ensure!(
            state != NodeState::Fenced,
            "broker {node} sends heartbeats and was fenced"
        );
        if state == NodeState::Serving && !std::mem::replace(&mut serves, true) {
            serves_tx.send(()).await?;
        }
    }
    Ok(beats)
}
