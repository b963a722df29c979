//! Collects the keys of a range response. In key order at the latest revision, only the returned keys are scanned. All
//! other cases scan the whole range, in bounded memory if there is a limit.

use super::CURRENT;
use super::attributes::Attributes;
use super::counting;
use super::key::Span;
use super::past;
use super::plan::Plan;
use super::record::Record;
use super::snapshot::Snapshot;
use bytes::Bytes;
use protocol::etcdserverpb::RangeRequest;
use protocol::etcdserverpb::range_request::SortTarget;
use protocol::mvccpb::KeyValue;
use std::ops::ControlFlow;
use storage::{Order, Read, Result};

/// Extra keys that a sorted, limited selection collects before it sorts and truncates.
const SELECTION_SLACK: usize = 1024;
/// Extra memory that it uses before truncating. Small in tests, to exercise this path.
const SELECTION_SLACK_BYTES: usize = if cfg!(test) { 1024 } else { 8 << 20 };

/// The body of a range response.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) kvs: Vec<KeyValue>,
    pub(super) more: bool,
    pub(super) count: u64,
    /// Memory used by `kvs`. If it exceeds the plan's limit, the selection is incomplete and must not be returned.
    pub(super) bytes: usize,
}

impl Selection {
    fn add(&mut self, kv: KeyValue) {
        self.bytes = self.bytes.saturating_add(memory(&kv));
        self.kvs.push(kv);
    }

