//! Checks hashes against values from etcd 3.4.23, and that they do not depend on the store's layout.

use super::*;
use crate::kv::Rejection;
use crate::kv::tests::fixture::{Command, Fixture};
use std::assert_matches;
use std::cell::Cell;
use storage::View;

fn hash(fixture: &Fixture, revision: i64) -> HistoryHash {
    let view = fixture.stores.state.view();
    let hash = crate::kv::history_hash(&view, revision, || true);
    hash.expect("readable").expect("not cancelled")
}

/// Revision 2: a=1; 3: b=2; 4: a=3; 5: b deleted; 6: c=4.
fn history() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.put(b"a", b"1");
    fixture.put(b"b", b"2");
    fixture.put(b"a", b"3");
    fixture.delete(b"b", b"");
    fixture.put(b"c", b"4");
    fixture
}

#[test]
fn hash_matches_etcd() {
    assert_eq!(hash(&Fixture::new(), 0).hash, 1_084_519_789);
    let mut fixture = history();
    assert_eq!(hash(&fixture, 0).hash, 2_750_537_463);
    assert_eq!(hash(&fixture, 3).hash, 1_827_592_406);
    fixture.apply(&[Command::Compact(4)]);
    let after = hash(&fixture, 0);
    assert_eq!(
        after,
        HistoryHash {
            hash: 2_450_235_489,
            hashed_revision: 6,
            compacted_revision: 4,
            revision: 6
        }
    );
}

#[test]
fn hash_is_independent_of_sweep_progress() {
    for compacted in 2..=6 {
        let mut fixture = history();
        fixture.apply(&[Command::Compact(compacted)]);
        let before: Vec<u32> = (compacted..=6).map(|at| hash(&fixture, at).hash).collect();
        fixture.housekeep_fully();
        let after: Vec<u32> = (compacted..=6).map(|at| hash(&fixture, at).hash).collect();
        assert_eq!(before, after, "compacted at {compacted}");
    }
}

#[test]
fn hash_without_live_keys_covers_compaction_survivors() {
    let mut fixture = Fixture::new();
    fixture.put(b"a", b"1");
    fixture.put(b"a", b"2");
    fixture.apply(&[Command::Compact(3)]);
    fixture.delete(b"a", b"");
    let before = hash(&fixture, 0);
    fixture.housekeep_fully();
    assert_eq!(hash(&fixture, 0), before);
    assert_eq!(before.hash, 573_317_793);
}

#[test]
fn hash_rejects_unreadable_revisions() {
    let mut fixture = history();
    fixture.apply(&[Command::Compact(4)]);
    let view = fixture.stores.state.view();
    let rejected = |at| crate::kv::history_hash(&view, at, || true).expect_err("rejected");
    assert_matches!(rejected(3), ReadFailure::Refused(Rejection::Compacted));
    assert_matches!(rejected(7), ReadFailure::Refused(Rejection::FutureRevision));
}

#[test]
fn hash_can_be_cancelled() {
    let mut fixture = Fixture::new();
    for _ in 0..CANCEL_CHECK_ROWS {
        fixture.put(b"a", b"1");
    }
    let view = fixture.stores.state.view();
    let hash = crate::kv::history_hash(&view, 0, || false).expect("readable");
    assert_eq!(hash, None);
}

/// The hash by its definition, with a lookup for each change.
fn defined_hash(snapshot: &Snapshot<'_, View>, at: i64) -> u32 {
    let is_live = has_live_keys(snapshot, at).unwrap();
    let kept_at = if is_live { at } else { snapshot.compacted };
    let mut hashed = BUCKET.to_vec();
    let mut rows = (snapshot.reader.scan(REVISION, &[], None, Order::Forward)).unwrap();
    while let Some((key, row)) = rows.entry() {
        let (position, change) = (Position::decode(key).unwrap(), Change::decode(row).unwrap());
        let key = Bytes::copy_from_slice(change.key);
        let is_compacted = position.main <= snapshot.compacted;
        let kv = if change.is_tombstone {
            let tombstone = KeyValue {
                key,
                ..KeyValue::default()
            };
            (!is_compacted).then_some(tombstone)
        } else {
            let visible_at = if is_compacted { kept_at } else { position.main };
            let found = snapshot.get(change.key, visible_at).unwrap();
            let found = found.filter(|found| found.record().unwrap().position() == position);
            found.map(|found| {
                let value = found.value(snapshot.reader).unwrap();
                found.record().unwrap().to_key_value(key, value)
            })
        };
        if let Some(kv) = kv.filter(|_| position.main <= at) {
            hashed.extend(position.main.to_be_bytes());
            hashed.push(b'_');
            hashed.extend(position.sub.to_be_bytes());
            hashed.extend(change.is_tombstone.then_some(b't'));
            hashed.extend(kv.encode_to_vec());
        }
        rows.advance().unwrap();
    }
    crc32c(&hashed)
}

#[test]
fn scans_give_the_defined_hash_with_any_window() {
    let keys: [&[u8]; 5] = [b"a", b"a\0", b"b", b"c", b"\0"];
    let mut fixture = Fixture::new();
    for step in 0..60_usize {
        if step == 20 {
            fixture.raise_format();
        }
        let revision = fixture.published.revision();
        match step % 20 {
            7 => _ = fixture.delete(b"a", b"c"),
            10 | 18 => _ = fixture.compact(revision - 2).unwrap(),
            12 => _ = fixture.housekeep(),
            14 => fixture.housekeep_fully(),
            16 => _ = fixture.delete(b"\0", b"\0"),
            _ => _ = fixture.put(keys[step * 3 % 7 % 5], &vec![7; step % 4 * 1500]),
        }
        let view = fixture.stores.state.view();
        let snapshot = Snapshot::open(&view).unwrap();
        for at in snapshot.compacted.max(1)..=snapshot.revision {
            let expected = defined_hash(&snapshot, at);
            for window in [1, 3, WINDOW_CHANGES] {
                let found = hash_in_windows(&snapshot, at, window, &|| true).unwrap();
                assert_eq!(found.unwrap().hash, expected, "{step}, {at}, {window}");
            }
        }
    }
}

/// A view that counts its lookups and scans.
struct Counting {
    view: View,
    reads: Cell<usize>,
}

impl Read for Counting {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.reads.set(self.reads.get() + 1);
        self.view.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: Option<&[u8]>,
        order: Order,
    ) -> Result<Cursor<'_>> {
        self.reads.set(self.reads.get() + 1);
        self.view.scan(family, start, end, order)
    }
}

#[test]
fn reads_of_a_hash_do_not_grow_with_the_changes() {
    let reads = |changes: u8| {
        let mut fixture = Fixture::new();
        for number in 0..changes {
            fixture.put(&[b'k', number / 2], b"v");
        }
        let counting = Counting {
            view: fixture.stores.state.view(),
            reads: Cell::new(0),
        };
        crate::kv::history_hash(&counting, 0, || true).unwrap();
        counting.reads.get()
    };
    assert_eq!(reads(100), reads(4));
}
