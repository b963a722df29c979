//! gRPC coordination calls made on behalf of the example brokers, which make none themselves.

use anyhow::{Context, Result};
use harness::client;
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::{
    AcknowledgeRequest, AcquireRequest, ClusterName, Holder, Identity, Instance, Kind, NodeOwner,
    Owner, RegisterInstanceRequest, Session, owner,
};
use tokio::runtime::Runtime;

use super::fixture::{FLEET, Fixture};

fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "example".to_owned(),
        name: "test".to_owned(),
    })
}

/// A broker's current epoch.
pub fn epoch(fixture: &Fixture, node: u32) -> Result<u64> {
    let response = fixture.get(&format!("{FLEET}/nodes/{node}"))?;
    response["epoch"].as_u64().context("a broker that runs")
}

/// Acknowledges a broadcast for a broker; a non-empty `error` reports failure.
pub fn acknowledge(fixture: &Fixture, broadcast: u64, node: u32, error: &str) -> Result<()> {
    let session = Session {
        cluster: cluster(),
        node,
        epoch: epoch(fixture, node)?,
    };
    let request = AcknowledgeRequest {
        session: Some(session),
        broadcast,
        error: error.to_owned(),
        ..Default::default()
    };
    Runtime::new()?.block_on(async {
        let channel = client::connect(&fixture.grpc()?).await?;
        let mut client = CoordinationServiceClient::new(channel);
        client.acknowledge(request).await?;
        Ok(())
    })
}

/// Acquires a lock with a lease, as the process 4242 on the host `web-7`.
pub fn lock(fixture: &Fixture, name: &str, lease: &str) -> Result<()> {
    let holder = Holder {
        owner: Some(Owner {
            owner: Some(owner::Owner::Lease(i64::from_str_radix(lease, 16)?)),
        }),
        identity: Some(Identity {
            address: "web-7".to_owned(),
            process_id: 4242,
            incarnation: vec![7; 16].into(),
            ..Identity::default()
        }),
        ..Holder::default()
    };
    let request = AcquireRequest {
        cluster: cluster(),
        kind: Kind::Lock.into(),
        name: name.to_owned(),
        holder: Some(holder),
        ..AcquireRequest::default()
    };
    Runtime::new()?.block_on(async {
        let channel = client::connect(&fixture.grpc()?).await?;
        let mut client = CoordinationServiceClient::new(channel);
        client.acquire(request).await?;
        Ok(())
    })
}

/// Enters the brokers into a barrier and leaves them there.
pub fn enter_barrier(fixture: &Fixture, barrier: &str, nodes: &[u32]) -> Result<()> {
    let gather = u32::try_from(nodes.len())?;
    for node in nodes {
        let owner = NodeOwner {
            node: *node,
            epoch: epoch(fixture, *node)?,
        };
        let instance = Instance {
            service: barrier.to_owned(),
            id: format!("broker-{node}"),
            owner: Some(Owner {
                owner: Some(owner::Owner::Node(owner)),
            }),
            ..Instance::default()
        };
        let request = RegisterInstanceRequest {
            cluster: cluster(),
            instance: Some(instance),
            gather,
        };
        Runtime::new()?.block_on(async {
            let channel = client::connect(&fixture.grpc()?).await?;
            let mut client = CoordinationServiceClient::new(channel);
            client.register_instance(request).await?;
            anyhow::Ok(())
        })?;
    }
    Ok(())
}
