//! Cluster watches: a snapshot, then the changes, limited to what concerns the watcher.

use super::rig::{Rig, cluster, group};
use crate::testing::bounded;
use protocol::placement::v1::change::Change as Wire;
use protocol::placement::v1::*;
use std::collections::BTreeMap;
use tonic::Streaming;

/// The state that a watcher has built.
#[derive(Clone, Default)]
struct View {
    revision: u64,
    nodes: BTreeMap<u32, Node>,
    groups: BTreeMap<u32, Group>,
    shards: BTreeMap<(u32, u32), Shard>,
    /// Keyed by broker id; 0 is the whole cluster.
    settings: BTreeMap<u32, Config>,
}

impl View {
    fn take(&mut self, received: WatchClusterResponse) {
        if received.reset {
            *self = View::default();
        }
        for change in received.changes {
            match change.change.unwrap() {
                Wire::Node(node) => drop(self.nodes.insert(node.id, node)),
                Wire::RemovedNode(node) => drop(self.nodes.remove(&node)),
                Wire::Group(group) => drop(self.groups.insert(group.id, group)),
                Wire::RemovedGroup(group) => {
                    self.groups.remove(&group);
                    self.shards.retain(|(home, _), _| *home != group);
                }
                Wire::Shard(shard) => {
                    let id = shard.id.unwrap();
                    self.shards.insert((id.group, id.number), shard);
                }
                Wire::RemovedShard(id) => drop(self.shards.remove(&(id.group, id.number))),
                Wire::Config(config) => drop(self.settings.insert(config.node, config)),
            }
        }
        assert!(received.revision == 0 || received.revision >= self.revision);
        self.revision = received.revision.max(self.revision);
    }

    /// Applies messages until the view reaches `revision`.
    async fn follow(&mut self, updates: &mut Streaming<WatchClusterResponse>, revision: u64) {
        while self.revision < revision {
            let received = bounded(updates.message()).await.unwrap();
            self.take(received.expect("the watch goes on"));
        }
    }
}

