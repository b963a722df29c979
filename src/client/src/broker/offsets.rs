//! The offsets of a consumer group, for a broker that runs its own group protocol.

use super::fence::metadata_value;
use crate::client::CallOptions;
use crate::cluster::ClusterName;
use crate::consumer::service;
use crate::{Client, Error};
use protocol::placement::v1::{CommittedOffset, GetOffsetsRequest, StoreOffsetsRequest};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Request;

/// Stores and reads the offsets of a consumer group without joining it. It sends nothing in the background.
///
/// ```no_run
/// # use placement_client::{Client, Error, cluster::cluster};
/// # async fn example(client: Client) -> Result<(), Error> {
/// let billing = client.consumer_offsets(cluster("tiny", "main"), "billing");
/// billing.store([("orders", 0, 42), ("refunds", 3, 7)]).await?;
/// assert_eq!(billing.get(["orders"]).await?["orders"][&0], 42);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ConsumerOffsets {
    client: Client,
    cluster: ClusterName,
    name: String,
    expiry_ms: Option<u64>,
    /// The metadata of each store.
    fence: Vec<(&'static str, String)>,
}

impl Client {
    /// The offsets of the consumer group `name`, in all groups of a cluster. For stores that are fenced, use
    /// [`ShardWriter::consumer_offsets`](crate::broker::ShardWriter::consumer_offsets).
    pub fn consumer_offsets(&self, cluster: ClusterName, name: &str) -> ConsumerOffsets {
        ConsumerOffsets {
            client: self.clone(),
            cluster,
            name: name.to_owned(),
            expiry_ms: None,
            fence: Vec::new(),
        }
    }
}

impl ConsumerOffsets {
    pub(super) fn fenced(mut self, metadata: &'static str, value: &str) -> ConsumerOffsets {
        self.fence.push((metadata, value.to_owned()));
        self
    }

    /// Makes each store set the expiry in its groups: the consumer group is deleted there after this long without a
    /// store or a member. Zero means never.
    pub fn expiry(mut self, time: Duration) -> ConsumerOffsets {
        let millis = time.as_nanos().div_ceil(1_000_000);
        self.expiry_ms = Some(millis.try_into().unwrap_or(u64::MAX));
        self
    }

    /// Stores 1 to 10,000 offsets in up to 1,000 groups, all or none. Each is a group, the number of a shard, and the
    /// offset of the next record to read, which may be lower than the stored one. It creates the consumer group in each
    /// group that lacks it.
    ///
    /// # Errors
    /// [`Error::Refused`] while the consumer group has members in one of the groups, for an unknown group or shard, or
    /// once the broker is fenced. [`Error::Deposed`] once the shard of the fence is lost. Else as [`Client::put`].
    pub async fn store(
        &self,
        offsets: impl IntoIterator<Item = (impl Into<String>, u32, u64)>,
    ) -> Result<(), Error> {
        let offsets =
            Vec::from_iter(
                offsets
                    .into_iter()
                    .map(|(group, number, offset)| CommittedOffset {
                        group: group.into(),
                        number,
                        offset,
                    }),
            );
        let message = StoreOffsetsRequest {
            cluster: Some(self.cluster.clone()),
            name: self.name.clone(),
            offsets,
            expiry_ms: self.expiry_ms,
        };
        let mut fence = Vec::new();
        for (name, text) in &self.fence {
            fence.push((*name, metadata_value(text)?));
        }
        let call = |channel, mut request: Request<StoreOffsetsRequest>| {
            for (name, value) in &fence {
                request.metadata_mut().insert(*name, value.clone());
            }
            async move { service(channel).store_offsets(request).await }
        };
        // A repeated store that arrives late would undo a later one.
        let options = CallOptions::AT_MOST_ONCE;
        self.client.call(options, message, call).await?;
        Ok(())
    }

    /// The committed offsets in these groups, by group and shard number. A shard without one is left out, and so is a
    /// group without any. Reads are not fenced, and work while the consumer group has members.
    ///
    /// # Errors
    /// As for any request, such as if a group does not exist or the user lacks `consume` access.
    pub async fn get(
        &self,
        groups: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<BTreeMap<String, BTreeMap<u32, u64>>, Error> {
        let groups: Vec<String> = groups.into_iter().map(Into::into).collect();
        if groups.is_empty() {
            return Ok(BTreeMap::new());
        }
        self.read(groups).await
    }

    /// Like [`ConsumerOffsets::get`], in all groups.
    pub async fn all(&self) -> Result<BTreeMap<String, BTreeMap<u32, u64>>, Error> {
        self.read(Vec::new()).await
    }

    async fn read(
        &self,
        groups: Vec<String>,
    ) -> Result<BTreeMap<String, BTreeMap<u32, u64>>, Error> {
        let message = GetOffsetsRequest {
            cluster: Some(self.cluster.clone()),
            name: self.name.clone(),
            groups,
        };
        let call = |channel, request| async move { service(channel).get_offsets(request).await };
        let pending = self.client.call(CallOptions::IDEMPOTENT, message, call);
        let mut found: BTreeMap<String, BTreeMap<u32, u64>> = BTreeMap::new();
        for entry in pending.await?.offsets {
            let of_group = found.entry(entry.group).or_default();
            of_group.insert(entry.number, entry.offset);
        }
        Ok(found)
    }
}
