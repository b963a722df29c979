//! Writes with labels and deadlines.

use super::native_kv;
use crate::client::{CallOptions, Client};
use crate::{Error, Lease};
use bytes::Bytes;
use protocol::placement::v1::{PutRequest, SetDeadlineRequest, put_request, set_deadline_request};
use std::time::Duration;

/// A write of one key. It replaces the value, the labels and the deadline together.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// use placement_client::Put;
/// use std::time::Duration;
///
/// let session = Put::new("sessions/17", "online").label("user", "ann");
/// client.write(session.expire_after(Duration::from_secs(30))).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Put(pub(super) PutRequest);

impl Put {
    /// A write without labels or a deadline.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Put {
        Put(PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        })
    }

    /// Sets one of up to 8 labels. The name has 1 to 64 ASCII letters, digits and `_.-/`, and is not `due`. The value
    /// has at most 255 bytes.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Put {
        self.0.labels.insert(name.into(), value.into());
        self
    }

    /// Deletes the key after this time. Replaces [`Put::due_after`].
    pub fn expire_after(mut self, time: Duration) -> Put {
        self.0.deadline = Some(put_request::Deadline::ExpireAfterMs(milliseconds(time)));
        self
    }

    /// Gives the key the label `due=true` after this time. Replaces [`Put::expire_after`].
    pub fn due_after(mut self, time: Duration) -> Put {
        self.0.deadline = Some(put_request::Deadline::DueAfterMs(milliseconds(time)));
        self
    }

    /// Deletes the key when the lease ends. Excludes a deadline.
    pub fn lease(mut self, lease: &Lease) -> Put {
        self.0.lease = lease.id();
        self
    }

    /// Replaces only the value of an existing key, which keeps its labels and its deadline or lease.
    pub fn only_value(mut self) -> Put {
        self.0.only_value = true;
        self
    }
}

/// The new deadline of an existing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deadline {
    /// As [`Put::expire_after`].
    ExpireAfter(Duration),
    /// As [`Put::due_after`].
    DueAfter(Duration),
    /// The key stays until it is deleted.
    Never,
}

impl Deadline {
    pub(super) fn for_key(self, key: Bytes) -> SetDeadlineRequest {
        use set_deadline_request::Deadline::{DueAfterMs, ExpireAfterMs, Never};
        let deadline = match self {
            Deadline::ExpireAfter(time) => ExpireAfterMs(milliseconds(time)),
            Deadline::DueAfter(time) => DueAfterMs(milliseconds(time)),
            Deadline::Never => Never(true),
        };
        SetDeadlineRequest {
            key,
            expected_mod_revision: None,
            deadline: Some(deadline),
        }
    }
}

/// Rounds up, so that no deadline is early. The center refuses a time that is too long.
fn milliseconds(time: Duration) -> i64 {
    time.as_nanos()
        .div_ceil(1_000_000)
        .try_into()
        .unwrap_or(i64::MAX)
}

impl Client {
    /// Writes a key with its labels and its deadline, and returns the revision.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn write(&self, put: Put) -> Result<i64, Error> {
        let call = |channel, request| async move { native_kv(channel).put(request).await };
        let response = self.call(CallOptions::AT_MOST_ONCE, put.0, call).await?;
        self.saw(response.revision);
        Ok(response.revision)
    }

    /// Replaces only the deadline of a key, and takes the label `due` off. Returns the revision of the key's new
    /// version, or `None` if the key does not exist. Works above the quota.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn set_deadline(
        &self,
        key: impl Into<Bytes>,
        deadline: Deadline,
    ) -> Result<Option<i64>, Error> {
        let call = |channel, request| async move { native_kv(channel).set_deadline(request).await };
        let response = self
            .call(
                CallOptions::AT_MOST_ONCE,
                deadline.for_key(key.into()),
                call,
            )
            .await?;
        self.saw(response.revision);
        Ok(response.written.then_some(response.revision))
    }
}
