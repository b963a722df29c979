//! The contract of `docs/reference/placement.md` as code, for an application with a transport of its own. It has no
//! clock, thread or socket, and reaches the disk only through its [`Log`].
//!
//! A driver passes in layouts, requests, [`Message`]s and the time. After each, it carries out the [`Event`]s, sends
//! the messages of the [ready links](Core::ready_links), and runs a [sync](Core::start_sync) if none is running.
//! Messages may be lost, late or duplicated. The driver must make sure of their sender.
//!
//! Calls take effect in the order in which they are made, and there is nothing to cancel. A request that returns an
//! error was not applied. An append that returns a ticket gets its result in an [`Event`]. The errors are those of the
//! [`Broker`](crate::Broker)'s call of the same name, except that [`NotLeader`](crate::Error::NotLeader) has no
//! address.
//!
//! A follower sends its leader the end of its synced log. The leader has it truncate until that log is a prefix of the
//! leader's, and from then on pushes new records. Two brokers whose shards are all idle exchange one probe a second.

// The modules form layers, lowest first. None imports from a higher layer, which `tests/tidy` checks.

// Plain data and constants.
mod assertions;
mod condition;
mod event;
mod key;
mod message;
mod payload;
mod report;
mod timing;
mod unpack;

// What exists once for a broker.
mod context;
mod node;

// The parts of a replica that outlast its role.
mod shard;

// The roles, which borrow those parts.
mod follower;
mod leader;

// A replica with its role.
mod replica;

// The calls of `Core`, which find a replica and its role.
mod cleaner;
mod copies;
mod crashes;
mod layouts;
mod leases;
mod links;
mod machines;
mod metrics;
mod reads;
mod requests;
mod scrubber;
mod status;
mod syncs;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use placement_client::cluster::IsrMember;

pub(crate) use cleaner::Cleaning;
pub(crate) use context::{UnknownProducers, serves_without_center};
pub use event::{Batch, Event};
pub(crate) use leader::{Chance, ChunkOutcome, Deletion};
pub(crate) use leases::Observation;
pub use message::Message;
pub(crate) use message::{Beat, Entry, Envelope};
pub(crate) use metrics::Snapshot;
pub(crate) use node::authority::Authority;
pub(crate) use node::disks::DefaultLag;
pub(crate) use node::lease::Lease;
pub(crate) use node::outbox::Lane;
pub use node::outbox::Link;
pub(crate) use node::reads::{Fetched, Read, Reader};
pub(crate) use node::settings::Settings;
pub(crate) use node::silences::{BEATS_PER_LIMIT, Change};
pub(crate) use payload::{AppenderSlot, Payload};
pub(crate) use replica::Feed;
pub use report::{Report, Verdict};
pub use status::Status;

use crate::Log;
use crate::auxiliary::{floor_for, staged_for};
use assertions::CHECKS_BOOKKEEPING;
use cleaner::Cleaner;
use condition::Warning;
use context::{Context, LagPolicy};
use key::key;
use leader::VERIFY_BYTES;
use replica::{Replica, Replicas};
use scrubber::Scrubber;
use timing::SCAN_MS;

/// The replicas of one registration of a broker.
pub struct Core {
    replicas: Replicas,
    context: Context,
    scrubber: Scrubber,
    cleaner: Cleaner,
    /// When the replicas were last checked for timeouts.
    scanned_ms: u64,
    /// The error with which the log has refused the last probe, although no replica may have tried to write.
    probe_error: Option<String>,
    /// The settings that the runtime stores, and restores after a restart.
    pub(crate) settings: Settings,
    /// Rises whenever `settings` may have changed.
    pub(crate) settings_version: u64,
    /// Whether the known groups have changed since the runtime last cleared this.
    pub(crate) has_new_groups: bool,
    /// Set while a value in the center's settings is ignored.
    settings_warning: Option<Warning>,
    /// The [leaders](Core::leaders) when the last layout was applied.
    pub(crate) followed: BTreeSet<u32>,
}

impl Core {
    /// The core of the registration `me`. A follower leaves the ISR when it is `lag_ms` behind.
    pub fn new(me: IsrMember, log: Box<dyn Log>, lag_ms: u64) -> Core {
        let stored = log.shards();
        let mut context = Context::new(me, log, lag_ms);
        context.floored = stored
            .iter()
            .copied()
            .filter_map(floor_for)
            .map(key)
            .collect();
        let mut replicas = Replicas::default();
        for id in stored {
            let floored = floor_for(id);
            let own = floored.or(staged_for(id)).unwrap_or(id);
            let replica = replicas.get_or_open(key(own), || Replica::open(own, &mut context));
            if own != id && floored.is_none() {
                replica.log.resume_staged(&mut context);
            }
        }
        Core {
            replicas,
            context,
            scrubber: Scrubber::default(),
            cleaner: Cleaner::default(),
            scanned_ms: 0,
            probe_error: None,
            settings: Settings::default(),
            settings_version: 0,
            has_new_groups: false,
            settings_warning: None,
            followed: BTreeSet::new(),
        }
    }

