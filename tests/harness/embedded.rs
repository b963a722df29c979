//! Brokers of the library that run inside a test or a benchmark.

use anyhow::Result;
use placement_broker::Options;
use placement_client::broker::Registration;
use placement_client::cluster::cluster;
use std::path::PathBuf;

/// The options of a broker of `log:main`, which gives one port as its address and replicates on it.
///
/// # Errors
/// If `node` is no valid id.
pub fn options(node: u32, port: u16, directory: PathBuf) -> Result<Options> {
    let address = format!("127.0.0.1:{port}");
    let registration = Registration::new(cluster("log", "main"), node)?.address(&address);
    Ok(Options::new(registration, directory).replication(address))
}
