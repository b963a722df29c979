//! `placement.v1.PlacementService`, `SchedulingService` and `ShardService`, for brokers and their administrators.

mod deprecated;
pub mod translate;

use crate::Grpc;
use crate::Placement;
use crate::brokers::grpc as brokers;
use crate::brokers::grpc::heartbeats::{self, Heartbeats};
use crate::clusters::grpc as clusters;
use crate::clusters::watch::{self, WatchOptions};
use crate::consumers::grpc as consumers;
use crate::load::grpc as load;
use crate::lookup::grpc as lookup;
use crate::names;
use crate::plans::grpc as plans;
use crate::shards::grpc as shards;
use crate::shards::grpc::{elastic, isr, readiness};
use crate::topics::grpc as topics;
use frontend::auth::presented::presented_user;
use frontend::server::Frontend;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::feed::feed;
use frontend::server::grpc::native::native_service;
use frontend::server::grpc::rpc::Rpc;
use frontend::server::grpc::streaming::Streamed;
use futures::StreamExt;
use protocol::Encoded;
use protocol::placement::v1::consumer_service_server::{ConsumerService, ConsumerServiceServer};
use protocol::placement::v1::placement_service_server::{PlacementService, PlacementServiceServer};
use protocol::placement::v1::scheduling_service_server::{
    SchedulingService, SchedulingServiceServer,
};
use protocol::placement::v1::shard_service_server::{ShardService, ShardServiceServer};
use protocol::placement::v1::*;
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

pub fn add_services(routes: Routes, front: &Arc<Frontend>, placement: &Arc<Placement>) -> Routes {
    let bytes_max = front.raft.limits.message_bytes_max();
    let grpc = || Grpc::new(front, placement);
    routes
        .add_service(PlacementServiceServer::new(grpc()).max_decoding_message_size(bytes_max))
        .add_service(SchedulingServiceServer::new(grpc()).max_decoding_message_size(bytes_max))
        .add_service(ConsumerServiceServer::new(grpc()).max_decoding_message_size(bytes_max))
        .add_service(ShardServiceServer::new(grpc()).max_decoding_message_size(bytes_max))
}

