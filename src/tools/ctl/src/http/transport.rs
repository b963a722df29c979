//! The connections of the HTTP client. Replaces ureq's own, which look the name up inside the request's deadline,
//! accept fewer certificates than etcd's clients do, and panic on a key that does not match its certificate.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use network::tls;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector,
    Transport, TransportAdapter,
};
use ureq::{Agent, Error};

/// An agent that connects to `address` whatever the URL says, with TLS if that is configured.
pub fn agent(config: Config, address: SocketAddr, tls: Option<Arc<ClientConfig>>) -> Agent {
    let connector = ().chain(TcpConnector::default()).chain(Encrypting(tls));
    Agent::with_parts(config, connector, Resolved(address))
}

#[derive(Debug)]
struct Resolved(SocketAddr);

impl Resolver for Resolved {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let mut addresses = self.empty();
        addresses.push(self.0);
        Ok(addresses)
    }
}

#[derive(Debug)]
struct Encrypting(Option<Arc<ClientConfig>>);

impl<In: Transport> Connector<In> for Encrypting {
    type Out = Either<In, Encrypted>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        plain: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        let Some(plain) = plain else { return Ok(None) };
        let Some(config) = self.0.as_ref().filter(|_| details.needs_tls()) else {
            return Ok(Some(Either::A(plain)));
        };
        let name = tls::server_name(details.uri.host().unwrap_or_default())?;
        let mut conn = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        let mut sock = TransportAdapter::new(plain.boxed(), details.current_time.clone());
        sock.set_timeout(details.timeout);
        if let Err(error) = conn.complete_io(&mut sock) {
            return Err(match Error::from(error) {
                Error::Io(error) => rejected(tls::explain_handshake(error).to_string()),
                other => other,
            });
        }
        let sizes = details.config;
        Ok(Some(Either::B(Encrypted {
            buffers: LazyBuffers::new(sizes.input_buffer_size(), sizes.output_buffer_size()),
            stream: StreamOwned { conn, sock },
        })))
    }
}

/// The TLS handshake failed, so the server has not seen the request.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Rejected(String);

fn rejected(reason: String) -> Error {
    Error::Other(Box::new(Rejected(reason)))
}

struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl Encrypted {
    /// Explains an I/O error. With TLS 1.3 a server rejects a client certificate after the handshake, and a write can
    /// fail before its alert is read.
    fn failure(&mut self, error: io::Error) -> Error {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        let StreamOwned { conn, sock } = &mut self.stream;
        if matches!(error.kind(), BrokenPipe | ConnectionReset) {
            // Without an alert to read, the first error stands.
            let _ = conn.read_tls(sock);
        }
        match conn.process_new_packets() {
            Err(alert @ rustls::Error::AlertReceived(_)) => rejected(tls::describe(&alert)),
            _ => error.into(),
        }
    }
}

impl std::fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Encrypted")
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        let written = self.stream.write_all(&self.buffers.output()[..amount]);
        written.map_err(|error| self.failure(error))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let read = self.stream.read(self.buffers.input_append_buf());
        let amount = read.map_err(|error| self.failure(error))?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
