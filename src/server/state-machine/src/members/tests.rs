//! Member record rules, on the in-memory store.

use super::*;
use protocol::placement::internal::v1::MembershipContext;
use storage::{Applied, ApplyBatch, Stores};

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

    fn change<T>(&mut self, work: impl FnOnce(&mut Store, &mut ApplyBatch<'_>, u64) -> T) -> T {
        let index = self.stores.state.applied().index + 1;
        let mut batch = self.stores.writer.begin();
        let result = work(&mut self.store, &mut batch, index);
        let applied = Applied {
            index,
            term: 1,
            chain_hash: 0,
        };
        batch.commit(applied).expect("the memory store takes it");
        result
    }

    fn announce(&mut self, record: &MemberRecord) -> Announced {
        self.change(|store, batch, _| store.announce(record, batch))
    }

    fn reconfigure(&mut self, voters: &[u64], outgoing: &[u64], context: MembershipContext) {
        let configuration = Configuration {
            voters,
            outgoing,
            learners: &[],
        };
        self.change(|store, batch, index| {
            store.reconfigured(index, configuration, &context, batch);
        });
    }

    /// The members, after checking that memory and store agree.
    fn members(&self) -> std::sync::Arc<Members> {
        let held = self.store.published().members();
        let stored = Store::open(&self.stores.state.view()).expect("a readable state");
        assert_eq!(*held, *stored.published().members());
        held
    }
}

fn record(id: u64) -> MemberRecord {
    MemberRecord {
        id,
        alias: format!("node-{id}"),
        peer_address: format!("10.0.0.{id}:8872"),
        instance: vec![id as u8; INSTANCE_BYTES].into(),
        incarnation: 1,
        boot: 11,
        ..MemberRecord::default()
    }
}

fn removal(id: u64) -> MembershipContext {
    MembershipContext {
        added: None,
        removed: id,
        ..MembershipContext::default()
    }
}

#[test]
fn updated_address_lasts_until_next_announcement() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    rig.announce(&record(2));
    let mut update =
        |id, address: &str| rig.change(|store, batch, _| store.update(id, address, batch));
    assert_eq!(update(3, "a:1"), Updated::NoSuchMember);
    assert_eq!(update(1, "10.0.0.2:8872"), Updated::AddressTaken);
    assert_eq!(update(1, ""), Updated::BadAddress);
    assert_eq!(
        update(1, &"a".repeat(ADDRESS_BYTES_MAX + 1)),
        Updated::BadAddress
    );
    assert_eq!(update(1, "10.0.0.1:8872"), Updated::Done);
    assert_eq!(update(1, "a:1"), Updated::Done);
    let moved = MemberRecord {
        peer_address: "a:1".to_owned(),
        ..record(1)
    };
    assert_eq!(rig.members().get(1), Some(&moved));
    assert_eq!(rig.announce(&record(1)), Announced::Accepted);
    assert_eq!(rig.members().get(1), Some(&record(1)));
}

#[test]
fn announcement_updates_address() {
    let mut rig = Rig::new();
    assert_eq!(rig.announce(&record(1)), Announced::Accepted);
    let moved = MemberRecord {
        peer_address: "10.0.0.9:8872".to_owned(),
        incarnation: 2,
        boot: 12,
        ..record(1)
    };
    assert_eq!(rig.announce(&moved), Announced::Accepted);
    assert_eq!(rig.members().get(1), Some(&moved));
}

#[test]
fn wiped_or_rolled_back_disk_is_rejected() {
    let mut rig = Rig::new();
    let third_start = MemberRecord {
        incarnation: 3,
        ..record(1)
    };
    rig.announce(&third_start);
    let wiped = MemberRecord {
        instance: vec![99; INSTANCE_BYTES].into(),
        incarnation: 9,
        ..record(1)
    };
    assert_eq!(rig.announce(&wiped), Announced::OtherInstance);
    let rolled_back = MemberRecord {
        incarnation: 2,
        ..record(1)
    };
    assert_eq!(rig.announce(&rolled_back), Announced::OlderIncarnation);
    let copied = MemberRecord {
        boot: 77,
        ..third_start.clone()
    };
    assert_eq!(rig.announce(&copied), Announced::OlderIncarnation);
    assert_eq!(
        rig.announce(&third_start),
        Announced::Accepted,
        "repeated by the same run"
    );
    assert_eq!(rig.members().get(1), Some(&third_start));
}

#[test]
fn alias_is_unique() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    let same_name = MemberRecord {
        alias: "node-1".to_owned(),
        ..record(2)
    };
    assert_eq!(rig.announce(&same_name), Announced::AliasTaken);
    let members = rig.members();
    assert_eq!(members.get(2).map(|member| member.alias.as_str()), Some(""));
    assert_eq!(members.named("node-1").map(|member| member.id), Some(1));
    assert!(
        members.named("").is_none(),
        "an empty alias matches no member"
    );
}

