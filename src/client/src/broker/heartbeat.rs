//! A broker's heartbeat stream, reopened on another member when it ends or times out.

use super::LeadershipLease;
use crate::backoff::Backoff;
use crate::client::{CallOptions, Client, refused};
use crate::cluster::{Load, NodeState, placement};
use crate::retry::{RetryDecision, classify};
use crate::{Code, Error};
use protocol::placement::v1::{HeartbeatRequest, HeartbeatResponse, Session};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

/// Maximum heartbeats of a serving broker per interval. Bounds the early heartbeats caused by a burst of changes.
const HEARTBEATS_MAX: u32 = 10;

/// What the next heartbeat reports.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// The revision applied to the broker's logs, once it has reported one.
    pub(super) revision: Option<u64>,
    /// The revision applied to its assignments, if it takes any.
    pub(super) assigned: Option<u64>,
    pub(super) config_version: u64,
    pub(super) load: Option<Load>,
}

pub(super) struct Heartbeater {
    pub(super) client: Client,
    pub(super) session: Session,
    /// Renewed by each response.
    pub(super) lease: LeadershipLease,
    pub(super) interval: Duration,
    pub(super) report: watch::Receiver<Report>,
    pub(super) state: watch::Sender<NodeState>,
}

/// A stream whose first heartbeat has been sent.
struct Opened {
    requests: mpsc::Sender<HeartbeatRequest>,
    responses: Streaming<HeartbeatResponse>,
    sent: Instant,
}

impl Heartbeater {
    /// Sends heartbeats until the center no longer knows this registration, and returns that error.
    pub(super) async fn run(mut self) -> Error {
        let mut backoff = Backoff::new(self.client.members());
        loop {
            // Each attempt gets half of this, so one hung member does not cost the lease.
            let options = CallOptions::STREAM.within(2 * self.interval);
            let opened = self
                .client
                .call_member(options, (), |channel, request| self.open(channel, request));
            let refusal = match opened.await {
                Ok((cursor, opened)) => {
                    let status = self.run_stream(opened, &mut backoff).await;
                    self.client.advance(cursor);
                    (classify(&status) == RetryDecision::Refused).then(|| refused(&status))
                }
                Err(error) => Some(error),
            };
            // Other rejections can clear once a role or password is fixed, so keep retrying. Meanwhile the lease
            // expires.
            let is_over =
                |error: &Error| matches!(error.code(), Some(Code::Aborted | Code::NotFound));
            if let Some(error) = refusal.filter(is_over) {
                self.lease.end();
                return error;
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn open(
        &self,
        channel: tonic::transport::Channel,
        request: Request<()>,
    ) -> Result<tonic::Response<Opened>, Status> {
        let (requests, outgoing) = mpsc::channel(1);
        let sent = self.send(&requests, 1);
        let request = request.map(|()| ReceiverStream::new(outgoing));
        let responses = placement(channel).heartbeat(request).await?;
        Ok(responses.map(|responses| Opened {
            requests,
            responses,
            sent,
        }))
    }

    /// Alternates heartbeats and responses. Returns the reason the stream ended.
    async fn run_stream(&mut self, opened: Opened, backoff: &mut Backoff) -> Status {
        let Opened {
            requests,
            mut responses,
            mut sent,
        } = opened;
        for sequence in 2.. {
            match timeout(self.interval, responses.message()).await {
                Ok(Ok(Some(response))) => self.handle_response(&response, sent),
                Ok(Ok(None)) => return Status::unavailable("the stream has ended"),
                Ok(Err(status)) => return status,
                Err(_) => return Status::unavailable("no response"),
            }
            backoff.reset();
            self.wait_until_due(sent).await;
            sent = self.send(&requests, sequence);
        }
        Status::unavailable("heartbeat sequence numbers exhausted")
    }

    /// Waits one interval, or until the broker has applied something new. The center needs that report before it lets
    /// the broker serve or moves its leaderships.
    async fn wait_until_due(&mut self, sent: Instant) {
        let serves = *self.state.borrow() == NodeState::Serving;
        let soonest = match serves {
            true => sent + self.interval / HEARTBEATS_MAX,
            false => sent,
        };
        let news = async {
            // An error means the broker was dropped, which also ends this task.
            let _ = self.report.changed().await;
            sleep_until(soonest).await;
        };
        let _ = timeout(self.interval, news).await;
        self.report.mark_unchanged();
    }

    /// Sends a heartbeat and returns the time just before sending, since the center counts the lease from its arrival.
    fn send(&self, requests: &mpsc::Sender<HeartbeatRequest>, sequence: u64) -> Instant {
        let sent = Instant::now();
        let report = self.report.borrow().clone();
        let applied = report.revision.into_iter().chain(report.assigned);
        // Fails only if the stream has ended, which the next read detects.
        let _ = requests.try_send(HeartbeatRequest {
            session: (sequence == 1).then(|| self.session.clone()),
            sequence,
            applied_revision: applied.min().unwrap_or(0),
            config_version: report.config_version,
            load: report.load,
        });
        sent
    }

    fn handle_response(&self, response: &HeartbeatResponse, sent: Instant) {
        match response.lease_ms {
            0 => self.lease.end(),
            length => {
                let length = Duration::from_millis(length.saturating_sub(response.drift_ms).into());
                self.lease.renew(sent.into_std(), length);
            }
        }
        let state = response.state();
        self.state
            .send_if_modified(|known| std::mem::replace(known, state) != state);
    }
}
