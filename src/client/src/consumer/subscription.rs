//! What a consumer reads, and where it starts.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::placement::v1::JoinOptions;
use protocol::placement::v1::join_options::Start;

use crate::cluster::ClusterName;

/// Where a consumer goes on if it has no usable offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartAt {
    /// At the first record that retention has left.
    #[default]
    Earliest,
    /// After the records that exist now.
    Latest,
    /// Nowhere: the call fails.
    Error,
}

/// The arguments of [`Client::subscribe`](crate::Client::subscribe).
#[derive(Clone, Debug)]
#[must_use]
pub struct Subscription {
    pub(super) cluster: ClusterName,
    pub(super) groups: BTreeSet<String>,
    pub(super) name: String,
    pub(super) listener: String,
    pub(super) join: JoinOptions,
    pub(super) on_expired: StartAt,
}

pub(super) fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

impl Subscription {
    /// The consumer group `name` of each of up to 1,000 groups.
    pub fn new(
        cluster: ClusterName,
        groups: impl IntoIterator<Item = impl Into<String>>,
        name: &str,
    ) -> Subscription {
        Subscription {
            cluster,
            groups: groups.into_iter().map(Into::into).collect(),
            name: name.to_owned(),
            listener: String::new(),
            join: JoinOptions::default(),
            on_expired: StartAt::default(),
        }
    }

    /// Selects the leaders' addresses of this name.
    pub fn listener(mut self, name: &str) -> Subscription {
        self.listener = name.to_owned();
        self
    }

    /// Where a new consumer group starts. Shards that are added later start at their first record.
    pub fn start(mut self, position: StartAt) -> Subscription {
        self.join.set_start(match position {
            StartAt::Earliest => Start::Earliest,
            StartAt::Latest => Start::Latest,
            StartAt::Error => Start::Error,
        });
        self
    }

    /// Where a shard goes on once retention has passed its committed offset.
    pub fn on_expired(mut self, position: StartAt) -> Subscription {
        self.on_expired = position;
        self
    }

    /// Changes the poll limit of the consumer groups, which is five minutes at first.
    pub fn poll_limit(mut self, time: Duration) -> Subscription {
        self.join.poll_limit_ms = Some(millis(time));
        self
    }

    /// Has the consumer groups deleted after this long without members. Zero means never.
    pub fn expiry(mut self, time: Duration) -> Subscription {
        self.join.expiry_ms = Some(millis(time));
        self
    }
}
