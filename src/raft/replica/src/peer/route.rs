//! The addresses at which a member may be found.
//!
//! The recorded address is replicated state, and changing it takes a leader. Members that moved together have none, so
//! when the recorded address fails, a link also tries the address that the member gave when it connected to this node,
//! and those in this node's configuration. The handshake verifies who responds, so a wrong address is harmless.
//! If none of them works but the member is connected to this one, it is asked to call back.

use super::connection::{Connection, Local, Negotiated};
use super::dial::{self, Call};
use super::handshake::Refused;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::sync::watch;

/// Members whose advertised address is kept: far more than a cluster has.
const ADVERTISED_MAX: usize = 256;

/// The addresses of one member, without duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) recorded: String,
    pub(super) advertised: Option<String>,
    pub(super) configured: Vec<String>,
}

/// What this node knows about addresses apart from the recorded ones.
#[derive(Debug, Default)]
pub(super) struct Fallbacks {
    /// The address that this node advertises; empty for none.
    pub(super) own: String,
    pub(super) configured: BTreeMap<u64, Vec<String>>,
    advertised: BTreeMap<u64, String>,
}

impl Fallbacks {
    /// Notes the address that a member gave when it connected.
    pub(super) fn advertise(&mut self, member: u64, address: String) {
        self.advertised.insert(member, address);
        if self.advertised.len() > ADVERTISED_MAX {
            self.advertised.pop_first();
        }
    }

    pub(super) fn route(&self, member: u64, recorded: &str) -> Route {
        let advertised = self.advertised.get(&member);
        let configured = self.configured.get(&member).into_iter().flatten();
        let configured = configured.filter(|at| *at != recorded && Some(*at) != advertised);
        Route {
            recorded: recorded.to_owned(),
            advertised: advertised.filter(|at| *at != recorded).cloned(),
            configured: configured.cloned().collect(),
        }
    }
}

/// Where a link last connected to its member.
#[derive(Clone, Debug)]
pub(super) struct Reached {
    pub(super) address: String,
    /// What the address resolved to; `None` if the member called back.
    pub(super) socket: Option<SocketAddr>,
    pub(super) negotiated: Negotiated,
}

/// What a link knows about its member, for the other connections to that member.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) route: watch::Receiver<Route>,
    pub(super) state: watch::Receiver<LinkState>,
    pub(super) reached: watch::Receiver<Option<Reached>>,
}

impl Destination {
    /// Where the link is connected, or last was at the recorded address.
    fn reached(&self) -> Option<Reached> {
        let reached = self.reached.borrow().clone()?;
        let is_connected = *self.state.borrow() == LinkState::Connected;
        (is_connected || reached.address == self.route.borrow().recorded).then_some(reached)
    }

    /// What the link negotiated, while it is connected.
    pub(super) fn negotiated(&self) -> Option<Negotiated> {
        let is_connected = *self.state.borrow() == LinkState::Connected;
        let reached = self.reached.borrow().clone().filter(|_| is_connected)?;
        Some(reached.negotiated)
    }

    /// The address in use.
    pub(super) fn address(&self) -> String {
        let recorded = || self.route.borrow().recorded.clone();
        self.reached().map_or_else(recorded, |at| at.address)
    }

    /// Connects where the link did, so that a forwarded request does not wait for a name lookup.
    pub(super) async fn connect(
        &self,
        local: &Local,
        to: u64,
        purpose: Purpose,
    ) -> Result<Connection, Refused> {
        let Some(reached) = self.reached() else {
            return dial::connect(&self.address(), local, to, purpose).await;
        };
        let mut call = Call::new(local, to, purpose);
        call.is_callback = reached.socket.is_none();
        Ok(call.connect(reached.socket.as_slice()).await?.0)
    }
}

/// The state of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The first attempt is in progress.
    Connecting,
    /// Connected.
    Connected,
    /// The last attempt failed for this reason; retrying.
    Failed(String),
}
