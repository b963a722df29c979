//! `placement.v1.PlacementService`: shard placement, for brokers and their administrators.

mod watch;

use super::service::PlacementService;
use super::service::heartbeats::Heartbeats;
use super::service::names::cluster;
use super::service::{audit, heartbeats, moves, names};
use crate::audit::audit_change;
use crate::auth::presented::presented_user;
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::server::grpc::Grpc;
use crate::server::grpc::call::Call;
use crate::server::grpc::feed::Feed;
use crate::server::grpc::rpc::Rpc;
use protocol::Encoded;
use protocol::placement::v1::placement_service_server::PlacementService as Service;
use protocol::placement::v1::*;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};
use watch::WatchOptions;

impl Grpc<PlacementService> {
    /// Runs a unary RPC.
    async fn handle<'a, Q, A, F>(
        &'a self,
        rpc: Rpc,
        request: Request<Q>,
        work: impl FnOnce(&'a PlacementService, Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<A, ServiceError>>,
    {
        let (call, request) = Call::native(&self.frontend, rpc, request)?;
        let result = work(&self.service, request, call.deadline()).await;
        call.finish_native(result)
    }

    /// Runs a unary RPC and records it in the audit log as `what`.
    async fn audited<'a, Q, A, F>(
        &'a self,
        rpc: Rpc,
        request: Request<Q>,
        what: String,
        work: impl FnOnce(&'a PlacementService, Q, Deadline) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<A, ServiceError>>,
    {
        let audit = async |service, request, deadline| {
            audit_change(&what, work(service, request, deadline)).await
        };
        self.handle(rpc, request, audit).await
    }
}

#[tonic::async_trait]
impl Service for Grpc<PlacementService> {
    type HeartbeatStream = Heartbeats;
    type WatchClusterStream = Feed<Encoded>;

    async fn heartbeat(
        &self,
        request: Request<Streaming<HeartbeatRequest>>,
    ) -> Result<Response<Heartbeats>, Status> {
        let (call, requests) = Call::native(&self.frontend, Rpc::Heartbeat, request)?;
        let service = Arc::clone(&self.service);
        Ok(Response::new(heartbeats::serve(service, call, requests)))
    }

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> Result<Response<Feed<Encoded>>, Status> {
        let (call, request) = Call::native(&self.frontend, Rpc::WatchCluster, request)?;
        let service = Arc::clone(&self.service);
        let found = service.cluster(request.cluster, call.deadline()).await;
        // After the barrier, this member has every revision that the client can have seen.
        let known = service.raft.read_barrier(call.deadline()).await;
        match known.and(found) {
            Ok(cluster) => {
                let options = WatchOptions {
                    cluster,
                    after: request.after_revision,
                    only: names::any_node(request.only_node),
                };
                Ok(Response::new(watch::watch(service, call, options)))
            }
            Err(failure) => call.finish_native(Err(failure)),
        }
    }

    async fn create_cluster(
        &self,
        request: Request<CreateClusterRequest>,
    ) -> Result<Response<CreateClusterResponse>, Status> {
        let what = format!("create cluster {:?}", cluster(&request.get_ref().cluster));
        self.audited(
            Rpc::CreateCluster,
            request,
            what,
            PlacementService::create_cluster,
        )
        .await
    }

    async fn delete_cluster(
        &self,
        request: Request<DeleteClusterRequest>,
    ) -> Result<Response<DeleteClusterResponse>, Status> {
        let what = format!("delete cluster {:?}", cluster(&request.get_ref().cluster));
        self.audited(
            Rpc::DeleteCluster,
            request,
            what,
            PlacementService::delete_named_cluster,
        )
        .await
    }

    async fn list_clusters(
        &self,
        request: Request<ListClustersRequest>,
    ) -> Result<Response<ListClustersResponse>, Status> {
        self.handle(Rpc::ListClusters, request, PlacementService::list_clusters)
            .await
    }

    async fn set_limits(
        &self,
        request: Request<SetLimitsRequest>,
    ) -> Result<Response<SetLimitsResponse>, Status> {
        let what = audit::limits(request.get_ref());
        self.audited(Rpc::SetLimits, request, what, PlacementService::set_limits)
            .await
    }

    async fn register_node(
        &self,
        request: Request<RegisterNodeRequest>,
    ) -> Result<Response<RegisterNodeResponse>, Status> {
        let user = presented_user(request.metadata());
        self.handle(Rpc::RegisterNode, request, |service, request, deadline| {
            service.register_node(request, user, deadline)
        })
        .await
    }

    async fn request_shutdown(
        &self,
        request: Request<RequestShutdownRequest>,
    ) -> Result<Response<RequestShutdownResponse>, Status> {
        self.handle(
            Rpc::RequestShutdown,
            request,
            PlacementService::request_shutdown,
        )
        .await
    }

    async fn unregister_node(
        &self,
        request: Request<UnregisterNodeRequest>,
    ) -> Result<Response<UnregisterNodeResponse>, Status> {
        let UnregisterNodeRequest {
            cluster: of, node, ..
        } = request.get_ref();
        let what = format!("remove node {node} of cluster {:?}", cluster(of));
        self.audited(
            Rpc::UnregisterNode,
            request,
            what,
            PlacementService::unregister_node,
        )
        .await
    }

    async fn list_nodes(
        &self,
        request: Request<ListNodesRequest>,
    ) -> Result<Response<ListNodesResponse>, Status> {
        self.handle(Rpc::ListNodes, request, PlacementService::list_nodes)
            .await
    }

    async fn update_node(
        &self,
        request: Request<UpdateNodeRequest>,
    ) -> Result<Response<UpdateNodeResponse>, Status> {
        let what = audit::node(request.get_ref());
        self.audited(
            Rpc::UpdateNode,
            request,
            what,
            PlacementService::update_node,
        )
        .await
    }

    async fn create_group(
        &self,
        request: Request<CreateGroupRequest>,
    ) -> Result<Response<CreateGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("create group {:?} of cluster {of:?}", group.name);
        self.audited(
            Rpc::CreateGroup,
            request,
            what,
            PlacementService::create_group,
        )
        .await
    }

    async fn get_group(
        &self,
        request: Request<GetGroupRequest>,
    ) -> Result<Response<GetGroupResponse>, Status> {
        self.handle(Rpc::GetGroup, request, PlacementService::get_group)
            .await
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        self.handle(Rpc::ListGroups, request, PlacementService::list_groups)
            .await
    }

    async fn update_group(
        &self,
        request: Request<UpdateGroupRequest>,
    ) -> Result<Response<UpdateGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("change group {:?} of cluster {of:?}", group.name);
        self.audited(
            Rpc::UpdateGroup,
            request,
            what,
            PlacementService::update_group,
        )
        .await
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        let group = request.get_ref();
        let of = cluster(&group.cluster);
        let what = format!("delete group {:?} of cluster {of:?}", group.name);
        self.audited(
            Rpc::DeleteGroup,
            request,
            what,
            PlacementService::delete_group,
        )
        .await
    }

