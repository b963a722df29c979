//! The cost of an operation, in rows visited, follows its range and not the rest of the store.

use super::fixture::{Command, Fixture};
use super::meter::{Metered, rows};
use crate::kv::PageRequest;
use crate::kv::resident::Resident;
use crate::kv::snapshot::Snapshot;
use crate::kv::testing::{compare, delete, op, put, range, txn};
use protocol::etcdserverpb::compare::{CompareResult, TargetUnion};
use protocol::etcdserverpb::range_request::{SortOrder, SortTarget};
use protocol::etcdserverpb::*;
use std::collections::BTreeSet;
use std::sync::Arc;

const LEASE: i64 = -1;

fn key(prefix: &str, number: usize) -> Vec<u8> {
    format!("{prefix}/{number:04}").into_bytes()
}

/// The first `limit` keys under `m/`.
fn first(limit: i64, revision: i64) -> RangeRequest {
    RangeRequest {
        limit,
        revision,
        ..range(b"m/", b"m0")
    }
}

/// A store whose resident log holds everything that a test does.
struct Scene {
    fixture: Fixture,
    deleted: BTreeSet<Vec<u8>>,
}

impl Scene {
    /// Starts with `keys` keys under `m/`.
    fn new(keys: usize) -> Scene {
        let mut fixture = Fixture::new();
        fixture.store.resident = Arc::new(Resident::new(1, usize::MAX));
        let mut scene = Scene {
            fixture,
            deleted: BTreeSet::new(),
        };
        scene.put((0..keys).map(|number| key("m", number)));
        scene
    }

    fn put(&mut self, keys: impl IntoIterator<Item = Vec<u8>>) {
        let puts = keys.into_iter().map(|key| Command::Put(put(&key, b"v")));
        self.fixture.apply(&puts.collect::<Vec<_>>());
        self.fixture.housekeep_fully();
    }

    fn delete(&mut self, keys: impl IntoIterator<Item = Vec<u8>>) {
        let mut deletes = Vec::new();
        for key in keys {
            deletes.push(Command::Delete(delete(&key, b"")));
            self.deleted.insert(key);
        }
        self.fixture.apply(&deletes);
    }

    fn put_leased(&mut self, lease: i64, keys: &[Vec<u8>]) {
        self.fixture.commit(|store, leases, batch| {
            leases.grant(lease, 60, 1, batch).expect("a new lease");
            for key in keys {
                let request = PutRequest {
                    lease,
                    ..put(key, b"v")
                };
                store
                    .put(&request, leases, batch)
                    .expect("put")
                    .expect("accepted");
            }
        });
    }

    fn revision(&self) -> i64 {
        self.fixture.published.revision()
    }

    fn view(&self) -> Metered<'_> {
        Metered {
            view: self.fixture.stores.state.view(),
            deleted: &self.deleted,
        }
    }

    /// The response, and the rows visited for it.
    fn read(&self, request: &RangeRequest) -> (RangeResponse, usize) {
        let (reader, mut response) = (&self.fixture.published, None);
        let rows = rows(|| response = reader.range(&self.view(), request, usize::MAX).ok());
        (response.expect("a response"), rows)
    }
}

/// What fills the store on both sides of `m/`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Surroundings {
    Keys,
    History,
    DeletedKeys,
    Leases,
}

fn surround(scene: &mut Scene, surroundings: Surroundings, size: usize) {
    let keys = || (0..size).flat_map(|number| [key("a", number), key("z", number)]);
    match surroundings {
        Surroundings::Keys => scene.put(keys()),
        Surroundings::History => scene.put((0..size).flat_map(|_| [key("a", 0), key("z", 0)])),
        Surroundings::DeletedKeys => {
            scene.put(keys());
            scene.delete(keys());
        }
        Surroundings::Leases => {
            for (lease, key) in (1..).zip(keys()) {
                scene.put_leased(lease, &[key]);
            }
        }
    }
}

