//! Deletes of more keys, or longer values, than memory takes.

use super::fixture::{Answer, Command, Rig};
use crate::kv::event::{Changed, Collector};
use crate::kv::testing::{copy, delete, op, put, range, txn};
use crate::kv::{HISTORY, Interest, Refusal, ReplayRequest, replay};
use bytes::Bytes;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest};

const KEYS: usize = 40;

fn key(number: usize) -> Bytes {
    format!("k{number:04}").into()
}

/// Keys with a kilobyte each, far more than one step of a delete takes.
fn filled() -> Rig {
    let mut rig = Rig::new();
    for number in 0..KEYS {
        rig.put(&key(number), &[7; 1000]);
    }
    rig
}

/// What the keys hold, at the revision or now.
fn held(rig: &Rig, revision: i64) -> usize {
    let request = RangeRequest {
        revision,
        ..range(b"k", b"l")
    };
    let answer = rig.range(&request).expect("a range");
    assert!(answer.kvs.iter().all(|kv| kv.value.len() == 1000));
    answer.kvs.len()
}

#[test]
fn a_delete_of_many_steps_is_one_revision() {
    let mut rig = filled();
    let before = rig.published.revision();
    let telling = DeleteRangeRequest {
        prev_kv: true,
        ..delete(b"k", b"l")
    };
    let Some(Answer::Delete(Ok(answer))) = rig.apply(&[Command::Delete(telling)]).pop() else {
        panic!("refused");
    };
    let told: Vec<Bytes> = answer.prev_kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(told, (0..KEYS).map(key).collect::<Vec<_>>());
    assert_eq!(answer.deleted, KEYS as i64);
    assert_eq!(rig.published.revision(), before + 1);
    assert_eq!((held(&rig, before), held(&rig, 0)), (KEYS, 0));
    rig.check();
}

#[test]
fn what_a_large_delete_forgets_does_not_wait_in_memory_for_the_commit() {
    let all: Vec<Bytes> = (0..KEYS).map(key).collect();
    for by_name in [false, true] {
        let mut rig = filled().lose(|store, leases, batch| {
            let is_deleted = match by_name {
                true => store.delete_keys(&all, leases, batch).is_ok(),
                false => {
                    let deleted = store.delete_range(&delete(b"k", b"l"), leases, batch);
                    deleted.expect("a delete").is_ok()
                }
            };
            assert!(is_deleted);
        });
        let written = rig.dump(HISTORY).len();
        assert!(written > KEYS / 2, "{written} versions were written ahead");
        // They say nothing as long as their keys live.
        let newest = rig.published.revision();
        for revision in 2..=newest {
            assert_eq!(held(&rig, revision), revision as usize - 1);
        }
        assert_eq!(rig.delete(b"k", b"l").deleted, KEYS as i64);
        assert_eq!((held(&rig, newest), held(&rig, 0)), (KEYS, 0));
        rig.check();
    }
}

#[test]
fn a_delete_of_more_keys_than_memory_takes_is_refused_and_its_parts_are_not() {
    let mut rig = Rig::new();
    let puts = (0..1001).map(|number| Command::Put(put(&key(number), b"v")));
    rig.apply(&puts.collect::<Vec<_>>());
    let before = rig.published.revision();
    let refused = rig.apply(&[Command::Delete(delete(b"k", b"l"))]).pop();
    assert_eq!(refused, Some(Answer::Delete(Err(Refusal::TooManyKeys))));
    let parts = [delete(b"k", b"k05"), delete(b"k05", b"l")];
    let both = parts.iter().cloned().map(op).collect();
    assert_eq!(
        rig.txn(txn(vec![], both, vec![])),
        Err(Refusal::TooManyKeys)
    );
    assert_eq!(rig.published.revision(), before, "nothing was changed");
    let deleted = parts.map(|part| rig.delete(&part.key, &part.range_end).deleted);
    assert_eq!(deleted, [500, 501]);
}

#[test]
fn a_revision_that_is_too_large_is_not_kept_for_those_who_watch() {
    let mut events = Collector::default();
    events.switch(true);
    for (revision, bytes) in [(2, 10), (3, 12 << 20), (4, 10)] {
        for key in [b"a", b"b"] {
            if events.is_on() {
                events.add(Changed {
                    key,
                    revision,
                    version: None,
                    previous: Some(copy(&vec![0; bytes])),
                });
            }
        }
        events.close(revision);
    }
    let kept = events.take();
    let kept: Vec<_> = kept.iter().map(|revision| revision.number()).collect();
    assert_eq!(kept, [2, 4]);
}

#[test]
fn a_past_revision_tells_of_all_its_changes_and_of_as_many_versions_before_them_as_memory_takes() {
    let mut rig = filled();
    rig.delete(b"k", b"l");
    let request = ReplayRequest {
        from: rig.published.revision(),
        revisions_max: 10,
        rows_max: 1000,
        bytes_max: usize::MAX,
    };
    let view = rig.stores.state.view();
    let told = replay(&view, &request, |_, _| Interest::WithPrevious).expect("the past");
    let events = told.revisions[0].events();
    assert_eq!(events.len(), KEYS);
    let previous = |event: &crate::kv::Event| event.to_message(true).prev_kv.is_some();
    assert!(previous(&events[0]) && !previous(&events[KEYS - 1]));
}
