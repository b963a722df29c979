//! Very many brokers send heartbeats, while nothing else happens and while clients write as fast as they can.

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

use super::{Apart, DEADLINE, Times};
use crate::fleet::cluster;
use crate::load::{Load, Plan};
use crate::usage::Usage;
use crate::{Cluster, client, wait};

/// Brokers that share a connection here.
const BROKERS_PER_CONNECTION: usize = 500;
/// How long each of the two measurements takes.
const MEASURED: Duration = Duration::from_secs(10);
/// Registrations under way at once.
const REGISTRATIONS_MAX: usize = 64;
const INTERVAL: Duration = Duration::from_secs(1);

type Api = PlacementServiceClient<Channel>;

/// What came of it.
#[derive(Clone, Debug)]
pub struct Heartbeats {
    /// From each heartbeat to its answer.
    pub times: Times,
    /// Processors that the leader of the center kept busy, all that it does included.
    pub cores: f64,
    /// Keys written in a second meanwhile.
    pub writes: f64,
}

/// Has so many brokers send a heartbeat a second: first with an idle center, then with a saturated one.
pub async fn beat(brokers: u64) -> Result<[Heartbeats; 2]> {
    let center = Cluster::three()?;
    let leader = center.leader(DEADLINE)?;
    let (url, pid) = (center.url(leader)?, center.member(leader)?.pid());
    let turns = Arc::new(Semaphore::new(REGISTRATIONS_MAX));
    let (serves_tx, mut serves_rx) = mpsc::channel(REGISTRATIONS_MAX);
    let mut living = JoinSet::new();
    let began = Instant::now();
    let nodes: Vec<u32> = (1..=u32::try_from(brokers)?).collect();
    for neighbours in nodes.chunks(BROKERS_PER_CONNECTION) {
        let api = Api::new(client::connect(&url).await?);
        for &node in neighbours {
            let phase = began + INTERVAL * (node % 1000) / 1000;
            living.spawn(live(
                api.clone(),
                node,
                phase,
                Arc::clone(&turns),
                serves_tx.clone(),
            ));
        }
    }
    for _ in nodes {
        tokio::select! {
            served = tokio::time::timeout(DEADLINE, serves_rx.recv()) => served.context("every broker serves")?,
            Some(ended) = living.join_next() => bail!("a broker has ended: {:#}", ended?.unwrap_err()),
        };
    }
    eprintln!("{brokers} brokers serve after {:.1?}", began.elapsed());

    let idle = Period::pass(pid).await?;
    let apart = Apart::new(1)?;
    apart.stand_back(1).await?;
    let plan = Plan::standard(&url, "beside");
    let load = apart.run(async move { Load::start(&plan).await }).await?;
    let before = load.acknowledged();
    let busy = Period::pass(pid).await?;
    let written = (load.acknowledged() - before) as f64;
    load.finish(DEADLINE).await?;

    drop(serves_rx);
    let mut beats = Vec::new();
    while let Some(lived) = living.join_next().await {
        beats.extend(lived??);
    }
    Ok([idle.figures(&beats, 0.0), busy.figures(&beats, written)])
}

/// When a heartbeat was sent, and how long it waited for its answer.
type Beat = (Instant, Duration);

/// The time of one measurement.
struct Period {
    span: Range<Instant>,
    /// Of the leader.
    cpu: Duration,
}

impl Period {
    async fn pass(pid: u32) -> Result<Period> {
        let (before, began) = (Usage::of(pid)?.cpu, Instant::now());
        wait::rest(MEASURED).await;
        Ok(Period {
            span: began..Instant::now(),
            cpu: Usage::of(pid)?.cpu - before,
        })
    }

    fn figures(&self, beats: &[Beat], written: f64) -> Heartbeats {
        let seconds = (self.span.end - self.span.start).as_secs_f64();
        let within = beats.iter().filter(|(sent, _)| self.span.contains(sent));
        Heartbeats {
            times: Times::new(within.map(|(_, took)| *took).collect()),
            cores: self.cpu.as_secs_f64() / seconds,
            writes: written / seconds,
        }
    }
}

async fn register(mut api: Api, node: u32) -> Result<Session> {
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

/// Registers, sends a heartbeat at once and then whole intervals after `phase`. Says when it serves, and ends when
/// nobody listens to that any more.
async fn live(
    mut api: Api,
    node: u32,
    phase: Instant,
    turns: Arc<Semaphore>,
    serves_tx: mpsc::Sender<()>,
) -> Result<Vec<Beat>> {
    let turn = turns.acquire().await?;
    let session = register(api.clone(), node).await?;
    let (beats_tx, beats_rx) = mpsc::channel(1);
    let mut answers = api
        .heartbeat(ReceiverStream::new(beats_rx))
        .await?
        .into_inner();
    drop(turn);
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
        let state = answers.message().await?.context("an answer")?.state();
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
