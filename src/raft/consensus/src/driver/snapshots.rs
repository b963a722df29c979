//! The driver's snapshot state: snapshots taken for peers, in transit, or being installed here. The core decides what
//! happens when, and the transport moves the data.

use crate::clock::Stopwatch;
use crate::core::{Core, Message};
use crate::handle::Shared;
use crate::maintenance::Task;
use crate::peers::{InstallTx, Peers, ReceivedSnapshot};
use crate::status::{SnapshotDirection, SnapshotTransfer};
use crossbeam_channel::Sender;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{Snapshot, StagedSnapshot};

/// A snapshot in transit.
struct Sending {
    since: Stopwatch,
    index: u64,
    bytes: u64,
}

/// A snapshot that is being installed.
struct Installing {
    since: Stopwatch,
    from: u64,
    index: u64,
    bytes: u64,
    /// Held until it is passed to the log writer.
    staged: Option<StagedSnapshot>,
    reply_tx: InstallTx,
}

pub(super) struct Snapshots {
    tasks_tx: Sender<Task>,
    /// Snapshots waiting for their message, by receiver.
    taken: BTreeMap<u64, Snapshot>,
    sending: BTreeMap<u64, Sending>,
    installing: Option<Installing>,
    last: Option<SnapshotTransfer>,
    /// Length of a tick.
    tick: Duration,
    /// Holds the snapshot counters.
    shared: Arc<Shared>,
}

impl Snapshots {
    pub(super) fn new(tasks_tx: Sender<Task>, tick: Duration, shared: &Arc<Shared>) -> Snapshots {
        Snapshots {
            tasks_tx,
            taken: BTreeMap::new(),
            sending: BTreeMap::new(),
            installing: None,
            last: None,
            tick,
            shared: Arc::clone(shared),
        }
    }

    /// The last snapshot that was delivered or installed.
    pub(super) fn last(&self) -> Option<SnapshotTransfer> {
        self.last
    }

    /// Whether a snapshot is being installed.
    pub(super) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Receivers of the snapshots in transit.
    pub(super) fn receivers(&self) -> Vec<u64> {
        self.sending.keys().copied().collect()
    }

    /// Requests a snapshot for a member from the maintenance thread.
    pub(super) fn wanted(&mut self, core: &mut Core, to: u64) {
        if self.tasks_tx.try_send(Task::Snapshot { to }).is_err() {
            core.snapshot_not_taken(to);
        }
    }

    /// Handles the result of taking a snapshot.
    pub(super) fn taken(&mut self, core: &mut Core, to: u64, snapshot: Option<Snapshot>) {
        let Some(snapshot) = snapshot else {
            return core.snapshot_not_taken(to);
        };
        if core.snapshot_taken(to, snapshot.applied(), snapshot.conf_state()) {
            self.taken.insert(to, snapshot);
        }
    }

    /// Sends the snapshot that belongs to `message`.
    pub(super) fn send(&mut self, core: &mut Core, peers: &mut dyn Peers, message: Message) {
        let to = message.to();
        let index = message.snapshot().map_or(0, |position| position.index);
        let snapshot = self.taken.remove(&to);
        let Some(snapshot) = snapshot.filter(|snapshot| snapshot.applied().index == index) else {
            return core.snapshot_sent(to, false);
        };
        let sending = Sending {
            since: Stopwatch::start(),
            index,
            bytes: snapshot.bytes(),
        };
        if peers.send_snapshot(message, snapshot) {
            ::log::info!(target: "raft", "sending node {to} a snapshot at entry {index}, about {} bytes", sending.bytes);
            self.sending.insert(to, sending);
        } else {
            core.snapshot_sent(to, false);
        }
    }

    /// Handles the transport's report on a transfer.
    pub(super) fn sent(&mut self, core: &mut Core, to: u64, delivered: bool) {
        core.snapshot_sent(to, delivered);
        let Some(sending) = self.sending.remove(&to) else {
            return;
        };
        let took = sending.since.elapsed();
        let counters = &self.shared.counters.snapshots_sent;
        if !delivered {
            counters.failed();
            let (failures, ticks) = core.snapshot_rest(to);
            let backoff = self.tick * ticks;
            ::log::warn!(target: "raft", "snapshot transfer to node {to} failed ({failures} in a row); retrying in {backoff:?}");
            return;
        }
        ::log::info!(target: "raft", "node {to} has installed the snapshot at entry {} after {took:?}", sending.index);
        counters.installed(sending.bytes, took);
        self.last = Some(SnapshotTransfer {
            direction: SnapshotDirection::Sent { to },
            index: sending.index,
            bytes: sending.bytes,
            took,
        });
    }

    /// Handles a received and staged snapshot.
    pub(super) fn arrived(&mut self, core: &mut Core, arrival: ReceivedSnapshot) {
        let ReceivedSnapshot {
            message,
            staged,
            reply_tx,
        } = arrival;
        let from = message.from();
        let (index, bytes) = (staged.applied().index, staged.bytes());
        let stepped = core.step_snapshot(message, staged.applied(), staged.conf_state());
        let result = match stepped {
            Ok(true) => {
                ::log::info!(target: "raft", "installing a snapshot of node {from} at entry {index}");
                self.installing = Some(Installing {
                    since: Stopwatch::start(),
                    from,
                    index,
                    bytes,
                    staged: Some(staged),
                    reply_tx,
                });
                return;
            }
            Ok(false) => Ok(()),
            Err(error) => {
                ::log::warn!(target: "raft", "rejected a snapshot from node {from}: {error}");
                Err(error.into())
            }
        };
        self.shared.counters.snapshots_received.failed();
        // The sender may have given up.
        let _ = reply_tx.send(result);
    }

    /// Takes the staged data of the snapshot being installed.
    pub(super) fn take_staged(&mut self) -> Option<StagedSnapshot> {
        self.installing.as_mut()?.staged.take()
    }

    /// Handles a completed installation.
    pub(super) fn installed(&mut self) {
        let Some(installing) = self.installing.take() else {
            return;
        };
        let took = installing.since.elapsed();
        let Installing {
            from, index, bytes, ..
        } = installing;
        let counters = &self.shared.counters.snapshots_received;
        counters.installed(bytes, took);
        ::log::info!(target: "raft", "installed the snapshot of node {from} at entry {index} in {took:?}");
        self.last = Some(SnapshotTransfer {
            direction: SnapshotDirection::Received { from },
            index,
            bytes,
            took,
        });
        // The sender may have given up.
        let _ = installing.reply_tx.send(Ok(()));
    }

    /// Drops snapshots that will no longer be sent.
    pub(super) fn tick(&mut self, core: &Core) {
        self.taken.retain(|to, _| core.has_offer(*to));
    }
}
