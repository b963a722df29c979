//! Encodes commands, replies, messages and rows by the layouts of `encoding`, and defines the keys of rows.

pub(super) use super::encoding::released::decode_command;
use super::encoding::released::{self, OptionsRow};
use super::encoding::{Encodable, TAGGED_FORMAT, decode, encode, encode_reusing};
use super::{PLACEMENT, PlacementReply};
use crate::versioned::DecodeError;
use bytes::{Buf, BufMut, Bytes};
use placement_model::entity::{GroupId, GroupOptions, Shard, ShardId};
use placement_model::{Command, Key, Record};
use prost::encoding::encode_varint;
use storage::Error;

/// First byte of a page of shards. A record has its version there, so a binary without page support rejects a page.
const PAGE: u8 = 2;
/// First byte of the keys of the rows with the options of groups.
pub(super) const OPTIONS_TABLE: u8 = 12;
/// Generous estimate of the encoded size of a shard with three replicas.
const SHARD_BYTES: usize = 40;
/// The index of [`Command::StoreOffsets`] in the layout.
const STORE_OFFSETS: u8 = 69;

/// Encodes a command for the log.
pub fn encode_command(command: &Command) -> Bytes {
    released::encode_command(command).into()
}

/// Whether an encoded command is a consumer's join or commit, or a store of offsets, of which clients can send many.
pub(crate) fn is_from_consumer(command: &[u8]) -> bool {
    /// Their indexes in the layout.
    const INDEXES: [u8; 3] = [59, 60, STORE_OFFSETS];
    command.get(1).is_some_and(|index| INDEXES.contains(index))
}

/// Whether an encoded command stores offsets without a membership. It is the only one that a fence covers.
pub(crate) fn stores_offsets(command: &[u8]) -> bool {
    command.get(1) == Some(&STORE_OFFSETS)
}

/// The data format that a value needs for its added fields and variants; `None` if it uses none.
pub fn added_format<T: Encodable>(value: &T) -> Option<u8> {
    Some(encode(value)[0]).filter(|format| *format >= TAGGED_FORMAT)
}

/// Encodes the result of a command for the member that forwarded it.
pub fn encode_placed(placed: &PlacementReply) -> Bytes {
    encode(&(placed.reply.clone(), placed.revision)).into()
}

/// Decodes the result of a forwarded command; `None` if the bytes are malformed.
pub fn decode_placed(bytes: &[u8]) -> Option<PlacementReply> {
    let (reply, revision) = decode(bytes).ok()?;
    Some(PlacementReply { reply, revision })
}

/// Encodes a message about brokers that is sent between members. Never stored.
pub fn encode_peer_message<T: Encodable>(message: &T) -> Bytes {
    encode(message).into()
}

/// Decodes a message from another member; `None` if the bytes are malformed.
pub fn decode_peer_message<T: Encodable>(bytes: &[u8]) -> Option<T> {
    decode(bytes).ok()
}

pub(super) fn encode_record(record: &Record) -> Vec<u8> {
    encode(record)
}

pub(super) fn decode_record(bytes: &[u8]) -> Result<Record, Error> {
    decode(bytes).map_err(corrupt)
}

fn corrupt(error: DecodeError) -> Error {
    Error::Corrupt(format!("{error}, in {}", PLACEMENT.0))
}

pub(super) fn encode_options(group: GroupId, options: GroupOptions) -> Vec<u8> {
    encode(&OptionsRow::Of(group, options))
}

pub(super) fn decode_options(bytes: &[u8]) -> Result<(GroupId, GroupOptions), Error> {
    let OptionsRow::Of(group, options) = decode(bytes).map_err(corrupt)?;
    Ok((group, options))
}

pub(super) fn encode_options_key(group: GroupId) -> Vec<u8> {
    [&[OPTIONS_TABLE][..], &group.0.to_be_bytes()].concat()
}

/// Encodes consecutive shards. Each is length-prefixed, because its trailing fields are optional.
pub(super) fn encode_page(first: ShardId, shards: &[Shard]) -> Vec<u8> {
    let mut page = Vec::with_capacity(SHARD_BYTES * shards.len());
    page.push(PAGE);
    page.put_u32(first.group.0);
    page.put_u32(first.number);
    let mut encoded = Vec::with_capacity(SHARD_BYTES);
    for shard in shards {
        encoded = encode_reusing(shard, encoded);
        encode_varint(encoded.len() as u64, &mut page);
        page.append(&mut encoded);
    }
    page
}

/// Decodes a row: a single record, or the shards of a page.
pub(super) fn decode_row(bytes: &[u8]) -> Result<Vec<Record>, Error> {
    let corrupt = || Error::Corrupt(format!("a page of shards is corrupt, in {}", PLACEMENT.0));
    match bytes {
        [PAGE, page @ ..] => decode_page(page).ok_or_else(corrupt),
        _ => Ok(vec![decode_record(bytes)?]),
    }
}

fn decode_page(mut page: &[u8]) -> Option<Vec<Record>> {
    let group = GroupId(page.try_get_u32().ok()?);
    let mut numbers = page.try_get_u32().ok()?..=u32::MAX;
    let mut records = Vec::new();
    while !page.is_empty() {
        let length = prost::decode_length_delimiter(&mut page).ok()?;
        let shard = decode(page.split_off(..length)?).ok()?;
        let number = numbers.next()?;
        records.push(Record::Shard(ShardId { group, number }, shard));
    }
    (!records.is_empty()).then_some(records)
}

/// Storage key of a page. Sorts directly after the key of its first shard.
pub(super) fn encode_page_key(first: ShardId) -> Vec<u8> {
    let mut bytes = encode_key(Key::Shard(first));
    bytes.push(PAGE);
    bytes
}

/// Storage key of a record. Preserves the order of [`Key`].
pub(super) fn encode_key(key: Key) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(10);
    let mut table = |number: u8, ids: &[u32]| {
        bytes.push(number);
        bytes.extend(ids.iter().flat_map(|id| id.to_be_bytes()));
    };
    match key {
        Key::Counters => table(0, &[]),
        Key::Cluster(id) => table(1, &[id.0]),
        Key::Config(scope) => match scope.node {
            None => table(2, &[scope.cluster.0]),
            Some(node) => table(2, &[scope.cluster.0, node.0]),
        },
        Key::Broker(key) => table(3, &[key.cluster.0, key.node.0]),
        Key::Group(id) => table(4, &[id.0]),
        Key::Shard(id) => table(5, &[id.group.0, id.number]),
        Key::Operator(id) => {
            table(6, &[]);
            bytes.extend(id.0.to_be_bytes());
        }
        Key::Plan(id) => {
            table(7, &[]);
            bytes.extend(id.0.to_be_bytes());
        }
        Key::Balance(id) => table(8, &[id.0]),
        Key::ClusterIdentity(id) => table(9, &[id.0]),
        Key::BrokerIdentity(key) => table(10, &[key.cluster.0, key.node.0]),
        Key::DeletedGroup(cluster, group) => table(11, &[cluster.0, group.0]),
        Key::ClusterLoad(id) => table(13, &[id.0]),
        Key::DiskPressure(key) => table(14, &[key.cluster.0, key.node.0]),
        Key::Offset(id) => table(17, &[id.group.0, id.number]),
        Key::Address(id, node) => table(16, &[id.group.0, id.number, node.0]),
        Key::PlanLoad(id) => {
            table(15, &[]);
            bytes.extend(id.0.to_be_bytes());
        }
    }
    bytes
}
