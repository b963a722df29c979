//! Leases while the center's leadership moves.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use tokio::runtime::Runtime;

use super::helpers::DEADLINE;

const TTL: i64 = 600;

/// The seconds that are left of lease 1.
fn remaining(runtime: &Runtime, url: &str) -> Result<i64> {
    let request = LeaseTimeToLiveRequest { id: 1, keys: false };
    wait::until("the lease's time", DEADLINE, || {
        runtime.block_on(async {
            let mut leases = LeaseClient::new(client::connect(url).await.ok()?);
            let response = leases.lease_time_to_live(request).await.ok()?;
            Some(response.into_inner().ttl)
        })
    })
}

mod slow {
    use super::*;

    #[test]
    fn only_an_election_without_a_transfer_extends_a_lease() -> Result<()> {
        let mut cluster = Cluster::three()?;
        let runtime = Runtime::new()?;
        let url = cluster.url(cluster.leader(DEADLINE)?)?;
        runtime.block_on(async {
            let mut leases = LeaseClient::new(client::connect(&url).await?);
            leases
                .lease_grant(LeaseGrantRequest { ttl: TTL, id: 1 })
                .await?;
            wait::rest(Duration::from_secs(6)).await;
            anyhow::Ok(())
        })?;
        let ctl = cluster.ctl(&cluster.ids())?;
        for transfer in 1..=3 {
            ctl.until_ok("leader transfer")?;
            let left = remaining(&runtime, &url)?;
            ensure!(
                left < TTL - 3,
                "{left} s are left after transfer {transfer}"
            );
        }
        let before = remaining(&runtime, &url)?;
        let leader = cluster.leader(DEADLINE)?;
        cluster.kill(leader)?;
        let successor = cluster.leader_among(&cluster.others(leader), DEADLINE)?;
        let left = remaining(&runtime, &cluster.url(successor)?)?;
        ensure!(left > before, "{left} s are left of {before}");
        Ok(())
    }
}
