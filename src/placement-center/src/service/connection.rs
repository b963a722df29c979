//! One client connection: HTTP/2 or HTTP/1 with bounds on everything that a client may make the server keep.

mod authority;
mod inline;
mod slots;
mod streams;

pub(super) use inline::own_task;
pub(super) use slots::{Slot, Slots};
pub(super) use streams::{RequestExecutor, Streams};

use super::dispatch::Dispatch;
use super::{Context, server};
use crate::http::WriteDeadline;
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

/// A client that has not sent its HTTP/2 preface and settings, or a request of HTTP/1, by then is let go.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The preface (24 bytes) and the header of a settings frame (9): nobody speaks HTTP/2 with less, and a request
/// of HTTP/1 that names its host has more.
const HANDSHAKE_BYTES: usize = 33;
/// How long the head of a request of HTTP/1 may take, and how long such a connection may be idle.
const HEAD_TIME: Duration = Duration::from_secs(30);
/// Longest head of a request of HTTP/1; its body streams through as much.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Header lines of a request of HTTP/1; ordinary clients send about ten.
const HEADERS_MAX: usize = 64;
/// How long an answer may make no progress because the client does not read.
pub(super) const WRITE_TIME: Duration = Duration::from_secs(30);

/// Bytes of one request that a client may send before the server takes them: half of the longest message,
/// so that one of 1.5 MiB needs no more than one round of window updates.
const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// The same for all requests of a connection together. h2 also derives from it how many small unread DATA frames it
/// tolerates, one per 512 bytes, before it closes the connection. A stream window full of lease renewals must fit.
const CONNECTION_WINDOW_BYTES: u32 = 64 * 1024 * 1024;
/// Frames of this size carry a small request whole and do not make others wait long behind a large one.
const FRAME_BYTES_MAX: u32 = 64 * 1024;
/// All headers of one request.
const HEADERS_BYTES_MAX: u32 = 16 * 1024;
/// Answers of one stream that wait in memory for the client to read them.
const SEND_BUFFER_BYTES_MAX: usize = 256 * 1024;
/// Streams that a client may have reset before the server accepts them. After a pause of the server, that is every
/// request that timed out meanwhile; more than this is a flood (CVE-2023-44487).
const PENDING_RESETS_MAX: usize = 10_000;
/// Streams that the server may have to reset over the life of a connection. Ordinary clients cause some: the message of
/// a request that was refused by its headers can arrive after h2 has forgotten the stream.
const ERROR_RESETS_MAX: usize = 10_000;

/// How long a closed connection is still read while its client is silent; a lost packet is sent again by then.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// The same for a client that goes on, such as with an upload that was refused.
const LINGER_TIME_MAX: Duration = Duration::from_secs(5);
/// The same when the node stops.
const LINGER_TIME_STOPPING: Duration = Duration::from_millis(300);
/// What is read of it at most.
const LINGER_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// Bytes a lingering connection reads at a time.
const LINGER_BYTES: usize = 16 * 1024;

