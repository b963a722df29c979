//! Tracks the brokers whose reports say that they obey the limits on copies, so that their watches carry those limits.
//!
//! A broker may watch one member and report through another. The Raft leader sees all reports, so the others ask it.

use super::{Controller, calls};
use crate::Placement;
use frontend::raft::Deadline;
use futures::future::BoxFuture;
use placement_model::entity::{BrokerKey, ClusterId};
use placement_model::{Session, State};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The time between two questions to the leader, and the time limit of each.
const INTERVAL: Duration = Duration::from_secs(1);

impl Controller {
    /// Records registrations that obey the limits. Reads the placement state, which must not be locked.
    pub(crate) fn note_copy_limiters(&self, sessions: impl IntoIterator<Item = Session>) {
        self.copy_limiters.send_if_modified(|known| {
            let mut is_modified = false;
            for Session { node, epoch } in sessions {
                if known.get(&node) < Some(&epoch) {
                    known.insert(node, epoch);
                    is_modified = true;
                }
            }
            if is_modified {
                // This member may not have applied the newest registrations yet.
                self.core.host.placement.read(|state| {
                    known.retain(|node, epoch| {
                        *epoch > state.revision()
                            || state
                                .broker(*node)
                                .is_some_and(|broker| broker.epoch <= *epoch)
                    })
                });
            }
            is_modified
        });
    }

    pub(super) fn known_copy_limiters(&self) -> Vec<Session> {
        let known = self.copy_limiters.borrow();
        Vec::from_iter(known.iter().map(|(&node, &epoch)| Session { node, epoch }))
    }

    /// Whether a broker may be watching without the limits. One that seals shards always gets them.
    fn may_lack_copy_limiters(&self) -> bool {
        let known = self.copy_limiters.borrow().clone();
        let has_unknown = |state: &State, cluster: ClusterId| {
            state.brokers(cluster).any(|broker| {
                let node = broker.id;
                !broker.seals_shards
                    && known.get(&BrokerKey { cluster, node }) != Some(&broker.epoch)
            })
        };
        self.core.host.placement.read(|state| {
            let mut clusters = state.clusters().map(|cluster| cluster.id);
            clusters.any(|cluster| cluster != ClusterId::CONSUMERS && has_unknown(state, cluster))
        })
    }
}

/// Learns from the Raft leader which brokers obey the limits on copies, until `stop` is cancelled.
pub fn follow_copy_limiters(
    placement: Arc<Placement>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        let controller = &placement.controller;
        let following = async {
            loop {
                sleep(INTERVAL).await;
                if !controller.may_lack_copy_limiters() {
                    continue;
                }
                let leader = placement.services(Deadline::after(INTERVAL)).leader();
                if let Ok(Some(sessions)) = leader.ask_once(&calls::copy_limiters()).await {
                    controller.note_copy_limiters(sessions);
                }
            }
        };
        stop.run_until_cancelled(following).await;
        Ok(())
    })
}
