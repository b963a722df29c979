//! The connections of a gRPC channel. Replaces tonic's connector, which accepts fewer certificates than etcd's clients
//! do and reports a rejected client certificate as "transport error".

use crate::{dial, tls};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Endpoint, Uri};
use tonic::{ConnectError, Status};

const HTTP_2: &[u8] = b"h2";
const NOT_GRPC: &str = "the connection ended before the server spoke gRPC: the network or the server has failed, or \
                        this is its HTTP port instead of its gRPC port";
/// The largest flow-control window that HTTP/2 allows. The windows of the streams limit memory. With less for the
/// connection, a few unread streams would block all others, and h2 would close it once they hold more than one small
/// frame per 512 bytes of it.
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;

/// Connects a channel to one server: pass it to `connect_with_connector` of its own [`Connector::endpoint`].
#[derive(Clone, Debug)]
pub struct Connector {
    address: String,
    time: Duration,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    renewal: Option<Arc<dyn Renewal>>,
    rejections: Arc<Mutex<Rejections>>,
}

/// The source of a TLS configuration that can change.
pub trait Renewal: std::fmt::Debug + Send + Sync {
    /// The configuration for a new connection. May block.
    ///
    /// # Errors
    /// Why there is none.
    fn current(&self) -> io::Result<ClientConfig>;
}

/// The record of the connections that a server has rejected. With TLS 1.3 a server rejects a client certificate after
/// the client has finished its handshake. By then the connection belongs to hyper, which drops the cause.
#[derive(Debug, Default)]
struct Rejections {
    /// Why the server rejected a connection; cleared when it accepts one.
    cause: Option<String>,
    /// Connections that were not rejected, and so may have delivered a request.
    others: u64,
}

impl Connector {
    /// Creates a connector for `host:port`. `time` limits the TCP connection and the TLS handshake, each, but not the
    /// name lookup.
    pub fn new(address: &str, time: Duration) -> Connector {
        Connector {
            address: address.to_owned(),
            time,
            tls: None,
            renewal: None,
            rejections: Arc::default(),
        }
    }

    /// Uses TLS. The server's certificate must have `name`, by default the host of the address.
    ///
    /// # Errors
    /// The name is neither a DNS name nor an IP address.
    pub fn tls(mut self, mut config: ClientConfig, name: Option<&str>) -> io::Result<Connector> {
        let host = self.address.rsplit_once(':').unwrap_or_default().0;
        let name = tls::server_name(name.unwrap_or(host))?;
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        self.tls = Some((Arc::new(config), name));
        Ok(self)
    }

    /// Takes the TLS configuration of each connection from `renewal`.
    #[must_use]
    pub fn renewed_by(mut self, renewal: Arc<dyn Renewal>) -> Connector {
        self.renewal = Some(renewal);
        self
    }

    /// The endpoint to use this connector with.
    ///
    /// # Errors
    /// The address is not valid in a URL.
    pub fn endpoint(&self) -> io::Result<Endpoint> {
        let uri = |scheme: &str| {
            let uri = format!("{scheme}://{}", self.address).parse::<Uri>();
            uri.map_err(io::Error::other)
        };
        // With `https` here, tonic would add a second layer of TLS.
        let endpoint =
            Endpoint::from(uri("http")?).initial_connection_window_size(WINDOW_BYTES_MAX);
        Ok(match self.tls {
            Some(_) => endpoint.origin(uri("https")?),
            None => endpoint,
        })
    }

    /// Replaces the status of a broken connection with the cause, if the server rejected the connection. The result
    /// has a [`ConnectError`] as its source only if the request cannot have been delivered.
    pub fn explain(&self, status: Status) -> Status {
        let mut sources = std::iter::successors(status.source(), |&error| error.source());
        if status.source().is_none() || sources.any(|error| error.is::<ConnectError>()) {
            return status;
        }
        let rejections = self.rejections.lock();
        let Some(cause) = rejections.cause.clone().map(io::Error::other) else {
            return status;
        };
        Status::from_error(match rejections.others {
            0 => Box::new(ConnectError(cause.into())),
            _ => Box::new(cause),
        })
    }

    async fn open(self) -> io::Result<TokioIo<Connection>> {
        let addresses = dial::lookup(&self.address).await?;
        let stream = dial::connect(&addresses, self.time).await?;
        stream.set_nodelay(true)?;
        let stream: Pin<Box<dyn Stream>> = match self.tls {
            None => Box::pin(stream),
            Some((mut config, name)) => {
                if let Some(renewal) = self.renewal {
                    let mut renewed =
                        tokio::task::spawn_blocking(move || renewal.current()).await??;
                    renewed.alpn_protocols.clone_from(&config.alpn_protocols);
                    config = Arc::new(renewed);
                }
                let handshake = TlsConnector::from(config).connect(name, stream);
                let stream = timeout(self.time, handshake).await.map_err(|_| {
                    let reason = format!("no TLS handshake within {:?}", self.time);
                    io::Error::new(io::ErrorKind::TimedOut, reason)
                })?;
                let stream = stream.map_err(tls::explain_handshake)?;
                if stream.get_ref().1.alpn_protocol() != Some(HTTP_2) {
                    let reason =
                        "the server does not offer HTTP/2 over TLS: is this its gRPC port?";
                    return Err(io::Error::other(reason));
                }
                Box::pin(stream)
            }
        };
        self.rejections.lock().others += 1;
        Ok(TokioIo::new(Connection {
            stream,
            unconfirmed: Some(self.rejections),
        }))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().open())
    }
}

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> Stream for S {}

/// A connection that records a rejection in its first read.
pub struct Connection {
    stream: Pin<Box<dyn Stream>>,
    /// Present until the first read completes.
    unconfirmed: Option<Arc<Mutex<Rejections>>>,
}

impl Connection {
    /// A server that rejects a connection also closes it, so a write can fail before the reason is read. That failure
    /// is hidden; the next read reports the end of the connection.
    fn deferred<T>(&self, result: io::Result<T>, success: T) -> Poll<io::Result<T>> {
        Poll::Ready(match result {
            Err(_) if self.unconfirmed.is_some() => Ok(success),
            result => result,
        })
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let read = ready!(self.stream.as_mut().poll_read(context, buffer));
        let Some(rejections) = self.unconfirmed.take() else {
            return Poll::Ready(read);
        };
        let mut rejections = rejections.lock();
        rejections.cause = match read.as_ref().map_err(tls::cause) {
            Ok(()) if tls::is_alert(&buffer.filled()[start..]) => Some(tls::REQUIRED.to_owned()),
            Err(Some(alert @ rustls::Error::AlertReceived(_))) => Some(tls::describe(alert)),
            Ok(()) | Err(_) => None,
        };
        let Some(cause) = rejections.cause.clone() else {
            // A gRPC server begins with its settings. This is only a hint, so the request may have been delivered.
            let first = &buffer.filled()[start..];
            rejections.cause =
                (first.is_empty() || first.starts_with(b"HTTP/1")).then(|| NOT_GRPC.to_owned());
            return Poll::Ready(read);
        };
        rejections.others -= 1;
        Poll::Ready(Err(io::Error::other(cause)))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.stream.as_mut().poll_write(context, bytes));
        self.deferred(written, bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.stream.as_mut().poll_write_vectored(context, slices));
        self.deferred(written, slices.iter().map(|slice| slice.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(self.stream.as_mut().poll_flush(context));
        self.deferred(flushed, ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(context)
    }
}
