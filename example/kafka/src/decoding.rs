//! Decodes a request within a limit on its fields. An element of an array takes far more memory than its bytes on the
//! wire, and `kafka-protocol` allocates for as many as the array claims, up to one for each remaining byte.

use std::ops::Range;

use anyhow::{Context, Result};
use bytes::{Buf, Bytes};
use kafka_protocol::protocol::Decodable;
use kafka_protocol::protocol::buf::{ByteBuf, NotEnoughBytesError};

use crate::api::ITEMS_MAX;

/// No topic or partition of a request has more than seven fields.
const FIELDS_MAX: usize = 8 * ITEMS_MAX;

/// A body that claims no more remaining bytes than it may still yield fields. Strings and records see all of them.
struct Rationed {
    body: Bytes,
    fields_left: usize,
}

impl Buf for Rationed {
    fn remaining(&self) -> usize {
        self.body.len().min(self.fields_left)
    }

    fn chunk(&self) -> &[u8] {
        &self.body[..self.remaining()]
    }

    fn advance(&mut self, count: usize) {
        self.fields_left = self.fields_left.saturating_sub(1);
        self.body.advance(count);
    }
}

impl ByteBuf for Rationed {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.body.peek_bytes(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.body.get_bytes(size)
    }

    fn try_get_bytes(&mut self, size: usize) -> Result<Bytes, NotEnoughBytesError> {
        self.body.try_get_bytes(size)
    }
}

pub fn decode<T: Decodable>(body: Bytes, version: i16) -> Result<T> {
    let mut rationed = Rationed {
        body,
        fields_left: FIELDS_MAX,
    };
    T::decode(&mut rationed, version).with_context(|| {
        format!("a request is malformed, or names over {ITEMS_MAX} topics and partitions")
    })
}
