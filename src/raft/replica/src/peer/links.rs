//! This member's outgoing links. They follow the membership and are fed by the Raft driver.

use super::connection::{Local, Negotiated};
use super::dismissal::{Dismissal, Dismissals};
use super::heartbeats::Heartbeats;
use super::link::{Link, Queue};
use super::requests::{CALLS_MAX, CALLS_RESERVED, Call, RequestError, Requests};
use super::route::{Destination, Fallbacks, LinkState, Route};
use super::snapshot::{Outgoing, Transfers};
use bytes::Bytes;
use consensus::{Message, PeerHandle, Priority};
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use storage::Snapshot;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// One link, for status pages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// The member at the other end.
    pub node_id: u64,
    /// The address of the member at the other end.
    pub address: String,
    /// The state of the link.
    pub state: LinkState,
    /// Messages dropped since startup, for lack of a connection or queue space.
    pub dropped: u64,
    /// The snapshot being sent: bytes sent and estimated total.
    pub snapshot: Option<(u64, u64)>,
}

/// One member's link. Dropping it stops its tasks.
struct Entry {
    queue: Arc<Queue>,
    calls_tx: mpsc::Sender<Call>,
    route: watch::Sender<Route>,
    destination: Destination,
    stop: CancellationToken,
}

impl Entry {
    fn set_route(&self, route: Route) {
        self.route
            .send_if_modified(|known| std::mem::replace(known, route) != *known);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

pub(super) struct Links {
    pub(super) local: Arc<Local>,
    inbox: PeerHandle,
    stop: CancellationToken,
    failed: CancellationToken,
    dismissals: Dismissals,
    entries: Mutex<BTreeMap<u64, Entry>>,
    /// Locked after `entries`.
    fallbacks: Mutex<Fallbacks>,
    transfers: Arc<Transfers>,
}

impl Links {
    pub(super) fn new(local: Arc<Local>, inbox: PeerHandle, stop: CancellationToken) -> Links {
        Links {
            local,
            inbox,
            stop,
            failed: CancellationToken::new(),
            dismissals: Dismissals::default(),
            entries: Mutex::default(),
            fallbacks: Mutex::default(),
            transfers: Arc::default(),
        }
    }

    pub(super) fn set_members(&self, members: &BTreeMap<u64, String>) {
        let mut entries = self.entries.lock();
        let fallbacks = self.fallbacks.lock();
        entries.retain(|id, _| members.contains_key(id));
        let is_member = |id: &u64, _: &mut _| members.contains_key(id);
        self.local.traffic.lock().retain(is_member);
        for (id, address) in members {
            if *id == self.local.settings.node_id {
                continue;
            }
            let route = fallbacks.route(*id, address);
            match entries.get(id) {
                Some(entry) => entry.set_route(route),
                None => {
                    entries.insert(*id, self.start(*id, route, &fallbacks.own));
                }
            }
        }
    }

    pub(super) fn set_fallbacks(&self, own: &str, configured: BTreeMap<u64, Vec<String>>) {
        self.reroute(|fallbacks| {
            own.clone_into(&mut fallbacks.own);
            fallbacks.configured = configured;
        });
    }

    /// Notes the address that a member gave when it connected.
    pub(super) fn advertise(&self, member: u64, address: String) {
        self.reroute(|fallbacks| fallbacks.advertise(member, address));
    }

    fn reroute(&self, change: impl FnOnce(&mut Fallbacks)) {
        let entries = self.entries.lock();
        let mut fallbacks = self.fallbacks.lock();
        change(&mut fallbacks);
        for (id, entry) in entries.iter() {
            let route = fallbacks.route(*id, &entry.route.borrow().recorded);
            entry.set_route(route);
        }
    }

    fn start(&self, node_id: u64, route: Route, own_address: &str) -> Entry {
        let stop = self.stop.child_token();
        let (route_tx, route_rx) = watch::channel(route);
        let (state_tx, state_rx) = watch::channel(LinkState::Connecting);
        let (reached_tx, reached_rx) = watch::channel(None);
        let destination = Destination {
            route: route_rx.clone(),
            state: state_rx,
            reached: reached_rx,
        };
        let (calls_tx, calls_rx) = mpsc::channel(CALLS_MAX);
        let queue = Arc::new(Queue::default());
        let link = Link {
            node_id,
            local: Arc::clone(&self.local),
            queue: Arc::clone(&queue),
            own_address: own_address.to_owned(),
            route: route_rx,
            reached: reached_tx,
            state: state_tx,
            inbox: self.inbox.clone(),
            stop: stop.clone(),
            dismissals: self.dismissals.clone(),
            logged: Mutex::default(),
        };
        let requests = Requests {
            node_id,
            local: Arc::clone(&self.local),
            destination: destination.clone(),
            calls_rx,
            stop: stop.clone(),
        };
        let heartbeats = Heartbeats {
            node_id,
            local: Arc::clone(&self.local),
            destination: destination.clone(),
            newest: queue.heartbeat.subscribe(),
            stop: stop.clone(),
        };
        self.spawn(link.run());
        self.spawn(heartbeats.run());
        self.spawn(requests.run());
        Entry {
            queue,
            calls_tx,
            route: route_tx,
            destination,
            stop,
        }
    }

    /// Spawns a task whose panic fails the whole transport, which is better than silently losing a link.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let failed = self.failed.clone();
        self.local.tasks.spawn(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                failed.cancel();
            }
        });
    }

    /// Resolves when such a task has panicked. Cancel-safe.
    pub(super) async fn failed(&self) {
        self.failed.cancelled().await;
    }

    /// Resolves when a member has dismissed this server. Cancel-safe.
    pub(super) async fn dismissed(&self) -> Dismissal {
        self.dismissals.next().await
    }

    pub(super) fn status(&self) -> Vec<LinkStatus> {
        let entries = self.entries.lock();
        let status = entries.iter().map(|(id, entry)| LinkStatus {
            node_id: *id,
            address: entry.destination.address(),
            state: entry.destination.state.borrow().clone(),
            dropped: entry.queue.dropped(),
            snapshot: self.transfers.of(*id),
        });
        status.collect()
    }

    pub(super) fn negotiated(&self, member: u64) -> Option<Negotiated> {
        self.entries.lock().get(&member)?.destination.negotiated()
    }

    /// Sends a snapshot on a connection of its own; false if the member is not known.
    fn send_snapshot(&self, message: Message, snapshot: Snapshot) -> bool {
        let node_id = message.to();
        let entries = self.entries.lock();
        let Some(entry) = entries.get(&node_id) else {
            return false;
        };
        let outgoing = Outgoing {
            node_id,
            destination: entry.destination.clone(),
            local: Arc::clone(&self.local),
            inbox: self.inbox.clone(),
            transfers: Arc::clone(&self.transfers),
            message,
            snapshot,
        };
        let stop = entry.stop.clone();
        let inbox = self.inbox.clone();
        self.local.tasks.spawn(async move {
            tokio::select! {
                () = outgoing.run() => {}
                // The member was removed, or this node stops.
                () = stop.cancelled() => inbox.snapshot_sent(node_id, false).await,
            }
        });
        true
    }

    pub(super) fn request(
        &self,
        to: u64,
        priority: Priority,
        request: Bytes,
    ) -> oneshot::Receiver<Result<Bytes, RequestError>> {
        let (response_tx, response_rx) = oneshot::channel();
        let call = Call {
            request,
            response_tx,
        };
        let entries = self.entries.lock();
        let is_crowded = |entry: &Entry| {
            priority == Priority::Ordinary && entry.calls_tx.capacity() <= CALLS_RESERVED
        };
        let refused = match entries.get(&to) {
            Some(entry) if is_crowded(entry) => Some((call, RequestError::Overloaded)),
            Some(entry) => entry
                .calls_tx
                .try_send(call)
                .err()
                .map(|error| match error {
                    mpsc::error::TrySendError::Full(call) => (call, RequestError::Overloaded),
                    mpsc::error::TrySendError::Closed(call) => (call, RequestError::NotSent),
                }),
            None => Some((call, RequestError::NotSent)),
        };
        if let Some((call, error)) = refused {
            // Cannot fail: the receiver is still in scope.
            let _ = call.response_tx.send(Err(error));
        }
        response_rx
    }
}