    async fn get_shard(
        &self,
        request: Request<GetShardRequest>,
    ) -> Result<Response<GetShardResponse>, Status> {
        self.handle(Rpc::GetShard, request, PlacementService::get_shard)
            .await
    }

    async fn list_shards(
        &self,
        request: Request<ListShardsRequest>,
    ) -> Result<Response<ListShardsResponse>, Status> {
        self.handle(Rpc::ListShards, request, PlacementService::list_shards)
            .await
    }

    async fn locate_key(
        &self,
        request: Request<LocateKeyRequest>,
    ) -> Result<Response<LocateKeyResponse>, Status> {
        self.handle(Rpc::LocateKey, request, PlacementService::locate_key)
            .await
    }

    async fn locate_owner(
        &self,
        request: Request<LocateOwnerRequest>,
    ) -> Result<Response<LocateOwnerResponse>, Status> {
        self.handle(Rpc::LocateOwner, request, PlacementService::locate_owner)
            .await
    }

    async fn report_isr(
        &self,
        request: Request<ReportIsrRequest>,
    ) -> Result<Response<ReportIsrResponse>, Status> {
        self.handle(Rpc::ReportIsr, request, PlacementService::report_isr)
            .await
    }

    async fn report_replica(
        &self,
        request: Request<ReportReplicaRequest>,
    ) -> Result<Response<ReportReplicaResponse>, Status> {
        self.handle(
            Rpc::ReportReplica,
            request,
            PlacementService::report_replica,
        )
        .await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let what = audit::transfer(request.get_ref());
        self.audited(
            Rpc::TransferLeader,
            request,
            what,
            PlacementService::transfer_leader,
        )
        .await
    }

    async fn report_log_ends(
        &self,
        request: Request<ReportLogEndsRequest>,
    ) -> Result<Response<ReportLogEndsResponse>, Status> {
        self.handle(
            Rpc::ReportLogEnds,
            request,
            PlacementService::report_log_ends,
        )
        .await
    }

    async fn report_stray_replicas(
        &self,
        request: Request<ReportStrayReplicasRequest>,
    ) -> Result<Response<ReportStrayReplicasResponse>, Status> {
        self.handle(
            Rpc::ReportStrayReplicas,
            request,
            PlacementService::report_strays,
        )
        .await
    }

