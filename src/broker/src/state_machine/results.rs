//! The results of each producer's last commands, which are returned when a command is repeated. They are a part of
//! every snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{Buf, BufMut, Bytes};

use crate::BATCHES_IN_FLIGHT_MAX;
use crate::storage::corrupt;

/// The most bytes of results that are kept. Beyond this size, the oldest results are evicted.
const BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };
/// The size of the header before each encoded result: `offset: u64, producer: u128, length: u64`.
const HEADER_BYTES: usize = 32;

#[derive(Default)]
pub(crate) struct Results {
    /// The producer and the result of each remembered command, by the command's offset.
    by_offset: BTreeMap<u64, (u128, Bytes)>,
    /// An index of `by_offset`, as pairs of producer and offset.
    by_producer: BTreeSet<(u128, u64)>,
    bytes: usize,
    /// The offset and the result of the last command, even if that has no producer. Snapshots omit this field.
    last: Option<(u64, Bytes)>,
}

impl Results {
    pub(crate) fn get(&self, offset: u64) -> Option<Bytes> {
        match &self.last {
            Some((last, result)) if *last == offset => Some(result.clone()),
            _ => Some(self.by_offset.get(&offset)?.1.clone()),
        }
    }

    pub(super) fn insert(&mut self, offset: u64, producer: Option<u128>, result: Bytes) {
        if let Some(producer) = producer.filter(|_| result.len() < BYTES_MAX) {
            self.bytes += HEADER_BYTES + result.len();
            // The result is copied, because a slice could keep a much larger buffer in memory.
            self.by_offset
                .insert(offset, (producer, Bytes::copy_from_slice(&result)));
            self.by_producer.insert((producer, offset));
            let mut own = self.by_producer.range((producer, 0)..=(producer, offset));
            if let Some((_, outdated)) = own.nth_back(BATCHES_IN_FLIGHT_MAX) {
                self.remove(*outdated);
            }
            while self.bytes > BYTES_MAX
                && let Some(oldest) = self.by_offset.keys().next()
            {
                self.remove(*oldest);
            }
        }
        self.last = Some((offset, result));
    }

    fn remove(&mut self, offset: u64) {
        if let Some((producer, result)) = self.by_offset.remove(&offset) {
            self.by_producer.remove(&(producer, offset));
            self.bytes -= HEADER_BYTES + result.len();
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.bytes);
        for (offset, (producer, result)) in &self.by_offset {
            bytes.put_u64(*offset);
            bytes.put_u128(*producer);
            bytes.put_u64(result.len() as u64);
            bytes.put_slice(result);
        }
        bytes.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> io::Result<Results> {
        let mut results = Results::default();
        while !bytes.is_empty() {
            let (offset, producer) = (bytes.try_get_u64()?, bytes.try_get_u128()?);
            let length = bytes.try_get_u64()? as usize;
            if length > bytes.len() {
                return Err(corrupt("a result in the snapshot is cut off"));
            }
            results.insert(offset, Some(producer), bytes.split_to(length));
        }
        Ok(results)
    }
}
