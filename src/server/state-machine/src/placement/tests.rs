//! Persistence of the placement state, tested on the in-memory store.

mod golden;
mod pages;
mod replay;
mod tagged;

use super::codec::{decode_command, decode_record, encode_key};
use super::*;
use consensus::ApplyContext;
use placement_model::entity::*;
use placement_model::{
    Command, GroupChange, Key, NewGroup, NewPlan, Registration, Rejection, Session, State,
};
use std::assert_matches;
use storage::{Applied, Order, Read, Stores};

struct Rig {
    stores: Stores,
    store: Store,
}

impl Rig {
    fn new() -> Rig {
        let stores = storage::memory_stores(FAMILIES);
        let store = Store::open(&stores.state.view()).expect("an empty state");
        Rig { stores, store }
    }

    fn apply(&mut self, command: &Command) -> PlacementReply {
        let applied = Applied {
            index: self.stores.state.applied().index + 1,
            term: 1,
            chain_hash: 0,
        };
        let context = ApplyContext {
            index: applied.index,
            term: 1,
            time_ms: 1_000 + applied.index,
        };
        let mut batch = self.stores.writer.begin();
        let bytes = encode_command(command);
        let placed = self.store.apply(context, &bytes, &mut batch);
        batch.commit(applied).expect("the memory store takes it");
        self.store.publish();
        placed.expect("a command of this version")
    }

    fn state(&self) -> State {
        self.store.published().read(State::clone)
    }

    /// The state that a restarted member would load.
    fn stored(&self) -> State {
        let store = Store::open(&self.stores.state.view()).expect("a readable state");
        store.published().read(State::clone)
    }