native_service! {
    impl PlacementService for Grpc<Placement> {
        type HeartbeatStream = Heartbeats;
        type WatchClusterStream = Streamed<Encoded>;

        async fn heartbeat(
            &self,
            request: Request<Streaming<HeartbeatRequest>>,
        ) -> Result<Response<Heartbeats>, Status> {
            let (call, requests) = Call::native(&self.frontend, Rpc::Heartbeat, request)?;
            let placement = Arc::clone(&self.service);
            Ok(Response::new(heartbeats::serve(placement, call, requests)))
        }

        async fn watch_cluster(
            &self,
            request: Request<WatchClusterRequest>,
        ) -> Result<Response<Streamed<Encoded>>, Status> {
            let (call, request) = Call::native(&self.frontend, Rpc::WatchCluster, request)?;
            match watch::admit(&self.service, &call, &request).await {
                Ok(cluster) => {
                    let options = WatchOptions {
                        cluster,
                        after: request.after_revision,
                        only: names::any_broker(request.only_node),
                        includes_elastic: request.elastic,
                        includes_own_settings: request.elastic || request.only_node == 0,
                    };
                    Ok(watch::watch(&self.service, call, options))
                }
                Err(failure) => call.finish_native(Err(failure)),
            }
        }

        async fn register_node(
            &self,
            request: Request<RegisterNodeRequest>,
        ) -> Result<Response<RegisterNodeResponse>, Status> {
            let user = presented_user(request.metadata()).unwrap_or_default();
            let (call, request) = Call::native(&self.frontend, Rpc::RegisterNode, request)?;
            let response = brokers::register_node(self.service.services(call.deadline()), request, user).await;
            call.finish_native(response)
        }
    }

    unary {
        GetApiLevel: clusters::get_api_level(GetApiLevelRequest) -> GetApiLevelResponse;
        CreateCluster: clusters::create_cluster(CreateClusterRequest) -> CreateClusterResponse;
        DeleteCluster: clusters::delete_cluster(DeleteClusterRequest) -> DeleteClusterResponse;
        ListClusters: clusters::list_clusters(ListClustersRequest) -> ListClustersResponse;
        SetLimits: clusters::set_limits(SetLimitsRequest) -> SetLimitsResponse;
        RequestShutdown: brokers::request_shutdown(RequestShutdownRequest) -> RequestShutdownResponse;
        UnregisterNode: brokers::unregister_node(UnregisterNodeRequest) -> UnregisterNodeResponse;
        ListNodes: brokers::list_nodes(ListNodesRequest) -> ListNodesResponse;
        UpdateNode: brokers::update_node(UpdateNodeRequest) -> UpdateNodeResponse;
        CreateGroup: topics::create_group(CreateGroupRequest) -> CreateGroupResponse;
        GetGroup: topics::get_group(GetGroupRequest) -> GetGroupResponse;
        ListGroups: topics::list_groups(ListGroupsRequest) -> ListGroupsResponse;
        UpdateGroup: topics::update_group(UpdateGroupRequest) -> UpdateGroupResponse;
        DeleteGroup: topics::delete_group(DeleteGroupRequest) -> DeleteGroupResponse;
        CreateGroups: topics::create_groups(CreateGroupsRequest) -> GroupResults;
        DeleteGroups: topics::delete_groups(DeleteGroupsRequest) -> GroupResults;
        GetShard: shards::get_shard(GetShardRequest) -> GetShardResponse;
        ListShards: shards::list_shards(ListShardsRequest) -> ListShardsResponse;
        LocateKey: shards::locate_key(LocateKeyRequest) -> LocateKeyResponse;
        LocateOwner: shards::locate_owner(LocateOwnerRequest) -> LocateOwnerResponse;
        ReportIsr: isr::report_isr(ReportIsrRequest) -> ReportIsrResponse;
        ReportReplica: shards::report_replica(ReportReplicaRequest) -> ReportReplicaResponse;
        TransferLeader: shards::transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
        ReportLogEnds: shards::report_log_ends(ReportLogEndsRequest) -> ReportLogEndsResponse;
        ReportStrayReplicas: shards::report_stray_replicas(ReportStrayReplicasRequest) -> ReportStrayReplicasResponse;
        RecoverShard: shards::recover_shard(RecoverShardRequest) -> RecoverShardResponse;
        ReportRecovered: shards::report_recovered(ReportRecoveredRequest) -> ReportRecoveredResponse;
        MoveReplica: plans::move_replica(MoveReplicaRequest) -> MoveReplicaResponse;
        ListOperators: plans::list_operators(ListOperatorsRequest) -> ListOperatorsResponse;
        CancelOperator: plans::cancel_operator(CancelOperatorRequest) -> CancelOperatorResponse;
        SetBalance: clusters::set_balance(SetBalanceRequest) -> SetBalanceResponse;
        ExplainShard: shards::explain_shard(ExplainShardRequest) -> ExplainShardResponse;
        Simulate: plans::simulate(SimulateRequest) -> SimulateResponse;
        MakePlan: plans::make_plan(MakePlanRequest) -> MakePlanResponse;
        ListPlans: plans::list_plans(ListPlansRequest) -> ListPlansResponse;
        GetPlan: plans::get_plan(GetPlanRequest) -> GetPlanResponse;
        ApprovePlan: plans::approve_plan(ApprovePlanRequest) -> ApprovePlanResponse;
        CancelPlan: plans::cancel_plan(CancelPlanRequest) -> CancelPlanResponse;
        RevertPlan: plans::revert_plan(RevertPlanRequest) -> RevertPlanResponse;
        GetConfig: clusters::get_config(GetConfigRequest) -> GetConfigResponse;
        SetConfig: clusters::set_config(SetConfigRequest) -> SetConfigResponse;
    }
}

