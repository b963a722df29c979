//! Finds shards by the name of their group, and decides whether what a view lacks is known not to exist.

use std::time::Duration;

use placement_client::cluster::{Layout, is_assignment_group};
use tokio::time::Instant;
use tonic::Code;

use super::{Broker, Handle};
use crate::cause::Unavailable;
use crate::{Error, ShardId};

/// How long a lookup waits for the center, and then for the view to show what the center has.
const CONFIRM_TIME: Duration = Duration::from_secs(2);
/// For this long after its registration, a broker's view counts as current although it has no lease yet.
const FIRST_LEASE_TIME: Duration = Duration::from_secs(3);

impl Broker {
    /// The shard of `group` with this `number`, from this broker's view. The call does not wait for the center.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the view lacks the group or the number, and [`Error::Invalid`] for an assignment group.
    /// The number of an elastic shard is checked only when it is used. [`Error::Unavailable`], with the remedy, if a
    /// restore of the center has lost the group or the shard.
    ///
    /// A broker that is out of touch with the center cannot know what is missing, and returns [`Error::Unavailable`] in
    /// place of `NotFound`. It notices that only when its lease ends, so use [`Broker::confirmed_shard`] where a client
    /// would take `NotFound` for final.
    pub fn shard(&self, group: &str, number: u32) -> Result<ShardId, Error> {
        self.0.lost_groups.check(group, &self.0.view, false)?;
        self.find(group, |_| number)
    }

    /// The shard of `group` that has `key`. The errors are those of [`Broker::shard`]. The result changes when the
    /// group gains shards, or when an elastic shard is replaced. While a restore of the center has lost any shard of
    /// the group, every key is [`Error::Unavailable`].
    pub fn shard_of(&self, group: &str, key: impl AsRef<[u8]>) -> Result<ShardId, Error> {
        self.0.lost_groups.check(group, &self.0.view, true)?;
        self.find(group, |layout| {
            layout
                .shard_id(group, key.as_ref())
                .map_or(0, |id| id.number)
        })
    }

    /// Like [`Broker::shard`], but asks the center before it returns [`Error::NotFound`]. The call finds every shard
    /// that was created before it, or returns [`Error::Unavailable`]. It waits only if the view lacks the shard.
    /// Cancel-safe.
    pub async fn confirmed_shard(&self, group: &str, number: u32) -> Result<ShardId, Error> {
        let Handle {
            center, cluster, ..
        } = &*self.0;
        let ask = || Box::pin(center.shard(cluster, group, number));
        self.confirm(|| self.shard(group, number), ask).await
    }

    /// Like [`Broker::shard_of`], but asks the center as [`Broker::confirmed_shard`] does. Cancel-safe.
    pub async fn confirmed_shard_of(
        &self,
        group: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<ShardId, Error> {
        let Handle {
            center, cluster, ..
        } = &*self.0;
        let ask = || Box::pin(center.group_settings(cluster, group));
        let key = key.as_ref();
        self.confirm(|| self.shard_of(group, key), ask).await
    }

    /// Returns the result of `find`. If that is [`Error::NotFound`], `ask` has to find nothing in the center either.
    async fn confirm<T, F>(
        &self,
        find: impl Fn() -> Result<ShardId, Error>,
        ask: impl FnOnce() -> F,
    ) -> Result<ShardId, Error>
    where
        F: Future<Output = Result<T, placement_client::Error>>,
    {
        let what = match find() {
            Err(Error::NotFound(what)) => what,
            found => return found,
        };
        let mut view = self.view();
        let confirming = async {
            if let Err(error) = ask().await {
                // The center rejects a name that no group can have.
                let is_missing =
                    matches!(error.code(), Some(Code::NotFound | Code::InvalidArgument));
                return is_missing.then(|| Err(Error::NotFound(what.clone())));
            }
            loop {
                match find() {
                    Err(Error::NotFound(_)) => view.changed().await.map(drop).ok()?,
                    found => return Some(found),
                }
            }
        };
        let confirmed = self.0.requests.within(CONFIRM_TIME, confirming).await;
        confirmed
            .flatten()
            .unwrap_or_else(|| Err(Unavailable::MayExist(what).error()))
    }

    /// The error for a group, shard or broker that this broker's views lack.
    pub(super) fn missing(&self, what: String) -> Error {
        let handle = &self.0;
        // A lease that `keep_roles` has extended says nothing about the center.
        let is_in_touch = match handle.tenure.lease_end() {
            Some(end) => Instant::now() < end,
            None => handle.started.elapsed() < FIRST_LEASE_TIME,
        };
        if is_in_touch && handle.view.trouble().is_none() {
            Error::NotFound(what)
        } else {
            Unavailable::MayExist(what).error()
        }
    }

    /// Like [`Broker::missing`], for a `shard` that a restore of the center may have lost.
    pub(super) fn missing_shard(&self, shard: ShardId, layout: &Layout, what: String) -> Error {
        let lost = self.0.lost_groups.error_for(shard, layout);
        lost.unwrap_or_else(|| self.missing(what))
    }

    /// Like [`Broker::missing_shard`], if the `layout` lacks the shard's whole group.
    pub(super) fn missing_group(&self, shard: ShardId, layout: &Layout) -> Error {
        self.missing_shard(shard, layout, format!("group with the id {}", shard.group))
    }

    /// Waits until this broker's view has a group, such as one of [`Options::group`](crate::Options::group). That takes
    /// as long as there are too few brokers for the group, so use a timeout if you cannot wait. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when this broker is [stopping](Broker::stopping).
    pub async fn wait_for_group(&self, name: &str) -> Result<(), Error> {
        let mut view = self.view();
        let found = async {
            view.wait_for(|layout| layout.group(name).is_some())
                .await
                .map(drop)
        };
        tokio::select! {
            biased;
            found = found => found.map_err(Error::of_center)?,
            () = self.stopping() => return Err(Unavailable::BrokerStopped.error()),
        }
        self.await_driver().await.map(drop)
    }

    fn find(&self, name: &str, choose: impl FnOnce(&Layout) -> u32) -> Result<ShardId, Error> {
        let layout = self.0.view.layout();
        let group = layout
            .group(name)
            .ok_or_else(|| self.missing(format!("group {name:?}")))?;
        match choose(&layout) {
            _ if is_assignment_group(group) => Err(Error::Invalid(format!(
                "{name:?} is an assignment group, which has no logs"
            ))),
            number if number < group.shards || layout.ranges.contains_key(&group.id) => {
                Ok(ShardId {
                    group: group.id,
                    number,
                })
            }
            number => {
                let shard = ShardId {
                    group: group.id,
                    number,
                };
                Err(self.missing_shard(shard, &layout, format!("shard {name}/{number}")))
            }
        }
    }
}
