//! Tracks incoming connections: limits unauthenticated ones, and allows each member one per purpose.

use crate::guests::{ConnectionLimiter, ConnectionPermit};
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Maximum unauthenticated connections. Each lasts at most the handshake timeout and buffers at most one small frame.
const UNAUTHENTICATED_MAX: usize = 64;
/// The limit per address, so that one host cannot use them all.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 16;

/// The open incoming connections.
#[derive(Debug)]
pub(super) struct Incoming {
    limiter: Arc<ConnectionLimiter>,
    members: Mutex<Members>,
}

impl Default for Incoming {
    fn default() -> Incoming {
        Incoming {
            limiter: ConnectionLimiter::new(UNAUTHENTICATED_MAX, UNAUTHENTICATED_PER_ADDRESS_MAX),
            members: Mutex::default(),
        }
    }
}

#[derive(Debug, Default)]
struct Members {
    /// By member and purpose. The number distinguishes a connection from its replacement.
    connected: BTreeMap<(u64, i32), (u64, CancellationToken)>,
    last: u64,
}

impl Incoming {
    /// A permit for an unauthenticated connection; `None` at the limit.
    pub(super) fn unauthenticated(&self, address: IpAddr) -> Option<ConnectionPermit> {
        self.limiter.enter(address).ok()
    }

    /// Registers a member's connection and cancels its previous one for this purpose. A member that reconnects has
    /// abandoned the old connection, even if this side has not noticed.
    pub(super) fn member(self: &Arc<Self>, from: u64, purpose: Purpose) -> Member {
        let mut members = self.members.lock();
        members.last += 1;
        let (number, replaced) = (members.last, CancellationToken::new());
        let key = (from, purpose.into());
        if let Some((_, former)) = members.connected.insert(key, (number, replaced.clone())) {
            former.cancel();
        }
        Member {
            incoming: Arc::clone(self),
            key,
            number,
            replaced,
        }
    }
}

/// A registered connection of a member.
#[derive(Debug)]
pub(super) struct Member {
    incoming: Arc<Incoming>,
    key: (u64, i32),
    number: u64,
    replaced: CancellationToken,
}

impl Member {
    /// Resolves when the member has connected again. Cancel-safe.
    pub(super) async fn replaced(&self) {
        self.replaced.cancelled().await;
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let connected = &mut self.incoming.members.lock().connected;
        let is_mine = |(number, _): &(u64, CancellationToken)| *number == self.number;
        if connected.get(&self.key).is_some_and(is_mine) {
            connected.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_connection_per_member_and_purpose() {
        let incoming = Arc::new(Incoming::default());
        let first = incoming.member(2, Purpose::Messages);
        let other = incoming.member(2, Purpose::Requests);
        let second = incoming.member(2, Purpose::Messages);
        assert!(first.replaced.is_cancelled());
        assert!(!other.replaced.is_cancelled() && !second.replaced.is_cancelled());
        // Dropping the replaced connection does not unregister its replacement.
        drop(first);
        drop(incoming.member(2, Purpose::Messages));
        assert!(second.replaced.is_cancelled());
        drop((other, second));
        assert!(incoming.members.lock().connected.is_empty());
    }
}
