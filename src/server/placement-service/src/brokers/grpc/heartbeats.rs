//! The `Heartbeat` RPC: the first step of broker liveness.
//!
//! Any member accepts a broker's heartbeat stream. Each heartbeat goes to the Raft leader, which renews the broker's
//! lease; [`crate::controller`] describes what happens when heartbeats stop.

use crate::Placement;
use crate::grpc::translate;
use frontend::error::{Outcome, ServiceError};
use frontend::raft::Deadline;
use frontend::server::grpc::call::Call;
use futures::{Stream, StreamExt, stream};
use placement_model::Session;
use placement_model::unlogged::liveness::Heartbeat;
use protocol::placement::v1::{self, HeartbeatRequest, HeartbeatResponse};
use state_machine::auth;
use std::pin::Pin;
use std::sync::Arc;
use tonic::{Code, Status, Streaming};

pub type Heartbeats = Pin<Box<dyn Stream<Item = Result<HeartbeatResponse, Status>> + Send>>;

/// One broker's heartbeat stream. It has no task of its own: the connection polls it when it can send.
struct HeartbeatStream {
    placement: Arc<Placement>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
    /// The broker's session, once a heartbeat has named it.
    session: Option<Session>,
    is_certificate_noted: bool,
}

/// Returns a stream with one response for each heartbeat in `requests`.
pub fn serve(
    placement: Arc<Placement>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
) -> Heartbeats {
    let heartbeats = HeartbeatStream {
        placement,
        call,
        requests,
        session: None,
        is_certificate_noted: false,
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
            heartbeats.call.audit_denial(&status);
            heartbeats.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl Drop for HeartbeatStream {
    fn drop(&mut self) {
        if let Some(session) = self
            .session
            .filter(|_| !self.placement.raft.draining.is_cancelled())
        {
            self.placement.controller.closed_streams.add(session);
        }
    }
}

impl HeartbeatStream {
    /// Waits for the next heartbeat and handles it; `None` once the broker has closed the stream.
    async fn next_response(&mut self) -> Result<Option<HeartbeatResponse>, Status> {
        let request = tokio::select! {
            () = self.placement.raft.draining.cancelled() => {
                return Err(ServiceError::Stopping(Outcome::NotApplied).into_native_status());
            }
            request = self.requests.next() => request,
        };
        let Some(request) = request.transpose()? else {
            return Ok(None);
        };
        let response = self.handle_heartbeat(request).await;
        // A stream that this member ends is no sign of a crash.
        self.session.take_if(|_| response.is_err());
        response.map(Some).map_err(ServiceError::into_native_status)
    }

    async fn handle_heartbeat(
        &mut self,
        request: HeartbeatRequest,
    ) -> Result<HeartbeatResponse, ServiceError> {
        let is_loading = match self.placement.raft.reauthorize() {
            Ok(()) => false,
            // Users and roles are unavailable while a snapshot is installed. Brokers must keep their leases meanwhile.
            Err(auth::Rejection::Loading) => true,
            Err(rejection) => return Err(rejection.into()),
        };
        let deadline = Deadline::after(self.placement.raft.limits.request_timeout);
        let services = self.placement.services(deadline);
        let is_same = |(named, known): (&v1::Session, Session)| named.epoch == known.epoch;
        let keeps_session = is_loading
            && request
                .session
                .as_ref()
                .zip(self.session)
                .is_some_and(is_same);
        if request.session.is_some() && !keeps_session {
            let name = translate::session_from(request.session)?;
            self.session = Some(services.store().session(&name).await?);
        }
        let session = self.session.ok_or(ServiceError::Invalid(
            "the first heartbeat of a stream must name the session",
        ))?;
        let heartbeat = Heartbeat {
            session,
            applied_revision: request.applied_revision,
            config_version: request.config_version,
            load: translate::load_from(request.load),
        };
        let ack = services.leader().renew_lease(heartbeat).await?;
        // A broker can reconnect with a renewed certificate.
        if !std::mem::replace(&mut self.is_certificate_noted, true) {
            services.store().note_certificate(session).await;
        }
        Ok(HeartbeatResponse {
            sequence: request.sequence,
            lease_ms: u32::try_from(ack.lease_ms).unwrap_or(u32::MAX),
            state: translate::node_state(ack.state).into(),
            leaders: ack.leaders,
            config_version: ack.config_version,
            drift_ms: services.leader().lease_times().drift,
        })
    }
}
