//! Put, delete and compaction semantics.

use super::fixture::{Command, Fixture, Outcome};
use crate::kv::testing::{delete, put, range};
use crate::kv::{CURRENT, HISTORY, REVISION, Rejection};
use protocol::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

fn put_error(fixture: &mut Fixture, request: PutRequest) -> Option<Rejection> {
    match fixture.apply(&[Command::Put(request)]).pop() {
        Some(Outcome::Put(result)) => result.err(),
        other => panic!("put returned {other:?}"),
    }
}

#[test]
fn every_put_creates_a_revision_starting_at_two() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.put(b"k", b"v"), 2);
    assert_eq!(fixture.put(b"k", b"v"), 3);
    let kv = fixture
        .range(&range(b"k", b""))
        .expect("a range")
        .kvs
        .remove(0);
    assert_eq!(
        (kv.create_revision, kv.mod_revision, kv.version, kv.lease),
        (2, 3, 2, 0)
    );
}

#[test]
fn recreated_key_starts_at_version_one() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"v");
    fixture.put(b"k", b"v");
    assert_eq!(
        fixture.delete(b"k", b"").header.expect("a header").revision,
        4
    );
    fixture.put(b"k", b"w");
    let kv = fixture
        .range(&range(b"k", b""))
        .expect("a range")
        .kvs
        .remove(0);
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (5, 5, 1));
}

#[test]
fn empty_delete_creates_no_revision() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"v");
    let response = fixture.delete(b"x", b"z");
    assert_eq!(
        (
            response.deleted,
            response.header.expect("a header").revision
        ),
        (0, 2)
    );
    assert_eq!(fixture.put(b"k", b"v"), 3);
}

#[test]
fn range_delete_is_one_revision() {
    let mut fixture = Fixture::new();
    for key in [b"a", b"b", b"c", b"d"] {
        fixture.put(key, key);
    }
    let request = DeleteRangeRequest {
        prev_kv: true,
        ..delete(b"b", b"d")
    };
    let Some(Outcome::Delete(Ok(response))) = fixture.apply(&[Command::Delete(request)]).pop()
    else {
        panic!("rejected");
    };
    assert_eq!(
        (
            response.deleted,
            response.header.expect("a header").revision
        ),
        (2, 6)
    );
    let previous: Vec<_> = response
        .prev_kvs
        .iter()
        .map(|kv| (&kv.key[..], &kv.value[..], kv.mod_revision))
        .collect();
    assert_eq!(
        previous,
        [(&b"b"[..], &b"b"[..], 3), (&b"c"[..], &b"c"[..], 4)]
    );
    fixture.check();
}

#[test]
fn put_with_missing_key_or_lease_changes_nothing() {
    let mut fixture = Fixture::new();
    let keep_value = PutRequest {
        ignore_value: true,
        ..put(b"k", b"")
    };
    let keep_lease = PutRequest {
        ignore_lease: true,
        ..put(b"k", b"v")
    };
    assert_eq!(
        put_error(&mut fixture, keep_value.clone()),
        Some(Rejection::KeyNotFound)
    );
    assert_eq!(
        put_error(&mut fixture, keep_lease.clone()),
        Some(Rejection::KeyNotFound)
    );
    assert_eq!(
        put_error(
            &mut fixture,
            PutRequest {
                lease: 7,
                ..put(b"k", b"v")
            }
        ),
        Some(Rejection::LeaseNotFound)
    );
    let on_lease = PutRequest {
        lease: 7,
        ..keep_value.clone()
    };
    assert_eq!(
        put_error(&mut fixture, on_lease),
        Some(Rejection::LeaseNotFound),
        "the lease is looked up first"
    );
    assert_eq!(
        put_error(&mut fixture, put(b"", b"v")),
        Some(Rejection::EmptyKey),
        "the machine checks what reached the log"
    );
    assert_eq!(fixture.put(b"k", b"v"), 2, "rejections create no revision");
    assert_eq!(put_error(&mut fixture, keep_value), None);
    assert_eq!(put_error(&mut fixture, keep_lease), None);
    let kv = fixture
        .range(&range(b"k", b""))
        .expect("a range")
        .kvs
        .remove(0);
    assert_eq!((&kv.value[..], kv.version), (&b"v"[..], 3));
}

#[test]
fn put_returns_prev_kv_on_request() {
    let mut fixture = Fixture::new();
    let request = PutRequest {
        prev_kv: true,
        ..put(b"k", b"1")
    };
    let results = fixture.apply(&[
        Command::Put(request.clone()),
        Command::Put(request),
        Command::Put(put(b"k", b"3")),
    ]);
    let previous: Vec<_> = results
        .into_iter()
        .map(|result| match result {
            Outcome::Put(Ok(response)) => response.prev_kv.map(|kv| (kv.value, kv.version)),
            other => panic!("put returned {other:?}"),
        })
        .collect();
    assert_eq!(previous, [None, Some(("1".into(), 1)), None]);
}

