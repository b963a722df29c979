//! The contract of `docs/reference/placement.md` as code, for a builder with a transport of their own. It has no
//! clock, thread or socket, and reaches the disk only through its [`Log`].
//!
//! A driver passes in layouts, requests, [`Message`]s and the time. After each, it carries out the [`Event`]s, sends
//! the messages of the [ready links](Core::ready_links), and runs a [sync](Core::start_sync) if none is running.
//! Messages may be lost, late or duplicated. The driver must make sure of their sender.
//!
//! Calls take effect in the order in which they are made, and there is nothing to cancel. A request that returns an
//! error was not applied. An append that returns a ticket gets its result in an [`Event`]. The errors are those of the
//! [`Broker`](crate::Broker)'s call of the same name, except that [`Error::NotLeader`] has no address.
//!
//! A follower tells its leader where its synced log ends. The leader has it truncate until that log is a prefix of its
//! own, and from then on pushes new records. Two brokers whose shards are all idle exchange one probe a second.

mod admission;
mod batches;
mod condition;
mod context;
mod copies;
mod event;
mod follower;
mod handover;
mod invariants;
mod isr;
mod key;
mod layouts;
mod leader;
mod links;
mod machines;
mod message;
mod metrics;
mod mistake;
mod node;
mod payload;
mod progress;
mod reads;
mod repair;
mod replica;
mod report;
mod requests;
mod retention;
mod sealing;
mod sending;
mod shard;
mod status;
mod syncs;
#[cfg(test)]
pub(crate) mod tests;
mod times;
mod timing;

use std::collections::{BTreeMap, BTreeSet};

use placement_client::cluster::IsrMember;

pub use event::{Batch, Event};
pub(crate) use machines::Feed;
pub(crate) use message::Envelope;
pub use message::Message;
pub(crate) use metrics::Snapshot;
pub(crate) use mistake::mistake;
pub(crate) use node::outbox::Lane;
pub use node::outbox::Link;
pub(crate) use node::reads::{Fetched, Read, Reader};
pub(crate) use node::settings::Settings;
pub(crate) use payload::{AppenderSlot, Payload};
pub use report::{Report, Verdict};
pub use status::Status;

use crate::cause::Unavailable;
use crate::{Error, Log, ShardId};
use context::{Context, LagPolicy, Peer};
use key::{Key, key};
use message::MESSAGE_BYTES;
use reads::Scrubber;
use repair::VERIFY_BYTES;
use replica::Replica;
use timing::{RETRY_MS, SCAN_MS, SLOW_FACTOR, transfer_ms};

/// The replicas of one registration of a broker.
pub struct Core {
    replicas: BTreeMap<Key, Replica>,
    context: Context,
    scrubber: Scrubber,
    scanned_ms: u64,
    /// Why the log would refuse records, although no replica may have tried.
    refusal: Option<String>,
    pub(crate) settings: Settings,
    settings_warning: Option<condition::Warning>,
    /// The [leaders](Core::leaders) when the last layout was applied.
    pub(crate) followed: BTreeSet<u32>,
}

impl Core {
    /// The core of the registration `me`. A follower leaves the ISR when it is `lag_ms` behind.
    pub fn new(me: IsrMember, log: Box<dyn Log>, lag_ms: u64) -> Core {
        let stored = log.shards();
        let mut context = Context::new(me, log, lag_ms);
        let replicas = stored
            .into_iter()
            .map(|id| (key(id), Replica::open(id, &mut context)))
            .collect();
        Core {
            replicas,
            context,
            scrubber: Scrubber::default(),
            scanned_ms: 0,
            refusal: None,
            settings: Settings::default(),
            settings_warning: None,
            followed: BTreeSet::new(),
        }
    }

    /// Sets the time, in milliseconds since the core was created, and returns in how many it wants the next call.
    pub fn tick(&mut self, now_ms: u64) -> u64 {
        self.context
            .copy_rate
            .refill(now_ms.saturating_sub(self.context.now_ms));
        self.context.now_ms = now_ms;
        if now_ms >= self.scanned_ms + SCAN_MS {
            let elapsed_ms = now_ms - std::mem::replace(&mut self.scanned_ms, now_ms);
            self.tick_syncs(elapsed_ms);
            let context = &mut self.context;
            context.contacts.tick(elapsed_ms);
            context
                .admission
                .tick(elapsed_ms, now_ms, &mut context.events);
            context.verify_bytes = VERIFY_BYTES;
            for replica in self.replicas.values_mut() {
                replica.tick(context);
            }
            self.admit_waiting();
            self.scrub();
        }
        if cfg!(any(test, debug_assertions)) {
            self.assert_invariants();
        }
        self.schedule_copies();
        self.context.copy_rate.tick_ms().unwrap_or(SCAN_MS)
    }

    pub(crate) fn adapt_lag(&mut self) {
        self.context.lag_policy = LagPolicy::Adaptive;
    }

    /// Deletes the records that have expired at this Unix time. Call it every second. A leader's decision holds for all
    /// replicas, so pass the earlier of your own time and
    /// [the center's](placement_client::broker::ShardReporter::center_time_ms), and the later one to [`Core::append`].
    pub fn expire(&mut self, time_ms: u64) {
        let confirmed_ms = self
            .context
            .clocks
            .confirmed_ms(time_ms, &self.context.contacts);
        for replica in self.replicas.values_mut() {
            replica.expire(time_ms, confirmed_ms, &mut self.context);
            replica.report_failure(&mut self.context);
        }
    }

    /// Takes what the driver has to do.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.context.events)
    }

    /// Takes the center's response to a report. Every report needs one.
    pub fn resolve(&mut self, report: &Report, verdict: Verdict) {
        if let Some(replica) = self.replicas.get_mut(&key(report.shard)) {
            replica.resolve(report, verdict, &mut self.context);
        }
    }
}

fn led(
    replicas: &mut BTreeMap<Key, Replica>,
    id: ShardId,
    has_lease: bool,
) -> Result<&mut Replica, Error> {
    let replica = replicas.get_mut(&key(id)).ok_or(Error::NotLeader(None))?;
    replica.check_leads()?;
    if !has_lease && !mistake!(IgnoresLease) {
        return Err(Unavailable::LeaseExpired.error());
    }
    Ok(replica)
}
