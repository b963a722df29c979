//! Watches of a cluster: the whole, then what changed, and nothing that does not concern the watcher.

use super::super::super::testing::bounded;
use super::rig::{Rig, cluster, group};
use protocol::placement::v1::change::Change as Told;
use protocol::placement::v1::*;
use std::collections::BTreeMap;
use tonic::Streaming;

/// What a watcher knows.
#[derive(Clone, Default)]
struct View {
    revision: u64,
    nodes: BTreeMap<u32, Node>,
    groups: BTreeMap<u32, Group>,
    shards: BTreeMap<(u32, u32), Shard>,
    /// By the node that they are for.
    settings: BTreeMap<u32, Config>,
}

impl View {
    fn take(&mut self, told: WatchClusterResponse) {
        if told.reset {
            *self = View::default();
        }
        for change in told.changes {
            match change.change.unwrap() {
                Told::Node(node) => drop(self.nodes.insert(node.id, node)),
                Told::RemovedNode(node) => drop(self.nodes.remove(&node)),
                Told::Group(group) => drop(self.groups.insert(group.id, group)),
                Told::RemovedGroup(group) => {
                    self.groups.remove(&group);
                    self.shards.retain(|(home, _), _| *home != group);
                }
                Told::Shard(shard) => {
                    let id = shard.id.unwrap();
                    self.shards.insert((id.group, id.number), shard);
                }
                Told::RemovedShard(id) => drop(self.shards.remove(&(id.group, id.number))),
                Told::Config(config) => drop(self.settings.insert(config.node, config)),
            }
        }
        assert!(told.revision == 0 || told.revision >= self.revision);
        self.revision = told.revision.max(self.revision);
    }

    /// Follows until the view holds what a revision made so.
    async fn follow(&mut self, news: &mut Streaming<WatchClusterResponse>, revision: u64) {
        while self.revision < revision {
            let told = bounded(news.message()).await.unwrap();
            self.take(told.expect("the watch goes on"));
        }
    }
}

async fn watch(rig: &Rig, after: u64, only: u32) -> Streaming<WatchClusterResponse> {
    let wish = WatchClusterRequest {
        cluster: cluster(),
        after_revision: after,
        only_node: only,
    };
    let mut client = rig.client().await;
    client.watch_cluster(wish).await.unwrap().into_inner()
}

#[tokio::test]
async fn a_watcher_ends_up_with_what_there_is() {
    let mut rig = Rig::start().await;
    for node in 1..=3 {
        rig.broker(node).await;
    }
    let mut client = rig.client().await;
    client.create_group(group("before", 2_500)).await.unwrap();
    let (mut view, mut news) = (View::default(), watch(&rig, 0, 0).await);
    let created = client.create_group(group("after", 5)).await.unwrap();
    view.follow(&mut news, created.into_inner().revision).await;
    assert_eq!(
        (view.nodes.len(), view.groups.len(), view.shards.len()),
        (3, 2, 2_505)
    );
    let delete = DeleteGroupRequest {
        cluster: cluster(),
        name: "before".to_owned(),
    };
    let deleted = client.delete_group(delete).await.unwrap().into_inner();
    view.follow(&mut news, deleted.revision).await;
    assert_eq!((view.groups.len(), view.shards.len()), (1, 5));
    let grow = UpdateGroupRequest {
        cluster: cluster(),
        name: "after".to_owned(),
        shards: Some(7),
        ..UpdateGroupRequest::default()
    };
    let grown = client.update_group(grow).await.unwrap().into_inner();
    view.follow(&mut news, grown.revision).await;
    let told: Vec<u32> = view.groups.values().map(|group| group.shards).collect();
    assert_eq!((told, view.shards.len()), (vec![7], 7));
}

