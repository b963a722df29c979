//! The Watch stream of a client whose credentials are missing or no longer valid.
//!
//! etcd accepts such a stream and refuses each watcher in it. Clients such as jetcd log in again on that response,
//! but give up for good when the stream itself fails.

use super::response::Responses;
use crate::error::ServiceError;
use crate::raft::Raft;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::{HeaderMap, header};
use protocol::WatchResponse;
use protocol::etcdserverpb::WatchRequest;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::watch_server::Watch;
use protocol::etcdserverpb::watch_server::WatchServer;
use state_machine::auth;
use state_machine::watch::{End, Notice, Rejection};
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// Refuses every watcher for one reason. It has no access to the watch hub.
pub struct UnauthenticatedWatch {
    raft: Arc<Raft>,
    refusal: auth::Rejection,
}

/// The service for a Watch request that was not admitted; `None` if the stream itself is to fail.
pub(crate) fn refused_watch(
    raft: &Arc<Raft>,
    refusal: auth::Rejection,
    headers: &HeaderMap,
) -> Option<Routes> {
    use state_machine::auth::Rejection::{InvalidToken, OldRevision, PermissionDenied, UserEmpty};
    let is_in_stream = matches!(
        refusal,
        InvalidToken | OldRevision | PermissionDenied | UserEmpty
    );
    (is_in_stream && !is_placement_client(headers)).then(|| {
        let bytes_max = raft.limits.message_bytes_max();
        let raft = Arc::clone(raft);
        let watch = WatchServer::new(UnauthenticatedWatch { raft, refusal });
        Routes::new(watch.max_decoding_message_size(bytes_max))
    })
}

/// `placement-client` logs in again only when the stream fails, and would retry a refused watcher for ever with
/// the same token. It has no user agent of its own: it is a tonic client that requires a leader.
fn is_placement_client(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    agent.is_some_and(|agent| agent.as_bytes().starts_with(b"tonic/"))
        && headers.contains_key("hasleader")
}

#[tonic::async_trait]
impl Watch for UnauthenticatedWatch {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (raft, refusal) = (Arc::clone(&self.raft), self.refusal);
        let responses = stream::unfold(
            (request.into_inner(), true),
            move |(mut requests, is_first)| {
                let raft = Arc::clone(&raft);
                async move {
                    let response = refuse_next(raft, &mut requests, refusal).await;
                    // A stream that ends without asking for a watcher must not look like a success.
                    let failure =
                        || is_first.then(|| Err(ServiceError::from(refusal).into_etcd_status()));
                    Some((response.transpose().or_else(failure)?, (requests, false)))
                }
            },
        );
        Ok(Response::new(responses.boxed()))
    }
}

/// The response to the next request for a watcher; `None` when the client has closed its side.
async fn refuse_next(
    raft: Arc<Raft>,
    requests: &mut Streaming<WatchRequest>,
    refusal: auth::Rejection,
) -> Result<Option<WatchResponse>, Status> {
    loop {
        let request = raft.draining.run_until_cancelled(requests.message());
        let request = request.await.ok_or_else(|| super::status(End::Stopping))?;
        let Some(request) = request? else {
            return Ok(None);
        };
        if let Some(RequestUnion::CreateRequest(_)) = request.request_union {
            let revision = raft.published.kv.revision();
            let mut responses = Responses::new(raft);
            responses.add(Notice::Refused {
                revision,
                refusal: Rejection::Denied(refusal),
            });
            return Ok(responses.next());
        }
    }
}
