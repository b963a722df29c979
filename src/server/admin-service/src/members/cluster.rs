//! The production implementation of [`Admin`]. Any member accepts a request and forwards it to the leader if needed.

use super::changes::retry_while_busy;
use super::wire::{Request, Response};
use super::{
    AddMember, Admin, AdminFuture, AuditLogs, MemberRef, MemberRole, MemberStats, MemberView,
    MembersView, NodeStatus, ProgressView, RestartCheck,
};
use bytes::Bytes;
use consensus::{Handle, Role, Status};
use frontend::audit::AuditLog;
use frontend::error::admin::AdminError;
use frontend::raft::peers::{ADMINISTRATION, Requester};
use prost::Message;
use protocol::placement::internal::v1::{JoinReply, JoinRequest};
use replica::peer::{LinkState, LinkStatus, Negotiated, Transport};
use state_machine::machine::{Reply, StateReaders};
use state_machine::members::{MemberRecord, Members};
use state_machine::watch::{self, ListRequest};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::StateStore;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Delay before retrying a request that found no leader.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Timeout for another member's status, so that one that is down does not delay the response.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that has had work for this long without finishing any reports that in its status.
const STALL_TIME: Duration = Duration::from_secs(3);
/// The time for a removed member to reconnect, and so learn of its removal.
const DISMISSAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the watch lag survey; the watch hub may be busy.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(200);

/// Cluster administration on one member.
pub struct Cluster {
    pub node_id: u64,
    pub cluster_id: u64,
    pub cluster_name: String,
    /// The consensus group.
    pub handle: Handle<Reply>,
    /// The read side of the state.
    pub state: StateStore,
    /// Read handles of the state machine.
    pub published: StateReaders,
    /// Sends requests to other members.
    pub requester: Requester,
    /// Timeout of every request.
    pub request_timeout: Duration,
    /// Heartbeat interval, to turn ticks into time.
    pub heartbeat: Duration,
    /// The data format that it wants if the cluster is new.
    pub initial_format: u8,
    /// When the node started.
    pub started: Instant,
    /// The watch hub, once started.
    pub watches: OnceLock<watch::Hub>,
    /// Read access to the audit log.
    pub audit_log: Arc<dyn AuditLog>,
    /// Cancelled once this member knows that it was removed.
    pub removed: CancellationToken,
    /// Cancelled once clients' writes need not wait for more voters.
    pub formed: CancellationToken,
    /// Whether the peer port admits callers that have neither a cluster token nor a certificate.
    pub is_peer_port_open: bool,
    /// Whether this member is configured to bootstrap a center with authentication.
    pub wants_logins: bool,
}

impl Cluster {
    pub(super) fn members(&self) -> Arc<Members> {
        self.published.members.members()
    }

    /// Runs a request on the leader, local or remote. Waits while there is no leader.
    async fn on_leader(&self, request: Request) -> Result<Response, AdminError> {
        let deadline = Instant::now() + self.request_timeout;
        loop {
            let response = match self.handle.status().leader {
                None => Response::NotLeader,
                Some(leader) if leader == self.node_id => {
                    self.execute(request.clone(), deadline).await
                }
                Some(leader) => self.call(leader, &request, deadline).await?,
            };
            match response {
                Response::NotLeader if Instant::now() < deadline => {
                    let changed = timeout(RETRY_DELAY, self.handle.leader_changed());
                    let _ = timeout_at(deadline, changed).await;
                }
                Response::NotLeader => return Err(AdminError::NoLeader),
                Response::Error(error) => return Err(error),
                response => return Ok(response),
            }
        }
    }

    /// Sends a request to one member.
    pub(super) async fn call(
        &self,
        to: u64,
        request: &Request,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        let unknown = |what: &str| AdminError::Unknown(format!("member {to} {what}"));
        let pending = self
            .requester
            .request(to, ADMINISTRATION, &request.encode());
        match timeout_at(deadline, pending).await {
            Ok(Ok(Ok(bytes))) => {
                Response::decode(&bytes).ok_or_else(|| unknown("sent an invalid response"))
            }
            Ok(Ok(Err(replica::peer::RequestError::Unknown))) | Ok(Err(_)) => {
                Err(unknown("disconnected before responding"))
            }
            // The request was never sent, so a retry is safe.
            Ok(Ok(Err(_))) => Ok(Response::NotLeader),
            Err(_) => Err(unknown("did not respond in time")),
        }
    }

