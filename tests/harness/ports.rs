//! Ports for servers under test.

use std::net::TcpListener;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::random::Random;
use crate::server::Kind;
use crate::settings;

/// Below the kernel's ephemeral range, so that no outgoing connection takes the port of a restarting server.
const FIRST: u16 = 10_000;
const COUNT: u64 = 22_000;

/// Ports to try before giving up.
const ATTEMPTS: usize = 1000;

/// The ports of one server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) grpc: u16,
    pub(crate) http: u16,
    pub(crate) peer: u16,
}

/// `N` distinct ports that were free a moment ago.
pub fn several<const N: usize>() -> Result<[u16; N]> {
    let mut random = Random::from_clock();
    let (mut ports, mut held) = ([0; N], Vec::new());
    for port in &mut ports {
        let listener = hold(&mut random)?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}

/// Free ports for one server.
pub(crate) fn free(kind: Kind) -> Result<Ports> {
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

fn hold(random: &mut Random) -> Result<TcpListener> {
    for _ in 0..ATTEMPTS {
        let port = FIRST + random.below(COUNT) as u16;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            return Ok(listener);
        }
    }
    bail!("no free port in {ATTEMPTS} attempts")
}
