//! Labels, deadlines, and the pace of the sweep.

use super::fixture::{Command, Fixture, Outcome};
use super::meter;
use crate::kv::testing::{self, op};
use crate::kv::*;
use protocol::etcdserverpb::compare::CompareResult;
use protocol::etcdserverpb::{Compare, PutRequest};
use protocol::placement::internal::v1::put_options::Deadline::{
    self as Wanted, DueAfterMs, ExpireAfterMs, KeepDeadline,
};
use protocol::placement::internal::v1::{CountOperand, PutOptions};

fn labeled(key: &str, labels: &[(&str, &str)], deadline: Option<Wanted>) -> PutRequest {
    let labels = encode_labels(labels.iter().copied()).unwrap();
    PutRequest {
        options: Some(PutOptions {
            labels,
            keep_labels: false,
            deadline,
        }),
        ..testing::put(key.as_bytes(), b"value")
    }
}

fn keeping(key: &str, deadline: Option<Wanted>) -> PutRequest {
    PutRequest {
        options: Some(PutOptions {
            labels: Bytes::new(),
            keep_labels: true,
            deadline,
        }),
        ignore_value: true,
        ignore_lease: true,
        ..testing::put(key.as_bytes(), b"")
    }
}

fn put_at(fixture: &mut Fixture, time_ms: u64, request: PutRequest) -> Result<(), Rejection> {
    fixture.store.set_time(time_ms);
    match fixture.apply(&[Command::Put(request)]).pop() {
        Some(Outcome::Put(result)) => result.map(drop),
        other => panic!("{other:?}"),
    }
}

fn overdue(fixture: &Fixture, time_ms: u64) -> Option<Overdue> {
    let schedule = &fixture.published.deadlines;
    schedule.overdue(&fixture.stores.state, time_ms, 2).unwrap()
}

fn apply_at(fixture: &mut Fixture, time_ms: u64, overdue: &Overdue) {
    fixture.store.set_time(time_ms);
    fixture.commit(|store, leases, batch| store.expire(&overdue.command, leases, batch).unwrap());
    fixture.check();
}

/// Acts as the leader does at `time_ms`.
fn expire_at(fixture: &mut Fixture, time_ms: u64) {
    for _ in 0..100 {
        let Some(overdue) = overdue(fixture, time_ms) else {
            return;
        };
        apply_at(fixture, time_ms, &overdue);
    }
    panic!("the expiry does not end");
}

fn keys(fixture: &Fixture, prefix: &str, label: Option<(&str, &str)>) -> Vec<String> {
    let request = PageRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix.as_bytes()),
        keys_max: 1000,
        bytes_max: usize::MAX,
        label: label.map(|(name, value)| Label::new(name, value).unwrap()),
        ..PageRequest::default()
    };
    let page = fixture
        .published
        .page(&fixture.stores.state.view(), &request)
        .unwrap();
    page.kvs
        .iter()
        .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
        .collect()
}

const ANN: (&str, &str) = ("user", "ann");
const DUE: Option<(&str, &str)> = Some(("due", "true"));

#[test]
fn keys_expire_or_become_due_at_their_deadline_and_not_before() {
    let mut fixture = Fixture::new();
    fixture.raise_format();
    for (key, deadline) in [
        ("k3", ExpireAfterMs(50)),
        ("k1", DueAfterMs(50)),
        ("k2", ExpireAfterMs(49)),
        ("k4", ExpireAfterMs(51)),
    ] {
        put_at(&mut fixture, 100, labeled(key, &[ANN], Some(deadline))).unwrap();
    }
    expire_at(&mut fixture, 148);
    assert_eq!(keys(&fixture, "k", Some(ANN)), ["k1", "k2", "k3", "k4"]);
    let mut fixture = fixture.reopen();
    expire_at(&mut fixture, 150);
    assert_eq!(keys(&fixture, "k", Some(ANN)), ["k1", "k4"]);
    assert_eq!(keys(&fixture, "k", DUE), ["k1"]);
    expire_at(&mut fixture, 1 << 40);
    let found = fixture.range(&testing::range(b"k", b"l")).unwrap().kvs;
    assert!(
        matches!(&found[..], [due] if due.value == "value" && due.version == 2 && due.attributes.is_none())
    );
    fixture.compact(fixture.store.revision()).unwrap();
    fixture.housekeep_fully();
    fixture.check();
}

#[test]
fn a_key_that_is_rewritten_after_the_decision_is_not_touched() {
    for rewrite in [
        testing::put(b"k", b"plain"),
        keeping("k", Some(ExpireAfterMs(1000))),
        keeping("k", None),
    ] {
        let mut fixture = Fixture::new();
        put_at(
            &mut fixture,
            100,
            labeled("k", &[], Some(ExpireAfterMs(10))),
        )
        .unwrap();
        let decided = overdue(&fixture, 120).unwrap();
        put_at(&mut fixture, 121, rewrite).unwrap();
        let revision = fixture.store.revision();
        apply_at(&mut fixture, 122, &decided);
        assert_eq!(fixture.store.revision(), revision);
    }
}