    /// Handles an administrative request from another member.
    pub async fn handle_peer_request(&self, body: &[u8]) -> Bytes {
        let deadline = Instant::now() + self.request_timeout;
        match Request::decode(body) {
            Some(request) => self.execute(request, deadline).await.encode(),
            None => Bytes::new(),
        }
    }

    /// Whether a joining server is already a member, but has received nothing since it was added.
    fn is_member(&self, joiner: &MemberRecord) -> bool {
        let members = self.members();
        let known = members.get(joiner.id).map(|known| &known.instance);
        !joiner.instance.is_empty() && known == Some(&joiner.instance)
    }

    /// Handles a join request.
    pub async fn join(&self, request: Bytes) -> Bytes {
        let member = JoinRequest::decode(request)
            .ok()
            .and_then(|request| request.member);
        let joined = match member {
            Some(member) if self.is_member(&member) => Ok(()),
            // The id is already stored in the joiner's data directory, so the leader cannot choose it.
            Some(member) if member.id != 0 => {
                let add = AddMember {
                    id: member.id,
                    alias: member.alias,
                    peer_address: member.peer_address,
                    stays_learner: false,
                };
                let adding = async {
                    self.check_admission()?;
                    retry_while_busy(|| self.add(add.clone())).await
                };
                timeout(self.request_timeout, adding)
                    .await
                    .unwrap_or(Err(AdminError::Busy))
                    .map(drop)
            }
            _ => Err(AdminError::Refused("invalid join request".to_owned())),
        };
        let reply = match joined {
            Ok(()) => JoinReply {
                cluster_id: self.cluster_id,
                cluster_name: self.cluster_name.clone(),
                founders: self.handle.founders().to_vec(),
                members: self.members().iter().cloned().collect(),
                refused: String::new(),
            },
            Err(error) => JoinReply {
                refused: error.to_string(),
                ..JoinReply::default()
            },
        };
        reply.encode_to_vec().into()
    }

    /// Executes a request locally. A follower returns `NotLeader` for requests that need the leader.
    async fn execute(&self, request: Request, deadline: Instant) -> Response {
        match request {
            Request::Status => return Response::Status(self.own_status().await),
            Request::Audit(count) => return Response::Audit(self.own_audit(count).await),
            _ => {}
        }
        if self.handle.status().role != Role::Leader {
            return Response::NotLeader;
        }
        let response = match request {
            // Handled above, on any member.
            Request::Status | Request::Audit(_) => Ok(Response::NotLeader),
            Request::Members => Ok(Response::Members(self.view())),
            Request::Add(member) => self.add_as_leader(member, deadline).await,
            Request::Remove(member) => self.remove_as_leader(&member, deadline).await,
            Request::Promote(member) => self.promote_as_leader(&member, deadline).await,
            Request::Demote(member) => self.demote_as_leader(&member, deadline).await,
            Request::Transfer(to) => self.transfer_as_leader(to.as_ref(), deadline).await,
            Request::Check(member) => self.check_as_leader(&member).await.map(Response::Check),
        };
        response.unwrap_or_else(Response::Error)
    }

    /// Resolves an id or alias to a member id.
    pub(super) fn id_of(&self, member: &MemberRef) -> Result<u64, AdminError> {
        let members = self.members();
        let status = self.handle.status();
        let found = match member {
            // An initial member has no record until it announces itself.
            MemberRef::Id(id) => {
                let mut known = status.voters.iter().chain(&status.learners);
                known.find(|known| *known == id).copied()
            }
            MemberRef::Alias(alias) => members.named(alias).map(|member| member.id),
        };
        found.ok_or_else(|| AdminError::NotFound(member.clone()))
    }

