//! Checks the ports against each other, and against the configured addresses.

use std::net::{IpAddr, Ipv4Addr};

use super::address::{ip_of, is_local_ip, is_loopback};
use super::validate::invalid;
use super::{Config, Invalid};

impl Config {
    /// The key and the port of each listener.
    fn ports(&self) -> impl Iterator<Item = (&'static str, u16)> {
        let ports = [
            ("grpc_port", self.grpc_port),
            ("http_port", self.http_port),
            ("peer_port", self.peer_port),
            ("metrics_port", self.metrics_port.unwrap_or(0)),
            ("dns.port", self.dns.port),
        ];
        ports.into_iter().filter(|(_, port)| *port != 0)
    }

    /// The key of this node's listener that has the port of `address`.
    fn listener_at(&self, address: &str) -> Option<&'static str> {
        let port: u16 = address.rsplit_once(':')?.1.parse().ok()?;
        self.ports()
            .find_map(|(key, own)| (own == port).then_some(key))
    }

    /// Like [`Config::listener_at`], but excludes the peer listener.
    fn client_listener_at(&self, address: &str) -> Option<&'static str> {
        self.listener_at(address).filter(|key| *key != "peer_port")
    }

    /// This member's advertised peer address, and the key that sets it.
    fn own_peer_address(&self) -> Option<(&'static str, &String)> {
        let listed = self.nodes.get(&self.node_id);
        let listed = listed.filter(|_| self.join.is_empty());
        let advertised = self.advertise.peer.as_ref();
        let advertised = advertised.map(|address| ("advertise_peer", address));
        advertised.or(listed.map(|address| ("nodes", address)))
    }

    /// The configured peer addresses of other members, each with the key that lists it.
    pub fn other_peer_addresses(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let initial = self.nodes.iter().filter(|(id, _)| **id != self.node_id);
        let initial = initial.map(|(_, address)| ("nodes", address));
        initial.chain(self.join.iter().map(|address| ("join", address)))
    }

    pub(super) fn check_ports(&self) -> Result<(), Invalid> {
        for (position, (key, port)) in self.ports().enumerate() {
            let mut earlier = self.ports().take(position);
            if let Some((other, _)) = earlier.find(|(_, earlier)| *earlier == port) {
                let reason = format!("it must differ from {other}, which has the same port");
                return Err(invalid(key, port.to_string(), reason));
            }
        }
        Ok(())
    }

    /// A member with peers must be reachable. A single member with existing data only gets a warning.
    pub(super) fn check_peer_ports(&self) -> Result<(), Invalid> {
        match self.other_peer_addresses().next() {
            Some(_) => self.check_own_peer_port(),
            None => Ok(()),
        }
    }

    fn check_own_peer_port(&self) -> Result<(), Invalid> {
        let Some((key, address)) = self.own_peer_address() else {
            return Ok(());
        };
        // A single member is never dialled, so it gets a warning only.
        let is_alone = self.nodes.len() <= 1 && self.join.is_empty();
        let Some(listener) = self.client_listener_at(address).filter(|_| !is_alone) else {
            return Ok(());
        };
        let is_local = is_loopback(address) || ip_of(address).is_some_and(is_local_ip);
        let value = match key {
            "nodes" => self.nodes_text(),
            _ if is_local => format!("{address:?}"),
            // An explicitly advertised address may belong to a proxy that maps ports.
            _ => return Ok(()),
        };
        let reason = format!(
            "{address} has this node's {listener}, but members connect to each other's peer port (peer_port = {}): \
             use the peer port of every member",
            self.peer_port
        );
        Err(invalid(key, value, reason))
    }

    /// No other member's address may point to this member.
    pub(super) fn check_bootstrap_ports(&self) -> Result<(), Invalid> {
        self.check_own_peer_port()?;
        for (key, address) in self.other_peer_addresses() {
            let Some(listener) = self.listener_at(address) else {
                continue;
            };
            let bound = match listener {
                "peer_port" => self.peer_addr,
                "metrics_port" => self.metrics_addr,
                _ => self.addr,
            };
            // A `join` list shared by all members may include this one, if it has others too.
            let is_harmless = key == "join" && listener == "peer_port" && self.join.len() > 1;
            if reaches(address, bound) && !is_harmless {
                let reason = format!(
                    "that is this node's own {listener}; expected the peer port (peer_port) of another member"
                );
                return Err(invalid(key, format!("{address:?}"), reason));
            }
        }
        Ok(())
    }

    /// Addresses that are probably wrong. They are only warnings, because a proxy or another member's ports can make
    /// them valid.
    pub fn address_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (key, address) in self.other_peer_addresses().chain(self.own_peer_address()) {
            if let Some(listener) = self.client_listener_at(address) {
                warnings.push(format!(
                    "{key} has {address}, whose port is this node's {listener}: members \
                     connect to each other's peer port (peer_port = {})",
                    self.peer_port
                ));
            }
        }
        let advertised = [
            ("advertise_client", &self.advertise.client, "grpc_port"),
            ("advertise_http", &self.advertise.http, "http_port"),
        ];
        for (key, address, expected) in advertised {
            if let Some(address) = address
                && let Some(listener) = self.listener_at(address)
                && listener != expected
            {
                warnings.push(format!(
                    "{key} has {address}, whose port is this node's {listener} and not its \
                     {expected}"
                ));
            }
        }
        if let Some(listed) = self
            .mismatched_address()
            .or_else(|| self.unserved_address())
        {
            warnings.push(format!(
                "nodes lists this node at {listed}, but it does not listen there (peer_addr = \
                 {}, peer_port = {}): correct the entry, or set advertise_peer to it if it is \
                 right",
                self.peer_addr, self.peer_port
            ));
        }
        warnings
    }

    /// This member's entry in `nodes`, if there are other members and the entry has an unknown port, or a non-loopback
    /// host while the listener is on loopback.
    fn unserved_address(&self) -> Option<&str> {
        let (key, address) = self.own_peer_address()?;
        let is_unserved = self.listener_at(address).is_none()
            || (self.peer_addr.is_loopback() && !is_loopback(address));
        (key == "nodes" && self.nodes.len() > 1 && is_unserved).then_some(address.as_str())
    }
}

/// Whether the host of `address` certainly reaches a listener of this machine that is bound to `bound`.
fn reaches(address: &str, bound: IpAddr) -> bool {
    let localhost = is_loopback(address).then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let Some(ip) = ip_of(address).or(localhost) else {
        return false;
    };
    ip == bound || (bound.is_unspecified() && ip.is_loopback() && ip.is_ipv4() == bound.is_ipv4())
}
