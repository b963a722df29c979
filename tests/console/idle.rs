//! Brokers that only send heartbeats. Replicas moved to them never catch up, which leaves time to cancel the move.

use std::time::Duration;

use anyhow::Result;
use futures::StreamExt;
use harness::client;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    ClusterName, HeartbeatRequest, Labels, RegisterNodeRequest, Session,
};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::IntervalStream;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// Running brokers, stopped on drop.
pub struct IdleBrokers {
    _runtime: Runtime,
}

impl IdleBrokers {
    /// Registers `count` brokers of a cluster `idle:spare`, each in a rack of its own.
    pub fn start(url: &str, count: u32) -> Result<IdleBrokers> {
        let runtime = Runtime::new()?;
        for node in 1..=count {
            runtime.block_on(register(url, node))?;
        }
        Ok(IdleBrokers { _runtime: runtime })
    }
}

async fn register(url: &str, node: u32) -> Result<()> {
    let mut client = PlacementServiceClient::new(client::connect(url).await?);
    let cluster = Some(ClusterName {
        kind: "idle".to_owned(),
        name: "spare".to_owned(),
    });
    let request = RegisterNodeRequest {
        cluster: cluster.clone(),
        node,
        incarnation: vec![7; 16].into(),
        labels: Some(Labels {
            rack: format!("r{node}"),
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
    let beats =
        IntervalStream::new(tokio::time::interval(HEARTBEAT_INTERVAL)).map(move |_| beat.clone());
    let mut responses = client.heartbeat(beats).await?.into_inner();
    tokio::spawn(async move { while let Ok(Some(_)) = responses.message().await {} });
    Ok(())
}
