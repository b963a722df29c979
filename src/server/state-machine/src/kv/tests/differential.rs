//! Differential tests against the reference model: responses must match, and invariants must hold after every step.
//! Housekeeping, restarts and multi-command batches are mixed in, since none may affect a response.

use super::fixture::{Command, Fixture, Outcome, rejected};
use super::generate::{command, page_request, range_request, read_txn};
use super::model::Model;
use crate::kv::testing::range;
use crate::kv::{CURRENT, HISTORY, KvReader, META, REVISION};
use proptest::collection::vec;
use proptest::prelude::*;
use protocol::etcdserverpb::{RangeRequest, TxnRequest};
use std::collections::BTreeMap;
use storage::View;

#[derive(Clone, Debug)]
enum Step {
    Batch(Vec<Command>),
    Range(RangeRequest),
    Read(TxnRequest),
    /// Reads at the latest revision and this many before it, from the latest view and from the held one.
    Page(RangeRequest, i64),
    /// Keeps the present view for later reads.
    Hold,
    Housekeep,
    HousekeepFully,
    Reopen,
    RaiseFormat,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => vec(command(), 1..4).prop_map(Step::Batch),
        8 => range_request().prop_map(Step::Range),
        2 => read_txn().prop_map(Step::Read),
        10 => (page_request(), 1..30_i64).prop_map(|(request, back)| Step::Page(request, back)),
        2 => Just(Step::Hold),
        4 => Just(Step::Housekeep),
        1 => Just(Step::HousekeepFully),
        1 => Just(Step::Reopen),
        2 => Just(Step::RaiseFormat),
    ]
}

fn apply_to_model(model: &mut Model, command: &Command) -> Outcome {
    match command {
        Command::Put(request) => Outcome::Put(model.put(request)),
        Command::Delete(request) => Outcome::Delete(Ok(model.delete_range(request))),
        Command::Txn(request) => Outcome::Txn(model.txn(request)),
        Command::Compact(revision) => Outcome::Compact(model.compact(*revision)),
    }
}

/// The versions needed by reads and watches at `compacted` or later.
fn needed(model: &Model) -> BTreeMap<(Vec<u8>, i64), Option<Vec<u8>>> {
    let mut needed = BTreeMap::new();
    for (key, versions) in &model.keys {
        for (at, version) in versions.iter().enumerate() {
            let is_replaced = versions
                .get(at + 1)
                .is_some_and(|next| next.revision <= model.compacted);
            let is_old_tombstone = version.kv.is_none() && version.revision < model.compacted;
            if !is_replaced && !is_old_tombstone {
                needed.insert(
                    (key.clone(), version.revision),
                    version.kv.as_ref().map(|kv| kv.value.to_vec()),
                );
            }
        }
    }
    needed
}

fn all(model: &Model) -> BTreeMap<(Vec<u8>, i64), Option<Vec<u8>>> {
    needed(&Model {
        compacted: -1,
        ..model.clone()
    })
}

fn check(fixture: &Fixture, model: &Model, is_swept: bool) {
    let stored = fixture.check();
    let needed = needed(model);
    if is_swept {
        assert_eq!(
            stored, needed,
            "after a full sweep exactly what is needed is stored"
        );
    }
    assert!(
        needed
            .iter()
            .all(|(at, value)| stored.get(at) == Some(value)),
        "what is needed is stored"
    );
    let all = all(model);
    assert!(
        stored.iter().all(|(at, value)| all.get(at) == Some(value)),
        "what is stored was written"
    );
    assert_eq!(fixture.published.revision(), model.revision);
    assert_eq!(fixture.published.compacted_revision(), model.compacted);
}

/// Checks that changes are stored in operation order for every uncompacted revision.
fn check_order(fixture: &Fixture, model: &Model) {
    use crate::kv::{key::Position, record::Change};
    let mut stored: BTreeMap<i64, Vec<(Vec<u8>, bool)>> = BTreeMap::new();
    for (row, bytes) in fixture.dump(REVISION) {
        let position = Position::decode(&row).expect("a position");
        let change = Change::decode(&bytes).expect("a change");
        if position.main > model.compacted {
            stored
                .entry(position.main)
                .or_default()
                .push((change.key.to_vec(), change.is_tombstone));
        }
    }
    let expected: BTreeMap<_, _> = model
        .changes
        .range(model.compacted + 1..)
        .map(|(at, changes)| (*at, changes.clone()))
        .collect();
    assert_eq!(stored, expected);
}

fn check_page(reader: &KvReader, view: &View, model: &Model, request: &RangeRequest, back: i64) {
    for revision in [0, (model.revision - back).max(1)] {
        let request = RangeRequest {
            revision,
            ..request.clone()
        };
        let response = rejected(reader.range(view, &request, usize::MAX));
        assert_eq!(response, model.range(&request), "{request:?}");
    }
}

fn run(steps: Vec<Step>) {
    let (mut fixture, mut model) = (Fixture::new(), Model::new());
    let mut held = (fixture.stores.state.view(), model.clone());
    // After a reopen this one lags behind the views, as the reader does while a snapshot is being installed.
    let mut previous = fixture.store.published();
    for step in steps {
        match &step {
            Step::Batch(commands) => {
                let expected: Vec<_> = commands
                    .iter()
                    .map(|command| apply_to_model(&mut model, command))
                    .collect();
                assert_eq!(fixture.apply(commands), expected, "{commands:?}");
            }
            Step::Range(request) => {
                assert_eq!(fixture.range(request), model.range(request), "{request:?}")
            }
            Step::Read(request) => {
                assert_eq!(fixture.txn_read(request), model.txn(request), "{request:?}")
            }
            Step::Page(request, back) => {
                for reader in [&fixture.published, &previous] {
                    check_page(reader, &fixture.stores.state.view(), &model, request, *back);
                    check_page(reader, &held.0, &held.1, request, *back);
                }
            }
            Step::Hold => held = (fixture.stores.state.view(), model.clone()),
            Step::Housekeep => drop(fixture.housekeep()),
            Step::HousekeepFully => fixture.housekeep_fully(),
            Step::RaiseFormat => fixture.raise_format(),
            Step::Reopen => {
                previous = fixture.store.published();
                fixture = fixture.reopen();
            }
        }
        check(&fixture, &model, matches!(step, Step::HousekeepFully));
    }
    check_order(&fixture, &model);
    for revision in model.compacted.max(1)..=model.revision {
        let request = RangeRequest {
            revision,
            ..range(b"\0", b"\0")
        };
        assert_eq!(
            fixture.range(&request),
            model.range(&request),
            "everything at {revision}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]


    #[test]
    fn batching_does_not_affect_results(commands in vec(command(), 1..60), size in 2..9_usize) {
        let (mut one_by_one, mut grouped) = (Fixture::new(), Fixture::new());
        let single: Vec<_> = commands.iter().flat_map(|command| one_by_one.apply(std::slice::from_ref(command))).collect();
        let together: Vec<_> = commands.chunks(size).flat_map(|commands| grouped.apply(commands)).collect();
        prop_assert_eq!(single, together);
        for family in [CURRENT, HISTORY, REVISION, META] {
            prop_assert_eq!(one_by_one.dump(family), grouped.dump(family));
        }
    }
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn store_matches_model(steps in vec(step(), 1..100)) {
            run(steps);
        }
    }
}
