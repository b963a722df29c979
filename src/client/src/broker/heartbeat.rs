//! A broker's heartbeats. They use one stream while its member responds promptly. A late response is hedged: the other
//! members are tried in turn, no attempt is given up, and the first one to respond carries on. A member that hangs is
//! so left within a fraction of the lease, and a link that is only slow still works.

use super::LeadershipLease;
use crate::backoff::Backoff;
use crate::client::{CallOptions, Client, refused};
use crate::cluster::{Load, NodeState, placement};
use crate::members::MemberCursor;
use crate::retry::{RetryDecision, classify};
use crate::{Code, Error};
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use protocol::metadata::BROKER_EPOCH_METADATA;
use protocol::placement::v1::{HeartbeatRequest, HeartbeatResponse, Session};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

/// Maximum heartbeats of a serving broker per interval. Bounds the early heartbeats caused by a burst of changes.
const HEARTBEATS_MAX: u32 = 10;
/// Attempts per lease while there is no response. An attempt lasts one lease, so this also bounds those in flight.
const HEDGES_PER_LEASE: u32 = 12;

/// Pause between two warnings about heartbeats that keep failing.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// What the next heartbeat reports.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// The revision applied to the broker's logs, once it has reported one.
    pub(super) revision: Option<u64>,
    /// The revision applied to its assignments, if it takes any.
    pub(super) assigned: Option<u64>,
    pub(super) config_version: u64,
    pub(super) load: Option<Load>,
    /// See [`Broker::suspend_heartbeats`](super::Broker::suspend_heartbeats).
    pub(super) is_suspended: bool,
}

pub(super) struct Heartbeater {
    pub(super) client: Client,
    pub(super) session: Session,
    /// Renewed by each response.
    pub(super) lease: LeadershipLease,
    pub(super) lease_length: Duration,
    pub(super) interval: Duration,
    /// See [`Registration::keep_roles`](super::Registration::keep_roles).
    pub(super) keeps_roles: bool,
    pub(super) report: watch::Receiver<Report>,
    pub(super) state: watch::Sender<NodeState>,
    /// The epoch that the center has in place of this one.
    pub(super) other_epoch: Arc<OnceLock<u64>>,
}

/// A stream to one member.
struct Stream {
    member: MemberCursor,
    requests: mpsc::Sender<HeartbeatRequest>,
    responses: Streaming<HeartbeatResponse>,
    /// The number of the last heartbeat, and when it was sent.
    sequence: u64,
    sent: Instant,
}

impl Heartbeater {
    /// Sends heartbeats until the center no longer knows this registration, and returns that error.
    pub(super) async fn run(mut self) -> Error {
        self.client.rotation().expect_heartbeats(self.interval);
        let mut current = None;
        loop {
            let mut report = self.report.clone();
            // An error means the broker was dropped, which also ends this task.
            drop(self.report.wait_for(|it| !it.is_suspended).await);
            let renewed = tokio::select! {
                renewed = self.renew(current.take()) => renewed,
                true = async { report.wait_for(|it| it.is_suspended).await.is_ok() } => continue,
            };
            match renewed {
                Ok((stream, response)) => {
                    self.handle_response(&response, stream.sent);
                    self.wait_until_due(stream.sent).await;
                    current = Some(stream);
                }
                Err(error) => {
                    self.lease.end();
                    return error;
                }
            }
        }
    }