native_service! {
    impl SchedulingService for Grpc<Placement> {}

    unary {
        CreateGroupWithRules: deprecated::create_group_with_rules(CreateGroupWithRulesRequest)
            -> CreateGroupResponse;
        GetRules: deprecated::get_rules(GetRulesRequest) -> GetRulesResponse;
        SetRules: deprecated::set_rules(SetRulesRequest) -> SetRulesResponse;
        ReportLoad: load::report_load(ReportLoadRequest) -> ReportLoadResponse;
        GetLoad: load::get_load(GetLoadRequest) -> GetLoadResponse;
        SetLoadSettings: load::set_load_settings(SetLoadSettingsRequest) -> SetLoadSettingsResponse;
    }
}

native_service! {
    impl ShardService for Grpc<Placement> {
        type WatchLeadersStream = Streamed<WatchLeadersResponse>;
        type FollowLeadersStream = Streamed<FollowLeadersResponse>;

        async fn follow_leaders(
            &self,
            request: Request<Streaming<FollowLeadersRequest>>,
        ) -> Result<Response<Streamed<FollowLeadersResponse>>, Status> {
            let (call, requests) = Call::native(&self.frontend, Rpc::FollowLeaders, request)?;
            let placement = Arc::clone(&self.service);
            Ok(feed(call, lookup::ManyLeaders { placement, requests: requests.fuse(), subscription: None }))
        }

        async fn watch_leaders(
            &self,
            request: Request<WatchLeadersRequest>,
        ) -> Result<Response<Streamed<WatchLeadersResponse>>, Status> {
            let (call, request) = Call::native(&self.frontend, Rpc::WatchLeaders, request)?;
            match lookup::LeaderWatch::open(&self.service, self.service.services(call.deadline()), request).await {
                Ok(watch) => Ok(feed(call, watch)),
                Err(failure) => call.finish_native(Err(failure)),
            }
        }
    }

    unary {
        ReportShards: readiness::report_shards(ReportShardsRequest) -> ReportShardsResponse;
        ReportCrashes: readiness::report_crashes(ReportCrashesRequest) -> ReportCrashesResponse;
        Locate: lookup::locate(LocateKeyRequest) -> Location;
        Reshard: elastic::reshard(ReshardRequest) -> ReshardResponse;
        DeleteShard: elastic::delete_shard(GetShardRequest) -> DeleteShardResponse;
        SealShard: elastic::seal_shard(SealShardRequest) -> SealShardResponse;
        RollShard: elastic::roll_shard(LedShard) -> ReshardResponse;
        ExpireShard: elastic::expire_shard(ExpireShardRequest) -> DeleteShardResponse;
    }
}

native_service! {
    impl ConsumerService for Grpc<Placement> {}
    unary {
        Consume: consumers::consume(ConsumeRequest) -> ConsumeResponse;
        CommitOffset: consumers::commit_offset(CommitOffsetRequest) -> CommitOffsetResponse;
        LeaveConsumerGroup: consumers::leave_consumer_group(Consumer) -> LeaveConsumerGroupResponse;
        ConsumeMany: consumers::consume_many(ConsumeManyRequest) -> ConsumeManyResponse;
        CommitOffsets: consumers::commit_offsets(CommitOffsetsRequest) -> ConsumerFailures;
        LeaveConsumerGroups: consumers::leave_consumer_groups(LeaveConsumerGroupsRequest) -> ConsumerFailures;
        SeekOffset: consumers::seek_offset(SeekOffsetRequest) -> SeekOffsetResponse;
        StoreOffsets: consumers::store_offsets(StoreOffsetsRequest) -> StoreOffsetsResponse;
        GetOffsets: consumers::get_offsets(GetOffsetsRequest) -> GetOffsetsResponse;
        ReportExtents: consumers::report_extents(ReportExtentsRequest) -> ReportExtentsResponse;
    }
}
