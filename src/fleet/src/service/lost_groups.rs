//! Keeps empty shards from taking the place of those that a restore of the center has lost.

use super::Result;
use super::leader::Leader;
use super::store::Store;
use crate::controller::BrokerRequest;
use input::detail::LostGroup;
use scheduler::controller::health::Readiness;
use scheduler::entity::{ClusterId, Liveness, Node};
use scheduler::{Rejection, State};

/// What an administrator has to do about a lost group.
pub(super) fn remedy(state: &State, cluster: ClusterId, lost: &LostGroup) -> String {
    lost.remedy(
        state
            .group_named(cluster, &lost.name)
            .map(|group| group.id.0),
    )
}

/// Checks that new shards of the group `name` hide no data that brokers have kept under that name.
pub(super) async fn check_not_lost(
    store: Store<'_>,
    leader: Leader<'_>,
    cluster: ClusterId,
    name: &str,
) -> Result<()> {
    let local = store.local();
    let restored_at = local.read(|state| {
        let has_library = state.nodes(cluster).any(Node::uses_library);
        Some(state.restored_at(cluster)).filter(|revision| *revision > 0 && has_library)
    });
    let Some(restored_at) = restored_at else {
        return Ok(());
    };
    let reported: Option<Readiness> = leader
        .ask_if_supported(cluster, BrokerRequest::LostShards(cluster))
        .await?;
    let Some(reported) = reported else {
        return Ok(());
    };
    if let Some(lost) = reported.lost_groups().iter().find(|lost| lost.name == name) {
        let remedy = local.read(|state| remedy(state, cluster, lost));
        return Err(Rejection::Waiting(format!("{lost}: {remedy}")).into());
    }
    // A broker that the backup shows as serving either reports or is fenced within its lease.
    let is_awaited = |broker: &&Node| {
        broker.uses_library()
            && broker.liveness == Liveness::Serving
            && broker.epoch < restored_at
            && !reported.reporting.contains(&broker.id)
    };
    match local.read(|state| Some(state.nodes(cluster).find(is_awaited)?.id)) {
        Some(node) => Err(Rejection::Waiting(format!(
            "broker {node} has yet to report which groups the restore of the center has lost"
        ))
        .into()),
        None => Ok(()),
    }
}
