//! Requests to one member, over a dedicated connection that opens on first use. Requests are numbered and pipelined;
//! responses arrive in any order.

use super::frame::{self, FRAME_BYTES_MAX, REQUEST, RESPONSE};
use super::handshake::Refused;
use super::route::Destination;
use super::settings::Settings;
use crate::socket::Socket;
use bytes::{Bytes, BytesMut};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use tokio::io::AsyncRead;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Capacity of the queue of unsent requests. Client concurrency is limited by a higher layer.
pub(super) const CALLS_MAX: usize = 16_384;
/// Queue slots that client writes leave free for renewals, heartbeats and administration.
pub(super) const CALLS_RESERVED: usize = CALLS_MAX / 8;
/// Maximum requests per write.
const BATCH_MAX: usize = 1024;
/// Maximum unanswered requests per connection.
const IN_FLIGHT_MAX: usize = 16_384;

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Not sent: there is no connection.
    #[error("the member cannot be reached")]
    NotSent,
    /// Not sent: the queue is full.
    #[error("too many requests are queued for the member")]
    Overloaded,
    /// It may have arrived.
    #[error("the connection broke before the response")]
    Unknown,
}

pub(super) type ResponseTx = oneshot::Sender<Result<Bytes, RequestError>>;

/// One request.
pub(super) struct Call {
    pub(super) request: Bytes,
    pub(super) response_tx: ResponseTx,
}

/// The state of the request task.
pub(super) struct Requests {
    pub(super) node_id: u64,
    pub(super) settings: Arc<Settings>,
    pub(super) destination: Destination,
    pub(super) calls_rx: mpsc::Receiver<Call>,
    pub(super) stop: CancellationToken,
}

impl Requests {
    /// Runs until stopped.
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        let mut calls = Vec::new();
        loop {
            // Connect only once there is a request.
            let count = tokio::select! {
                () = stop.cancelled() => return,
                count = self.calls_rx.recv_many(&mut calls, BATCH_MAX) => count,
            };
            if count == 0 {
                return;
            }
            let ended = tokio::select! {
                () = stop.cancelled() => return,
                ended = self.serve(&mut calls) => ended,
            };
            let address = self.destination.address();
            log::debug!(target: super::LOG_TARGET, "requests to node {} at {address}: {ended}", self.node_id);
            refuse(&mut calls);
            while let Ok(call) = self.calls_rx.try_recv() {
                calls.push(call);
                refuse(&mut calls);
            }
        }
    }

    /// Connects and serves until the connection ends. Unanswered requests then have an unknown outcome; those left in
    /// `calls` were not sent.
    async fn serve(&mut self, calls: &mut Vec<Call>) -> Refused {
        let connecting = self
            .destination
            .connect(&self.settings, self.node_id, Purpose::Requests);
        let mut stream = match connecting.await {
            Ok(stream) => stream,
            Err(refused) => return refused,
        };
        let mut in_flight = InFlight::default();
        let ended = self.exchange(&mut stream, calls, &mut in_flight).await;
        in_flight.fail();
        ended.into()
    }

    async fn exchange(
        &mut self,
        stream: &mut Socket,
        calls: &mut Vec<Call>,
        in_flight: &mut InFlight,
    ) -> io::Error {
        let mut revoked = self.settings.revocation(stream);
        let (incoming, mut outgoing) = stream.split();
        let mut incoming = frame::buffered(incoming);
        let mut reader = Reader::default();
        let mut buffer = BytesMut::new();
        let (mut is_sent, mut gathers) = (true, false);
        loop {
            if !std::mem::take(&mut gathers) && !calls.is_empty() {
                let room = BATCH_MAX.saturating_sub(calls.len());
                let since = std::iter::from_fn(|| self.calls_rx.try_recv().ok());
                for call in calls.drain(..).chain(since.take(room)) {
                    in_flight.add(call, &mut buffer);
                }
                is_sent = false;
            }
            let is_gathering = !calls.is_empty();
            let has_room = is_sent && !is_gathering && in_flight.calls.len() < IN_FLIGHT_MAX;
            tokio::select! {
                // Write while reading: a member that cannot send its responses stops reading requests.
                sent = frame::send_on(&mut outgoing, &mut buffer), if !is_sent => match sent {
                    Ok(()) => is_sent = true,
                    Err(error) => return error,
                },
                () = &mut revoked => {
                    return io::Error::other("the member's certificate was revoked");
                }
                response = reader.response(&mut incoming) => match response {
                    Ok(Some((number, response))) => in_flight.response(number, response),
                    Ok(None) => return io::ErrorKind::UnexpectedEof.into(),
                    Err(error) => return error,
                },
                count = self.calls_rx.recv_many(calls, BATCH_MAX), if has_room => {
                    if count == 0 {
                        return io::ErrorKind::NotConnected.into();
                    }
                    gathers = true;
                }
                // Yield, so that other ready tasks can add requests to the same write.
                () = tokio::task::yield_now(), if is_gathering => {}
            }
        }
    }
}

fn refuse(calls: &mut Vec<Call>) {
    for call in calls.drain(..) {
        let _ = call.response_tx.send(Err(RequestError::NotSent));
    }
}

#[derive(Default)]
struct InFlight {
    calls: HashMap<u64, ResponseTx>,
    last: u64,
}

impl InFlight {
    fn add(&mut self, call: Call, buffer: &mut BytesMut) {
        if call.response_tx.is_closed() {
            return;
        }
        self.last += 1;
        frame::put_numbered(buffer, REQUEST, self.last, &call.request);
        self.calls.insert(self.last, call.response_tx);
    }

    fn response(&mut self, number: u64, response: Bytes) {
        if let Some(response_tx) = self.calls.remove(&number) {
            // The caller may have given up.
            let _ = response_tx.send(Ok(response));
        }
    }

    fn fail(self) {
        for (_, response_tx) in self.calls {
            let _ = response_tx.send(Err(RequestError::Unknown));
        }
    }
}

/// Reads responses. Keeps a partial frame, so reading is cancel-safe.
#[derive(Default)]
struct Reader {
    partial: frame::Partial,
}

impl Reader {
    async fn response<R>(&mut self, stream: &mut R) -> io::Result<Option<(u64, Bytes)>>
    where
        R: AsyncRead + Unpin,
    {
        let Some(frame) = self.partial.read(stream, FRAME_BYTES_MAX).await? else {
            return Ok(None);
        };
        if frame.kind != RESPONSE {
            return Err(frame::malformed("expected a response frame"));
        }
        frame::numbered(frame.body).map(Some)
    }
}
