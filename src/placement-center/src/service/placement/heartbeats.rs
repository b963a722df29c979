//! Heartbeats of brokers, on whichever member they arrive, and what the leader of the center knows from them.

use crate::auth;
use crate::placement::{Beat, Contact, Pulse};
use crate::service::brokers::{Question, Told};
use crate::service::call::Call;
use crate::service::deadline::Cut;
use crate::service::{Context, Deadline, Failure, Outcome};
use futures::{Stream, StreamExt, stream};
use protocol::placement::v1::{HeartbeatRequest, HeartbeatResponse};
use scheduler::entity::{ClusterId, NodeEpoch, NodeKey};
use scheduler::{Refusal, Session};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

/// Pause before the leader of the center is asked again when nobody led, if nothing is heard of a new one.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Answers of one broker's stream.
pub type Heartbeats = Pin<Box<dyn Stream<Item = Result<HeartbeatResponse, Status>> + Send>>;

/// What brokers said last, by registration.
pub(crate) type Contacts = BTreeMap<(NodeKey, NodeEpoch), Contact>;

/// A stream of heartbeats. It has no task of its own: the connection drives it when it can take an answer.
struct Beating {
    context: Arc<Context>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
    /// Who speaks, once that was said.
    session: Option<Session>,
}

/// Answers the heartbeats of a stream.
pub(super) fn answer(
    context: Arc<Context>,
    call: Call,
    requests: Streaming<HeartbeatRequest>,
) -> Heartbeats {
    let beating = Beating {
        context,
        call,
        requests,
        session: None,
    };
    Box::pin(stream::unfold(Some(beating), next))
}

async fn next(
    beating: Option<Beating>,
) -> Option<(Result<HeartbeatResponse, Status>, Option<Beating>)> {
    let mut beating = beating?;
    match beating.answer().await {
        Ok(Some(answer)) => Some((Ok(answer), Some(beating))),
        Ok(None) => {
            beating.call.end(Code::Ok);
            None
        }
        Err(status) => {
            beating.call.end(status.code());
            Some((Err(status), None))
        }
    }
}

impl Beating {
    /// The next answer; `None` when the broker has said everything.
    async fn answer(&mut self) -> Result<Option<HeartbeatResponse>, Status> {
        let request = tokio::select! {
            () = self.context.draining.cancelled() => {
                return Err(Failure::Stopping(Outcome::NotApplied).into_native_status());
            }
            request = self.requests.next() => request,
        };
        let Some(request) = request.transpose()? else {
            return Ok(None);
        };
        let answer = self.beat(request).await;
        answer.map(Some).map_err(Failure::into_native_status)
    }

    async fn beat(&mut self, request: HeartbeatRequest) -> Result<HeartbeatResponse, Failure> {
        match self.context.readmit() {
            // While a snapshot takes the place of the state, brokers must live on.
            Ok(()) | Err(auth::Refusal::Loading) => {}
            Err(refusal) => return Err(refusal.into()),
        }
        let deadline = Deadline::after(self.context.limits().request_timeout);
        if request.session.is_some() {
            self.session = Some(self.context.session(request.session, deadline).await?);
        }
        let session = self.session.ok_or(Failure::Invalid(
            "the first heartbeat of a stream names the session",
        ))?;
        let pulse = Pulse {
            session,
            applied_revision: request.applied_revision,
            config_version: request.config_version,
            load: super::translate::load_from(request.load),
        };
        let beat = self.context.beat(pulse, deadline).await?;
        Ok(HeartbeatResponse {
            sequence: request.sequence,
            lease_ms: u32::try_from(beat.lease_ms).unwrap_or(u32::MAX),
            state: super::translate::node_state(beat.state).into(),
            leaders: beat.leaders,
            config_version: beat.config_version,
            drift_ms: self.context.brokers.drift_ms,
        })
    }
}

impl Context {
    /// Renews the lease of a broker, here or on the member that leads.
    ///
    /// # Errors
    /// [`Refusal::StaleNodeEpoch`] or that it is unknown: the registration is over. Else as for reads.
    async fn beat(&self, pulse: Pulse, deadline: Deadline) -> Result<Beat, Failure> {
        let question = Question::Hear(vec![pulse]);
        let Told::Beats(beats) = self.ask_leader_of_brokers(&question, deadline).await? else {
            return Err(Failure::Broken);
        };
        let told = beats.first().ok_or(Failure::Broken)?;
        told.ok_or_else(|| {
            let Session { node: key, .. } = pulse.session;
            let known = self
                .placement()
                .read(|state| state.node(key).map(|node| node.epoch));
            match known {
                // This member may not know yet what the leader does.
                Some(current) => Refusal::StaleNodeEpoch {
                    node: key.node,
                    current,
                }
                .into(),
                None => Failure::NotFound(format!("node {} is not registered", key.node)),
            }
        })
    }

    /// What the brokers of a cluster said last, as the leader of the center has it.
    pub(crate) async fn contacts(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<Contacts, Failure> {
        let question = Question::Contacts(cluster);
        let Told::Contacts(contacts) = self.ask_leader_of_brokers(&question, deadline).await?
        else {
            return Err(Failure::Broken);
        };
        let contacts = contacts.into_iter().map(|contact| {
            let Session { node, epoch } = contact.pulse.session;
            ((node, epoch), contact)
        });
        Ok(contacts.collect())
    }

    /// One attempt; `None` if there is no leader or it gives no answer.
    pub(super) async fn ask_leader_once(&self, question: &Question) -> Option<Told> {
        let leader = self.handle.status().leader?;
        if leader == self.identity.node_id {
            return self.brokers.tell(question).await;
        }
        let answer = self.forward.ask_brokers(leader, question.encode()).await;
        Told::decode(&answer.ok()?.ok()?)
    }

    /// Asks whoever leads, and whoever leads next if nobody does.
    pub(super) async fn ask_leader_of_brokers(
        &self,
        question: &Question,
        deadline: Deadline,
    ) -> Result<Told, Failure> {
        let leader_deadline = deadline.no_later_than(self.leader_wait);
        loop {
            match deadline
                .within(&self.cut, self.ask_leader_once(question))
                .await
            {
                Ok(Some(told)) => return Ok(told),
                Ok(None) => {}
                Err(Cut::TimedOut) => return Err(Failure::TimedOut(Outcome::NotApplied)),
                Err(Cut::Stopping) => return Err(Failure::Stopping(Outcome::NotApplied)),
            }
            let next_leader = timeout(RETRY_PAUSE, self.handle.leader_changed());
            let waited = leader_deadline.within(&self.cut, next_leader).await;
            if waited.is_err() {
                return Err(Failure::NoLeader);
            }
        }
    }

    /// Returns once this member has applied a change that is committed, to tell what came of it.
    pub(super) async fn caught_up_with(
        &self,
        revision: u64,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let reached = self.placement().reached(revision);
        match deadline.within(&self.cut, reached).await {
            Ok(()) => Ok(()),
            Err(Cut::TimedOut) => Err(Failure::TimedOut(Outcome::Unknown)),
            Err(Cut::Stopping) => Err(Failure::Stopping(Outcome::Unknown)),
        }
    }
}
