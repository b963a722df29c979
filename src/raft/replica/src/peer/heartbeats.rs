//! Copies of Raft heartbeats for one member, over a connection of their own that opens on first use.
//!
//! While a link carries much, the originals wait behind entries in its queue and in the socket's buffers. A tick's
//! heartbeat also carries the newest read request, so the copies keep elections away and reads and leases going.

use super::batch;
use super::connection::Local;
use super::route::Destination;
use consensus::Message;
use futures::{StreamExt, stream};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The least time between two copies. Every read round causes a heartbeat, and only the newest is copied.
const COPY_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The state of the task that sends the copies.
pub(super) struct Heartbeats {
    pub(super) node_id: u64,
    pub(super) local: Arc<Local>,
    pub(super) destination: Destination,
    pub(super) newest: watch::Receiver<Option<Message>>,
    pub(super) stop: CancellationToken,
}

impl Heartbeats {
    /// Runs until stopped.
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        let sending = async {
            while self.newest.changed().await.is_ok() {
                if self.destination.negotiated().is_some() {
                    let ended = self.send().await;
                    log::debug!(target: super::LOG_TARGET, "heartbeats to node {}: {ended}", self.node_id);
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        stop.run_until_cancelled(sending).await;
    }

    /// Connects and sends until the connection ends, and returns why it has.
    async fn send(&self) -> String {
        let connecting = self
            .destination
            .connect(&self.local, self.node_id, Purpose::Heartbeats);
        let connection = match connecting.await {
            Ok(connection) => connection,
            Err(refused) => return refused.to_string(),
        };
        let copies = stream::unfold(self.newest.clone(), async |mut newest| {
            sleep(COPY_INTERVAL).await;
            newest.changed().await.ok()?;
            let heartbeat = newest.borrow_and_update().as_ref()?.encode();
            Some((batch::single(heartbeat), newest))
        });
        // The member sends only keepalives, which do not show up here.
        match connection.exchange(copies.boxed()).next().await {
            Some(Err(error)) => error.to_string(),
            Some(Ok(_)) | None => batch::closed().to_string(),
        }
    }
}
