//! Follower side of replication: one task per peer broker fetches all shards that the peer leads and this broker
//! replicates.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use placement_client::cluster::ClusterView;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::wire::{Fetch, Fetched, Operation, Request, receive, send};

/// Fetch timeout. An idle leader responds within 100 ms.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after an error, and while there is nothing to follow.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs a fetch task for every other broker in the layout.
pub async fn follow_all(broker: Arc<Broker>, mut view: ClusterView) {
    let mut tasks = JoinSet::new();
    let mut followed = HashMap::new();
    loop {
        let nodes: Vec<(u32, String)> = {
            let layout = view.layout();
            let others = layout
                .nodes
                .values()
                .filter(|node| node.id != broker.me.node);
            others
                .filter_map(|node| Some((node.id, node.addresses.first()?.clone())))
                .collect()
        };
        followed.retain(
            |known, (_, task): &mut (String, tokio::task::AbortHandle)| {
                let there = nodes.iter().any(|(node, _)| node == known);
                if !there {
                    task.abort();
                }
                there
            },
        );
        for (node, address) in nodes {
            if followed
                .get(&node)
                .is_some_and(|(known, _)| *known == address)
            {
                continue;
            }
            let task = tasks.spawn(follow(broker.clone(), node, address.clone()));
            if let Some((_, before)) = followed.insert(node, (address, task)) {
                before.abort();
            }
        }
        if view.changed().await.is_err() {
            return;
        }
        while tasks.try_join_next().is_some() {}
    }
}

async fn follow(broker: Arc<Broker>, leader: u32, address: String) {
    loop {
        // An error only means that the leader is down or busy. Failover is the center's decision.
        let _ = follow_over_connection(&broker, leader, &address).await;
        sleep(PAUSE).await;
    }
}

async fn follow_over_connection(broker: &Broker, leader: u32, address: &str) -> io::Result<()> {
    let mut stream = None;
    loop {
        let positions = broker.positions(leader);
        if positions.is_empty() {
            sleep(PAUSE).await;
            continue;
        }
        // The leader treats reported positions as durable, so sync first.
        broker.journal.sync().await?;
        let stream = match &mut stream {
            Some(stream) => stream,
            None => {
                // A slow name lookup must not use up the connect deadline.
                let resolved: Vec<_> = tokio::net::lookup_host(address).await?.collect();
                let opened = timeout(RESPONSE_TIMEOUT, TcpStream::connect(&resolved[..])).await??;
                opened.set_nodelay(true)?;
                stream.insert(opened)
            }
        };
        let operation = Operation::Fetch(Fetch {
            follower: broker.me,
            positions,
        });
        let request = Request {
            operation: Some(operation),
        };
        send(stream, &request).await?;
        let fetched: Fetched = timeout(RESPONSE_TIMEOUT, receive(stream)).await??;
        broker.received(fetched);
    }
}
