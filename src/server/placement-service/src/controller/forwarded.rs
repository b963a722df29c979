//! Handles the requests that only the Raft leader can handle, and that a follower forwards to it.

use super::{Controller, calls};
use bytes::Bytes;
use futures::future::BoxFuture;
use state_machine::placement::messages::{BrokerRequest, BrokerResponse};
use state_machine::placement::{decode_peer_message, encode_peer_message};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum heartbeats in one request.
const HEARTBEATS_MAX: usize = 1024;
/// Time limit for handling a request. Callers also have their own deadlines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Controller {
    /// Handles an encoded request from another member. An empty response means failure.
    pub fn handle_forwarded(&self, request: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let response = match decode_peer_message(&request) {
                Some(BrokerRequest::Heartbeats(beats) | BrokerRequest::Polls(beats, _))
                    if beats.len() > HEARTBEATS_MAX =>
                {
                    None
                }
                Some(request) => self.handle_request(&request).await,
                None => None,
            };
            response.map_or(Bytes::new(), |response| encode_peer_message(&response))
        })
    }

    /// Handles a request locally; `None` if this member is not the leader or runs out of time.
    pub(crate) async fn handle_request(&self, request: &BrokerRequest) -> Option<BrokerResponse> {
        let response = calls::serve(self, request);
        timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()
    }
}
