//! `etcdserverpb.Watch`: any number of watchers on one stream.
//!
//! The stream is a state machine polled by the connection, without a task of its own. If a client does not read its
//! responses, its requests are not read either, and its backlog stays within the bound of its outbox.

mod guard;
mod response;
pub(crate) mod unauthenticated;

use super::WatchService;
use crate::Grpc;
use crate::error::{Outcome, ServiceError};
use crate::memory::Account;
use crate::server::grpc::call::Call;
use crate::server::grpc::rpc::Rpc;
use crate::server::grpc::streaming::{Streamed, streamed};
use futures::Stream;
use guard::Guard;
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_create_request::FilterType;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::watch_server::Watch;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use response::Responses;
use state_machine::watch::{Cause, End, Keys, Notice, Spec, Subscription};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Code, Request, Response, Status, Streaming};

/// Requests handled per poll, so that one stream does not hold a runtime worker for long.
const REQUESTS_PER_POLL: usize = 64;
/// Responses sent before checking for requests and for shutdown, even if more are ready: the client may want to cancel
/// the watcher that floods it.
const RESPONSES_PER_POLL: usize = 64;

#[tonic::async_trait]
impl Watch for Grpc<WatchService> {
    type WatchStream = Streamed<WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let needs_leader = Call::requires_leader(&request);
        let agent = request.metadata().get("user-agent");
        let agent = agent.and_then(|agent| agent.to_str().ok());
        let is_go_client = agent.is_some_and(|agent| agent.contains("grpc-go/"));
        let (call, requests) = Call::etcd(&self.frontend, Rpc::Watch, request)?;
        let subscription = Account::watches(&self.service.watches).open(needs_leader);
        Ok(streamed(WatchStream {
            draining: Box::pin(self.raft.draining.clone().cancelled_owned()),
            responses: Responses::new(Arc::clone(&self.raft)),
            guard: Guard::new(Arc::clone(&self.raft)),
            call,
            requests: Some(requests),
            subscription,
            watchers: 0,
            is_go_client,
            sent: 0,
            is_over: false,
        }))
    }
}

/// One client's watch stream.
struct WatchStream {
    call: Call,
    /// `None` once the client has closed its side; its watchers continue.
    requests: Option<Streaming<WatchRequest>>,
    subscription: Subscription,
    responses: Responses,
    guard: Guard,
    /// Watchers that were requested and have not ended.
    watchers: usize,
    /// etcd's Go client drops the reason of a cancellation, but reports the status of a stream.
    is_go_client: bool,
    /// Responses sent since requests were last polled.
    sent: usize,
    is_over: bool,
    draining: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl WatchStream {
    /// Handles client requests while the subscription has capacity. Fails on shutdown.
    fn poll_requests(&mut self, task: &mut TaskContext<'_>) -> Result<(), Status> {
        self.sent = 0;
        if self.draining.as_mut().poll(task).is_ready() {
            return Err(status(End::Stopping));
        }
        for _ in 0..REQUESTS_PER_POLL {
            match self.subscription.poll_ready(task) {
                Poll::Ready(ready) => ready.map_err(status)?,
                Poll::Pending => return Ok(()),
            }
            if let Some(watch_id) = self.guard.next_cancellation() {
                self.subscription.cancel(watch_id);
                continue;
            }
            let Some(requests) = &mut self.requests else {
                return Ok(());
            };
            match Pin::new(requests).poll_next(task) {
                Poll::Ready(Some(request)) => self.handle_request(request?),
                Poll::Ready(None) => self.requests = None,
                Poll::Pending => return Ok(()),
            }
        }
        task.waker().wake_by_ref();
        Ok(())
    }

    fn handle_request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                // 0 asks the server to assign the id.
                let watch_id = Some(create.watch_id).filter(|id| *id != 0);
                let spec = spec(create).and_then(|spec| self.guard.check(spec));
                self.watchers += 1;
                self.subscription.create(watch_id, spec);
            }
            Some(RequestUnion::CancelRequest(cancel)) => self.subscription.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => self.subscription.request_progress(),
            // An empty or unknown request is ignored, as in etcd.
            None => {}
        }
    }

    fn handle_notice(&mut self, notice: Notice) -> Result<(), Status> {
        if let Notice::Refused { .. } | Notice::Canceled { .. } = notice {
            self.watchers = self.watchers.saturating_sub(1);
        }
        match &notice {
            Notice::Events(batch) if !self.guard.authorize_batch(batch) => return Ok(()),
            Notice::Canceled {
                cause: Cause::Oversized(oversized),
                ..
            } if self.is_go_client && self.watchers == 0 => {
                return Err(Status::resource_exhausted(format!(
                    "etcdserver: {oversized}"
                )));
            }
            Notice::Canceled { watch_id, .. } => {
                if let Some(refusal) = self.guard.take_denial(*watch_id) {
                    self.responses.add_denied(*watch_id, &refusal);
                    return Ok(());
                }
            }
            _ => {}
        }
        let events = self.responses.add(notice);
        if events > 0 {
            self.subscription.count_events(events);
        }
        Ok(())
    }

    /// Polls for the next response or the final error.
    fn poll_response(&mut self, task: &mut TaskContext<'_>) -> Poll<Result<WatchResponse, Status>> {
        if self.guard.must_wait() {
            task.waker().wake_by_ref();
            return Poll::Pending;
        }
        loop {
            if let Some(response) = self.responses.next() {
                self.sent += 1;
                return Poll::Ready(Ok(response));
            }
            let mut polled_requests =
                self.sent >= RESPONSES_PER_POLL || self.guard.has_cancellation();
            if polled_requests {
                self.poll_requests(task)?;
            }
            let mut polled = self.subscription.poll_notice(task);
            if polled.is_pending() && !polled_requests {
                polled_requests = true;
                self.poll_requests(task)?;
                polled = self.subscription.poll_notice(task);
            }
            match polled {
                Poll::Ready(notice) => self.handle_notice(notice.map_err(status)?)?,
                Poll::Pending if polled_requests => return Poll::Pending,
                Poll::Pending => {}
            }
        }
    }
}

impl Stream for WatchStream {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.is_over {
            return Poll::Ready(None);
        }
        let response = std::task::ready!(this.poll_response(task));
        let response = this.call.check_integrity().and(response);
        if let Err(status) = &response {
            this.is_over = true;
            this.requests = None;
            this.call.end(status.code());
        }
        Poll::Ready(Some(response))
    }
}

impl Drop for WatchStream {
    /// Disconnecting is the normal way for a client to end this stream.
    fn drop(&mut self) {
        self.call.end(Code::Ok);
    }
}

/// Converts a create request into a watcher specification.
fn spec(create: WatchCreateRequest) -> Result<Spec, state_machine::watch::Rejection> {
    let filters: Vec<FilterType> = create.filters().collect();
    Ok(Spec {
        keys: Keys::new(create.key, create.range_end)?,
        start: create.start_revision,
        no_put: filters.contains(&FilterType::Noput),
        no_delete: filters.contains(&FilterType::Nodelete),
        previous: create.prev_kv,
        progress: create.progress_notify,
        fragment: create.fragment,
    })
}

/// The status with which the server ends a stream. On UNAVAILABLE, etcd clients watch again at another member; on most
/// other codes they drop all their watches.
fn status(end: End) -> Status {
    let failure = match end {
        End::NoLeader => ServiceError::NoLeader,
        End::Stopping => ServiceError::Stopping(Outcome::NotApplied),
    };
    failure.into_etcd_status()
}
