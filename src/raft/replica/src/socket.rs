//! One type for plain and TLS connections. A plain connection pays one branch per read and write.

use rustls::pki_types::CertificateDer;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, tcp};
use tokio_rustls::TlsStream;

/// A connection. Data written to a TLS connection is sent only after a flush.
#[derive(Debug)]
pub enum Socket {
    /// Plain TCP.
    Plain(TcpStream),
    /// TLS. Boxed because it is twenty times as large.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Socket {
    /// The peer's certificate, if it presented one.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certificates()?.first()
    }

    /// The peer's certificate chain.
    pub fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        match self {
            Socket::Plain(_) => None,
            Socket::Tls(stream) => stream.get_ref().1.peer_certificates(),
        }
    }

    /// Splits into halves that one task can use concurrently.
    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        match self {
            Socket::Plain(stream) => {
                let (read, write) = stream.split();
                (ReadHalf::Plain(read), WriteHalf::Plain(write))
            }
            Socket::Tls(stream) => {
                let (read, write) = tokio::io::split(stream.as_mut());
                (ReadHalf::Tls(read), WriteHalf::Tls(write))
            }
        }
    }
}

/// Disables Nagle's algorithm and enables dead peer detection.
///
/// The connection is closed after `dead_after` if sent data stays unacknowledged, the peer's window stays closed, or
/// keep-alive probes go unanswered. Systems other than Linux have only the probes.
///
/// # Errors
/// If the connection has already ended.
pub fn prepare(stream: &TcpStream, dead_after: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = socket2::SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(dead_after))?;
    // Probe after half the time, then every second. Above two seconds, one lost packet does not close the connection.
    let keepalive = socket2::TcpKeepalive::new()
        .with_time((dead_after / 2).max(Duration::from_secs(1)))
        .with_interval(Duration::from_secs(1));
    socket.set_tcp_keepalive(&keepalive)
}

/// The incoming direction of a [`Socket`].
#[derive(Debug)]
pub enum ReadHalf<'a> {
    /// Plain TCP.
    Plain(tcp::ReadHalf<'a>),
    /// TLS.
    Tls(tokio::io::ReadHalf<&'a mut TlsStream<TcpStream>>),
}

/// The outgoing direction of a [`Socket`].
#[derive(Debug)]
pub enum WriteHalf<'a> {
    /// Plain TCP.
    Plain(tcp::WriteHalf<'a>),
    /// TLS.
    Tls(tokio::io::WriteHalf<&'a mut TlsStream<TcpStream>>),
}

/// Treats a TLS stream that ends without `close_notify` as a normal EOF. All protocols here carry their own lengths, so
/// truncation is still detected.
fn ignore_unclean_eof(read: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
    match read {
        Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Poll::Ready(Ok(()))
        }
        read => read,
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Plain(stream) => Pin::new(stream).poll_read(task, buffer),
            Socket::Tls(stream) => {
                ignore_unclean_eof(Pin::new(stream.as_mut()).poll_read(task, buffer))
            }
        }
    }
}

impl AsyncRead for ReadHalf<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            ReadHalf::Plain(stream) => Pin::new(stream).poll_read(task, buffer),
            ReadHalf::Tls(stream) => ignore_unclean_eof(Pin::new(stream).poll_read(task, buffer)),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Plain(stream) => Pin::new(stream).poll_write(task, bytes),
            Socket::Tls(stream) => Pin::new(stream.as_mut()).poll_write(task, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Plain(stream) => Pin::new(stream).poll_flush(task),
            Socket::Tls(stream) => Pin::new(stream.as_mut()).poll_flush(task),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Plain(stream) => Pin::new(stream).poll_shutdown(task),
            Socket::Tls(stream) => Pin::new(stream.as_mut()).poll_shutdown(task),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Plain(stream) => Pin::new(stream).poll_write_vectored(task, slices),
            Socket::Tls(stream) => Pin::new(stream.as_mut()).poll_write_vectored(task, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Socket::Plain(stream) => stream.is_write_vectored(),
            Socket::Tls(stream) => stream.is_write_vectored(),
        }
    }
}

impl AsyncWrite for WriteHalf<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            WriteHalf::Plain(stream) => Pin::new(stream).poll_write(task, bytes),
            WriteHalf::Tls(stream) => Pin::new(stream).poll_write(task, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            WriteHalf::Plain(stream) => Pin::new(stream).poll_flush(task),
            WriteHalf::Tls(stream) => Pin::new(stream).poll_flush(task),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            WriteHalf::Plain(stream) => Pin::new(stream).poll_shutdown(task),
            WriteHalf::Tls(stream) => Pin::new(stream).poll_shutdown(task),
        }
    }
}
