//! Fault injection between cluster members. Each member is reached through a proxy that can hold, delay or cut its peer
//! traffic.
//!
//! Held data is delivered when the link heals, like TCP retransmissions after a partition. Connections from
//! unregistered processes pass through unaffected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::{sockets, wait};

/// Chunks buffered per direction of a connection. Beyond that, data stays in the sender's buffers, as on a real
/// network.
const CHUNKS: usize = 64;

/// Maximum chunk size.
const CHUNK_BYTES: usize = 64 << 10;

/// Time allowed to identify a connection's process, which is registered just after it starts.
const OWNER_TIME: Duration = Duration::from_secs(2);

/// A directed link: source and destination member.
type Link = (u64, u64);

#[derive(Clone, Copy, Debug, Default)]
struct Fault {
    held: bool,
    /// The source cannot open connections to the destination.
    refused: bool,
    delay: Duration,
    /// In bytes per second, for all connections together.
    rate: Option<u32>,
    /// Number of times the connections were cut.
    cuts: u64,
}

/// The proxies, stopped on drop.
#[derive(Debug)]
pub struct Network {
    shared: Arc<Shared>,
    addresses: BTreeMap<u64, String>,
    // An `Option`, because a runtime cannot be dropped normally inside another runtime.
    runtime: Option<Runtime>,
}

#[derive(Debug)]
struct Shared {
    faults: watch::Sender<BTreeMap<Link, Fault>>,
    members: Mutex<Members>,
    /// Until when each throttled link is busy.
    busy: Mutex<BTreeMap<Link, Instant>>,
    /// The bytes that all links have carried while they were throttled.
    throttled_bytes: AtomicU64,
}

#[derive(Clone, Debug, Default)]
struct Members {
    processes: BTreeMap<u64, u32>,
    ports: BTreeMap<u64, u16>,
}

impl Shared {
    /// When a link has carried bytes that were ready at `ready`, if it is throttled. The present plays no part, so a
    /// busy machine does not lower the rate.
    fn reserve(&self, link: Link, bytes: usize, ready: Instant) -> Option<Instant> {
        let rate = self.faults.borrow().get(&link)?.rate?;
        self.throttled_bytes.fetch_add(bytes as u64, Relaxed);
        let mut busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        let free = busy.entry(link).or_insert(ready);
        *free = ready.max(*free) + Duration::from_secs(bytes as u64) / rate;
        Some(*free)
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Network {
    /// A network with a proxy for each member.
    pub fn new(members: impl IntoIterator<Item = u64>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("network")
            .enable_all()
            .build()
            .context("start the network's thread")?;
        let shared = Arc::new(Shared {
            faults: watch::Sender::default(),
            members: Mutex::default(),
            throttled_bytes: AtomicU64::new(0),
            busy: Mutex::default(),
        });
        let mut network = Self {
            shared,
            addresses: BTreeMap::new(),
            runtime: Some(runtime),
        };
        for member in members {
            network.add(member)?;
        }
        Ok(network)
    }

    /// Adds a proxy for another member.
    pub fn add(&mut self, member: u64) -> Result<()> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").context("bind a proxy")?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        self.addresses.insert(member, address.to_string());
        let runtime = self.runtime.as_ref().context("the network has ended")?;
        let _entered = runtime.enter();
        let listener = TcpListener::from_std(listener)?;
        runtime.spawn(accept(listener, member, Arc::clone(&self.shared)));
        Ok(())
    }

    /// The proxy address (`host:port`) of each member.
    pub fn addresses(&self) -> &BTreeMap<u64, String> {
        &self.addresses
    }

    /// Registers a member's process ID and real peer port.
    pub fn register(&self, member: u64, pid: u32, port: u16) {
        let mut members = self.shared.members();
        members.processes.insert(member, pid);
        members.ports.insert(member, port);
    }

    /// Holds traffic from `from` to `to`; the reverse direction stays open.
    pub fn hold(&self, from: u64, to: u64) {
        self.change(from, to, |fault| fault.held = true);
    }

    /// Partitions a member from all others, in both directions.
    pub fn isolate(&self, member: u64) {
        for other in self.others(member) {
            self.hold(member, other);
            self.hold(other, member);
        }
    }

    /// Closes the new connections that `from` opens to `to`. Those that `to` opens carry data in both directions.
    pub fn refuse(&self, from: u64, to: u64) {
        self.change(from, to, |fault| fault.refused = true);
    }

    /// Delays what `from` sends to `to`.
    pub fn delay(&self, from: u64, to: u64, delay: Duration) {
        self.change(from, to, |fault| fault.delay = delay);
    }

    /// Limits what `from` sends to `to`.
    pub fn throttle(&self, from: u64, to: u64, bytes_per_second: u32) {
        self.change(from, to, |fault| fault.rate = Some(bytes_per_second));
    }

    /// The bytes that all links have carried while they were throttled.
    pub fn throttled_bytes(&self) -> u64 {
        self.shared.throttled_bytes.load(Relaxed)
    }

    /// Closes the connections between two members; new ones are accepted.
    pub fn sever(&self, one: u64, other: u64) {
        self.change(one, other, |fault| fault.cuts += 1);
    }

    /// Removes all faults. Held data is delivered in order.
    pub fn heal(&self) {
        self.shared.faults.send_modify(|faults| {
            for fault in faults.values_mut() {
                (fault.held, fault.refused) = (false, false);
                fault.delay = Duration::ZERO;
                fault.rate = None;
            }
        });
    }

    fn others(&self, member: u64) -> Vec<u64> {
        let known = self.addresses.keys().copied();
        known.filter(|other| *other != member).collect()
    }

    fn change(&self, from: u64, to: u64, change: impl FnOnce(&mut Fault)) {
        let faults = &self.shared.faults;
        faults.send_modify(|faults| change(faults.entry((from, to)).or_default()));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn accept(listener: TcpListener, to: u64, shared: Arc<Shared>) {
    // Ends with the runtime.
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let at = listener.local_addr();
                let shared = Arc::clone(&shared);
                tokio::spawn(async move {
                    // Ignore errors: the peer sees the connection close.
                    if let Ok(at) = at {
                        let _ = relay(stream, peer, at, to, shared).await;
                    }
                });
            }
            Err(error) => {
                eprintln!("a proxy accepts no more: {error}");
                return;
            }
        }
    }
}

