//! Persistence and reload of the registry state, on the in-memory store.

use super::*;
use crate::versioned::encode;
use placement_model::entity::BrokerKey;
use registry::entity::*;
use registry::{ClaimRequest, CommandContext, HealthReport, Registration, State};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use storage::{Applied, Stores};

const CLUSTER: ClusterId = ClusterId(1);

struct Rig {
    stores: Stores,
    store: Store,
}

impl Rig {
    fn new() -> Rig {
        let stores = storage::memory_stores(FAMILIES);
        let store = Store::open(&stores.state.view()).expect("an empty state");
        let mut rig = Rig { stores, store };
        for node in 1..=2 {
            rig.turn(|store, turn, batch| {
                let key = BrokerKey {
                    cluster: CLUSTER,
                    node: BrokerId(node),
                };
                let presence = Presence {
                    epoch: 5,
                    up: true,
                    hidden: false,
                };
                store.update_presence(turn, key, Some(presence), Some("ann"), batch);
            });
        }
        rig
    }

    fn turn<T>(
        &mut self,
        step: impl FnOnce(&mut Store, &CommandContext<'_>, &mut storage::ApplyBatch<'_>) -> T,
    ) -> T {
        let applied = Applied {
            index: self.stores.state.applied().index + 1,
            term: 1,
            chain_hash: 0,
        };
        let turn = CommandContext {
            index: applied.index,
            time: 1_000 + applied.index,
            lease_lives: &|_| true,
        };
        let mut batch = self.stores.writer.begin();
        let done = step(&mut self.store, &turn, &mut batch);
        batch.commit(applied).expect("the memory store takes it");
        self.store.publish();
        done
    }

    fn apply(&mut self, command: &Command) -> RegistryReply {
        let bytes = encode_command(command);
        let answered =
            self.turn(|store, turn, batch| store.apply(turn, &bytes, &issuer(None), batch));
        answered.expect("a command of this version")
    }

    fn state(&self) -> State {
        self.store.published().read(State::clone)
    }

    /// The state that a restart would load.
    fn stored(&self) -> State {
        let store = Store::open(&self.stores.state.view()).expect("a readable state");
        store.published().read(State::clone)
    }
}

fn holder(owner: Owner) -> Holder {
    Holder {
        owner,
        id: "i".to_owned(),
        value: "v".to_owned(),
        identity: Identity::default(),
    }
}

fn bid(owner: Owner) -> Command {
    Command::Acquire(ClaimRequest {
        cluster: CLUSTER,
        purpose: Purpose::Lock,
        name: "l".to_owned(),
        holder: holder(owner),
        hold: Some(300),
        waits: true,
    })
}

