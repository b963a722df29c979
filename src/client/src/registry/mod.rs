//! Coordination within a cluster: unique names, locks, elections, services, groups, counters and broadcasts.
//!
//! Entries belong to an owner, a broker or a lease, and are removed when that owner ends.
//!
//! ```no_run
//! # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
//! use placement_client::balance::Policy;
//! use placement_client::cluster::cluster;
//! use placement_client::registry::Registration;
//! use std::time::Duration;
//!
//! let name = cluster("mqtt", "eu");
//! client.create_cluster(&name).await?;
//! let registry = client.registry(name);
//! let lease = client.lease(Duration::from_secs(10)).await?;
//!
//! // One process has the name at a time.
//! let claim = registry.register_name("billing", &lease, "10.0.0.1:80").await?;
//! println!("mine: {}, fencing token {}", claim.is_ours, claim.token);
//!
//! // Many processes offer a service. Look-ups take no round trip.
//! let instance = Registration::new("a").address("10.0.0.1:80").owner(&lease);
//! registry.register("checkout", instance).await?;
//! let checkout = registry.service("checkout", Policy::LeastOutstanding);
//! checkout.ready().await?;
//! let picked = checkout.pick(b"").expect("there is one");
//! println!("send it to {}", picked.value.address);
//! # Ok(())
//! # }
//! ```

mod claims;
mod fleet;
mod instances;
mod service;
mod watch;

pub use claims::{Claimed, Kind};
pub use instances::Registration;
pub use protocol::placement::v1::{
    Broadcast, Check, Claim, Counter, Entry, EntryId, Filter, Health, Holder, Identity, Instance,
    Kind as EntryKind, Presence, Receipt, Restart, Service as ServiceRecord, check, entry, receipt,
    restart,
};
pub use service::Service;
pub use watch::{Event, RegistryWatcher, Update};

use crate::broker::Broker;
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use crate::cluster::ClusterName;
use crate::identity::identity;
use crate::{Error, Lease};
use protocol::placement::v1 as wire;
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use tonic::transport::Channel;

/// The registry of a cluster.
#[derive(Clone, Debug)]
pub struct Registry {
    client: Client,
    cluster: ClusterName,
}

/// The owner of a registry entry. The entry is removed when its owner ends.
#[derive(Clone, Debug, PartialEq)]
pub struct Owner(wire::Owner);

impl From<&Lease> for Owner {
    fn from(lease: &Lease) -> Owner {
        Owner(wire::Owner {
            owner: Some(wire::owner::Owner::Lease(lease.id())),
        })
    }
}

impl From<&Broker> for Owner {
    fn from(broker: &Broker) -> Owner {
        let member = broker.member();
        let owner = wire::NodeOwner {
            node: member.node,
            epoch: member.epoch,
        };
        Owner(wire::Owner {
            owner: Some(wire::owner::Owner::Node(owner)),
        })
    }
}

impl Owner {
    /// This owner as the holder of a claim. `value` is published with the claim, for example an address. Threads that
    /// share an owner are distinguished by [`Holder::id`].
    pub fn holder(self, value: impl Into<String>) -> Holder {
        let Owner(owner) = self;
        Holder {
            owner: Some(owner),
            id: String::new(),
            value: value.into(),
            identity: Some(identity()),
        }
    }
}

fn coordination(channel: Channel) -> CoordinationServiceClient<Channel> {
    CoordinationServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// The registry of a cluster, which has to exist: see [`Client::create_cluster`]. It needs no brokers.
    pub fn registry(&self, cluster: ClusterName) -> Registry {
        Registry {
            client: self.clone(),
            cluster,
        }
    }
}

impl Registry {
    fn name(&self) -> Option<ClusterName> {
        Some(self.cluster.clone())
    }

    /// Lists matching entries with a linearizable read, fetching all pages.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn list(&self, filter: Filter) -> Result<Vec<Entry>, Error> {
        let mut message = wire::ListRegistryRequest {
            cluster: self.name(),
            filter: Some(filter),
            ..wire::ListRegistryRequest::default()
        };
        let mut entries = Vec::new();
        let (client, options) = (&self.client, CallOptions::IDEMPOTENT);
        loop {
            let pending = client.call(options, message.clone(), |channel, request| async move {
                coordination(channel).list_registry(request).await
            });
            let response = pending.await?;
            let is_over = !response.more || response.entries.is_empty();
            entries.extend(response.entries);
            if is_over {
                return Ok(entries);
            }
            message.after = response.last;
        }
    }
}