fn read_costs(scene: &Scene, old: i64) -> Vec<(String, usize)> {
    let reader = &scene.fixture.published;
    let mut costs = Vec::new();
    for (when, revision) in [("latest", 0), ("old", old)] {
        let (page, one) = (
            first(5, revision),
            RangeRequest {
                revision,
                ..range(&key("m", 3), b"")
            },
        );
        let requests = [
            ("get", one.clone()),
            (
                "exists",
                RangeRequest {
                    count_only: true,
                    ..one
                },
            ),
            ("whole range", first(0, revision)),
            ("page", page.clone()),
            (
                "count",
                RangeRequest {
                    count_only: true,
                    ..page.clone()
                },
            ),
            (
                "descending",
                RangeRequest {
                    sort_order: SortOrder::Descend as i32,
                    ..page.clone()
                },
            ),
            (
                "sorted",
                RangeRequest {
                    sort_target: SortTarget::Mod as i32,
                    ..page.clone()
                },
            ),
            (
                "filtered",
                RangeRequest {
                    min_mod_revision: 5,
                    ..page.clone()
                },
            ),
        ];
        for (name, request) in requests {
            costs.push((format!("{when} {name}"), scene.read(&request).1));
        }
        let transaction = txn(vec![all_exist()], vec![op(page.clone())], vec![]);
        let read = || {
            reader
                .txn_read(&scene.view(), &transaction, usize::MAX)
                .expect("a response")
        };
        costs.push((format!("{when} transaction"), rows(read)));
        let request = PageRequest {
            key: page.key,
            range_end: page.range_end,
            revision,
            keys_max: 5,
            bytes_max: usize::MAX,
            ..PageRequest::default()
        };
        let read = || reader.page(&scene.view(), &request).expect("a page");
        costs.push((format!("{when} uncounted page"), rows(read)));
    }
    costs
}

fn all_exist() -> Compare {
    Compare {
        range_end: first(0, 0).range_end,
        ..compare(b"m/", CompareResult::Greater, TargetUnion::Version(0))
    }
}

fn write_costs(fixture: &mut Fixture, old: i64) -> Vec<(String, usize)> {
    let operations = vec![op(put(b"m/txn", b"v")), op(first(5, 0))];
    let commands = [
        ("create", Command::Put(put(b"m/new", b"v"))),
        ("overwrite", Command::Put(put(&key("m", 5), b"v"))),
        (
            "transaction",
            Command::Txn(txn(vec![all_exist()], operations, vec![])),
        ),
        ("delete", Command::Delete(delete(&key("m", 6), b""))),
        (
            "delete range",
            Command::Delete(delete(&key("m", 10), &key("m", 20))),
        ),
        ("compact", Command::Compact(old)),
    ];
    let cost = |(name, command): (&str, _)| (name.to_owned(), rows(|| fixture.apply(&[command])));
    let mut costs = commands.map(cost).to_vec();
    let revoke = || {
        fixture.commit(|store, leases, batch| {
            let keys = leases.attached(LEASE, batch).expect("the keys");
            store.delete_keys(&keys, leases, batch).expect("delete");
            leases.end(LEASE, false, batch).expect("end the lease");
        });
    };
    costs.push(("revoke".to_owned(), rows(revoke)));
    costs
}

fn costs(surroundings: Surroundings, size: usize) -> Vec<(String, usize)> {
    let mut scene = Scene::new(100);
    let old = scene.revision();
    scene.put_leased(LEASE, &[key("m", 2), key("m", 3)]);
    scene.delete([key("m", 4)]);
    surround(&mut scene, surroundings, size);
    if surroundings == Surroundings::DeletedKeys {
        // A count looks for the first key after its range, and steps over the deleted keys there once.
        scene.read(&first(1, 0));
        scene.put([key("m", 0)]);
    }
    let mut costs = read_costs(&scene, old);
    costs.extend(write_costs(&mut scene.fixture, old));
    costs
}