/// Relays one connection until either side closes it or it is cut.
async fn relay(
    opened: TcpStream,
    local: SocketAddr,
    remote: SocketAddr,
    to: u64,
    shared: Arc<Shared>,
) -> Result<()> {
    let from = opener(local, remote, &shared).await?;
    let mut faults = shared.faults.subscribe();
    let cuts = |faults: &BTreeMap<Link, Fault>| {
        let count = |link| faults.get(&link).map_or(0, |fault| fault.cuts);
        count((from, to)) + count((to, from))
    };
    let before = cuts(&faults.borrow_and_update());
    if faults
        .borrow()
        .get(&(from, to))
        .is_some_and(|fault| fault.refused)
    {
        return Ok(());
    }
    wait_until_open(&mut faults, (from, to)).await?;
    let port = shared.members().ports.get(&to).copied();
    let port = port.context("the member has not started yet")?;
    let reached = TcpStream::connect(("127.0.0.1", port)).await?;
    opened.set_nodelay(true)?;
    reached.set_nodelay(true)?;
    let ((opened_rx, opened_tx), (reached_rx, reached_tx)) =
        (opened.into_split(), reached.into_split());
    let there = pump(opened_rx, reached_tx, (from, to), &shared);
    let back = pump(reached_rx, opened_tx, (to, from), &shared);
    tokio::select! {
        _ = async { tokio::join!(there, back) } => Ok(()),
        cut = faults.wait_for(|faults| cuts(faults) != before) => {
            cut.map(drop).context("the network has ended")
        }
    }
}

/// The member that opened a connection, or 0 if unknown.
async fn opener(local: SocketAddr, remote: SocketAddr, shared: &Shared) -> Result<u64> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else {
        bail!("proxies listen on 127.0.0.1");
    };
    // Relaying it as unknown would carry its data through a partition.
    let inode = sockets::inode(local, remote)?.context("the connection is closed")?;
    let mut found = None;
    let looked = wait::until_async("the owner of a connection", OWNER_TIME, || {
        let processes = shared.members().processes.clone();
        found = sockets::owner(inode, &processes);
        found.is_some()
    });
    // On timeout, the process is not a member or has already exited.
    let _ = looked.await;
    Ok(found.unwrap_or(0))
}

/// Waits while a link is held.
async fn wait_until_open(
    faults: &mut watch::Receiver<BTreeMap<Link, Fault>>,
    link: Link,
) -> Result<()> {
    let open = |faults: &BTreeMap<Link, Fault>| !faults.get(&link).is_some_and(|fault| fault.held);
    faults
        .wait_for(open)
        .await
        .map(drop)
        .context("the network has ended")
}

/// Relays one direction, delaying each chunk by the link's delay at the time it was read.
async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, link: Link, shared: &Shared) {
    let mut faults = shared.faults.subscribe();
    let (chunks_tx, mut chunks_rx) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS);
    let delays = faults.clone();
    let reading = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(count) = from.read(&mut buffer).await {
            let delay = delays
                .borrow()
                .get(&link)
                .map_or(Duration::ZERO, |fault| fault.delay);
            let chunk = (Instant::now() + delay, buffer[..count].to_vec());
            if count == 0 || chunks_tx.send(chunk).await.is_err() {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((due, chunk)) = chunks_rx.recv().await {
            tokio::time::sleep_until(shared.reserve(link, chunk.len(), due).unwrap_or(due)).await;
            let passed = wait_until_open(&mut faults, link).await.is_ok();
            if !passed || to.write_all(&chunk).await.is_err() {
                return;
            }
        }
        // A held link also holds back the FIN.
        if wait_until_open(&mut faults, link).await.is_ok() {
            let _ = to.shutdown().await;
        }
    };
    tokio::join!(reading, writing);
}

#[cfg(test)]
mod tests;