#[test]
fn sweep_keeps_readable_versions() {
    let mut fixture = Fixture::new();
    for value in [b"1", b"2", b"3"] {
        fixture.put(b"k", value);
    }
    fixture.put(b"gone", b"x");
    fixture.delete(b"gone", b"");
    fixture.compact(6).expect("compact");
    assert_eq!(
        fixture.dump(HISTORY).len(),
        4,
        "nothing is gone before the sweep"
    );
    fixture.housekeep_fully();
    assert_eq!(fixture.dump(CURRENT).len(), 1);
    assert_eq!(
        fixture.dump(HISTORY).len(),
        1,
        "the tombstone at the compacted revision stays"
    );
    assert_eq!(fixture.dump(REVISION).len(), 2);
    fixture.put(b"k", b"4");
    fixture.compact(7).expect("compact");
    fixture.housekeep_fully();
    assert_eq!(
        (fixture.dump(HISTORY).len(), fixture.dump(REVISION).len()),
        (0, 1),
        "until the next one"
    );
    fixture.check();
}

#[test]
fn sweep_resumes_after_restart() {
    let mut fixture = Fixture::new();
    for n in 0..40_u8 {
        fixture.put(b"k", &[n]);
    }
    fixture.compact(41).expect("compact");
    assert!(fixture.housekeep() && fixture.housekeep());
    let left = fixture.dump(HISTORY).len();
    assert!(0 < left && left < 39, "two steps do not do everything");
    fixture = fixture.reopen();
    fixture.check();
    fixture.housekeep_fully();
    assert_eq!(fixture.dump(HISTORY).len(), 0);
    fixture.check();
}

#[test]
fn compaction_during_sweep_gets_its_own_sweep() {
    let mut fixture = Fixture::new();
    fixture.put(b"k", b"1");
    fixture.delete(b"k", b"");
    for n in 0..9_u8 {
        fixture.put(b"other", &[n]);
    }
    fixture.compact(3).expect("compact");
    assert!(fixture.housekeep(), "leaves the tombstone at 3");
    for revision in [8, 12] {
        fixture.compact(revision).expect("compact");
        assert!(fixture.housekeep());
    }
    fixture.housekeep_fully();
    assert_eq!(
        (fixture.dump(HISTORY).len(), fixture.dump(REVISION).len()),
        (0, 1)
    );
    fixture.check();
}

#[test]
fn compaction_mid_revision_leaves_no_tombstone() {
    let mut fixture = Fixture::new();
    for key in [b"a", b"b", b"c", b"d"] {
        fixture.put(key, key);
    }
    fixture.delete(b"a", b"e");
    fixture.compact(6).expect("compact");
    assert!(fixture.housekeep() && fixture.housekeep());
    fixture.put(b"x", b"x");
    fixture.compact(7).expect("compact");
    fixture.housekeep_fully();
    assert_eq!(
        (fixture.dump(HISTORY).len(), fixture.dump(REVISION).len()),
        (0, 1)
    );
    fixture.check();
}

#[tokio::test]
async fn swept_resolves_when_sweep_ends() {
    let mut fixture = Fixture::new();
    for n in 0..20_u8 {
        fixture.put(b"k", &[n]);
    }
    fixture.compact(20).expect("compact");
    assert!(fixture.housekeep());
    let mut waiting = Box::pin(fixture.published.swept(20));
    assert!(
        futures::poll!(waiting.as_mut()).is_pending(),
        "one step is not the sweep"
    );
    drop(waiting);
    fixture.housekeep_fully();
    let deadline = std::time::Duration::from_secs(10);
    tokio::time::timeout(deadline, fixture.published.swept(20))
        .await
        .expect("swept");
}

#[test]
fn counts_stay_exact_through_splits_and_drops() {
    let mut fixture = Fixture::new();
    let key = |n: u32| format!("k{:05}", (n * 7919) % 997).into_bytes();
    for n in 0..300 {
        fixture.put(&key(n), b"v");
        if n % 11 == 0 {
            fixture.housekeep();
        }
    }
    fixture.check();
    for n in 0..300_u32 {
        let from = key(n);
        let response = fixture
            .range(&RangeRequest {
                count_only: true,
                ..range(&from, b"k00500")
            })
            .expect("a range");
        let walked = fixture
            .range(&RangeRequest {
                sort_target: 3,
                ..range(&from, b"k00500")
            })
            .expect("a range");
        assert_eq!(response.count, walked.kvs.len() as i64);
    }
    fixture.delete(b"k00100", b"k00900");
    fixture.check();
    fixture.delete(b"\0", b"\0");
    fixture.check();
    assert_eq!(fixture.published.keys(), 0);
}

#[test]
fn buckets_stay_small_without_housekeeping() {
    let mut fixture = Fixture::new();
    for n in 0..200_u32 {
        fixture.put(&n.to_be_bytes(), b"v");
    }
    fixture.check();
    assert!(
        fixture.fullest_bucket() <= 8,
        "{}",
        fixture.fullest_bucket()
    );
    fixture.housekeep_fully();
    assert!(
        fixture.fullest_bucket() <= 4,
        "{}",
        fixture.fullest_bucket()
    );
    fixture.check();
}
