//! A restored cluster's tokens and epochs exceed all that the old cluster issued after the backup.

use super::*;
use placement_model::entity::{
    BrokerId, BrokerKey, Caps, ClusterId, ConfigScope, GroupId, Labels, Policy,
};
use placement_model::{Command, ConfigChange, NewGroup, Registration, Session};
use state_machine::machine::{StateReaders, encode_placement, encode_registry};
use state_machine::placement::Interest;

const CLUSTER: ClusterId = ClusterId(1);
const SCOPE: ConfigScope = ConfigScope {
    cluster: CLUSTER,
    node: None,
};
/// More than any cluster advances after a backup.
const MANY: u64 = 1 << 39;

/// A cluster with a serving broker, two shards, a setting and a counter.
fn commands() -> Vec<Bytes> {
    let node = BrokerKey {
        cluster: CLUSTER,
        node: BrokerId(1),
    };
    let policy = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    let registration = Registration {
        node,
        incarnation: 1,
        alias: String::new(),
        addresses: Vec::new(),
        labels: Labels::default(),
        weight: 100,
        caps: Caps::default(),
        clean_shutdown_of: None,
        run: Default::default(),
        ..Registration::default()
    };
    let commands = [
        Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        },
        Command::RegisterBroker(registration),
        Command::ServeBroker(Session { node, epoch: 2 }),
        Command::CreateGroup(NewGroup {
            cluster: CLUSTER,
            name: "orders".to_owned(),
            policy,
            shards: 2,
            assignment: None,
            ..NewGroup::default()
        }),
        Command::SetConfig(ConfigChange {
            scope: SCOPE,
            expected: None,
            values: vec![("k".to_owned(), Some("v".to_owned()))],
        }),
    ];
    let count = registry::Command::Add {
        cluster: CLUSTER,
        name: "n".to_owned(),
        add: 1,
        expected: None,
    };
    let commands = commands.iter().map(encode_placement);
    commands.chain([encode_registry(&count)]).collect()
}

/// The lowest and highest of the state's epochs, versions and revisions.
fn counters(published: &StateReaders) -> (u64, u64) {
    let mut counters = published.placement.read(|state| {
        let shards = state.shards(GroupId(1)).iter();
        let epochs = shards.flat_map(|shard| [shard.leader_epoch, shard.shard_epoch]);
        let version = state.config(SCOPE).map(|config| config.version);
        epochs.chain(version).collect::<Vec<u64>>()
    });
    assert_eq!(counters.len(), 5);
    counters.extend([
        published.placement.revision(),
        published.registry.revision(),
    ]);
    counters.sort_unstable();
    (counters[0], counters[6])
}

#[test]
fn restore_never_reissues_tokens_or_epochs() {
    let bytes = backup_of(commands());
    let parent = tempfile::tempdir().expect("a directory");
    let restored = |node_id, attempt| {
        let place = parent.path().join(format!("{node_id}-{attempt}"));
        let plan = Plan {
            node_id,
            jump: state_machine::bump::Jump {
                attempt: NonZeroU8::new(attempt).expect("it counts from one"),
                time_ms: None,
            },
            ..plan(&place)
        };
        let restored = restore(Cursor::new(&bytes), &plan, |_| {}).expect("restored");
        let (_directory, stores) = open(&place);
        let (_, published) = Machine::open(&stores.state).expect("a state");
        (restored.cluster_id, published)
    };
    let (cluster, first) = restored(2, 1);
    let (least, greatest) = counters(&first);
    assert!(least > MANY, "{least}");
    // Watchers of the old cluster restart from a snapshot.
    assert_eq!(first.registry.since(MANY, CLUSTER, 1), None);
    let interest = Interest {
        cluster: CLUSTER,
        only: None,
    };
    let since = first.placement.since(MANY, interest, 1);
    assert_eq!(since, None);
    // Every initial member has the same state.
    let (same, other) = restored(3, 1);
    assert_eq!(same, cluster);
    let clusters =
        |published: &StateReaders| published.placement.read(placement_model::State::clone);
    let registry = |published: &StateReaders| published.registry.read(registry::State::clone);
    assert_eq!(clusters(&first), clusters(&other));
    assert_eq!(registry(&first), registry(&other));
    // A second attempt with the same backup.
    let (another, second) = restored(2, 2);
    assert_ne!(another, cluster);
    assert!(counters(&second).0 > greatest + MANY);
}
