//! `placement.v1.PlacementService`: shard placement, for brokers and their administrators.

mod watch;

use crate::server::grpc::call::Call;
use crate::server::grpc::feed::Feed;
use crate::server::grpc::rpc::Rpc;
use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::ServiceError;
use crate::audit::audit_change;
use super::service::heartbeats::Heartbeats;
use super::service::names::cluster;
use protocol::Encoded;
use protocol::placement::v1::placement_service_server::PlacementService as Service;
use protocol::placement::v1::*;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};
use watch::WatchOptions;

/// The service.
#[derive(Clone)]
pub struct PlacementService {
    context: Arc<Context>,
}

impl PlacementService {
    /// Serves the placement state of `context`.
    pub fn new(context: Arc<Context>) -> PlacementService {
        PlacementService { context }
    }

    /// Runs a unary RPC.
    async fn handle<Q, A, F>(
        &self,
        rpc: Rpc,
        request: Request<Q>,
        work: impl FnOnce(Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<A, ServiceError>>,
    {
        let (call, request) = Call::native(&self.context, rpc, request)?;
        let result = work(request, call.deadline()).await;
        call.finish_native(result)
    }

    /// Runs a unary RPC and records it in the audit log as `what`.
    async fn audited<Q, A, F>(
        &self,
        rpc: Rpc,
        (request, what): (Request<Q>, String),
        work: impl FnOnce(Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<A, ServiceError>>,
    {
        let audit = async |request, deadline| audit_change(&what, work(request, deadline)).await;
        self.handle(rpc, request, audit).await
    }
}

#[tonic::async_trait]
impl Service for PlacementService {
    type HeartbeatStream = Heartbeats;
    type WatchClusterStream = Feed<Encoded>;

    async fn heartbeat(
        &self,
        request: Request<Streaming<HeartbeatRequest>>,
    ) -> Result<Response<Heartbeats>, Status> {
        let (call, requests) = Call::native(&self.context, Rpc::Heartbeat, request)?;
        let context = Arc::clone(&self.context);
        Ok(Response::new(super::service::heartbeats::serve(context, call, requests)))
    }

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> Result<Response<Feed<Encoded>>, Status> {
        let (call, request) = Call::native(&self.context, Rpc::WatchCluster, request)?;
        let context = Arc::clone(&self.context);
        let found = context.cluster(request.cluster, call.deadline()).await;
        // After the barrier, this member has every revision that the client can have seen.
        let known = context.read_barrier(call.deadline()).await;
        match known.and(found) {
            Ok(cluster) => {
                let options = WatchOptions {
                    cluster,
                    after: request.after_revision,
                    only: super::service::names::any_node(request.only_node),
                };
                Ok(Response::new(watch::watch(context, call, options)))
            }
            Err(failure) => call.finish_native(Err(failure)),
        }
    }

    async fn create_cluster(
        &self,
        request: Request<CreateClusterRequest>,
    ) -> Result<Response<CreateClusterResponse>, Status> {
        let what = format!("create cluster {:?}", cluster(&request.get_ref().cluster));
        let context = &self.context;
        let work = |request, deadline| context.create_cluster(request, deadline);
        self.audited(Rpc::CreateCluster, (request, what), work)
            .await
    }

    async fn delete_cluster(
        &self,
        request: Request<DeleteClusterRequest>,
    ) -> Result<Response<DeleteClusterResponse>, Status> {
        let what = format!("delete cluster {:?}", cluster(&request.get_ref().cluster));
        let work = |request, deadline| self.context.delete_named_cluster(request, deadline);
        self.audited(Rpc::DeleteCluster, (request, what), work)
            .await
    }

    async fn list_clusters(
        &self,
        request: Request<ListClustersRequest>,
    ) -> Result<Response<ListClustersResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_clusters(request, deadline);
        self.handle(Rpc::ListClusters, request, work).await
    }

    async fn set_limits(
        &self,
        request: Request<SetLimitsRequest>,
    ) -> Result<Response<SetLimitsResponse>, Status> {
        let what = super::service::audit::limits(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.set_limits(request, deadline);
        self.audited(Rpc::SetLimits, (request, what), work).await
    }

    async fn register_node(
        &self,
        request: Request<RegisterNodeRequest>,
    ) -> Result<Response<RegisterNodeResponse>, Status> {
        let user = self.context.presented_user(request.metadata());
        let work = |request, deadline| self.context.register_node(request, user, deadline);
        self.handle(Rpc::RegisterNode, request, work).await
    }

    async fn request_shutdown(
        &self,
        request: Request<RequestShutdownRequest>,
    ) -> Result<Response<RequestShutdownResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.request_shutdown(request, deadline);
        self.handle(Rpc::RequestShutdown, request, work).await
    }

    async fn unregister_node(
        &self,
        request: Request<UnregisterNodeRequest>,
    ) -> Result<Response<UnregisterNodeResponse>, Status> {
        let UnregisterNodeRequest {
            cluster: of, node, ..
        } = request.get_ref();
        let what = format!("remove node {node} of cluster {:?}", cluster(of));
        let context = &self.context;
        let work = |request, deadline| context.unregister_node(request, deadline);
        self.audited(Rpc::UnregisterNode, (request, what), work)
            .await
    }

    async fn list_nodes(
        &self,
        request: Request<ListNodesRequest>,
    ) -> Result<Response<ListNodesResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_nodes(request, deadline);
        self.handle(Rpc::ListNodes, request, work).await
    }

    async fn update_node(
        &self,
        request: Request<UpdateNodeRequest>,
    ) -> Result<Response<UpdateNodeResponse>, Status> {
        let what = super::service::audit::node(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.update_node(request, deadline);
        self.audited(Rpc::UpdateNode, (request, what), work).await
    }

    async fn create_group(
        &self,
        request: Request<CreateGroupRequest>,
    ) -> Result<Response<CreateGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("create group {:?} of cluster {of:?}", group.name);
        let context = &self.context;
        let work = |request, deadline| context.create_group(request, deadline);
        self.audited(Rpc::CreateGroup, (request, what), work).await
    }

    async fn get_group(
        &self,
        request: Request<GetGroupRequest>,
    ) -> Result<Response<GetGroupResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.get_group(request, deadline);
        self.handle(Rpc::GetGroup, request, work).await
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_groups(request, deadline);
        self.handle(Rpc::ListGroups, request, work).await
    }

    async fn update_group(
        &self,
        request: Request<UpdateGroupRequest>,
    ) -> Result<Response<UpdateGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("change group {:?} of cluster {of:?}", group.name);
        let context = &self.context;
        let work = |request, deadline| context.update_group(request, deadline);
        self.audited(Rpc::UpdateGroup, (request, what), work).await
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("delete group {:?} of cluster {of:?}", group.name);
        let context = &self.context;
        let work = |request, deadline| context.delete_group(request, deadline);
        self.audited(Rpc::DeleteGroup, (request, what), work).await
    }

