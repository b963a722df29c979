//! Values that are stored separately.

use super::fixture::Fixture;
use crate::integrity::hash::hash;
use crate::kv::testing::range;
use crate::kv::{CURRENT, HISTORY, Interest, LARGE, ReplayRequest, Revision, history_hash, replay};
use protocol::mvccpb::Event;
use std::sync::Arc;

/// Writes `a` twice and `b` once, and deletes `b`.
fn filled(is_raised: bool) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.store.keep_changes(true);
    if is_raised {
        fixture.raise_format();
    }
    for (key, fill) in [(b"a", 1), (b"a", 2), (b"b", 3)] {
        fixture.put(key, &[fill; 100]);
    }
    fixture.delete(b"b", b"");
    fixture
}

#[test]
fn only_format_2_keeps_values_out_of_the_versions() {
    for (is_raised, expected) in [(false, [1, 2, 0]), (true, [0, 0, 3])] {
        let fixture = filled(is_raised);
        let values = |family| {
            fixture
                .dump(family)
                .values()
                .filter(|row| row.len() >= 100)
                .count()
        };
        assert_eq!([CURRENT, HISTORY, LARGE].map(values), expected);
    }
}

#[test]
fn events_and_history_hash_do_not_depend_on_the_format() {
    let events = |revisions: Vec<Arc<Revision>>| -> Vec<Event> {
        let events = revisions.iter().flat_map(|revision| revision.events());
        events.map(|event| event.to_message(true)).collect()
    };
    let [inline, separate] = [false, true].map(filled).map(|mut fixture| {
        let view = fixture.stores.state.view();
        let request = ReplayRequest {
            from: 1,
            revisions_max: 10,
            revision_bytes_max: usize::MAX,
            rows_max: 10,
            bytes_max: usize::MAX,
        };
        let replayed = replay(&view, &request, |_, _, _| Interest::WithPrevious).unwrap();
        let live = events(fixture.store.take_changes());
        assert_eq!((4, &live), (live.len(), &events(replayed.revisions)));
        (live, history_hash(&view, 0, || true).unwrap())
    });
    assert_eq!(inline, separate);
}

#[test]
fn state_hash_covers_live_values_whatever_the_sweep_has_done() {
    let hash = |fixture: &Fixture| hash(&fixture.stores.state.view(), || true).unwrap();
    let mut fixture = filled(true);
    fixture.compact(5).unwrap();
    let unswept = hash(&fixture);
    fixture.housekeep_fully();
    assert_eq!(hash(&fixture), unswept);
    let (position, _) = fixture.dump(LARGE).pop_first().unwrap();
    fixture.commit(|_, _, batch| batch.put(LARGE, &position, &[9; 100]));
    assert_ne!(hash(&fixture), unswept);
}

#[test]
fn only_a_read_of_the_value_needs_it() {
    let mut fixture = filled(true);
    fixture.store.keep_changes(false);
    for position in fixture.dump(LARGE).keys() {
        fixture.commit(|_, _, batch| batch.delete(LARGE, position));
    }
    let mut request = range(b"a", b"z");
    let error = fixture.range_within(&request, usize::MAX).unwrap_err();
    assert!(format!("{error:?}").contains("a large value is missing"));
    request.keys_only = true;
    assert_eq!(fixture.range(&request).unwrap().kvs.len(), 1);
    assert_eq!(fixture.put(b"a", &[4; 100]), 6);
}
