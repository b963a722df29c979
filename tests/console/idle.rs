//! Brokers that only send heartbeats. Replicas moved to them never catch up, which leaves time to cancel the move.

use std::time::Duration;

use anyhow::Result;
use futures::StreamExt;
use futures::stream::{AbortHandle, abortable};
use harness::client;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    ClusterName, HeartbeatRequest, Labels, RegisterNodeRequest, Session,
};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::IntervalStream;
use tonic::transport::Channel;

const RACKS: u32 = 10;

/// Running brokers, stopped on drop.
pub struct IdleBrokers {
    heartbeats: Vec<AbortHandle>,
    _runtime: Runtime,
}

impl IdleBrokers {
    /// Registers `count` brokers of a cluster `idle:spare`, in up to ten racks, with a heartbeat every `interval`.
    pub fn start(url: &str, count: u32, interval: Duration) -> Result<IdleBrokers> {
        IdleBrokers::named(url, count, "", interval)
    }

    /// Like [`IdleBrokers::start`], with one alias for all, as the workers of one host have.
    pub fn named(url: &str, count: u32, alias: &str, interval: Duration) -> Result<IdleBrokers> {
        let runtime = Runtime::new()?;
        // One for each broker would exceed the usual limit of 1,024 descriptors.
        let connections = (0..RACKS).map(|_| runtime.block_on(client::connect(url)));
        let connections = connections.collect::<Result<Vec<_>>>()?;
        let brokers = (1..=count).zip(connections.into_iter().cycle());
        let heartbeats = brokers
            .map(|(node, channel)| runtime.block_on(register(channel, node, alias, interval)));
        Ok(IdleBrokers {
            heartbeats: heartbeats.collect::<Result<_>>()?,
            _runtime: runtime,
        })
    }

    /// Ends a broker's heartbeats.
    pub fn kill(&self, node: usize) {
        self.heartbeats[node - 1].abort();
    }
}

async fn register(
    channel: Channel,
    node: u32,
    alias: &str,
    interval: Duration,
) -> Result<AbortHandle> {
    let mut client = PlacementServiceClient::new(channel);
    let cluster = Some(ClusterName {
        kind: "idle".to_owned(),
        name: "spare".to_owned(),
    });
    let request = RegisterNodeRequest {
        cluster: cluster.clone(),
        node,
        alias: alias.to_owned(),
        incarnation: vec![7; 16].into(),
        labels: Some(Labels {
            rack: format!("r{}", node % RACKS),
            ..Labels::default()
        }),
        ..RegisterNodeRequest::default()
    };
    let registered = client.register_node(request).await?.into_inner();
    let beat = HeartbeatRequest {
        session: Some(Session {
            cluster,
            node,
            epoch: registered.epoch,
        }),
        applied_revision: registered.revision,
        ..HeartbeatRequest::default()
    };
    let beats = IntervalStream::new(tokio::time::interval(interval)).map(move |_| beat.clone());
    let (beats, handle) = abortable(beats);
    let mut responses = client.heartbeat(beats).await?.into_inner();
    tokio::spawn(async move { while let Ok(Some(_)) = responses.message().await {} });
    Ok(handle)
}
