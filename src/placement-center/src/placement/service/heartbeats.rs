//! The `Heartbeat` RPC: the first step of broker liveness.
//!
//! Any member accepts a broker's heartbeat stream. Each heartbeat goes to the Raft leader, which renews the broker's
//! lease; [`crate::placement::controller`] describes what happens when heartbeats stop.

use super::PlacementService;
use crate::error::{Outcome, ServiceError};
use crate::placement::controller::liveness::{Heartbeat, HeartbeatAck, LastHeartbeat};
use crate::placement::controller::{BrokerRequest, BrokerResponse};
use crate::raft::Deadline;
use crate::raft::Interrupted;
use crate::raft::peers::BROKERS;
use crate::server::grpc::call::Call;
use futures::{Stream, StreamExt, stream};
use protocol::placement::v1::{HeartbeatRequest, HeartbeatResponse};
use scheduler::entity::{ClusterId, NodeEpoch, NodeKey};
use scheduler::{Rejection, Session};
use state::auth;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

/// Retry interval while there is no leader. A leader change ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The response stream of `Heartbeat`.
pub type Heartbeats = Pin<Box<dyn Stream<Item = Result<HeartbeatResponse, Status>> + Send>>;

/// The last heartbeat of each broker, by broker and epoch.
pub(crate) type Contacts = BTreeMap<(NodeKey, NodeEpoch), LastHeartbeat>;

/// One broker's heartbeat stream. It has no task of its own: the connection polls it when it can send.
struct HeartbeatStream {
    service: Arc<PlacementService>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
    /// The broker's session, once a heartbeat has named it.
    session: Option<Session>,
}

/// Returns a stream with one response for each heartbeat in `requests`.
pub(crate) fn serve(
    service: Arc<PlacementService>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
) -> Heartbeats {
    let heartbeats = HeartbeatStream {
        service,
        call,
        requests,
        session: None,
    };
    Box::pin(stream::unfold(Some(heartbeats), next))
}

