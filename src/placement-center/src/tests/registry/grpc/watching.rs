//! Registry watches: a snapshot, then every change once and in order.

use super::*;
use registry_event::Event as Wire;
use tonic::Streaming;

async fn watch(rig: &Rig, after: u64, filter: Filter) -> Streaming<WatchRegistryResponse> {
    let request = WatchRegistryRequest {
        cluster: cluster(),
        filter: Some(filter),
        after_revision: after,
        ..Default::default()
    };
    let mut client = rig.coordination().await;
    client.watch_registry(request).await.unwrap().into_inner()
}

/// Collects the events up to a revision.
async fn follow(
    updates: &mut Streaming<WatchRegistryResponse>,
    revision: u64,
) -> Vec<RegistryEvent> {
    let mut events = Vec::new();
    loop {
        let received = bounded(updates.message())
            .await
            .unwrap()
            .expect("the watch goes on");
        assert!(!received.reset || events.is_empty());
        events.extend(received.events);
        if received.revision >= revision {
            return events;
        }
    }
}

async fn count(client: &mut Client, add: i64) -> u64 {
    let request = AddCounterRequest {
        cluster: cluster(),
        name: "n".to_owned(),
        add,
        expected: None,
    };
    client
        .add_counter(request)
        .await
        .unwrap()
        .into_inner()
        .revision
}

fn values(events: &[RegistryEvent]) -> Vec<Option<i64>> {
    let values = events.iter().map(
        |event| match event.event.as_ref().expect("it is something") {
            Wire::Set(Entry {
                entry: Some(entry::Entry::Counter(counter)),
            }) => Some(counter.value),
            Wire::Removed(id) if id.kind() == Kind::Counter => None,
            other => panic!("{other:?}"),
        },
    );
    values.collect()
}

#[tokio::test]
async fn changes_arrive_once_and_in_order_also_after_resuming() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut client = rig.coordination().await;
    let counters = Filter {
        kinds: vec![Kind::Counter.into()],
        ..Filter::default()
    };
    let known = count(&mut client, 1).await;
    let mut updates = watch(&rig, 0, counters.clone()).await;
    assert_eq!(values(&follow(&mut updates, known).await), [Some(1)]);
    let mut last = known;
    for add in [1, 1, -3, 5] {
        last = count(&mut client, add).await;
    }
    let changes = [Some(2), Some(3), None, Some(5)];
    let received = follow(&mut updates, last).await;
    assert_eq!(values(&received), changes);
    assert!(
        received
            .iter()
            .map(|event| event.revision)
            .is_sorted_by(|one, next| one < next)
    );
    let mut later = watch(&rig, known, counters).await;
    assert_eq!(values(&follow(&mut later, last).await), changes);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn node_filter_excludes_other_entries() {
        let mut rig = Rig::with_brokers(2).await;
        let mut client = rig.coordination().await;
        let filter = Filter {
            node: 1,
            ..Filter::default()
        };
        let mut updates = watch(&rig, 0, filter).await;
        let acquired = client
            .acquire(lock(rig.owner(1), 0))
            .await
            .unwrap()
            .into_inner();
        let events = follow(&mut updates, acquired.revision).await;
        assert_eq!(events.len(), 2, "itself and its lock: {events:?}");
        let unrelated = count(&mut client, 1).await;
        assert_eq!(
            follow(&mut updates, unrelated).await,
            [],
            "only a progress message"
        );
        rig.kill(1).await;
        let mut received = Vec::new();
        while received.len() < 2 {
            received.extend(follow(&mut updates, 0).await);
        }
        let is_down = |event: &RegistryEvent| matches!(&event.event, Some(Wire::Set(Entry { entry: Some(entry::Entry::Node(node)) })) if !node.up);
        let is_free = |event: &RegistryEvent| matches!(&event.event, Some(Wire::Removed(id)) if id.name == "a");
        assert!(
            is_down(&received[0]) && is_free(&received[1]),
            "{received:?}"
        );
        assert_eq!(
            received[0].revision, received[1].revision,
            "in the same moment"
        );
    }
}
