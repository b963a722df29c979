//! `etcdserverpb.Maintenance`. All RPCs are local to this member, except alarms and leadership transfer.

use super::snapshot::{self, BackupStream};
use crate::server::etcd::ETCD_API_VERSION;
use super::downgrade;
use crate::error::admin::AdminError;
use crate::members::MemberRef;
use crate::audit::audited;
use state::integrity::AlarmKind;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use crate::raft::Context;
use crate::raft::deadline::Deadline;
use crate::error::ServiceError;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::etcdserverpb::maintenance_server::Maintenance;
use protocol::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, StatusRequest, StatusResponse,
};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Time limit for `HashKV`, which reads the whole store.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);

/// The service.
#[derive(Clone)]
pub struct MaintenanceService {
    context: Arc<Context>,
}

impl MaintenanceService {
    /// Serves the state of this member.
    pub fn new(context: Arc<Context>) -> MaintenanceService {
        MaintenanceService { context }
    }

    async fn alarms(
        &self,
        request: AlarmRequest,
        deadline: Deadline,
    ) -> Result<AlarmResponse, ServiceError> {
        let action = AlarmAction::try_from(request.action)
            .map_err(|_| ServiceError::Invalid("unknown alarm action"))?;
        AlarmType::try_from(request.alarm)
            .map_err(|_| ServiceError::Invalid("unknown alarm type"))?;
        let which = (request.member_id, AlarmKind::from_wire(request.alarm));
        let alarms = self.context.alarm(action, which, deadline).await?;
        Ok(AlarmResponse {
            header: Some(self.context.header(self.context.published().revision())),
            alarms: alarms.into_iter().map(AlarmMember::from).collect(),
        })
    }

    fn status(&self) -> StatusResponse {
        let context = &self.context;
        let status = context.handle().status();
        let logical_bytes = saturated(context.published().logical_bytes());
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        errors.extend(context.alarms().iter().map(|alarm| format!("{alarm} ")));
        StatusResponse {
            header: Some(context.header(context.published().revision())),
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
            db_size_quota: saturated(context.quota_bytes()),
            // The version of etcd's own file format, which does not exist here.
            storage_version: String::new(),
        }
    }
}

impl MaintenanceService {
    /// Transfers Raft leadership. As in etcd, the request must be sent to the leader.
    async fn transfer_leadership(
        &self,
        target: u64,
        deadline: Deadline,
    ) -> Result<MoveLeaderResponse, ServiceError> {
        let context = &self.context;
        let status = context.handle().status();
        if status.leader != Some(context.identity().node_id) {
            return Err(ServiceError::NotLeading);
        }
        if !status.voters.contains(&target) {
            return Err(AdminError::CannotLead(target).into());
        }
        let transfer = context.admin.transfer(Some(MemberRef::Id(target)));
        let moving = async {
            let moved = deadline.within(&context.abort, transfer).await;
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
impl Maintenance for MaintenanceService {
    type SnapshotStream = BackupStream;

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let (call, request) = Call::etcd(&self.context, Rpc::Alarm, request)?;
        let alarms = self.alarms(request, call.deadline()).await;
        call.finish_etcd(alarms)
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        // Must work without a leader, so `hasleader` is ignored.
        let (call, StatusRequest {}) = Call::native(&self.context, Rpc::Status, request)?;
        call.finish_etcd(Ok(self.status()))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<BackupStream>, Status> {
        // A member without a quorum must still be able to export its state.
        let (call, SnapshotRequest {}) = Call::native(&self.context, Rpc::Snapshot, request)?;
        snapshot::open(Arc::clone(&self.context), call).await
    }

    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let (call, DefragmentRequest {}) = Call::etcd(&self.context, Rpc::Defragment, request)?;
        let reclaimed = self.context.reclaim(call.deadline()).await;
        // etcd sends no header here.
        call.finish_etcd(reclaimed.map(|()| DefragmentResponse { header: None }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (call, HashRequest {}) = Call::etcd(&self.context, Rpc::Hash, request)?;
        call.finish_etcd(Ok(self.context.applied_hash()))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let deadline = Deadline::of_request(request.metadata(), HASH_TIMEOUT);
        let (call, request) = Call::etcd(&self.context, Rpc::HashKV, request)?;
        call.finish_etcd(self.context.history_hash(request, deadline).await)
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (call, request) = Call::etcd(&self.context, Rpc::MoveLeader, request)?;
        let moved = self
            .transfer_leadership(request.target_id, call.deadline())
            .await;
        call.finish_etcd(moved)
    }

    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let (call, request) = Call::etcd(&self.context, Rpc::Downgrade, request)?;
        call.finish_etcd(downgrade::handle(&request))
    }
}
