//! Stores and reads the offsets of a consumer group without a membership, in any number of its topics.

use crate::Result;
use crate::names::{ClusterName, find_group, missing};
use crate::store::Store;
use frontend::error::ServiceError;
use placement_model::entity::{ClusterId, ShardId};
use placement_model::{Command, ConsumerGroup, OffsetBatch, Rejection, State};
use rest_types::consumers::{CommittedOffset, OffsetStore};

/// The limits of one store, which is one command.
const OFFSETS_MAX: usize = 10_000;
const TOPICS_MAX: usize = 1_000;

#[derive(Clone, Copy)]
pub struct Offsets<'a> {
    pub(crate) store: Store<'a>,
}

impl Offsets<'_> {
    /// Stores all offsets or none, under the caller's fence. Returns the revision, which it need not advance.
    pub async fn store(
        self,
        cluster: &ClusterName,
        name: &str,
        request: OffsetStore,
    ) -> Result<u64> {
        let resolve = |state: &State| {
            let cluster = cluster.find_for_consumer(state, name)?.id;
            batch_of(state, cluster, name, &request)
        };
        let (batch, _) = self.store.read(resolve).await?;
        self.store.change(Command::StoreOffsets(batch)).await
    }

    /// The committed offsets in some `topics`, or in all if none is given, by topic and shard.
    pub async fn get(
        self,
        cluster: &ClusterName,
        name: &str,
        topics: &[String],
    ) -> Result<Vec<CommittedOffset>> {
        let read = |state: &State| {
            let cluster = cluster.find_for_consumer(state, name)?.id;
            let mut groups: Vec<ConsumerGroup<'_>> = Vec::new();
            if topics.is_empty() {
                let all = state.consumer_groups();
                groups.extend(
                    all.filter(|group| group.topic.cluster == cluster && group.name == name),
                );
            }
            for topic in topics {
                groups.extend(state.consumer_group(find_group(state, cluster, topic)?.id, name));
            }
            groups.sort_by(|one, other| one.topic.name.cmp(&other.topic.name));
            groups.dedup_by_key(|group| group.id);
            let mut offsets = Vec::new();
            for group in groups {
                offsets.extend(state.numbered(group.id).filter_map(|(number, _)| {
                    let offset = state.offset(ShardId {
                        group: group.id,
                        number,
                    })?;
                    Some(CommittedOffset {
                        group: group.topic.name.clone(),
                        shard: number,
                        offset,
                    })
                }));
            }
            Ok(offsets)
        };
        Ok(self.store.read(read).await?.0)
    }
}

/// Checks the size of a request, and looks up its topics and shards.
fn batch_of(
    state: &State,
    cluster: ClusterId,
    name: &str,
    request: &OffsetStore,
) -> Result<OffsetBatch> {
    if !(1..=OFFSETS_MAX).contains(&request.offsets.len()) {
        return Err(ServiceError::Invalid(
            "a request must have 1 to 10,000 offsets",
        ));
    }
    let mut batch = OffsetBatch {
        name: name.to_owned(),
        expiry_ms: request.expiry_ms,
        ..OffsetBatch::default()
    };
    for entry in &request.offsets {
        let (topic, number) = (&entry.group, entry.shard);
        let group = find_group(state, cluster, topic)?.id;
        if state.shard(ShardId { group, number }).is_none() {
            return Err(missing(format_args!("shard {topic}/{number}")));
        }
        let of_topic = batch.offsets.entry(group).or_default();
        if of_topic.insert(number, entry.offset).is_some() {
            let reason = format!("shard {topic}/{number} is given twice");
            return Err(Rejection::Invalid(reason).into());
        }
    }
    if batch.offsets.len() > TOPICS_MAX {
        return Err(ServiceError::Invalid(
            "a request can name at most 1,000 groups",
        ));
    }
    Ok(batch)
}