/// One command of each kind, ordered so that all are accepted.
fn commands() -> Vec<Command> {
    let (cluster, node) = (CLUSTER, BrokerId(1));
    let name = || "s".to_owned();
    let check = Check {
        probe: Probe::Http {
            path: "/".to_owned(),
            status: 200,
        },
        interval: 2_000,
        timeout: 1_000,
        unhealthy_after: 2,
        healthy_after: 3,
    };
    let register = Registration {
        cluster,
        service: name(),
        id: "i".to_owned(),
        owner: Some(Owner::Node(node, 5)),
        address: "a:1".to_owned(),
        weight: 7,
        metadata: [("k".to_owned(), "v".to_owned())].into(),
        process: Process { id: 8, started: 9 },
        gather: 1,
        incarnation: 0,
    };
    let finding = HealthReport {
        cluster,
        service: name(),
        id: "i".to_owned(),
        epoch: 6,
        is_healthy: true,
        seen: "x".to_owned(),
    };
    vec![
        bid(Owner::Node(node, 5)),
        bid(Owner::Lease(-2)),
        Command::SetService {
            cluster,
            name: name(),
            check: Some(check),
            protect: 30,
        },
        Command::Register(register),
        Command::ReportHealth(finding),
        Command::Add {
            cluster,
            name: name(),
            add: -3,
            expected: Some(0),
        },
        Command::Publish {
            cluster,
            subject: name(),
            payload: "p".to_owned(),
            timeout: 300,
        },
        Command::Acknowledge {
            cluster,
            node,
            epoch: 5,
            broadcast: 9,
            ack: Ack::Failed("f".to_owned()),
        },
        Command::StartRestart {
            cluster,
            nodes: vec![node],
            timeout: 300,
        },
        Command::StopRestart {
            cluster,
            restart: 11,
            reason: "r".to_owned(),
        },
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn issuer(user: Option<&str>) -> Issuer<'_> {
    Issuer {
        restricted: user,
        recorded: user,
        administers: &|_| false,
    }
}

#[test]
fn stored_state_matches_memory() {
    let mut rig = Rig::new();
    for command in commands() {
        let answered = rig.apply(&command);
        assert!(
            !matches!(answered.reply, Reply::Refused(_)),
            "{command:?}: {answered:?}"
        );
        assert_eq!(rig.stored(), rig.state(), "{command:?}");
    }
    rig.turn(|store, _, batch| {
        let context = consensus::ApplyContext {
            index: 100,
            term: 1,
            time_ms: 1_100,
        };
        store.end_leases(context, &[-2], batch);
    });
    assert_eq!(rig.stored(), rig.state());
    let before = rig.state();
    rig.store
        .restore(&rig.stores.state.view())
        .expect("a readable state");
    assert_eq!(rig.state(), before);
}

struct All;

impl RegistryFilter for All {
    fn matches_entry(&self, _: &Key, _: &Entry) -> bool {
        true
    }

    fn matches_event(&self, _: &registry::Event) -> bool {
        true
    }
}

#[test]
fn large_owner_removal_is_delivered_in_parts() {
    let mut rig = Rig::new();
    let instance = |number| Registration {
        cluster: CLUSTER,
        service: "s".to_owned(),
        id: format!("{number:0200}"),
        owner: Some(Owner::Lease(-2)),
        address: String::new(),
        weight: 1,
        metadata: Default::default(),
        process: Process::default(),
        gather: 0,
        incarnation: 0,
    };
    for number in 0..40 {
        rig.apply(&Command::Register(instance(number)));
    }
    let published = rig.store.published();
    let mut follower = Follower::new(CLUSTER, published.revision(), 2_000);
    rig.turn(|store, turn, batch| {
        let context = consensus::ApplyContext {
            index: turn.index,
            term: 1,
            time_ms: turn.time,
        };
        store.end_leases(context, &[-2], batch);
    });
    let mut sizes = Vec::new();
    while let Some(part) = follower.next(&published, &All) {
        let Payload::Changes(events) = part.told else {
            panic!("expected changes, not a snapshot");
        };
        sizes.push(events.len());
    }
    assert_eq!(sizes.iter().sum::<usize>(), 41, "the service, too");
    assert!(sizes.iter().all(|count| *count <= 10), "{sizes:?}");
}

/// Counts the wake-ups of one future.
#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn waiter_is_woken_only_when_it_leaves_the_queue() {
    let mut rig = Rig::new();
    for lease in 1..=4 {
        rig.apply(&bid(Owner::Lease(lease)));
    }
    let published = rig.store.published();
    let lock = EntryKey {
        cluster: CLUSTER,
        key: Key::Claim(Purpose::Lock, "l".to_owned()),
    };
    let holders = [2, 3, 4].map(|lease| holder(Owner::Lease(lease)));
    let counts = [(); 3].map(|()| Arc::new(WakeCount::default()));
    let mut waits = (holders.each_ref()).map(|holder| Box::pin(published.dequeued(&lock, holder)));
    let mut poll = |index: usize| {
        let waker = Waker::from(Arc::clone(&counts[index]));
        waits[index].as_mut().poll(&mut Context::from_waker(&waker))
    };
    let woken = || (counts.each_ref()).map(|count| count.0.load(Ordering::Relaxed));
    for index in 0..3 {
        assert!(poll(index).is_pending());
    }

    rig.apply(&Command::Add {
        cluster: CLUSTER,
        name: "other".to_owned(),
        add: 1,
        expected: None,
    });
    rig.apply(&bid(Owner::Lease(5)));
    assert_eq!(woken(), [0, 0, 0]);

    let release = |lease| Command::Release {
        cluster: CLUSTER,
        purpose: Purpose::Lock,
        name: "l".to_owned(),
        holder: holder(Owner::Lease(lease)),
        token: None,
    };
    rig.apply(&release(1));
    assert_eq!(woken(), [1, 0, 0], "the next waiter has the lock");
    assert_eq!(poll(0), Poll::Ready(rig.state().get(&lock).cloned()));
    rig.apply(&release(4));
    assert_eq!(woken(), [1, 0, 1], "the last waiter has withdrawn");
    assert!(poll(2).is_ready());

    let empty = storage::memory_stores(FAMILIES);
    rig.store.restore(&empty.state.view()).unwrap();
    assert_eq!(woken(), [1, 1, 1], "a snapshot has removed the lock");
    assert_eq!(poll(1), Poll::Ready(None));
}

#[test]
fn replies_round_trip() {
    let mut rig = Rig::new();
    for command in commands() {
        let answered = rig.apply(&command);
        assert_eq!(decode_result(&encode_result(&answered)), Some(answered));
    }
    assert_eq!(decode_result(b"\x02"), None);
}

