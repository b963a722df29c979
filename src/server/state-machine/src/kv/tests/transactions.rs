//! Transaction semantics.

use super::fixture::Fixture;
use crate::kv::Rejection;
use crate::kv::testing::{compare, copy, delete, op, put, range, txn};
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::response_op::Response;
use protocol::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnResponse,
};

fn succeeded(fixture: &mut Fixture, compares: Vec<Compare>) -> bool {
    fixture
        .txn(txn(compares, vec![], vec![]))
        .expect("a transaction")
        .succeeded
}

fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().expect("a header").revision
}

fn response(result: &TxnResponse, at: usize) -> &Response {
    result.responses[at].response.as_ref().expect("a response")
}

#[test]
fn missing_key_compares_as_zero_except_by_value() {
    let mut fixture = Fixture::new();
    use CompareResult::*;
    let cases = [
        (Equal, TargetUnion::Version(0), true),
        (Greater, TargetUnion::Version(0), false),
        (Less, TargetUnion::CreateRevision(1), true),
        (NotEqual, TargetUnion::ModRevision(0), false),
        (Equal, TargetUnion::Lease(0), true),
        (Equal, TargetUnion::Value(copy(b"")), false),
        (NotEqual, TargetUnion::Value(copy(b"x")), false),
    ];
    for (result, operand, expected) in cases {
        let one = compare(b"missing", result, operand.clone());
        assert_eq!(
            succeeded(&mut fixture, vec![one.clone()]),
            expected,
            "{result:?} {operand:?}"
        );
        let ranged = Compare {
            range_end: copy(b"n"),
            ..one
        };
        assert_eq!(
            succeeded(&mut fixture, vec![ranged]),
            expected,
            "empty range: {result:?} {operand:?}"
        );
    }
}

#[test]
fn comparisons_see_every_field() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"old");
    fixture.put(b"k", b"new");
    use CompareResult::*;
    let cases = [
        (Equal, TargetUnion::Version(2)),
        (Equal, TargetUnion::CreateRevision(2)),
        (Equal, TargetUnion::ModRevision(3)),
        (Equal, TargetUnion::Value(copy(b"new"))),
        (Less, TargetUnion::Value(copy(b"newer"))),
        (Greater, TargetUnion::Value(copy(b"neW"))),
        (NotEqual, TargetUnion::ModRevision(2)),
        (Equal, TargetUnion::Lease(0)),
    ];
    for (result, operand) in cases {
        assert!(
            succeeded(&mut fixture, vec![compare(b"k", result, operand.clone())]),
            "{result:?} {operand:?}"
        );
    }
    let none = Compare {
        target_union: None,
        ..compare(b"k", Greater, TargetUnion::Version(9))
    };
    assert!(
        succeeded(&mut fixture, vec![none.clone()]),
        "no operand is zero"
    );
    let other = Compare {
        target: CompareTarget::Mod as i32,
        ..compare(b"k", Greater, TargetUnion::Version(9))
    };
    assert!(
        succeeded(&mut fixture, vec![other]),
        "an operand of another kind is zero"
    );
    let unknown = Compare { result: 9, ..none };
    assert!(
        succeeded(&mut fixture, vec![unknown]),
        "an unknown result passes"
    );
}

#[test]
fn range_comparison_must_hold_for_all_keys() {
    let mut fixture = Fixture::new();
    fixture.put(b"a", b"1");
    fixture.put(b"b", b"2");
    let above = |version| Compare {
        range_end: copy(b"z"),
        ..compare(b"a", CompareResult::Greater, TargetUnion::Version(version))
    };
    assert!(succeeded(&mut fixture, vec![above(0)]));
    fixture.put(b"b", b"3");
    assert!(!succeeded(&mut fixture, vec![above(1)]), "one of two");
    let no_end = Compare {
        range_end: copy(b"\0"),
        ..compare(b"b", CompareResult::Equal, TargetUnion::Value(copy(b"3")))
    };
    assert!(succeeded(&mut fixture, vec![no_end]));
}

#[test]
fn txn_uses_at_most_one_revision() {
    let mut fixture = Fixture::new();
    let result = fixture
        .txn(txn(
            vec![],
            vec![
                op(put(b"a", b"1")),
                op(put(b"b", b"2")),
                op(range(b"a", b"z")),
            ],
            vec![],
        ))
        .expect("a transaction");
    assert_eq!(revision(&result.header), 2);
    let Response::ResponseRange(read) = response(&result, 2) else {
        panic!("not a range")
    };
    assert_eq!(
        (read.count, revision(&read.header)),
        (2, 2),
        "a read sees the changes before it"
    );
    assert!(read.kvs.iter().all(|kv| kv.mod_revision == 2));
    let result = fixture
        .txn(txn(
            vec![],
            vec![op(range(b"a", b"")), op(delete(b"x", b""))],
            vec![],
        ))
        .expect("a transaction");
    assert_eq!(revision(&result.header), 2, "no change, no revision");
    fixture.check();
}

#[test]
fn inner_headers_hold_the_revision_so_far() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"v");
    let inner = txn(vec![], vec![op(range(b"k", b""))], vec![]);
    let ops = vec![
        op(range(b"k", b"")),
        op(delete(b"x", b"")),
        op(put(b"a", b"")),
        op(delete(b"x", b"")),
        op(inner),
    ];
    let result = fixture
        .txn(txn(vec![], ops, vec![]))
        .expect("a transaction");
    let headers: Vec<_> = result
        .responses
        .iter()
        .map(|op| match op.response.as_ref().expect("a response") {
            Response::ResponseRange(response) => response.header,
            Response::ResponsePut(response) => response.header,
            Response::ResponseDeleteRange(response) => response.header,
            Response::ResponseTxn(response) => response.header,
        })
        .map(|header| header.expect("a header").revision)
        .collect();
    assert_eq!(
        headers,
        [2, 2, 3, 3, 0],
        "a nested transaction has an empty header"
    );
}