async fn next(
    heartbeats: Option<HeartbeatStream>,
) -> Option<(Result<HeartbeatResponse, Status>, Option<HeartbeatStream>)> {
    let mut heartbeats = heartbeats?;
    match heartbeats.next_response().await {
        Ok(Some(response)) => Some((Ok(response), Some(heartbeats))),
        Ok(None) => {
            heartbeats.call.end(Code::Ok);
            None
        }
        Err(status) => {
            heartbeats.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl HeartbeatStream {
    /// Waits for the next heartbeat and handles it; `None` once the broker has closed the stream.
    async fn next_response(&mut self) -> Result<Option<HeartbeatResponse>, Status> {
        let request = tokio::select! {
            () = self.service.raft.draining.cancelled() => {
                return Err(ServiceError::Stopping(Outcome::NotApplied).into_native_status());
            }
            request = self.requests.next() => request,
        };
        let Some(request) = request.transpose()? else {
            return Ok(None);
        };
        let response = self.handle_heartbeat(request).await;
        response.map(Some).map_err(ServiceError::into_native_status)
    }

    async fn handle_heartbeat(
        &mut self,
        request: HeartbeatRequest,
    ) -> Result<HeartbeatResponse, ServiceError> {
        match self.service.raft.reauthorize() {
            // Users and roles are unavailable while a snapshot is installed. Brokers must keep their leases meanwhile.
            Ok(()) | Err(auth::Rejection::Loading) => {}
            Err(refusal) => return Err(refusal.into()),
        }
        let deadline = Deadline::after(self.service.raft.limits.request_timeout);
        if request.session.is_some() {
            self.session = Some(self.service.session(request.session, deadline).await?);
        }
        let session = self.session.ok_or(ServiceError::Invalid(
            "the first heartbeat of a stream must name the session",
        ))?;
        let heartbeat = Heartbeat {
            session,
            applied_revision: request.applied_revision,
            config_version: request.config_version,
            load: super::translate::load_from(request.load),
        };
        let ack = self.service.renew_lease(heartbeat, deadline).await?;
        Ok(HeartbeatResponse {
            sequence: request.sequence,
            lease_ms: u32::try_from(ack.lease_ms).unwrap_or(u32::MAX),
            state: super::translate::node_state(ack.state).into(),
            leaders: ack.leaders,
            config_version: ack.config_version,
            drift_ms: self.service.brokers.drift_ms,
        })
    }
}

impl PlacementService {
    /// Renews a broker's lease on the Raft leader, which may be this member.
    ///
    /// # Errors
    /// [`Rejection::StaleNodeEpoch`] or [`ServiceError::NotFound`] if the session has ended; else as for reads.
    async fn renew_lease(
        &self,
        heartbeat: Heartbeat,
        deadline: Deadline,
    ) -> Result<HeartbeatAck, ServiceError> {
        let broker_query = BrokerRequest::Heartbeats(vec![heartbeat]);
        let BrokerResponse::Heartbeats(acks) = self.broker_request(&broker_query, deadline).await?
        else {
            return Err(ServiceError::unexpected_reply());
        };
        let ack = acks
            .first()
            .ok_or_else(|| ServiceError::internal("the leader acknowledged no heartbeat"))?;
        ack.ok_or_else(|| {
            let Session { node: key, .. } = heartbeat.session;
            let known = self
                .placement()
                .read(|state| state.node(key).map(|node| node.epoch));
            match known {
                // The local state may lag the leader's; it only selects the error.
                Some(current) => Rejection::StaleNodeEpoch {
                    node: key.node,
                    current,
                }
                .into(),
                None => ServiceError::NotFound(format!("node {} is not registered", key.node)),
            }
        })
    }

    /// Gets the last heartbeat of each broker in a cluster from the Raft leader.
    pub(crate) async fn contacts(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<Contacts, ServiceError> {
        let broker_query = BrokerRequest::Contacts(cluster);
        let BrokerResponse::Contacts(contacts) =
            self.broker_request(&broker_query, deadline).await?
        else {
            return Err(ServiceError::unexpected_reply());
        };
        let contacts = contacts.into_iter().map(|contact| {
            let Session { node, epoch } = contact.heartbeat.session;
            ((node, epoch), contact)
        });
        Ok(contacts.collect())
    }

    /// Sends a request to the Raft leader once; `None` if there is no leader or it fails.
    pub(super) async fn try_broker_request(
        &self,
        broker_query: &BrokerRequest,
    ) -> Option<BrokerResponse> {
        let leader = self.raft.handle.status().leader?;
        if leader == self.raft.identity.node_id {
            return self.brokers.handle_request(broker_query).await;
        }
        let response = self
            .raft
            .peers
            .request(leader, BROKERS, &broker_query.encode())
            .await;
        BrokerResponse::decode(&response.ok()?.ok()?)
    }

    /// Sends a request to the Raft leader, retrying across leader changes.
    pub(super) async fn broker_request(
        &self,
        broker_query: &BrokerRequest,
        deadline: Deadline,
    ) -> Result<BrokerResponse, ServiceError> {
        let leader_deadline = deadline.no_later_than(self.raft.leader_wait);
        loop {
            match deadline
                .within(&self.raft.abort, self.try_broker_request(broker_query))
                .await
            {
                Ok(Some(ack)) => return Ok(ack),
                Ok(None) => {}
                Err(Interrupted::TimedOut) => {
                    return Err(ServiceError::TimedOut(Outcome::NotApplied));
                }
                Err(Interrupted::Stopping) => {
                    return Err(ServiceError::Stopping(Outcome::NotApplied));
                }
            }
            let next_leader = timeout(RETRY_PAUSE, self.raft.handle.leader_changed());
            let waited = leader_deadline.within(&self.raft.abort, next_leader).await;
            if waited.is_err() {
                return Err(ServiceError::NoLeader);
            }
        }
    }

    /// Waits until this member has applied a committed placement revision, so that its result can be read.
    pub(super) async fn wait_for_placement(
        &self,
        revision: u64,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let reached = self.placement().reached(revision);
        match deadline.within(&self.raft.abort, reached).await {
            Ok(()) => Ok(()),
            Err(Interrupted::TimedOut) => Err(ServiceError::TimedOut(Outcome::Unknown)),
            Err(Interrupted::Stopping) => Err(ServiceError::Stopping(Outcome::Unknown)),
        }
    }
}