    async fn recover_shard(
        &self,
        request: Request<RecoverShardRequest>,
    ) -> Result<Response<RecoverShardResponse>, Status> {
        let what = audit::recovery(request.get_ref());
        self.audited(
            Rpc::RecoverShard,
            request,
            what,
            PlacementService::recover_shard,
        )
        .await
    }

    async fn report_recovered(
        &self,
        request: Request<ReportRecoveredRequest>,
    ) -> Result<Response<ReportRecoveredResponse>, Status> {
        self.handle(
            Rpc::ReportRecovered,
            request,
            PlacementService::report_recovered,
        )
        .await
    }

    async fn move_replica(
        &self,
        request: Request<MoveReplicaRequest>,
    ) -> Result<Response<MoveReplicaResponse>, Status> {
        let what = moves::audit_text(request.get_ref());
        self.audited(
            Rpc::MoveReplica,
            request,
            what,
            PlacementService::move_replica,
        )
        .await
    }

    async fn list_operators(
        &self,
        request: Request<ListOperatorsRequest>,
    ) -> Result<Response<ListOperatorsResponse>, Status> {
        self.handle(
            Rpc::ListOperators,
            request,
            PlacementService::list_operators,
        )
        .await
    }

    async fn cancel_operator(
        &self,
        request: Request<CancelOperatorRequest>,
    ) -> Result<Response<CancelOperatorResponse>, Status> {
        let what = format!("cancel operator {}", request.get_ref().id);
        self.audited(
            Rpc::CancelOperator,
            request,
            what,
            PlacementService::cancel_operator,
        )
        .await
    }

    async fn set_balance(
        &self,
        request: Request<SetBalanceRequest>,
    ) -> Result<Response<SetBalanceResponse>, Status> {
        let what = audit::balance(request.get_ref());
        self.audited(
            Rpc::SetBalance,
            request,
            what,
            PlacementService::set_balance,
        )
        .await
    }

    async fn explain_shard(
        &self,
        request: Request<ExplainShardRequest>,
    ) -> Result<Response<ExplainShardResponse>, Status> {
        self.handle(Rpc::ExplainShard, request, PlacementService::explain_shard)
            .await
    }

    async fn simulate(
        &self,
        request: Request<SimulateRequest>,
    ) -> Result<Response<SimulateResponse>, Status> {
        self.handle(Rpc::Simulate, request, PlacementService::simulate)
            .await
    }

    async fn make_plan(
        &self,
        request: Request<MakePlanRequest>,
    ) -> Result<Response<MakePlanResponse>, Status> {
        let what = format!("plan for cluster {:?}", cluster(&request.get_ref().cluster));
        self.audited(Rpc::MakePlan, request, what, PlacementService::make_plan)
            .await
    }

    async fn list_plans(
        &self,
        request: Request<ListPlansRequest>,
    ) -> Result<Response<ListPlansResponse>, Status> {
        self.handle(Rpc::ListPlans, request, PlacementService::list_plans)
            .await
    }

    async fn get_plan(
        &self,
        request: Request<GetPlanRequest>,
    ) -> Result<Response<GetPlanResponse>, Status> {
        self.handle(Rpc::GetPlan, request, PlacementService::get_plan)
            .await
    }

    async fn approve_plan(
        &self,
        request: Request<ApprovePlanRequest>,
    ) -> Result<Response<ApprovePlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("approve plan {id} of cluster {of:?}");
        self.audited(
            Rpc::ApprovePlan,
            request,
            what,
            PlacementService::approve_plan,
        )
        .await
    }

    async fn cancel_plan(
        &self,
        request: Request<CancelPlanRequest>,
    ) -> Result<Response<CancelPlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("cancel plan {id} of cluster {of:?}");
        self.audited(
            Rpc::CancelPlan,
            request,
            what,
            PlacementService::cancel_plan,
        )
        .await
    }

    async fn revert_plan(
        &self,
        request: Request<RevertPlanRequest>,
    ) -> Result<Response<RevertPlanResponse>, Status> {
        let (id, of) = (request.get_ref().id, cluster(&request.get_ref().cluster));
        let what = format!("revert plan {id} of cluster {of:?}");
        self.audited(Rpc::RevertPlan, request, what, PlacementService::revert)
            .await
    }

    async fn get_config(
        &self,
        request: Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        self.handle(Rpc::GetConfig, request, PlacementService::get_config)
            .await
    }

    async fn set_config(
        &self,
        request: Request<SetConfigRequest>,
    ) -> Result<Response<SetConfigResponse>, Status> {
        let what = audit::settings(request.get_ref());
        self.audited(Rpc::SetConfig, request, what, PlacementService::set_config)
            .await
    }
}
