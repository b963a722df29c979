//! Writes that apply only while the broker leads a shard.

use super::{Broker, ConsumerOffsets};
use crate::{Client, Error, Operation, OperationResult, Txn, TxnResult};
use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::metadata::{SESSION_METADATA, SHARD_METADATA};
use protocol::placement::v1;
use std::sync::Arc;
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Writes keys on behalf of one shard in one leader epoch, such as its offsets. Once a successor may have started,
/// every write fails with [`Error::Deposed`]. Other errors are those of [`Client::put`]. Cheap to clone.
///
/// Dropping a write's future abandons the reply, not the write.
#[derive(Clone, Debug)]
pub struct ShardWriter {
    origin: Arc<Origin>,
    shard: Arc<str>,
}

/// What the writers of one registration share.
#[derive(Debug)]
pub(super) struct Origin {
    client: Client,
    cluster: v1::ClusterName,
    session: String,
}

impl Origin {
    pub(super) fn new(client: Client, session: &v1::Session) -> Arc<Origin> {
        let cluster = session.cluster.clone().unwrap_or_default();
        let session = format!(
            "{}/{}/{}/{}",
            cluster.kind, cluster.name, session.node, session.epoch
        );
        Arc::new(Origin {
            client,
            cluster,
            session,
        })
    }

    fn consumer_offsets(&self, name: &str) -> ConsumerOffsets {
        let offsets = self.client.consumer_offsets(self.cluster.clone(), name);
        offsets.fenced(SESSION_METADATA, &self.session)
    }

    pub(super) fn writer(
        self: &Arc<Self>,
        group: &str,
        number: u32,
        leader_epoch: u64,
    ) -> ShardWriter {
        let group = utf8_percent_encode(group, ESCAPED);
        ShardWriter {
            origin: Arc::clone(self),
            shard: format!("{group}/{number}/{leader_epoch}").into(),
        }
    }
}

impl Broker {
    /// The value of the metadata `placement-session`, for writes through another client.
    pub fn session_fence(&self) -> &str {
        &self.origin.session
    }

    /// A writer for a shard that this broker leads. Take a new one whenever the shard's leader epoch changes.
    pub fn shard_writer(&self, group: &str, number: u32, leader_epoch: u64) -> ShardWriter {
        self.origin.writer(group, number, leader_epoch)
    }

    /// Like [`Client::consumer_offsets`] in this broker's cluster, but a store applies only while this registration
    /// serves. The registration outlasts a transfer, so prefer [`ShardWriter::consumer_offsets`].
    pub fn consumer_offsets(&self, name: &str) -> ConsumerOffsets {
        self.origin.consumer_offsets(name)
    }
}

impl ShardWriter {
    /// The value of the metadata `placement-shard`, for writes through another client.
    pub fn shard_fence(&self) -> &str {
        &self.shard
    }

    /// Writes a key, and returns the revision.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Error> {
        Ok(self
            .txn(Txn::new().then(Operation::put(key, value)))
            .await?
            .revision)
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Error> {
        let result = self.txn(Txn::new().then(Operation::delete(key))).await?;
        Ok(matches!(
            result.answers[..],
            [OperationResult::Deleted(1..)]
        ))
    }

    /// Executes a transaction. One that only reads is not fenced.
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult, Error> {
        let writes = !txn.only_reads();
        let client = &self.origin.client;
        client.fenced_txn(txn, writes.then_some(self)).await
    }

    /// Like [`Client::consumer_offsets`] in the broker's cluster, but a store applies only while it leads this shard.
    pub fn consumer_offsets(&self, name: &str) -> ConsumerOffsets {
        let offsets = self.origin.consumer_offsets(name);
        offsets.fenced(SHARD_METADATA, &self.shard)
    }

    /// Adds the fence to a request.
    pub(crate) fn fence(&self, metadata: &mut MetadataMap) -> Result<(), Status> {
        for (name, text) in [
            (SESSION_METADATA, &*self.origin.session),
            (SHARD_METADATA, &*self.shard),
        ] {
            let value = metadata_value(text)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            metadata.insert(name, value);
        }
        Ok(())
    }
}

/// From bytes, because a header that is made from text must be ASCII, which a cluster's name need not be.
pub(super) fn metadata_value(text: &str) -> Result<AsciiMetadataValue, Error> {
    AsciiMetadataValue::try_from(text.as_bytes())
        .map_err(|_| Error::Invalid(format!("{text:?} is not a valid metadata value")))
}
