//! A stream whose writes time out when the peer stops reading.
//!
//! hyper limits the time for a request head, and `layers` the body and the handler. This limits the response; otherwise
//! a client that never reads would hold a connection slot forever.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Fails a write with `TimedOut` once no byte could be written for `timeout`.
pub struct WriteDeadline<S> {
    stream: S,
    timeout: Duration,
    timer: Pin<Box<Sleep>>,
    /// A write or flush is pending and the timer is running.
    waiting: bool,
    /// The pending operation is a flush.
    flushing: bool,
}

impl<S> WriteDeadline<S> {
    /// Wraps `stream`.
    pub fn new(stream: S, timeout: Duration) -> WriteDeadline<S> {
        WriteDeadline {
            stream,
            timeout,
            timer: Box::pin(sleep(timeout)),
            waiting: false,
            flushing: false,
        }
    }

    /// Returns a finished write, or arms or checks the timer for a pending one.
    fn bound(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            (self.waiting, self.flushing) = (false, false);
            return written;
        }
        self.expire(context).map(Err)
    }

    /// Times a flush or shutdown. On a plain socket these never block, and counting them as progress would reset
    /// the timer of a stalled write. With TLS they may block, and count as progress only if they did.
    fn settle(
        &mut self,
        context: &mut Context<'_>,
        settled: Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        if settled.is_pending() {
            self.flushing = true;
            return self.expire(context).map(Err);
        }
        if std::mem::take(&mut self.flushing) {
            self.waiting = false;
        }
        settled
    }

    /// Starts the timer if needed, and resolves to the error when it expires.
    fn expire(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        if !self.waiting {
            self.waiting = true;
            let deadline = Instant::now() + self.timeout;
            self.timer.as_mut().reset(deadline);
        }
        ready!(self.timer.as_mut().poll(context));
        Poll::Ready(io::Error::new(
            io::ErrorKind::TimedOut,
            "the peer has stopped reading",
        ))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteDeadline<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteDeadline<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.bound(context, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.settle(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = Pin::new(&mut self.stream).poll_shutdown(context);
        self.settle(context, ended)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.bound(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Far below what a healthy test machine needs to notice, far above a scheduling hiccup.
    const TIMEOUT: Duration = Duration::from_millis(200);

    #[tokio::test]
    async fn write_times_out_when_peer_never_reads() {
        let (near, _far) = tokio::io::duplex(16);
        let mut stream = WriteDeadline::new(near, TIMEOUT);
        let written = tokio::time::timeout(TIMEOUT * 50, stream.write_all(&[7; 64])).await;
        let error = written
            .expect("the deadline ends the write")
            .expect_err("the peer does not read");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_slow_peer_that_reads_is_served() {
        let (near, mut far) = tokio::io::duplex(16);
        let mut stream = WriteDeadline::new(near, TIMEOUT);
        let reader = async {
            let mut received = vec![0; 64];
            far.read_exact(&mut received).await.map(|_| received)
        };
        let (written, received) = tokio::join!(stream.write_all(&[7; 64]), reader);
        written.expect("the peer reads");
        assert_eq!(received.expect("64 bytes"), [7; 64]);
    }
}
