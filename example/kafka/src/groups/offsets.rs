//! The committed offsets, as a state machine of the library.

use std::collections::BTreeMap;
use std::sync::Arc;

use placement_broker::{Bytes, Record, Snapshot, StateMachine};
use prost::Message;

/// By consumer group. A snapshot shares each group's offsets until they change.
#[derive(Default)]
pub struct Offsets(pub(super) BTreeMap<String, Arc<GroupOffsets>>);

/// By topic and partition.
pub(super) type GroupOffsets = BTreeMap<(u32, u32), Committed>;

#[derive(Clone, prost::Message)]
pub(super) struct Committed {
    /// The id of the center's group, so that a new topic of the same name begins without offsets.
    #[prost(uint32, tag = "1")]
    pub topic: u32,
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    #[prost(int64, tag = "3")]
    pub offset: i64,
    #[prost(string, tag = "4")]
    pub metadata: String,
}

/// A command, and also a piece of a snapshot.
#[derive(prost::Message)]
pub(super) struct Change {
    #[prost(string, tag = "1")]
    pub group: String,
    /// Without any, the group is deleted.
    #[prost(message, repeated, tag = "2")]
    pub offsets: Vec<Committed>,
}

impl Offsets {
    fn change(&mut self, Change { group, offsets }: Change) {
        if offsets.is_empty() {
            self.0.remove(&group);
            return;
        }
        let known = Arc::make_mut(self.0.entry(group).or_default());
        known.extend(
            offsets
                .into_iter()
                .map(|committed| ((committed.topic, committed.partition), committed)),
        );
    }
}

impl StateMachine for Offsets {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        if let Ok(change) = Change::decode(record.value) {
            self.change(change);
        }
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        Box::new(self.0.clone().into_iter().map(|(group, offsets)| {
            let offsets = offsets.values().cloned().collect();
            Change { group, offsets }.encode_to_vec().into()
        }))
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.change(Change::decode(piece)?);
        Ok(())
    }
}
