//! A consumer's calls to the center.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use protocol::placement::v1::{
    self, CommitOffsetRequest, CommitOffsetsRequest, ConsumeManyRequest, ConsumeRequest,
    ConsumerFailure, LeaveConsumerGroupsRequest, SeekOffsetRequest,
};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::membership::{Membership, Memberships};
use super::subscription::millis;
use super::{ConsumedShard, Subscription, service};
use crate::client::CallOptions;
use crate::{Client, Error, random};

/// Short, so that a member of the center that hangs does not cost the lease.
const HEARTBEAT_TIME: Duration = Duration::from_secs(2);
const HOST_NAME_FILE: &str = "/proc/sys/kernel/hostname";
/// The most groups in a subscription, and the most offsets in one request.
const PARTS_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Session {
    client: Client,
    /// By topic.
    pub(super) identities: Vec<v1::Consumer>,
    /// Has a receiver while a poll waits.
    pub(super) state: watch::Sender<Memberships>,
    /// Brings the next heartbeat forward.
    pub(super) hurry: Notify,
}

macro_rules! call {
    ($session:expr, $options:expr, $method:ident, $request:expr) => {{
        let call = |channel, request| async move { service(channel).$method(request).await };
        $session.client.call($options, $request, call).await
    }};
}

fn error_of(failure: ConsumerFailure) -> Error {
    if failure.deposed {
        return Error::Deposed;
    }
    Error::Refused {
        code: failure.code.into(),
        message: failure.message,
    }
}

impl Session {
    /// Creates a session. With `is_numbered`, the alias tells the subscriptions of one process apart.
    pub(super) fn new(
        client: Client,
        subscription: Subscription,
        is_numbered: bool,
    ) -> Result<Session, Error> {
        static SUBSCRIPTIONS: AtomicU64 = AtomicU64::new(1);
        if !(1..=PARTS_MAX).contains(&subscription.groups.len()) {
            return Err(Error::Invalid(format!(
                "a subscription has 1 to {PARTS_MAX} groups"
            )));
        }
        let mut incarnation = [0; 16];
        random::fill(&mut incarnation)?;
        let host = std::fs::read_to_string(HOST_NAME_FILE).unwrap_or_default();
        let mut alias = format!("{}/{}", host.trim(), std::process::id());
        if is_numbered {
            alias += &format!("/{}", SUBSCRIPTIONS.fetch_add(1, Relaxed));
        }
        let identities =
            Vec::from_iter(subscription.groups.into_iter().map(|group| v1::Consumer {
                cluster: Some(subscription.cluster.clone()),
                group,
                name: subscription.name.clone(),
                incarnation: incarnation.to_vec().into(),
            }));
        let topics = identities.iter().map(|identity| {
            Membership::new(ConsumeRequest {
                consumer: Some(identity.clone()),
                alias: alias.clone(),
                listener: subscription.listener.clone(),
                join: Some(subscription.join),
                ..ConsumeRequest::default()
            })
        });
        let state = watch::Sender::new(Memberships {
            topics: topics.collect(),
            interval: HEARTBEAT_TIME,
            polled: Instant::now(),
        });
        Ok(Session {
            client,
            identities,
            state,
            hurry: Notify::new(),
        })
    }

    pub(super) async fn renew(&self, options: CallOptions) -> Result<(), Error> {
        let (indexes, requests): (Vec<_>, Vec<_>) = {
            let state = self.state.borrow();
            let poll_age_ms = Some(if self.state.is_closed() {
                millis(state.polled.elapsed())
            } else {
                0
            });
            let active = state
                .topics
                .iter()
                .enumerate()
                .filter(|(_, topic)| !topic.awaits_poll);
            active
                .map(|(index, topic)| {
                    (
                        index,
                        ConsumeRequest {
                            poll_age_ms,
                            ..topic.request.clone()
                        },
                    )
                })
                .unzip()
        };
        let sent = Instant::now();
        if requests.is_empty() {
            return Ok(());
        }
        let reply = call!(self, options, consume_many, ConsumeManyRequest { requests })?;
        let mut failures = reply.failures.into_iter().peekable();
        self.state.send_modify(|state| {
            for ((part, index), response) in (0..).zip(indexes).zip(reply.responses) {
                let topic = &mut state.topics[index];
                let Some(error) = failures
                    .next_if(|failure| failure.index == part)
                    .map(error_of)
                else {
                    state.interval = Duration::from_millis(response.interval_ms.into());
                    topic.update(response, sent);
                    continue;
                };
                if topic.failure.replace(error.clone()).is_none() {
                    log::warn!("cannot consume {}: {error}", self.identities[index].group);
                }
            }
        });
        Ok(())
    }

