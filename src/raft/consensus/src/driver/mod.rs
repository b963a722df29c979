//! The driver: the single task that owns the core. It turns events (ticks, commands, reads, reports from the worker
//! threads) into core inputs and performs the effects. It never waits for a sync, and it holds each command's waiter
//! until the entry commits.

mod applying;
mod batch_delay;
mod batching;
mod control;
mod health;
mod inbound;
mod maintenance;
mod outbox;
mod pending;
mod publish;
mod readers;
mod snapshots;
mod yielding;

use crate::apply::{AppliedBatch, ApplyInline, Work};
use crate::clock::{self, Stopwatch};
use crate::config::Config;
use crate::control::Control;
use crate::core::{Core, Effects, Persist, ReadOutcome};
use crate::error::{FatalError, ProposeError, ReadError};
use crate::handle::{Inbox, Proposal, ReadTx, Shared};
use crate::log::sizes::LogSizes;
use crate::maintenance::Task;
use crate::peers::{Inbound, Links, Peers};
use crate::status::{PeerProgress, Role};
use crate::writer::Job;
use batching::{PROPOSAL_BATCH_MAX, ProposalBatch, READ_BATCH_MAX};
use control::Controls;
use health::LeaderHealth;
use inbound::RejectionLog;
use maintenance::Maintenance;
use outbox::Outbox;
use pending::Pending;
pub(crate) use publish::status;
use readers::Readers;
use snapshots::Snapshots;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::Snapshot;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Interval;

/// Capacity of the applied-batch queue. The apply thread blocks when it is this far ahead of the driver.
pub(crate) const APPLIED_MAX: usize = 64;
/// Maximum peer message batches per iteration. Their entries share one write.
const INBOUND_BATCH_MAX: usize = 64;
/// Capacity of the report queue. Each thread has only a few reports outstanding.
pub(crate) const REPORTS_MAX: usize = 1024;

/// A report from a worker thread to the driver.
#[derive(Debug)]
pub(crate) enum Report {
    /// From the log writer: this write and all earlier ones are durable.
    Persisted { number: u64 },
    /// From the log writer: this write's snapshot has replaced the log and state.
    Installed { number: u64 },
    /// From the maintenance thread: a task is done, and the state is durable up to `flushed_index`.
    Saved {
        flushed_index: u64,
        /// Timestamp of the oldest log entry.
        oldest_ms: Option<u64>,
    },
    /// From the maintenance thread: the snapshot for a member, if one could be taken.
    Taken { to: u64, snapshot: Option<Snapshot> },
    /// From the maintenance thread: the sizes of the entries from before the start.
    Measured(LogSizes),
    /// A thread died.
    Failed(FatalError),
}

/// Asks the driver to stop once all requests in flight are answered or the deadline passes.
#[derive(Debug)]
pub(crate) struct Stop {
    pub(crate) deadline: Duration,
}

/// Final state of the driver.
#[derive(Debug)]
pub(crate) struct DriverEnd {
    /// The log is durable and committed up to here.
    pub(crate) watermark: u64,
    /// The group was dropped without a shutdown.
    pub(crate) is_abandoned: bool,
}

/// The driver's ends of the channels to its threads.
pub(crate) struct Channels<R> {
    pub(crate) jobs_tx: crossbeam_channel::Sender<Job>,
    pub(crate) work_tx: crossbeam_channel::Sender<Work<R>>,
    pub(crate) inline: Weak<dyn ApplyInline<R>>,
    pub(crate) tasks_tx: crossbeam_channel::Sender<Task>,
    pub(crate) reports_rx: mpsc::Receiver<Report>,
    pub(crate) applied_rx: mpsc::Receiver<AppliedBatch<R>>,
    pub(crate) stop_rx: oneshot::Receiver<Stop>,
}

/// All inputs and outputs of the driver.
pub(crate) struct Ports<R> {
    pub(crate) inbox: Inbox<R>,
    pub(crate) channels: Channels<R>,
    pub(crate) links: Links,
}

/// The event that starts an iteration.
enum Event<R> {
    Tick,
    Report(Report),
    Applied(AppliedBatch<R>),
    /// Commands were received into `proposals`. `open` is false once the channel is closed.
    Proposals {
        open: bool,
    },
    /// Readers were received into `readers_in`.
    Reads,
    /// Peer messages were received into `inbound`.
    Inbound,
    Control(Control),
    Stop(Option<Stop>),
    /// The shutdown deadline passed, or the wait for more commands or readers ended.
    Deadline,
}

