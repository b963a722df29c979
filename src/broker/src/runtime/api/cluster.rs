//! Access to the cluster beyond a broker's own shards: the view of all topics, and the creation of new ones.

use std::time::Duration;

use placement_client::cluster::{ClusterView, NewGroup};

use super::Broker;
use crate::Error;
use crate::cause::Unavailable;
use crate::runtime::driver::calls::stopped;

/// How long a view may take to show what the center has.
pub(super) const VIEW_TIME: Duration = Duration::from_secs(5);
/// How long a new group waits for its name to be stored.
const NAME_TIME: Duration = Duration::from_secs(1);

fn lagging() -> Error {
    Unavailable::LayoutTimedOut.error()
}

impl Broker {
    /// Sleeps on the broker's runtime, because the caller's thread may have none.
    pub(super) async fn pause(&self, time: Duration) {
        self.0
            .requests
            .within(time, std::future::pending::<()>())
            .await;
    }

    /// Whether the center has renewed this broker's lease lately. Without a lease, the broker's views may be stale, and
    /// it serves no shard unless it [serves without the center](crate::Options::serve_without_center).
    ///
    /// With [`Options::always_confirm`](crate::Options::always_confirm), a lease does not exclude a successor.
    pub fn has_lease(&self) -> bool {
        self.0
            .session
            .upgrade()
            .is_some_and(|session| session.lease().holds())
    }

    /// Like [`Broker::view`], with the leaders and replicas of all shards. The first call begins to watch them. The
    /// two views advance independently, so either can be ahead. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the center has not sent the first state within five seconds.
    pub async fn cluster_view(&self) -> Result<ClusterView, Error> {
        let handle = &self.0;
        let mut view = self.follow_cluster().clone();
        let first = async { view.wait_for(|layout| layout.revision > 0).await.map(drop) };
        handle
            .requests
            .within(VIEW_TIME, first)
            .await
            .ok_or_else(lagging)?
            .map_err(Error::of_center)?;
        Ok(view)
    }

    /// The view of all shards. The first call begins to watch them.
    pub(crate) fn follow_cluster(&self) -> &ClusterView {
        let handle = &self.0;
        handle
            .cluster_view
            .get_or_init(|| handle.center.follow(handle.cluster.clone()))
    }

    /// Creates a group unless one with its name exists, and returns once this broker's views show the group. The result
    /// says whether this call has created it. The call is safe to cancel and to repeat.
    ///
    /// At most one concurrent call with the same name returns `true`. An existing group keeps its shards and policy.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a malformed group, or if the center has logins and the broker's user lacks the role
    /// `create-groups`. [`Error::Unavailable`] for other rejections, such as too few brokers, or a group of this name
    /// that a restore of the center has lost. After that error or [`Error::OutcomeUnknown`], the group may exist all
    /// the same, so repeat the call.
    pub async fn create_group(&self, group: NewGroup) -> Result<bool, Error> {
        let handle = &self.0;
        let name = group.name().to_owned();
        let is_known = handle.view.layout().group(&name).is_some();
        if !is_known {
            self.await_driver().await?;
            handle.lost_groups.check(&name, &handle.view, false)?;
        }
        let is_created = !is_known
            && match Box::pin(handle.center.create(&handle.cluster, group)).await {
                Ok(_) => true,
                Err(error) if error.code() == Some(tonic::Code::AlreadyExists) => false,
                Err(placement_client::Error::Refused {
                    code: tonic::Code::PermissionDenied,
                    message,
                }) => {
                    return Err(Error::Invalid(format!(
                        "{message}; the broker's user needs the role `create-groups`"
                    )));
                }
                Err(error) => return Err(Error::of_center(error)),
            };
        for mut view in [Some(self.view()), handle.cluster_view.get().cloned()]
            .into_iter()
            .flatten()
        {
            let shown = async {
                view.wait_for(|layout| layout.group(&name).is_some())
                    .await
                    .map(drop)
            };
            handle
                .requests
                .within(VIEW_TIME, shown)
                .await
                .ok_or_else(lagging)?
                .map_err(Error::of_center)?;
        }
        // Otherwise the first request could find this broker named as the leader, but not leading yet.
        if !is_known {
            let revision = self.await_driver().await?;
            // Only by its stored name is the group missed after a crash and a restore of the center. A slow disk does
            // not fail the call.
            let stored = handle.settings.reach(revision);
            handle.requests.within(NAME_TIME, stored).await;
        }
        Ok(is_created)
    }

    /// Waits until the driver has applied the layout that the view has now, and returns its revision.
    pub(super) async fn await_driver(&self) -> Result<u64, Error> {
        let revision = self.0.view.layout().revision;
        let mut applied = self.0.layout_revision.clone();
        let reached = applied.wait_for(|applied| *applied >= revision).await;
        reached.map(drop).map_err(|_| stopped())?;
        // A closed channel still has its last revision.
        applied.has_changed().map_err(|_| stopped())?;
        Ok(revision)
    }
}