    /// Gets one heartbeat acknowledged by any member. Fails only if the registration has ended.
    async fn renew(
        &self,
        mut current: Option<Stream>,
    ) -> Result<(Stream, HeartbeatResponse), Error> {
        let rotation = self.client.rotation();
        let first = current
            .as_ref()
            .map_or(rotation.current().0, |it| it.member);
        let (mut member, mut backoff) = (first, Backoff::new(rotation.len()));
        let (mut attempts, mut unanswered) = (FuturesUnordered::new(), Duration::ZERO);
        let (pause, mut is_refused) = (self.lease_length / HEDGES_PER_LEASE, false);
        let mut causes = BTreeMap::new();
        let mut warn_after = self.lease_length / 2;
        loop {
            // A broker that can send but not receive has stopped leading by now. Its heartbeats must not keep its
            // shards from failing over.
            let may_be_deaf = unanswered >= self.lease_length && !self.keeps_roles;
            let attempt = self.attempt(member, current.take(), may_be_deaf);
            let url = rotation.at(member).1.address.url();
            attempts.push(timeout(self.lease_length, attempt).map(move |outcome| (url, outcome)));
            member = member.next();
            let started = Instant::now();
            let mut next = started + pause;
            while let Ok(Some((url, outcome))) = timeout_at(next, attempts.next()).await {
                match outcome {
                    Ok(Ok((stream, response))) => {
                        rotation.at(stream.member).1.mark_heard();
                        if stream.member != first {
                            rotation.select(stream.member);
                        }
                        if warn_after > self.lease_length / 2 {
                            log::info!("heartbeats are acknowledged again");
                        }
                        return Ok((stream, response));
                    }
                    Ok(Err(error))
                        if matches!(error.code(), Some(Code::Aborted | Code::NotFound)) =>
                    {
                        return Err(error);
                    }
                    Ok(Err(error)) => {
                        // Other rejections can clear once a role or password is fixed. Meanwhile the lease expires.
                        is_refused |= matches!(error, Error::Refused { .. });
                        if matches!(
                            error.code(),
                            Some(Code::PermissionDenied | Code::Unauthenticated)
                        ) {
                            self.lease.record_refusal();
                        }
                        next = next.min(Instant::now() + backoff.next_delay());
                        causes.insert(url, error.to_string());
                    }
                    Err(_) => {}
                }
            }
            sleep_until(next).await;
            // A lease that has run out during a pause of this process probably has a successor, so the center gets
            // time to say so.
            unanswered += next - started;
            if unanswered >= warn_after {
                warn_after += WARNING_INTERVAL;
                let mut causes: Vec<&str> = causes.values().map(String::as_str).collect();
                causes.dedup();
                let cause = if causes.is_empty() {
                    "no member responds".to_owned()
                } else {
                    causes.join("; ")
                };
                log::warn!("no heartbeat was acknowledged for {unanswered:.1?}: {cause}");
            }
            if self.keeps_roles
                && !is_refused
                && (self.lease.holds() || unanswered >= self.lease_length)
            {
                self.lease.keep(self.lease_length);
            }
        }
    }

    /// Sends a heartbeat on the `current` stream, or on a new one, and waits for the response.
    async fn attempt(
        &self,
        member: MemberCursor,
        current: Option<Stream>,
        may_be_deaf: bool,
    ) -> Result<(Stream, HeartbeatResponse), Error> {
        let mut stream = match current {
            Some(mut stream) => {
                stream.sequence += 1;
                stream.sent = self.send(&stream.requests, stream.sequence);
                stream
            }
            None => {
                let options = CallOptions::STREAM.only(member).within(self.lease_length);
                let open = |channel, request| self.open(member, channel, request, may_be_deaf);
                Box::pin(self.client.call(options, (), open)).await?
            }
        };
        match stream.responses.message().await {
            Ok(Some(response)) => Ok((stream, response)),
            Err(status) if classify(&status) == RetryDecision::Refused => {
                if let Some(epoch) = current_epoch(&status) {
                    let _ = self.other_epoch.set(epoch);
                }
                Err(refused(&status))
            }
            Err(status) => Err(Error::Lost(crate::retry::text(&status))),
            Ok(None) => Err(Error::Lost("the stream has ended".to_owned())),
        }
    }

    async fn open(
        &self,
        member: MemberCursor,
        channel: Channel,
        request: Request<()>,
        may_be_deaf: bool,
    ) -> Result<Response<Stream>, Status> {
        let (requests, outgoing) = mpsc::channel(1);
        let sent = (!may_be_deaf).then(|| self.send(&requests, 1));
        let mut request = request.map(|()| ReceiverStream::new(outgoing));
        // During an election the heartbeat is to wait at the member, which passes it on as soon as there is a leader.
        request.metadata_mut().remove("hasleader");
        let responses = placement(channel).heartbeat(request).await?;
        let sent = sent.unwrap_or_else(|| self.send(&requests, 1));
        Ok(responses.map(|responses| Stream {
            member,
            requests,
            responses,
            sequence: 1,
            sent,
        }))
    }

    /// Waits one interval, or until the broker has applied something new. The center needs that report before it lets
    /// the broker serve or moves its leaderships.
    async fn wait_until_due(&mut self, sent: Instant) {
        let serves = *self.state.borrow() == NodeState::Serving;
        let soonest = if serves {
            sent + self.interval / HEARTBEATS_MAX
        } else {
            sent
        };
        let news = async {
            let _ = self.report.changed().await;
            sleep_until(soonest).await;
        };
        let _ = timeout_at(sent + self.interval, news).await;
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

/// The broker's epoch that a refusal names.
fn current_epoch(status: &Status) -> Option<u64> {
    let value = status.metadata().get(BROKER_EPOCH_METADATA)?;
    value.to_str().ok()?.parse().ok()
}
