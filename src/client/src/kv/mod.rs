//! Single-key reads and writes. Lists, transactions and the pipeline are in submodules.

mod count;
mod list;
mod pipeline;
mod put;
mod range;
mod txn;

pub use list::Pages;
pub use pipeline::{Pipeline, ResponseFuture};
pub use put::{Deadline, Put};
pub use txn::{Condition, Operation, OperationResult, Txn, TxnResult};

use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use crate::{Error, Lease};
use bytes::Bytes;
use protocol::etcdserverpb::kv_client::KvClient;
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, ResponseHeader};
use protocol::mvccpb::KeyValue;
use protocol::placement::v1 as native;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use tonic::transport::Channel;

/// A key with its value and revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The value; empty for a keys-only read.
    pub value: Bytes,
    /// The revision that created the key.
    pub create_revision: i64,
    /// The revision that last modified the key. Use it for conditional writes.
    pub mod_revision: i64,
    /// The number of writes since the key was created.
    pub version: i64,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
    /// When the key is deleted, by the center's clock.
    pub expires_at: Option<SystemTime>,
    /// When the key gets the label `due=true`, by the center's clock.
    pub due_at: Option<SystemTime>,
}

impl From<KeyValue> for Item {
    fn from(kv: KeyValue) -> Item {
        Item {
            key: kv.key,
            value: kv.value,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            ..Item::default()
        }
    }
}

impl From<native::Item> for Item {
    fn from(item: native::Item) -> Item {
        let time = |time_ms: i64| {
            Some(SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms.unsigned_abs()))
        };
        let (expires_at, due_at) = match item.deadline {
            None => (None, None),
            Some(native::item::Deadline::ExpiresAtMs(time_ms)) => (time(time_ms), None),
            Some(native::item::Deadline::DueAtMs(time_ms)) => (None, time(time_ms)),
        };
        Item {
            key: item.key,
            value: item.value,
            create_revision: item.create_revision,
            mod_revision: item.mod_revision,
            version: item.version,
            labels: item.labels,
            expires_at,
            due_at,
        }
    }
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Monotonic reads that see this client's own writes, at the cost of a local read on any member. May miss another
    /// client's writes, for as long as the member is cut off from the leader.
    Session,
    /// Sees every write acknowledged before the read began. Costs a quorum round trip.
    #[default]
    Linearizable,
    /// The member's local state, possibly stale. Works without a leader.
    Local,
}

/// Read options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Read {
    pub(crate) consistency: Consistency,
    pub(crate) revision: i64,
}

impl Read {
    /// Selects a consistency level. The default is [`Consistency::Linearizable`].
    pub fn with(consistency: Consistency) -> Read {
        Read {
            consistency,
            revision: 0,
        }
    }

    /// Reads at `revision`, which must not be compacted.
    pub fn at(self, revision: i64) -> Read {
        Read { revision, ..self }
    }

    /// The call options, and whether the read may be served from local state.
    pub(crate) fn call_options(self, seen: i64) -> (CallOptions, bool) {
        match self.consistency {
            // A session's first read must be linearizable, and so must a read at a revision that the session has not
            // seen.
            Consistency::Session if seen >= self.revision.max(1) => {
                (CallOptions::IDEMPOTENT.since(seen), true)
            }
            Consistency::Session | Consistency::Linearizable => (CallOptions::IDEMPOTENT, false),
            Consistency::Local => (CallOptions::IDEMPOTENT.since(self.revision), true),
        }
    }
}

pub(crate) fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

