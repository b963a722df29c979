//! Checksums of batches. They catch corruption that TCP's checksum misses, which would otherwise be applied as a log
//! entry.

use super::failure;
use crate::peer::batch::{Batch, Incoming, Item, malformed};
use futures::{StreamExt, TryStreamExt, future};
use protocol::placement::peer::v1 as wire;
use std::io;
use tonic::Streaming;

/// Adds the checksum.
pub(super) fn seal(items: Batch) -> wire::Batch {
    let checksum = checksum(&items);
    wire::Batch { items, checksum }
}

/// Verifies the checksum.
pub(super) fn verify(batch: wire::Batch) -> io::Result<Batch> {
    if checksum(&batch.items) == batch.checksum {
        Ok(batch.items)
    } else {
        Err(malformed("batch checksum mismatch"))
    }
}

/// The verified batches of a call, without keepalives.
pub(super) fn verified(batches: Streaming<wire::Batch>) -> Incoming {
    batches
        .map(|batch| verify(batch.map_err(|status| failure(&status))?))
        .try_filter(|batch| future::ready(!batch.is_empty()))
        .boxed()
}

fn checksum(items: &[Item]) -> u32 {
    items.iter().fold(0, |sum, Item { id, payload }| {
        let head = [id.to_le_bytes(), (payload.len() as u64).to_le_bytes()];
        let sum = crc32c::crc32c_append(sum, head.as_flattened());
        crc32c::crc32c_append(sum, payload)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn no_bit_flip_or_truncation_changes_a_batch_unnoticed() {
        let item = |id, payload: &'static str| Item {
            id,
            payload: payload.into(),
        };
        let items = vec![item(7, "first"), item(0, ""), item(9, "third")];
        let whole = seal(items.clone()).encode_to_vec();
        let read = |bytes: &[u8]| verify(wire::Batch::decode(bytes).ok()?).ok();
        assert_eq!(read(&whole), Some(items));
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&bytes), None, "bit {bit}");
        }
        for cut in 1..whole.len() {
            assert_eq!(read(&whole[..cut]), None, "cut at {cut}");
        }
    }
}
