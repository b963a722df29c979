//! Checks hashes against values from etcd 3.4.23, and that they do not depend on the store's layout.

use super::*;
use crate::kv::Rejection;
use crate::kv::tests::fixture::{Command, Fixture};
use std::assert_matches;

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
