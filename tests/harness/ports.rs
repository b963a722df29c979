//! Ports for servers under test.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};

use crate::random;
use crate::server::Kind;
use crate::settings;

/// Below the ports that the released data names, and below the kernel's ephemeral range, so that no outgoing connection
/// takes the port of a restarting server.
const FIRST: u16 = 10_000;
const BLOCKS: u16 = 240;
const BLOCK_PORTS: u16 = 32;

/// The blocks of ports that this process owns until it exits.
struct Reserved {
    /// A socket with the name of each block. The kernel gives a name to one process at a time.
    claims: Vec<UnixDatagram>,
    /// What is left of the newest block.
    unused: Range<u16>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved {
    claims: Vec::new(),
    unused: 0..0,
});

impl Reserved {
    fn next_port(&mut self) -> Result<u16> {
        // Skips ports on which another program listens.
        let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
        loop {
            if let Some(port) = self.unused.find(is_free) {
                return Ok(port);
            }
            self.claim_block()?;
        }
    }

    fn claim_block(&mut self) -> Result<()> {
        let start = random::from_clock().below(BLOCKS.into()) as u16;
        for block in (start..BLOCKS).chain(0..start) {
            let first = FIRST + block * BLOCK_PORTS;
            let name = SocketAddr::from_abstract_name(format!("placement-center-ports-{first}"))?;
            if let Ok(claim) = UnixDatagram::bind_addr(&name) {
                self.claims.push(claim);
                self.unused = first..first + BLOCK_PORTS;
                return Ok(());
            }
        }
        bail!("all {BLOCKS} blocks of test ports are taken")
    }
}

/// The ports of one server.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// For gRPC clients.
    pub grpc: u16,
    /// For HTTP clients.
    pub http: u16,
    /// For the other members.
    pub peer: u16,
}

/// `N` free ports that no other call returns, in this process or another one, even while their server is down.
pub fn several<const N: usize>() -> Result<[u16; N]> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut ports = [0; N];
    for port in &mut ports {
        *port = reserved.next_port()?;
    }
    Ok(ports)
}

/// Free ports for one server.
pub fn free(kind: Kind) -> Result<Ports> {
    let [grpc, http, peer] = several()?;
    Ok(Ports {
        grpc,
        http: match kind {
            Kind::Center => http,
            Kind::Etcd => grpc,
        },
        peer,
    })
}

/// Ports for a server that already ran in this directory. A member keeps its peer port permanently.
pub(crate) fn before(kind: Kind, dir: &Path) -> Result<Option<Ports>> {
    let Ok(config) = std::fs::read_to_string(settings::file(dir)) else {
        return Ok(None);
    };
    let line = config
        .lines()
        .find_map(|line| line.strip_prefix("peer_port = "));
    let peer = line
        .context("the configuration names a peer port")?
        .parse()?;
    Ok(Some(Ports {
        peer,
        ..free(kind)?
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_port_is_handed_out_twice() -> Result<()> {
        // Stands in for another process.
        let mut other = Reserved {
            claims: Vec::new(),
            unused: 0..0,
        };
        let mut seen = BTreeSet::new();
        for _ in 0..500 {
            for port in [several::<1>()?[0], other.next_port()?] {
                assert!(seen.insert(port), "{port}");
            }
        }
        Ok(())
    }
}
