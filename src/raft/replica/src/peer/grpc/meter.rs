//! Counts the bytes that a connection receives, to limit them before authentication and to notice silence after it.

use crate::peer::batch::malformed;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum bytes received before authentication: enough for a handshake, or for reflection and health checks.
pub(super) const UNAUTHENTICATED_BYTES_MAX: u64 = 16 << 10;

/// The counter of one connection.
#[derive(Debug, Default)]
pub(super) struct Meter {
    received: AtomicU64,
    is_authenticated: AtomicBool,
}

impl Meter {
    pub(super) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Lifts the limit.
    pub(super) fn authenticated(&self) {
        self.is_authenticated.store(true, Ordering::Release);
    }

    fn add(&self, bytes: u64) -> io::Result<()> {
        let received = self.received.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if received > UNAUTHENTICATED_BYTES_MAX && !self.is_authenticated.load(Ordering::Acquire) {
            return Err(malformed("too much data before authentication"));
        }
        Ok(())
    }
}

/// A stream with a [`Meter`].
pub(super) struct Metered<S> {
    stream: S,
    meter: Arc<Meter>,
}

impl<S> Metered<S> {
    pub(super) fn new(stream: S) -> (Metered<S>, Arc<Meter>) {
        let meter = Arc::new(Meter::default());
        let shared = Arc::clone(&meter);
        (Metered { stream, meter }, shared)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(task, buffer))?;
        let counted = self.meter.add((buffer.filled().len() - before) as u64);
        Poll::Ready(counted.inspect_err(|_| buffer.set_filled(before)))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(task, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(task, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(task)
    }
}
