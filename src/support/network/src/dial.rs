//! Name lookups and TCP connections. They are separate steps so that a slow resolver never uses up a connect deadline.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

/// The longest that the system resolver takes by default: three servers, two attempts, five seconds each.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(30);
/// Bounds the threads that hang in the resolver.
const LOOKUPS_MAX: usize = 512;
/// How long one address of a name is tried alone before the next one is tried alongside it (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);

/// Resolves `host:port`. It has its own time limit: call it outside any connect deadline.
///
/// # Errors
/// The name is unknown, or the resolver does not respond.
pub async fn lookup(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    match timeout(LOOKUP_TIME_MAX, resolve(address.to_owned())).await {
        Ok(found) => found,
        Err(_) => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("the name lookup took more than {LOOKUP_TIME_MAX:?}"),
        )),
    }
}

/// On a thread of its own, because a runtime that shuts down waits for its blocking pool.
async fn resolve(address: String) -> io::Result<Vec<SocketAddr>> {
    static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);
    let permit = LOOKUPS.acquire().await;
    let (reply, found) = oneshot::channel();
    std::thread::Builder::new()
        .name("lookup".to_owned())
        .spawn(move || {
            let _ = reply.send(address.to_socket_addrs().map(Vec::from_iter));
            drop(permit);
        })?;
    found.await.map_err(io::Error::other)?
}

/// Connects to the first of the addresses that accepts within `time`.
///
/// # Errors
/// The last failure, or the timeout.
pub async fn connect(addresses: &[SocketAddr], time: Duration) -> io::Result<TcpStream> {
    timeout(time, race(addresses)).await.map_err(|_| {
        let reason = format!("no connection within {time:?}");
        io::Error::new(io::ErrorKind::TimedOut, reason)
    })?
}

async fn race(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut untried = addresses.iter().copied();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::other("the name has no address");
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(HEAD_START), if untried.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn every_address_is_tried() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        // Bound but not listening, so it refuses.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let closed = socket.local_addr().unwrap();
        let time = Duration::from_secs(30);
        let stream = connect(&[closed, open], time).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), open);
        let refused = connect(&[closed], time).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(connect(&[], time).await.is_err());
    }
}
