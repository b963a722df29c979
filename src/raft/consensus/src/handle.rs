//! The group's client interface: admission control, proposals and read barriers. Enforces the limits on requests in
//! flight; the driver handles admitted commands.

mod priority;
mod waiter;

pub use priority::Priority;
pub(crate) use waiter::Waiter;

use crate::clock::{self, LogClock, Stopwatch};
use crate::config::Config;
use crate::control::{CONTROLS_MAX, ChangeError, Control, TransferError};
use crate::core::{MemberChange, Position};
use crate::error::{ProposeError, ReadError};
use crate::reply::{PendingCompletion, PendingReply};
use crate::stalls::Stalls;
use crate::status::{Counters, Status};
use crate::unclaimed::{CommandId, Unclaimed};
use arc_swap::ArcSwap;
use bytes::Bytes;
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use waiter::Caller;

/// Capacity of the read queue. Services limit their requests to far fewer; this is a backstop.
pub(crate) const READS_MAX: usize = 65_536;

/// Read queue slots reserved for priorities above [`Priority::Ordinary`].
const READS_RESERVED: usize = READS_MAX / 8;

/// A command queued for the driver.
pub(crate) struct Proposal<R> {
    pub(crate) command: Bytes,
    pub(crate) waiter: Waiter<R>,
}

/// A reader waiting for its barrier.
pub(crate) struct ReadTx {
    pub(crate) ready_tx: oneshot::Sender<Result<(), ReadError>>,
    /// Whether it also waits for the read index to be applied, or only for the round.
    pub(crate) reads_state: bool,
}

impl ReadTx {
    /// Sends the result. The reader may have gone away.
    pub(crate) fn answer(self, result: Result<(), ReadError>) {
        let _ = self.ready_tx.send(result);
    }
}

/// State shared by the handles, the driver and the worker threads.
pub(crate) struct Shared {
    pub(crate) status: ArcSwap<Status>,
    pub(crate) counters: Counters,
    /// Mirrors `Core::reads_locally`. Maintained by the driver; read barriers return immediately while it is set.
    pub(crate) reads_locally: AtomicBool,
    pub(crate) stopping: AtomicBool,
    /// Source of entry timestamps. The driver keeps it in step with the log.
    pub(crate) log_clock: LogClock,
    pub(crate) stalls: Stalls,
    /// The cluster's initial voters.
    pub(crate) founders: Vec<u64>,
    /// The term and the time of the last request to transfer the leadership.
    last_transfer: ArcSwap<Option<(u64, Stopwatch)>>,
    pending_count: AtomicUsize,
    pending_bytes: AtomicUsize,
    count_max: usize,
    bytes_max: usize,
    command_bytes_max: usize,
}

impl Shared {
    pub(crate) fn new(config: &Config, status: Status, founders: Vec<u64>) -> Self {
        Shared {
            founders,
            status: ArcSwap::from_pointee(status),
            counters: Counters::default(),
            reads_locally: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            log_clock: LogClock::start(),
            stalls: Stalls::start(),
            last_transfer: ArcSwap::default(),
            pending_count: AtomicUsize::new(0),
            pending_bytes: AtomicUsize::new(0),
            count_max: config.proposals_count_max,
            bytes_max: config.proposals_bytes_max,
            command_bytes_max: config.command_bytes_max,
        }
    }

    /// Commands admitted and not yet answered.
    pub(crate) fn pending(&self) -> usize {
        self.pending_count.load(Ordering::Relaxed)
    }

    fn admit(self: &Arc<Self>, bytes: usize, priority: Priority) -> Result<Permit, ProposeError> {
        // A refused command must not count even briefly, or a flood of them would take the higher priorities' reserve.
        let reserve = |pending: &AtomicUsize, wanted: usize, max: usize| {
            // Always admit one command, or one larger than the byte limit could never run.
            let add =
                |used| (used == 0 || used + wanted <= priority.share(max)).then_some(used + wanted);
            pending
                .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
                .map_err(|_| ProposeError::Overloaded)
        };
        reserve(&self.pending_count, 1, self.count_max)?;
        let mut permit = Permit {
            shared: Arc::clone(self),
            bytes: 0,
        };
        reserve(&self.pending_bytes, bytes, self.bytes_max)?;
        permit.bytes = bytes;
        Ok(permit)
    }
}

