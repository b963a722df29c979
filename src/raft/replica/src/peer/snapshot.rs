//! Snapshot transfer between members, on a dedicated connection so that it does not delay log replication. The sender
//! is rate-limited; the receiver stages the snapshot next to its state and responds once it is installed.

use super::STALL_TIME;
use super::batch::{self, Batch, Incoming};
use super::connection::Local;
use super::handshake::Refused;
use super::route::Destination;
use bytes::Bytes;
use consensus::{Message, PeerHandle};
use futures::FutureExt;
use parking_lot::Mutex;
use protocol::placement::internal::v1::SnapshotTaken;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeMap;
use std::io;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use storage::{Snapshot, StagedSnapshot, StateStore};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// Chunks buffered between disk and network, on each side.
const CHUNKS_AHEAD: usize = 4;
/// Time for the receiver to verify, sync and install the snapshot.
const INSTALL_TIME: Duration = Duration::from_secs(300);

/// Progress of running transfers by receiver: bytes sent and total bytes.
#[derive(Debug, Default)]
pub(super) struct Transfers(Mutex<BTreeMap<u64, (u64, u64)>>);

impl Transfers {
    pub(super) fn of(&self, node_id: u64) -> Option<(u64, u64)> {
        self.0.lock().get(&node_id).copied()
    }

    fn set(&self, node_id: u64, sent: u64, total: u64) {
        // The total is an estimate; never report more than 100%.
        self.0.lock().insert(node_id, (sent, total.max(sent)));
    }
}

/// Why a transfer failed.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("{0}")]
    Refused(#[from] Refused),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("read the state: {0}")]
    Read(#[from] storage::Error),
    #[error("the member rejected it: {0}")]
    Rejected(String),
}

/// One outgoing snapshot.
pub(super) struct Outgoing {
    pub(super) node_id: u64,
    pub(super) destination: Destination,
    pub(super) local: Arc<Local>,
    pub(super) inbox: PeerHandle,
    pub(super) transfers: Arc<Transfers>,
    pub(super) message: Message,
    pub(super) snapshot: Snapshot,
}

impl Outgoing {
    /// Sends the snapshot and always reports the result. Otherwise the leader would pause replication to the member for
    /// a long time.
    pub(super) async fn run(self) {
        let (node_id, inbox) = (self.node_id, self.inbox.clone());
        let transfers = Arc::clone(&self.transfers);
        let (started, address) = (Instant::now(), self.destination.address());
        let index = self.snapshot.applied().index;
        log::info!(target: super::LOG_TARGET, "sending node {node_id} a snapshot of the state at {index}");
        let sent = AssertUnwindSafe(self.send()).catch_unwind().await;
        match &sent {
            Ok(Ok(bytes)) => {
                let took = started.elapsed();
                log::info!(target: super::LOG_TARGET, "node {node_id} has taken the snapshot: {bytes} bytes in {took:?}");
            }
            Ok(Err(error)) => {
                log::warn!(target: super::LOG_TARGET, "the snapshot did not reach node {node_id} at {address}: {error}");
            }
            Err(_) => {
                log::error!(target: super::LOG_TARGET, "sending node {node_id} a snapshot panicked");
            }
        }
        transfers.0.lock().remove(&node_id);
        inbox
            .snapshot_sent(node_id, matches!(sent, Ok(Ok(_))))
            .await;
    }

    async fn send(self) -> Result<u64, SendError> {
        let purpose = Purpose::Snapshot;
        let connection = self
            .destination
            .connect(&self.local, self.node_id, purpose)
            .await?;
        let (batches_tx, batches) = batch::channel();
        let mut responses = connection.exchange(batches);
        let mut response = pin!(batch::next_single(&mut responses));
        let (response, bytes) = tokio::select! {
            // The receiver may reject it at any time.
            response = &mut response => (response?, 0),
            sent = self.send_chunks(&batches_tx) => {
                let bytes = sent?;
                let response = timeout(INSTALL_TIME, response).await;
                (response.map_err(|_| stalled())??, bytes)
            }
        };
        let taken: SnapshotTaken = batch::decode(response)?;
        if taken.refused.is_empty() {
            Ok(bytes)
        } else {
            Err(SendError::Rejected(taken.refused))
        }
    }

    /// Sends the Raft message and the chunks. Returns the chunks' total size. Stops early if the call has ended; the
    /// response then gives the reason.
    async fn send_chunks(self, batches: &mpsc::Sender<Batch>) -> Result<u64, SendError> {
        let head = batch::single(self.message.encode());
        if batches.send(head).await.is_err() {
            return Ok(0);
        }
        let total = self.snapshot.bytes();
        let (chunks_tx, mut chunks_rx) = mpsc::channel(CHUNKS_AHEAD);
        let snapshot = self.snapshot;
        let reading = tokio::task::spawn_blocking(move || {
            for chunk in snapshot.chunks() {
                // The transfer has ended if the receiver is gone.
                if chunks_tx.blocking_send(chunk).is_err() {
                    return;
                }
            }
        });
        let mut limiter = RateLimiter::new(self.local.settings.snapshot_bytes_per_second);
        while let Some(chunk) = chunks_rx.recv().await {
            let chunk = chunk?;
            limiter.wait(chunk.len()).await;
            let sending = timeout(STALL_TIME, batches.send(batch::single(chunk)));
            if sending.await.map_err(|_| stalled())?.is_err() {
                break;
            }
            self.transfers.set(self.node_id, limiter.bytes, total);
        }
        drop(chunks_rx);
        reading.await.map_err(io::Error::other)?;
        Ok(limiter.bytes)
    }
}

fn stalled() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the transfer stalled")
}

