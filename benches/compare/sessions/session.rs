//! The key, the value and the labels of a broker's session.

use std::time::Duration;

use bytes::Bytes;
use harness::random::Random;
use protocol::placement::v1::put_request::Deadline;
use protocol::placement::v1::{Label, PutRequest};

use crate::data::{self, VALUE_BYTES};

/// The prefix of all sessions.
pub const PREFIX: &[u8] = b"/sessions/";

/// The users that own the sessions, unless a line names another number.
pub const USERS: u64 = 10_000;

/// The brokers that serve the sessions.
pub const BROKERS: u64 = 8;

/// The time to a deadline that no measurement reaches.
pub const LIFETIME: Duration = Duration::from_secs(36_000);

/// One session.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    id: u64,
    user: u64,
    broker: u64,
}

impl Session {
    /// The n-th session. Users and brokers take turns. The IDs are distinct and in random order, as those of clients.
    pub fn new(number: u64, users: u64) -> Self {
        Self {
            id: Random::new(number).bits(),
            user: number % users,
            broker: number % BROKERS,
        }
    }

    /// The session's key, which starts with [`PREFIX`].
    pub fn key(self) -> Bytes {
        format!("/sessions/{:016x}", self.id).into()
    }

    /// The session's value, which is the same in every run.
    pub fn value(self) -> Bytes {
        data::value(VALUE_BYTES, self.id)
    }

    /// The labels of the session's user and broker.
    pub fn labels(self) -> [Label; 2] {
        [user(self.user), broker(self.broker)]
    }

    /// A put with its labels, and a deadline after `lifetime`.
    pub fn put(self, lifetime: Duration) -> PutRequest {
        let labels = self.labels().map(|label| (label.name, label.value));
        PutRequest {
            key: self.key(),
            value: self.value(),
            labels: labels.into_iter().collect(),
            deadline: Some(expire_after(lifetime)),
            ..PutRequest::default()
        }
    }
}

/// The deadline of a key that is deleted after `lifetime`.
pub fn expire_after(lifetime: Duration) -> Deadline {
    Deadline::ExpireAfterMs(lifetime.as_millis() as i64)
}

/// The label of the n-th user's sessions.
pub fn user(number: u64) -> Label {
    Label {
        name: "user".to_owned(),
        value: number.to_string(),
    }
}

/// The label of the n-th broker's sessions.
pub fn broker(number: u64) -> Label {
    Label {
        name: "broker".to_owned(),
        value: number.to_string(),
    }
}
