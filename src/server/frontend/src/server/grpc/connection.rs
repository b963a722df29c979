//! Serves one HTTP/2 or HTTP/1 client connection, with limits on all state that a client can make the server hold.

mod authority;
mod inline;
mod slots;
mod spawner;
mod streams;

pub(super) use inline::own_task;
pub(super) use slots::{Slot, Slots};
pub(super) use streams::{RequestExecutor, Streams};

use super::LOG_TARGET;
use super::dispatch::Dispatch;
use crate::server::Frontend;
use crate::server::http::WriteDeadline;
use crate::tls::Socket;
use authority::AuthorityFilter;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use inline::Inline;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time limit for the HTTP/2 preface and settings, or for the first HTTP/1 request.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The preface (24 bytes) plus a settings frame header (9). This is the minimum for HTTP/2, and an HTTP/1 request with
/// a `Host` header is longer.
const HANDSHAKE_BYTES: usize = 33;
/// Time limit for an HTTP/1 request head; also the idle timeout of such a connection.
const HEAD_TIME: Duration = Duration::from_secs(30);
/// Maximum size of an HTTP/1 request head; also the buffer size for the body.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum headers in an HTTP/1 request; ordinary clients send about ten.
const HEADERS_MAX: usize = 64;
/// How long a response may stall because the client does not read.
pub(super) const WRITE_TIME: Duration = Duration::from_secs(30);

/// Flow-control window per stream: half the maximum message size, so that a 1.5 MiB message needs only one round of
/// window updates. It is buffered before the request is charged to the memory budget.
const STREAM_WINDOW_BYTES: usize = 1024 * 1024;
/// The window that a client may use before it has seen the server's settings.
const STREAM_WINDOW_BYTES_MIN: usize = 64 * 1024;
/// Flow-control window per connection. h2 also derives from it how many small unread DATA frames it tolerates (one per
/// 512 bytes) before it closes the connection. A stream window full of lease renewals must fit.
const CONNECTION_WINDOW_BYTES: u32 = 64 * 1024 * 1024;
/// Large enough for a small request, and small enough that other streams do not wait long behind a large one.
const FRAME_BYTES_MAX: u32 = 64 * 1024;
/// Total size of a request's headers.
const HEADERS_BYTES_MAX: u32 = 16 * 1024;
/// Response bytes buffered per stream until the client reads them.
const SEND_BUFFER_BYTES_MAX: usize = 256 * 1024;
/// Streams that a client may have reset before the server accepts them. After a pause of the server, that is every
/// request that timed out meanwhile; more than this is a flood (CVE-2023-44487).
const PENDING_RESETS_MAX: usize = 10_000;
/// Streams that the server may have to reset over the life of a connection. Ordinary clients cause some: the message of
/// a request that was refused by its headers can arrive after h2 has forgotten the stream.
const ERROR_RESETS_MAX: usize = 10_000;

/// How long a closed connection is drained while the client sends nothing. Covers one retransmission.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// Drain time limit for a client that keeps sending, such as a rejected upload.
const LINGER_TIME_MAX: Duration = Duration::from_secs(5);
/// Drain time limit during shutdown.
const LINGER_TIME_STOPPING: Duration = Duration::from_millis(300);
/// Maximum bytes drained.
const LINGER_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// Buffer size for draining.
const LINGER_BYTES: usize = 16 * 1024;

/// Builds a server for both HTTP versions on one port; the preface identifies HTTP/2.
pub(super) fn builder(frontend: &Frontend, requests: &RequestExecutor) -> Builder<RequestExecutor> {
    let limits = &frontend.raft.limits;
    let stream_bytes = |usual| limits.stream_bytes(usual).max(STREAM_WINDOW_BYTES_MIN);
    let mut builder = Builder::new(requests.clone());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        // gRPC clients do not need it, and it would be encoded again for every response.
        .auto_date_header(false)
        .initial_stream_window_size(stream_bytes(STREAM_WINDOW_BYTES) as u32)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(streams::stream_limit(&frontend.raft.limits))
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_send_buf_size(stream_bytes(SEND_BUFFER_BYTES_MAX))
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(ERROR_RESETS_MAX)
        .keep_alive_interval(frontend.raft.limits.keepalive)
        .keep_alive_timeout(frontend.raft.limits.keepalive);
    builder
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Closed,
    HandshakeTimedOut,
}