/// Limits the send rate, allowing a burst of one chunk.
struct RateLimiter {
    started: Instant,
    bytes: u64,
    bytes_per_second: u64,
}

impl RateLimiter {
    fn new(bytes_per_second: u64) -> RateLimiter {
        RateLimiter {
            started: Instant::now(),
            bytes: 0,
            bytes_per_second: bytes_per_second.max(1),
        }
    }

    async fn wait(&mut self, bytes: usize) {
        let due = Duration::from_secs_f64(self.bytes as f64 / self.bytes_per_second as f64);
        self.bytes += bytes as u64;
        tokio::time::sleep_until(self.started + due).await;
    }
}

/// Receives one snapshot and hands it to the group. Returns the response.
pub(super) async fn receive(
    mut incoming: Incoming,
    from: u64,
    state: &StateStore,
    inbox: &PeerHandle,
) -> io::Result<Bytes> {
    let message = Message::decode(&next_part(&mut incoming).await?).map_err(io::Error::other)?;
    if message.from() != from {
        return Err(batch::malformed(
            "snapshot claims to be from another member",
        ));
    }
    let refused = match stage(&mut incoming, state.clone()).await {
        Ok(staged) => match inbox.install(message, staged).await {
            Ok(()) => String::new(),
            Err(error) => error.to_string(),
        },
        Err(StageError::Io(error)) => return Err(error),
        Err(StageError::Refused(reason)) => reason,
    };
    if !refused.is_empty() {
        log::warn!(target: super::LOG_TARGET, "rejected a snapshot from node {from}: {refused}");
    }
    Ok(response(refused))
}

/// The response to a snapshot; `refused` is empty if it was installed.
pub(super) fn response(refused: String) -> Bytes {
    prost::Message::encode_to_vec(&SnapshotTaken { refused }).into()
}

async fn next_part(incoming: &mut Incoming) -> io::Result<Bytes> {
    let part = timeout(STALL_TIME, batch::next_single(incoming)).await;
    part.map_err(|_| stalled())?
}

enum StageError {
    Io(io::Error),
    Refused(String),
}

impl From<io::Error> for StageError {
    fn from(error: io::Error) -> Self {
        StageError::Io(error)
    }
}

/// Stages the chunks next to the state, on a blocking thread.
async fn stage(incoming: &mut Incoming, state: StateStore) -> Result<StagedSnapshot, StageError> {
    let (chunks_tx, mut chunks_rx) = mpsc::channel::<Bytes>(CHUNKS_AHEAD);
    let writing = tokio::task::spawn_blocking(move || {
        let mut stage = state.stage()?;
        while let Some(chunk) = chunks_rx.blocking_recv() {
            stage.push(&chunk)?;
        }
        stage.finish()
    });
    loop {
        let chunk = next_part(incoming).await?;
        let is_last = storage::is_last_chunk(&chunk);
        // If the writer failed, its error is collected below.
        if chunks_tx.send(chunk).await.is_err() || is_last {
            break;
        }
    }
    drop(chunks_tx);
    match writing.await.map_err(io::Error::other)? {
        Ok(staged) => Ok(staged),
        Err(error) => Err(StageError::Refused(chain(&error))),
    }
}

/// An error and its causes on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
