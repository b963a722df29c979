//! RPCs for clusters, their limits and their broker configuration.

use super::PlacementService;
use super::heartbeats::Contacts;
use super::names::{any_node, named};
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{self, ClusterId, ConfigScope, GroupId, NodeKey};
use scheduler::{Command, Rejection, Reply, State};
use state::placement::{Placed, Scan, count_shards};
use std::collections::BTreeMap;

impl PlacementService {
    pub(crate) async fn create_cluster(
        &self,
        request: CreateClusterRequest,
        deadline: Deadline,
    ) -> Result<CreateClusterResponse, ServiceError> {
        let ClusterName { kind, name } = named(request.cluster)?;
        let command = Command::CreateCluster { name, kind };
        let placed = self.propose_placement(&command, deadline).await?;
        let Reply::Cluster(id) = placed.reply else {
            return Err(ServiceError::unexpected_reply());
        };
        // The cluster exists either way. Without a UUID it gets one when a broker registers.
        if let Err(failure) = self.ensure_uuid(id, deadline).await {
            log::warn!(
                "cluster {} has no UUID yet: {}",
                id.0,
                failure.info().message
            );
        }
        Ok(CreateClusterResponse {
            id: id.0,
            revision: placed.revision,
        })
    }

    pub(crate) async fn delete_named_cluster(
        &self,
        request: DeleteClusterRequest,
        deadline: Deadline,
    ) -> Result<DeleteClusterResponse, ServiceError> {
        self.raft.read_barrier(deadline).await?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let placed = self
            .delete_cluster(cluster, request.force, deadline)
            .await?;
        Ok(DeleteClusterResponse {
            revision: placed.revision,
        })
    }

    pub(crate) async fn delete_cluster(
        &self,
        cluster: ClusterId,
        force: bool,
        deadline: Deadline,
    ) -> Result<Placed, ServiceError> {
        self.require_identities(deadline).await?;
        let has_nodes = self
            .placement()
            .read(|it| it.nodes(cluster).next().is_some());
        // If there are brokers, the state machine rejects the command and names them.
        if !force && !has_nodes && self.raft.published.registry.read(|it| it.size(cluster)) > 0 {
            let content = "names, locks, services or other registry entries".to_owned();
            return Err(Rejection::ClusterNotEmpty(content).into());
        }
        let command = Command::DeleteCluster { cluster, force };
        self.propose_placement(&command, deadline).await
    }

    pub(crate) async fn list_clusters(
        &self,
        _: ListClustersRequest,
        deadline: Deadline,
    ) -> Result<ListClustersResponse, ServiceError> {
        let list = |state: &State| (clusters(state), state.revision());
        let (mut clusters, revision) = self.read_placement(deadline, list).await?;
        for cluster in &mut clusters {
            let id = ClusterId(cluster.id);
            let lapses = self.lapses(id, deadline).await?;
            let down = self.placement().read(|state| lapses.down(state));
            let counts = count_shards(self.placement(), Scan::new(id, None, None), &down);
            let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
            cluster.shards_unavailable = narrow(counts.unavailable);
            cluster.shards_under_min_isr = narrow(counts.under_min_isr);
            cluster.shards_ailing = cluster.shards_ailing.max(narrow(counts.under_replicated));
        }
        Ok(ListClustersResponse { clusters, revision })
    }

    pub(crate) async fn set_limits(
        &self,
        request: SetLimitsRequest,
        deadline: Deadline,
    ) -> Result<SetLimitsResponse, ServiceError> {
        let limits = request
            .limits
            .ok_or(ServiceError::Invalid("limits are required"))?;
        let limits = translate::limits_from(&limits);
        let cluster = self.cluster(request.cluster, deadline).await?;
        let placed = self.change_limits(cluster, limits, deadline).await?;
        Ok(SetLimitsResponse {
            revision: placed.revision,
        })
    }

    pub(crate) async fn set_balance(
        &self,
        request: SetBalanceRequest,
        deadline: Deadline,
    ) -> Result<SetBalanceResponse, ServiceError> {
        let balance = translate::balance_from(request.balance)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let placed = self.change_balance(cluster, balance, deadline).await?;
        Ok(SetBalanceResponse {
            revision: placed.revision,
        })
    }