    pub(super) fn view_of(&self, id: u64) -> MemberView {
        let status = self.handle.status();
        let record = self.members().get(id).cloned().unwrap_or_default();
        let links = self.requester.transport().map(Transport::status);
        let link = links.into_iter().flatten().find(|link| link.node_id == id);
        let role = match status.voters.contains(&id) {
            _ if status.leader == Some(id) => MemberRole::Leader,
            true => MemberRole::Voter,
            false => MemberRole::Learner,
        };
        MemberView {
            id,
            role: role.into(),
            alias: record.alias,
            peer_address: record.peer_address,
            client_urls: record.client_urls,
            http_url: record.http_url,
            instance: const_hex::encode(&record.instance),
            progress: self.progress_of(&status, id, link.as_ref()),
            unreachable: link.and_then(|link| match link.state {
                LinkState::Failed(reason) => Some(reason),
                LinkState::Connecting | LinkState::Connected => None,
            }),
        }
    }

    /// A member's replication progress, including any snapshot being sent to it.
    fn progress_of(
        &self,
        status: &Status,
        id: u64,
        link: Option<&LinkStatus>,
    ) -> Option<ProgressView> {
        let progress = super::progress(status, self.heartbeat).remove(&id)?;
        Some(ProgressView {
            snapshot: link.and_then(|link| link.snapshot),
            ..progress
        })
    }

    fn view(&self) -> MembersView {
        let status = self.handle.status();
        let mut ids: Vec<u64> = status
            .voters
            .iter()
            .chain(&status.learners)
            .copied()
            .collect();
        ids.sort_unstable();
        MembersView {
            leader: status.leader,
            term: status.term,
            members: ids.into_iter().map(|id| self.view_of(id)).collect(),
        }
    }

    async fn own_status(&self) -> NodeStatus {
        let status = self.handle.status();
        let applied = self.state.applied();
        let role = match status.role {
            Role::Follower => "follower",
            Role::PreCandidate => "pre_candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        let alias = self
            .members()
            .get(self.node_id)
            .map(|member| member.alias.clone());
        let links = self.links().into_iter().map(|link| super::LinkProtocol {
            id: link.node_id,
            protocol: self
                .negotiated(link.node_id)
                .map(|_| rest_types::members::LINK_PROTOCOL.to_owned()),
        });
        let initial_format = self.state.is_directory_new().then_some(self.initial_format);
        let mut features = super::formats::capabilities(initial_format);
        features
            .extend((!self.formed.is_cancelled()).then(|| super::NodeStatus::FORMING.to_owned()));
        features.extend(self.access_features());
        NodeStatus {
            links: links.collect(),
            node_id: self.node_id,
            alias: alias.unwrap_or_default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: role.to_owned(),
            leader: status.leader,
            term: status.term,
            first_index: status.first_index,
            last_index: status.last_index,
            committed_index: status.committed_index,
            applied_index: applied.index,
            oldest_entry_age_ms: self.handle.oldest_entry_age().map(millis),
            chain_hash: format!("{:016x}", applied.chain_hash),
            revision: self.published.kv.revision(),
            figures: Some(self.stats().await),
            integrity: Some(super::integrity::view(
                self.published.integrity.report(self.node_id),
            )),
            features,
            data_format: Some(self.state.directory_format()),
            orphaned_brokers: self.published.placement.has_orphaned_brokers(),
            stall: describe_stall(&self.handle, STALL_TIME + self.heartbeat),
        }
    }

    async fn stats(&self) -> MemberStats {
        let counters = self.handle.counters();
        let surveyed = match self.watches.get() {
            Some(watches) => {
                let survey = watches.list_watchers(ListRequest::default());
                timeout(SURVEY_TIMEOUT, survey).await.ok().flatten()
            }
            None => None,
        };
        MemberStats {
            uptime_ms: millis(self.started.elapsed()),
            syncs: counters.syncs.load(Relaxed),
            sync_micros: counters.sync_micros_total.load(Relaxed),
            watchers: surveyed.as_ref().map_or(0, |survey| survey.count as u64),
            watch_lag: surveyed.map(|survey| survey.lag_max.unsigned_abs()),
        }
    }

    pub(super) async fn status_of(&self, id: u64) -> Result<NodeStatus, String> {
        if id == self.node_id {
            return Ok(self.own_status().await);
        }
        let deadline = Instant::now() + STATUS_TIMEOUT;
        match self.call(id, &Request::Status, deadline).await {
            Ok(Response::Status(status)) => Ok(status),
            Ok(_) => Err("it cannot be reached".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Names the part of a member that has made no progress for longer than `stall_max`, if there is one.
pub(crate) fn describe_stall(handle: &Handle<Reply>, stall_max: Duration) -> Option<String> {
    let (what, time) = handle.longest_stall();
    (time > stall_max).then(|| format!("{what} has made no progress for {} s", time.as_secs()))
}

fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

/// The error for a response that does not match the request.
fn unexpected_response() -> AdminError {
    AdminError::Unknown("the leader sent an unexpected response".to_owned())
}

impl Admin for Cluster {
    fn members(&self) -> AdminFuture<'_, MembersView> {
        Box::pin(async {
            match self.on_leader(Request::Members).await? {
                Response::Members(view) => Ok(view),
                _ => Err(unexpected_response()),
            }
        })
    }

    fn add(&self, member: AddMember) -> AdminFuture<'_, MemberView> {
        Box::pin(self.member(Request::Add(member)))
    }

    fn remove(&self, member: MemberRef) -> AdminFuture<'_, ()> {
        Box::pin(async {
            let is_own = self.id_of(&member) == Ok(self.node_id);
            let error = match self.on_leader(Request::Remove(member)).await {
                Ok(Response::Done) => return Ok(()),
                Ok(_) => unexpected_response(),
                Err(error) => error,
            };
            // The leader disconnects a removed member, often before its response is sent.
            if is_own && matches!(error, AdminError::Unknown(_)) {
                return timeout(DISMISSAL_TIMEOUT, self.removed.cancelled())
                    .await
                    .map_err(|_| error);
            }
            Err(error)
        })
    }

    fn promote(&self, member: MemberRef) -> AdminFuture<'_, MemberView> {
        Box::pin(self.member(Request::Promote(member)))
    }

    fn demote(&self, member: MemberRef) -> AdminFuture<'_, MemberView> {
        Box::pin(self.member(Request::Demote(member)))
    }

