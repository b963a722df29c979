//! Tests of the Rust client against real processes: a single server, and three members whose leader is killed.

mod access;
mod brokers;
mod cache;
mod coordination;
mod deadlines;
mod fences;
mod fleet;
mod groups;
mod health;
mod hosts;
mod keys;
mod locks;
mod outcomes;
mod pool;
mod quota;
mod scheduling;
mod watches;

use std::time::Duration;

use anyhow::Result;
use harness::Cluster;
use placement_client::{Client, Options};

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// A client whose deadline outlasts any election.
fn client(urls: impl IntoIterator<Item = String>) -> Result<Client> {
    Ok(Options::new(urls).deadline(DEADLINE).client()?)
}

/// Kills the leader, waits until writes succeed again, and restarts it.
async fn bounce_leader(cluster: &mut Cluster, client: &Client) -> Result<()> {
    let leader = cluster.leader(DEADLINE)?;
    cluster.kill(leader)?;
    // The first attempt may have gone to the killed member.
    while let Err(error) = client.put("served", "again").await {
        println!("retrying: {error}");
    }
    cluster.restart(leader).map(drop)
}
