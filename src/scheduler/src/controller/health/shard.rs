//! The condition of one shard on its leader. A job that crashes after a while is ready most of the time, so the last
//! report alone says little.

use super::backoff::Backoff;
use super::timing::*;
use crate::entity::*;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It has not stopped lately.
    #[default]
    Healthy,
    /// It has stopped working, and its broker starts it again.
    Restarting,
    /// A broker has reported it as failing, and it has not worked since. It is failed over.
    Failing { broker: NodeId, since: Millis },
    /// It works, but not yet for twice as long as before it stopped.
    Recovering { since: Millis },
    /// It is trusted again. If it stops soon, that counts as the second time in a row.
    Recovered { since: Millis },
}

/// The stops of a shard since it was last trusted.
#[derive(Debug, Default)]
pub struct Outage {
    pub onset: Millis,
    pub stops: usize,
    /// Whether it is more than one crash, which the broker handles by itself.
    pub is_serious: bool,
    /// Of the last stop: where, when and why, and how long the shard had worked.
    pub broker: NodeId,
    pub time: Millis,
    pub cause: String,
    run_ms: Millis,
}

/// A time at which a shard was failing on its leader.
#[derive(Clone, Debug)]
pub struct Failure {
    pub time: Millis,
    pub node_epoch: NodeEpoch,
    pub leader_epoch: u64,
    pub cause: String,
}

#[derive(Debug, Default)]
pub struct ShardHealth {
    pub condition: Condition,
    /// The current one, or the last.
    pub outage: Outage,
    /// The last one on each broker.
    pub failures: BTreeMap<NodeId, Failure>,
    /// The broker on which it has first failed, until it is known whether that broker was at fault.
    pub origin: Option<NodeId>,
    /// The brokers that were at fault, each with the one on which the shard has then worked.
    pub blamed: BTreeMap<NodeId, NodeId>,
    /// Doubles with each leader on which it fails.
    pub backoff: Backoff,
    /// Whether it has failed on its previous leader with the same cause, which is then probably its workload.
    pub is_recurring: bool,
}

impl ShardHealth {
    pub fn is_trusted(&self) -> bool {
        use Condition::*;
        matches!(self.condition, Healthy | Recovered { .. })
    }

    /// Whether it goes from broker to broker and works on none.
    pub fn is_chronic(&self, now: Millis) -> bool {
        self.origin.is_some() && self.failures.len() > 1 && now >= self.outage.onset + CHRONIC_MS
    }

    /// Its leader has reported a crash, or a worse state than before.
    pub(super) fn stop(&mut self, broker: NodeId, cause: &str, was_ready: bool, now: Millis) {
        use Condition::*;
        let is_new = self.is_trusted();
        let outage = &mut self.outage;
        outage.run_ms = match self.condition {
            Recovering { since } | Recovered { since } => now.saturating_sub(since),
            Restarting | Failing { .. } => CRASH_LOOP_MS.min(now.saturating_sub(outage.time)),
            Healthy if was_ready => CRASH_LOOP_MS,
            Healthy => 0,
        };
        if is_new {
            outage.onset = now;
            outage.stops = usize::from(self.condition != Healthy);
        }
        outage.stops += 1;
        outage.is_serious = !is_new;
        outage.broker = broker;
        outage.time = now;
        cause.clone_into(&mut outage.cause);
        if !matches!(self.condition, Failing { .. }) {
            self.condition = Restarting;
        }
    }

    /// Its leader reports it as failing, for the first time or still.
    pub(super) fn fail(&mut self, broker: NodeId, failure: Failure) {
        let now = failure.time;
        let last = self.failures.iter().max_by_key(|(_, last)| last.time);
        let last = last.filter(|(_, last)| now < last.time + RETRY_MAX_MS);
        if last.is_none_or(|(_, last)| last.leader_epoch != failure.leader_epoch) {
            self.backoff.double(FAILOVER_BACKOFF, now);
        }
        if last.is_none_or(|(node, _)| *node != broker) {
            self.is_recurring = last.is_some_and(|(_, last)| is_alike(&last.cause, &failure.cause));
        }
        if self.failing_on() != Some(broker) {
            self.condition = Condition::Failing { broker, since: now };
        }
        self.failures.insert(broker, failure);
        self.origin.get_or_insert(broker);
        self.blamed.retain(|_, successor| *successor != broker);
    }

    pub fn failing_on(&self) -> Option<NodeId> {
        match self.condition {
            Condition::Failing { broker, .. } => Some(broker),
            _ => None,
        }
    }

    /// Lets time pass, in which the shard `works` or does not.
    pub(super) fn advance(&mut self, works: bool, now: Millis) {
        use Condition::*;
        let proof_ms = (2 * self.outage.run_ms).clamp(CONFIRM_MS, RECENT_MS);
        self.condition = match self.condition {
            Restarting | Failing { .. } if works => Recovering { since: now },
            Recovering { .. } if !works => Restarting,
            Recovering { since } if now >= since + proof_ms => Recovered { since },
            Recovered { .. } if !works => Recovered { since: now },
            Recovered { since } if now >= since + RECENT_MS => Healthy,
            unchanged => unchanged,
        };
    }
}

/// Whether two brokers give the same cause, apart from numbers such as times and addresses.
pub fn is_alike(one: &str, other: &str) -> bool {
    let words = |text| str::bytes(text).filter(|byte| !byte.is_ascii_digit());
    !one.is_empty() && words(one).eq(words(other))
}