/// The capacity held by one command in flight.
struct Permit {
    shared: Arc<Shared>,
    bytes: usize,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shared.pending_count.fetch_sub(1, Ordering::Relaxed);
        self.shared
            .pending_bytes
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The client interface of a group. Cheap to clone.
pub struct Handle<R> {
    proposals_tx: mpsc::Sender<Proposal<R>>,
    reads_tx: mpsc::Sender<ReadTx>,
    controls_tx: mpsc::Sender<Control>,
    leader_rx: watch::Receiver<u64>,
    shared: Arc<Shared>,
    unclaimed: Arc<Unclaimed<R>>,
    priority: Priority,
}

impl<R> Clone for Handle<R> {
    fn clone(&self) -> Self {
        Handle {
            proposals_tx: self.proposals_tx.clone(),
            reads_tx: self.reads_tx.clone(),
            controls_tx: self.controls_tx.clone(),
            leader_rx: self.leader_rx.clone(),
            shared: Arc::clone(&self.shared),
            unclaimed: Arc::clone(&self.unclaimed),
            priority: self.priority,
        }
    }
}

impl<R> std::fmt::Debug for Handle<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle")
            .field("status", &self.shared.status.load())
            .finish_non_exhaustive()
    }
}

/// The driver's ends of a handle's channels.
pub(crate) struct Inbox<R> {
    pub(crate) proposals_rx: mpsc::Receiver<Proposal<R>>,
    pub(crate) reads_rx: mpsc::Receiver<ReadTx>,
    pub(crate) controls_rx: mpsc::Receiver<Control>,
    pub(crate) leader_tx: watch::Sender<u64>,
    pub(crate) unclaimed: Arc<Unclaimed<R>>,
}

