//! Shards stored in single rows, in pages, or both.

use super::super::codec::{decode_row, encode_page, encode_record};
use super::*;
use placement_model::Record;

const GROUP: GroupId = GroupId(2);

fn shard(number: u32) -> ShardId {
    let group = GROUP;
    ShardId { group, number }
}

impl Rig {
    /// Adds a second group that fills three pages plus two shards.
    fn paged() -> Rig {
        let mut rig = Rig::populated();
        rig.change(&Command::CreateGroup(group("payments", 98)));
        rig
    }

    fn change(&mut self, command: &Command) {
        let before = self.state().revision();
        let placed = self.apply(command);
        assert!(placed.revision > before, "{command:?}: {placed:?}");
        assert_eq!(self.stored(), self.state(), "{command:?}");
    }

    /// Changes shards at page boundaries one at a time, leaving each with a pending handover.
    fn change_some(&mut self) {
        for id in [0, 1, 31, 32, 97].map(shard) {
            let old = self.state().shard(id).expect("it was made").clone();
            let candidate = old.isr().find(|node| !old.is_led_by(*node));
            self.change(&Command::TransferLeader {
                shard: id,
                to: candidate,
                expected: None,
            });
        }
    }

    /// Changes every shard at once.
    fn change_all(&mut self, shards: Option<u32>) {
        let policy = Policy {
            min_isr: 3,
            ..Policy::default()
        };
        self.change(&Command::UpdateGroup(GroupChange {
            group: GROUP,
            policy: Some(policy),
            shards,
            ..GroupChange::default()
        }));
    }

    fn rows(&self) -> usize {
        let view = self.stores.state.view();
        let mut cursor = view.scan(PLACEMENT, &[], None, Order::Forward).unwrap();
        let mut count = 0;
        while cursor.entry().is_some() {
            cursor.advance().unwrap();
            count += 1;
        }
        count
    }
}

#[test]
fn newer_shard_version_wins_in_row_or_page() {
    let mut rig = Rig::paged();
    rig.change_some();
    rig.change_all(Some(130));
    rig.change_some();
}

#[test]
fn group_is_stored_in_pages_and_fully_deleted() {
    let (without, mut rig) = (Rig::populated().rows(), Rig::paged());
    assert_eq!(rig.rows(), without + 1 + 3 + 2);
    rig.change_some();
    rig.change(&Command::DeleteGroup { group: GROUP });
    assert_eq!(rig.rows(), without);
}

#[test]
fn raising_epochs_does_not_revive_older_versions() {
    let mut rig = Rig::paged();
    rig.change_some();
    let node = node_key(1);
    let epoch = rig.state().broker(node).expect("registered").epoch;
    rig.change(&Command::FenceBroker(Session { node, epoch }));
    rig.change(&Command::ElectBatch { node, after: None });
    rig.change(&Command::ShrinkBatch { node, after: None });
    let mut batch = rig.stores.writer.begin();
    raise_revision(&mut batch, |_| 1_000).unwrap();
    batch.commit_housekeeping().unwrap();
    let (before, raised) = (rig.state(), rig.stored());
    assert_eq!(raised.shards(GROUP).len(), 98);
    for (old, new) in before.shards(GROUP).iter().zip(raised.shards(GROUP)) {
        assert_eq!((new.slots(), new.leader), (old.slots(), old.leader));
        assert_eq!((new.leader_epoch, new.shard_epoch), (1_000, 1_000));
    }
}

#[test]
fn page_encoding_is_stable_and_corrupt_pages_are_rejected() {
    let state = Rig::paged().state();
    let shards = &state.shards(GROUP)[32..34];
    // A record holds the shard after its version, kind, group and number; `golden` pins those bytes.
    let alone = encode_record(&Record::Shard(shard(32), shards[0].clone()));
    let head = [2, 0, 0, 0, 2, 0, 0, 0, 32, alone.len() as u8 - 3, 1];
    let page = encode_page(shard(32), &shards[..1]);
    assert_eq!(page, [&head, &alone[4..]].concat());
    assert!(decode_record(&page).is_err(), "an older binary rejects it");
    for length in 0..page.len() {
        assert!(decode_row(&page[..length]).is_err(), "{length} bytes");
    }
    assert!(decode_row(&encode_page(shard(u32::MAX), shards)).is_err());
}

#[test]
fn deleted_shards_of_an_elastic_group_leave_no_row() {
    let mut rig = Rig::populated();
    let node = node_key(9);
    rig.change(&Command::RegisterBroker(placement_model::Registration {
        node,
        weight: 1,
        seals_shards: true,
        ..Default::default()
    }));
    let leader = Session {
        node,
        epoch: rig.state().broker(node).unwrap().epoch,
    };
    rig.change(&Command::ServeBroker(leader));
    let mut new = group("events", 8);
    new.options.is_elastic = true;
    new.policy = Policy {
        replicas: 1,
        min_isr: 1,
        ..new.policy
    };
    rig.change(&Command::CreateGroup(new));
    rig.change(&Command::JoinConsumers(placement_model::NewConsumer {
        topic: GROUP,
        name: "billing".to_owned(),
        incarnation: 1,
        alias: String::new(),
        offsets: Default::default(),
    }));
    let rows = rig.rows();
    for id in (1..80).map(shard) {
        let change = placement_model::entity::Reshard {
            parents: vec![id.number],
            children: 1,
            reason: String::new(),
        };
        rig.change(&Command::Reshard(GROUP, change, None));
        let sealing = rig.state().shard(id).unwrap().clone();
        rig.change(&Command::Seal(placement_model::SealReport {
            leader,
            shard: id,
            leader_epoch: sealing.leader_epoch,
            shard_epoch: sealing.shard_epoch,
            end: 5,
        }));
        rig.change(&Command::DeleteShard(id, None));
    }
    assert_eq!(rig.rows(), rows);
}
