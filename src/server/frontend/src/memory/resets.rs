//! Limits the memory of HTTP/2 streams that this member has reset.
//!
//! A stream whose response ends before its request is reset, and h2 remembers it for five seconds in a table that never
//! shrinks. h2's own limit is twice a connection's stream limit, and hyper cannot change it.

use super::{Budget, Connection};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Instant;

const RETENTION: Duration = Duration::from_secs(5);
/// An entry of h2's table, which doubles as it grows.
const STREAM_BYTES: usize = 768;
/// A connection with at most this many is never closed for them.
const FREE_STREAMS: usize = 256;
/// The tables of all connections may take this fraction of the budget, in addition to it.
const BUDGET_DIVISOR: usize = 2;
/// The frames of an unread request that are searched for its end.
const FRAMES_MAX: usize = 8;

/// The resets of one connection.
#[derive(Debug, Default)]
pub(super) struct Resets {
    /// When the current period of [`RETENTION`] began.
    period: Option<Instant>,
    /// The resets in the current period, and in the one before.
    counts: [usize; 2],
    /// The most that h2 may have remembered at once.
    peak: usize,
}

impl Resets {
    /// Counts a reset, and returns whether the connection must be closed.
    fn add(&mut self, budget: &Budget, now: Instant) -> bool {
        let age = now - *self.period.get_or_insert(now);
        if age >= RETENTION {
            self.counts = [
                0,
                if age < 2 * RETENTION {
                    self.counts[0]
                } else {
                    0
                },
            ];
            self.period = Some(now);
        }
        self.counts[0] += 1;
        if self.counts.iter().sum::<usize>() <= self.peak {
            return false;
        }
        self.peak += 1;
        let streams = budget.reset_streams.fetch_add(1, Relaxed) + 1;
        self.peak > FREE_STREAMS && streams * STREAM_BYTES > budget.limit / BUDGET_DIVISOR
    }

    /// Call it when the connection has ended.
    pub(super) fn release(&self, budget: &Budget) {
        budget.reset_streams.fetch_sub(self.peak, Relaxed);
    }
}

/// A request body that counts a reset if it is dropped before the client has ended it.
pub struct TrackedBody {
    body: Incoming,
    /// `None` for HTTP/1.
    connection: Option<Arc<Connection>>,
}

impl TrackedBody {
    pub fn new(body: Incoming, connection: Option<Arc<Connection>>) -> TrackedBody {
        TrackedBody { body, connection }
    }

    /// The end of a request that was refused by its headers has often arrived without being read.
    fn is_unfinished(&mut self) -> bool {
        let mut task = Context::from_waker(Waker::noop());
        for _ in 0..FRAMES_MAX {
            if self.body.is_end_stream() {
                return false;
            }
            match Pin::new(&mut self.body).poll_frame(&mut task) {
                Poll::Ready(Some(Ok(_))) => {}
                Poll::Ready(_) => return false,
                Poll::Pending => break,
            }
        }
        true
    }
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        Pin::new(&mut self.body).poll_frame(task)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && self.is_unfinished()
            && connection
                .resets
                .lock()
                .add(&connection.budget, Instant::now())
        {
            connection.evicted.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_that_grows_beyond_the_share_is_closed() {
        let budget = Budget::new(BUDGET_DIVISOR * 1_000 * STREAM_BYTES);
        let (start, mut steady, mut flood) = (Instant::now(), Resets::default(), Resets::default());
        for second in 0..600 {
            let now = start + Duration::from_secs(second);
            assert!((0..50).all(|_| !steady.add(&budget, now)));
        }
        assert_eq!((1..).find(|_| flood.add(&budget, start)), Some(501));
        flood.release(&budget);
        assert_eq!(budget.reset_streams.load(Relaxed), 500);
    }
}