impl<R: Send + 'static> Handle<R> {
    pub(crate) fn new(shared: Arc<Shared>) -> (Self, Inbox<R>) {
        // Admission control keeps this queue from ever filling up.
        let (proposals_tx, proposals_rx) = mpsc::channel(shared.count_max);
        let (reads_tx, reads_rx) = mpsc::channel(READS_MAX);
        let (controls_tx, controls_rx) = mpsc::channel(CONTROLS_MAX);
        let (leader_tx, leader_rx) = watch::channel(0);
        let unclaimed = Arc::default();
        let handle = Handle {
            proposals_tx,
            reads_tx,
            controls_tx,
            leader_rx,
            shared,
            unclaimed: Arc::clone(&unclaimed),
            priority: Priority::default(),
        };
        (
            handle,
            Inbox {
                proposals_rx,
                reads_rx,
                controls_rx,
                leader_tx,
                unclaimed,
            },
        )
    }

    /// A clone of this handle whose commands and reads have the given priority.
    pub fn with_priority(&self, priority: Priority) -> Handle<R> {
        Handle {
            priority,
            ..self.clone()
        }
    }

    /// Admits the command and returns its pending reply, without blocking. Successful calls from one task are appended
    /// to the log in call order.
    ///
    /// # Errors
    /// `TooLarge`, `Overloaded` (the count or byte limit is reached) or `Stopping`. In each case, the command will
    /// never be applied.
    pub fn submit(&self, command: Bytes) -> Result<PendingReply<R>, ProposeError> {
        self.submit_as(self.priority, command)
    }

    /// [`Handle::submit`] with an explicit priority. Priority affects admission, not ordering.
    ///
    /// # Errors
    /// See [`Handle::submit`].
    pub fn submit_as(
        &self,
        priority: Priority,
        command: Bytes,
    ) -> Result<PendingReply<R>, ProposeError> {
        self.enqueue(priority, command, Caller::Plain)
            .map(PendingReply)
    }

    /// [`Handle::submit_as`] for a caller that can fetch the reply from another member, and so need not wait for a disk
    /// that hangs. `guard` is dropped once the command is applied here or has failed, even if the caller is gone.
    ///
    /// # Errors
    /// See [`Handle::submit`].
    pub fn submit_tracked(
        &self,
        priority: Priority,
        command: Bytes,
        guard: Option<Box<dyn Any + Send>>,
    ) -> Result<PendingCompletion<R>, ProposeError> {
        self.enqueue(priority, command, Caller::Tracking { _guard: guard })
    }

    /// Takes the reply to a command that is [stranded](crate::Completion::Stranded) on the previous leader. `None` if
    /// it was taken already, or is some seconds old, or this member cannot confirm that it has applied it. Cancel-safe.
    pub async fn claim_reply(&self, id: CommandId) -> Option<R> {
        self.read_barrier().await.ok()?;
        self.unclaimed.claim(id)
    }

    fn enqueue(
        &self,
        priority: Priority,
        command: Bytes,
        caller: Caller,
    ) -> Result<PendingCompletion<R>, ProposeError> {
        let (bytes, bytes_max) = (command.len(), self.shared.command_bytes_max);
        if bytes > bytes_max {
            return Err(ProposeError::TooLarge { bytes, bytes_max });
        }
        if self.shared.stopping.load(Ordering::Acquire) {
            return Err(ProposeError::Stopping {
                outcome_unknown: false,
            });
        }
        let permit = self.shared.admit(bytes, priority)?;
        let (reply_tx, reply_rx) = oneshot::channel();
        let proposal = Proposal {
            command,
            waiter: Waiter {
                reply_tx: Some(reply_tx),
                permit,
                caller,
            },
        };
        self.proposals_tx
            .try_send(proposal)
            .map_err(|error| match error {
                mpsc::error::TrySendError::Full(_) => ProposeError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => ProposeError::Stopping {
                    outcome_unknown: false,
                },
            })?;
        Ok(PendingCompletion(reply_rx))
    }

    /// Submits and waits. Dropping the future abandons the reply, not the command.
    ///
    /// # Errors
    /// See [`ProposeError`]; each variant says whether the command was applied.
    pub async fn propose(&self, command: Bytes) -> Result<R, ProposeError> {
        self.submit(command)?.await
    }

    /// Returns once a local read sees every write acknowledged before the call: runs a ReadIndex round shared by all
    /// waiting readers, then waits until that index is applied. The driver fails a round after a few election timeouts.
    /// Cancel-safe.
    ///
    /// # Errors
    /// See [`ReadError`]; always safe to retry.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        // Pairs with the driver's release store: everything applied before the flag was set is visible.
        if self.shared.reads_locally.load(Ordering::Acquire) {
            return Ok(());
        }
        let result = self.read_round(true).await;
        if result.is_err() {
            self.shared
                .counters
                .reads_failed
                .fetch_add(1, Ordering::Relaxed);
        }
        result
    }

    /// Confirms that the current leader (this member or the one it follows) was still leader at some point after the
    /// call. Shares its round with read barriers, but does not wait for apply. Cancel-safe.
    ///
    /// # Errors
    /// As for [`Handle::read_barrier`].
    pub async fn confirm_leader(&self) -> Result<(), ReadError> {
        if self.shared.reads_locally.load(Ordering::Acquire) {
            return Ok(());
        }
        self.read_round(false).await
    }

    /// Log time, in ms since the Unix epoch: on the leader, the timestamp that an entry proposed now would get;
    /// elsewhere, an estimate of it. Advances smoothly when the system clock is set.
    pub fn time_ms(&self) -> u64 {
        self.shared.log_clock.now_ms()
    }

    /// Whether log time includes the time for which this member was down. Until then it may jump forward, so a deadline
    /// that is based on it would be cut short.
    pub fn is_time_known(&self) -> bool {
        self.shared.log_clock.is_known()
    }

    /// Makes log time continue from at least `time_ms`. For a restored state, whose log is empty.
    pub fn set_earliest_time(&self, time_ms: u64) {
        self.shared.log_clock.raise(time_ms);
    }

    /// Makes log time follow the cluster's clock instead of this machine's, which may be wrong. `wall_ms` is the time
    /// that a majority of the voters' wall clocks have reached now; `None` until that is known.
    pub fn set_cluster_time(&self, wall_ms: Option<u64>) {
        self.shared.log_clock.set_reference(wall_ms);
    }

    /// Corrects a follower's estimate of log time: `time_ms` is [`Handle::time_ms`] on the leader now.
    pub fn set_leader_time(&self, time_ms: u64) {
        self.shared.log_clock.adopt(time_ms);
    }

    /// The part of this member that has had work for the longest time without finishing any, and that time.
    pub fn longest_stall(&self) -> (&'static str, Duration) {
        self.shared.stalls.longest()
    }

    /// This machine's wall clock, in ms since the Unix epoch. It may jump.
    pub fn wall_ms(&self) -> u64 {
        clock::wall_ms()
    }

    async fn read_round(&self, reads_state: bool) -> Result<(), ReadError> {
        if self.shared.stopping.load(Ordering::Acquire) {
            return Err(ReadError::Stopping);
        }
        if self.priority == Priority::Ordinary && self.reads_tx.capacity() <= READS_RESERVED {
            return Err(ReadError::Overloaded);
        }
        let (ready_tx, ready_rx) = oneshot::channel();
        let reader = ReadTx {
            ready_tx,
            reads_state,
        };
        self.reads_tx
            .try_send(reader)
            .map_err(|error| match error {
                mpsc::error::TrySendError::Full(_) => ReadError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => ReadError::Stopping,
            })?;
        ready_rx.await.unwrap_or(Err(ReadError::Stopping))
    }

    /// Changes the membership; leader only. `context` is passed to every state machine with the change. Resolves when
    /// the change is applied here and any joint membership has been left. Dropping the future does not cancel the
    /// change. Use a timeout: without a quorum, this may never resolve.
    ///
    /// Only members that answer a heartbeat sent after this call count as reachable.
    ///
    /// # Errors
    /// [`ChangeError`]; each variant says whether anything happened.
    pub async fn change_members(
        &self,
        changes: Vec<MemberChange>,
        context: Bytes,
    ) -> Result<Position, ChangeError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let control = Control::Change {
            changes,
            context,
            reply_tx,
        };
        self.controls_tx
            .try_send(control)
            .map_err(|error| match error {
                mpsc::error::TrySendError::Full(_) => ChangeError::Overloaded,
                mpsc::error::TrySendError::Closed(_) => ChangeError::Stopping,
            })?;
        reply_rx.await.unwrap_or(Err(ChangeError::Stopping))
    }

    /// Transfers leadership to `to`, or by default to the voter with the longest log. Resolves to the new leader within
    /// about an election timeout. Proposals are rejected in the meantime.
    ///
    /// # Errors
    /// [`TransferError`].
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<u64, TransferError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let request = (self.status().term, Stopwatch::start());
        self.shared.last_transfer.store(Arc::new(Some(request)));
        self.controls_tx
            .try_send(Control::Transfer { to, reply_tx })
            .map_err(|_| TransferError::Unavailable)?;
        reply_rx.await.unwrap_or(Err(TransferError::Unavailable))
    }

    /// The time since this member was last asked to transfer its leadership, if that was in `term`.
    pub fn time_since_transfer(&self, term: u64) -> Option<Duration> {
        let (asked_in, asked_at) = (**self.shared.last_transfer.load())?;
        (asked_in == term).then(|| asked_at.elapsed())
    }

    /// The current status of this member.
    pub fn status(&self) -> Arc<Status> {
        self.shared.status.load_full()
    }

    /// Age of the oldest log entry by this machine's wall clock. A member that was down for longer needs a snapshot.
    /// `None` as for [`Status::oldest_entry_ms`].
    pub fn oldest_entry_age(&self) -> Option<Duration> {
        let proposed = self.status().oldest_entry_ms?;
        // The timestamp comes from the leader's clock, which may be ahead of ours.
        let age_ms = clock::wall_ms().saturating_sub(proposed);
        Some(Duration::from_millis(age_ms))
    }

    /// The cluster's initial voters: the membership that every member's log starts from.
    pub fn founders(&self) -> &[u64] {
        &self.shared.founders
    }

    /// Counters and histograms.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// Resolves to the leader once one is known. Use a timeout: this never resolves if the group dies first.
    /// Cancel-safe.
    pub async fn leader_known(&self) -> u64 {
        let mut leader_rx = self.leader_rx.clone();
        let known = leader_rx
            .wait_for(|leader| *leader != 0)
            .await
            .map(|leader| *leader);
        match known {
            Ok(leader) => leader,
            Err(_) => std::future::pending().await,
        }
    }

    /// Resolves when the known leader changes or is lost. Use a timeout: this never resolves if the group has died.
    /// Cancel-safe.
    pub async fn leader_changed(&self) {
        let mut leader_rx = self.leader_rx.clone();
        leader_rx.mark_unchanged();
        if leader_rx.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests;
