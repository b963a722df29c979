//! The interface between the driver and the transport: a sink for outgoing messages and a bounded inbox for incoming
//! ones.

use crate::core::{Message, StepError};
use storage::{Snapshot, StagedSnapshot};
use tokio::sync::{mpsc, oneshot};

/// Capacity of the inbox, in batches (one per peer frame). The transport waits when it is full, which applies
/// backpressure to the sender.
const INBOX_MAX: usize = 256;

/// Sends messages to other members. Called by the driver, so implementations must not block.
pub trait Peers: Send + 'static {
    /// Sends messages to their receivers. Dropping messages is safe, and is reported with [`PeerHandle::unreachable`].
    fn send(&mut self, messages: Vec<Message>);

    /// Sends a message with its snapshot. The outcome must always be reported with [`PeerHandle::snapshot_sent`],
    /// unless this returns false because the transfer was not started.
    fn send_snapshot(&mut self, message: Message, snapshot: Snapshot) -> bool;

    /// The bytes that can wait for one member before messages are dropped, if known. A leader keeps less in flight.
    fn queue_bytes_max(&self) -> Option<usize> {
        None
    }
}

/// A [`Peers`] implementation that drops everything, for a single-member group.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn send(&mut self, _messages: Vec<Message>) {}

    fn send_snapshot(&mut self, _message: Message, _snapshot: Snapshot) -> bool {
        false
    }
}

/// Messages and reports from the transport.
#[derive(Debug)]
pub(crate) enum Inbound {
    Messages(Vec<Message>),
    Unreachable(u64),
    SnapshotSent { to: u64, delivered: bool },
    Snapshot(Box<ReceivedSnapshot>),
}

/// A received snapshot, and the channel for its installation result.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    pub(crate) message: Message,
    pub(crate) staged: StagedSnapshot,
    pub(crate) reply_tx: InstallTx,
}

/// Sends the installation result to the transport.
pub(crate) type InstallTx = oneshot::Sender<Result<(), InstallError>>;

/// Why a snapshot was not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InstallError {
    /// The group rejected it; the staged data is discarded.
    #[error("the snapshot was refused")]
    Refused(#[from] StepError),
    /// The group has stopped.
    #[error(transparent)]
    Ended(#[from] Ended),
}

/// The transport's end of the inbox; cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerHandle {
    inbox_tx: mpsc::Sender<Inbound>,
}

/// The driver's end of the inbox; goes into [`Links`].
#[derive(Debug)]
pub struct PeerInbox {
    pub(crate) inbox_rx: mpsc::Receiver<Inbound>,
}

impl PeerInbox {
    /// The next batch of messages, for transport tests that run without a group. `None` once all handles are dropped.
    #[doc(hidden)]
    pub async fn next_batch(&mut self) -> Option<Vec<Message>> {
        loop {
            if let Inbound::Messages(messages) = self.inbox_rx.recv().await? {
                return Some(messages);
            }
        }
    }

    /// Drains the inbox and returns whether it held no messages.
    #[doc(hidden)]
    pub fn is_empty(&mut self) -> bool {
        std::iter::from_fn(|| self.inbox_rx.try_recv().ok())
            .all(|inbound| !matches!(inbound, Inbound::Messages(_)))
    }
}

/// How a group is connected to its other members.
pub struct Links {
    /// Where messages go.
    pub peers: Box<dyn Peers>,
    /// Where messages arrive.
    pub inbox: PeerInbox,
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").finish_non_exhaustive()
    }
}

impl Links {
    /// Links for a single-member group.
    pub fn none() -> Links {
        let (_, inbox) = peer_channel();
        Links {
            peers: Box::new(NoPeers),
            inbox,
        }
    }
}

/// The group has stopped and accepts no more messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the group has ended")]
pub struct Ended;

/// Creates an inbox, with one end for the transport and one for the group.
pub fn peer_channel() -> (PeerHandle, PeerInbox) {
    let (inbox_tx, inbox_rx) = mpsc::channel(INBOX_MAX);
    (PeerHandle { inbox_tx }, PeerInbox { inbox_rx })
}

impl PeerHandle {
    /// Delivers the messages of one peer frame, waiting while the inbox is full. The group validates them. Cancel-safe:
    /// a cancelled call delivers nothing.
    ///
    /// # Errors
    /// [`Ended`] if the group has stopped.
    pub async fn deliver(&self, messages: Vec<Message>) -> Result<(), Ended> {
        let sent = self.inbox_tx.send(Inbound::Messages(messages)).await;
        sent.map_err(|_| Ended)
    }

    /// Delivers without waiting. Returns false if the inbox is full or closed.
    pub fn try_deliver(&self, messages: Vec<Message>) -> bool {
        self.inbox_tx.try_send(Inbound::Messages(messages)).is_ok()
    }

    /// Reports that messages to a member were lost. Only a hint, so it is dropped if the inbox is full.
    pub fn unreachable(&self, node_id: u64) {
        let _ = self.inbox_tx.try_send(Inbound::Unreachable(node_id));
    }

    /// Reports the outcome of a snapshot transfer; `delivered` means installed or not needed. Waits while the inbox is
    /// full, because losing this report would stall replication to the member for a long time.
    pub async fn snapshot_sent(&self, to: u64, delivered: bool) {
        // A stopped group does not need the report.
        let report = Inbound::SnapshotSent { to, delivered };
        let _ = self.inbox_tx.send(report).await;
    }

    /// Delivers a snapshot message with its staged data, and returns once it is installed or found unnecessary.
    /// Dropping the future does not cancel the installation.
    ///
    /// # Errors
    /// [`InstallError`]; the state is unchanged.
    pub async fn install(
        &self,
        message: Message,
        staged: StagedSnapshot,
    ) -> Result<(), InstallError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let arrival = Box::new(ReceivedSnapshot {
            message,
            staged,
            reply_tx,
        });
        let sent = self.inbox_tx.send(Inbound::Snapshot(arrival)).await;
        sent.map_err(|_| Ended)?;
        reply_rx.await.unwrap_or(Err(Ended.into()))
    }
}
