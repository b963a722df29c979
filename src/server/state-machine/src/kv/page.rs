//! Paginated range reads, bounded by key count and bytes. The range is not counted, so reading all pages costs one scan
//! in total.

use super::key::Span;
use super::record::Record;
use super::snapshot::Snapshot;
use super::{Label, ReadFailure, search};
use bytes::Bytes;
use protocol::mvccpb::KeyValue;
use std::ops::ControlFlow;
use storage::Read;

/// A request for one page.
#[derive(Clone, Debug, Default)]
pub struct PageRequest {
    /// Start key, as in a range request.
    pub key: Bytes,
    /// End key, as in a range request.
    pub range_end: Bytes,
    /// Revision to read at; 0 means the latest.
    pub revision: i64,
    /// Maximum number of keys.
    pub keys_max: usize,
    /// The page ends with the entry that brings its keys and values to this size.
    pub bytes_max: usize,
    /// Omit values.
    pub keys_only: bool,
    pub with_attributes: bool,
    /// Only keys with this label. It is searched at the latest revision, whatever `revision` says.
    pub label: Option<Label>,
}

/// One page of keys, in order.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The revision that was read. Request later pages at the same revision.
    pub read_at: i64,
    pub kvs: Vec<KeyValue>,
    /// Whether the range has more keys.
    pub more: bool,
}

pub(super) fn page<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &PageRequest,
) -> Result<Page, ReadFailure> {
    let read_at = match request.label {
        Some(_) => snapshot.revision,
        None => snapshot.resolve(request.revision)?,
    };
    let mut page = Page {
        read_at,
        ..Page::default()
    };
    let mut bytes = 0_usize;
    let span = Span::new(&request.key, &request.range_end);
    let mut add = |key: &[u8], record: &Record<'_>| {
        if page.kvs.len() >= request.keys_max || bytes >= request.bytes_max {
            page.more = true;
            return Ok(ControlFlow::Break(()));
        }
        let value = if request.keys_only {
            Bytes::new()
        } else {
            record.read_value(snapshot.reader)?
        };
        bytes += key.len() + value.len() + record.attributes.0.len();
        page.kvs.push(record.to_key_value_with(
            Bytes::copy_from_slice(key),
            value,
            request.with_attributes,
        ));
        Ok(ControlFlow::Continue(()))
    };
    match &request.label {
        Some(label) => search::walk(snapshot, label.encoded(), span, &mut add)?,
        None => snapshot.walk(span, read_at, &mut add)?,
    }
    Ok(page)
}
