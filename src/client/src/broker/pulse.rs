//! The heartbeats of a broker: one stream, opened again at another member when it ends or falls silent.

use super::LeadershipLease;
use crate::client::{Ask, Client, refused};
use crate::cluster::{Load, NodeState, placement};
use crate::patience::Patience;
use crate::verdict::{Verdict, judge};
use crate::{Code, Error};
use protocol::placement::v1::{HeartbeatRequest, HeartbeatResponse, Session};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

/// Heartbeats of a serving broker in one interval, at most: whoever is told of many changes acts on many.
const BEATS_MAX: u32 = 10;

/// What the broker has to say with its next heartbeat.
#[derive(Clone, Debug, Default)]
pub(super) struct Said {
    pub(super) revision: u64,
    pub(super) config_version: u64,
    pub(super) load: Option<Load>,
}

pub(super) struct Pulse {
    pub(super) client: Client,
    pub(super) session: Session,
    /// Renewed by each answer.
    pub(super) lease: LeadershipLease,
    pub(super) interval: Duration,
    pub(super) said: watch::Receiver<Said>,
    pub(super) state: watch::Sender<NodeState>,
}

/// A stream that was opened with its first heartbeat.
struct Opened {
    requests: mpsc::Sender<HeartbeatRequest>,
    answers: Streaming<HeartbeatResponse>,
    sent: Instant,
}

impl Pulse {
    /// Goes on until the center does not know this registration any more, and returns what it says instead.
    pub(super) async fn beat(mut self) -> Error {
        let mut patience = Patience::new(self.client.members());
        loop {
            // Half of this for each member: one that hangs must not cost the lease.
            let ask = Ask::STREAM.within(2 * self.interval);
            let opened = self
                .client
                .ask_member(ask, (), |channel, request| self.open(channel, request));
            let refusal = match opened.await {
                Ok((turn, opened)) => {
                    let status = self.go_on(opened, &mut patience).await;
                    self.client.pass(turn);
                    (judge(&status) == Verdict::Refused).then(|| refused(&status))
                }
                Err(error) => Some(error),
            };
            // Whatever else is refused may be allowed again, once a role or a password is put right. Meanwhile the
            // lease ends by itself.
            let is_over =
                |error: &Error| matches!(error.code(), Some(Code::Aborted | Code::NotFound));
            if let Some(error) = refusal.filter(is_over) {
                self.lease.end();
                return error;
            }
            sleep(patience.pause()).await;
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
        let answers = placement(channel).heartbeat(request).await?;
        Ok(answers.map(|answers| Opened {
            requests,
            answers,
            sent,
        }))
    }

    /// Sends a heartbeat after each answer, when it is time. Returns why the stream has ended.
    async fn go_on(&mut self, opened: Opened, patience: &mut Patience) -> Status {
        let Opened {
            requests,
            mut answers,
            mut sent,
        } = opened;
        for sequence in 2.. {
            match timeout(self.interval, answers.message()).await {
                Ok(Ok(Some(answer))) => self.take(&answer, sent),
                Ok(Ok(None)) => return Status::unavailable("the stream has ended"),
                Ok(Err(status)) => return status,
                Err(_) => return Status::unavailable("no answer"),
            }
            patience.renew();
            self.due(sent).await;
            sent = self.send(&requests, sequence);
        }
        Status::unavailable("the numbers of heartbeats are used up")
    }

    /// Returns when it is time for the next heartbeat: after an interval, or once the broker has acted on something
    /// new. The center waits to hear that before it lets the broker serve, or another one lead in its place.
    async fn due(&mut self, sent: Instant) {
        let serves = *self.state.borrow() == NodeState::Serving;
        let soonest = match serves {
            true => sent + self.interval / BEATS_MAX,
            false => sent,
        };
        let news = async {
            // An error means that the broker was dropped, which ends this, too.
            let _ = self.said.changed().await;
            sleep_until(soonest).await;
        };
        let _ = timeout(self.interval, news).await;
        self.said.mark_unchanged();
    }

    /// Sends a heartbeat, and returns when: read before, since the center counts from when it arrives.
    fn send(&self, requests: &mpsc::Sender<HeartbeatRequest>, sequence: u64) -> Instant {
        let sent = Instant::now();
        let said = self.said.borrow().clone();
        // Fails only if the stream has ended, which the next look at the answers tells.
        let _ = requests.try_send(HeartbeatRequest {
            session: (sequence == 1).then(|| self.session.clone()),
            sequence,
            applied_revision: said.revision,
            config_version: said.config_version,
            load: said.load,
        });
        sent
    }

    fn take(&self, answer: &HeartbeatResponse, sent: Instant) {
        match answer.lease_ms {
            0 => self.lease.end(),
            length => {
                let length = Duration::from_millis(length.saturating_sub(answer.drift_ms).into());
                self.lease.renew(sent.into_std(), length);
            }
        }
        let state = answer.state();
        self.state
            .send_if_modified(|known| std::mem::replace(known, state) != state);
    }
}
