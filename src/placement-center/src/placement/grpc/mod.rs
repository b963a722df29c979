//! `placement.v1.PlacementService`: shard placement, for brokers and their administrators.

mod scheduling;
mod watch;

use super::service::PlacementService;
use super::service::heartbeats::Heartbeats;
use super::service::{audit, heartbeats, names};
use crate::auth::presented::presented_user;
use crate::server::grpc::Grpc;
use crate::server::grpc::call::Call;
use crate::server::grpc::native::native_service;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::Streamed;
use protocol::Encoded;
use protocol::placement::v1::placement_service_server::PlacementService as Service;
use protocol::placement::v1::*;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};
use watch::WatchOptions;

native_service! {
    impl Service for Grpc<PlacementService> {
        type HeartbeatStream = Heartbeats;
        type WatchClusterStream = Streamed<Encoded>;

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
        ) -> Result<Response<Streamed<Encoded>>, Status> {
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
                    Ok(watch::watch(service, call, options))
                }
                Err(failure) => call.finish_native(Err(failure)),
            }
        }

        async fn register_node(
            &self,
            request: Request<RegisterNodeRequest>,
        ) -> Result<Response<RegisterNodeResponse>, Status> {
            let user = presented_user(request.metadata());
            self.unary(Rpc::RegisterNode, request, None, |service, request, deadline| {
                service.register_node(request, user, deadline)
            })
            .await
        }
    }

    unary {
        CreateCluster: create_cluster(CreateClusterRequest) -> CreateClusterResponse, audit::create_cluster;
        DeleteCluster: delete_cluster(DeleteClusterRequest) -> DeleteClusterResponse = delete_named_cluster,
            audit::delete_cluster;
        ListClusters: list_clusters(ListClustersRequest) -> ListClustersResponse;
        SetLimits: set_limits(SetLimitsRequest) -> SetLimitsResponse, audit::set_limits;
        RequestShutdown: request_shutdown(RequestShutdownRequest) -> RequestShutdownResponse;
        UnregisterNode: unregister_node(UnregisterNodeRequest) -> UnregisterNodeResponse, audit::unregister_node;
        ListNodes: list_nodes(ListNodesRequest) -> ListNodesResponse;
        UpdateNode: update_node(UpdateNodeRequest) -> UpdateNodeResponse, audit::update_node;
        CreateGroup: create_group(CreateGroupRequest) -> CreateGroupResponse, audit::create_group;
        GetGroup: get_group(GetGroupRequest) -> GetGroupResponse;
        ListGroups: list_groups(ListGroupsRequest) -> ListGroupsResponse;
        UpdateGroup: update_group(UpdateGroupRequest) -> UpdateGroupResponse, audit::update_group;
        DeleteGroup: delete_group(DeleteGroupRequest) -> DeleteGroupResponse, audit::delete_group;
        GetShard: get_shard(GetShardRequest) -> GetShardResponse;
        ListShards: list_shards(ListShardsRequest) -> ListShardsResponse;
        LocateKey: locate_key(LocateKeyRequest) -> LocateKeyResponse;
        LocateOwner: locate_owner(LocateOwnerRequest) -> LocateOwnerResponse;
        ReportIsr: report_isr(ReportIsrRequest) -> ReportIsrResponse;
        ReportReplica: report_replica(ReportReplicaRequest) -> ReportReplicaResponse;
        TransferLeader: transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse, audit::transfer_leader;
        ReportLogEnds: report_log_ends(ReportLogEndsRequest) -> ReportLogEndsResponse;
        ReportStrayReplicas: report_stray_replicas(ReportStrayReplicasRequest) -> ReportStrayReplicasResponse
            = report_strays;
        RecoverShard: recover_shard(RecoverShardRequest) -> RecoverShardResponse, audit::recover_shard;
        ReportRecovered: report_recovered(ReportRecoveredRequest) -> ReportRecoveredResponse;
        MoveReplica: move_replica(MoveReplicaRequest) -> MoveReplicaResponse, audit::move_replica;
        ListOperators: list_operators(ListOperatorsRequest) -> ListOperatorsResponse;
        CancelOperator: cancel_operator(CancelOperatorRequest) -> CancelOperatorResponse, audit::cancel_operator;
        SetBalance: set_balance(SetBalanceRequest) -> SetBalanceResponse, audit::set_balance;
        ExplainShard: explain_shard(ExplainShardRequest) -> ExplainShardResponse;
        Simulate: simulate(SimulateRequest) -> SimulateResponse;
        MakePlan: make_plan(MakePlanRequest) -> MakePlanResponse, audit::make_plan;
        ListPlans: list_plans(ListPlansRequest) -> ListPlansResponse;
        GetPlan: get_plan(GetPlanRequest) -> GetPlanResponse;
        ApprovePlan: approve_plan(ApprovePlanRequest) -> ApprovePlanResponse, audit::approve_plan;
        CancelPlan: cancel_plan(CancelPlanRequest) -> CancelPlanResponse, audit::cancel_plan;
        RevertPlan: revert_plan(RevertPlanRequest) -> RevertPlanResponse = revert, audit::revert_plan;
        GetConfig: get_config(GetConfigRequest) -> GetConfigResponse;
        SetConfig: set_config(SetConfigRequest) -> SetConfigResponse, audit::set_config;
    }
}
