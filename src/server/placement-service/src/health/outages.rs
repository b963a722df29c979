//! Sorts the brokers that do not serve by the cause.

use placement_model::entity::{Broker, BrokerId};
use rest_types::brokers::BrokerStatus;

use crate::brokers::service::broker_status;
use crate::leader::Contacts;
use crate::unresponsive::UnresponsiveBrokers;

/// Brokers that do not serve, by cause.
#[derive(Debug, Default)]
pub(super) struct Outages {
    pub(super) not_serving: Vec<BrokerId>,
    pub(super) stopped: Vec<BrokerId>,
    pub(super) frozen: Vec<BrokerId>,
    /// Fenced or unresponsive without having asked to shut down.
    pub(super) failed: Vec<BrokerId>,
    /// Serving only by the lease that a new Raft leader assumes.
    pub(super) unheard: Vec<BrokerId>,
}

impl Outages {
    pub(super) fn of<'a>(
        nodes: impl Iterator<Item = &'a Broker>,
        unresponsive: &UnresponsiveBrokers,
        contacts: &Contacts,
    ) -> Outages {
        let mut outages = Outages::default();
        // Hidden brokers never serve, and ephemeral workers are not expected back.
        for node in nodes.filter(|node| !node.run.hidden && !node.is_ephemeral) {
            match broker_status(node, unresponsive) {
                BrokerStatus::Serving | BrokerStatus::Draining => {
                    outages
                        .unheard
                        .extend(contacts.of(node).is_none().then_some(node.id));
                    continue;
                }
                BrokerStatus::Stopping => continue,
                BrokerStatus::Stopped => outages.stopped.push(node.id),
                BrokerStatus::Fenced | BrokerStatus::Unresponsive => outages.failed.push(node.id),
                BrokerStatus::Registered | BrokerStatus::Removed => {}
            }
            outages.not_serving.push(node.id);
            outages
                .frozen
                .extend(unresponsive.is_frozen(node).then_some(node.id));
        }
        outages
    }
}