/// Serves a connection until the client closes it or, once the listener drains, until its requests are complete.
pub(super) async fn serve(
    stream: Socket,
    builder: Builder<RequestExecutor>,
    streams: Arc<Streams>,
    inline: Inline,
    dispatch: Dispatch,
    frontend: Arc<Frontend>,
) -> Ended {
    let (socket, mut returned) = CountingSocket::new(stream, &streams, &frontend);
    let received = Arc::clone(&socket.received);
    let ended = {
        let connection = builder.serve_connection(
            TokioIo::new(WriteDeadline::new(socket, WRITE_TIME)),
            dispatch,
        );
        let connection = pin!(connection);
        let serving = serve_until_end(connection, &received, &streams, &frontend);
        inline.run_with(pin!(serving)).await
    };
    if ended == Ended::Closed
        && let Ok(stream) = returned.try_recv()
    {
        linger(stream, &frontend.raft.draining).await;
    }
    ended
}

type Connection<'a> = hyper_util::server::conn::auto::Connection<
    'a,
    TokioIo<WriteDeadline<CountingSocket>>,
    Dispatch,
    RequestExecutor,
>;

async fn serve_until_end(
    mut connection: Pin<&mut Connection<'_>>,
    received: &AtomicUsize,
    streams: &Streams,
    frontend: &Frontend,
) -> Ended {
    let mut idle = tokio::time::interval(frontend.raft.limits.idle_timeout);
    idle.reset();
    let mut handshake = pin!(sleep(HANDSHAKE_TIME));
    let mut draining = pin!(frontend.raft.draining.cancelled());
    let (mut awaits_handshake, mut is_draining) = (true, false);
    loop {
        tokio::select! {
            result = connection.as_mut() => {
                if let Err(error) = result {
                    log::debug!(target: LOG_TARGET, "a connection ended: {error}");
                }
                return Ended::Closed;
            }
            () = handshake.as_mut(), if awaits_handshake => {
                if received.load(Relaxed) < HANDSHAKE_BYTES {
                    return Ended::HandshakeTimedOut;
                }
                awaits_handshake = false;
            }
            // The client gets a GOAWAY and reconnects for its next request.
            _ = idle.tick(), if !is_draining => if !streams.were_used() {
                connection.as_mut().graceful_shutdown();
            },
            () = draining.as_mut(), if !is_draining => {
                connection.as_mut().graceful_shutdown();
                is_draining = true;
            }
        }
    }
}

/// Reads and discards what the client still sends, until it notices that the connection is closed.
///
/// Closing a socket with unread bytes makes the kernel send a reset, which discards responses that the client has
/// received but not yet read. Applied writes would go unacknowledged, and a client that sent too much would never see
/// the error.
async fn linger(mut stream: Socket, draining: &CancellationToken) {
    let reading = async {
        if stream.shutdown().await.is_err() {
            return;
        }
        let mut rest = stream.take(LINGER_BYTES_MAX);
        let mut buffer = vec![0; LINGER_BYTES];
        while let Ok(Ok(1..)) = timeout(LINGER_TIME, rest.read(&mut buffer)).await {}
    };
    // By then the client has had time to read its responses.
    let time_limit = async {
        let _ = timeout(LINGER_TIME_MAX, draining.cancelled()).await;
        sleep(LINGER_TIME_STOPPING).await;
    };
    tokio::select! {
        () = reading => {}
        () = time_limit => {}
    }
}