pub(crate) struct Driver<R> {
    core: Core,
    shared: Arc<Shared>,
    inbox: Inbox<R>,
    reports_rx: mpsc::Receiver<Report>,
    applied_rx: mpsc::Receiver<AppliedBatch<R>>,
    stop_rx: oneshot::Receiver<Stop>,
    peers: Box<dyn Peers>,
    inbox_rx: mpsc::Receiver<Inbound>,
    inbox_open: bool,
    inbound: Vec<Inbound>,
    rejections: RejectionLog,
    controls: Controls,
    progress: Vec<PeerProgress>,
    jobs: Outbox<Job>,
    items: Outbox<Work<R>>,
    inline: Weak<dyn ApplyInline<R>>,
    snapshots: Snapshots,
    health: LeaderHealth,
    health_check_ticks: u32,
    ticks_to_health_check: u32,
    oldest_ms: Option<u64>,
    maintenance: Maintenance,
    ticker: Interval,
    /// Ticks a proposal may stay unresolved after leadership was lost.
    unresolved_ticks_max: u32,
    proposals: Vec<Proposal<R>>,
    proposals_open: bool,
    batch: ProposalBatch,
    readers_in: Vec<ReadTx>,
    pending: Pending<R>,
    readers: Readers,
    /// Numbers of the writes that are not durable yet.
    writes: VecDeque<u64>,
    stopping: Option<(Stopwatch, Duration)>,
    is_abandoned: bool,
    role: Role,
    leader: Option<u64>,
}

impl<R> Drop for Driver<R> {
    /// Marks the group as stopped for all handles, even if the driver panics.
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::Release);
        self.shared.reads_locally.store(false, Ordering::Release);
    }
}

