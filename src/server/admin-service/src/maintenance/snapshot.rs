//! `Maintenance.Snapshot`: streams a backup in the chunks that etcd clients expect. Requests continue meanwhile, but
//! the storage snapshot pins the space of data deleted during the transfer.

use super::MaintenanceService;
use backup::file::{self, Header};
use bytes::Bytes;
use consensus::{ProposeError, ReadError};
use frontend::error::{Outcome, ServiceError};
use frontend::raft::{Caller, Deadline};
use frontend::server::grpc::call::Call;
use futures::stream::{self, Stream};
use protocol::etcdserverpb::{ResponseHeader, SnapshotResponse};
use protocol::metadata::ALLOW_STALE_METADATA;
use sha2::{Digest, Sha256};
use std::pin::Pin;
use std::sync::Arc;
use storage::Snapshot;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::{Code, Request, Response, Status};

/// Bytes of the file in one message, as in etcd.
const BLOB_BYTES: usize = 32 * 1024;
/// Chunks read ahead of the client, about 256 KiB each.
const CHUNKS_AHEAD: usize = 4;

/// What a member does if it cannot confirm that it has every acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// The member fails with the cause, on which the caller tries another member.
    Current,
    /// The member fails with an error that ends the caller's attempts, and names the way to a stale backup.
    CurrentByDefault,
    /// The member sends its own state.
    Stale,
}

impl Freshness {
    /// What a `Snapshot` call asks for.
    pub(super) fn of<T>(request: &Request<T>) -> Freshness {
        if Call::requires_leader(request) {
            Freshness::Current
        } else if request
            .metadata()
            .get(ALLOW_STALE_METADATA)
            .is_some_and(|value| value == "true")
        {
            Freshness::Stale
        } else {
            Freshness::CurrentByDefault
        }
    }
}

pub type BackupStream = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

/// A message from the thread that reads the state.
enum ReaderMessage {
    /// Sent first: the backup's revision and size.
    Start { revision: i64, length: u64 },
    /// A chunk of the backup file.
    Chunk(Bytes),
}

/// A backup in transfer, over gRPC or HTTP.
pub(super) struct BackupSender {
    service: Arc<MaintenanceService>,
    chunks_rx: mpsc::Receiver<Result<ReaderMessage, storage::Error>>,
    pub(super) header: ResponseHeader,
    /// The unsent part of the current chunk.
    chunk: Bytes,
    remaining: u64,
    /// `None` once it is sent.
    hash: Option<Sha256>,
}

/// Responds to `Snapshot`.
pub(super) async fn open(
    service: Arc<MaintenanceService>,
    call: Call,
    freshness: Freshness,
) -> Result<Response<BackupStream>, Status> {
    match start(service, call.deadline(), freshness).await {
        Ok(sender) => Ok(Response::new(Box::pin(stream::unfold(
            Some((sender, call)),
            next,
        )))),
        Err(failure) => call.finish_etcd(Err(failure)),
    }
}

/// Takes a snapshot that includes every acknowledged write. Only a member with a leader can establish that.
pub(super) async fn start(
    service: Arc<MaintenanceService>,
    deadline: Deadline,
    freshness: Freshness,
) -> Result<BackupSender, ServiceError> {
    let frozen = take_snapshot(&service, deadline, freshness).await?;
    let (chunks_tx, chunks_rx) = mpsc::channel(CHUNKS_AHEAD);
    let cluster_id = service.raft.identity.cluster_id;
    // The reader stops at the latest when the stream drops the receiver.
    drop(tokio::task::spawn_blocking(move || {
        let (snapshot, _permit) = frozen;
        if let Err(error) = read(cluster_id, &snapshot, &chunks_tx) {
            let _ = chunks_tx.blocking_send(Err(error));
        }
    }));
    Ok(BackupSender {
        header: service.raft.header(0),
        service,
        chunks_rx,
        chunk: Bytes::new(),
        remaining: 0,
        hash: Some(Sha256::new()),
    })
}

