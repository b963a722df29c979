//! Elastic groups: their key ranges, and the requests that change them.

use super::{ClusterName, Shard};
use crate::client::CallOptions;
use crate::{Client, Error};
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{self, GetShardRequest, ReshardRequest};
use std::sync::Arc;

/// The hash by which an elastic group divides its keys: XXH3-64.
pub fn key_hash(key: impl AsRef<[u8]>) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key.as_ref())
}

/// The keys of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRange {
    /// The shard's number.
    pub number: u32,
    /// The lowest [`key_hash`].
    pub first: u64,
    /// The highest one.
    pub last: u64,
}

/// The shards that are not sealed, in the order of their keys. Empty unless the group is elastic. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRanges(Arc<[KeyRange]>);

/// Whether a shard takes records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// The shard takes records.
    #[default]
    Open,
    /// The shard's leader refuses appends, and [reports its end](crate::broker::Broker::seal_shard). The shard may open
    /// again.
    Sealing,
    /// The shard's children have taken over its keys.
    Sealed,
}

/// The keys and ancestry of a shard of an elastic group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lineage {
    /// The shard's keys.
    pub range: KeyRange,
    /// The shard's nearest undeleted ancestors. They have lower numbers, and the earlier records of its keys.
    pub parents: Vec<u32>,
    /// Whether the shard takes records.
    pub phase: Phase,
    /// The offset after the shard's last record, once its leader has reported that.
    pub end: Option<u64>,
}

fn range(
    v1::KeyRange {
        number,
        first,
        last,
    }: v1::KeyRange,
) -> KeyRange {
    KeyRange {
        number,
        first,
        last,
    }
}

impl KeyRanges {
    pub(super) fn new(ranges: &[v1::KeyRange]) -> KeyRanges {
        KeyRanges(ranges.iter().copied().map(range).collect())
    }

    /// The shard that has a [`key_hash`].
    pub fn find(&self, hash: u64) -> Option<KeyRange> {
        self.get(self.partition_point(|range| range.last < hash))
            .copied()
    }
}

impl std::ops::Deref for KeyRanges {
    type Target = [KeyRange];

    fn deref(&self) -> &[KeyRange] {
        &self.0
    }
}

pub(super) fn lineage_of(shard: &Shard) -> Option<Lineage> {
    let lineage = shard.lineage.as_ref()?;
    Some(Lineage {
        phase: match lineage.phase() {
            v1::ShardPhase::Open => Phase::Open,
            v1::ShardPhase::Sealing => Phase::Sealing,
            v1::ShardPhase::Sealed => Phase::Sealed,
        },
        range: range(lineage.range.unwrap_or_default()),
        parents: lineage.parents.clone(),
        end: lineage.end,
    })
}

impl Client {
    /// Reads a shard, with its lineage if the group is elastic.
    pub async fn shard(
        &self,
        cluster: &ClusterName,
        group: &str,
        number: u32,
    ) -> Result<(Shard, Option<Lineage>), Error> {
        let message = GetShardRequest {
            cluster: Some(cluster.clone()),
            group: group.to_owned(),
            number,
        };
        let call =
            |channel, request| async move { super::placement(channel).get_shard(request).await };
        let shard = self
            .call(CallOptions::IDEMPOTENT, message, call)
            .await?
            .shard;
        let shard = shard.ok_or_else(|| Error::missing_field("shard"))?;
        let lineage = lineage_of(&shard);
        Ok((shard, lineage))
    }

    /// Replaces adjacent open shards by so many `children`: a split, a merge or a roll. Returns their numbers, or none
    /// if the parents are still sealing after a second.
    ///
    /// # Errors
    /// As for any request. A repetition is refused, and so is safe.
    pub async fn reshard(
        &self,
        cluster: &ClusterName,
        group: &str,
        parents: &[u32],
        children: u32,
    ) -> Result<Vec<u32>, Error> {
        let message = ReshardRequest {
            cluster: Some(cluster.clone()),
            group: group.to_owned(),
            parents: parents.to_vec(),
            children,
        };
        let pending =
            self.call(
                CallOptions::AT_MOST_ONCE,
                message,
                |channel, request| async move {
                    ShardServiceClient::new(channel).reshard(request).await
                },
            );
        Ok(pending.await?.children)
    }

    /// Deletes a sealed shard with its records.
    pub async fn delete_shard(
        &self,
        cluster: &ClusterName,
        group: &str,
        number: u32,
    ) -> Result<(), Error> {
        let message = GetShardRequest {
            cluster: Some(cluster.clone()),
            group: group.to_owned(),
            number,
        };
        let call = |channel, request| async move {
            ShardServiceClient::new(channel).delete_shard(request).await
        };
        self.call(CallOptions::AT_MOST_ONCE, message, call)
            .await
            .map(drop)
    }
}
