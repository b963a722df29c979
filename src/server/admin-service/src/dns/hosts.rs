//! Resolves the host names of brokers and instances, because forwarders and stub resolvers do not follow a CNAME.
//!
//! Anyone may send queries, and the system's resolver blocks a thread. So each name has at most one lookup in progress,
//! whose result is shared and cached.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// How long a result is used. The system's resolver does not report a TTL.
const CACHE_TIME: Duration = Duration::from_secs(5);
/// How long queries wait for a lookup. Later ones get the previous result at once.
const WAIT_TIME: Duration = Duration::from_millis(500);
const LOOKUPS_MAX: usize = 16;
const NAMES_MAX: usize = 10_000;
const ADDRESSES_PER_NAME_MAX: usize = 8;

pub(super) struct Hosts {
    lookups: Mutex<HashMap<String, Lookup>>,
    tasks: Mutex<JoinSet<()>>,
    threads: Arc<Semaphore>,
}

#[derive(Clone)]
struct Lookup {
    started: Instant,
    /// The channel holds the previous result until the lookup ends, which closes it.
    addresses_rx: watch::Receiver<Vec<IpAddr>>,
}

impl Lookup {
    fn is_expired(&self) -> bool {
        self.started.elapsed() >= CACHE_TIME && self.addresses_rx.has_changed().is_err()
    }
}

impl Hosts {
    pub(super) fn new() -> Hosts {
        Hosts {
            lookups: Mutex::default(),
            tasks: Mutex::default(),
            threads: Arc::new(Semaphore::new(LOOKUPS_MAX)),
        }
    }

    /// The addresses of a host. There are none if it does not resolve in time.
    pub(super) async fn addresses(&self, host: String) -> Vec<IpAddr> {
        let Some(mut lookup) = self.lookup(host) else {
            return Vec::new();
        };
        let _ = timeout_at(lookup.started + WAIT_TIME, lookup.addresses_rx.changed()).await;
        lookup.addresses_rx.borrow().clone()
    }

    /// Starts a lookup unless there is a current one. Returns `None` if the cache is full.
    fn lookup(&self, host: String) -> Option<Lookup> {
        let mut lookups = self.lookups.lock();
        let previous = match lookups.get(&host) {
            Some(lookup) if !lookup.is_expired() => return Some(lookup.clone()),
            Some(lookup) => lookup.addresses_rx.borrow().clone(),
            None => Vec::new(),
        };
        if lookups.len() >= NAMES_MAX {
            lookups.retain(|_, lookup| !lookup.is_expired());
        }
        if lookups.len() >= NAMES_MAX {
            return None;
        }
        let (addresses_tx, addresses_rx) = watch::channel(previous);
        let lookup = Lookup {
            started: Instant::now(),
            addresses_rx,
        };
        lookups.insert(host.clone(), lookup.clone());
        let threads = Arc::clone(&self.threads);
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let _permit = threads.acquire().await;
            let found = lookup_host((host.as_str(), 0)).await.into_iter().flatten();
            addresses_tx.send_replace(usable(&host, found));
        });
        Some(lookup)
    }
}

/// Many systems map their own name to a loopback address, which would lead a client to itself.
fn usable(host: &str, found: impl Iterator<Item = SocketAddr>) -> Vec<IpAddr> {
    let is_usable = |ip: &IpAddr| {
        !ip.is_unspecified() && (!ip.is_loopback() || host.eq_ignore_ascii_case("localhost"))
    };
    found
        .map(|socket| socket.ip())
        .filter(is_usable)
        .take(ADDRESSES_PER_NAME_MAX)
        .collect()
}