async fn take_snapshot(
    service: &MaintenanceService,
    deadline: Deadline,
    freshness: Freshness,
) -> Result<(Snapshot, OwnedSemaphorePermit), ServiceError> {
    let permit = Arc::clone(&service.backups).try_acquire_owned();
    let permit = permit.map_err(|_| ServiceError::Propose(ProposeError::Overloaded))?;
    let raft = &service.raft;
    // etcd's clients do not try again, so they wait for an election. The response must reach the caller in time.
    let confirmed = match freshness {
        Freshness::Current | Freshness::Stale if raft.handle.status().leader.is_none() => {
            Err(ServiceError::NoLeader)
        }
        Freshness::Current => raft.read_barrier(deadline).await,
        _ => {
            raft.read_barrier(deadline.no_later_than(raft.leader_wait))
                .await
        }
    };
    let is_cut_off = matches!(
        confirmed,
        Err(ServiceError::NoLeader
            | ServiceError::TimedOut(_)
            | ServiceError::Read(ReadError::NoLeader | ReadError::LeaderChanged))
    );
    match freshness {
        Freshness::CurrentByDefault if is_cut_off => return Err(ServiceError::StaleBackup),
        Freshness::Stale if is_cut_off => log::warn!(
            "sending a backup to {} without a leader: it lacks what the cluster has committed after revision {}",
            Caller::described(),
            raft.published.kv.revision()
        ),
        _ => confirmed?,
    }
    let snapshot = service.raft.state.snapshot();
    Ok((
        snapshot.map_err(state_machine::kv::ReadFailure::from)?,
        permit,
    ))
}

/// Reads the snapshot twice, because the size must be sent before the first byte. Stops when the receiver is dropped.
fn read(
    cluster_id: u64,
    snapshot: &Snapshot,
    chunks_tx: &mpsc::Sender<Result<ReaderMessage, storage::Error>>,
) -> Result<(), storage::Error> {
    let header = Header::of(cluster_id, snapshot)?;
    let mut length = 0;
    for chunk in file::pieces(header, snapshot) {
        length += chunk?.len() as u64;
        if chunks_tx.is_closed() {
            return Ok(());
        }
    }
    let start = ReaderMessage::Start {
        revision: header.revision,
        length,
    };
    let pieces = file::pieces(header, snapshot).map(|chunk| chunk.map(ReaderMessage::Chunk));
    for message in std::iter::once(Ok(start)).chain(pieces) {
        if chunks_tx.blocking_send(Ok(message?)).is_err() {
            return Ok(());
        }
    }
    Ok(())
}

async fn next(
    transfer: Option<(BackupSender, Call)>,
) -> Option<(
    Result<SnapshotResponse, Status>,
    Option<(BackupSender, Call)>,
)> {
    let (mut sender, mut call) = transfer?;
    match sender.blob().await {
        Ok(Some(blob)) => {
            let response = SnapshotResponse {
                header: Some(sender.header),
                remaining_bytes: sender.remaining,
                blob,
                version: env!("CARGO_PKG_VERSION").to_owned(),
            };
            Some((Ok(response), Some((sender, call))))
        }
        Ok(None) => {
            call.end(Code::Ok);
            None
        }
        Err(failure) => {
            let status = failure.into_etcd_status();
            call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl BackupSender {
    /// The bytes that follow, including the hash. Known after the first [`BackupSender::blob`].
    pub(super) fn unsent_bytes(&self) -> u64 {
        self.remaining
            + self
                .hash
                .as_ref()
                .map_or(0, |_| Sha256::output_size() as u64)
    }

    /// Returns the next bytes; `None` after the trailing hash.
    pub(super) async fn blob(&mut self) -> Result<Option<Bytes>, ServiceError> {
        while self.chunk.is_empty() {
            let message = tokio::select! {
                message = self.chunks_rx.recv() => message,
                () = self.service.raft.abort.cancelled() => return Err(ServiceError::Stopping(Outcome::NotApplied)),
            };
            match message
                .transpose()
                .map_err(state_machine::kv::ReadFailure::from)?
            {
                Some(ReaderMessage::Start { revision, length }) => {
                    self.header = self.service.raft.header(revision);
                    self.remaining = length;
                }
                Some(ReaderMessage::Chunk(chunk)) => self.chunk = chunk,
                None if self.remaining > 0 => {
                    return Err(ServiceError::internal("the snapshot reader panicked"));
                }
                None => {
                    let hash = self.hash.take();
                    return Ok(hash.map(|hash| Bytes::copy_from_slice(&hash.finalize())));
                }
            }
        }
        let blob = self.chunk.split_to(self.chunk.len().min(BLOB_BYTES));
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        if let Some(hash) = &mut self.hash {
            hash.update(&blob);
        }
        Ok(Some(blob))
    }
}