#[test]
fn nested_comparisons_see_state_before_txn() {
    let mut fixture = Fixture::new();
    let inner = txn(
        vec![compare(b"a", CompareResult::Equal, TargetUnion::Version(0))],
        vec![op(put(b"inner", b"then"))],
        vec![op(put(b"inner", b"else"))],
    );
    fixture
        .txn(txn(vec![], vec![op(put(b"a", b"1")), op(inner)], vec![]))
        .expect("a transaction");
    let read = fixture.range(&range(b"inner", b"")).expect("a range");
    assert_eq!(read.kvs[0].value, "then");
}

#[test]
fn rejected_txn_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"1");
    fixture.put(b"k", b"2");
    fixture.compact(3).expect("compact");
    let at = |revision| {
        op(RangeRequest {
            revision,
            ..range(b"k", b"")
        })
    };
    let kept = op(PutRequest {
        ignore_value: true,
        ..put(b"missing", b"")
    });
    let on_lease = op(PutRequest {
        lease: 7,
        ..put(b"l", b"")
    });
    let cases: Vec<(Vec<RequestOp>, Rejection)> = vec![
        (vec![at(2)], Rejection::Compacted),
        (vec![at(4)], Rejection::FutureRevision),
        (vec![kept.clone()], Rejection::KeyNotFound),
        (vec![on_lease.clone()], Rejection::LeaseNotFound),
        (vec![at(4), on_lease], Rejection::LeaseNotFound),
        (
            vec![
                op(txn(vec![], vec![], vec![])),
                op(txn(vec![], vec![kept.clone()], vec![])),
            ],
            Rejection::KeyNotFound,
        ),
        (vec![op(put(b"w", b"2"))], Rejection::DuplicateKey),
        (vec![RequestOp { request: None }], Rejection::KeyNotFound),
    ];
    for (ops, rejection) in cases {
        let ops = [vec![op(put(b"w", b"1"))], ops].concat();
        assert_eq!(
            fixture.txn(txn(vec![], ops.clone(), vec![])),
            Err(rejection),
            "{ops:?}"
        );
        assert_eq!(fixture.range(&range(b"w", b"")).expect("a range").count, 0);
        assert_eq!(fixture.published.revision(), 3);
        fixture.check();
    }
    let elsewhere = txn(vec![], vec![op(put(b"w", b"1"))], vec![kept]);
    assert!(
        fixture.txn(elsewhere).is_ok(),
        "the branch not taken cannot cause a rejection"
    );
}

#[test]
fn txn_cannot_read_at_its_own_revision() {
    let mut fixture = Fixture::new();
    let ops = vec![
        op(put(b"k", b"v")),
        op(RangeRequest {
            revision: 2,
            ..range(b"k", b"")
        }),
    ];
    assert_eq!(
        fixture.txn(txn(vec![], ops, vec![])),
        Err(Rejection::FutureRevision)
    );
    let ops = vec![
        op(put(b"k", b"v")),
        op(RangeRequest {
            revision: 1,
            ..range(b"k", b"")
        }),
    ];
    let result = fixture
        .txn(txn(vec![], ops, vec![]))
        .expect("a transaction");
    let Response::ResponseRange(read) = response(&result, 1) else {
        panic!("not a range")
    };
    assert_eq!(
        (read.count, revision(&read.header)),
        (0, 2),
        "a historical read does not see the put"
    );
}

#[test]
fn read_only_txn_matches_logged_txn() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"v");
    let exists = compare(b"k", CompareResult::Greater, TargetUnion::Version(0));
    let request = txn(
        vec![exists],
        vec![op(range(b"k", b"")), op(range(b"x", b""))],
        vec![],
    );
    let read = fixture.txn_read(&request);
    assert_eq!(read, fixture.txn(request));
    assert_eq!(revision(&read.expect("a transaction").header), 2);
    let future = txn(
        vec![],
        vec![op(RangeRequest {
            revision: 9,
            ..range(b"k", b"")
        })],
        vec![],
    );
    assert_eq!(fixture.txn_read(&future), Err(Rejection::FutureRevision));
}

#[test]
#[should_panic(expected = "goes through the log")]
fn txn_read_panics_on_write() {
    let _ = Fixture::new().txn_read(&txn(vec![], vec![op(put(b"k", b"v"))], vec![]));
}

#[test]
fn negative_revision_in_txn_counts_as_compacted() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"v");
    let below = txn(
        vec![],
        vec![op(RangeRequest {
            revision: -1,
            ..range(b"k", b"")
        })],
        vec![],
    );
    assert!(
        fixture.txn(below.clone()).is_ok(),
        "nothing is compacted yet"
    );
    fixture.compact(0).expect("compact");
    assert_eq!(fixture.txn(below.clone()), Err(Rejection::Compacted));
    assert_eq!(fixture.txn_read(&below), Err(Rejection::Compacted));
    let alone = RangeRequest {
        revision: -1,
        ..range(b"k", b"")
    };
    assert_eq!(fixture.range(&alone).expect("a range").count, 1);
}
