//! The data format of commands. A command that the releases of an earlier format cannot apply, or whose rows they
//! cannot read, has its format as its first byte. `consensus` raises the format of the directory and of the state for
//! it, so nothing else has to.

use super::fence::Subject;
use super::{encode, with_first_byte};
use crate::kv::{ATTRIBUTES_FORMAT, has_extensions};
use crate::placement::TAGGED_FORMAT;
use bytes::Bytes;
use protocol::placement::internal::v1::{LeaseCheckpoint, command};
use storage::{FORMAT_MAX, FORMAT_MIN};

/// Marks an encoded command as one of data format `format`. Every member must read that format before it is
/// proposed.
pub fn with_format(format: u8, command: &[u8]) -> Bytes {
    with_first_byte(format, command)
}

/// Encodes a command that only raises the data format.
pub fn encode_raise_format(format: u8) -> Bytes {
    // A checkpoint of term 0 is ignored.
    let no_op = command::Command::LeaseCheckpoint(LeaseCheckpoint::default());
    with_format(format, &encode(no_op))
}

/// Whether an encoded command is a write of keys that uses labels, deadlines or counts.
pub fn extends_keys(command: &[u8]) -> bool {
    declared(command) >= Some(ATTRIBUTES_FORMAT) && Subject::of(command) == Subject::Keys
}

/// Variants of the placement and of the registry command in format 1. Later placement commands are of format 2,
/// unless they name a later format themselves. Later registry commands are of format 3, and then of format 5.
const PLACEMENT_VARIANTS_V1: u8 = 49;
const REGISTRY_VARIANTS_V1: u8 = 13;
const REGISTRY_VARIANTS_V3: u8 = 15;

/// The format that a command needs because of its kind or, for placement, its fields. Any other new field or meaning
/// needs [`with_format`].
pub(super) fn of_kind(command: &command::Command) -> u8 {
    use command::Command::*;
    // The variant follows the version byte.
    let is_known =
        |encoded: &[u8], variants| encoded.get(1).is_none_or(|variant| *variant < variants);
    let is_v1 = match command {
        Put(put) if put.options.is_some() => return ATTRIBUTES_FORMAT,
        Txn(txn) if has_extensions(txn) => return ATTRIBUTES_FORMAT,
        KeysExpire(_) => return ATTRIBUTES_FORMAT,
        Put(_) | DeleteRange(_) | Txn(_) | Compact(_) | Forget(_) | Announce(_)
        | UpdateMember(_) | LeaseGrant(_) | LeaseRevoke(_) | LeaseExpire(_)
        | LeaseCheckpoint(_) | Auth(_) => true,
        Placement(encoded) if encoded.first() >= Some(&TAGGED_FORMAT) => return encoded[0],
        Placement(encoded) => is_known(encoded, PLACEMENT_VARIANTS_V1),
        Registry(encoded) if is_known(encoded, REGISTRY_VARIANTS_V1) => true,
        Registry(encoded) if is_known(encoded, REGISTRY_VARIANTS_V3) => return TAGGED_FORMAT,
        Registry(_) => return 5,
    };
    if is_v1 { FORMAT_MIN } else { 2 }
}

/// The format that the first byte names; `None` for one that this binary does not read.
pub(super) fn declared(command: &[u8]) -> Option<u8> {
    let first = command.first().copied();
    first.filter(|format| (FORMAT_MIN..=FORMAT_MAX).contains(format))
}

#[cfg(test)]
mod tests {
    use super::super::{Machine, encode_announce, encode_registry, encode_skip};
    use super::*;
    use consensus::StateMachine;
    use protocol::etcdserverpb::PutRequest;

    /// The number of variants of an enum.
    fn variants<T: serde::de::DeserializeOwned>() -> Option<u8> {
        let unknown = Some(postcard::Error::SerdeDeCustom);
        (0..u8::MAX).find(|index| postcard::from_bytes::<T>(&[*index]).err() == unknown)
    }

    #[test]
    fn released_formats_get_no_further_registry_commands() {
        const REGISTRY_VARIANTS_V5: u8 = 16;
        let count = variants::<registry::Command>().unwrap();
        assert!(count >= REGISTRY_VARIANTS_V5);
        for index in REGISTRY_VARIANTS_V1..count {
            let closed = match index {
                ..REGISTRY_VARIANTS_V3 => 2,
                REGISTRY_VARIANTS_V3..REGISTRY_VARIANTS_V5 => 4,
                REGISTRY_VARIANTS_V5.. => 5,
            };
            let format = of_kind(&command::Command::Registry(variant(index)));
            assert!(
                format > closed,
                "a release of format {format} cannot apply variant {index}"
            );
        }
    }

    fn variant(index: u8) -> Bytes {
        Bytes::from(vec![1, index])
    }

    #[test]
    fn only_commands_unknown_to_format_1_raise_the_format() {
        for (command, format) in [
            (encode(command::Command::Placement(variant(48))), 1),
            (encode(command::Command::Placement(variant(49))), 2),
            // The last variant of format 1.
            (encode_registry(&registry::Command::Expire), 1),
            (encode(command::Command::Registry(variant(13))), 3),
            (encode_skip(7), 1),
            (encode(command::Command::Put(PutRequest::default())), 1),
            (
                encode(command::Command::Put(PutRequest {
                    options: Some(Default::default()),
                    ..PutRequest::default()
                })),
                6,
            ),
            (encode(command::Command::KeysExpire(Default::default())), 6),
            (encode_raise_format(2), 2),
            (encode_announce(Default::default()), storage::FORMAT_BASE),
        ] {
            assert_eq!(Machine::data_format(&command), format, "{command:?}");
        }
    }
}
