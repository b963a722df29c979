//! Requests to one member, over a dedicated connection that opens on first use. Requests are numbered and pipelined;
//! responses arrive in any order.

use super::batch::{self, BATCH_BYTES, BATCH_REQUESTS_MAX, Batch, Item};
use super::connection::{Connection, Local};
use super::handshake::Refused;
use super::route::Destination;
use bytes::Bytes;
use futures::StreamExt;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Capacity of the queue of unsent requests. Client concurrency is limited by a higher layer.
pub(super) const CALLS_MAX: usize = 16_384;
/// Queue slots that client writes leave free for renewals, heartbeats and administration.
pub(super) const CALLS_RESERVED: usize = CALLS_MAX / 8;
/// Maximum unanswered requests per connection.
const IN_FLIGHT_MAX: usize = 16_384;

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request was not sent: there is no connection.
    #[error("the member cannot be reached")]
    NotSent,
    /// The request was not sent: the queue is full.
    #[error("too many requests are queued for the member")]
    Overloaded,
    /// The request may have arrived.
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
    pub(super) local: Arc<Local>,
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
                count = self.calls_rx.recv_many(&mut calls, BATCH_REQUESTS_MAX) => count,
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
            .connect(&self.local, self.node_id, Purpose::Requests);
        let connection = match connecting.await {
            Ok(connection) => connection,
            Err(refused) => return refused,
        };
        let mut in_flight = InFlight::default();
        let ended = self.exchange(connection, calls, &mut in_flight).await;
        in_flight.fail();
        ended.into()
    }

    async fn exchange(
        &mut self,
        connection: Connection,
        calls: &mut Vec<Call>,
        in_flight: &mut InFlight,
    ) -> io::Error {
        let (batches_tx, batches) = batch::channel();
        let mut responses = connection.exchange(batches);
        let mut is_gathering = false;
        loop {
            let has_room = calls.is_empty() && in_flight.calls.len() < IN_FLIGHT_MAX;
            let may_send = !calls.is_empty() && !std::mem::take(&mut is_gathering);
            tokio::select! {
                // First, so that no request is sent on a connection that is known to have ended.
                biased;
                batch = responses.next() => match batch {
                    Some(Ok(batch)) => batch.into_iter().for_each(|item| in_flight.response(item)),
                    Some(Err(error)) => return error,
                    None => return batch::closed(),
                },
                room = batches_tx.reserve(), if may_send => {
                    let Ok(room) = room else { return batch::closed() };
                    let since = std::iter::from_fn(|| self.calls_rx.try_recv().ok());
                    calls.extend(since.take(BATCH_REQUESTS_MAX - calls.len()));
                    let batch = in_flight.add(calls);
                    if !batch.is_empty() {
                        room.send(batch);
                    }
                }
                count = self.calls_rx.recv_many(calls, BATCH_REQUESTS_MAX), if has_room => {
                    if count == 0 {
                        return io::ErrorKind::NotConnected.into();
                    }
                    is_gathering = true;
                }
                // Yield, so that other ready tasks can add requests to the same batch.
                () = tokio::task::yield_now(), if !calls.is_empty() && !may_send => {}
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
    /// Takes the first calls, as many as fit in a batch. Skips those whose caller has given up.
    fn add(&mut self, calls: &mut Vec<Call>) -> Batch {
        let mut bytes = 0;
        let fitting = calls.iter().take_while(|call| {
            let fits = bytes < BATCH_BYTES;
            bytes += call.request.len();
            fits
        });
        let count = fitting.count();
        let mut batch = Vec::with_capacity(count);
        for call in calls.drain(..count) {
            if !call.response_tx.is_closed() {
                self.last += 1;
                self.calls.insert(self.last, call.response_tx);
                let (id, payload) = (self.last, call.request);
                batch.push(Item { id, payload });
            }
        }
        batch
    }

    fn response(&mut self, item: Item) {
        if let Some(response_tx) = self.calls.remove(&item.id) {
            // The caller may have given up.
            let _ = response_tx.send(Ok(item.payload));
        }
    }

    fn fail(self) {
        for (_, response_tx) in self.calls {
            let _ = response_tx.send(Err(RequestError::Unknown));
        }
    }
}