    pub(super) async fn keep_alive(&self) {
        loop {
            let interval = self.state.borrow().interval;
            let _ = timeout(interval, self.hurry.notified()).await;
            if let Err(error) = self
                .renew(CallOptions::IDEMPOTENT.within(HEARTBEAT_TIME))
                .await
                && !error.may_retry()
            {
                self.state.send_modify(|state| {
                    state
                        .topics
                        .iter_mut()
                        .for_each(|topic| topic.failure = Some(error.clone()))
                });
            }
        }
    }

    pub(super) async fn leave(&self) -> Result<(), Error> {
        self.state.send_modify(|state| {
            state
                .topics
                .iter_mut()
                .for_each(|topic| topic.expires = None)
        });
        let consumers = self.identities.clone();
        let request = LeaveConsumerGroupsRequest { consumers };
        call!(
            self,
            CallOptions::IDEMPOTENT,
            leave_consumer_groups,
            request
        )
        .map(drop)
    }

    pub(super) async fn commit_many(&self, offsets: &[(&ConsumedShard, u64)]) -> Result<(), Error> {
        let mut outcome = Ok(());
        for batch in offsets.chunks(PARTS_MAX) {
            let commits = batch
                .iter()
                .map(|(shard, offset)| shard.position(*offset))
                .collect();
            let reply = call!(
                self,
                CallOptions::IDEMPOTENT,
                commit_offsets,
                CommitOffsetsRequest { commits }
            );
            let mut failures = reply.map_err(as_write)?.failures.into_iter().peekable();
            for (part, (shard, offset)) in (0..).zip(batch) {
                let failure = failures
                    .next_if(|failure| failure.index == part)
                    .map(error_of);
                outcome = outcome.and(shard.record(*offset, failure.map_or(Ok(()), Err)));
            }
        }
        outcome
    }
}

fn as_write(error: Error) -> Error {
    match error {
        Error::Unavailable { message, leader } => Error::OutcomeUnknown { message, leader },
        error => error,
    }
}

/// The target of [`ConsumedShard::seek`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Seek {
    /// The first record that retention has left.
    Earliest,
    /// After the records that exist now.
    Latest,
    /// The record at this offset.
    Offset(u64),
    /// The first record at or after this Unix time, if the broker can look that up.
    TimeMs(u64),
}

impl ConsumedShard {
    /// Stores the offset of the next record to read. Idempotent.
    ///
    /// # Errors
    /// [`Error::Deposed`] once another member may have started the shard, or after a reset. A lower offset than the
    /// committed one is refused. [`Error::OutcomeUnknown`] if the center does not respond.
    pub async fn commit(&self, offset: u64) -> Result<(), Error> {
        self.session.commit_many(&[(self, offset)]).await
    }

    /// Moves the committed offset either way. The next poll returns the shard there, in a new epoch.
    ///
    /// # Errors
    /// As for [`ConsumedShard::commit`], or if the shard's leader does not report the offset.
    pub async fn seek(&self, target: Seek) -> Result<(), Error> {
        let (offset, time_ms) = match target {
            Seek::Earliest => (0, Some(0)),
            Seek::Latest => (0, Some(u64::MAX)),
            Seek::Offset(offset) => (offset, None),
            Seek::TimeMs(time) => (0, Some(time)),
        };
        let request = SeekOffsetRequest {
            to: Some(self.position(offset)),
            time_ms,
        };
        let reply =
            call!(self.session, CallOptions::IDEMPOTENT, seek_offset, request).map_err(as_write)?;
        self.session
            .state
            .send_modify(|state| state.topics[self.topic].seek(self.key, reply.offset));
        Ok(())
    }

    fn position(&self, offset: u64) -> CommitOffsetRequest {
        CommitOffsetRequest {
            consumer: Some(self.session.identities[self.topic].clone()),
            number: self.number(),
            epoch: self.epoch(),
            offset,
        }
    }

    fn record(&self, offset: u64, result: Result<(), Error>) -> Result<(), Error> {
        self.session.state.send_modify(|state| {
            let topic = &mut state.topics[self.topic];
            if result == Err(Error::Deposed) {
                topic.end(self.key);
            } else if result.is_ok() && topic.committed(self.key, offset) {
                // Asks for the children.
                self.session.hurry.notify_one();
            }
        });
        result
    }
}
