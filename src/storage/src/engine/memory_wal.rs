//! The write-ahead log (WAL) of a simulated log database, kept so that a bit of synced data can be flipped. Recovery
//! behaves as RocksDB's does: it ends at the first bad batch, and the bytes after that stay in the file.

use super::journal::{Batch, Write};
use super::memory::Image;
use crate::log_store::LOG_FAMILIES;
use std::sync::Arc;

/// Batches after which the WAL is reset, as by a flush.
const BATCHES_MAX: usize = 256;

#[derive(Clone, Default)]
pub(super) struct Wal {
    /// The database without the batches below.
    flushed: Image,
    batches: Vec<Arc<Batch>>,
    /// How many batches the last two syncs had made durable, the older first.
    synced: [usize; 2],
    /// Contents of the batches that follow a corrupt one.
    pub(super) unreadable: Vec<u8>,
    /// The marker file of the log. It is never synced.
    pub(super) marker: Vec<u8>,
}

impl Wal {
    /// Starts an empty WAL on top of `durable`.
    pub(super) fn flush(&mut self, durable: &Image) {
        self.flushed = durable.clone();
        self.batches.clear();
        self.synced = [0; 2];
    }

    /// A completed sync has made `batches` part of `durable`.
    pub(super) fn synced(&mut self, batches: Vec<Arc<Batch>>, durable: &Image) {
        self.batches.extend(batches);
        self.synced = [self.synced[1], self.batches.len()];
        if self.batches.len() > BATCHES_MAX {
            self.flush(durable);
        }
    }

    /// Flips one bit of synced data, in the WAL or in a row, and returns what recovery then finds. Spares the last
    /// sync if the marker was lost: that cannot be told from a torn write. `None` if there is nothing to corrupt.
    pub(super) fn flip_bit(&mut self, durable: &Image, mut seed: u64) -> Option<Image> {
        let mut below = |end: usize| (end > 0).then(|| next_random(&mut seed) as usize % end);
        if below(2)? == 0 {
            let bad = below(self.synced[usize::from(!self.marker.is_empty())])?;
            let mut recovered = self.flushed.clone();
            for batch in &self.batches[..bad] {
                recovered.apply(batch);
            }
            for write in self.batches[bad + 1..]
                .iter()
                .flat_map(|batch| &batch.writes)
            {
                if let Write::Put(_, _, value) = write {
                    self.unreadable.extend_from_slice(value);
                }
            }
            return Some(recovered);
        }
        let family = LOG_FAMILIES[below(LOG_FAMILIES.len())?];
        let (key, mut value) = durable.row(family, &mut below)?;
        let bit = below(8 * value.len())?;
        value[bit / 8] ^= 1 << (bit % 8);
        let mut corrupt = durable.clone();
        corrupt.apply(&Batch {
            writes: vec![Write::Put(family, key, value.into())],
            bytes: 0,
        });
        Some(corrupt)
    }
}

/// SplitMix64: small, seedable, the same on every machine.
pub(super) fn next_random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