#[test]
fn user_cannot_act_for_another_users_owner() {
    let mut rig = Rig::new();
    let apply_as = |rig: &mut Rig, command: &Command, user: Option<&str>| {
        let bytes = encode_command(command);
        let answered =
            rig.turn(|store, turn, batch| store.apply(turn, &bytes, &issuer(user), batch));
        answered.expect("a command of this version").reply
    };
    let refused = Reply::Refused(registry::Rejection::NotYours);
    let node = Owner::Node(BrokerId(1), 5);
    assert_eq!(apply_as(&mut rig, &bid(node), Some("bob")), refused);
    assert_ne!(apply_as(&mut rig, &bid(node), Some("ann")), refused);
    let release = Command::Release {
        cluster: CLUSTER,
        purpose: Purpose::Lock,
        name: "l".to_owned(),
        holder: holder(node),
        token: None,
    };
    assert_eq!(apply_as(&mut rig, &release, Some("bob")), refused);
    // Ownership survives a restart.
    rig.store = Store::open(&rig.stores.state.view()).expect("a readable state");
    assert_eq!(apply_as(&mut rig, &release, Some("bob")), refused);
    assert_eq!(apply_as(&mut rig, &release, None), Reply::Released(true));

    rig.turn(|store, _, batch| store.see_lease(3, Some("ann"), batch));
    assert_eq!(
        apply_as(&mut rig, &bid(Owner::Lease(3)), Some("bob")),
        refused
    );
    // A reused lease id does not inherit the old user.
    rig.turn(|store, turn, batch| {
        let context = consensus::ApplyContext {
            index: turn.index,
            term: 1,
            time_ms: turn.time,
        };
        store.end_leases(context, &[3], batch);
    });
    assert_ne!(
        apply_as(&mut rig, &bid(Owner::Lease(3)), Some("bob")),
        refused
    );
}

/// Rows written before and after process identities were added.
#[test]
fn decodes_rows_without_identity() {
    let decoded = |row: &str| -> Entry {
        let digit = |at: usize| u8::from_str_radix(&row[at..at + 2], 16).expect("hex");
        let bytes: Vec<u8> = (0..row.len()).step_by(2).map(digit).collect();
        crate::versioned::decode(&bytes).expect("an entry of an earlier version")
    };
    let Entry::Claim(claim) = decoded("0101000105016901760301970a0101030169017601ac02") else {
        panic!("a claim");
    };
    assert_eq!(claim.holder.identity, Identity::default());
    assert_eq!(claim.waiting[0].holder, holder(Owner::Lease(-2)));
    let Entry::Instance(instance) = decoded("0103060100010503613a310701016b01760809010178ef0700")
    else {
        panic!("an instance");
    };
    assert_eq!((instance.incarnation, instance.process.id), (0, 8));
    let present = Presence {
        epoch: 5,
        up: true,
        hidden: false,
    };
    assert_eq!(decoded("01000501"), Entry::Presence(present));

    let known = Identity {
        address: "10.0.0.1".to_owned(),
        process: Process { id: 8, started: 9 },
        incarnation: u128::MAX,
    };
    let holder = Holder {
        identity: known.clone(),
        ..holder(Owner::Lease(1))
    };
    let entries = [
        Entry::Claim(Claim { holder, ..claim }),
        Entry::Instance(Instance {
            incarnation: u128::MAX,
            ..instance
        }),
        Entry::Presence(Presence {
            hidden: true,
            ..present
        }),
    ];
    for entry in entries {
        assert_eq!(crate::versioned::decode(&encode(&entry)), Ok(entry));
    }
}

/// Golden bytes of this version's logs and states. If a line has to change, a member would misread its own data: add
/// variants and fields at the end, or raise the version.
#[test]
fn encoding_is_stable() {
    let mut rig = Rig::new();
    let mut found = Vec::new();
    for command in commands() {
        found.push(hex(&encode_command(&command)));
        rig.apply(&command);
    }
    let state = rig.state();
    let stored = state.entries().map(|(place, entry)| {
        let (place, entry) = (encode(place), encode(&**entry));
        format!("{} = {}", hex(&place), hex(&entry))
    });
    found.extend(stored);
    assert_eq!(found, GOLDEN);
}

#[rustfmt::skip]
const GOLDEN: [&str; 18] = [
    "01000101016c0001050169017601ac0201",
    "01000101016c01030169017601ac0201",
    "01040101730101012fc801d00fe80702031e",
    "010201017301690100010503613a310701016b0176080901",
    "0105010173016906010178",
    "0106010173050100",
    "01070101730170ac02",
    "010801010509010166",
    "0109010101ac02",
    "010b010b0172",
    "01010001 = 01000501",
    "01010002 = 01000501",
    "01010101016c = 0101000105016901760301970a0101030169017601ac02",
    "0101020173 = 01020101012fc801d00fe80702031e01010006",
    "01010301730169 = 0103060100010503613a310701016b01760809010178ef0700",
    "0101040173 = 010405",
    "01010509 = 010501730170f1079d0a000201010101660200",
    "0101060b = 01060201720000ac02",
];
