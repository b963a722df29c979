//! The way into the ports for clients: straight through where there is no TLS, else over a handshake with a deadline.

use super::kept::Kept;
use super::waiting::{CrowdedOut, Waiting};
use super::warnings::Warnings;
use super::{ClientName, Error, Figures, LOG_TARGET, Socket, Standing, accepting};
use crate::config::TlsFiles;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

/// A client that has not finished its handshake by then is let go.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

const HTTP_1: &[u8] = b"http/1.1";
const HTTP_2: &[u8] = b"h2";

/// The ports for clients. They differ in what is spoken behind the handshake.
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

/// What serves on the ports for clients.
pub(super) type Clients = Kept<Configs>;

/// Reads the files for the ports for clients.
pub(super) fn open(files: &TlsFiles) -> Result<Clients, Error> {
    Kept::open(files, |files, material| {
        let mut grpc = accepting::config(files, material)?;
        let mut http = grpc.clone();
        grpc.alpn_protocols = vec![HTTP_2.to_vec(), HTTP_1.to_vec()];
        http.alpn_protocols = vec![HTTP_1.to_vec()];
        Ok(Configs {
            grpc: Arc::new(grpc),
            http: Arc::new(http),
        })
    })
}

/// Why a client was not let in.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// It took too long.
    #[error("the handshake took too long")]
    TimedOut,
    /// Too many others waited, and it had waited longest.
    #[error("too many handshakes wait for their clients")]
    CrowdedOut,
    /// It went away, speaks something else, or has no certificate that is accepted.
    #[error("{0}")]
    Failed(#[from] io::Error),
}

impl From<CrowdedOut> for Refused {
    fn from(CrowdedOut: CrowdedOut) -> Refused {
        Refused::CrowdedOut
    }
}

/// Somebody who was let in.
#[derive(Debug)]
pub struct Entered {
    /// The connection.
    pub socket: Socket,
    /// The name in the certificate that was shown, if one was.
    pub name: Option<ClientName>,
    /// Whether that certificate was taken back since.
    pub standing: Standing,
}

/// The way in; cheap to clone. The default one is open.
#[derive(Clone, Debug, Default)]
pub struct Door(Option<Guard>);

#[derive(Clone, Debug)]
pub(super) struct Guard {
    pub(super) clients: Arc<Clients>,
    pub(super) port: Port,
    pub(super) waiting: Arc<Waiting>,
    pub(super) warnings: Arc<Warnings>,
    pub(super) figures: Arc<Figures>,
}

impl Door {
    pub(super) fn guarded(guard: Guard) -> Door {
        Door(Some(guard))
    }

    /// Whether everybody passes.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Lets a client in. Cancelled, the connection is closed.
    ///
    /// # Errors
    /// Why it stays outside.
    pub async fn enter(&self, stream: TcpStream) -> Result<Entered, Refused> {
        let Some(guard) = &self.0 else {
            return Ok(Entered {
                socket: Socket::Plain(stream),
                name: None,
                standing: Standing::default(),
            });
        };
        // Before the handshake, so that no list that comes after it is missed.
        let judge = guard.clients.judge();
        let address = stream.peer_addr();
        let ended = timeout(HANDSHAKE_TIME, guard.handshake(stream)).await;
        let ended = ended.unwrap_or(Err(Refused::TimedOut));
        let figures = &guard.figures;
        let counter = match &ended {
            Ok(_) => &figures.accepted,
            Err(Refused::TimedOut) => &figures.timed_out,
            Err(Refused::CrowdedOut) => &figures.crowded_out,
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
        Ok(Entered {
            name: socket.certificate().and_then(ClientName::of),
            standing: Standing::new(socket.certificates(), judge),
            socket,
        })
    }
}

impl Guard {
    async fn handshake(&self, stream: TcpStream) -> Result<Box<TlsStream<TcpStream>>, Refused> {
        // What costs memory and time begins only once the client has spoken.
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
