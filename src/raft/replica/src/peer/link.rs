//! The one-way Raft message link to one member. Connects, reconnects and drains the queue. Messages queued while
//! disconnected are dropped, since Raft retransmits.

use super::LOG_TARGET;
use super::backoff::Backoff;
use super::batch::{self, BATCH_BYTES, Batch};
use super::callback::CALLBACKS_MAX;
use super::connection::{Connection, Local};
use super::dial::Call;
use super::dismissal::Dismissals;
use super::handshake::Refused;
use super::route::LinkState;
use super::route::{Reached, Route};
use consensus::{Message, PeerHandle};
use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum distinct failure reasons remembered for log deduplication.
const REASONS_MAX: usize = 32;
/// How long a member that has connected to this one is dialed before it is asked to call back.
const DIRECT_HEAD_START: Duration = Duration::from_millis(250);
/// Once this many bytes have waited in a queue, its heartbeats are [copied](super::heartbeats).
const BUSY_BYTES: usize = 64 << 10;
/// Heartbeats are copied for this long afterwards. The connection's window takes about as long on a link of 1 Mbit/s.
const BUSY_TIME: Duration = Duration::from_secs(60);

/// Outgoing messages for one member, limited in bytes.
#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    arrived: Notify,
    /// The newest heartbeat that was queued while the link was busy.
    pub(super) heartbeat: watch::Sender<Option<Message>>,
}

#[derive(Default)]
struct Waiting {
    /// Each with its encoded size.
    messages: VecDeque<(Message, usize)>,
    bytes: usize,
    connected: bool,
    dropped: u64,
    /// Until when heartbeats may be delayed by other messages.
    busy_until: Option<Instant>,
}

impl Queue {
    /// Adds a message; false if it was dropped.
    pub(super) fn push(&self, message: Message, bytes_max: usize) -> bool {
        let mut waiting = self.waiting.lock();
        let bytes = message.encoded_len();
        if waiting.bytes + bytes >= BUSY_BYTES {
            waiting.busy_until = Some(Instant::now() + BUSY_TIME);
        }
        if message.is_heartbeat()
            && waiting
                .busy_until
                .is_some_and(|until| Instant::now() < until)
        {
            self.heartbeat.send_replace(Some(message.clone()));
        }
        // An empty queue accepts any message, or one above the limit could never be sent.
        let is_full = waiting.bytes > 0 && waiting.bytes + bytes > bytes_max;
        if !waiting.connected || is_full {
            waiting.dropped += 1;
            return false;
        }
        waiting.bytes += bytes;
        waiting.messages.push_back((message, bytes));
        true
    }

    /// Wakes the link after messages were added.
    pub(super) fn wake(&self) {
        self.arrived.notify_one();
    }

    /// Messages dropped since the start.
    pub(super) fn dropped(&self) -> u64 {
        self.waiting.lock().dropped
    }

    fn set_connected(&self, connected: bool) {
        let mut waiting = self.waiting.lock();
        let dropped = waiting.dropped + waiting.messages.len() as u64;
        *waiting = Waiting {
            connected,
            dropped,
            ..Waiting::default()
        };
    }

    /// Takes messages for one batch; waits for the first one. Cancel-safe.
    async fn batch(&self) -> Batch {
        let mut batch = Vec::new();
        loop {
            {
                let mut waiting = self.waiting.lock();
                let mut batch_bytes = 0;
                while batch_bytes < BATCH_BYTES
                    && let Some((message, bytes)) = waiting.messages.pop_front()
                {
                    waiting.bytes -= bytes;
                    batch_bytes += bytes;
                    batch.push((message, bytes));
                }
            }
            if !batch.is_empty() {
                return batch::encode_messages(&batch);
            }
            self.arrived.notified().await;
        }
    }
}

/// The state of a link's task.
pub(super) struct Link {
    pub(super) node_id: u64,
    pub(super) local: Arc<Local>,
    pub(super) queue: Arc<Queue>,
    /// The address that this node advertises; empty for none.
    pub(super) own_address: String,
    pub(super) route: watch::Receiver<Route>,
    pub(super) reached: watch::Sender<Option<Reached>>,
    pub(super) state: watch::Sender<LinkState>,
    pub(super) inbox: PeerHandle,
    pub(super) stop: CancellationToken,
    /// Receives dismissals from the member.
    pub(super) dismissals: Dismissals,
    /// Failures logged since the last successful connection.
    pub(super) logged: Mutex<BTreeSet<String>>,
}

