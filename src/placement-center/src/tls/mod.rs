//! TLS on every port: which certificates this node shows, whom it lets in by theirs, and how both are renewed while
//! it runs.
//!
//! Owns the files of `[tls]`, the handshakes, and who came out of them. Plain connections pass through untouched.
//! What a client may do once it is in, and whether a member belongs to the cluster, others decide.

mod accepting;
mod door;
mod error;
mod files;
mod kept;
mod names;
mod peers;
mod renewal;
mod standing;
mod validity;
mod waiting;
mod warnings;

pub use door::{Door, Entered, Refused};
pub use error::Error;
pub use names::ClientName;
pub(crate) use names::MemberNames;
pub use peers::Peers;
pub use renewal::Renewal;
pub use replica::Socket;
pub use standing::Standing;
pub use validity::Validity;

use crate::config::TlsConfig;
use door::{Clients, Guard, Port};
use network::tls::provider;
use replica::Encryption;
use rustls::crypto::CryptoProvider;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use waiting::Waiting;
use warnings::Warnings;

/// Where TLS logs.
const LOG_TARGET: &str = "tls";

/// Makes the algorithms the default of the process, for libraries of clients that ask for one.
pub fn install_provider() {
    // Somebody else's choice would have been made before, and on purpose.
    let _ = CryptoProvider::install_default((*provider()).clone());
}

/// What TLS has done since the start.
#[derive(Debug, Default)]
pub struct Figures {
    /// Handshakes of clients that came to a good end.
    pub accepted: AtomicU64,
    /// Those that did not: no or a bad certificate, another protocol, or the client went away.
    pub refused: AtomicU64,
    /// Clients that did not finish in time.
    pub timed_out: AtomicU64,
    /// Clients that were let go unfinished because too many others waited.
    pub crowded_out: AtomicU64,
    /// Changed files that were taken.
    pub renewed: AtomicU64,
    /// Changed files that were not, and those in force before them stayed.
    pub renewals_failed: AtomicU64,
}

/// TLS of a node, as far as it is configured; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    clients: Option<Arc<Clients>>,
    peers: Option<Peers>,
    waiting: Arc<Waiting>,
    warnings: Arc<Warnings>,
    figures: Arc<Figures>,
    renewal: Renewal,
}

impl Tls {
    /// Reads the files and checks that they can serve. Blocks on the disk for a moment.
    ///
    /// # Errors
    /// The first file that cannot serve, and why.
    pub fn open(config: &TlsConfig, handshakes_max: usize) -> Result<Tls, Error> {
        let clients = config.client.is_set().then(|| door::open(&config.client));
        let names = || MemberNames::new(&config.peer_name).map_err(Error::Names);
        let peers = config.peer.is_set();
        let peers = peers.then(|| Peers::open(&config.peer, names()?));
        Ok(Tls {
            clients: clients.transpose()?.map(Arc::new),
            peers: peers.transpose()?,
            waiting: Arc::new(Waiting::new(handshakes_max)),
            warnings: Arc::default(),
            figures: Arc::default(),
            renewal: Renewal::default(),
        })
    }

    /// The way into the gRPC port, which speaks both versions of HTTP.
    pub fn grpc_door(&self) -> Door {
        self.door(Port::Grpc)
    }

    /// The way into the HTTP port.
    pub fn http_door(&self) -> Door {
        self.door(Port::Http)
    }

    fn door(&self, port: Port) -> Door {
        let Some(clients) = &self.clients else {
            return Door::default();
        };
        Door::guarded(Guard {
            clients: Arc::clone(clients),
            port,
            waiting: Arc::clone(&self.waiting),
            warnings: Arc::clone(&self.warnings),
            figures: Arc::clone(&self.figures),
        })
    }

    /// The links between members, when they are encrypted.
    pub fn peers(&self) -> Option<Arc<dyn Encryption>> {
        let peers = self.peers.clone()?;
        Some(Arc::new(peers))
    }

    /// Asks for a look at the files before the next interval is over.
    pub fn renewal(&self) -> Renewal {
        self.renewal.clone()
    }

    /// What was done.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