/// Both versions of HTTP on one port: a client of HTTP/2 says so in its first bytes.
pub(super) fn builder(context: &Context, requests: &RequestExecutor) -> Builder<RequestExecutor> {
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
        // No client of gRPC asks for it, and it would be written anew into every answer.
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(streams::stream_limit(&context.limits))
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_send_buf_size(SEND_BUFFER_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(ERROR_RESETS_MAX)
        .keep_alive_interval(context.limits.keepalive)
        .keep_alive_timeout(context.limits.keepalive);
    builder
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Closed,
    HandshakeTimedOut,
}

/// Serves a connection until the client leaves, or until its requests are answered after the listener
/// began to drain.
pub(super) async fn serve(
    stream: Socket,
    (builder, streams, inline): (Builder<RequestExecutor>, Arc<Streams>, Inline),
    dispatch: Dispatch,
    context: Arc<Context>,
) -> Ended {
    let (socket, mut returned) = Counted::new(stream, &streams, &context);
    let received = Arc::clone(&socket.received);
    let ended = {
        let connection = builder.serve_connection(
            TokioIo::new(WriteDeadline::new(socket, WRITE_TIME)),
            dispatch,
        );
        let connection = pin!(connection);
        let serving = serve_until_end(connection, (&received, &streams), &context);
        inline.beside(pin!(serving)).await
    };
    if ended == Ended::Closed
        && let Ok(stream) = returned.try_recv()
    {
        linger(stream, &context.draining).await;
    }
    ended
}

type Connection<'a> = hyper_util::server::conn::auto::Connection<
    'a,
    TokioIo<WriteDeadline<Counted>>,
    Dispatch,
    RequestExecutor,
>;

async fn serve_until_end(
    mut connection: Pin<&mut Connection<'_>>,
    (received, streams): (&AtomicUsize, &Streams),
    context: &Context,
) -> Ended {
    let mut idle = tokio::time::interval(context.limits.idle_timeout);
    idle.reset();
    let mut handshake = pin!(sleep(HANDSHAKE_TIME));
    let mut draining = pin!(context.draining.cancelled());
    let (mut is_awaited, mut is_draining) = (true, false);
    loop {
        tokio::select! {
            result = connection.as_mut() => {
                if let Err(error) = result {
                    log::debug!(target: server::LOG_TARGET, "a connection ended: {error}");
                }
                return Ended::Closed;
            }
            () = handshake.as_mut(), if is_awaited => {
                if received.load(Relaxed) < HANDSHAKE_BYTES {
                    return Ended::HandshakeTimedOut;
                }
                is_awaited = false;
            }
            // The client is told, and connects again when it has something to ask.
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

/// Reads and drops what the client still sends, until it has seen that the connection is over.
///
/// Closing a socket that holds unread bytes makes the kernel reset the connection, and a reset throws away
/// answers that the client has received but not yet read: writes would be applied and never answered, and who sends
/// too much would not learn why it is refused.
async fn linger(mut stream: Socket, draining: &CancellationToken) {
    let reading = async {
        if stream.shutdown().await.is_err() {
            return;
        }
        let mut rest = stream.take(LINGER_BYTES_MAX);
        let mut buffer = vec![0; LINGER_BYTES];
        while let Ok(Ok(1..)) = timeout(LINGER_TIME, rest.read(&mut buffer)).await {}
    };
    // A client that goes on for longer has had the time to read its answers.
    let patience = async {
        let _ = timeout(LINGER_TIME_MAX, draining.cancelled()).await;
        sleep(LINGER_TIME_STOPPING).await;
    };
    tokio::select! {
        () = reading => {}
        () = patience => {}
    }
}

/// A socket that counts its traffic, and is handed back instead of closed.
struct Counted {
    stream: Option<Socket>,
    /// Dropped as soon as the connection is known not to need it.
    filter: Option<Box<AuthorityFilter>>,
    streams: Arc<Streams>,
    context: Arc<Context>,
    received: Arc<AtomicUsize>,
    has_written: bool,
    returned_tx: Option<oneshot::Sender<Socket>>,
}

impl Counted {
    /// The socket, and where it arrives again once hyper has dropped it.
    fn new(
        stream: Socket,
        streams: &Arc<Streams>,
        context: &Arc<Context>,
    ) -> (Counted, oneshot::Receiver<Socket>) {
        let (returned_tx, returned_rx) = oneshot::channel();
        let counted = Counted {
            stream: Some(stream),
            filter: Some(Box::new(AuthorityFilter::new())),
            streams: Arc::clone(streams),
            context: Arc::clone(context),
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
        let sent_bytes = &self.context.metrics.sent_bytes;
        sent_bytes.fetch_add(bytes as u64, Relaxed);
        bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        if let (Some(stream), Some(returned_tx)) = (self.stream.take(), self.returned_tx.take()) {
            // Nobody waits for the socket of a connection that was cut.
            let _ = returned_tx.send(stream);
        }
    }
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut TaskContext<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.streams.is_flooded() {
            return Poll::Ready(Err(io::Error::other("too many streams were reset")));
        }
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
            let received_bytes = &self.context.metrics.received_bytes;
            received_bytes.fetch_add(bytes as u64, Relaxed);
        }
        result
    }
}

impl AsyncWrite for Counted {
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

    /// Not at first. That is when h2 decides which answers it copies into one write: those below 1 KiB if it hears no,
    /// else only those below 256 bytes, and each longer one is a system call. For long ones it asks again.
    fn is_write_vectored(&self) -> bool {
        let stream = self.stream.as_ref();
        self.has_written && stream.is_some_and(AsyncWrite::is_write_vectored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    /// More than a lingering connection reads at once, so that some is unread when the answer is sent.
    const SENT_BYTES: usize = 8 * LINGER_BYTES;

    #[tokio::test]
    async fn an_answer_reaches_a_client_that_still_sends() {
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
