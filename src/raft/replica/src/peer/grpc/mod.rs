//! The peer protocol on gRPC: `placement.peer.v1.Peer`, with the standard health and reflection services.
//!
//! A member opens a separate HTTP/2 connection for each call, so a snapshot or a flood of requests shares neither a
//! socket buffer nor a flow-control window with heartbeats. Connections are driven by hyper directly: tonic's `Channel`
//! reconnects by itself and its `Server` has no hook for limits before authentication.

mod checksum;
mod client;
mod executor;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod metadata;
mod meter;
mod server;
mod service;

pub(super) use client::{ConnectError, connect};
pub(super) use server::{StandardServices, serve};

use super::batch::{BATCH_BYTES, FRAME_BYTES_MAX};
use std::io;
use tonic::Status;

/// Maximum concurrent calls on a connection. A member makes one; a proxy may combine those of several members.
pub(crate) const CALLS_MAX: u32 = 16;

/// Maximum size of a gRPC message from a member: an almost full batch plus the largest item, and their encoding.
const MESSAGE_BYTES_MAX: usize = FRAME_BYTES_MAX + 2 * BATCH_BYTES;
/// Flow-control window per call: above what TCP keeps in flight, so that it does not limit throughput.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// Flow-control window per connection. The stream window limits memory. From this one h2 derives how many small unread
/// DATA frames it tolerates (one per 512 bytes), and a stream window full of heartbeats must fit.
const CONNECTION_WINDOW_BYTES: u32 = 256 << 20;
/// Maximum HTTP/2 frame size: a busy batch takes one frame.
const HTTP2_FRAME_BYTES_MAX: u32 = 256 << 10;
/// No further batch is taken from a queue while this much waits for the socket.
const SEND_BUFFER_BYTES: usize = 64 << 10;
/// Total size of the headers of a request or response.
const HEADERS_BYTES_MAX: u32 = 8 << 10;

/// Describes a failed call by its root cause, since hyper's own messages are generic.
fn failure(status: &Status) -> io::Error {
    let causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    io::Error::other(match causes.last() {
        Some(cause) => format!("the connection failed: {cause}"),
        None if status.message().is_empty() => status.code().to_string(),
        None => status.message().to_owned(),
    })
}

#[cfg(test)]
mod tests;
