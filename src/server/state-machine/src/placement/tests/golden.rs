//! Golden bytes of every command and record. If a line here has to change, a member would misread its own log or state:
//! additions are tagged, and leave these bytes as they are.

use super::super::codec::{
    decode_command, decode_record, encode_command, encode_options, encode_record,
};
use super::{group, node_key, registration};
use placement_model::entity::*;
use placement_model::*;

const SHARD: ShardId = ShardId {
    group: GroupId(2),
    number: 3,
};

fn session() -> Session {
    Session {
        node: node_key(1),
        epoch: 300,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[rustfmt::skip]
fn commands() -> Vec<(Command, &'static str)> {
    let cluster = ClusterId(1);
    let node = node_key(1);
    let scope = ConfigScope { cluster, node: Some(BrokerId(1)) };
    let cursor = Some(Cursor { priority: 9, shard: SHARD });
    let full = Registration { clean_shutdown_of: Some(200), ..registration(1) };
    let labels = Labels { rack: "r".to_owned(), zone: "z".to_owned(), host: "h".to_owned(), others: [("k".to_owned(), "v".to_owned())].into() };
    let caps = Caps { replicas: Some(5), leaders: None };
    let log = LogReport { node: BrokerId(1), node_epoch: 300, last_epoch: 4, end: 5 };
    let (operator, plan) = (OperatorId(8), PlanId(9));
    let claim = IdentityClaim { directory: "d".to_owned(), cluster_uuid: "u".to_owned(), last_epoch: 7, has_replicas: true, durable: false, adopt: true, user: "a".to_owned() };
    let change = LoadSettingsChange { enabled: Some(true), low_watermark_percent: Some(2), high_watermark_percent: Some(3), tolerance_percent: Some(4), idle_percent: Some(5), cooldown_ms: Some(6), report_interval_ms: Some(7), node_in_bytes: Some(8), cluster_bytes: Some(9) };
    vec![
        (Command::CreateCluster { name: "a".to_owned(), kind: "b".to_owned() }, "010001610162"),
        (Command::SetLimits { cluster, limits: Limits::default() }, "0101010408208001c0cf2480dddb01"),
        (Command::SetConfig(ConfigChange { scope, expected: Some(1), values: vec![("k".to_owned(), Some("v".to_owned())), ("l".to_owned(), None)] }), "0102010101010102016b010176016c00"),
        (Command::RegisterBroker(full), "0103010101066e6f64652d31010d31302e302e302e313a393039320000000064000001c801"),
        (Command::ServeBroker(session()), "01040101ac02"),
        (Command::FenceBroker(session()), "01050101ac02"),
        (Command::RequestShutdown(session()), "01060101ac02"),
        (Command::Unregister { node, force: true }, "0107010101"),
        (Command::Forget(session()), "01080101ac02"),
        (Command::Cordon { node, on: true }, "0109010101"),
        (Command::Drain { node, on: true }, "010a010101"),
        (Command::Maintenance { node, until: Some(7) }, "010b01010107"),
        (Command::ExpireMaintenance { node }, "010c0101"),
        (Command::DescribeBroker(Description { node, weight: Some(2), labels: Some(labels), caps: Some(caps) }), "010d01010102010172017a016801016b017601010500"),
        (Command::CreateGroup(NewGroup { assignment: Some(vec![vec![BrokerId(1), BrokerId(2)]]), ..group("g", 1) }), "010e010167030201010100010101020102"),
        (Command::UpdateGroup(GroupChange { group: GroupId(2), policy: Some(Policy { spread: Domain::Zone, strictness: Strictness::Strict, unclean: Unclean::Allow, ..Policy::default() }), shards: Some(4), ..GroupChange::default() }), "010f02010302020002000104"),
        (Command::DeleteGroup { group: GroupId(2) }, "011002"),
        (Command::ElectBatch { node, after: cursor }, "0111010101090203"),
        (Command::ShrinkBatch { node, after: None }, "0112010100"),
        (Command::Elect { shards: vec![SHARD] }, "0113010203"),
        (Command::ReportIsr(IsrReport { leader: session(), shard: SHARD, leader_epoch: 4, shard_epoch: 5, isr: vec![(BrokerId(1), 300)] }), "01140101ac02020304050101ac02"),
        (Command::ReportReplica(ReplicaReport { leader: session(), shard: SHARD, leader_epoch: 4, replica: BrokerId(6), replica_epoch: 7 }), "01150101ac020203040607"),
        (Command::TransferLeader { shard: SHARD, to: Some(BrokerId(6)), expected: Some(7) }, "0116020301060107"),
        (Command::ApproveUnclean(Recovery { shard: SHARD, expected: 6, reports: vec![log], waited: true, approved: false }), "01170203060101ac0204050100"),
        (Command::Recovered { leader: session(), shard: SHARD, leader_epoch: 4 }, "01180101ac02020304"),
        (Command::StartMove(MoveRequest { shard: SHARD, expected: 6, kind: Kind::Manual, from: Some(BrokerId(1)), to: Some(BrokerId(2)), plan: Some(plan) }), "011902030604010101020109"),
        (Command::StepOperator { operator, expected: 6 }, "011a0806"),
        (Command::CancelOperator { operator, reason: "r".to_owned() }, "011b080172"),
        (Command::ExpireOperator { operator }, "011c08"),
        (Command::StorePlan(NewPlan { cluster, base: 6, moves: vec![Move::Replica { shard: SHARD, from: BrokerId(1), to: BrokerId(2) }, Move::Leader { shard: SHARD, to: BrokerId(2) }], lower_bound: 1 }), "011d01060200020301020102030201"),
        (Command::ApprovePlan { plan }, "011e09"),
        (Command::AdvancePlan { plan }, "011f09"),
        (Command::CancelPlan { plan }, "012009"),
        (Command::SetBalance { cluster, balance: Balance::Manual }, "01210101"),
        (Command::Rebalance(NewPlan { cluster, base: 6, moves: vec![Move::Leader { shard: SHARD, to: BrokerId(2) }], lower_bound: 1 }), "01220106010102030201"),
        (Command::UpdateGroup(GroupChange { group: GroupId(2), expected: Some(Policy::default()), policy: None, shards: Some(4), expected_shards: None, ..GroupChange::default() }), "012302030201010100000104"),
        (Command::FinishHandovers { from: session(), revision: 7, only: None }, "01240101ac0207"),
        (Command::IdentifyCluster { cluster, uuid: "u".to_owned() }, "0125010175"),
        (Command::RegisterBroker(Registration { identity: Some(Box::new(claim)), ..registration(1) }), "012601640175070100010161010101066e6f64652d31010d31302e302e302e313a393039320000000064000000"),
        (Command::DeleteCluster { cluster, force: true }, "01270101"),
        (Command::MarkRestored, "0128"),
        (Command::ClaimReplicas { session: session(), shards: vec![SHARD] }, "01290101ac02010203"),
        (Command::CreateGroup(NewGroup { origin: Origin::Recovered(GroupId(2)), cluster, name: "g".to_owned(), policy: Policy::default(), shards: 1, assignment: None, ..NewGroup::default() }), "012a020101670302010101000100"),
        (Command::CreateGroup(NewGroup { options: options(), ..group("g", 1) }), "012b0101670302010101000100010103613d620103633d6401017a"),
        (Command::UpdateGroup(GroupChange::of_rules(GroupId(2), options().rules)), "012c020103613d620103633d6401017a"),
        (Command::SetLoadSettings(cluster, change), "012d01010101020103010401050106010701080109"),
        (Command::StartLoadBalancing(cluster), "012e01"),
        (Command::SetWatermark(node, Watermark::High), "012f010102"),
        (Command::StoreLoadPlan(Box::new(LoadPlan { plan: NewPlan { cluster, base: 6, moves: Vec::new(), lower_bound: 0 }, effect: effect(), is_automatic: true })), "01300106000009080706010101101112132021222330313233010203404142435051525301020301"),
        (Command::FinishHandovers { from: Session { node, epoch: 2 }, revision: 3, only: Some(vec![ShardId { group: GroupId(4), number: 5 }]) }, "013101010203010405"),
        (Command::PublishAddresses { session: Session { node, epoch: 2 }, sequence: 3, addresses: vec![placement_model::NewAddress { shard: ShardId { group: GroupId(4), number: 5 }, leader_epoch: 6, address: "a:1".to_owned() }] }, "0132010102030104050603613a31"),
    ]
}

#[rustfmt::skip]
fn options() -> GroupOptions {
    let rules = Rules { require: vec!["a=b".to_owned()], forbid: vec!["c=d".to_owned()], leader_zones: vec!["z".to_owned()] };
    GroupOptions { is_elastic: false, mode: GroupMode::Assignment, rules }
}

#[rustfmt::skip]
fn effect() -> LoadEffect {
    let from = |first: u64| Resources::from_fn(|resource| first + resource as u64).only(|resource| resource <= Resource::Requests);
    let nodes = vec![BrokerEffect { node: Some(BrokerId(1)), capacity: from(0x10), before: from(0x20), after: from(0x30) }];
    let shards = [(SHARD, ShardLoad { leader: from(0x40), follower: from(0x50) })].into();
    LoadEffect { before_permille: 9, after_permille: 8, lower_bound_permille: 7, bytes_moved: 6, nodes, shards, too_hot: vec![SHARD] }
}

#[test]
fn command_encoding_is_stable() {
    let (mut wrong, mut count) = (Vec::new(), 0);
    for (at, (command, golden)) in commands().into_iter().enumerate() {
        let bytes = encode_command(&command);
        assert_eq!(
            usize::from(bytes[1]),
            at,
            "one line for each command, in their order"
        );
        if hex(&bytes) != golden {
            wrong.push(format!("{}\t{command:?}", hex(&bytes)));
        }
        assert_eq!(decode_command(&bytes).as_ref(), Ok(&command));
        count = at + 1;
    }
    assert_eq!(count, 51);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// One record of each kind, produced by a few commands.
fn records() -> Vec<Record> {
    let mut state = State::default();
    let mut index = 0;
    let mut apply = |command: Command| {
        index += 1;
        let reply = state.apply(index, 1_000, command).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        state.clone()
    };
    apply(Command::CreateCluster {
        name: "a".to_owned(),
        kind: "b".to_owned(),
    });
    for node in 1..=2 {
        let state = apply(Command::RegisterBroker(registration(node)));
        let node = node_key(node);
        let epoch = state.broker(node).expect("registered").epoch;
        apply(Command::ServeBroker(Session { node, epoch }));
    }
    let scope = ConfigScope {
        cluster: ClusterId(1),
        node: None,
    };
    apply(Command::SetConfig(ConfigChange {
        scope,
        expected: None,
        values: vec![("k".to_owned(), Some("v".to_owned()))],
    }));
    let policy = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    let assignment = Some(vec![vec![BrokerId(1)]]);
    let state = apply(Command::CreateGroup(NewGroup {
        policy,
        assignment,
        ..group("g", 1)
    }));
    let shard = ShardId {
        group: GroupId(1),
        number: 0,
    };
    let expected = state.shard(shard).expect("made").shard_epoch;
    let state = apply(Command::StartMove(MoveRequest {
        shard,
        expected,
        kind: Kind::Manual,
        from: Some(BrokerId(1)),
        to: Some(BrokerId(2)),
        plan: None,
    }));
    let cluster = state.cluster(ClusterId(1)).expect("made");
    let state = apply(Command::StorePlan(NewPlan {
        cluster: cluster.id,
        base: cluster.layout,
        moves: vec![Move::Leader {
            shard,
            to: BrokerId(2),
        }],
        lower_bound: 1,
    }));
    drop(state);
    let state = apply(Command::SetBalance {
        cluster: ClusterId(1),
        balance: Balance::Manual,
    });
    state.records().collect()
}

#[rustfmt::skip]
const RECORDS: [&str; 10] = [
    "01000ae80701010101",
    "010101016101620408208001c0cf2480dddb0108",
    "010201000601016b0176",
    "01030101066e6f64652d310102010d31302e302e302e313a393039320000000064000001e8070000000000",
    "01030102066e6f64652d320204010d31302e302e302e323a393039320000000064000001e8070000000000",
    "010401010167010101010100",
    "010501000201030102010001010207080100",
    "010601010004000101010203000102e807e8e4db0100",
    "0107010108010101000201e80700",
    "01080101",
];

#[test]
fn overridden_labels_are_encoded_last_in_a_node() {
    let mut state = State::default();
    let labels = Labels {
        rack: "r".to_owned(),
        ..Labels::default()
    };
    let commands = [
        Command::CreateCluster {
            name: "a".to_owned(),
            kind: "b".to_owned(),
        },
        Command::RegisterBroker(registration(1)),
        Command::DescribeBroker(Description {
            node: node_key(1),
            weight: None,
            labels: Some(labels),
            caps: None,
        }),
    ];
    for (index, command) in (1..).zip(commands) {
        state.apply(index, 1_000, command);
    }
    let record = state.record(Key::Broker(node_key(1))).expect("registered");
    let bytes = encode_record(&record);
    let golden = "01030101066e6f64652d310102010d31302e302e302e313a3930393201720000006400\
                  0000e80700000000000000000100000000";
    assert_eq!(hex(&bytes), golden);
    assert_eq!(decode_record(&bytes).expect("written just now"), record);
}

#[test]
fn record_encoding_is_stable() {
    let records = records();
    let bytes: Vec<String> = records
        .iter()
        .map(|record| hex(&encode_record(record)))
        .collect();
    assert_eq!(bytes, RECORDS, "{}", bytes.join("\n"));
    for record in records {
        let bytes = encode_record(&record);
        let read = decode_record(&bytes).expect("written by this version");
        assert_eq!(read, record);
    }
}

#[test]
fn identity_record_encoding_is_stable() {
    let cluster = ClusterIdentity {
        uuid: "u".to_owned(),
        restored_at: 7,
    };
    let node = BrokerIdentity {
        directory: "d".to_owned(),
        durable: true,
        served_epoch: 7,
        user: "a".to_owned(),
    };
    for (record, golden) in [
        (
            Record::ClusterIdentity(ClusterId(1), cluster),
            "010901017507",
        ),
        (
            Record::BrokerIdentity(node_key(2), node),
            "010a0102016401070161",
        ),
        (Record::DeletedGroup(ClusterId(1), GroupId(2)), "010b0102"),
    ] {
        let bytes = encode_record(&record);
        assert_eq!(hex(&bytes), golden);
        assert_eq!(decode_record(&bytes).ok(), Some(record));
    }
}

#[test]
#[rustfmt::skip]
fn scheduling_record_encoding_is_stable() {
    let settings = LoadSettings { cooldown_ms: 6, report_interval_ms: 7, node_in_bytes: 8, cluster_bytes: 9, idle_percent: 5, ..LoadSettings::default() };
    let pressure = DiskPressure { watermark: Watermark::Low, since: 7 };
    assert_eq!(hex(&encode_options(GroupId(2), options())), "010c02010103613d620103633d6401017a");
    for (record, golden) in [
        (Record::ClusterLoad(ClusterId(1), ClusterLoad { settings, ..ClusterLoad::default() }), "010d0101505a0a050607080900"),
        (Record::DiskPressure(node_key(2), pressure), "010e01020107"),
        (Record::Address(ShardId { group: GroupId(4), number: 5 }, BrokerId(1), ReplicaAddress { epoch: 2, sequence: 3, address: "a:1".to_owned() }), "0110040501020303613a31"),
        (Record::PlanLoad(PlanId(9), effect()), "010f09090807060101011011121320212223303132330102034041424350515253010203"),
    ] {
        let bytes = encode_record(&record);
        assert_eq!(hex(&bytes), golden);
        assert_eq!(decode_record(&bytes).ok(), Some(record));
    }
}
