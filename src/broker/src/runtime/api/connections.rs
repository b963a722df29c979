//! Accepts connections, and keeps the last file descriptors for the log, the replication and the center.
//!
//! The kernel hands out the lowest free descriptor, so closing each connection that gets a high descriptor keeps the
//! highest ones free.

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::Broker;
use crate::Error;
use crate::runtime::log_target;

/// The file descriptors that are reserved for the log, the center and name lookups. No accepted connection gets these.
const RESERVED: u64 = 64;
/// The file descriptors that clients leave free for each broker of the cluster: two lanes and the relayed requests, in
/// each direction.
const RESERVED_PER_BROKER: u64 = 6;
/// The further file descriptors that clients leave free for the beats of each broker, if this broker fails over fast.
const RESERVED_FOR_BEATS: u64 = 2;
/// When descriptors are short on a shared port, this many connections at a time get [`PEEK_TIME`] to show that they
/// come from another broker.
pub(crate) const PEEKS_MAX: usize = 32;
const PEEK_TIME: Duration = Duration::from_millis(200);
/// The first bytes that another broker sends: those of a TLS handshake, or of HTTP/2's preface.
const PEER_PREFIXES: [&[u8]; 2] = [&[0x16], b"PRI"];
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Raises the soft limit on file descriptors to the hard limit. The usual soft limit of 1,024 only serves programs that
/// call `select`.
pub(crate) fn raise_descriptor_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // A failure is ignored, because the reserve works below any limit.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    );
}

/// The distance from the connection's file descriptor to the process's limit.
fn descriptors_above(connection: &TcpStream) -> u64 {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    limit.saturating_sub(connection.as_raw_fd() as u64)
}

async fn next(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(_) => sleep(ACCEPT_BACKOFF).await,
        }
    }
}

pub(crate) async fn accept_peers(listener: TcpListener, broker: Broker) -> Result<!, Error> {
    loop {
        broker.serve_peer(next(&listener).await.0);
    }
}

impl Broker {
    /// Accepts a client of your protocol. Unlike [`TcpListener::accept`], this method closes the connections that would
    /// take the file descriptors that the log and the replication need, and retries after errors. Cancel-safe.
    pub async fn accept(&self, listener: &TcpListener) -> (TcpStream, SocketAddr) {
        loop {
            let (connection, address) = next(listener).await;
            let brokers = self.0.view.layout().nodes.len() as u64;
            let per_broker =
                RESERVED_PER_BROKER + RESERVED_FOR_BEATS * u64::from(self.0.sends_beats);
            let reserved = RESERVED + PEEKS_MAX as u64 + per_broker * brokers;
            // Clients get at least half of a low limit.
            if descriptors_above(&connection) > reserved.min(connection.as_raw_fd() as u64) {
                return (connection, address);
            }
            let Some(peek_permits) = &self.0.peek_permits else {
                self.record_rejection();
                continue;
            };
            let permit = Arc::clone(peek_permits).acquire_owned().await;
            let broker = self.clone();
            self.0.requests.runtime.spawn(async move {
                let mut first = [0; 3];
                let _ = timeout(PEEK_TIME, connection.peek(&mut first)).await;
                if PEER_PREFIXES.iter().any(|prefix| first.starts_with(prefix)) {
                    broker.serve_peer(connection);
                } else {
                    broker.record_rejection();
                }
                drop(permit);
            });
        }
    }

    /// Takes a connection of another broker; see [`Options::shared_port`](crate::Options::shared_port).
    ///
    /// The call does not wait. If descriptors are short or too many connections are queued, it closes the connection,
    /// and the other broker connects again.
    pub fn serve_peer(&self, connection: TcpStream) {
        if descriptors_above(&connection) <= RESERVED.min(connection.as_raw_fd() as u64 / 2) {
            return self.record_rejection();
        }
        // A failure drops the connection, and the peer connects again.
        let _ = connection
            .into_std()
            .map(|connection| self.0.connections.try_send(connection));
    }

    fn record_rejection(&self) {
        let count = {
            let mut meters = self.0.meters.lock();
            meters.refused_connections += 1;
            meters.refused_connections
        };
        if count.is_power_of_two() {
            log::warn!(
                target: log_target::CONNECTIONS,
                "connections refused for lack of file descriptors: {count}; raise `ulimit -n`"
            );
        }
    }
}
