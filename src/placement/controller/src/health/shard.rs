//! The condition of one shard on its leader. A job that crashes after a while is ready most of the time, so the last
//! report alone says little.

use super::backoff::Backoff;
use super::timing::*;
use placement_model::entity::*;
use std::collections::BTreeMap;

/// How a shard has lately worked on its leader. `docs/reference/failover.md` draws the transitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The shard has not stopped lately.
    #[default]
    Healthy,
    /// The shard has stopped working, and its broker starts it again.
    Restarting,
    /// The shard's leader has reported it as failing, and it has not worked since. The controller fails it over.
    Failing { broker: BrokerId, since: Millis },
    /// The shard works, but not yet for twice as long as before it stopped.
    Recovering { since: Millis },
    /// The shard is trusted again. If it stops soon, that counts as the second time in a row.
    Recovered { since: Millis },
}

/// The stops of a shard since it was last trusted.
#[derive(Debug, Default)]
pub struct Outage {
    /// When the first stop of this outage was reported.
    pub began_at: Millis,
    /// How often the shard has stopped in a row.
    pub stops: usize,
    /// Whether the outage is more than a single crash, which the broker handles by itself.
    pub is_serious: bool,
    /// The broker on which the shard last stopped.
    pub broker: BrokerId,
    /// When the shard last stopped.
    pub time: Millis,
    /// The cause of the last stop, in the broker's words.
    pub cause: String,
    /// How long the shard had worked before the last stop.
    run_ms: Millis,
}

/// A report that a shard is failing on its leader.
#[derive(Clone, Debug)]
pub struct Failure {
    pub time: Millis,
    /// The leader's registration. The failure no longer counts against a broker that has registered again.
    pub node_epoch: BrokerEpoch,
    pub leader_epoch: u64,
    /// The cause, in the broker's words.
    pub cause: String,
}

/// The recent stops and failures of one shard.
#[derive(Debug, Default)]
pub struct ShardHealth {
    pub condition: Condition,
    /// The current outage, or the last outage if the shard is trusted again.
    pub outage: Outage,
    /// The shard's last failure on each broker.
    pub failures: BTreeMap<BrokerId, Failure>,
    /// The broker on which the shard first failed, until it is known whether that broker was at fault.
    pub first_failed_on: Option<BrokerId>,
    /// The brokers that were at fault, each with the broker on which the shard then worked.
    pub blamed: BTreeMap<BrokerId, BrokerId>,
    /// The pause between the shard's failovers, which doubles with each leader on which the shard fails.
    pub backoff: Backoff,
    /// Whether the shard failed on its previous leader with the same cause, which then probably lies in its workload.
    pub is_recurring: bool,
}

impl ShardHealth {
    /// Whether the shard has worked for long enough since its last stop, if it had any.
    pub fn is_trusted(&self) -> bool {
        use Condition::*;
        matches!(self.condition, Healthy | Recovered { .. })
    }

    /// Whether the shard has been going from broker to broker for [`CHRONIC_MS`], and works on none.
    pub fn is_chronic(&self, now: Millis) -> bool {
        self.first_failed_on.is_some()
            && self.failures.len() > 1
            && now >= self.outage.began_at + CHRONIC_MS
    }

    /// Records that the shard's leader has reported a crash, or a worse state than before.
    pub(super) fn stop(&mut self, broker: BrokerId, cause: &str, was_ready: bool, now: Millis) {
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
            outage.began_at = now;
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

    /// Records that the shard's leader reports it as failing, for the first time or still.
    pub(super) fn fail(&mut self, broker: BrokerId, failure: Failure) {
        let now = failure.time;
        let last = self
            .failures
            .iter()
            .max_by_key(|(_, last)| last.time)
            .filter(|(_, last)| now < last.time + RETRY_MAX_MS);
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
        self.first_failed_on.get_or_insert(broker);
        // A shard that fails on the successor too is no longer evidence against the earlier broker.
        self.blamed.retain(|_, successor| *successor != broker);
    }

    /// The broker that has reported the shard as failing, unless the shard has worked since.
    pub fn failing_on(&self) -> Option<BrokerId> {
        match self.condition {
            Condition::Failing { broker, .. } => Some(broker),
            _ => None,
        }
    }

    /// Advances the condition to `now`, given whether the shard `works` on its leader.
    pub(super) fn advance(&mut self, works: bool, now: Millis) {
        use Condition::*;
        let required_run_ms = (2 * self.outage.run_ms).clamp(CONFIRM_MS, RECENT_MS);
        self.condition = match self.condition {
            Restarting | Failing { .. } if works => Recovering { since: now },
            Recovering { .. } if !works => Restarting,
            Recovering { since } if now >= since + required_run_ms => Recovered { since },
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
