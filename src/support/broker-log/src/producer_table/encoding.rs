//! The stored form of a table of producers.

use std::io;

use bytes::{Buf, BufMut};
use prost::encoding::{decode_varint, encode_varint};

use super::{Entry, ProducerTable};
use crate::Appended;

/// The version of the table's encoding, which is its first byte.
const VERSION: u8 = 1;
/// The encoding of a table whose commands have needed a version of the application.
const VERSION_WITH_RISES: u8 = 2;

impl ProducerTable {
    /// Encodes the table for storage. Every later version decodes these bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        if !self.rises.is_empty() {
            bytes = vec![VERSION_WITH_RISES];
            encode_varint(self.rises.len() as u64, &mut bytes);
            for (version, first) in &self.rises {
                bytes.put_u32(*version);
                encode_varint(*first, &mut bytes);
            }
        }
        bytes.push(self.has_state.into());
        for number in [
            self.time_ms,
            self.end,
            self.missing,
            self.forgotten.len() as u64,
        ] {
            encode_varint(number, &mut bytes);
        }
        for range in &self.forgotten {
            bytes.put_u128(*range.start());
            bytes.put_u128(*range.end());
        }
        for (producer, entries) in &self.producers {
            bytes.put_u128(*producer);
            encode_varint(entries.len() as u64, &mut bytes);
            for Entry {
                number,
                span,
                appended,
            } in entries
            {
                for field in [*number, *span, appended.offset, appended.time_ms] {
                    encode_varint(field, &mut bytes);
                }
            }
        }
        bytes
    }

    /// The inverse of [`ProducerTable::encode`].
    pub fn decode(mut bytes: &[u8]) -> io::Result<ProducerTable> {
        let bytes = &mut bytes;
        let rises = match bytes.try_get_u8()? {
            VERSION => 0,
            VERSION_WITH_RISES => decode_varint(bytes)?,
            _ => {
                return Err(io::Error::other(
                    "the table of producers is of a later version",
                ));
            }
        };
        let rises = (0..rises).map(|_| Ok((bytes.try_get_u32()?, decode_varint(bytes)?)));
        let mut table = ProducerTable {
            rises: rises.collect::<io::Result<_>>()?,
            has_state: bytes.try_get_u8()? != 0,
            time_ms: decode_varint(bytes)?,
            end: decode_varint(bytes)?,
            missing: decode_varint(bytes)?,
            ..ProducerTable::default()
        };
        for _ in 0..decode_varint(bytes)? {
            table
                .forgotten
                .push(bytes.try_get_u128()?..=bytes.try_get_u128()?);
        }
        while !bytes.is_empty() {
            let producer = bytes.try_get_u128()?;
            for _ in 0..decode_varint(bytes)? {
                table
                    .producers
                    .entry(producer)
                    .or_default()
                    .push_back(Entry {
                        number: decode_varint(bytes)?,
                        span: decode_varint(bytes)?,
                        appended: Appended {
                            offset: decode_varint(bytes)?,
                            time_ms: decode_varint(bytes)?,
                        },
                    });
            }
        }
        table.reindex();
        Ok(table)
    }
}
