//! Broker client: finds the leader of a shard and calls it over a cached connection.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result};
use placement_client::cluster::{ClusterView, Layout, ShardId};
use prost::Message;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::wire::{Operation, Request, receive, send};

/// Response timeout. Longer than a failover.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// Waits until the view contains all shards of a group that are not sealed, and returns them.
pub async fn shards(view: &ClusterView, group: &str) -> Result<Vec<ShardId>> {
    let complete = |layout: &Layout| {
        let group = layout.group(group)?;
        let open = layout
            .ranges
            .get(&group.id)
            .into_iter()
            .flat_map(|ranges| ranges.iter().map(|range| range.number));
        let ids = (0..group.shards).chain(open).map(|number| ShardId {
            group: group.id,
            number,
        });
        let ids: Vec<ShardId> = ids.collect();
        let is_known = |id| layout.shards.contains_key(id);
        ids.iter().all(is_known).then_some(ids)
    };
    let mut view = view.clone();
    let known = view.wait_for(|layout| complete(layout).is_some()).await?;
    complete(&known).context("the group was deleted")
}

/// Connections to brokers, by address.
pub struct Client {
    /// Where it finds the leaders.
    pub view: ClusterView,
    streams: HashMap<String, TcpStream>,
}

impl Client {
    /// Connects when first used.
    pub fn new(view: &ClusterView) -> Client {
        Client {
            view: view.clone(),
            streams: HashMap::new(),
        }
    }

    /// Sends a request to the leader of a shard. After an error, the outcome is unknown.
    pub async fn call<A: Message + Default>(
        &mut self,
        shard: ShardId,
        operation: Operation,
    ) -> Result<A> {
        let address = {
            let layout = self.view.layout();
            let leader = layout.shards.get(&shard).map(|shard| shard.leader);
            let node = leader.and_then(|leader| layout.nodes.get(&leader));
            let address = node.and_then(|node| node.addresses.first());
            address.context("the shard has no leader")?.clone()
        };
        // Reused only after a complete response, so that a late response is never matched to the next request.
        let kept = self.streams.remove(&address);
        let response = timeout(RESPONSE_TIMEOUT, async {
            let mut stream = match kept {
                Some(stream) => stream,
                None => TcpStream::connect(&address).await?,
            };
            stream.set_nodelay(true)?;
            let operation = Some(operation);
            send(&mut stream, &Request { operation }).await?;
            let response = receive(&mut stream).await?;
            std::io::Result::Ok((stream, response))
        });
        let (stream, response) = response.await.context("the request timed out")??;
        self.streams.insert(address, stream);
        Ok(response)
    }
}
