//! An authoritative DNS server for the addresses of shards and services. `docs/reference/lookup.md` lists its names.

mod freshness;
mod hosts;
mod listener;
pub mod message;
pub mod names;
#[cfg(test)]
mod tests;

pub use listener::Listener;

use crate::registry::service::Registry;
use config::DnsConfig;
use freshness::{BARRIER_TIME, Freshness};
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use futures::future::join_all;
use hosts::Hosts;
use ipnet::IpNet;
use message::{Subject, Target, Transport};
use names::{Resource, Zone};
use placement_service::Placement;
use placement_service::lookup::service::Located;
use placement_service::names::ClusterName;
use registry::entity::{Entry, Key};
use simple_dns::RCODE;
use std::net::IpAddr;
use std::sync::Arc;

/// Instances that are read at a time.
const PAGE: usize = 1_000;

pub struct Server {
    zone: Zone,
    placement: Arc<Placement>,
    freshness: Freshness,
    hosts: Hosts,
    trusted_networks: Vec<IpNet>,
}

impl Server {
    pub fn new(config: &DnsConfig, placement: Arc<Placement>) -> Server {
        Server {
            zone: Zone::new(config),
            freshness: Freshness::new(Arc::clone(&placement.raft), config.stale),
            hosts: Hosts::new(),
            trusted_networks: config.trusted_networks.clone(),
            placement,
        }
    }

    fn datagrams_to(&self, client: IpAddr) -> Transport {
        let client = client.to_canonical();
        if client.is_loopback()
            || self
                .trusted_networks
                .iter()
                .any(|network| network.contains(&client))
        {
            Transport::TrustedUdp
        } else {
            Transport::Udp
        }
    }

    /// The response to a packet; `None` to drop it.
    ///
    /// A member whose state is too old drops every query. A forwarder would pass SERVFAIL on to its client instead of
    /// asking another member, and takes any response to its health check, even REFUSED, for a success.
    async fn respond(&self, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        if !self.freshness.allows_answer().await {
            return None;
        }
        let find = async |subject| match self.targets(subject).await {
            Ok(targets) => Ok(targets),
            Err(
                ServiceError::NotFound(_)
                | ServiceError::Placement(placement_model::Rejection::Invalid(_)),
            ) => Err(RCODE::NameError),
            Err(_) => Err(RCODE::ServerFailure),
        };
        message::respond(&self.zone, packet, transport, find).await
    }

    async fn targets(&self, subject: Subject) -> Result<Vec<Target>, ServiceError> {
        let mut targets = match subject {
            Subject::Resource(cluster, resource) => self.find(&cluster, resource).await?,
            Subject::Members => {
                let members = self.placement.raft.published.members.members();
                members
                    .iter()
                    .filter_map(|member| Target::parse(member.client_urls.first()?, 0))
                    .collect()
            }
        };
        let mut lookups = Vec::new();
        for target in &mut targets {
            if let Some(host) = target.host_name() {
                lookups.push(async move { target.addresses = self.hosts.addresses(host).await });
            }
        }
        join_all(lookups).await;
        Ok(targets)
    }

    async fn find(
        &self,
        cluster: &ClusterName,
        resource: Resource,
    ) -> Result<Vec<Target>, ServiceError> {
        let services = self
            .placement
            .services(Deadline::after(BARRIER_TIME))
            .without_barrier();
        match resource {
            Resource::Shard {
                group,
                number,
                only_leader,
                listener,
            } => {
                let view = |found: &Located<'_>| {
                    let leader = found.leader().broker;
                    let replicas = found.replicas().filter(|it| {
                        if only_leader {
                            Some(it.broker) == leader
                        } else {
                            it.is_in_sync
                        }
                    });
                    replicas
                        .filter_map(|it| Target::parse(&it.address?, 1))
                        .collect()
                };
                Ok(services
                    .lookup()
                    .shard(cluster, &group, listener.as_deref(), |_, _| number, view)
                    .await?
                    .0)
            }
            Resource::Service(name) => {
                instances(Registry::for_programs(services), cluster, name).await
            }
        }
    }
}

/// The usable instances of a service; of a very large one, enough to fill a response.
async fn instances(
    registry: Registry<'_>,
    cluster: &ClusterName,
    name: String,
) -> Result<Vec<Target>, ServiceError> {
    let (mut targets, mut after) = (Vec::new(), None);
    loop {
        let ((page, _), _) = registry
            .discovery()
            .instances(cluster, name.clone(), true, (after, PAGE))
            .await?;
        targets.extend(page.entries.iter().filter_map(|(_, entry)| match &**entry {
            Entry::Instance(it) if it.weight > 0 => Target::parse(&it.address, it.weight.into()),
            _ => None,
        }));
        match page.last.filter(|_| page.more) {
            Some(Key::Instance(_, id)) if targets.len() < message::TARGETS_MAX => after = Some(id),
            _ => return Ok(targets),
        }
    }
}
