//! Deletes that do not fit in memory.

use super::fixture::{Command, Fixture, Outcome};
use crate::kv::event::{Collector, NewEvent};
use crate::kv::record::{Record, Value};
use crate::kv::testing::{delete, op, put, range, txn};
use crate::kv::{Attributes, HISTORY, Interest, Rejection, ReplayRequest, replay};
use bytes::Bytes;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest};

const KEYS: usize = 40;

fn key(number: usize) -> Bytes {
    format!("k{number:04}").into()
}

/// Keys of 1 kB each, far more than one delete step holds.
fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    for number in 0..KEYS {
        fixture.put(&key(number), &[7; 1000]);
    }
    fixture
}

/// Number of keys with intact values at `revision` (0: latest).
fn count_at(fixture: &Fixture, revision: i64) -> usize {
    let request = RangeRequest {
        revision,
        ..range(b"k", b"l")
    };
    let result = fixture.range(&request).expect("a range");
    assert!(result.kvs.iter().all(|kv| kv.value.len() == 1000));
    result.kvs.len()
}

#[test]
fn multi_step_delete_is_one_revision() {
    let mut fixture = filled();
    let before = fixture.published.revision();
    let with_prev_kv = DeleteRangeRequest {
        prev_kv: true,
        ..delete(b"k", b"l")
    };
    let Some(Outcome::Delete(Ok(result))) = fixture.apply(&[Command::Delete(with_prev_kv)]).pop()
    else {
        panic!("rejected");
    };
    let returned: Vec<Bytes> = result.prev_kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(returned, (0..KEYS).map(key).collect::<Vec<_>>());
    assert_eq!(result.deleted, KEYS as i64);
    assert_eq!(fixture.published.revision(), before + 1);
    assert_eq!(
        (count_at(&fixture, before), count_at(&fixture, 0)),
        (KEYS, 0)
    );
    fixture.check();
}

#[test]
fn large_delete_writes_history_ahead_of_commit() {
    let all: Vec<Bytes> = (0..KEYS).map(key).collect();
    for by_name in [false, true] {
        let mut fixture = filled().crash_during(|store, leases, batch| {
            let is_deleted = if by_name {
                store.delete_keys(&all, leases, batch).is_ok()
            } else {
                let deleted = store.delete_range(&delete(b"k", b"l"), leases, batch);
                deleted.expect("a delete").is_ok()
            };
            assert!(is_deleted);
        });
        let written = fixture.dump(HISTORY).len();
        assert!(written > KEYS / 2, "{written} versions were written ahead");
        // The copies are invisible while their keys are live.
        let newest = fixture.published.revision();
        for revision in 2..=newest {
            assert_eq!(count_at(&fixture, revision), revision as usize - 1);
        }
        assert_eq!(fixture.delete(b"k", b"l").deleted, KEYS as i64);
        assert_eq!(
            (count_at(&fixture, newest), count_at(&fixture, 0)),
            (KEYS, 0)
        );
        fixture.check();
    }
}

#[test]
fn oversized_delete_is_rejected_but_its_parts_succeed() {
    let mut fixture = Fixture::new();
    let puts = (0..1001).map(|number| Command::Put(put(&key(number), b"v")));
    fixture.apply(&puts.collect::<Vec<_>>());
    let before = fixture.published.revision();
    let rejected = fixture.apply(&[Command::Delete(delete(b"k", b"l"))]).pop();
    assert_eq!(rejected, Some(Outcome::Delete(Err(Rejection::TooManyKeys))));
    let parts = [delete(b"k", b"k05"), delete(b"k05", b"l")];
    let both = parts.iter().cloned().map(op).collect();
    assert_eq!(
        fixture.txn(txn(vec![], both, vec![])),
        Err(Rejection::TooManyKeys)
    );
    assert_eq!(fixture.published.revision(), before, "nothing was changed");
    let deleted = parts.map(|part| fixture.delete(&part.key, &part.range_end).deleted);
    assert_eq!(deleted, [500, 501]);
}

#[test]
fn revisions_beyond_the_limit_of_a_batch_are_not_buffered_for_watchers() {
    let view = Fixture::new().stores.state.view();
    let mut events = Collector::default();
    events.set_enabled(true);
    for (revision, bytes) in [(2, 10), (3, 12 << 20), (4, 3 << 20), (5, 3 << 20), (6, 10)] {
        for key in [b"a", b"b"] {
            if events.is_enabled() {
                let previous = Record {
                    attributes: Attributes::default(),
                    create_revision: 1,
                    mod_revision: 1,
                    sub: 0,
                    version: 1,
                    lease: 0,
                    value: Value::Inline(&vec![0; bytes]),
                };
                let event = NewEvent {
                    by_deadline: false,
                    key,
                    revision,
                    version: None,
                    previous: Some(previous.encode().into()),
                };
                events.add(&view, event).expect("a valid record");
            }
        }
        events.close(revision);
    }
    let kept = events.take();
    let kept: Vec<_> = kept.iter().map(|revision| revision.number()).collect();
    assert_eq!(kept, [2, 4, 6]);
}

#[test]
fn replay_returns_a_revision_whole_or_ends_before_it() {
    let mut fixture = filled();
    fixture.delete(b"k", b"l");
    let deletion = fixture.published.revision();
    let view = fixture.stores.state.view();
    let within = |revision_bytes_max| {
        let request = ReplayRequest {
            from: deletion,
            revisions_max: 10,
            rows_max: 1000,
            bytes_max: usize::MAX,
            revision_bytes_max,
        };
        replay(&view, &request, |_, _, _| Interest::WithPrevious).expect("the past")
    };
    let bytes = within(usize::MAX).revisions[0].bytes();
    let whole = within(bytes);
    let events = whole.revisions[0].events().iter();
    let previous = events.filter_map(|event| event.to_message(true).prev_kv);
    assert_eq!((previous.count(), whole.is_next_oversized), (KEYS, false));
    let ended = within(bytes - 1);
    assert!(ended.revisions.is_empty() && ended.is_next_oversized);
    assert_eq!(ended.upto, deletion - 1);
}
