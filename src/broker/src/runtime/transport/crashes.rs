//! Finds the peers whose process has ended, and reports them to the center with the silent ones. A peer's port is
//! probed when a replication stream to or from it has closed.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use placement_client::broker::Broker as Session;
use placement_client::cluster::IsrMember;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::peer_access::replication_address;
use crate::Error;
use crate::runtime::driver::Driver;
use crate::runtime::driver::calls::Calls;
use crate::runtime::driver::state::State;

/// The most closed streams that wait for their probe, and the most probes at a time. Further peers wait for their
/// lease.
pub(crate) const PROBES_MAX: usize = 32;
const CONNECT_TIME: Duration = Duration::from_secs(1);
/// A process that is ending may still accept a connection, but resets it within this time.
const RESET_TIME: Duration = Duration::from_millis(250);
/// The connections of one probe, if each is reset.
const ATTEMPTS_MAX: usize = 3;
/// How often a report is repeated.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// A report that takes longer is outdated.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// Has a peer probed when this is dropped with the peer's stream.
pub(crate) struct StreamGuard {
    pub(crate) peer: IsrMember,
    pub(crate) closed: mpsc::Sender<IsrMember>,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let _ = self.closed.try_send(self.peer);
    }
}

/// Probes the peers whose streams have closed, and passes the refusals to the core.
pub(crate) async fn probe(driver: Arc<Driver>, mut closed: mpsc::Receiver<IsrMember>) {
    let mut probes = JoinSet::new();
    while let Some(peer) = closed.recv().await {
        while probes.try_join_next().is_some() {}
        let address = replication_address(&driver.view.layout(), peer.node);
        let Some(address) = address.filter(|_| probes.len() < PROBES_MAX) else {
            continue;
        };
        let driver = Arc::clone(&driver);
        probes.spawn(async move {
            if is_refused(&address).await {
                record_crash(&driver, peer, &address);
            }
        });
    }
}

fn record_crash(driver: &Driver, peer: IsrMember, address: &str) {
    driver.with(|state| {
        if state.core.record_crash(peer) {
            let line = format!(
                "broker {} has closed its stream, and {address} refuses connections",
                peer.node
            );
            state.journal.write_line(log::Level::Info, line);
            driver.has_crash_news.notify_one();
        }
    });
}

async fn is_refused(address: &str) -> bool {
    let Ok(addresses) = network::lookup(address).await else {
        return false;
    };
    for _ in 0..ATTEMPTS_MAX {
        match network::connect(&addresses, CONNECT_TIME).await {
            Ok(stream) => {
                if !matches!(
                    timeout(RESET_TIME, stream.peek(&mut [0])).await,
                    Ok(Ok(0) | Err(_))
                ) {
                    return false;
                }
            }
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            Err(error) => return error.kind() == ErrorKind::ConnectionRefused,
        }
    }
    false
}

/// Reports the crashed and the silent peers whenever `has_news` says so, and repeats that while there are any.
pub(crate) async fn report(
    session: Arc<Session>,
    calls: Calls,
    has_news: Arc<Notify>,
) -> Result<!, Error> {
    let mut has_reported_silence = false;
    loop {
        let lost = |state: &mut State| {
            let core = &state.core;
            (state.revision, core.crashed_peers(), core.silent_peers())
        };
        let (revision, crashed, silent) = calls.call(lost).await?;
        // The center must learn at once that a silence has ended, or it would take a broker that is back for cut off.
        let covers_silence =
            std::mem::replace(&mut has_reported_silence, !silent.is_empty()) || !silent.is_empty();
        // Without the report, the peers are fenced when their leases expire.
        if covers_silence {
            let report = session.report_crashes_and_silence(revision, &crashed, &silent);
            let _ = timeout(REPORT_TIME, report).await;
        } else if !crashed.is_empty() {
            let _ = timeout(REPORT_TIME, session.report_crashes(revision, &crashed)).await;
        } else {
            has_news.notified().await;
            continue;
        }
        let _ = timeout(REPORT_INTERVAL, has_news.notified()).await;
    }
}