#[tokio::test]
async fn what_changes_many_shards_at_once_is_told_in_several_messages() {
    let mut rig = Rig::start().await;
    for node in 1..=3 {
        rig.broker(node).await;
    }
    let mut client = rig.client().await;
    let created = client.create_group(group("orders", 5_000)).await.unwrap();
    let before = created.into_inner().revision;
    let policy = Policy {
        replicas: 3,
        min_isr: 3,
        ..Policy::default()
    };
    // Every leader has to hear of it.
    let change = UpdateGroupRequest {
        cluster: cluster(),
        name: "orders".to_owned(),
        policy: Some(policy),
        ..UpdateGroupRequest::default()
    };
    let changed = client.update_group(change).await.unwrap().into_inner();
    for only in [0, 2] {
        let mut news = watch(&rig, before, only).await;
        let (mut told, mut messages) = (0, 0);
        loop {
            let message = bounded(news.message()).await.unwrap().unwrap();
            assert!(!message.reset && message.changes.len() <= 2_000);
            (told, messages) = (told + message.changes.len(), messages + 1);
            if message.complete {
                assert!(message.revision >= changed.revision);
                break;
            }
            assert_eq!(
                message.revision, 0,
                "whoever resumes begins with the first part"
            );
        }
        assert!(told >= 5_001 && messages >= 3, "{told} in {messages}");
    }
}

#[tokio::test]
async fn a_watcher_is_told_the_settings_of_every_node_that_concerns_it() {
    let mut rig = Rig::start().await;
    for node in 1..=3 {
        rig.broker(node).await;
    }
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
        let (mut view, mut news) = (View::default(), watch(&rig, 0, only).await);
        view.follow(&mut news, revision).await;
        let told: Vec<u32> = view.settings.keys().copied().collect();
        assert_eq!(told, expected, "to who follows {only}");
    }
}

#[tokio::test]
async fn a_watcher_that_was_away_gets_what_it_missed_and_no_more() {
    let mut rig = Rig::start().await;
    for node in 1..=4 {
        rig.broker(node).await;
    }
    let mut client = rig.client().await;
    let created = client
        .create_group(group("orders", 40))
        .await
        .unwrap()
        .into_inner();
    let (mut view, mut news) = (View::default(), watch(&rig, 0, 2).await);
    view.follow(&mut news, created.revision).await;
    let here = view.shards.len();
    assert!(
        (20..40).contains(&here),
        "copies of 40 shards, 3 each, on 4 nodes: {here}"
    );
    drop(news);
    rig.kill(3).await;
    let counts_on_3 = |shard: &Shard| shard.leader == 3 || shard.isr.contains(&3);
    while rig.shards("orders").await.iter().any(counts_on_3) {}
    let later = client
        .create_group(group("later", 4))
        .await
        .unwrap()
        .into_inner();
    let mut news = watch(&rig, view.revision, 2).await;
    let first = bounded(news.message()).await.unwrap().unwrap();
    assert!(!first.reset);
    view.take(first);
    view.follow(&mut news, later.revision).await;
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
async fn a_watcher_from_another_center_begins_anew() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut news = watch(&rig, 1 << 40, 0).await;
    let first = bounded(news.message()).await.unwrap().unwrap();
    assert!(first.reset && first.complete);
}

#[tokio::test]
async fn a_broker_is_told_of_a_copy_that_it_lost_while_it_watched_or_was_away() {
    let mut rig = Rig::start().await;
    for node in 1..=4 {
        rig.broker(node).await;
    }
    let mut client = rig.client().await;
    client.create_group(group("orders", 1)).await.unwrap();
    let replicas = rig.shards("orders").await.remove(0).replicas;
    let free = (1..=4).find(|node| !replicas.contains(node)).unwrap();
    let wish = MoveReplicaRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        from: replicas[0],
        to: free,
        ..MoveReplicaRequest::default()
    };
    let begun = client.move_replica(wish).await.unwrap().into_inner();
    let (mut view, mut news) = (View::default(), watch(&rig, 0, free).await);
    view.follow(&mut news, begun.revision).await;
    assert_eq!(view.shards.len(), 1);
    let cancel = CancelOperatorRequest {
        id: begun.operator,
        ..CancelOperatorRequest::default()
    };
    let cancelled = client.cancel_operator(cancel).await.unwrap().into_inner();
    for mut news in [news, watch(&rig, view.revision, free).await] {
        let mut view = view.clone();
        view.follow(&mut news, cancelled.revision).await;
        assert!(view.shards.is_empty());
    }
}
