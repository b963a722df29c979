//! Builds a `WatchClusterResponse` directly in its wire format.
//!
//! A failover sends hundreds of thousands of shards. Encoding each straight from the placement state costs a fraction
//! of building, measuring and dropping its generated message. A test checks that both produce the same bytes.

use placement_model::entity::{BrokerId, Shard, ShardId};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, message};
use protocol::Encoded;
use protocol::placement::v1::{Change, WatchClusterResponse, change};

/// A message is full at this size. A configuration adds at most 1 MiB, and many clients accept only 4 MiB.
const BYTES_MAX: usize = 1024 * 1024;
/// `WatchClusterResponse.changes`.
const CHANGES: u32 = 4;
/// `Change.shard`.
const SHARD: u32 = 5;

/// A response under construction.
#[derive(Debug, Default)]
pub(super) struct ResponseBuilder {
    /// Whether this message starts a new snapshot.
    pub(super) reset: bool,
    /// The revision that this message completes; `None` if more parts follow.
    pub(super) completes: Option<u64>,
    changes: Vec<u8>,
    room: usize,
}

impl ResponseBuilder {
    pub(super) fn with_room(room: usize) -> ResponseBuilder {
        ResponseBuilder {
            room,
            ..ResponseBuilder::default()
        }
    }

    /// How many more changes there is room for.
    pub(super) fn room(&self) -> usize {
        if self.changes.len() < BYTES_MAX {
            self.room
        } else {
            0
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(super) fn add(&mut self, change: change::Change) {
        let change = Some(change);
        message::encode(CHANGES, &Change { change }, &mut self.changes);
        self.room = self.room.saturating_sub(1);
    }

    pub(super) fn add_shard(&mut self, id: ShardId, shard: &Shard) {
        delimited(CHANGES, &mut self.changes, |bytes| {
            delimited(SHARD, bytes, |bytes| encode_shard(id, shard, bytes));
        });
        self.room = self.room.saturating_sub(1);
    }

    pub(super) fn finish(mut self) -> Encoded {
        let rest = WatchClusterResponse {
            revision: self.completes.unwrap_or(0),
            reset: self.reset,
            complete: self.completes.is_some(),
            changes: Vec::new(),
        };
        // Fields may come in any order.
        rest.encode_raw(&mut self.changes);
        Encoded(self.changes)
    }
}

/// The fields of `placement.v1.Shard`, by their numbers.
fn encode_shard(id: ShardId, shard: &Shard, bytes: &mut Vec<u8>) {
    delimited(1, bytes, |bytes| {
        number(1, id.group.0, bytes);
        number(2, id.number, bytes);
    });
    nodes(2, shard.replicas(), bytes);
    nodes(3, shard.learners(), bytes);
    nodes(4, shard.isr(), bytes);
    nodes(5, shard.elr(), bytes);
    if let Some(leader) = shard.acting_leader() {
        number(6, leader.node.0, bytes);
        number(7, leader.epoch, bytes);
    }
    number(8, shard.leader_epoch, bytes);
    number(9, shard.shard_epoch, bytes);
    number(10, shard.preferred.0, bytes);
    number(11, shard.recovering, bytes);
    if let Some(lineage) = crate::grpc::translate::lineage(id, shard) {
        message::encode(12, &lineage, bytes);
    }
}

#[inline]
fn number(field: u32, value: impl Into<u64>, bytes: &mut Vec<u8>) {
    let value = value.into();
    if value != 0 {
        encode_key(field, WireType::Varint, bytes);
        encode_varint(value, bytes);
    }
}

#[inline]
fn nodes(field: u32, nodes: impl Iterator<Item = BrokerId>, bytes: &mut Vec<u8>) {
    let mut nodes = nodes.peekable();
    if nodes.peek().is_some() {
        delimited(field, bytes, |bytes| {
            nodes.for_each(|node| encode_varint(node.0.into(), bytes));
        });
    }
}

/// Encodes a length-delimited field. The length is patched in afterwards and nearly always fits one byte.
#[inline]
fn delimited(field: u32, bytes: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    encode_key(field, WireType::LengthDelimited, bytes);
    let at = bytes.len();
    bytes.push(0);
    fill(bytes);
    match bytes.len() - at - 1 {
        length @ ..0x80 => bytes[at] = length as u8,
        length => {
            let mut varint = Vec::new();
            encode_varint(length as u64, &mut varint);
            bytes.splice(at..=at, varint);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::translate;
    use placement_model::entity::{BrokerId, GroupId, Handover, Leader};
    use proptest::prelude::*;
    use proptest::sample::select;
    use serde_json::json;

    /// Numbers of every varint length.
    fn long() -> impl Strategy<Value = u64> {
        prop_oneof![
            Just(0),
            (any::<u64>(), 0..64).prop_map(|(bits, shift)| bits >> shift)
        ]
    }

    fn short() -> impl Strategy<Value = u32> {
        long().prop_map(|bits| bits as u32)
    }

    prop_compose! {
        fn slot()(
            node in short(),
            role in select(vec!["member", "learner", "adding", "removing"]),
            sync in select(vec!["no", "yes", "eligible", "formerly"]),
        ) -> serde_json::Value {
            json!({"node": node, "role": role, "sync": sync})
        }
    }

    prop_compose! {
        fn shard()(
            [group, number, node, preferred] in [short(), short(), short(), short()],
            [epoch, leader_epoch, shard_epoch] in [long(), long(), long()],
            [is_led, waits, recovering] in any::<[bool; 3]>(),
            slots in prop::collection::vec(slot(), 0..50),
        ) -> (ShardId, Shard) {
            let leader = Leader { node: BrokerId(node), epoch };
            let shard = Shard {
                lineage: None, slots: serde_json::from_value(slots.into()).expect("slots"),
                leader: is_led.then_some(leader),
                leader_epoch,
                shard_epoch,
                preferred: BrokerId(preferred),
                recovering,
                handover: waits.then(|| Box::new(Handover { from: leader, revision: 1, compares_logs: false })),
            };
            (ShardId { group: GroupId(group), number }, shard)
        }
    }

    proptest! {
        #[test]
        fn direct_encoding_matches_generated_messages(shards in prop::collection::vec(shard(), 1..8)) {
            let (mut direct, mut generated) = (ResponseBuilder::with_room(4), ResponseBuilder::with_room(4));
            for (id, shard) in &shards {
                direct.add_shard(*id, shard);
                generated.add(change::Change::Shard(translate::shard(*id, shard)));
            }
            prop_assert_eq!(direct.room(), generated.room());
            prop_assert_eq!(direct.finish(), generated.finish());
        }
    }
}
