//! What a write may tell of the store is bounded, and one that would tell more changes nothing.

use super::fixture::{Answer, Command, Rig};
use crate::kv::Refusal;
use crate::kv::testing::{delete, put, range, txn};
use protocol::etcdserverpb::range_request::SortTarget;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp};

const VALUE_BYTES: usize = 1 << 20;

/// Six keys, of a mebibyte each.
fn filled() -> Rig {
    let mut rig = Rig::new();
    for key in 0..6_u8 {
        rig.put(&[b'k', key], &vec![key; VALUE_BYTES]);
    }
    rig
}

fn everything() -> RangeRequest {
    range(b"k", b"l")
}

/// Runs the operations in one transaction; whether it was refused, having changed nothing.
fn is_refused(rig: &mut Rig, operations: Vec<Request>) -> bool {
    let before = rig.published.revision();
    let op = |request| RequestOp {
        request: Some(request),
    };
    match rig.txn(txn(
        vec![],
        operations.into_iter().map(op).collect(),
        vec![],
    )) {
        Ok(_) => false,
        Err(refusal) => {
            assert_eq!(refusal, Refusal::AnswerTooLong);
            assert_eq!(rig.published.revision(), before, "nothing was changed");
            true
        }
    }
}

fn written() -> Request {
    Request::RequestPut(put(b"other", b"value"))
}

#[test]
fn a_transaction_with_very_many_long_ranges_is_refused_as_a_whole() {
    let mut rig = filled();
    let mut operations = vec![written()];
    operations.extend((0..127).map(|_| Request::RequestRange(everything())));
    assert!(is_refused(&mut rig, operations.clone()));
    assert!(
        rig.range(&range(b"other", b""))
            .expect("a range")
            .kvs
            .is_empty()
    );
    let counted = operations.into_iter().map(|operation| match operation {
        Request::RequestRange(range) => Request::RequestRange(RangeRequest {
            count_only: true,
            ..range
        }),
        other => other,
    });
    assert!(!is_refused(&mut rig, counted.collect()));
    let one = vec![written(), Request::RequestRange(everything())];
    assert!(!is_refused(&mut rig, one), "six fit");
}

#[test]
fn single_keys_count_too() {
    let mut rig = filled();
    let one = || Request::RequestRange(range(&[b'k', 1], b""));
    let reading = |count: usize| {
        let mut operations = vec![written()];
        operations.extend((0..count).map(|_| one()));
        operations
    };
    assert!(!is_refused(&mut rig, reading(7)));
    assert!(is_refused(&mut rig, reading(8)));
}

#[test]
fn what_the_transaction_itself_writes_counts_too() {
    let mut rig = Rig::new();
    let reading = |count: usize| {
        let mut operations = vec![Request::RequestPut(put(b"k", &vec![0; VALUE_BYTES]))];
        operations.extend((0..count).map(|_| Request::RequestRange(everything())));
        operations
    };
    assert!(is_refused(&mut rig, reading(8)));
    assert!(!is_refused(&mut rig, reading(7)));
}

#[test]
fn a_delete_may_bring_other_keys_into_a_limited_range() {
    let mut rig = filled();
    rig.put(b"k\x06", &vec![6; VALUE_BYTES]);
    rig.put(b"k\x07", &vec![7; VALUE_BYTES]);
    let limited = RangeRequest {
        limit: 1,
        ..everything()
    };
    let reading = vec![written(), Request::RequestRange(limited.clone())];
    assert!(!is_refused(&mut rig, reading));
    let deleting = vec![
        Request::RequestDeleteRange(delete(b"k\x00", b"")),
        Request::RequestRange(limited),
    ];
    assert!(is_refused(&mut rig, deleting));
}

#[test]
fn a_range_counts_for_what_it_answers_behind_a_put() {
    let mut rig = filled();
    for key in 6..9_u8 {
        rig.put(&[b'k', key], &vec![key; VALUE_BYTES]);
    }
    let mut reading = |range: RangeRequest| {
        let own = Request::RequestPut(put(b"kk", b"value"));
        is_refused(&mut rig, vec![own, Request::RequestRange(range)])
    };
    assert!(reading(everything()));
    assert!(!reading(RangeRequest {
        keys_only: true,
        ..everything()
    }));
    let limited = RangeRequest {
        limit: 1,
        ..everything()
    };
    assert!(!reading(limited.clone()));
    // The put may have brought any key into these.
    let filtered = RangeRequest {
        max_mod_revision: 5,
        ..limited.clone()
    };
    let sorted = RangeRequest {
        sort_target: SortTarget::Version.into(),
        ..limited
    };
    assert!(reading(filtered) && reading(sorted));
}

#[test]
fn a_delete_tells_only_so_much_of_what_it_deletes() {
    let mut rig = filled();
    rig.put(b"k\x06", &vec![6; VALUE_BYTES]);
    rig.put(b"k\x07", &vec![7; VALUE_BYTES]);
    let telling = DeleteRangeRequest {
        prev_kv: true,
        ..delete(b"k", b"l")
    };
    assert!(is_refused(
        &mut rig,
        vec![written(), Request::RequestDeleteRange(telling.clone())]
    ));
    let alone = rig.apply(&[Command::Delete(telling)]).pop();
    assert_eq!(alone, Some(Answer::Delete(Err(Refusal::AnswerTooLong))));
    assert_eq!(rig.delete(b"k", b"l").deleted, 8);
}
