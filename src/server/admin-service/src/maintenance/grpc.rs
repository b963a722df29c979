//! `etcdserverpb.Maintenance`. All RPCs are local to this member, except alarms and leadership transfer.

use super::MaintenanceService;
use super::downgrade;
use super::snapshot::{self, BackupStream};
use crate::Grpc;
use crate::members::MemberRef;
use crate::members::audit::audited;
use frontend::error::ServiceError;
use frontend::error::admin::AdminError;
use frontend::raft::Deadline;
use frontend::server::etcd::ETCD_API_VERSION;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::rpc::Rpc;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::etcdserverpb::maintenance_server::Maintenance;
use protocol::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, StatusRequest, StatusResponse,
};
use state_machine::integrity::AlarmKind;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Time limit for `HashKV`, which reads the whole store.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);

impl Grpc<MaintenanceService> {
    async fn alarms(
        &self,
        request: AlarmRequest,
        deadline: Deadline,
    ) -> Result<AlarmResponse, ServiceError> {
        let action = AlarmAction::try_from(request.action)
            .map_err(|_| ServiceError::Invalid("unknown alarm action"))?;
        AlarmType::try_from(request.alarm)
            .map_err(|_| ServiceError::Invalid("unknown alarm type"))?;
        let (member, kind) = (request.member_id, AlarmKind::from_wire(request.alarm));
        let alarms = self.service.alarm(action, member, kind, deadline).await?;
        Ok(AlarmResponse {
            header: Some(self.raft.header(self.raft.published.kv.revision())),
            alarms: alarms.into_iter().map(AlarmMember::from).collect(),
        })
    }

    fn status(&self) -> StatusResponse {
        let service = &self.service;
        let status = service.raft.handle.status();
        let logical_bytes = saturated(service.raft.published.kv.logical_bytes());
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        errors.extend(service.alarms().iter().map(|alarm| format!("{alarm} ")));
        StatusResponse {
            header: Some(service.raft.header(service.raft.published.kv.revision())),
            version: ETCD_API_VERSION.to_owned(),
            // Report the size that the quota counts, since clients compare the two. Never 0: etcdctl divides by it.
            db_size: logical_bytes.max(1),
            leader: status.leader.unwrap_or(0),
            raft_index: status.committed_index,
            raft_term: status.term,
            raft_applied_index: status.applied_index,
            errors,
            db_size_in_use: logical_bytes,
            is_learner: status.learners.contains(&status.node_id),
            db_size_quota: saturated(service.raft.quota_bytes),
            // The version of etcd's own file format, which does not exist here.
            storage_version: String::new(),
        }
    }
}

impl Grpc<MaintenanceService> {
    /// Transfers Raft leadership. As in etcd, the request must be sent to the leader.
    async fn transfer_leadership(
        &self,
        target: u64,
        deadline: Deadline,
    ) -> Result<MoveLeaderResponse, ServiceError> {
        let service = &self.service;
        let status = service.raft.handle.status();
        if status.leader != Some(service.raft.identity.node_id) {
            return Err(ServiceError::NotLeading);
        }
        if !status.voters.contains(&target) {
            return Err(AdminError::CannotLead(target).into());
        }
        let transfer = service.admin.transfer(Some(MemberRef::Id(target)));
        let moving = async {
            let moved = deadline.within(&service.raft.abort, transfer).await;
            moved.unwrap_or_else(|_| Err(AdminError::Unknown("timed out".to_owned())))
        };
        audited(&format!("transfer leadership to member {target}"), moving).await?;
        // etcd sends no header here.
        Ok(MoveLeaderResponse { header: None })
    }
}

fn saturated(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[tonic::async_trait]
impl Maintenance for Grpc<MaintenanceService> {
    type SnapshotStream = BackupStream;

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Alarm, request)?;
        let alarms = self.alarms(request, call.deadline()).await;
        call.finish_etcd(alarms)
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        // Must work without a leader, so `hasleader` is ignored.
        let (call, StatusRequest {}) = Call::native(&self.frontend, Rpc::Status, request)?;
        call.finish_etcd(Ok(self.status()))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<BackupStream>, Status> {
        // A member without a quorum must still be able to export its state.
        let freshness = snapshot::Freshness::of(&request);
        let (call, SnapshotRequest {}) = Call::native(&self.frontend, Rpc::Snapshot, request)?;
        snapshot::open(Arc::clone(&self.service), call, freshness).await
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let (call, DefragmentRequest {}) = Call::etcd(&self.frontend, Rpc::Defragment, request)?;
        let reclaimed = self.service.reclaim(call.deadline()).await;
        // etcd sends no header here.
        call.finish_etcd(reclaimed.map(|()| DefragmentResponse { header: None }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (call, HashRequest {}) = Call::etcd(&self.frontend, Rpc::Hash, request)?;
        call.finish_etcd(Ok(self.service.applied_hash()))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let deadline = Deadline::of_request(request.metadata(), HASH_TIMEOUT);
        let (call, request) = Call::etcd(&self.frontend, Rpc::HashKV, request)?;
        call.finish_etcd(self.service.history_hash(request, deadline).await)
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MoveLeader, request)?;
        let moved = self
            .transfer_leadership(request.target_id, call.deadline())
            .await;
        call.finish_etcd(moved)
    }

    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::Downgrade, request)?;
        call.finish_etcd(downgrade::handle(&request))
    }
}
