use super::*;
use std::assert_matches;
use storage::Stores;

struct Node {
    stores: Stores,
    machine: Machine,
    published: StateReaders,
}

fn node() -> Node {
    let stores = storage::memory_stores(FAMILIES);
    let (machine, published) = Machine::open(&stores.state).expect("open the machine");
    Node {
        stores,
        machine,
        published,
    }
}

impl Node {
    fn apply(&mut self, command: Bytes) -> Result<Reply, MachineError> {
        let index = self.stores.state.applied().index + 1;
        let context = ApplyContext {
            index,
            term: 1,
            time_ms: 0,
        };
        let mut batch = self.stores.writer.begin();
        let reply = self.machine.apply(context, command, &mut batch)?;
        batch.commit(Applied {
            index,
            term: 1,
            chain_hash: 0,
        })?;
        Ok(reply)
    }
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

#[test]
fn commands_round_trip() {
    let delete = DeleteRangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        prev_kv: true,
    };
    let txn = TxnRequest {
        success: vec![RequestOp {
            request: Some(request_op::Request::RequestPut(put("k", "v"))),
        }],
        ..Default::default()
    };
    let compact = CompactionRequest {
        revision: 7,
        physical: true,
    };
    let cases = [
        (
            encode_put(put("k", "v")),
            command::Command::Put(put("k", "v")),
        ),
        (
            encode_delete_range(delete.clone()),
            command::Command::DeleteRange(delete),
        ),
        (encode_txn(txn.clone()), command::Command::Txn(txn)),
        (encode_compact(compact), command::Command::Compact(compact)),
    ];
    for (bytes, command) in cases {
        assert_eq!(bytes[0], COMMAND_V1);
        assert_eq!(
            decode(bytes.clone()).expect("decode"),
            (CommandHeader::default(), command.clone())
        );
        let author = auth::Author {
            user: "ann".to_owned(),
            auth_revision: 7,
        };
        let signed = signed(&bytes, author.clone());
        let header = CommandHeader {
            author: Some(author),
            ..CommandHeader::default()
        };
        assert_eq!(decode(signed).expect("decode"), (header, command));
    }
}

#[test]
fn decoding_copies_no_value() {
    let bytes = encode_put(put("key", "a value of some length"));
    let memory = bytes.as_ptr_range();
    let (_, command::Command::Put(request)) = decode(bytes.clone()).expect("decode") else {
        panic!("not a put")
    };
    assert!(memory.contains(&request.value.as_ptr()) && memory.contains(&request.key.as_ptr()));
}

#[test]
fn unknown_command_is_fatal() {
    let good = encode_put(put("k", "v"));
    let cases: [(&str, Vec<u8>); 5] = [
        ("empty", vec![]),
        (
            "another version",
            [&[storage::FORMAT_MAX + 1], &good[1..]].concat(),
        ),
        ("cut off", good[..good.len() - 1].to_vec()),
        ("no kind", vec![COMMAND_V1]),
        ("an unknown kind", vec![COMMAND_V1, 0x7A, 0]),
    ];
    for (name, bytes) in cases {
        let mut node = node();
        assert!(
            matches!(node.apply(bytes.into()), Err(MachineError::Command(_))),
            "{name}"
        );
    }
}