    fn transfer(&self, to: Option<MemberRef>) -> AdminFuture<'_, u64> {
        Box::pin(async {
            match self.on_leader(Request::Transfer(to)).await? {
                Response::Leader(leader) => Ok(leader),
                _ => Err(unexpected_response()),
            }
        })
    }

    fn check(&self, member: MemberRef) -> AdminFuture<'_, RestartCheck> {
        Box::pin(async {
            match self.on_leader(Request::Check(member)).await? {
                Response::Check(check) => Ok(check),
                _ => Err(unexpected_response()),
            }
        })
    }

    fn links(&self) -> Vec<LinkStatus> {
        self.requester.links()
    }

    fn negotiated(&self, member: u64) -> Option<Negotiated> {
        self.requester.transport()?.negotiated(member)
    }

    fn status(&self) -> AdminFuture<'_, NodeStatus> {
        Box::pin(async { Ok(self.own_status().await) })
    }

    fn status_all(&self) -> AdminFuture<'_, Vec<(MemberView, Result<NodeStatus, String>)>> {
        Box::pin(async {
            // Fall back to the local view: status is needed most when there is no leader.
            let asking = timeout(STATUS_TIMEOUT, self.on_leader(Request::Members));
            let view = match asking.await {
                Ok(Ok(Response::Members(view))) => view,
                _ => self.view(),
            };
            let calls = view.members.into_iter().map(|member| async {
                let status = self.status_of(member.id).await;
                (member, status)
            });
            Ok(futures::future::join_all(calls).await)
        })
    }

    fn audit_all(&self, count: usize) -> AdminFuture<'_, AuditLogs> {
        Box::pin(async move {
            let members = self.view().members;
            let calls = members
                .into_iter()
                .map(|member| async move { (member.id, self.audit_of(member.id, count).await) });
            Ok(futures::future::join_all(calls).await)
        })
    }
}

impl Cluster {
    async fn member(&self, request: Request) -> Result<MemberView, AdminError> {
        match self.on_leader(request).await? {
            Response::Member(view) => Ok(view),
            _ => Err(unexpected_response()),
        }
    }
}
