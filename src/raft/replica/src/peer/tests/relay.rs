//! A TCP relay between two members that can stall, record and alter their traffic, and helpers for raw sockets.

use super::stalls::narrow;
use super::{End, TIMEOUT};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A connection from another address of this machine.
pub(in crate::peer) async fn from_elsewhere(to: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    let elsewhere = SocketAddr::from(([127, 0, 0, 2], 0));
    socket.bind(elsewhere).expect("a loopback address");
    let to = to.parse().expect("an address");
    socket.connect(to).await.expect("it listens")
}

/// Waits until the other side closes, and returns what it sent.
pub(in crate::peer) async fn closed(mut stream: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut output = Vec::new();
    // A reset is an end as well.
    let read = timeout(TIMEOUT, stream.read_to_end(&mut output)).await;
    let _ = read.expect("the connection is still open");
    output
}

/// Stops when dropped.
pub(in crate::peer) struct Relay {
    pub(super) address: String,
    shared: Arc<Shared>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct Shared {
    is_stalled: watch::Sender<bool>,
    carried: Mutex<Vec<u8>>,
    replacement: Mutex<Option<(Vec<u8>, Vec<u8>)>>,
}

impl Relay {
    pub(in crate::peer) fn to(target: &str) -> Relay {
        let listener = narrow();
        listener.set_nonblocking(true).expect("an option");
        let listener = TcpListener::from_std(listener).expect("it listens");
        let address = listener.local_addr().expect("bound").to_string();
        let (shared, target) = (Arc::new(Shared::default()), target.to_owned());
        let (mut task, state) = (JoinSet::new(), Arc::clone(&shared));
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                connections.spawn(Arc::clone(&state).relay(caller, target.clone()));
            }
        });
        Relay {
            address,
            shared,
            _task: task,
        }
    }

    /// Makes `caller` reach member 2 through the relay.
    pub(in crate::peer) fn route(&self, caller: &End) {
        let members = BTreeMap::from([(2, self.address.clone())]);
        caller.transport.set_members(&members);
    }

    /// Holds data back in both directions. The kernel still acknowledges it, as with any proxy.
    pub(in crate::peer) fn stall(&self, is_stalled: bool) {
        self.shared.is_stalled.send_replace(is_stalled);
    }

    /// Replaces bytes in transit with others of the same length.
    pub(super) fn replace(&self, old: &[u8], new: &[u8]) {
        *self.shared.replacement.lock() = Some((old.to_vec(), new.to_vec()));
    }

    pub(super) fn has_carried(&self, bytes: &[u8]) -> bool {
        find(&self.shared.carried.lock(), bytes).is_some()
    }
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    let mut parts = haystack.windows(needle.len());
    parts.position(|part| part == needle)
}

impl Shared {
    async fn relay(self: Arc<Self>, mut caller: TcpStream, target: String) -> io::Result<()> {
        let mut receiver = TcpStream::connect(target).await?;
        let ((from_caller, to_caller), (from_receiver, to_receiver)) =
            (caller.split(), receiver.split());
        let there = self.pump(from_caller, to_receiver);
        tokio::try_join!(there, self.pump(from_receiver, to_caller)).map(drop)
    }

    async fn pump(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let (mut buffer, mut stalls) = (vec![0; 64 << 10], self.is_stalled.subscribe());
        loop {
            let count = from.read(&mut buffer).await?;
            let _ = stalls.wait_for(|is_stalled| !is_stalled).await;
            if count == 0 {
                return to.shutdown().await;
            }
            self.inspect(&mut buffer[..count]);
            to.write_all(&buffer[..count]).await?;
        }
    }

    fn inspect(&self, data: &mut [u8]) {
        if let Some((old, new)) = &*self.replacement.lock()
            && let Some(at) = find(data, old)
        {
            data[at..at + new.len()].copy_from_slice(new);
        }
        self.carried.lock().extend_from_slice(data);
    }
}