    /// Adds a key, and breaks if that exceeds the memory limit.
    fn take(&mut self, kv: KeyValue, plan: &Plan) -> ControlFlow<()> {
        self.add(kv);
        if self.bytes > plan.bytes_max {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn truncate(&mut self, limit: usize) {
        let dropped = self.kvs.iter().skip(limit).map(memory).sum::<usize>();
        self.bytes -= dropped;
        self.kvs.truncate(limit);
    }
}

fn memory(kv: &KeyValue) -> usize {
    memory_of(&kv.key, &kv.value) + Attributes::of(kv).0.len()
}

/// Per-key overhead in a response. A constant rather than `size_of`, which varies by platform: all members must agree
/// on whether a write's response is too large.
const KEY_BYTES: usize = 96;

/// Accounted size of one key-value in a response.
pub(super) fn memory_of(key: &[u8], value: &[u8]) -> usize {
    KEY_BYTES + key.len() + value.len()
}

pub(super) fn single<R: Read>(
    snapshot: &Snapshot<'_, R>,
    request: &RangeRequest,
    plan: &Plan,
    at: i64,
) -> Result<Selection> {
    let Some(found) = snapshot.get(&request.key, at)? else {
        return Ok(Selection::default());
    };
    let record = found.record()?;
    let mut selection = Selection {
        count: 1,
        ..Selection::default()
    };
    if plan.matches_filters(&record) {
        let value = if plan.keys_only {
            Bytes::new()
        } else {
            found.value(snapshot.reader)?
        };
        let _ = selection.take(
            record.to_key_value_with(request.key.clone(), value, plan.with_attributes),
            plan,
        );
    }
    Ok(selection)
}

pub(super) fn ascending<R: Read>(
    snapshot: &Snapshot<'_, R>,
    start: &[u8],
    end: Option<&[u8]>,
    plan: &Plan,
) -> Result<Selection> {
    let mut selection = Selection::default();
    if (Span::Range { start, end }).is_empty() {
        return Ok(selection);
    }
    let mut cursor = snapshot.scan_current(start, end)?;
    while let Some((key, bytes)) = cursor.entry() {
        if selection.kvs.len() == plan.limit {
            selection.more = true;
            break;
        }
        let record = Record::decode(CURRENT, bytes)?;
        let kv = key_value(snapshot.reader, key, &record, !plan.keys_only, plan)?;
        if selection.take(kv, plan).is_break() {
            return Ok(selection);
        }
        cursor.advance()?;
    }
    selection.count = selection.kvs.len() as u64;
    if selection.more {
        selection.count += counting::count_rest(snapshot, cursor, end)?;
    }
    Ok(selection)
}

/// Like [`ascending`], at any revision. Counting the keys beyond the limit takes a second cursor.
pub(super) fn ascending_at<R: Read>(
    snapshot: &Snapshot<'_, R>,
    span: Span<'_>,
    end: Option<&[u8]>,
    at: i64,
    plan: &Plan,
) -> Result<Selection> {
    let mut selection = Selection::default();
    let mut rest = Vec::new();
    snapshot.walk(span, at, &mut |key: &[u8], record: &Record<'_>| {
        if selection.kvs.len() == plan.limit {
            rest.extend_from_slice(key);
            selection.more = true;
            return Ok(ControlFlow::Break(()));
        }
        let kv = key_value(snapshot.reader, key, record, !plan.keys_only, plan)?;
        Ok(selection.take(kv, plan))
    })?;
    selection.count = selection.kvs.len() as u64;
    if selection.more {
        selection.count += past::count(snapshot, Span::Range { start: &rest, end }, at)?;
    }
    Ok(selection)
}

pub(super) fn descending<R: Read>(
    snapshot: &Snapshot<'_, R>,
    start: &[u8],
    end: Option<&[u8]>,
    plan: &Plan,
) -> Result<Selection> {
    let mut selection = Selection::default();
    let span = Span::Range { start, end };
    if span.is_empty() {
        return Ok(selection);
    }
    let mut cursor = snapshot.reader.scan(CURRENT, start, end, Order::Reverse)?;
    while let Some((key, bytes)) = cursor.entry() {
        if selection.kvs.len() == plan.limit {
            selection.more = true;
            break;
        }
        let record = Record::decode(CURRENT, bytes)?;
        let kv = key_value(snapshot.reader, key, &record, !plan.keys_only, plan)?;
        if selection.take(kv, plan).is_break() {
            return Ok(selection);
        }
        cursor.advance()?;
    }
    selection.count = if selection.more {
        counting::count(snapshot, span)?
    } else {
        selection.kvs.len() as u64
    };
    Ok(selection)
}

/// Scans the whole range: filter, sort, then limit. With a limit, it holds at most the limit plus some slack, whatever
/// the range size. It exceeds the memory limit only if the keys it must keep do.
pub(super) fn selected<R: Read>(
    snapshot: &Snapshot<'_, R>,
    span: Span<'_>,
    at: i64,
    plan: &Plan,
) -> Result<Selection> {
    let mut selection = Selection::default();
    let (mut taken, mut kept_bytes) = (0_usize, 0_usize);
    let full = plan.limit.saturating_mul(2).saturating_add(SELECTION_SLACK);
    // Sorting by value needs the values even with `keys_only`.
    let with_values = !plan.keys_only || plan.target == SortTarget::Value;
    snapshot.walk(span, at, &mut |key: &[u8], record: &Record<'_>| {
        selection.count += 1;
        if plan.matches_filters(record) {
            taken += 1;
            if !plan.is_sorted_by_walk() || selection.kvs.len() < plan.limit {
                selection.add(key_value(snapshot.reader, key, record, with_values, plan)?);
            }
            let is_full = selection.kvs.len() >= full
                || selection.bytes > kept_bytes.saturating_add(SELECTION_SLACK_BYTES);
            if is_full && selection.kvs.len() > plan.limit {
                plan.sort(&mut selection.kvs);
                selection.truncate(plan.limit);
                kept_bytes = selection.bytes;
            }
        }
        if selection.kvs.len() <= plan.limit && selection.bytes > plan.bytes_max {
            Ok(ControlFlow::Break(()))
        } else {
            Ok(ControlFlow::Continue(()))
        }
    })?;
    if !plan.is_sorted_by_walk() {
        plan.sort(&mut selection.kvs);
    }
    selection.truncate(plan.limit);
    selection.more = taken > plan.limit;
    if plan.keys_only {
        selection
            .kvs
            .iter_mut()
            .for_each(|kv| kv.value = Bytes::new());
    }
    Ok(selection)
}

// Out of line, every row of a range is copied once more, out of the `Result`.
#[inline(always)]
fn key_value<R: Read>(
    reader: &R,
    key: &[u8],
    record: &Record<'_>,
    with_value: bool,
    plan: &Plan,
) -> Result<KeyValue> {
    let value = if with_value {
        record.read_value(reader)?
    } else {
        Bytes::new()
    };
    Ok(record.to_key_value_with(Bytes::copy_from_slice(key), value, plan.with_attributes))
}
