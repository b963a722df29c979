//! Accepts connections on the client ports: directly without TLS, otherwise after a handshake with a deadline.

use super::reloadable::Reloadable;
use super::waiting::{Evicted, PendingHandshakes};
use super::warnings::Warnings;
use super::{ClientName, Error, LOG_TARGET, RevocationWatch, Socket, TlsMetrics, server_config};
use config::TlsFiles;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

/// Handshake timeout.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

const HTTP_1: &[u8] = b"http/1.1";
const HTTP_2: &[u8] = b"h2";

/// The client ports, which differ in their ALPN protocols.
#[derive(Clone, Copy, Debug)]
pub(super) enum Port {
    /// gRPC, and the JSON gateway on HTTP/1.1.
    Grpc,
    /// HTTP/1.1 alone.
    Http,
}

#[derive(Debug)]
pub(super) struct Configs {
    grpc: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
}

/// The reloadable configuration of the client ports.
pub(super) type Clients = Reloadable<Configs>;

/// Loads the files for the client ports.
pub(super) fn open(files: &TlsFiles) -> Result<Clients, Error> {
    Reloadable::open(files, |files, material| {
        let mut grpc = server_config::config(files, material)?;
        let mut http = grpc.clone();
        grpc.alpn_protocols = vec![HTTP_2.to_vec(), HTTP_1.to_vec()];
        http.alpn_protocols = vec![HTTP_1.to_vec()];
        Ok(Configs {
            grpc: Arc::new(grpc),
            http: Arc::new(http),
        })
    })
}

/// Why a client's handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// The handshake timed out.
    #[error("the handshake timed out")]
    TimedOut,
    /// Evicted as the oldest of too many pending handshakes.
    #[error("too many pending handshakes")]
    Evicted,
    /// The client disconnected, does not speak TLS, or has no acceptable certificate.
    #[error("{0}")]
    Failed(#[from] io::Error),
}

impl From<Evicted> for Refused {
    fn from(Evicted: Evicted) -> Refused {
        Refused::Evicted
    }
}

/// An accepted connection.
#[derive(Debug)]
pub struct AcceptedClient {
    /// The connection.
    pub socket: Socket,
    /// The name in the client's certificate, if it presented one.
    pub name: Option<ClientName>,
    /// Watches that certificate for revocation.
    pub standing: RevocationWatch,
}

/// Accepts client connections; cheap to clone. The default uses no TLS.
#[derive(Clone, Debug, Default)]
pub struct ClientAcceptor(Option<TlsState>);

#[derive(Clone, Debug)]
pub(super) struct TlsState {
    pub(super) clients: Arc<Clients>,
    pub(super) port: Port,
    pub(super) waiting: Arc<PendingHandshakes>,
    pub(super) warnings: Arc<Warnings>,
    pub(super) figures: Arc<TlsMetrics>,
}

impl ClientAcceptor {
    pub(super) fn with_tls(guard: TlsState) -> ClientAcceptor {
        ClientAcceptor(Some(guard))
    }

    /// Whether TLS is disabled.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Performs the handshake. Cancelling it closes the connection.
    ///
    /// # Errors
    /// If the handshake fails.
    pub async fn enter(&self, stream: TcpStream) -> Result<AcceptedClient, Refused> {
        let Some(guard) = &self.0 else {
            return Ok(AcceptedClient {
                socket: Socket::Plain(stream),
                name: None,
                standing: RevocationWatch::default(),
            });
        };
        // Subscribe before the handshake, so that no later revocation list is missed.
        let verifier = guard.clients.verifier();
        let address = stream.peer_addr();
        let ended = timeout(HANDSHAKE_TIME, guard.handshake(stream)).await;
        let ended = ended.unwrap_or(Err(Refused::TimedOut));
        let figures = &guard.figures;
        let counter = match &ended {
            Ok(_) => &figures.accepted,
            Err(Refused::TimedOut) => &figures.timed_out,
            Err(Refused::Evicted) => &figures.crowded_out,
            Err(Refused::Failed(_)) => &figures.refused,
        };
        counter.fetch_add(1, Relaxed);
        // A client that only connects and leaves, such as a TCP health check, causes no TLS error.
        if let Err(Refused::Failed(error)) = &ended
            && let Some(error) = network::tls::cause(error)
            && let Some(text) = guard.warnings.failed(error, Instant::now())
        {
            let address =
                address.map_or_else(|_| "(gone)".to_owned(), |address| address.to_string());
            log::warn!(target: LOG_TARGET, "the TLS handshake with client {address} failed: {text}");
        }
        let socket = Socket::Tls(ended?);
        Ok(AcceptedClient {
            name: socket.certificate().and_then(ClientName::of),
            standing: RevocationWatch::new(socket.certificates(), verifier),
            socket,
        })
    }
}

impl TlsState {
    async fn handshake(&self, stream: TcpStream) -> Result<Box<TlsStream<TcpStream>>, Refused> {
        // Allocate the expensive state only after the ClientHello has arrived.
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream);
        let hello = self.waiting.wait(hello).await??;
        let configs = self.clients.current();
        let config = match self.port {
            Port::Grpc => &configs.grpc,
            Port::Http => &configs.http,
        };
        let stream = hello.into_stream(Arc::clone(config));
        let stream = self.waiting.wait(stream).await??;
        Ok(Box::new(stream.into()))
    }
}
