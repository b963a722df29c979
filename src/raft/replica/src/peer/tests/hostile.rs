//! Removed, reconnecting and unresponsive members, and a path that corrupts data. Others are not affected.

use super::relay::Relay;
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_disconnected() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    let (_open, requests) = connect(3, Purpose::Requests, &two.address).await;
    let (_open, messages) = connect(3, Purpose::Messages, &two.address).await;
    two.host.removed.lock().insert(3);
    two.transport.set_members(&BTreeMap::new());
    ended(requests).await;
    ended(messages).await;
    let status = one.transport.status();
    assert_eq!(status[0].state, LinkState::Connected, "others stay");
    // The other way: links to a member that was removed.
    one.transport.set_members(&BTreeMap::new());
    assert!(one.transport.status().is_empty());
    assert_eq!(one.request(2, "gone").await, Err(RequestError::NotSent));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnect_replaces_old_connection() {
    let mut two = end(settings(2));
    let mut connections = Vec::new();
    for _ in 0..10 {
        connections.push(connect(1, Purpose::Messages, &two.address).await);
    }
    let (last, mut responses) = connections.pop().expect("ten were made");
    for (_open, former) in connections {
        ended(former).await;
    }
    let message = heartbeat(1, 2, 1);
    last.send(batch::single(message.encode()))
        .await
        .expect("open");
    tokio::select! {
        batch = received(&mut two) => assert_eq!(batch, [message]),
        next = responses.next() => panic!("the last connection ended: {next:?}"),
    }
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_is_dismissed() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    one.knows(2, &two);
    one.link_is(|state| *state == LinkState::Connected).await;
    two.host.removed.lock().insert(1);
    two.transport.set_members(&BTreeMap::new());
    let dismissal = timeout(TIMEOUT, one.transport.dismissed()).await;
    assert_eq!(dismissal, Ok(Dismissal::Removed));
    one.transport.shutdown().await;
    two.transport.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_message_is_not_delivered() {
    let (one, mut two) = (end(settings(1)), end(settings(2)));
    let relay = Relay::to(&two.address);
    relay.route(&one);
    one.link_is(|state| *state == LinkState::Connected).await;
    // Changes the term, which leaves a valid message.
    relay.replace(&heartbeat(1, 2, 77).encode(), &heartbeat(1, 2, 78).encode());
    one.sender.send_all(vec![heartbeat(1, 2, 77)]);
    one.link_is(|state| matches!(state, LinkState::Failed(_)))
        .await;
    one.link_is(|state| *state == LinkState::Connected).await;
    one.sender.send_all(vec![heartbeat(1, 2, 79)]);
    assert_eq!(received(&mut two).await, [heartbeat(1, 2, 79)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_never_sent() {
    let (one, two) = (end(settings(1)), end(settings(2)));
    let relay = Relay::to(&two.address);
    relay.route(&one);
    one.request(2, "a request").await.expect("a response");
    assert!(relay.has_carried(b"a request"));
    assert!(!relay.has_carried(settings(1).token.expose().as_bytes()));
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn slow_member_queue_is_bounded() {
        let (one, two) = (end(settings(1)), end(settings(2)));
        one.knows(2, &two);
        // Nothing drains member 2's inbox: it fills, then the sockets, then member 1's queue.
        one.link_is(|state| *state == LinkState::Connected).await;
        let mut sent = 0;
        while one.transport.status()[0].dropped == 0 {
            assert!(sent < 10_000_000, "nothing is ever dropped");
            let batch: Vec<_> = (0..1000).map(|_| heartbeat(1, 2, 1)).collect();
            sent += batch.len();
            one.sender.send_all(batch);
            tokio::task::yield_now().await;
        }
        one.transport.shutdown().await;
        two.transport.shutdown().await;
    }
}