    async fn get_shard(
        &self,
        request: Request<GetShardRequest>,
    ) -> Result<Response<GetShardResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.get_shard(request, deadline);
        self.handle(Rpc::GetShard, request, work).await
    }

    async fn list_shards(
        &self,
        request: Request<ListShardsRequest>,
    ) -> Result<Response<ListShardsResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_shards(request, deadline);
        self.handle(Rpc::ListShards, request, work).await
    }

    async fn locate_key(
        &self,
        request: Request<LocateKeyRequest>,
    ) -> Result<Response<LocateKeyResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.locate_key(request, deadline);
        self.handle(Rpc::LocateKey, request, work).await
    }

    async fn locate_owner(
        &self,
        request: Request<LocateOwnerRequest>,
    ) -> Result<Response<LocateOwnerResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.locate_owner(request, deadline);
        self.handle(Rpc::LocateOwner, request, work).await
    }

    async fn report_isr(
        &self,
        request: Request<ReportIsrRequest>,
    ) -> Result<Response<ReportIsrResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.report_isr(request, deadline);
        self.handle(Rpc::ReportIsr, request, work).await
    }

    async fn report_replica(
        &self,
        request: Request<ReportReplicaRequest>,
    ) -> Result<Response<ReportReplicaResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.report_replica(request, deadline);
        self.handle(Rpc::ReportReplica, request, work).await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let what = super::service::audit::transfer(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.transfer_leader(request, deadline);
        self.audited(Rpc::TransferLeader, (request, what), work)
            .await
    }

    async fn report_log_ends(
        &self,
        request: Request<ReportLogEndsRequest>,
    ) -> Result<Response<ReportLogEndsResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.report_log_ends(request, deadline);
        self.handle(Rpc::ReportLogEnds, request, work).await
    }

    async fn report_stray_replicas(
        &self,
        request: Request<ReportStrayReplicasRequest>,
    ) -> Result<Response<ReportStrayReplicasResponse>, Status> {
        let work = |request, deadline| self.context.report_strays(request, deadline);
        self.handle(Rpc::ReportStrayReplicas, request, work).await
    }

    async fn recover_shard(
        &self,
        request: Request<RecoverShardRequest>,
    ) -> Result<Response<RecoverShardResponse>, Status> {
        let what = super::service::audit::recovery(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.recover_shard(request, deadline);
        self.audited(Rpc::RecoverShard, (request, what), work).await
    }

    async fn report_recovered(
        &self,
        request: Request<ReportRecoveredRequest>,
    ) -> Result<Response<ReportRecoveredResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.report_recovered(request, deadline);
        self.handle(Rpc::ReportRecovered, request, work).await
    }

    async fn move_replica(
        &self,
        request: Request<MoveReplicaRequest>,
    ) -> Result<Response<MoveReplicaResponse>, Status> {
        let what = super::service::moves::audit_text(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.move_replica(request, deadline);
        self.audited(Rpc::MoveReplica, (request, what), work).await
    }

    async fn list_operators(
        &self,
        request: Request<ListOperatorsRequest>,
    ) -> Result<Response<ListOperatorsResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_operators(request, deadline);
        self.handle(Rpc::ListOperators, request, work).await
    }

    async fn cancel_operator(
        &self,
        request: Request<CancelOperatorRequest>,
    ) -> Result<Response<CancelOperatorResponse>, Status> {
        let what = format!("cancel operator {}", request.get_ref().id);
        let context = &self.context;
        let work = |request, deadline| context.cancel_operator(request, deadline);
        self.audited(Rpc::CancelOperator, (request, what), work)
            .await
    }

    async fn set_balance(
        &self,
        request: Request<SetBalanceRequest>,
    ) -> Result<Response<SetBalanceResponse>, Status> {
        let what = super::service::audit::balance(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.set_balance(request, deadline);
        self.audited(Rpc::SetBalance, (request, what), work).await
    }

    async fn explain_shard(
        &self,
        request: Request<ExplainShardRequest>,
    ) -> Result<Response<ExplainShardResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.explain_shard(request, deadline);
        self.handle(Rpc::ExplainShard, request, work).await
    }

    async fn simulate(
        &self,
        request: Request<SimulateRequest>,
    ) -> Result<Response<SimulateResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.simulate(request, deadline);
        self.handle(Rpc::Simulate, request, work).await
    }

    async fn make_plan(
        &self,
        request: Request<MakePlanRequest>,
    ) -> Result<Response<MakePlanResponse>, Status> {
        let what = format!("plan for cluster {:?}", cluster(&request.get_ref().cluster));
        let context = &self.context;
        let work = |request, deadline| context.make_plan(request, deadline);
        self.audited(Rpc::MakePlan, (request, what), work).await
    }

    async fn list_plans(
        &self,
        request: Request<ListPlansRequest>,
    ) -> Result<Response<ListPlansResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.list_plans(request, deadline);
        self.handle(Rpc::ListPlans, request, work).await
    }

    async fn get_plan(
        &self,
        request: Request<GetPlanRequest>,
    ) -> Result<Response<GetPlanResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.get_plan(request, deadline);
        self.handle(Rpc::GetPlan, request, work).await
    }

    async fn approve_plan(
        &self,
        request: Request<ApprovePlanRequest>,
    ) -> Result<Response<ApprovePlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("approve plan {id} of cluster {of:?}");
        let context = &self.context;
        let work = |request, deadline| context.approve_plan(request, deadline);
        self.audited(Rpc::ApprovePlan, (request, what), work).await
    }

    async fn cancel_plan(
        &self,
        request: Request<CancelPlanRequest>,
    ) -> Result<Response<CancelPlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("cancel plan {id} of cluster {of:?}");
        let context = &self.context;
        let work = |request, deadline| context.cancel_plan(request, deadline);
        self.audited(Rpc::CancelPlan, (request, what), work).await
    }

    async fn revert_plan(
        &self,
        request: Request<RevertPlanRequest>,
    ) -> Result<Response<RevertPlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("revert plan {id} of cluster {of:?}");
        let context = &self.context;
        let work = |request, deadline| context.revert(request, deadline);
        self.audited(Rpc::RevertPlan, (request, what), work).await
    }

    async fn get_config(
        &self,
        request: Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        let context = &self.context;
        let work = |request, deadline| context.get_config(request, deadline);
        self.handle(Rpc::GetConfig, request, work).await
    }

    async fn set_config(
        &self,
        request: Request<SetConfigRequest>,
    ) -> Result<Response<SetConfigResponse>, Status> {
        let what = super::service::audit::settings(request.get_ref());
        let context = &self.context;
        let work = |request, deadline| context.set_config(request, deadline);
        self.audited(Rpc::SetConfig, (request, what), work).await
    }
}
