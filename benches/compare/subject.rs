//! The system under test: a placement-center or etcd cluster.

use anyhow::{Context, Result};
use harness::{Cluster, Kind, client, cluster};
use protocol::etcdserverpb::StatusRequest;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;

/// A running cluster, stopped on drop.
#[derive(Debug)]
pub struct Subject {
    /// The server implementation.
    pub kind: Kind,
    cluster: Cluster,
}

impl Subject {
    /// Starts `size` members on fresh directories and waits until they serve.
    pub fn start(kind: Kind, size: u64) -> Result<Self> {
        let cluster = Cluster::start(cluster::Plan {
            kind,
            size,
            ..cluster::Plan::default()
        })?;
        Ok(Self { kind, cluster })
    }

    /// Member URLs, leader first, so that the election result does not decide whether a single client's writes are
    /// forwarded.
    pub async fn urls(&self) -> Result<Vec<String>> {
        let mut urls = Vec::new();
        for url in self.cluster.urls() {
            let mut member = MaintenanceClient::new(client::connect(&url).await?);
            let status = member.status(StatusRequest {}).await?.into_inner();
            let header = status.header.context("a status has a header")?;
            match header.member_id == status.leader {
                true => urls.insert(0, url),
                false => urls.push(url),
            }
        }
        Ok(urls)
    }

    /// The processes of all members.
    pub fn pids(&self) -> Result<Vec<u32>> {
        let ids = self.cluster.ids().into_iter();
        ids.map(|id| Ok(self.cluster.member(id)?.pid())).collect()
    }
}