    /// Makes the lag limit [adaptive](LagPolicy::Adaptive), because the application has not chosen it.
    pub(crate) fn adapt_lag(&mut self) {
        self.context.lag_policy = LagPolicy::Adaptive;
    }

    /// Like [`Options::accept_unknown_producers`](crate::Options::accept_unknown_producers).
    pub fn accept_unknown_producers(&mut self) {
        self.context.unknown_producers = UnknownProducers::Accept;
    }

    /// Passes in this machine's wall clock, and the center's once that is known. The core then compares them with each
    /// other and with the other brokers' clocks.
    pub(crate) fn set_clocks(&mut self, wall_ms: u64, center_ms: Option<RangeInclusive<u64>>) {
        self.context.clocks.wall_ms = Some(wall_ms);
        self.context.clocks.center_ms = center_ms;
    }

    /// Sets the time, in milliseconds since the core was created, and returns in how many it wants the next call.
    pub fn tick(&mut self, now_ms: u64) -> u64 {
        let elapsed_ms = now_ms.saturating_sub(self.context.now_ms);
        self.context.copy_rate.refill(elapsed_ms);
        self.context.now_ms = now_ms;
        if now_ms >= self.scanned_ms + SCAN_MS {
            self.scan();
        }
        if CHECKS_BOOKKEEPING {
            self.assert_invariants();
        }
        self.schedule_copies();
        self.context.copy_rate.tick_ms().unwrap_or(SCAN_MS)
    }

    /// Checks all timeouts, and lets the replicas do their periodic work.
    fn scan(&mut self) {
        let now_ms = self.context.now_ms;
        let elapsed_ms = now_ms - std::mem::replace(&mut self.scanned_ms, now_ms);
        self.tick_syncs(elapsed_ms);
        let Context {
            silences, peers, ..
        } = &mut self.context;
        let should_run = |node| {
            let peer = peers.get(&node);
            peer.is_some_and(|peer| peer.is_live && !peer.is_stopping)
        };
        if silences.tick(elapsed_ms, should_run) {
            self.leave_lost_peers();
        }
        let context = &mut self.context;
        context.contacts.tick(elapsed_ms, now_ms);
        context.crashes.begin_scan();
        context
            .admission
            .tick(elapsed_ms, now_ms, &mut context.events);
        context.verify_bytes = VERIFY_BYTES;
        self.replicas.tick(context);
        self.admit_waiting();
        self.scrubber.tick(&self.replicas, &mut self.context);
        self.cleaner.tick(&mut self.replicas, &mut self.context);
    }

    /// Deletes the records that have expired at this Unix time. Call it every second. A leader's decision holds for all
    /// replicas, so pass the earlier of your own time and
    /// [the center's](placement_client::broker::ShardReporter::center_time_ms), and the later one to [`Core::append`].
    pub fn expire(&mut self, time_ms: u64) {
        self.share_disk();
        let context = &mut self.context;
        let confirmed_ms = context.clocks.confirmed_ms(time_ms, &context.contacts);
        self.replicas.visit_all(context, |replica, context| {
            let start = replica.log.start();
            replica.expire(time_ms, confirmed_ms, context);
            let has_plan = replica.plan_compaction(&self.settings, time_ms, confirmed_ms, context);
            has_plan || replica.log.start() != start || !replica.log.is_settled()
        });
        self.cleaner.watch_backlog(&mut self.replicas, context);
    }

    /// Takes what the driver has to do.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.context.events)
    }

    /// Takes the center's response to a report. Every report needs one.
    pub fn resolve(&mut self, report: &Report, verdict: Verdict) {
        if let Some(replica) = self.replicas.get_mut(&key(report.shard))
            && let Some(mut leading) = replica.leading(&mut self.context)
        {
            leading.resolve(report, verdict);
        }
    }

    /// Asserts what holds between any two calls of the core. Debug builds and the simulation do so at each tick.
    fn assert_invariants(&self) {
        self.replicas.values().for_each(Replica::assert_invariants);
        self.context.admission.assert_invariants();
        for key in self.context.resigning.keys() {
            let replica = &self.replicas[key];
            assert!(replica.leader().is_some() && replica.assignment.handover.is_some());
        }
        for &node in self.context.peers.keys() {
            let replicas = self.replicas.values();
            let charged: u64 = replicas
                .map(|replica| replica.pending.charged_bytes(node))
                .sum();
            assert_eq!(charged, self.context.admission.backlog_bytes(node));
        }
    }
}