/// A socket that counts its traffic, and is handed back instead of closed.
struct CountingSocket {
    stream: Option<Socket>,
    /// Dropped as soon as the connection is known not to need it.
    filter: Option<Box<AuthorityFilter>>,
    streams: Arc<Streams>,
    frontend: Arc<Frontend>,
    received: Arc<AtomicUsize>,
    has_written: bool,
    returned_tx: Option<oneshot::Sender<Socket>>,
}

impl CountingSocket {
    /// Returns the wrapper, and a channel that yields the socket once hyper drops it.
    fn new(
        stream: Socket,
        streams: &Arc<Streams>,
        frontend: &Arc<Frontend>,
    ) -> (CountingSocket, oneshot::Receiver<Socket>) {
        let (returned_tx, returned_rx) = oneshot::channel();
        let counted = CountingSocket {
            stream: Some(stream),
            filter: Some(Box::new(AuthorityFilter::new())),
            streams: Arc::clone(streams),
            frontend: Arc::clone(frontend),
            received: Arc::new(AtomicUsize::new(0)),
            has_written: false,
            returned_tx: Some(returned_tx),
        };
        (counted, returned_rx)
    }

    fn stream(&mut self) -> Pin<&mut Socket> {
        let stream = self.stream.as_mut();
        Pin::new(stream.expect("the socket is taken out by the drop alone"))
    }

    fn count_sent(&self, bytes: usize) -> usize {
        let sent_bytes = &self.frontend.metrics.sent_bytes;
        sent_bytes.fetch_add(bytes as u64, Relaxed);
        bytes
    }
}

impl Drop for CountingSocket {
    fn drop(&mut self) {
        if let (Some(stream), Some(returned_tx)) = (self.stream.take(), self.returned_tx.take()) {
            // The receiver is gone if the connection was aborted.
            let _ = returned_tx.send(stream);
        }
    }
}

impl AsyncRead for CountingSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.streams.is_flooded() {
            return Poll::Ready(Err(io::Error::other("too many streams were reset")));
        }
        ready!(self.streams.backlog.poll_room(task));
        let before = buffer.filled().len();
        let result = match self.filter.take() {
            None => self.stream().poll_read(task, buffer),
            Some(mut filter) => {
                let result = filter.poll_read(self.stream(), task, buffer);
                self.filter = Some(filter).filter(|filter| !filter.is_finished());
                result
            }
        };
        let bytes = buffer.filled().len() - before;
        if bytes > 0 {
            self.received.fetch_add(bytes, Relaxed);
            let received_bytes = &self.frontend.metrics.received_bytes;
            received_bytes.fetch_add(bytes as u64, Relaxed);
        }
        result
    }
}

impl AsyncWrite for CountingSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        let written = ready!(self.stream().poll_write(task, bytes))?;
        Poll::Ready(Ok(self.count_sent(written)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(task)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.stream().poll_write_vectored(task, bytes))?;
        Poll::Ready(Ok(self.count_sent(written)))
    }

    /// Returns `false` before the first write. That is when h2 chooses which responses to coalesce into one write:
    /// those under 1 KiB for `false`, but only those under 256 bytes for `true`, with a system call for each longer
    /// one. For large responses h2 asks again.
    fn is_write_vectored(&self) -> bool {
        let stream = self.stream.as_ref();
        self.has_written && stream.is_some_and(AsyncWrite::is_write_vectored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    /// More than one drain read, so that some bytes are unread when the response is sent.
    const SENT_BYTES: usize = 8 * LINGER_BYTES;

    #[tokio::test]
    async fn response_reaches_a_client_that_is_still_sending() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("an address");
        let mut client = TcpStream::connect(address).await.expect("connect");
        let (mut server, _) = listener.accept().await.expect("accept");
        client.write_all(&[0; SENT_BYTES]).await.expect("send");
        server.write_all(b"the answer").await.expect("answer");
        linger(Socket::Plain(server), &CancellationToken::new()).await;
        let mut received = Vec::new();
        let end = client.read_to_end(&mut received).await;
        assert!(end.is_ok(), "the connection was reset: {end:?}");
        assert_eq!(received, b"the answer");
    }
}
