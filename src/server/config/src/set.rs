//! Settings of a member set: servers that share one configuration, and bootstrap or join by themselves.

use super::address::{host_of, ip_of, is_local_ip};
use super::validate::invalid;
use super::{Config, Invalid, check_reachable};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

/// A member's position in the set is the last decimal digit of its id.
pub const SET_MEMBERS_MAX: usize = 10;

/// Settings of a member set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetConfig {
    /// The peer addresses of all servers, including this one. It is empty if this server is not part of a set.
    pub members: Vec<String>,
    /// Whether the first server creates a cluster when every volume is empty.
    pub bootstrap: bool,
    /// Whether a stop waits until the quorum can spare this member.
    pub safe_stop: bool,
    /// Unless it is empty, a new cluster has authentication enabled, and this user has the role root.
    pub admin: String,
    /// The file with that user's password. Without one, the user needs a certificate.
    pub admin_password_file: Option<PathBuf>,
}

impl Default for SetConfig {
    fn default() -> Self {
        SetConfig {
            members: Vec::new(),
            bootstrap: true,
            safe_stop: false,
            admin: String::new(),
            admin_password_file: None,
        }
    }
}

/// The IP address in a peer address, or the first label of its host name.
pub fn short_name(address: &str) -> &str {
    let host = host_of(address);
    match ip_of(address) {
        Some(_) => host,
        None => host.split('.').next().unwrap_or(host),
    }
}

impl Config {
    /// Whether this server is part of a member set.
    pub fn is_in_set(&self) -> bool {
        !self.set.members.is_empty()
    }

    /// The entries of `set.members` that have this server's port.
    fn own_set_candidates(&self) -> impl Iterator<Item = &String> {
        let port = format!(":{}", self.peer_port);
        self.set
            .members
            .iter()
            .filter(move |address| address.ends_with(&port))
    }

    /// Whether `invalid` may only mean that the machine's address, or its record in DNS, has not arrived yet.
    pub(super) fn awaits_network(&self, invalid: &Invalid) -> bool {
        *invalid == self.own_entry_missing() && self.own_set_candidates().next().is_some()
    }

    fn own_entry_missing(&self) -> Invalid {
        let reason = format!(
            "exactly one entry must lead to this server (peer_addr = {}, peer_port = {}): if the network is up, \
             correct those, or name the entry in advertise_peer",
            self.peer_addr, self.peer_port
        );
        invalid("set.members", format!("{:?}", self.set.members), reason)
    }

    /// The one entry of `set.members` that leads to this server. The machine's name is tried first, because that works
    /// while DNS is down.
    pub(super) fn find_own_set_address(&self) -> Option<String> {
        let only = |is_own: &dyn Fn(&str) -> bool| {
            let mut own = self.own_set_candidates().filter(|address| is_own(address));
            own.next().filter(|_| own.next().is_none()).cloned()
        };
        let is_bound = |socket: SocketAddr| {
            if self.peer_addr.is_unspecified() {
                is_local_ip(socket.ip())
            } else {
                socket.ip() == self.peer_addr
            }
        };
        let machine = dns_lookup::get_hostname().unwrap_or_default();
        only(&|address| short_name(address).eq_ignore_ascii_case(short_name(&machine))).or_else(
            || {
                only(&|address| {
                    address
                        .to_socket_addrs()
                        .is_ok_and(|mut found| found.any(is_bound))
                })
            },
        )
    }

    pub(super) fn check_set(&self) -> Result<(), Invalid> {
        let members = &self.set.members;
        let reject = |reason: &str| Err(invalid("set.members", format!("{members:?}"), reason));
        if members.is_empty() {
            return if self.set == SetConfig::default() {
                Ok(())
            } else {
                reject("the other keys of [set] have no effect without it")
            };
        }
        for (position, address) in members.iter().enumerate() {
            if let Err(reason) = check_reachable(address) {
                return reject(&format!("{address}: {reason}"));
            }
            if members[..position].contains(address) {
                return reject(&format!("{address} is listed twice"));
            }
        }
        if members.len() > SET_MEMBERS_MAX {
            return reject(&format!("a set has at most {SET_MEMBERS_MAX} members"));
        }
        if self.nodes.len() > 1 || !self.join.is_empty() {
            return reject("a set finds its cluster by itself: leave out nodes and join");
        }
        // Without a token the peer port stays on loopback, which would be reported as the cause below.
        self.check_token()?;
        match &self.advertise.peer {
            Some(own) if members.contains(own) => Ok(()),
            Some(own) => reject(&format!(
                "it must list this server, whose advertise_peer is {own}"
            )),
            None => Err(self.own_entry_missing()),
        }
    }
}
