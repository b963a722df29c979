//! Coordination as clients see it: entries end with their owner, and watchers miss nothing.

mod claims;
mod fleet;
mod services;
mod watching;

use crate::testing::bounded;
use crate::tests::placement::grpc::rig::{Rig, cluster};
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::*;
use tonic::transport::Channel;

type Client = CoordinationServiceClient<Channel>;

impl Rig {
    async fn coordination(&self) -> Client {
        self.fixture.coordination().await
    }

    fn owner(&self, node: u32) -> Owner {
        let epoch = self.sessions[&node].epoch;
        Owner {
            owner: Some(owner::Owner::Node(NodeOwner { node, epoch })),
        }
    }

    /// Lists the registry entries of a kind.
    async fn entries(&self, kind: Kind) -> Vec<entry::Entry> {
        let request = ListRegistryRequest {
            cluster: cluster(),
            filter: Some(Filter {
                kinds: vec![kind.into()],
                ..Filter::default()
            }),
            ..ListRegistryRequest::default()
        };
        let listed = bounded(self.coordination().await.list_registry(request)).await;
        let entries = listed.unwrap().into_inner().entries.into_iter();
        entries
            .map(|entry| entry.entry.expect("it is something"))
            .collect()
    }
}

fn lease(lease: i64) -> Owner {
    Owner {
        owner: Some(owner::Owner::Lease(lease)),
    }
}

/// A request for the lock "a".
fn lock(owner: Owner, wait_ms: u64) -> AcquireRequest {
    AcquireRequest {
        cluster: cluster(),
        kind: Kind::Lock.into(),
        name: "a".to_owned(),
        holder: Some(Holder {
            owner: Some(owner),
            ..Holder::default()
        }),
        wait_ms,
        hold_ms: 0,
    }
}