    /// A cluster with three serving brokers and one group.
    fn populated() -> Rig {
        let mut rig = Rig::new();
        rig.apply(&Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        for node in 1..=3 {
            let placed = rig.apply(&Command::RegisterBroker(registration(node)));
            let Reply::Registered { epoch, .. } = placed.reply else {
                panic!("{placed:?}");
            };
            let node = node_key(node);
            rig.apply(&Command::ServeBroker(Session { node, epoch }));
        }
        let placed = rig.apply(&Command::CreateGroup(group("orders", 4)));
        assert_eq!(placed.reply, Reply::Group(GroupId(1)));
        rig
    }
}

fn node_key(node: u32) -> BrokerKey {
    BrokerKey {
        cluster: ClusterId(1),
        node: BrokerId(node),
    }
}

fn registration(node: u32) -> Registration {
    Registration {
        node: node_key(node),
        incarnation: u128::from(node),
        alias: format!("node-{node}"),
        addresses: vec![format!("10.0.0.{node}:9092")],
        labels: Labels::default(),
        weight: 100,
        caps: Caps::default(),
        clean_shutdown_of: None,
        run: Default::default(),
        ..Registration::default()
    }
}

fn group(name: &str, shards: u32) -> NewGroup {
    NewGroup {
        cluster: ClusterId(1),
        name: name.to_owned(),
        policy: Policy::default(),
        shards,
        assignment: None,
        ..NewGroup::default()
    }
}

/// Reduces a group to two replicas.
fn two_replicas(group: NewGroup) -> NewGroup {
    let policy = Policy {
        replicas: 2,
        ..group.policy
    };
    NewGroup { policy, ..group }
}

#[test]
fn stored_state_matches_memory_after_each_command() {
    let mut rig = Rig::populated();
    assert_eq!(rig.stored(), rig.state());
    let epoch = rig.state().broker(node_key(2)).expect("registered").epoch;
    let commands = [
        Command::FenceBroker(Session {
            node: node_key(2),
            epoch,
        }),
        Command::ElectBatch {
            node: node_key(2),
            after: None,
        },
        Command::CreateGroup(two_replicas(group("payments", 7))),
        Command::DeleteGroup { group: GroupId(1) },
    ];
    for command in commands {
        let before = rig.store.published().revision();
        let placed = rig.apply(&command);
        assert_eq!(rig.stored(), rig.state(), "{command:?}");
        let revision = rig.store.published().revision();
        assert!(revision > before, "{command:?} notifies readers");
        assert_eq!(placed.revision, revision, "{command:?}");
    }
}

#[test]
fn rejected_command_stores_nothing_and_does_not_notify() {
    let mut rig = Rig::populated();
    let before = rig.state();
    let subscriber = rig.store.published().subscribe();
    let placed = rig.apply(&Command::CreateGroup(group("orders", 1)));
    let rejection = Rejection::NameTaken("orders".to_owned());
    assert_eq!(placed.reply, Reply::Refused(rejection));
    assert_eq!(placed.revision, before.revision());
    assert_eq!(rig.stored(), before);
    assert!(!subscriber.has_changed().expect("the store lives"));
}

#[test]
fn revise_group_rejects_stale_shard_count() {
    let mut rig = Rig::populated();
    let more_than = |expected| {
        Command::UpdateGroup(GroupChange {
            group: GroupId(1),
            expected: Some(Policy::default()),
            policy: None,
            shards: Some(6),
            expected_shards: Some(expected),
            ..GroupChange::default()
        })
    };
    let stale = rig.apply(&more_than(3)).reply;
    assert_eq!(stale, Reply::Refused(Rejection::StalePolicy));
    assert_eq!(rig.apply(&more_than(4)).reply, Reply::Done);
    assert_eq!(rig.state().shards(GroupId(1)).len(), 6);
}

#[test]
fn journal_records_group_updates_and_rebalances() {
    let mut rig = Rig::populated();
    let before = rig.store.published().revision();
    rig.apply(&Command::UpdateGroup(GroupChange {
        group: GroupId(1),
        expected: Some(Policy::default()),
        policy: None,
        shards: Some(5),
        expected_shards: None,
        ..GroupChange::default()
    }));
    let shard = ShardId {
        group: GroupId(1),
        number: 0,
    };
    let state = rig.state();
    let base = state.cluster(ClusterId(1)).expect("made").layout;
    let placed = rig.apply(&Command::Rebalance(NewPlan {
        cluster: ClusterId(1),
        base,
        moves: vec![Move::Leader {
            shard,
            to: BrokerId(2),
        }],
        lower_bound: 0,
    }));
    assert_eq!(placed.reply, Reply::Plan(PlanId(1)));
    let page = rig.store.published().journal(before, 9);
    let entries = page.entries.iter();
    let entries: Vec<_> = entries.map(|entry| (entry.kind, &*entry.text)).collect();
    let started = "plan 1 with 1 move started rebalancing";
    let changed = "group orders was changed: from 4 to 5 shards, which maps keys to other shards and moves no data";
    assert_eq!(entries, [("group", changed), ("plan", started)]);
}

#[test]
fn restore_replaces_state_and_notifies() {
    let source = Rig::populated();
    let mut other = Rig::new();
    let published = other.store.published();
    let subscriber = published.subscribe();
    let view = source.stores.state.view();
    other.store.restore(&view).expect("a readable state");
    assert_eq!(published.read(State::clone), source.state());
    assert_eq!(published.revision(), source.state().revision());
    assert!(subscriber.has_changed().expect("the store lives"));
}

#[test]
fn key_encoding_preserves_order() {
    let operator = OperatorId(1 << 40);
    let scope = |cluster, node: Option<u32>| {
        let cluster = ClusterId(cluster);
        let node = node.map(BrokerId);
        Key::Config(ConfigScope { cluster, node })
    };
    let shard = |group, number| {
        let group = GroupId(group);
        Key::Shard(ShardId { group, number })
    };
    let keys = [
        Key::Counters,
        Key::Cluster(ClusterId(1)),
        Key::Cluster(ClusterId(256)),
        scope(1, None),
        scope(1, Some(0)),
        scope(1, Some(7)),
        scope(2, None),
        Key::Broker(node_key(255)),
        Key::Broker(node_key(256)),
        Key::Group(GroupId(u32::MAX)),
        shard(1, 255),
        shard(1, 256),
        shard(2, 0),
        Key::Operator(OperatorId(3)),
        Key::Operator(operator),
        Key::Plan(PlanId(3)),
    ];
    for pair in keys.windows(2) {
        assert!(pair[0] < pair[1], "{pair:?}");
        assert!(encode_key(pair[0]) < encode_key(pair[1]), "{pair:?}");
    }
}

#[test]
fn malformed_and_newer_encodings_are_rejected() {
    let command = encode_command(&Command::DeleteGroup { group: GroupId(1) });
    let mut longer = command.to_vec();
    longer.push(0);
    let other_version = [&[2], &command[1..]].concat();
    let cases: [&[u8]; 6] = [
        &[],
        &[1],
        &[1, 0xff],
        &longer,
        &other_version,
        &command[..2],
    ];
    for bytes in cases {
        assert!(decode_command(bytes).is_err(), "{bytes:?}");
        assert!(decode_record(bytes).is_err(), "{bytes:?}");
        assert!(decode_placed(bytes).is_none(), "{bytes:?}");
    }
}

#[test]
fn open_fails_on_missing_record() {
    let mut rig = Rig::populated();
    let mut batch = rig.stores.writer.begin();
    batch.delete(PLACEMENT, &encode_key(Key::Broker(node_key(1))));
    let applied = Applied {
        index: rig.stores.state.applied().index + 1,
        term: 1,
        chain_hash: 0,
    };
    batch.commit(applied).expect("the memory store takes it");
    let view = rig.stores.state.view();
    assert!(view.scan(PLACEMENT, &[], None, Order::Forward).is_ok());
    let failed = Store::open(&view).expect_err("a shard names a node that is gone");
    assert_matches!(failed, storage::Error::Corrupt(_));
}
