//! Brokers whose lease has expired but that are not fenced yet. Only the Raft leader knows them.

use super::PlacementService;
use crate::error::ServiceError;
use crate::placement::controller::liveness::ExpiredLease;
use crate::placement::controller::{BrokerRequest, BrokerResponse};
use crate::raft::Deadline;
use scheduler::entity::{ClusterId, Liveness, Node, NodeEpoch, NodeId};
use scheduler::{DownNodes, State};
use std::collections::BTreeMap;

/// The expired leases of one cluster.
#[derive(Debug)]
pub(crate) struct ExpiredLeases {
    cluster: ClusterId,
    /// Per expired session, whether the fence rate limit is holding back its fencing.
    expired: BTreeMap<(NodeId, NodeEpoch), bool>,
}

impl ExpiredLeases {
    pub(crate) fn new(
        cluster: ClusterId,
        lapses: impl IntoIterator<Item = ExpiredLease>,
    ) -> ExpiredLeases {
        let lapses = lapses.into_iter();
        let expired = lapses.map(|it| ((it.session.node.node, it.session.epoch), it.frozen));
        let expired = expired.collect();
        ExpiredLeases { cluster, expired }
    }

    /// Whether the lease of a broker has expired and it is not fenced yet.
    pub(crate) fn is_expired(&self, node: &Node) -> bool {
        node.liveness == Liveness::Serving && self.expired.contains_key(&(node.id, node.epoch))
    }

    /// Whether the broker's lease has expired but `fence_percent` keeps it from being fenced.
    pub(crate) fn is_frozen(&self, node: &Node) -> bool {
        self.is_expired(node) && self.expired.get(&(node.id, node.epoch)) == Some(&true)
    }

    pub(crate) fn down(&self, state: &State) -> DownNodes {
        DownNodes::of(state, self.cluster, |node| self.is_expired(node))
    }
}

impl PlacementService {
    /// Gets the expired leases of a cluster from the Raft leader.
    pub(crate) async fn lapses(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<ExpiredLeases, ServiceError> {
        let broker_query = BrokerRequest::ExpiredLeases(cluster);
        let query = async || match deadline
            .within(&self.raft.abort, self.try_broker_request(&broker_query))
            .await
        {
            Ok(Some(BrokerResponse::ExpiredLeases(lapses))) => {
                Some(ExpiredLeases::new(cluster, lapses))
            }
            _ => None,
        };
        if let Some(lapses) = query().await {
            return Ok(lapses);
        }
        // This waits for a leader. If the retry below still fails, the leader runs version 0.1.0: estimate instead.
        let contacts = self.contacts(cluster, deadline).await?;
        let lease = u64::from(self.heartbeat_times().0);
        let overdue = contacts.values().filter(|it| it.silent_ms >= lease);
        let overdue = overdue.map(|contact| ExpiredLease {
            session: contact.heartbeat.session,
            frozen: false,
        });
        let estimate = ExpiredLeases::new(cluster, overdue);
        Ok(query().await.unwrap_or(estimate))
    }
}