    pub(crate) async fn get_config(
        &self,
        request: GetConfigRequest,
        deadline: Deadline,
    ) -> Result<GetConfigResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let scope = ConfigScope {
            cluster,
            node: any_node(request.node),
        };
        let contacts = self.contacts(cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let config = state.config(scope).cloned().unwrap_or_default();
            let (in_force, pending) = rollout(state, scope, config.version, &contacts);
            GetConfigResponse {
                config: Some(translate::config(scope, &config)),
                in_force,
                pending,
            }
        })
        .await
    }

    pub(crate) async fn set_config(
        &self,
        request: SetConfigRequest,
        deadline: Deadline,
    ) -> Result<SetConfigResponse, ServiceError> {
        let scope = ConfigScope {
            cluster: self.cluster(request.cluster, deadline).await?,
            node: any_node(request.node),
        };
        // Sorted by name, so that equal requests produce equal log entries.
        let set: BTreeMap<_, _> = request.set.into_iter().collect();
        if request.remove.iter().any(|name| set.contains_key(name)) {
            return Err(ServiceError::Invalid("a setting is both set and removed"));
        }
        let set = set.into_iter().map(|(name, value)| (name, Some(value)));
        let removed = request.remove.into_iter().map(|name| (name, None));
        let command = Command::SetConfig(scheduler::ConfigChange {
            scope,
            expected: request.expected_version,
            values: set.chain(removed).collect(),
        });
        let placed = self.propose_placement(&command, deadline).await?;
        self.wait_for_placement(placed.revision, deadline).await?;
        let version = |state: &State| state.config(scope).map_or(0, |config| config.version);
        Ok(SetConfigResponse {
            // A later change by another client must not be reported as this one's version.
            version: self.placement().read(version).min(placed.revision),
            revision: placed.revision,
        })
    }
}

/// Splits the serving brokers of a scope into those that have applied `version` and those that have not.
fn rollout(
    state: &State,
    scope: ConfigScope,
    version: u64,
    contacts: &Contacts,
) -> (Vec<u32>, Vec<u32>) {
    let in_scope = state.nodes(scope.cluster).filter(|node| {
        node.liveness == entity::Liveness::Serving
            && scope.node.is_none_or(|named| named == node.id)
    });
    let (mut in_force, mut pending) = (Vec::new(), Vec::new());
    for node in in_scope {
        let key = NodeKey {
            cluster: scope.cluster,
            node: node.id,
        };
        let contact = contacts.get(&(key, node.epoch));
        let is_done = contact.is_some_and(|contact| contact.heartbeat.config_version >= version);
        let list = if is_done { &mut in_force } else { &mut pending };
        list.push(node.id.0);
    }
    (in_force, pending)
}

/// The clusters, without the counts that depend on leases.
fn clusters(state: &State) -> Vec<Cluster> {
    let mut groups: BTreeMap<ClusterId, u32> = BTreeMap::new();
    let mut group_clusters: BTreeMap<GroupId, ClusterId> = BTreeMap::new();
    for group in state.groups() {
        *groups.entry(group.cluster).or_default() += 1;
        group_clusters.insert(group.id, group.cluster);
    }
    let mut unhealthy: BTreeMap<ClusterId, u32> = BTreeMap::new();
    for cluster in state
        .unhealthy_shards()
        .filter_map(|id| group_clusters.get(&id.group))
    {
        *unhealthy.entry(*cluster).or_default() += 1;
    }
    let clusters = state.clusters().map(|cluster| {
        let nodes = state.nodes(cluster.id).count();
        Cluster {
            name: Some(translate::cluster_name(cluster)),
            id: cluster.id.0,
            limits: Some(translate::limits(&cluster.limits)),
            nodes: u32::try_from(nodes).unwrap_or(u32::MAX),
            groups: groups.get(&cluster.id).copied().unwrap_or_default(),
            shards_ailing: unhealthy.get(&cluster.id).copied().unwrap_or_default(),
            uuid: state.cluster_uuid(cluster.id).to_owned(),
            balance: translate::balance(state.balance(cluster.id)).into(),
            ..Cluster::default()
        }
    });
    clusters.collect()
}
