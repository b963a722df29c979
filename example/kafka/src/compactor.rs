//! Tells the library's cleaner the keys of Kafka's batches, and removes the records that it has found to be obsolete.

use std::io::{self, ErrorKind};

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::records::{BatchDecodeInfo, Compression};
use placement_broker::{Compactor, RecordKey, StoredBatch};

use crate::compression;
use crate::records::{self, RECORDS_AT, Record};

pub struct KafkaCompactor;

impl Compactor for KafkaCompactor {
    fn keys(&self, batch: &StoredBatch) -> io::Result<Vec<RecordKey>> {
        let keys = Opened::new(batch).and_then(|opened| opened.keys());
        keys.map_err(|error| invalid(batch, &error))
    }

    fn retain(&self, batch: &StoredBatch, offsets: &[u64]) -> io::Result<Bytes> {
        let retained = Opened::new(batch).and_then(|opened| opened.retain(offsets));
        retained.map_err(|error| invalid(batch, &error))
    }
}

fn invalid(batch: &StoredBatch, error: &anyhow::Error) -> io::Error {
    let reason = format!("the batch at offset {}: {error:#}", batch.offsets.start);
    io::Error::new(ErrorKind::InvalidData, reason)
}

/// A stored batch with its records decompressed.
struct Opened<'a> {
    bytes: &'a Bytes,
    first_offset: u64,
    header: BatchDecodeInfo,
    plain: Bytes,
}

impl Opened<'_> {
    fn new(batch: &StoredBatch) -> Result<Opened<'_>> {
        let bytes = batch.values.first().context("it is empty")?;
        let header = records::stored_header(bytes).context("its header is malformed")?;
        let plain = match header.compression {
            Compression::None => bytes.slice(RECORDS_AT..),
            codec => compression::open(&bytes[RECORDS_AT..], codec)?,
        };
        Ok(Opened {
            bytes,
            first_offset: batch.offsets.start,
            header,
            plain,
        })
    }

    /// Each with its offset.
    fn records(&self) -> Result<Vec<(u64, Record<'_>)>> {
        let mut rest = &self.plain[..];
        let mut records = Vec::new();
        for _ in 0..self.header.record_count {
            let record = Record::take(&mut rest, self.header.min_timestamp)
                .context("a record is malformed")?;
            records.push((self.first_offset + u64::from(record.offset_delta), record));
        }
        ensure!(rest.is_empty(), "it has more records than its header says");
        Ok(records)
    }

    fn keys(&self) -> Result<Vec<RecordKey>> {
        let records = self.records()?;
        // A copy, so that a key that the cleaner holds does not keep the values in memory.
        let mut keys = BytesMut::new();
        for key in records.iter().filter_map(|(_, record)| record.key) {
            keys.extend_from_slice(key);
        }
        let mut keys = keys.freeze();
        let described = records.iter().map(|(offset, record)| match record.key {
            None => RecordKey::keyless(*offset),
            Some(key) if record.has_value => RecordKey::value(*offset, keys.split_to(key.len())),
            Some(key) => RecordKey::tombstone(*offset, keys.split_to(key.len())),
        });
        Ok(described.collect())
    }

    /// The records keep their bytes, since those are relative to the header's first offset and first timestamp.
    fn retain(&self, offsets: &[u64]) -> Result<Bytes> {
        let mut kept = self.records()?;
        kept.retain(|(offset, _)| offsets.binary_search(offset).is_ok());
        let highest = kept.iter().map(|(_, record)| record.timestamp).max();
        let highest = highest.context("no record would remain")?;
        let plain = Vec::from_iter(kept.iter().map(|(_, record)| record.bytes)).concat();
        let (header, old) = self.bytes.split_at(RECORDS_AT);
        let mut bytes = header.to_vec();
        compression::compress(&plain, self.header.compression, old, &mut bytes)?;
        Ok(records::with_count(bytes, kept.len() as i32, highest))
    }
}
