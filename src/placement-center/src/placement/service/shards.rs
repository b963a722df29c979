//! RPCs that locate shards, accept their leaders' reports and transfer their leadership.

use super::PlacementService;
use super::groups::page;
use super::names::{any_node, find_group, node_id};
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{self, ClusterId, NodeKey};
use scheduler::planner::shard_of;
use scheduler::{Command, IsrReport, ReplicaReport, Reply, State};
use state::placement::Scan;

impl PlacementService {
    pub(crate) async fn get_shard(
        &self,
        request: GetShardRequest,
        deadline: Deadline,
    ) -> Result<GetShardResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let (id, shard) = find_shard(state, cluster, &request.group, request.number)?;
            Ok(GetShardResponse {
                shard: Some(translate::shard(id, shard)),
                revision: state.revision(),
            })
        })
        .await?
    }

    pub(crate) async fn list_shards(
        &self,
        request: ListShardsRequest,
        deadline: Deadline,
    ) -> Result<ListShardsResponse, ServiceError> {
        let limit = page(request.limit)?;
        let node = any_node(request.node);
        let cluster = self.cluster(request.cluster, deadline).await?;
        let group = self
            .read_placement(deadline, |state| match request.group.as_str() {
                "" => Ok(None),
                name => find_group(state, cluster, name).map(|group| Some(group.id)),
            })
            .await??;
        let after = request
            .after
            .map(|after| translate::shard_id_from(Some(after)))
            .transpose()?;
        let mut scan = Scan::new(cluster, group, after);
        let mut shards = Vec::new();
        // Report the revision of the first step. Later changes may be included; a watch from that revision repeats
        // them.
        let mut revision = None;
        loop {
            let wanted = limit + 1 - shards.len();
            let more = self.placement().read(|state| {
                revision.get_or_insert(state.revision());
                scan.step(state, wanted, |id, shard| {
                    let is_wanted = node.is_none_or(|node| shard.slot(node).is_some())
                        && (!request.ailing || state.is_unhealthy(id));
                    if is_wanted {
                        shards.push(translate::shard(id, shard));
                    }
                    is_wanted
                })
            });
            if !more || shards.len() > limit {
                break;
            }
            // Lets other tasks run, and cancels the scan if the client is gone.
            tokio::task::yield_now().await;
        }
        let more = shards.len() > limit;
        shards.truncate(limit);
        Ok(ListShardsResponse {
            shards,
            more,
            revision: revision.unwrap_or_default(),
        })
    }

    pub(crate) async fn locate_key(
        &self,
        request: LocateKeyRequest,
        deadline: Deadline,
    ) -> Result<LocateKeyResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let group = find_group(state, cluster, &request.group)?;
            let count = u32::try_from(state.shards(group.id).len()).unwrap_or(u32::MAX);
            let number = shard_of(&request.key, count).unwrap_or_default();
            let (id, shard) = find_shard(state, cluster, &request.group, number)?;
            let leader = shard.acting_leader().and_then(|leader| {
                let node = leader.node;
                state.node(NodeKey { cluster, node })
            });
            Ok(LocateKeyResponse {
                shard: Some(translate::shard(id, shard)),
                leader: leader.map(translate::node),
                revision: state.revision(),
            })
        })
        .await?
    }

    pub(crate) async fn report_isr(
        &self,
        request: ReportIsrRequest,
        deadline: Deadline,
    ) -> Result<ReportIsrResponse, ServiceError> {
        let members = request.isr.iter();
        let isr = members.map(|member| Ok((node_id(member.node)?, member.epoch)));
        let command = Command::ReportIsr(IsrReport {
            isr: isr.collect::<Result<_, ServiceError>>()?,
            leader: self.session(request.leader, deadline).await?,
            shard: translate::shard_id_from(request.shard)?,
            leader_epoch: request.leader_epoch,
            shard_epoch: request.shard_epoch,
        });
        let (shard_epoch, revision) = self.report(&command, deadline).await?;
        Ok(ReportIsrResponse {
            shard_epoch,
            revision,
        })
    }

    pub(crate) async fn report_replica(
        &self,
        request: ReportReplicaRequest,
        deadline: Deadline,
    ) -> Result<ReportReplicaResponse, ServiceError> {
        let replica = request
            .replica
            .ok_or(ServiceError::Invalid("replica is required"))?;
        let command = Command::ReportReplica(ReplicaReport {
            leader: self.session(request.leader, deadline).await?,
            shard: translate::shard_id_from(request.shard)?,
            leader_epoch: request.leader_epoch,
            replica: node_id(replica.node)?,
            replica_epoch: replica.epoch,
        });
        let (shard_epoch, revision) = self.report(&command, deadline).await?;
        Ok(ReportReplicaResponse {
            shard_epoch,
            revision,
        })
    }

    /// Proposes a shard report. Returns the new shard epoch and the revision.
    pub(super) async fn report(
        &self,
        command: &Command,
        deadline: Deadline,
    ) -> Result<(u64, u64), ServiceError> {
        let placed = self.propose_placement(command, deadline).await?;
        match placed.reply {
            Reply::Shard { shard_epoch, .. } => Ok((shard_epoch, placed.revision)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
        deadline: Deadline,
    ) -> Result<TransferLeaderResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let shard = self
            .shard_named(cluster, &request.group, request.number, deadline)
            .await?;
        let (to, expected) = (any_node(request.to), request.expected_shard_epoch);
        let revision = self
            .move_leader(shard, to, expected, deadline)
            .await?
            .revision;
        let shard = self.shard_at(shard, revision, deadline).await?;
        Ok(TransferLeaderResponse { shard, revision })
    }

    pub(super) async fn shard_named(
        &self,
        cluster: ClusterId,
        group: &str,
        number: u32,
        deadline: Deadline,
    ) -> Result<entity::ShardId, ServiceError> {
        self.read_placement(deadline, |state| {
            find_shard(state, cluster, group, number).map(|(id, _)| id)
        })
        .await?
    }

    /// Returns a shard once this member has applied `revision`.
    pub(super) async fn shard_at(
        &self,
        id: entity::ShardId,
        revision: u64,
        deadline: Deadline,
    ) -> Result<Option<Shard>, ServiceError> {
        self.wait_for_placement(revision, deadline).await?;
        Ok(self
            .placement()
            .read(|state| Some(translate::shard(id, state.shard(id)?))))
    }
}

fn find_shard<'a>(
    state: &'a State,
    cluster: ClusterId,
    group: &str,
    number: u32,
) -> Result<(entity::ShardId, &'a entity::Shard), ServiceError> {
    let found = find_group(state, cluster, group)?;
    let id = entity::ShardId {
        group: found.id,
        number,
    };
    let shard = state.shard(id);
    let shard = shard
        .ok_or_else(|| ServiceError::NotFound(format!("group {group:?} has no shard {number}")))?;
    Ok((id, shard))
}