#[test]
fn replies_match_command_kind() {
    let mut node = node();
    let Reply::Put(Ok(response)) = node.apply(encode_put(put("k", "v"))).expect("apply") else {
        panic!("not a put")
    };
    assert_eq!(
        response.header,
        Some(ResponseHeader {
            revision: 2,
            ..ResponseHeader::default()
        })
    );
    let refused = node.apply(encode_put(put("", "v"))).expect("apply");
    assert_matches!(refused, Reply::Put(Err(kv::Rejection::EmptyKey)));
    let txn = node
        .apply(encode_txn(TxnRequest::default()))
        .expect("apply");
    assert_matches!(
        txn,
        Reply::Txn(Ok(TxnResponse {
            succeeded: true,
            ..
        }))
    );
    let delete = DeleteRangeRequest {
        key: "k".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = node.apply(encode_delete_range(delete)).expect("apply");
    assert_matches!(
        deleted,
        Reply::DeleteRange(Ok(DeleteRangeResponse { deleted: 1, .. }))
    );
    let compacted = node
        .apply(encode_compact(CompactionRequest {
            revision: 9,
            physical: false,
        }))
        .expect("apply");
    assert_matches!(
        compacted,
        Reply::Compact(Err(kv::Rejection::FutureRevision))
    );
}

#[test]
fn readers_see_batch_only_after_commit() {
    let mut node = node();
    node.apply(encode_put(put("k", "v"))).expect("apply");
    assert_eq!(
        (node.published.kv.revision(), node.published.kv.keys()),
        (1, 0)
    );
    node.machine.committed(node.stores.state.applied());
    assert_eq!(
        (node.published.kv.revision(), node.published.kv.keys()),
        (2, 1)
    );
    assert!(node.published.kv.logical_bytes() > 2);
}

#[test]
fn reopened_machine_has_same_state() {
    let mut node = node();
    node.apply(encode_put(put("k", "v"))).expect("apply");
    let (_, published) = Machine::open(&node.stores.state).expect("open the machine");
    assert_eq!(
        (
            published.kv.revision(),
            published.kv.keys(),
            published.kv.compacted_revision()
        ),
        (2, 1, -1)
    );
}

#[test]
fn housekeeping_terminates() {
    let mut node = node();
    for command in [
        encode_put(put("k", "1")),
        encode_put(put("k", "2")),
        encode_compact(CompactionRequest {
            revision: 3,
            physical: false,
        }),
    ] {
        node.apply(command).expect("apply");
    }
    let mut step = || {
        let mut batch = node.stores.writer.begin();
        let more = node.machine.housekeep(&mut batch).expect("housekeep");
        batch.commit_housekeeping().expect("commit");
        more
    };
    assert!(
        (0..10).any(|_| !step()),
        "nothing is left after a few steps"
    );
    assert!(!step());
}

#[test]
fn fenced_broker_write_is_rejected() {
    use placement_model::entity::{BrokerId, BrokerKey, Caps, ClusterId, Labels};
    use placement_model::{Command, Registration, Session as Broker};
    let mut node = node();
    let key = BrokerKey {
        cluster: ClusterId(1),
        node: BrokerId(4),
    };
    let (name, kind) = ("main".to_owned(), "log".to_owned());
    let make = Command::CreateCluster { name, kind };
    let register = Command::RegisterBroker(Registration {
        node: key,
        incarnation: 1,
        alias: String::new(),
        addresses: Vec::new(),
        labels: Labels::default(),
        weight: 1,
        caps: Caps::default(),
        clean_shutdown_of: None,
        run: Default::default(),
        ..Registration::default()
    });
    for command in [make, register] {
        node.apply(encode_placement(&command)).expect("applied");
    }
    let registered = node
        .published
        .placement
        .read(|state| state.broker(key).cloned());
    let epoch = registered.expect("registered").epoch;
    let broker = Broker { node: key, epoch };
    let session = |epoch| Fence {
        kind: "log".to_owned(),
        cluster: "main".to_owned(),
        node: 4,
        epoch,
        shard: None,
    };
    let mut is_written = |epoch| {
        let put = fence::attach(&encode_put(put("k", "v")), &session(epoch));
        match node.apply(put).expect("applied") {
            Reply::Put(Ok(_)) => true,
            Reply::Put(Err(kv::Rejection::Fenced)) => false,
            other => panic!("{other:?}"),
        }
    };
    assert!(!is_written(epoch), "it does not serve yet");
    node.apply(encode_placement(&Command::ServeBroker(broker)))
        .expect("applied");
    let mut is_written = |epoch| {
        let put = fence::attach(&encode_put(put("k", "v")), &session(epoch));
        matches!(node.apply(put), Ok(Reply::Put(Ok(_))))
    };
    assert!(is_written(epoch));
    assert!(!is_written(epoch - 1), "an earlier run");
    assert!(!is_written(epoch + 1), "no run at all");
    node.apply(encode_placement(&Command::FenceBroker(broker)))
        .expect("applied");
    let put = fence::attach(&encode_put(put("k", "v")), &session(epoch));
    let refused = node.apply(put).expect("applied");
    assert_matches!(refused, Reply::Put(Err(kv::Rejection::Fenced)));
}
