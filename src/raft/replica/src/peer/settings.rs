//! Transport settings.

use crate::ClusterToken;
use crate::encryption::{Encryption, Revocation};
use crate::socket::Socket;
use std::sync::Arc;
use std::time::Duration;

/// The id that a server claims while it has none. No member can have it.
pub const NEWCOMER_ID: u64 = u64::MAX;

/// This member's identity and the limits of its links.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This member's id.
    pub node_id: u64,
    /// The cluster id.
    pub cluster_id: u64,
    /// The shared secret that authenticates members.
    pub token: ClusterToken,
    /// TLS for the links; plain TCP if `None`.
    pub tls: Option<Arc<dyn Encryption>>,
    /// The id of the data directory.
    pub instance: [u8; 16],
    /// How often the directory has been started.
    pub incarnation: u64,
    /// The random id of this run.
    pub boot: u64,
    /// Maximum bytes queued for one member; further messages are dropped.
    pub queue_bytes_max: usize,
    /// Rate at which a snapshot is sent.
    pub snapshot_bytes_per_second: u64,
    /// How long a connection may be unresponsive before it is closed: about an election timeout.
    pub dead_after: Duration,
}

impl Settings {
    /// Resolves when the peer's certificate is revoked. Cancel-safe.
    pub(super) fn revocation(&self, socket: &Socket) -> Revocation {
        match &self.tls {
            Some(tls) => tls.revocation(socket),
            None => Box::pin(std::future::pending()),
        }
    }
}

/// Random bytes of the operating system, for nonces and identities.
///
/// # Errors
/// If the system's random number generator fails.
pub fn random<const N: usize>() -> std::io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(std::io::Error::other)?;
    Ok(bytes)
}
