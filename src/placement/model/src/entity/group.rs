//! A group of shards with one policy: a topic, a queue, a namespace.

use super::policy::Policy;
use super::{ClusterId, GroupId, GroupOptions, Millis};

/// A set of shards that share a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// See [`GroupId`].
    pub id: GroupId,
    pub cluster: ClusterId,
    /// Unique in its cluster.
    pub name: String,
    /// The group's replication policy.
    pub policy: Policy,
    /// The group's mode and rules.
    pub options: GroupOptions,
    /// Opaque to the center, and sent to the brokers.
    pub settings: super::Config,
    /// The first and the end of the shard numbers that an elastic group may have used after a restored backup was
    /// taken.
    pub lost_numbers: (u32, u32),
    /// The settings of a consumer group, from data format 5 on. Without them, commands apply as in version 0.5.0.
    pub consumption: Option<Consumption>,
}

/// The settings of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumption {
    /// A member that does not poll for this long is evicted, if another can take over.
    pub poll_limit: Millis,
    /// The consumer group is deleted after this long without members and without a store.
    pub expiry: Option<Millis>,
    /// When it last lost all members, or had its settings changed.
    pub used: Millis,
    /// A sealed shard that was deleted before it was finished. A reset clears it.
    pub missed: Option<u32>,
    /// When offsets were last stored without a membership, unless a member has joined since. The last store can be up
    /// to [`Consumption::store_precision`] later.
    pub stored: Option<Millis>,
}

impl Consumption {
    /// How rarely stores renew [`Consumption::stored`]. Each renewal costs a revision, which wakes the controller.
    pub fn store_precision(self) -> Millis {
        const PRECISION_MAX: Millis = 60_000;
        const SHARE_OF_EXPIRY: u64 = 10;
        (self.expiry.unwrap_or(Millis::MAX) / SHARE_OF_EXPIRY).min(PRECISION_MAX)
    }

    /// The time from which the expiry of a consumer group without members counts. No store is later.
    pub fn idle_since(self) -> Millis {
        self.used.max(self.latest_store().unwrap_or(0))
    }

    /// Whether offsets were stored without a membership within the poll limit.
    pub fn has_recent_store(self, log_time: Millis) -> bool {
        self.latest_store()
            .is_some_and(|time| log_time < time.saturating_add(self.poll_limit))
    }

    fn latest_store(self) -> Option<Millis> {
        Some(self.stored?.saturating_add(self.store_precision()))
    }
}

impl Default for Consumption {
    fn default() -> Consumption {
        Consumption {
            poll_limit: 300_000,
            expiry: None,
            used: 0,
            missed: None,
            stored: None,
        }
    }
}
