//! `etcdserverpb.Cluster`: lists and changes members. As in etcd, its response headers carry no revision.

use super::service::MembersService;
use crate::Grpc;
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::rpc::Rpc;
use protocol::etcdserverpb::cluster_server::Cluster;
use protocol::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};
use tonic::{Request, Response, Status};

impl Grpc<MembersService> {
    async fn list(
        &self,
        request: MemberListRequest,
        deadline: Deadline,
    ) -> Result<MemberListResponse, ServiceError> {
        if request.linearizable {
            self.raft.read_barrier(deadline).await?;
        }
        let status = self.raft.handle.status();
        let voters = status.voters.iter().map(|id| self.member(*id, false));
        let learners = status.learners.iter().map(|id| self.member(*id, true));
        let mut members: Vec<Member> = voters.chain(learners).collect();
        members.sort_unstable_by_key(|member| member.id);
        Ok(MemberListResponse {
            header: Some(self.raft.header(0)),
            members,
        })
    }

    /// A member that has not announced itself has no name and no client URL, like an unstarted member in etcd.
    fn member(&self, id: u64, is_learner: bool) -> Member {
        let identity = &self.raft.identity;
        let known = self.raft.members();
        match known.get(id) {
            Some(record) if !record.instance.is_empty() => Member {
                id,
                name: record.alias.clone(),
                peer_ur_ls: vec![identity.peer_url(&record.peer_address)],
                client_ur_ls: record.client_urls.clone(),
                is_learner,
            },
            _ if id == identity.node_id => Member {
                id,
                name: identity.alias.clone(),
                peer_ur_ls: identity.peer_urls.clone(),
                client_ur_ls: identity.client_urls.clone(),
                is_learner,
            },
            Some(record) => Member {
                id,
                peer_ur_ls: vec![identity.peer_url(&record.peer_address)],
                is_learner,
                ..Member::default()
            },
            None => Member {
                id,
                is_learner,
                ..Member::default()
            },
        }
    }
}

#[tonic::async_trait]
impl Cluster for Grpc<MembersService> {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MemberAdd, request)?;
        let response = self.service.member_add(request, call.deadline()).await;
        call.finish_etcd(response)
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MemberRemove, request)?;
        let response = self.service.member_remove(request, call.deadline()).await;
        call.finish_etcd(response)
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MemberUpdate, request)?;
        let response = self.service.member_update(request, call.deadline()).await;
        call.finish_etcd(response)
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MemberPromote, request)?;
        let response = self.service.member_promote(request, call.deadline()).await;
        call.finish_etcd(response)
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let (call, request) = Call::etcd(&self.frontend, Rpc::MemberList, request)?;
        let members = self.list(request, call.deadline()).await;
        call.finish_etcd(members)
    }
}
