//! Feeds messages from peers into the core. Rejected messages are counted, and logged at most about once a second per
//! sender so that a faulty or hostile peer cannot fill the disk.

use super::Driver;
use crate::core::{Core, Message, StepError};
use crate::peers::Inbound;
use crate::status::Counters;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// Minimum ticks between log lines about one sender; one second with the default heartbeat.
const LOG_PERIOD_TICKS: u32 = 10;
/// Maximum number of senders tracked. Larger than any cluster, but sender IDs can be forged.
const SENDERS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct RejectionLog {
    /// Per sender: ticks until the next log line is allowed, and rejections since the last one.
    senders: BTreeMap<u64, (u32, u64)>,
}

impl RejectionLog {
    /// Steps a message.
    pub(super) fn step(&mut self, core: &mut Core, message: Message, counters: &Counters) {
        let from = message.from();
        match core.step(message) {
            // On `Busy`, the leader resends.
            Ok(()) | Err(StepError::Busy) => {}
            Err(error) => {
                counters.messages_refused.fetch_add(1, Ordering::Relaxed);
                self.record(from, &error);
            }
        }
    }

    fn record(&mut self, from: u64, error: &StepError) {
        if self.senders.len() >= SENDERS_MAX && !self.senders.contains_key(&from) {
            return;
        }
        let (ticks, count) = self.senders.entry(from).or_default();
        *count += 1;
        if *ticks == 0 {
            ::log::warn!(target: "raft", "rejected {count} messages from node {from}; last error: {error}");
            (*ticks, *count) = (LOG_PERIOD_TICKS, 0);
        }
    }

    pub(super) fn tick(&mut self) {
        self.senders.retain(|_, (ticks, count)| {
            *ticks = ticks.saturating_sub(1);
            *ticks > 0 || *count > 0
        });
    }
}

impl<R: Send + 'static> Driver<R> {
    pub(super) fn take_inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Messages(messages) => {
                for message in messages {
                    let counters = &self.shared.counters;
                    self.rejections.step(&mut self.core, message, counters);
                }
            }
            Inbound::Unreachable(node_id) => self.core.unreachable(node_id),
            Inbound::SnapshotSent { to, delivered } => {
                self.snapshots.sent(&mut self.core, to, delivered);
            }
            Inbound::Snapshot(arrival) => self.snapshots.arrived(&mut self.core, *arrival),
        }
    }
}