/// The Raft driver's handle for queueing messages.
pub struct Sender {
    links: Arc<Links>,
}

impl Sender {
    pub(super) fn new(links: Arc<Links>) -> Sender {
        Sender { links }
    }
}

impl Sender {
    /// Sends a snapshot on its own connection and reports the result to the group. False if the member is unknown.
    pub fn send_snapshot(&self, message: Message, snapshot: Snapshot) -> bool {
        self.links.send_snapshot(message, snapshot)
    }

    pub(crate) fn queue_bytes_max(&self) -> usize {
        self.links.local.settings.queue_bytes_max
    }

    /// Queues messages for their receivers. Messages to unknown members are dropped.
    pub fn send_all(&self, messages: Vec<Message>) {
        let entries = self.links.entries.lock();
        let bytes_max = self.queue_bytes_max();
        // Messages come grouped by receiver; each group wakes its link once, and is reported lost once.
        let mut group = None;
        for message in messages {
            let to = message.to();
            let Some(entry) = entries.get(&to) else {
                continue;
            };
            let mut lost = match group.take() {
                Some((id, lost)) if id == to => lost,
                former => {
                    self.finish(&entries, former);
                    false
                }
            };
            lost |= !entry.queue.push(message, bytes_max);
            group = Some((to, lost));
        }
        self.finish(&entries, group);
    }

    /// Wakes a receiver's link after a group of messages, and reports it unreachable if any were dropped.
    fn finish(&self, entries: &BTreeMap<u64, Entry>, group: Option<(u64, bool)>) {
        let Some((to, lost)) = group else { return };
        if let Some(entry) = entries.get(&to) {
            entry.queue.wake();
        }
        if lost {
            self.links.inbox.unreachable(to);
        }
    }
}
