//! Sends the beats by which neighbors know that this process runs. Beats have a thread and connections of their own, so
//! that they wait for no disk, no records and no code of the application.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, future, stream};
use network::backoff::Backoff;
use parking_lot::Mutex;
use placement_client::cluster::Layout;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

use super::peer_access::exclusion;
use super::peers::{BEATS_METHOD, Failure};
use super::tls::Identity;
use super::upstreams::Upstream;
use crate::core::{BEATS_PER_LIMIT, Beat};
use crate::runtime::driver::Driver;

/// A neighbor that is back must get beats before it misses them.
const RECONNECT_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(25), Duration::from_millis(500));

/// The thread that sends beats, which ends when this is dropped.
pub(crate) struct Beats {
    source: Source,
    runtime: Handle,
    /// The task for each neighbor, by its id. Removing an entry aborts its task.
    neighbors: HashMap<u32, (Upstream, JoinSet<!>)>,
    _running: oneshot::Sender<!>,
}

/// What the task for each neighbor needs.
#[derive(Clone)]
struct Source {
    identity: Option<Arc<Identity>>,
    beats: Arc<Mutex<BTreeMap<u32, Beat>>>,
    /// Changes whenever beats are due. One timer for all neighbors spares the thread most wake-ups.
    due: watch::Receiver<()>,
}

impl Beats {
    /// Starts the thread, unless the broker does not watch for silence.
    pub(crate) fn start(
        driver: &Driver,
        identity: Option<Arc<Identity>>,
    ) -> io::Result<Option<Beats>> {
        let Some(limit_ms) = driver.silence_limit_ms() else {
            return Ok(None);
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("broker-beats")
            .build()?;
        let (timer, due) = watch::channel(());
        runtime.spawn(async move {
            loop {
                sleep(Duration::from_millis(limit_ms / BEATS_PER_LIMIT)).await;
                timer.send_replace(());
            }
        });
        let (running, stopped) = oneshot::channel();
        let beats = Beats {
            source: Source {
                identity,
                beats: Arc::clone(&driver.beats),
                due,
            },
            runtime: runtime.handle().clone(),
            neighbors: HashMap::new(),
            _running: running,
        };
        std::thread::Builder::new()
            .name("broker-beats".to_owned())
            .spawn(move || runtime.block_on(stopped))?;
        Ok(Some(beats))
    }

    /// Keeps a connection to each neighbor of broker `me`.
    pub(super) fn update(&mut self, layout: &Layout, me: u32) {
        let nodes = Vec::from_iter(self.source.beats.lock().keys().copied());
        let mut before = std::mem::take(&mut self.neighbors);
        for node in nodes {
            let upstream = Upstream::of(layout, node, me);
            let Some(upstream) = upstream.filter(|_| exclusion(layout, node).is_none()) else {
                continue;
            };
            let known = before.remove(&node).filter(|(known, _)| *known == upstream);
            let neighbor = known.unwrap_or_else(|| {
                let mut task = JoinSet::new();
                let sending = self.source.clone().keep_sending(node, upstream.clone());
                task.spawn_on(sending, &self.runtime);
                (upstream, task)
            });
            self.neighbors.insert(node, neighbor);
        }
    }
}

impl Source {
    /// Sends beats to one neighbor, unless that does not watch for silence. Failures are not logged, because the
    /// replication meets them too.
    async fn keep_sending(self, node: u32, upstream: Upstream) -> ! {
        let mut backoff = RECONNECT_BACKOFF;
        loop {
            let failure = Box::pin(self.send(node, &upstream)).await.err();
            let code = failure.and_then(|error| error.downcast_ref().map(Status::code));
            if code == Some(Code::Unimplemented) {
                future::pending().await
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn send(&self, node: u32, upstream: &Upstream) -> Result<(), Failure> {
        let mut grpc = tonic::client::Grpc::new(upstream.open(self.identity.as_deref()).await?);
        let (mut due, beats) = (self.due.clone(), Arc::clone(&self.beats));
        due.mark_changed();
        let times = stream::unfold(due, |mut due| async move {
            due.changed().await.ok().map(|()| ((), due))
        });
        let beats = times.filter_map(move |()| future::ready(beats.lock().get(&node).copied()));
        let codec = ProstCodec::<Beat, ()>::default();
        grpc.ready().await?;
        grpc.client_streaming(upstream.request(beats), BEATS_METHOD.parse()?, codec)
            .await?;
        Ok(())
    }
}