#[test]
fn cost_does_not_grow_with_the_rest_of_the_store() {
    use Surroundings::*;
    let mut grown = Vec::new();
    for surroundings in [Keys, History, DeletedKeys, Leases] {
        let both = costs(surroundings, 10)
            .into_iter()
            .zip(costs(surroundings, 100));
        for ((name, small), (_, large)) in both {
            assert!(small > 0 || name == "compact", "{name} is not metered");
            // Bucket boundaries move a little with the surroundings.
            if large > small + small / 10 + 4 {
                grown.push(format!("{name} among {surroundings:?}: {small} -> {large}"));
            }
        }
    }
    assert!(grown.is_empty(), "{grown:#?}");
}

#[test]
fn paginated_list_under_writes_costs_little_more_than_at_the_latest_revision() {
    let mut scene = Scene::new(200);
    let mut request = first(10, scene.revision());
    for page in 0..20 {
        let fresh = |prefix| (0..10).map(move |number| key(prefix, page * 10 + number));
        scene.put((0..10).map(|number| key("m", (page * 37 + number * 19) % 200)));
        scene.put(fresh("z").chain([key("m/new", page)]));
        scene.delete([key("m", 199 - page * 7)]);
        let (response, old) = scene.read(&request);
        let expected: Vec<_> = fresh("m").collect();
        let keys: Vec<_> = response.kvs.iter().map(|kv| kv.key.to_vec()).collect();
        assert_eq!((&keys, response.count), (&expected, 200 - 10 * page as i64));
        let (_, latest) = scene.read(&RangeRequest {
            revision: 0,
            ..request.clone()
        });
        assert!(old <= latest + 45, "page {page}: {old} and {latest} rows");
        request.key = [&keys[9][..], &[0]].concat().into();
    }
}

#[test]
fn old_page_steps_through_the_history_once() {
    let mut scene = Scene::new(50);
    let old = scene.revision();
    scene.put((0..50).map(|number| key("m", number)));
    // Per key: its latest version, its old version, and one step to the next key.
    let (_, once) = scene.read(&first(0, old));
    assert!(once <= 3 * 50 + 5, "{once}");
    // Any number of later versions adds one seek.
    scene.put((0..500).map(|number| key("m", number % 50)));
    let (_, often) = scene.read(&first(0, old));
    assert!(often <= once + 50, "{often}");
}

#[test]
fn old_count_reads_only_the_changes_from_before_a_restart() {
    let mut scene = Scene::new(200);
    let request = first(1, scene.revision());
    scene.delete([key("m", 100)]);
    scene.fixture = scene.fixture.reopen();
    scene.put([key("m", 200), key("m", 201)]);
    let (_, before) = scene.read(&request);
    scene.put((0..100).map(|_| key("m", 50)));
    scene
        .fixture
        .commit(|store, _, batch| store.skip_to(1_000_000, batch));
    let (response, after) = scene.read(&request);
    assert_eq!(response.count, 200);
    assert!(after <= before, "{before} -> {after}");
}

#[test]
fn head_of_a_queue_costs_the_same_however_many_items_have_passed() {
    for backlog in [0, 3] {
        let mut scene = Scene::new(backlog);
        for turn in 0..100 {
            scene.put([key("m", backlog + turn)]);
            let (response, rows) = scene.read(&first(1, 0));
            assert_eq!(response.kvs[0].key, key("m", turn));
            scene.delete([key("m", turn)]);
            let (response, rows_after) = scene.read(&first(1, 0));
            assert_eq!(response.count, backlog as i64);
            assert!(
                rows.max(rows_after) <= 16,
                "turn {turn}: {rows}, {rows_after}"
            );
        }
        // An item may still appear among the deleted ones.
        scene.put([key("m", 7)]);
        assert_eq!(scene.read(&first(1, 0)).0.kvs[0].key, key("m", 7));
    }
}

