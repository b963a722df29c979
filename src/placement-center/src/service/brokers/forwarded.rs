//! What a member asks the leader of the center about brokers, for those that are connected to it.

use super::Brokers;
use crate::placement::{Beat, Contact, Lapse, LogEnd, Pulse, decode_told, encode_told};
use bytes::Bytes;
use scheduler::entity::{ClusterId, ShardId};
use scheduler::{LogReport, Session};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::timeout;

/// Heartbeats that one question may carry.
const PULSES_MAX: usize = 1024;
/// How long a member may wait for the answer; those who ask have deadlines of their own.
const ANSWER_TIME: Duration = Duration::from_secs(3);

/// A question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::service) enum Question {
    /// Renew the leases of brokers; see [`Brokers::hear`].
    Hear(Vec<Pulse>),
    /// When the brokers of a cluster were heard, and what they said.
    Contacts(ClusterId),
    /// See [`Brokers::hear_of_logs`].
    HearOfLogs(Session, Vec<LogEnd>),
    /// See [`Brokers::log_ends`].
    LogEnds(ShardId),
    /// See [`Brokers::lapses`]. A leader of version 0.1.0 gives no answer.
    Lapses(ClusterId),
}

/// The answer to a question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::service) enum Told {
    /// To [`Question::Hear`]: one for each, in order.
    Beats(Vec<Option<Beat>>),
    /// To [`Question::Contacts`].
    Contacts(Vec<Contact>),
    /// To [`Question::HearOfLogs`].
    Heard,
    /// To [`Question::LogEnds`].
    LogEnds(Vec<LogReport>),
    /// To [`Question::Lapses`].
    Lapses(Vec<Lapse>),
}

impl Question {
    /// For the way to another member.
    pub(in crate::service) fn encode(&self) -> Bytes {
        encode_told(self)
    }
}

impl Told {
    /// The answer of another member; `None` if it could not tell.
    pub(in crate::service) fn decode(bytes: &[u8]) -> Option<Told> {
        decode_told(bytes)
    }
}

impl Brokers {
    /// Answers a question; `None` when this member cannot tell.
    pub(in crate::service) async fn tell(&self, question: &Question) -> Option<Told> {
        let told = async {
            match question {
                Question::Hear(pulses) => self.hear(pulses).await.map(Told::Beats),
                Question::Contacts(cluster) => self.contacts(*cluster).map(Told::Contacts),
                Question::HearOfLogs(session, logs) => {
                    self.hear_of_logs(*session, logs).map(|()| Told::Heard)
                }
                Question::LogEnds(shard) => self.log_ends(*shard).map(Told::LogEnds),
                Question::Lapses(cluster) => self.lapses(*cluster).map(Told::Lapses),
            }
        };
        let told = timeout(ANSWER_TIME, told).await.ok()?;
        told.inspect_err(|error| log::debug!("tell of brokers: {error}"))
            .ok()
    }

    /// Answers another member; with nothing when this one cannot tell.
    pub async fn answer(&self, question: Bytes) -> Bytes {
        match decode_told::<Question>(&question) {
            Some(Question::Hear(pulses)) if pulses.len() > PULSES_MAX => Bytes::new(),
            Some(question) => {
                let told = self.tell(&question).await;
                told.map_or(Bytes::new(), |told| encode_told(&told))
            }
            None => Bytes::new(),
        }
    }
}
