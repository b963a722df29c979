//! A write whose response would exceed the size limit is rejected without effect.

use super::fixture::{Command, Fixture, Outcome};
use crate::kv::Rejection;
use crate::kv::testing::{delete, put, range, txn};
use protocol::etcdserverpb::range_request::SortTarget;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp};

const VALUE_BYTES: usize = 1 << 20;

/// Six keys of 1 MiB each.
fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    for key in 0..6_u8 {
        fixture.put(&[b'k', key], &vec![key; VALUE_BYTES]);
    }
    fixture
}

fn everything() -> RangeRequest {
    range(b"k", b"l")
}

/// Runs the operations in one transaction and returns whether it was rejected without effect.
fn is_rejected(fixture: &mut Fixture, operations: Vec<Request>) -> bool {
    let before = fixture.published.revision();
    let op = |request| RequestOp {
        request: Some(request),
    };
    match fixture.txn(txn(
        vec![],
        operations.into_iter().map(op).collect(),
        vec![],
    )) {
        Ok(_) => false,
        Err(rejection) => {
            assert_eq!(rejection, Rejection::ResponseTooLarge);
            assert_eq!(fixture.published.revision(), before, "nothing was changed");
            true
        }
    }
}

fn written() -> Request {
    Request::RequestPut(put(b"other", b"value"))
}

#[test]
fn txn_with_many_large_ranges_is_rejected() {
    let mut fixture = filled();
    let mut operations = vec![written()];
    operations.extend((0..127).map(|_| Request::RequestRange(everything())));
    assert!(is_rejected(&mut fixture, operations.clone()));
    assert!(
        fixture
            .range(&range(b"other", b""))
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
    assert!(!is_rejected(&mut fixture, counted.collect()));
    let one = vec![written(), Request::RequestRange(everything())];
    assert!(!is_rejected(&mut fixture, one), "six fit");
}

#[test]
fn single_key_reads_count_toward_limit() {
    let mut fixture = filled();
    let one = || Request::RequestRange(range(&[b'k', 1], b""));
    let reading = |count: usize| {
        let mut operations = vec![written()];
        operations.extend((0..count).map(|_| one()));
        operations
    };
    assert!(!is_rejected(&mut fixture, reading(7)));
    assert!(is_rejected(&mut fixture, reading(8)));
}

#[test]
fn own_writes_count_toward_limit() {
    let mut fixture = Fixture::new();
    let reading = |count: usize| {
        let mut operations = vec![Request::RequestPut(put(b"k", &vec![0; VALUE_BYTES]))];
        operations.extend((0..count).map(|_| Request::RequestRange(everything())));
        operations
    };
    assert!(is_rejected(&mut fixture, reading(8)));
    assert!(!is_rejected(&mut fixture, reading(7)));
}

#[test]
fn delete_can_pull_keys_into_limited_range() {
    let mut fixture = filled();
    fixture.put(b"k\x06", &vec![6; VALUE_BYTES]);
    fixture.put(b"k\x07", &vec![7; VALUE_BYTES]);
    let limited = RangeRequest {
        limit: 1,
        ..everything()
    };
    let reading = vec![written(), Request::RequestRange(limited.clone())];
    assert!(!is_rejected(&mut fixture, reading));
    let deleting = vec![
        Request::RequestDeleteRange(delete(b"k\x00", b"")),
        Request::RequestRange(limited),
    ];
    assert!(is_rejected(&mut fixture, deleting));
}

#[test]
fn range_after_put_is_bounded_by_its_options() {
    let mut fixture = filled();
    for key in 6..9_u8 {
        fixture.put(&[b'k', key], &vec![key; VALUE_BYTES]);
    }
    let mut reading = |range: RangeRequest| {
        let own = Request::RequestPut(put(b"kk", b"value"));
        is_rejected(&mut fixture, vec![own, Request::RequestRange(range)])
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
    // The put could pull any key into these results.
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
fn delete_with_large_prev_kvs_is_rejected() {
    let mut fixture = filled();
    fixture.put(b"k\x06", &vec![6; VALUE_BYTES]);
    fixture.put(b"k\x07", &vec![7; VALUE_BYTES]);
    let with_prev_kv = DeleteRangeRequest {
        prev_kv: true,
        ..delete(b"k", b"l")
    };
    assert!(is_rejected(
        &mut fixture,
        vec![written(), Request::RequestDeleteRange(with_prev_kv.clone())]
    ));
    let alone = fixture.apply(&[Command::Delete(with_prev_kv)]).pop();
    assert_eq!(
        alone,
        Some(Outcome::Delete(Err(Rejection::ResponseTooLarge)))
    );
    assert_eq!(fixture.delete(b"k", b"l").deleted, 8);
}