/// What the attempts at the addresses of one member share.
#[derive(Default)]
struct Search {
    /// Held during a handshake: the member keeps only the newest connection of a link, so there must not be two.
    turn: tokio::sync::Mutex<()>,
    /// Cancelled when the recorded address has failed.
    fall_back: CancellationToken,
}

impl Search {
    async fn connect(
        &self,
        call: &Call<'_>,
        sockets: &[SocketAddr],
    ) -> Result<(Connection, SocketAddr), Refused> {
        let stream = call.open(sockets).await?;
        let _turn = self.turn.lock().await;
        call.handshake(stream).await
    }
}

impl Link {
    /// Runs until stopped.
    pub(super) async fn run(self) {
        self.stop.run_until_cancelled(self.work()).await;
    }

    async fn work(&self) {
        let node_id = self.node_id;
        let mut backoff = Backoff::new(self.local.settings.node_id, node_id);
        let mut routes = self.route.clone();
        // Once the recorded address has worked, the configuration that was read at the start is older than it.
        let mut is_confirmed = false;
        loop {
            let mut route = routes.borrow_and_update().clone();
            if is_confirmed {
                route.configured.clear();
            }
            let (connection, reached) = tokio::select! {
                found = self.search(&route, &mut backoff) => found,
                changed = routes.changed() => if changed.is_ok() { continue } else { return },
            };
            let (address, connected_at) = (reached.address.clone(), Instant::now());
            let socket = reached.socket;
            if socket.is_none() {
                log::info!(target: LOG_TARGET, "connected to node {node_id} by a callback, since {address} does not respond");
            } else if address == route.recorded {
                is_confirmed = true;
                log::info!(target: LOG_TARGET, "connected to node {node_id} at {address}");
            } else {
                let recorded = &route.recorded;
                log::info!(target: LOG_TARGET, "connected to node {node_id} at {address} instead of {recorded}");
            }
            self.logged.lock().clear();
            self.reached.send_replace(Some(reached));
            self.queue.set_connected(true);
            self.state.send_replace(LinkState::Connected);
            let ended = self.send(connection, socket).await.to_string();
            backoff.connected(Instant::now().duration_since(connected_at));
            self.inbox.unreachable(node_id);
            self.queue.set_connected(false);
            self.warn(&address, &ended);
            self.state.send_replace(LinkState::Failed(ended));
            tokio::select! {
                () = sleep(backoff.failed()) => {}
                changed = routes.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Tries the recorded address and, once that has failed, the others alongside it, until one connects.
    async fn search(&self, route: &Route, backoff: &mut Backoff) -> (Connection, Reached) {
        let search = &Search::default();
        let recorded = self.retry(&route.recorded, backoff, search, |reason| {
            self.state.send_replace(LinkState::Failed(reason));
            search.fall_back.cancel();
        });
        let fallbacks = route.advertised.iter().chain(&route.configured);
        let mut attempts = FuturesUnordered::new();
        for address in fallbacks {
            attempts.push(async move {
                search.fall_back.cancelled().await;
                let mut backoff = Backoff::new(self.local.settings.node_id, self.node_id);
                self.retry(address, &mut backoff, search, drop).await
            });
        }
        tokio::select! {
            found = recorded => found,
            Some(found) = attempts.next() => found,
            found = self.call_back(&route.recorded, search) => found,
        }
    }

    /// Asks the member to call back while it is connected to this one, until that succeeds.
    async fn call_back(&self, address: &str, search: &Search) -> (Connection, Reached) {
        let mut call = Call::new(&self.local, self.node_id, Purpose::Messages);
        (call.own_address, call.is_callback) = (&self.own_address, true);
        let mut backoff = Backoff::new(self.local.settings.node_id, self.node_id);
        loop {
            self.local.callbacks.available(self.node_id).await;
            sleep(DIRECT_HEAD_START).await;
            let attempt = tokio::select! {
                attempt = search.connect(&call, &[]) => attempt,
                // The request went to a process that is gone.
                () = self.local.callbacks.reconnected(self.node_id) => continue,
            };
            match attempt {
                Ok((connection, _)) => {
                    let reached = Reached {
                        address: address.to_owned(),
                        socket: None,
                        negotiated: connection.negotiated.clone(),
                    };
                    return (connection, reached);
                }
                Err(refused) => {
                    log::debug!(target: LOG_TARGET, "a callback of node {}: {refused}", self.node_id);
                    sleep(backoff.refused()).await;
                }
            }
        }
    }

    /// Tries one address until it connects, and passes the reason for each failure to `failed`.
    async fn retry(
        &self,
        address: &str,
        backoff: &mut Backoff,
        search: &Search,
        failed: impl Fn(String),
    ) -> (Connection, Reached) {
        let mut call = Call::new(&self.local, self.node_id, Purpose::Messages);
        call.own_address = &self.own_address;
        // The first attempt goes where the last connection went: a lookup may take longer than an election timeout.
        let mut last = self.reached.borrow().clone();
        loop {
            let attempt = async {
                let last = last.take().filter(|last| last.address == address);
                let sockets = match last.and_then(|last| last.socket) {
                    Some(socket) => vec![socket],
                    None => network::lookup(address).await?,
                };
                search.connect(&call, &sockets).await
            };
            let refused = match attempt.await {
                Ok((connection, socket)) => {
                    let reached = Reached {
                        address: address.to_owned(),
                        socket: Some(socket),
                        negotiated: connection.negotiated.clone(),
                    };
                    return (connection, reached);
                }
                Err(refused) => refused,
            };
            let wait = match &refused {
                Refused::Io(_) | Refused::Outdated(_) => backoff.failed(),
                Refused::Dismissed { dismissal, .. } => {
                    self.dismissals.notify(*dismissal);
                    backoff.refused()
                }
                Refused::ByPeer(_) | Refused::ByUs(_) => backoff.refused(),
            };
            let reason = refused.to_string();
            self.warn(address, &reason);
            failed(reason);
            // A member that connects to this one is probably reachable again.
            let _ = timeout(wait, self.local.callbacks.reconnected(self.node_id)).await;
        }
    }

    /// Logs each address and reason once per outage, even if reasons alternate because the member keeps restarting.
    fn warn(&self, address: &str, reason: &str) {
        let line = format!(
            "no connection to node {} at {address}: {reason}",
            self.node_id
        );
        if should_log(&mut self.logged.lock(), &line) {
            log::warn!(target: LOG_TARGET, "{line}");
        }
    }

    /// Sends until the connection ends, and calls the member back at `socket` when it asks.
    async fn send(&self, connection: Connection, socket: Option<SocketAddr>) -> io::Error {
        // The connection takes batches straight from the queue, which saves a wakeup for each.
        let batches = stream::unfold(Arc::clone(&self.queue), |queue| async {
            Some((queue.batch().await, queue))
        });
        let answer = |request| async move {
            let call = Call::new(&self.local, self.node_id, Purpose::Messages);
            let answered = match call.open(socket.as_slice()).await {
                Ok(stream) => self.local.callbacks.answer(request, stream).await,
                Err(error) => Err(error),
            };
            if let Err(error) = answered {
                log::debug!(target: LOG_TARGET, "call node {} back: {error}", self.node_id);
            }
            Ok(())
        };
        let requests = connection.exchange(batches.boxed());
        let ended = requests.try_for_each_concurrent(CALLBACKS_MAX, answer);
        ended.await.err().unwrap_or_else(batch::closed)
    }
}

/// Whether a reason should be logged: it is new, and there is room to remember it.
fn should_log(logged: &mut BTreeSet<String>, reason: &str) -> bool {
    logged.len() < REASONS_MAX && logged.insert(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternating_reasons_are_logged_once() {
        let mut logged = BTreeSet::new();
        let count_logged = |reasons: &[&str], logged: &mut BTreeSet<String>| {
            let reasons = reasons.iter();
            reasons.filter(|reason| should_log(logged, reason)).count()
        };
        assert_eq!(count_logged(&["a", "b", "a", "b", "b"], &mut logged), 2);
        let generated: Vec<String> = (0..1000).map(|number| number.to_string()).collect();
        let generated: Vec<&str> = generated.iter().map(String::as_str).collect();
        assert_eq!(count_logged(&generated, &mut logged), REASONS_MAX - 2);
    }
}