impl<R: Send + 'static> Driver<R> {
    pub(crate) fn new(config: &Config, core: Core, shared: Arc<Shared>, ports: Ports<R>) -> Self {
        let Ports {
            inbox,
            channels,
            links,
        } = ports;
        let flushed_index = shared.status.load().flushed_index;
        Driver {
            role: Role::Follower,
            leader: None,
            ticker: clock::ticker(config.heartbeat),
            unresolved_ticks_max: u32::try_from(4 * config.election_ticks()).unwrap_or(u32::MAX),
            core,
            inbox,
            reports_rx: channels.reports_rx,
            applied_rx: channels.applied_rx,
            stop_rx: channels.stop_rx,
            peers: links.peers,
            inbox_rx: links.inbox.inbox_rx,
            inbox_open: true,
            inbound: Vec::new(),
            rejections: RejectionLog::default(),
            snapshots: Snapshots::new(channels.tasks_tx.clone(), config.heartbeat, &shared),
            controls: Controls::new(config.election_ticks()),
            progress: Vec::new(),
            jobs: Outbox::new(channels.jobs_tx),
            items: Outbox::new(channels.work_tx),
            inline: channels.inline,
            maintenance: Maintenance::new(config, channels.tasks_tx, flushed_index),
            health: LeaderHealth::default(),
            health_check_ticks: config.ticks(config.tuning.fitness_interval),
            ticks_to_health_check: config.ticks(config.tuning.fitness_interval),
            oldest_ms: None,
            shared,
            proposals: Vec::new(),
            proposals_open: true,
            batch: ProposalBatch::start(),
            readers_in: Vec::new(),
            pending: Pending::default(),
            readers: Readers::default(),
            writes: VecDeque::new(),
            stopping: None,
            is_abandoned: false,
        }
    }

    /// Runs until it is stopped or a worker thread dies.
    pub(crate) async fn run(mut self) -> Result<DriverEnd, FatalError> {
        self.finish_iteration()?;
        while !self.is_done() {
            let event = self.next_event().await;
            if matches!(event, Event::Reads) && !self.readers.has_round() {
                // Yield first: other ready tasks may add readers to the same round.
                continue;
            }
            self.handle(event)?;
            // Handle pending thread reports in the same iteration, at most one queue's worth.
            for _ in 0..REPORTS_MAX {
                let Ok(report) = self.reports_rx.try_recv() else {
                    break;
                };
                self.handle(Event::Report(report))?;
            }
            while let Ok(batch) = self.applied_rx.try_recv() {
                self.handle(Event::Applied(batch))?;
            }
            self.finish_iteration()?;
        }
        self.applied_rx.close();
        while let Ok(batch) = self.applied_rx.try_recv() {
            batch.answer();
        }
        self.pending.fail_all(|| ProposeError::Stopping {
            outcome_unknown: true,
        });
        self.reject_queued();
        self.readers.fail_all(&ReadError::Stopping);
        self.controls.fail_all();
        Ok(DriverEnd {
            watermark: self.watermark(),
            is_abandoned: self.is_abandoned,
        })
    }

    async fn next_event(&mut self) -> Event<R> {
        let takes_proposals = self.takes_proposals();
        let has_readers = !self.readers_in.is_empty();
        let takes_readers = !has_readers && self.readers.takes_more();
        let (stop_by, held_until) = (self.stopping, self.batch.deadline());
        tokio::select! {
            biased;
            // Deadlines have their own timers because ticks may be far apart.
            () = clock::passed(stop_by) => Event::Deadline,
            () = clock::passed(held_until) => Event::Deadline,
            _ = self.ticker.tick() => Event::Tick,
            stop = &mut self.stop_rx, if self.stopping.is_none() => Event::Stop(stop.ok()),
            Some(report) = self.reports_rx.recv() => Event::Report(report),
            Some(batch) = self.applied_rx.recv() => Event::Applied(batch),
            count = self.inbox_rx.recv_many(&mut self.inbound, INBOUND_BATCH_MAX), if self.inbox_open
                => { self.inbox_open = count > 0; Event::Inbound }
            Some(control) = self.inbox.controls_rx.recv() => Event::Control(control),
            count = self.inbox.proposals_rx.recv_many(&mut self.proposals, PROPOSAL_BATCH_MAX), if takes_proposals
                => Event::Proposals { open: count > 0 },
            () = tokio::task::yield_now(), if has_readers => Event::Deadline,
            count = self.inbox.reads_rx.recv_many(&mut self.readers_in, READ_BATCH_MAX), if takes_readers
                => { if count == 0 { self.readers.close(); } Event::Reads }
        }
    }

    fn handle(&mut self, event: Event<R>) -> Result<(), FatalError> {
        match event {
            Event::Tick => self.tick(),
            Event::Report(report) => self.report(report)?,
            Event::Applied(batch) => self.applied(batch),
            Event::Proposals { open } => self.proposals_open = open,
            Event::Inbound => {
                for inbound in std::mem::take(&mut self.inbound) {
                    self.take_inbound(inbound);
                }
                self.controls.decide_change(&mut self.core);
            }
            Event::Control(control) => self.controls.take(&mut self.core, control),
            Event::Stop(stop) => self.stop(stop),
            // Handled at the end of the iteration.
            Event::Reads | Event::Deadline => {}
        }
        Ok(())
    }

    fn report(&mut self, report: Report) -> Result<(), FatalError> {
        match report {
            Report::Persisted { number } => {
                self.written(number);
                self.core.persisted(number);
            }
            Report::Installed { number } => self.installed(number),
            Report::Taken { to, snapshot } => self.snapshots.taken(&mut self.core, to, snapshot),
            Report::Saved {
                flushed_index,
                oldest_ms,
            } => {
                self.oldest_ms = oldest_ms;
                if let Some(job) = self.maintenance.saved(&mut self.core, flushed_index) {
                    self.jobs.push(job);
                }
            }
            Report::Measured(older) => {
                if let Some(job) = self.maintenance.measured(&mut self.core, older) {
                    self.jobs.push(job);
                }
            }
            Report::Failed(error) => return Err(error),
        }
        Ok(())
    }

    fn written(&mut self, number: u64) {
        while self.writes.front().is_some_and(|first| *first <= number) {
            self.writes.pop_front();
        }
    }

    /// Handles an installed snapshot and answers all waiters for entries that it covers.
    fn installed(&mut self, number: u64) {
        // The core must see earlier applied batches before the snapshot.
        while let Ok(batch) = self.applied_rx.try_recv() {
            self.applied(batch);
        }
        self.written(number);
        self.core.installed();
        let index = self.core.applied_index();
        self.maintenance.installed(index);
        self.pending.snapshot_installed(index, self.leader);
        self.controls.snapshot_installed(index);
        self.readers.applied(index);
        self.snapshots.installed();
    }

    fn tick(&mut self) {
        if let Some(index) = self.core.lost_entries() {
            return self.maintenance.halt(index);
        }
        if let Some(bytes) = self.peers.queue_bytes_max() {
            self.core.set_peer_queue_bytes(bytes);
        }
        self.core.tick();
        self.publish_progress();
        self.snapshots.tick(&self.core);
        self.rejections.tick();
        self.readers.tick();
        self.controls.tick(&mut self.core);
        self.progress = self.core.progress();
        if self.role != Role::Leader {
            self.pending.redirect_stranded(&self.core);
            self.pending.tick(self.unresolved_ticks_max, self.leader);
        }
        self.inbox.unclaimed.tick(self.unresolved_ticks_max);
        self.yield_if_sick();
        let watermark = self.watermark();
        self.maintenance.tick(&self.shared.counters, watermark);
    }

    /// Begins the shutdown. `None` means that the group was dropped, so there is no grace period.
    fn stop(&mut self, stop: Option<Stop>) {
        self.is_abandoned = stop.is_none();
        self.inbox.proposals_rx.close();
        self.inbox.reads_rx.close();
        self.inbox.controls_rx.close();
        let deadline = stop.map_or(Duration::ZERO, |stop| stop.deadline);
        self.stopping = Some((Stopwatch::start(), deadline));
        // Without a transfer, the other members would wait for an election timeout.
        self.controls.transfer(&mut self.core, None, None);
    }

    /// Performs the effects and publishes the new status.
    fn finish_iteration(&mut self) -> Result<(), FatalError> {
        self.propose_batch();
        self.read_batch();
        // Performing effects may open a round for readers that arrived during the previous one. That happens at most
        // once, because no readers arrive within an iteration.
        loop {
            let effects = self.core.take_effects();
            if effects.is_empty() {
                break;
            }
            self.perform(effects)?;
        }
        self.send_batched(Vec::new());
        self.jobs.flush();
        self.items.flush();
        self.publish();
        Ok(())
    }

    fn perform(&mut self, effects: Effects) -> Result<(), FatalError> {
        self.send_batched(effects.send);
        for message in effects.send_snapshots {
            let peers = &mut *self.peers;
            self.snapshots.send(&mut self.core, peers, message);
        }
        for to in effects.snapshots {
            self.snapshots.wanted(&mut self.core, to);
        }
        for persist in effects.persist {
            self.persist(persist);
        }
        self.apply(effects.apply)?;
        for (round, outcome) in effects.reads {
            let has_leader = self.core.leader().is_some();
            let core = &mut self.core;
            match outcome {
                ReadOutcome::Ready { index } => self.readers.ready(core, round, index),
                ReadOutcome::NoLeader if has_leader => {
                    self.readers.failed(core, round, ReadError::LeaderChanged)
                }
                ReadOutcome::NoLeader => self.readers.failed(core, round, ReadError::NoLeader),
            }
        }
        Ok(())
    }

    fn persist(&mut self, persist: Persist) {
        self.writes.extend(persist.number);
        self.maintenance.appended(&persist.records);
        let job = if persist.snapshot.is_some() {
            let staged = self.snapshots.take_staged();
            let staged = staged.expect("the core only installs staged snapshots");
            Job::Install { persist, staged }
        } else {
            Job::Persist(persist)
        };
        self.jobs.push(job);
    }

    fn watermark(&self) -> u64 {
        self.core.persisted_index().min(self.core.committed_index())
    }

    fn is_done(&self) -> bool {
        let Some((since, deadline)) = self.stopping else {
            return false;
        };
        let drained = !self.proposals_open
            && self.pending.is_empty()
            && self.items.is_empty()
            && self.readers.is_empty()
            && !self.controls.is_transferring();
        drained || since.elapsed() >= deadline
    }

    /// Rejects commands that were admitted but never proposed.
    fn reject_queued(&mut self) {
        let queued = std::iter::from_fn(|| self.inbox.proposals_rx.try_recv().ok());
        for proposal in self.proposals.drain(..).chain(queued) {
            proposal.waiter.answer(Err(ProposeError::Stopping {
                outcome_unknown: false,
            }));
        }
    }
}
