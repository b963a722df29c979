//! The peer service of one connection: issues challenges, authenticates each call, and runs its session.

use super::CALLS_MAX;
use super::meter::Meter;
use super::{checksum, metadata};
use crate::peer::batch::{self, Outgoing};
use crate::peer::handshake::HANDSHAKE_TIME;
use crate::peer::port::{Origin, Port, Session};
use crate::peer::proof::NONCE_BYTES;
use crate::peer::session;
use crate::peer::settings::random;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerRefused, PeerWelcome};
use protocol::placement::peer::v1::peer_server::Peer;
use protocol::placement::peer::v1::{Batch, ChallengeRequest, ChallengeResponse};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout_at};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response, Status, Streaming};

/// Limits of the keepalive interval that a caller may request.
const KEEPALIVE_MS_MIN: u64 = 100;
const KEEPALIVE_MS_MAX: u64 = 60_000;

type Responses = BoxStream<'static, tonic::Result<Batch>>;

/// The state of one connection.
pub(super) struct Service {
    port: Arc<Port>,
    origin: Arc<Origin>,
    meter: Arc<Meter>,
    /// Nonces issued on this connection and not used yet, oldest first.
    challenges: Mutex<VecDeque<[u8; NONCE_BYTES]>>,
    /// The number of running sessions.
    sessions: watch::Sender<usize>,
}

/// Counts a session until it is dropped.
struct Running(watch::Sender<usize>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Service {
    pub(super) fn new(port: Arc<Port>, origin: Arc<Origin>, meter: Arc<Meter>) -> Service {
        Service {
            port,
            origin,
            meter,
            challenges: Mutex::default(),
            sessions: watch::Sender::new(0),
        }
    }

    /// Resolves when the connection has had no session for the handshake timeout.
    pub(super) async fn expired(&self) {
        let mut sessions = self.sessions.subscribe();
        let mut deadline = self.origin.deadline;
        while *sessions.borrow_and_update() > 0
            || timeout_at(deadline, sessions.changed()).await.is_ok()
        {
            // Cannot fail: `self` holds the sender.
            let _ = sessions.wait_for(|count| *count == 0).await;
            deadline = Instant::now() + HANDSHAKE_TIME;
        }
    }

    /// Consumes the nonce that a call refers to.
    fn take_challenge(&self, headers: &MetadataMap) -> Option<[u8; NONCE_BYTES]> {
        let claimed = headers.get_bin(metadata::CHALLENGE)?.to_bytes().ok()?;
        let mut challenges = self.challenges.lock();
        let at = challenges.iter().position(|nonce| *nonce == *claimed)?;
        challenges.remove(at)
    }

    fn authenticate(
        &self,
        headers: &MetadataMap,
        purpose: Purpose,
    ) -> Result<(Session, PeerWelcome), PeerRefused> {
        let (port, origin) = (&self.port, &self.origin);
        let proven = metadata::get(headers, metadata::HELLO);
        let Some((challenge, proven)) = self.take_challenge(headers).zip(proven) else {
            let reason =
                "the call has no proof of the cluster token for a challenge of this connection";
            port.refused(origin.address, 0, reason);
            return Err(PeerRefused {
                reason: reason.to_owned(),
                ..PeerRefused::default()
            });
        };
        port.authenticate(origin, &challenge, &proven, purpose)
    }

    /// Authenticates a call, without reading its messages, and starts its session.
    fn start(
        &self,
        request: Request<Streaming<Batch>>,
        purpose: Purpose,
    ) -> tonic::Result<Response<Responses>> {
        let (headers, _, requests) = request.into_parts();
        let (session, welcome) = self.authenticate(&headers, purpose).map_err(|refusal| {
            let mut status = Status::unauthenticated(&refusal.reason);
            metadata::put(status.metadata_mut(), metadata::REFUSED, &refusal);
            status
        })?;
        self.meter.authenticated();
        self.sessions.send_modify(|count| *count += 1);
        let (port, running) = (Arc::clone(&self.port), Running(self.sessions.clone()));
        let (responses_tx, responses) = batch::channel();
        // A separate task, so that the session ends when it must even if the caller reads no responses.
        let task = self.port.local.tasks.spawn(async move {
            let _running = running;
            let session = session::run(&port, session, checksum::verified(requests), responses_tx);
            port.stop.run_until_cancelled(session).await
        });
        let failure = stream::once(task).filter_map(async |ended| match ended {
            Ok(Some(Ok(()))) => None,
            Ok(Some(Err(error))) => Some(Err(Status::aborted(error.to_string()))),
            Ok(None) => Some(Err(Status::unavailable("the member is shutting down"))),
            Err(_) => Some(Err(Status::internal("the session panicked"))),
        });
        let keepalive = metadata::text(&headers, metadata::KEEPALIVE);
        let responses = match keepalive.and_then(|millis| millis.parse().ok()) {
            Some(millis) => with_keepalives(responses, millis),
            None => responses,
        };
        let responses = responses.map(checksum::seal).map(Ok).chain(failure);
        let mut response = Response::new(responses.boxed());
        let version = MetadataValue::from_static(env!("CARGO_PKG_VERSION"));
        response.metadata_mut().insert(metadata::VERSION, version);
        metadata::put(response.metadata_mut(), metadata::WELCOME, &welcome);
        Ok(response)
    }
}

/// Adds an empty batch at every interval, until `batches` ends.
fn with_keepalives(mut batches: Outgoing, millis: u64) -> Outgoing {
    let period = Duration::from_millis(millis.clamp(KEEPALIVE_MS_MIN, KEEPALIVE_MS_MAX));
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let merged = stream::poll_fn(move |task| match batches.poll_next_unpin(task) {
        Poll::Pending => ticks.poll_tick(task).map(|_| Some(Vec::new())),
        ready => ready,
    });
    merged.boxed()
}

#[tonic::async_trait]
impl Peer for Service {
    type RaftStream = Responses;
    type HeartbeatsStream = Responses;
    type ForwardStream = Responses;
    type SnapshotStream = Responses;
    type JoinStream = Responses;

    async fn challenge(
        &self,
        _request: Request<ChallengeRequest>,
    ) -> tonic::Result<Response<ChallengeResponse>> {
        let nonce = random::<NONCE_BYTES>()?;
        let mut challenges = self.challenges.lock();
        if challenges.len() == CALLS_MAX as usize {
            challenges.pop_front();
        }
        challenges.push_back(nonce);
        let nonce = nonce.to_vec().into();
        Ok(Response::new(ChallengeResponse { nonce }))
    }

    async fn raft(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        self.start(call, Purpose::Messages)
    }

    async fn heartbeats(
        &self,
        call: Request<Streaming<Batch>>,
    ) -> tonic::Result<Response<Responses>> {
        self.start(call, Purpose::Heartbeats)
    }

    async fn forward(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        self.start(call, Purpose::Requests)
    }

    async fn snapshot(
        &self,
        call: Request<Streaming<Batch>>,
    ) -> tonic::Result<Response<Responses>> {
        self.start(call, Purpose::Snapshot)
    }

    async fn join(&self, call: Request<Streaming<Batch>>) -> tonic::Result<Response<Responses>> {
        self.start(call, Purpose::Join)
    }
}
