//! Broker requests that a follower forwards to the Raft leader.

use super::Brokers;
use super::liveness::{ExpiredLease, Heartbeat, HeartbeatAck, LastHeartbeat};
use super::load::{LoadRequest, LoadResponse};
use super::log_ends::LogEnd;
use bytes::Bytes;
use scheduler::entity::{ClusterId, ShardId};
use scheduler::{LogReport, Rejection, Session};
use serde::{Deserialize, Serialize};
use state::placement::{decode_peer_message, encode_peer_message};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum heartbeats in one request.
const HEARTBEATS_MAX: usize = 1024;
/// Time limit for handling a request. Callers also have their own deadlines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A request that only the leader can handle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BrokerRequest {
    /// Renews broker leases; see [`Brokers::renew_leases`].
    Heartbeats(Vec<Heartbeat>),
    /// Gets the last heartbeat and report of each broker in a cluster.
    Contacts(ClusterId),
    /// See [`Brokers::record_log_ends`].
    ReportLogEnds(Session, Vec<LogEnd>),
    /// See [`Brokers::log_ends`].
    LogEnds(ShardId),
    /// See [`Brokers::lapses`]. A leader of version 0.1.0 sends an empty response.
    ExpiredLeases(ClusterId),
    /// Sent only once every member supports load reports.
    Load(LoadRequest),
}

/// The leader's response to a [`BrokerRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BrokerResponse {
    /// For [`BrokerRequest::Heartbeats`]: one acknowledgement per heartbeat, in order.
    Heartbeats(Vec<Option<HeartbeatAck>>),
    /// For [`BrokerRequest::Contacts`].
    Contacts(Vec<LastHeartbeat>),
    /// For [`BrokerRequest::ReportLogEnds`].
    Reported,
    /// For [`BrokerRequest::LogEnds`].
    LogEnds(Vec<LogReport>),
    /// For [`BrokerRequest::ExpiredLeases`].
    ExpiredLeases(Vec<ExpiredLease>),
    /// For [`BrokerRequest::Load`].
    Load(Result<LoadResponse, Rejection>),
}

impl BrokerRequest {
    /// Encodes the request for the peer transport.
    pub(crate) fn encode(&self) -> Bytes {
        encode_peer_message(self)
    }
}

impl BrokerResponse {
    /// Decodes a response; `None` if the other member could not handle the request.
    pub(crate) fn decode(bytes: &[u8]) -> Option<BrokerResponse> {
        decode_peer_message(bytes)
    }
}

impl Brokers {
    /// Handles a request locally; `None` if this member is not the leader or runs out of time.
    pub(crate) async fn handle_request(&self, request: &BrokerRequest) -> Option<BrokerResponse> {
        let response = async {
            match request {
                BrokerRequest::Heartbeats(heartbeats) => self
                    .renew_leases(heartbeats)
                    .await
                    .map(BrokerResponse::Heartbeats),
                BrokerRequest::Contacts(cluster) => {
                    self.contacts(*cluster).map(BrokerResponse::Contacts)
                }
                BrokerRequest::ReportLogEnds(session, logs) => self
                    .record_log_ends(*session, logs)
                    .map(|()| BrokerResponse::Reported),
                BrokerRequest::LogEnds(shard) => self.log_ends(*shard).map(BrokerResponse::LogEnds),
                BrokerRequest::ExpiredLeases(cluster) => {
                    self.lapses(*cluster).map(BrokerResponse::ExpiredLeases)
                }
                BrokerRequest::Load(request) => self
                    .handle_load_request(request)
                    .await
                    .map(BrokerResponse::Load),
            }
        };
        let response = timeout(RESPONSE_TIMEOUT, response).await.ok()?;
        response
            .inspect_err(|error| log::debug!("cannot handle a broker request: {error}"))
            .ok()
    }

    /// Handles an encoded request from another member. An empty response means failure.
    pub async fn handle_forwarded(&self, request: Bytes) -> Bytes {
        match decode_peer_message::<BrokerRequest>(&request) {
            Some(BrokerRequest::Heartbeats(heartbeats)) if heartbeats.len() > HEARTBEATS_MAX => {
                Bytes::new()
            }
            Some(request) => {
                let response = self.handle_request(&request).await;
                response.map_or(Bytes::new(), |response| encode_peer_message(&response))
            }
            None => Bytes::new(),
        }
    }
}
