//! Finds peer addresses in `nodes` and `join` that lead to a member's gRPC or HTTP port. The configuration alone cannot
//! show that, because every member chooses its own ports.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use config::Config;

use super::{CheckResult, Finding};

/// Longest wait for a connection, for a greeting, and for a response.
const STEP_TIME: Duration = Duration::from_secs(1);

/// One finding for each address at which an HTTP server responds. Members that are down are reported elsewhere.
pub fn check(node: &Config) -> Vec<Finding> {
    node.other_peer_addresses()
        .filter(|(_, address)| speaks_http(address) == Some(true))
        .map(|(key, address)| {
            let found =
                format!("{key} has {address}, which is a gRPC or HTTP port, not a peer port");
            Finding::new("configuration", CheckResult::Bad, found)
                .advise(format!("list that member in {key} with its peer_port"))
        })
        .collect()
}

/// A plaintext peer port sends a greeting first. Both client ports wait, and respond to HTTP/1.1.
fn speaks_http(address: &str) -> Option<bool> {
    let mut stream = address
        .to_socket_addrs()
        .ok()?
        .find_map(|address| TcpStream::connect_timeout(&address, STEP_TIME).ok())?;
    stream.set_read_timeout(Some(STEP_TIME)).ok()?;
    if stream.peek(&mut [0]).is_ok() {
        return Some(false);
    }
    write!(stream, "GET /livez HTTP/1.1\r\nhost: {address}\r\n\r\n").ok()?;
    let mut beginning = [0; 5];
    stream.read_exact(&mut beginning).ok()?;
    Some(&beginning == b"HTTP/")
}