pub(crate) fn native_kv(channel: Channel) -> KvServiceClient<Channel> {
    KvServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

pub(crate) fn label(name: impl Into<String>, value: impl Into<String>) -> native::Label {
    native::Label {
        name: name.into(),
        value: value.into(),
    }
}

pub(crate) fn selector(keys: native::key_selector::Keys) -> native::KeySelector {
    native::KeySelector { keys: Some(keys) }
}

/// The wire form of whether a read may be served from local state.
fn consistency(is_local: bool) -> i32 {
    if is_local {
        native::Consistency::Serializable.into()
    } else {
        native::Consistency::Linearizable.into()
    }
}

impl Client {
    /// Records the revision of a response and returns it.
    pub(crate) fn observe_header(&self, header: Option<ResponseHeader>) -> Result<i64, Error> {
        let revision = header
            .ok_or_else(|| Error::missing_field("header"))?
            .revision;
        self.saw(revision);
        Ok(revision)
    }

    /// Reads a key, and sees every write that was acknowledged before.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// client.put("color", "blue").await?;
    /// let color = client.get("color").await?.expect("it was just written");
    /// assert_eq!(color.value, "blue");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Item>, Error> {
        self.read(key, Read::default()).await
    }

    /// Reads a key with the given options.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn read(&self, key: impl Into<Bytes>, read: Read) -> Result<Option<Item>, Error> {
        let (options, serializable) = read.call_options(self.seen());
        let message = native::GetRequest {
            key: key.into(),
            revision: read.revision,
            consistency: consistency(serializable),
        };
        let call = |channel, request| async move { native_kv(channel).get(request).await };
        let response = self.call(options, message, call).await?;
        self.saw(response.revision);
        Ok(response.item.map(Item::from))
    }

    /// Writes a key and returns the revision of the write. The key loses its labels and its deadline; see
    /// [`Client::write`].
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] if the write may or may not have been applied.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Error> {
        self.put_with_lease(key.into(), value.into(), 0).await
    }

    /// Writes a key that is deleted when the lease ends.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn put_leased(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        lease: &Lease,
    ) -> Result<i64, Error> {
        self.put_with_lease(key.into(), value.into(), lease.id())
            .await
    }

    async fn put_with_lease(&self, key: Bytes, value: Bytes, lease: i64) -> Result<i64, Error> {
        let message = PutRequest {
            key,
            value,
            lease,
            ..PutRequest::default()
        };
        let call = |channel, request| async move { kv(channel).put(request).await };
        let response = self.call(CallOptions::AT_MOST_ONCE, message, call).await?;
        self.observe_header(response.header)
    }

    /// Writes a key if its modification revision is still `mod_revision`; 0 requires that it does not exist. Returns
    /// the new revision, or `None` if the condition failed.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// let first = client.put_if("owner", "me", 0).await?;
    /// assert!(first.is_some(), "the key was absent");
    /// assert_eq!(client.put_if("owner", "you", 0).await?, None);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::put`]. Safe to retry after an unknown outcome; if the condition then fails, read the key to see
    /// whether the first attempt succeeded.
    pub async fn put_if(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        mod_revision: i64,
    ) -> Result<Option<i64>, Error> {
        let key = key.into();
        let txn = Txn::new()
            .when(Condition::unchanged_since(key.clone(), mod_revision))
            .then(Operation::put(key, value));
        let response = self.txn(txn).await?;
        Ok(response.succeeded.then_some(response.revision))
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Error> {
        let deleted = self.delete_range(key.into(), Bytes::new()).await?;
        Ok(deleted > 0)
    }

    /// Deletes all keys that start with `prefix`, in one revision. Returns how many there were.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete_prefix(&self, prefix: impl Into<Bytes>) -> Result<u64, Error> {
        let (key, end) = range::of_prefix(prefix.into());
        self.delete_range(key, end).await
    }

    async fn delete_range(&self, key: Bytes, range_end: Bytes) -> Result<u64, Error> {
        let message = DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        };
        let call = |channel, request| async move { kv(channel).delete_range(request).await };
        let response = self.call(CallOptions::AT_MOST_ONCE, message, call).await?;
        self.observe_header(response.header)?;
        Ok(u64::try_from(response.deleted).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_starts_linearizable_then_reads_locally() {
        let options_for = |read: Read, seen| {
            let (options, serializable) = read.call_options(seen);
            (
                format!("{options:?}").contains("min_revision: 7"),
                serializable,
            )
        };
        let session = Read::with(Consistency::Session);
        assert_eq!(options_for(session, 0), (false, false));
        assert_eq!(options_for(session, 7), (true, true));
        assert_eq!(options_for(Read::default(), 7), (false, false));
        assert_eq!(
            options_for(Read::with(Consistency::Local), 7),
            (false, true)
        );
        // A lagging member waits for an explicitly requested revision.
        assert_eq!(
            options_for(Read::with(Consistency::Local).at(7), 9),
            (true, true)
        );
        // Only a linearizable read can tell whether an unseen revision exists.
        assert_eq!(options_for(session.at(7), 5), (false, false));
    }
}
