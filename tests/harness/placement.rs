//! A test's view of a broker cluster, kept current by a watch that fails over between members.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use protocol::placement::v1::change::Change;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    ClusterName, Node, Shard, ShardId, WatchClusterRequest, WatchClusterResponse,
};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::{brokers, client, wait};

/// A client of the placement service.
pub type Placement = PlacementServiceClient<Channel>;

/// The cluster that the brokers of tests belong to.
pub fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "example".to_owned(),
        name: brokers::CLUSTER.to_owned(),
    })
}

/// The state of a broker cluster as read so far.
#[derive(Debug, Default)]
pub struct View {
    urls: Vec<String>,
    member_index: usize,
    stream: Option<Streaming<WatchClusterResponse>>,
    revision: u64,
    /// Brokers by ID.
    pub nodes: HashMap<u32, Node>,
    /// Shards by ID.
    pub shards: HashMap<ShardId, Shard>,
}

impl View {
    /// An empty view.
    pub fn new(urls: Vec<String>) -> Self {
        Self {
            urls,
            ..Self::default()
        }
    }

    /// A client for a reachable member.
    pub async fn client(&mut self) -> Result<Placement> {
        for _ in 0..self.urls.len() {
            if let Ok(channel) =
                client::connect(&self.urls[self.member_index % self.urls.len()]).await
            {
                return Ok(PlacementServiceClient::new(channel).max_decoding_message_size(64 << 20));
            }
            self.member_index += 1;
        }
        bail!("no member is reachable")
    }

    /// Applies updates until `found` returns a value. Returns that value and the time.
    pub async fn until<T>(
        &mut self,
        what: &str,
        deadline: Duration,
        mut found: impl FnMut(&Self) -> Option<T>,
    ) -> Result<(T, Instant)> {
        let reading = timeout(deadline, async {
            loop {
                if let Some(found) = found(self) {
                    return (found, Instant::now());
                }
                if self.read().await.is_err() {
                    self.stream = None;
                    self.member_index += 1;
                    wait::back_off().await;
                }
            }
        });
        reading
            .await
            .map_err(|_| anyhow!("{what}: not within {deadline:?}"))
    }

    /// Applies one complete update.
    async fn read(&mut self) -> Result<()> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let request = WatchClusterRequest {
                    cluster: cluster(),
                    after_revision: self.revision,
                    only_node: 0,
                    ..Default::default()
                };
                let opened = self.client().await?.watch_cluster(request).await?;
                self.stream.insert(opened.into_inner())
            }
        };
        loop {
            let message = stream.message().await?;
            let message = message.context("the stream has ended")?;
            if message.reset {
                self.revision = 0;
                self.nodes.clear();
                self.shards.clear();
            }
            let changes = message.changes.into_iter();
            for change in changes.filter_map(|change| change.change) {
                match change {
                    Change::Node(node) => drop(self.nodes.insert(node.id, node)),
                    Change::RemovedNode(node) => drop(self.nodes.remove(&node)),
                    Change::Shard(shard) => {
                        self.shards.insert(shard.id.context("an id")?, shard);
                    }
                    Change::RemovedShard(id) => drop(self.shards.remove(&id)),
                    Change::Group(_) | Change::RemovedGroup(_) | Change::Config(_) => {}
                }
            }
            // An update may span several messages.
            if message.complete {
                self.revision = message.revision;
                return Ok(());
            }
        }
    }

    /// Number of shards that a broker leads.
    pub fn led_by(&self, node: u32) -> usize {
        self.shards
            .values()
            .filter(|shard| shard.leader == node)
            .count()
    }

    /// Number of replicas on a broker, including learners.
    pub fn replicas_on(&self, node: u32) -> usize {
        let has = |shard: &&Shard| shard.replicas.contains(&node) || shard.learners.contains(&node);
        self.shards.values().filter(has).count()
    }

    /// Number of shards with a leader and three in-sync replicas.
    pub fn fully_replicated(&self) -> usize {
        let whole = |shard: &&Shard| shard.leader != 0 && shard.isr.len() == 3;
        self.shards.values().filter(whole).count()
    }
}
