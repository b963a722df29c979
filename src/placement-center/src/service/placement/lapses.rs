//! Which brokers hold no valid lease. Only the leader of the center knows before they are fenced.

use crate::placement::Lapse;
use crate::service::brokers::{Question, Told};
use crate::service::{Context, Deadline, Failure};
use scheduler::entity::{ClusterId, Liveness, Node, NodeEpoch, NodeId};
use scheduler::{DownNodes, State};
use std::collections::BTreeMap;

/// The expired leases of one cluster.
#[derive(Debug)]
pub(crate) struct Lapses {
    cluster: ClusterId,
    /// Whether fencing is frozen, by registration.
    expired: BTreeMap<(NodeId, NodeEpoch), bool>,
}

impl Lapses {
    pub(crate) fn new(cluster: ClusterId, lapses: impl IntoIterator<Item = Lapse>) -> Lapses {
        let lapses = lapses.into_iter();
        let expired = lapses.map(|it| ((it.session.node.node, it.session.epoch), it.frozen));
        let expired = expired.collect();
        Lapses { cluster, expired }
    }

    /// Whether the lease of a broker has expired and it is not fenced yet.
    pub(crate) fn is_expired(&self, node: &Node) -> bool {
        node.liveness == Liveness::Serving && self.expired.contains_key(&(node.id, node.epoch))
    }

    /// Whether `fence_percent` is why it is not.
    pub(crate) fn is_frozen(&self, node: &Node) -> bool {
        self.is_expired(node) && self.expired.get(&(node.id, node.epoch)) == Some(&true)
    }

    pub(crate) fn down(&self, state: &State) -> DownNodes {
        DownNodes::of(state, self.cluster, |node| self.is_expired(node))
    }
}

impl Context {
    /// The expired leases of a cluster, from the leader of the center.
    pub(crate) async fn lapses(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<Lapses, Failure> {
        let question = Question::Lapses(cluster);
        let ask = async || match deadline
            .within(&self.cut, self.ask_leader_once(&question))
            .await
        {
            Ok(Some(Told::Lapses(lapses))) => Some(Lapses::new(cluster, lapses)),
            _ => None,
        };
        if let Some(lapses) = ask().await {
            return Ok(lapses);
        }
        // This waits for a leader. One that then still gives no answer runs version 0.1.0.
        let contacts = self.contacts(cluster, deadline).await?;
        let lease = u64::from(self.heartbeat_times().0);
        let silent = contacts.values().filter(|it| it.silent_ms >= lease);
        let silent = silent.map(|contact| Lapse {
            session: contact.pulse.session,
            frozen: false,
        });
        let estimate = Lapses::new(cluster, silent);
        Ok(ask().await.unwrap_or(estimate))
    }
}