#[test]
fn range_in_a_write_costs_the_same_however_many_locks_were_released() {
    let oldest = RangeRequest {
        sort_target: SortTarget::Create.into(),
        ..first(1, 0)
    };
    let count = RangeRequest {
        count_only: true,
        ..first(0, 0)
    };
    for request in [oldest, count, first(0, 0)] {
        let mut scene = Scene::new(0);
        for turn in 0..100 {
            let own = key("m", turn * 37 % 100);
            let lock = txn(
                vec![],
                vec![op(put(&own, b"")), op(request.clone())],
                vec![],
            );
            scene.fixture.txn(lock).expect("accepted");
            let view = scene.view();
            let snapshot = Snapshot {
                writer: Some(scene.fixture.store.caches()),
                ..Snapshot::open(&view).expect("open")
            };
            let rows = rows(|| {
                let response = crate::kv::range::range(&snapshot, &request, &mut { usize::MAX });
                assert_eq!(response.expect("a response").count, 1);
            });
            assert!(rows <= 2, "turn {turn} of {request:?}: {rows}");
            scene.delete([own]);
        }
    }
}

#[test]
fn adjacent_creations_share_one_write_of_their_count() {
    let cost = |keys| {
        let puts = (0..keys).map(|number| op(put(&key("m", number), b"v")));
        let request = txn(vec![], puts.collect(), vec![]);
        rows(|| Fixture::new().txn(request))
    };
    assert_eq!(cost(8), cost(1));
}

#[test]
fn count_in_a_transaction_includes_the_keys_it_created() {
    let mut scene = Scene::new(20);
    let operations = vec![op(put(b"m/0010/new", b"v")), op(first(1, 0))];
    let response = scene.fixture.txn(txn(vec![], operations, vec![]));
    match &response.expect("accepted").responses[1].response {
        Some(response_op::Response::ResponseRange(range)) => assert_eq!(range.count, 21),
        other => panic!("{other:?}"),
    }
}

#[test]
fn page_costs_the_same_however_many_keys_follow_it() {
    let cost = |keys: usize| {
        let mut scene = Scene::new(keys);
        scene.read(&first(5, 0));
        scene.put([key("m/new", 0)]);
        scene.delete([key("m", keys - 1), key("m", keys - 2)]);
        let (response, rows) = scene.read(&RangeRequest {
            key: key("m", 20).into(),
            ..first(5, 0)
        });
        assert_eq!(response.count, keys as i64 - 21);
        rows
    };
    let (short, long) = (cost(60), cost(600));
    assert!(long <= short + 4, "{short} -> {long}");
}

#[test]
fn older_view_corrects_the_subtotals_of_a_newer_one() {
    let mut scene = Scene::new(60);
    let older = scene.fixture.stores.state.view();
    scene.put((60..70).map(|number| key("m", number)));
    assert_eq!(scene.read(&first(1, 0)).0.count, 70);
    let response = scene
        .fixture
        .published
        .range(&older, &first(1, 0), usize::MAX);
    assert_eq!(response.expect("a response").count, 60);
}

#[test]
fn recent_page_reads_the_history_only_of_keys_that_have_changed() {
    const KEYS: usize = 100;
    let mut scene = Scene::new(KEYS);
    for _ in 0..5 {
        scene.put((0..KEYS).map(|number| key("m", number)));
    }
    let at = scene.revision();
    let (expected, latest_rows) = scene.read(&first(0, 0));
    scene.put([key("m", 7), key("m", KEYS)]);
    scene.delete([key("m", 0), key("m", 9), key("m", KEYS - 1)]);
    scene.put([key("m", 9)]);
    let (response, rows) = scene.read(&first(0, at));
    assert_eq!(response.kvs, expected.kvs);
    assert!(
        rows <= latest_rows + KEYS / 2,
        "{rows} rows, and {latest_rows} at the latest revision"
    );
}