#[test]
fn a_deadline_before_the_last_scan_is_found() {
    let mut fixture = Fixture::new();
    assert!(overdue(&fixture, 500).is_none());
    put_at(&mut fixture, 100, labeled("k", &[], Some(ExpireAfterMs(0)))).unwrap();
    assert_eq!(overdue(&fixture, 501).unwrap().time_ms, 100);
}

#[test]
fn only_a_kept_deadline_keeps_the_label_due() {
    let mut fixture = Fixture::new();
    put_at(&mut fixture, 1, labeled("k", &[ANN], Some(DueAfterMs(0)))).unwrap();
    expire_at(&mut fixture, 1);
    put_at(&mut fixture, 2, keeping("k", Some(KeepDeadline(true)))).unwrap();
    assert_eq!(keys(&fixture, "k", DUE), ["k"]);
    put_at(&mut fixture, 3, keeping("k", Some(DueAfterMs(9)))).unwrap();
    assert!(keys(&fixture, "k", DUE).is_empty());
    assert_eq!(keys(&fixture, "k", Some(ANN)), ["k"]);
    fixture.put(b"k", b"through etcd's API");
    assert!(keys(&fixture, "k", Some(ANN)).is_empty());
    assert_eq!(fixture.published.deadlines.count(), 0);
    fixture.check();
}

#[test]
fn a_search_reads_only_what_it_returns() {
    let mut fixture = Fixture::new();
    for number in 0..200 {
        let user = ["ann", "an", "anna", ""][usize::from(number % 100 != 0) * (1 + number % 3)];
        put_at(
            &mut fixture,
            1,
            labeled(&format!("s/{number}"), &[("user", user)], None),
        )
        .unwrap();
    }
    put_at(&mut fixture, 1, labeled("t/1", &[ANN], None)).unwrap();
    let rows = meter::rows(|| keys(&fixture, "s/", Some(ANN)));
    assert_eq!(keys(&fixture, "s/", Some(ANN)), ["s/0", "s/100"]);
    assert!(rows < 10, "{rows}");
    assert_eq!(keys(&fixture, "", Some(ANN)).len(), 3);
    fixture.delete(b"s/", b"s0");
    fixture.check();
}

#[test]
fn a_count_limits_a_tenant() {
    for label in [Bytes::new(), encode_labels([ANN]).unwrap()] {
        let mut fixture = Fixture::new();
        let below = |keys| Compare {
            result: CompareResult::Less.into(),
            key: "s/".into(),
            range_end: "s0".into(),
            count: Some(CountOperand {
                keys,
                label: label.clone(),
            }),
            ..Compare::default()
        };
        let add = |number: u8, keys| {
            testing::txn(
                vec![below(keys)],
                vec![op(labeled(&format!("s/{number}"), &[ANN], None))],
                vec![],
            )
        };
        let added = [1, 2, 3].map(|number| fixture.txn(add(number, 2)).unwrap().succeeded);
        assert_eq!(added, [true, true, false]);
        let refusal = fixture.txn(add(4, 100_001)).err();
        assert_eq!(
            refusal,
            (!label.is_empty()).then_some(Rejection::CountTooLarge)
        );
    }
}

#[test]
fn replayed_events_have_their_cause_and_their_labels() {
    let mut fixture = Fixture::new();
    put_at(
        &mut fixture,
        1,
        labeled("a", &[ANN], Some(ExpireAfterMs(1))),
    )
    .unwrap();
    put_at(&mut fixture, 1, labeled("b", &[ANN], None)).unwrap();
    fixture.put(b"b", b"");
    fixture.put(b"b", b"");
    expire_at(&mut fixture, 2);
    let label = Label::new("user", "ann").unwrap();
    let changes = |fixture: &Fixture| {
        let request = ReplayRequest {
            from: 0,
            revisions_max: 99,
            rows_max: 99,
            bytes_max: usize::MAX,
            revision_bytes_max: usize::MAX,
        };
        let replayed = replay(&fixture.stores.state.view(), &request, |_, _, _| {
            Interest::WithPrevious
        })
        .unwrap();
        let events = replayed
            .revisions
            .iter()
            .flat_map(|revision| revision.events());
        Vec::from_iter(events.map(|event| (event.label_change(&label), event.is_by_deadline())))
    };
    use LabelChange::{Labeled, Lost, Unknown, Unrelated};
    assert_eq!(
        changes(&fixture),
        [
            (Labeled, false),
            (Labeled, false),
            (Lost, false),
            (Unrelated, false),
            (Labeled, true)
        ]
    );
    fixture.compact(4).unwrap();
    assert_eq!(changes(&fixture)[0], (Unknown, false));
}

#[test]
fn the_sweep_keeps_pace_with_the_writes() {
    let mut fixture = Fixture::new();
    let rewrite = || {
        let puts = (0..20_u8).map(|key| op(testing::put(&[b'k', key], b"value")));
        testing::txn(vec![], puts.collect(), vec![])
    };
    fixture.txn(rewrite()).unwrap();
    let live = fixture.published.logical_bytes();
    for _ in 0..50 {
        fixture.txn(rewrite()).unwrap();
        fixture.compact(fixture.store.revision()).unwrap();
        for _ in 0..100 {
            if fixture.store.is_sweep_behind() {
                fixture.housekeep();
            }
        }
        assert!(fixture.published.logical_bytes() <= 4 * live);
    }
}
