//! TLS for all ports: server certificates, verification of clients and peers, and reloading at runtime.
//!
//! Owns the `[tls]` files, the handshakes and the resulting identities. Plain connections pass through. Authorization
//! and cluster membership are decided elsewhere.

mod acceptor;
mod error;
mod files;
mod names;
mod peers;
mod reloadable;
mod renewal;
mod revocation;
mod server_config;
mod validity;
mod waiting;
pub(crate) mod warnings;

pub use acceptor::{AcceptedClient, ClientAcceptor, Refused};
pub use error::Error;
pub use names::ClientName;
pub use peers::Peers;
pub use renewal::Renewal;
pub use replica::Socket;
pub use revocation::RevocationWatch;
pub use validity::Validity;

use acceptor::{Clients, Port, TlsState};
use config::MemberNames;
use config::TlsConfig;
use network::tls::provider;
use replica::Encryption;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use waiting::PendingHandshakes;
use warnings::Warnings;

const LOG_TARGET: &str = "tls";

/// TLS counters since startup.
#[derive(Debug, Default)]
pub struct TlsMetrics {
    /// Successful client handshakes.
    pub accepted: AtomicU64,
    /// Failed client handshakes: a missing or bad certificate, another protocol, or a disconnect.
    pub refused: AtomicU64,
    /// Client handshakes that timed out.
    pub timed_out: AtomicU64,
    /// Client handshakes evicted because too many were pending.
    pub crowded_out: AtomicU64,
    /// Successful reloads.
    pub renewed: AtomicU64,
    /// Failed reloads, after which the previous files stayed in effect.
    pub renewals_failed: AtomicU64,
    /// The ports whose last reload was refused.
    refused_files: parking_lot::Mutex<std::collections::BTreeSet<&'static str>>,
}

/// A member's TLS state, for the ports that have it configured; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    clients: Option<Arc<Clients>>,
    peers: Option<Peers>,
    waiting: Arc<PendingHandshakes>,
    warnings: Arc<Warnings>,
    figures: Arc<TlsMetrics>,
    renewal: Renewal,
}

impl Tls {
    /// Reads and validates the files. Blocks briefly on the disk.
    ///
    /// # Errors
    /// The first unusable file.
    pub fn open(config: &TlsConfig, handshakes_max: usize) -> Result<Tls, Error> {
        let clients = config
            .client
            .is_set()
            .then(|| acceptor::open(&config.client));
        let names = || MemberNames::new(&config.peer_name).map_err(Error::Names);
        let peers = config.peer.is_set();
        let peers = peers.then(|| Peers::open(&config.peer, names()?));
        Ok(Tls {
            clients: clients.transpose()?.map(Arc::new),
            peers: peers.transpose()?,
            waiting: Arc::new(PendingHandshakes::new(handshakes_max)),
            warnings: Arc::default(),
            figures: Arc::default(),
            renewal: Renewal::default(),
        })
    }

    /// The acceptor for the gRPC port, which speaks HTTP/1.1 and HTTP/2.
    pub fn grpc_acceptor(&self) -> ClientAcceptor {
        self.acceptor(Port::Grpc)
    }

    /// The acceptor for the HTTP port.
    pub fn http_acceptor(&self) -> ClientAcceptor {
        self.acceptor(Port::Http)
    }

    fn acceptor(&self, port: Port) -> ClientAcceptor {
        let Some(clients) = &self.clients else {
            return ClientAcceptor::default();
        };
        ClientAcceptor::with_tls(TlsState {
            clients: Arc::clone(clients),
            port,
            waiting: Arc::clone(&self.waiting),
            warnings: Arc::clone(&self.warnings),
            figures: Arc::clone(&self.figures),
        })
    }

    /// Encryption for peer links, if configured.
    pub fn peers(&self) -> Option<Arc<dyn Encryption>> {
        let peers = self.peers.clone()?;
        Some(Arc::new(peers))
    }

    /// Whether the lists of the client ports revoke the certificate with this id.
    pub fn revokes_client(&self, id: &str) -> bool {
        let verifier = self
            .clients
            .as_ref()
            .and_then(|clients| clients.verifier().borrow().clone());
        verifier.is_some_and(|verifier| verifier.revocations().contains_id(id))
    }

    /// A handle that triggers an immediate reload.
    pub fn renewal(&self) -> Renewal {
        self.renewal.clone()
    }

    /// The counters.
    pub fn figures(&self) -> &TlsMetrics {
        &self.figures
    }
}

#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;
