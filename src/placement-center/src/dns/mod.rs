//! An authoritative DNS server for the addresses of shards and services. `docs/lookup.md` lists its names.

mod listener;
pub(crate) mod message;
pub(crate) mod names;
#[cfg(test)]
mod tests;

pub(crate) use listener::Listener;

use crate::config::DnsConfig;
use crate::error::ServiceError;
use crate::placement::service::Placement;
use crate::placement::service::lookup::Located;
use crate::placement::service::names::ClusterName;
use crate::raft::Deadline;
use crate::registry::service::Registry;
use message::{Target, Transport};
use names::{Resource, Zone};
use registry::entity::{Entry, Key};
use simple_dns::RCODE;
use std::sync::Arc;
use std::time::Duration;

/// Resolvers give up after about two seconds, and should get SERVFAIL in time to ask another member.
const LOOKUP_TIME: Duration = Duration::from_secs(1);
/// Instances that are read at a time.
const PAGE: usize = 1_000;

pub(crate) struct Server {
    zone: Zone,
    placement: Arc<Placement>,
}

impl Server {
    pub(crate) fn new(config: &DnsConfig, placement: Arc<Placement>) -> Server {
        Server {
            zone: Zone::new(config),
            placement,
        }
    }

    /// The response to a packet; `None` to drop it.
    async fn respond(&self, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let find = async |cluster, resource| match self.find(&cluster, resource).await {
            Ok(targets) => Ok(targets),
            Err(ServiceError::NotFound(_)) => Err(RCODE::NameError),
            Err(_) => Err(RCODE::ServerFailure),
        };
        message::respond(&self.zone, packet, transport, find).await
    }

    async fn find(
        &self,
        cluster: &ClusterName,
        resource: Resource,
    ) -> Result<Vec<Target>, ServiceError> {
        self.placement.raft.check_integrity()?;
        let services = self.placement.services(Deadline::after(LOOKUP_TIME));
        match resource {
            Resource::Shard {
                group,
                number,
                only_leader,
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
                        .filter_map(|it| Target::parse(it.address?, 1))
                        .collect()
                };
                Ok(services
                    .lookup()
                    .shard(cluster, &group, |_| number, view)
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
