//! Validation of `host:port` strings, and derivation of the advertised addresses.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use super::Config;

/// A member's advertised addresses, each as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// The address for other members.
    pub peer: String,
    /// The address for gRPC clients.
    pub client: String,
    /// The address for HTTP clients.
    pub http: String,
}

impl Config {
    /// The advertised addresses, given the bound listener addresses. Unless configured, the peer address comes from
    /// `nodes`, and a listener bound to a wildcard address takes its host from the peer address.
    pub fn advertised(&self, peer: SocketAddr, grpc: SocketAddr, http: SocketAddr) -> Advertised {
        let listed = self
            .nodes
            .get(&self.node_id)
            .filter(|_| self.join.is_empty());
        let configured = self.advertise.peer.as_ref().or(listed);
        let peer = configured.cloned().unwrap_or_else(|| peer.to_string());
        let host = host_of(&peer).to_owned();
        let of_listener = |configured: &Option<String>, bound: SocketAddr| {
            configured.clone().unwrap_or_else(|| {
                if bound.ip().is_unspecified() {
                    format!("{host}:{}", bound.port())
                } else {
                    bound.to_string()
                }
            })
        };
        Advertised {
            client: of_listener(&self.advertise.client, grpc),
            http: of_listener(&self.advertise.http, http),
            peer,
        }
    }

    /// This member's address in `nodes`, if it does not listen there. Either it has moved, or a proxy forwards
    /// connections, in which case `advertise_peer` should be set.
    pub fn mismatched_address(&self) -> Option<&str> {
        let listed = self.nodes.get(&self.node_id)?;
        let is_advertised = self.join.is_empty() && self.advertise.peer.is_none();
        let ip = ip_of(listed).filter(|_| is_advertised)?;
        let is_own = if self.peer_addr.is_unspecified() {
            is_local_ip(ip)
        } else {
            ip == self.peer_addr
        };
        (!is_own).then_some(listed.as_str())
    }

    /// [`Config::advertised`] for listeners bound as configured.
    pub(super) fn advertised_as_configured(&self) -> Advertised {
        self.advertised(
            SocketAddr::new(self.peer_addr, self.peer_port),
            SocketAddr::new(self.addr, self.grpc_port),
            SocketAddr::new(self.addr, self.http_port),
        )
    }
}

/// Accepts `host:port` and `[ipv6]:port`; the host is not resolved, because at the first start of a
/// cluster the names of the other members may not exist yet.
pub(super) fn check_host_port(address: &str) -> Result<(), &'static str> {
    const SHAPE: &str = "expected \"host:port\", for example \"127.0.0.1:8872\" or \"[::1]:8872\"";
    let (host, port) = address.rsplit_once(':').ok_or(SHAPE)?;
    let port: u16 = port
        .parse()
        .map_err(|_| "its port must be a number from 1 to 65535")?;
    if port == 0 {
        return Err("its port must be a number from 1 to 65535");
    }
    let host_valid = match bracketed(host) {
        Some(inside) => inside.parse::<Ipv6Addr>().is_ok(),
        None => {
            let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            !host.is_empty() && host.len() <= 253 && host.chars().all(allowed)
        }
    };
    if host_valid { Ok(()) } else { Err(SHAPE) }
}

/// The host of a checked `host:port`, brackets included.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn bracketed(host: &str) -> Option<&str> {
    host.strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
}

/// The IP address in a checked `host:port`, unless the host is a name.
pub(super) fn ip_of(address: &str) -> Option<IpAddr> {
    let host = host_of(address);
    bracketed(host).unwrap_or(host).parse().ok()
}

/// Whether a socket can bind the address; true if in doubt.
pub(super) fn is_local_ip(ip: IpAddr) -> bool {
    let refused = UdpSocket::bind((ip, 0)).err();
    refused.is_none_or(|error| error.kind() != ErrorKind::AddrNotAvailable)
}

/// Whether the address is a loopback address. Of host names, only `localhost` counts.
pub(super) fn is_loopback(address: &str) -> bool {
    match ip_of(address) {
        Some(ip) => ip.is_loopback(),
        None => host_of(address).eq_ignore_ascii_case("localhost"),
    }
}

/// Whether the address is a wildcard, which cannot be connected to.
pub(super) fn is_unspecified(address: &str) -> bool {
    ip_of(address).is_some_and(|ip| ip.is_unspecified())
}

/// Where a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The gRPC services.
    pub grpc: SocketAddr,
    /// The HTTP API.
    pub http: SocketAddr,
    /// The peer port.
    pub peer: SocketAddr,
}