#[test]
fn removed_id_is_never_readmitted() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    rig.announce(&record(2));
    rig.reconfigure(&[1], &[], removal(2));
    let members = rig.members();
    assert!(members.get(2).is_none() && members.was_removed(2));
    let again = MemberRecord {
        incarnation: 5,
        ..record(2)
    };
    assert_eq!(rig.announce(&again), Announced::Removed);
    assert_eq!(members.admit(2, &again.instance, 5, 1), Admission::Removed);
}

#[test]
fn only_regularly_removed_member_is_notified() {
    let mut rig = Rig::new();
    (1..=4).for_each(|id| assert_eq!(rig.announce(&record(id)), Announced::Accepted));
    rig.reconfigure(&[1, 2, 3], &[], removal(4));
    let forced = MembershipContext::decode(&forced_context()[..]).expect("it was just encoded");
    rig.reconfigure(&[1], &[], forced);
    let members = rig.members();
    let admit = |id, instance: u8| members.admit(id, &[instance; INSTANCE_BYTES], 1, 11);
    assert_eq!(admit(4, 4), Admission::Removed);
    // Another server with its id, perhaps from the cluster that the forced one was split from.
    assert_eq!(admit(4, 9), Admission::FormerId);
    assert_eq!(admit(2, 2), Admission::FormerId);
    assert_eq!(rig.announce(&record(2)), Announced::Removed);
    assert_eq!(rig.announce(&record(4)), Announced::Removed);
}

#[test]
fn outgoing_voter_stays_until_change_completes() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    rig.announce(&record(2));
    rig.reconfigure(&[1, 3], &[1, 2], removal(2));
    assert!(rig.members().get(2).is_some(), "its vote still counts");
    rig.reconfigure(&[1, 3], &[], MembershipContext::default());
    assert!(rig.members().was_removed(2));
}

#[test]
fn removal_of_unannounced_member_is_recorded() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    rig.reconfigure(&[1], &[], removal(3));
    assert!(rig.members().was_removed(3));
}

#[test]
fn adding_a_member_creates_its_record() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    let joining = MemberRecord {
        instance: bytes::Bytes::new(),
        incarnation: 0,
        ..record(4)
    };
    let context = MembershipContext {
        added: Some(joining.clone()),
        ..MembershipContext::default()
    };
    rig.reconfigure(&[1, 4], &[], context);
    assert_eq!(rig.members().get(4), Some(&joining));
    assert!(!rig.members().knows_directory_of(4));
    assert_eq!(rig.announce(&record(4)), Announced::Accepted);
    assert_eq!(rig.members().get(4), Some(&record(4)));
    assert!(rig.members().knows_directory_of(4));
}

#[test]
fn malformed_records_change_nothing() {
    let mut rig = Rig::new();
    let long = "x".repeat(ADDRESS_BYTES_MAX + 1);
    let malformed = [
        MemberRecord { id: 0, ..record(1) },
        MemberRecord {
            alias: "x".repeat(ALIAS_BYTES_MAX + 1),
            ..record(1)
        },
        MemberRecord {
            peer_address: long.clone(),
            ..record(1)
        },
        MemberRecord {
            client_urls: vec![long],
            ..record(1)
        },
        MemberRecord {
            client_urls: vec![String::new(); CLIENT_URLS_MAX + 1],
            ..record(1)
        },
        MemberRecord {
            instance: vec![1; 3].into(),
            ..record(1)
        },
        MemberRecord {
            instance: bytes::Bytes::new(),
            ..record(1)
        },
    ];
    for record in malformed {
        assert_eq!(rig.announce(&record), Announced::Malformed, "{record:?}");
    }
    assert_eq!(rig.members().iter().count(), 0);
}

#[test]
fn demoted_member_stays_learner_until_promoted() {
    let mut rig = Rig::new();
    rig.announce(&record(1));
    rig.announce(&record(2));
    let demotion = MembershipContext {
        demoted: 2,
        ..MembershipContext::default()
    };
    rig.reconfigure(&[1, 2], &[], demotion);
    let stays = |rig: &Rig| rig.members().get(2).map(|member| member.stays_learner);
    assert_eq!(stays(&rig), Some(true));
    rig.announce(&MemberRecord {
        incarnation: 2,
        ..record(2)
    });
    assert_eq!(stays(&rig), Some(true), "a restart does not change it");
    let promotion = MembershipContext {
        promoted: 2,
        ..MembershipContext::default()
    };
    rig.reconfigure(&[1, 2], &[], promotion);
    assert_eq!(stays(&rig), Some(false));
}