async fn watch(rig: &Rig, after: u64, only: u32) -> Streaming<WatchClusterResponse> {
    let request = WatchClusterRequest {
        cluster: cluster(),
        after_revision: after,
        only_node: only,
        ..Default::default()
    };
    let mut client = rig.client().await;
    client.watch_cluster(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn watcher_converges_to_the_current_state() {
    let rig = Rig::with_brokers(3).await;
    let mut client = rig.client().await;
    client.create_group(group("before", 2_500)).await.unwrap();
    let (mut view, mut updates) = (View::default(), watch(&rig, 0, 0).await);
    let created = client.create_group(group("after", 5)).await.unwrap();
    view.follow(&mut updates, created.into_inner().revision)
        .await;
    assert_eq!(
        (view.nodes.len(), view.groups.len(), view.shards.len()),
        (3, 2, 2_505)
    );
    let delete = DeleteGroupRequest {
        cluster: cluster(),
        name: "before".to_owned(),
    };
    let deleted = client.delete_group(delete).await.unwrap().into_inner();
    view.follow(&mut updates, deleted.revision).await;
    assert_eq!((view.groups.len(), view.shards.len()), (1, 5));
    let grow = UpdateGroupRequest {
        cluster: cluster(),
        name: "after".to_owned(),
        shards: Some(7),
        ..UpdateGroupRequest::default()
    };
    let grown = client.update_group(grow).await.unwrap().into_inner();
    view.follow(&mut updates, grown.revision).await;
    let received: Vec<u32> = view.groups.values().map(|group| group.shards).collect();
    assert_eq!((received, view.shards.len()), (vec![7], 7));
}

#[tokio::test]
async fn watcher_receives_the_configs_in_its_scope() {
    let rig = Rig::with_brokers(3).await;
    let mut client = rig.client().await;
    let mut revision = 0;
    for node in 0..=2 {
        let set = SetConfigRequest {
            cluster: cluster(),
            node,
            set: [("retention".to_owned(), format!("{node}d"))].into(),
            ..SetConfigRequest::default()
        };
        revision = client.set_config(set).await.unwrap().into_inner().revision;
    }
    for (only, expected) in [(0, vec![0, 1, 2]), (2, vec![0, 2]), (3, vec![0])] {
        let (mut view, mut updates) = (View::default(), watch(&rig, 0, only).await);
        view.follow(&mut updates, revision).await;
        let received: Vec<u32> = view.settings.keys().copied().collect();
        assert_eq!(received, expected, "watching node {only}");
    }
}

#[tokio::test]
async fn future_revision_restarts_with_a_snapshot() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut updates = watch(&rig, 1 << 40, 0).await;
    let first = bounded(updates.message()).await.unwrap().unwrap();
    assert!(first.reset && first.complete);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn large_change_is_split_into_several_messages() {
        let rig = Rig::with_brokers(3).await;
        let mut client = rig.client().await;
        let created = client.create_group(group("orders", 5_000)).await.unwrap();
        let before = created.into_inner().revision;
        let policy = Policy {
            replicas: 3,
            min_isr: 3,
            ..Policy::default()
        };
        // This change affects every shard.
        let change = UpdateGroupRequest {
            cluster: cluster(),
            name: "orders".to_owned(),
            policy: Some(policy),
            ..UpdateGroupRequest::default()
        };
        let changed = client.update_group(change).await.unwrap().into_inner();
        for only in [0, 2] {
            let mut updates = watch(&rig, before, only).await;
            let (mut received, mut messages) = (0, 0);
            loop {
                let message = bounded(updates.message()).await.unwrap().unwrap();
                assert!(!message.reset && message.changes.len() <= 2_000);
                (received, messages) = (received + message.changes.len(), messages + 1);
                if message.complete {
                    assert!(message.revision >= changed.revision);
                    break;
                }
                assert_eq!(message.revision, 0, "a resumed watch must repeat all parts");
            }
            assert!(
                received >= 5_001 && messages >= 3,
                "{received} in {messages}"
            );
        }
    }

    #[tokio::test]
    async fn resumed_watcher_gets_only_what_it_missed() {
        let mut rig = Rig::with_brokers(4).await;
        let mut client = rig.client().await;
        let created = client
            .create_group(group("orders", 40))
            .await
            .unwrap()
            .into_inner();
        let (mut view, mut updates) = (View::default(), watch(&rig, 0, 2).await);
        view.follow(&mut updates, created.revision).await;
        let here = view.shards.len();
        assert!(
            (20..40).contains(&here),
            "copies of 40 shards, 3 each, on 4 nodes: {here}"
        );
        drop(updates);
        rig.kill(3).await;
        let counts_on_3 = |shard: &Shard| shard.leader == 3 || shard.isr.contains(&3);
        while rig.shards("orders").await.iter().any(counts_on_3) {}
        let later = client
            .create_group(group("later", 4))
            .await
            .unwrap()
            .into_inner();
        let mut updates = watch(&rig, view.revision, 2).await;
        let first = bounded(updates.message()).await.unwrap().unwrap();
        assert!(!first.reset);
        view.take(first);
        view.follow(&mut updates, later.revision).await;
        let listed: Vec<Shard> = [rig.shards("orders").await, rig.shards("later").await].concat();
        let mut here = listed
            .into_iter()
            .filter(|shard| shard.replicas.contains(&2));
        assert!(here.all(|shard| {
            let id = shard.id.unwrap();
            view.shards.get(&(id.group, id.number)) == Some(&shard)
        }));
        assert!(
            view.shards
                .values()
                .all(|shard| shard.replicas.contains(&2))
        );
    }

    #[tokio::test]
    async fn removed_replica_is_reported_to_live_and_resumed_watchers() {
        let rig = Rig::with_brokers(4).await;
        let mut client = rig.client().await;
        client.create_group(group("orders", 1)).await.unwrap();
        let replicas = rig.shards("orders").await.remove(0).replicas;
        let free = (1..=4).find(|node| !replicas.contains(node)).unwrap();
        let request = MoveReplicaRequest {
            cluster: cluster(),
            group: "orders".to_owned(),
            from: replicas[0],
            to: free,
            ..MoveReplicaRequest::default()
        };
        let started = client.move_replica(request).await.unwrap().into_inner();
        let (mut view, mut updates) = (View::default(), watch(&rig, 0, free).await);
        view.follow(&mut updates, started.revision).await;
        assert_eq!(view.shards.len(), 1);
        let cancel = CancelOperatorRequest {
            id: started.operator,
            ..CancelOperatorRequest::default()
        };
        let cancelled = client.cancel_operator(cancel).await.unwrap().into_inner();
        for mut updates in [updates, watch(&rig, view.revision, free).await] {
            let mut view = view.clone();
            view.follow(&mut updates, cancelled.revision).await;
            assert!(view.shards.is_empty());
        }
    }
}
