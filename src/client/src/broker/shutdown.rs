//! Controlled shutdown: a broker's leaderships move before it stops.

use super::Broker;
use crate::Error;
use crate::backoff::Backoff;
use crate::client::CallOptions;
use crate::cluster::placement;
use protocol::placement::v1::RequestShutdownRequest;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Progress of a controlled shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shutdown {
    /// Shards that it still leads.
    pub leaders_left: u32,
    /// Shards whose ISR still needs its replica.
    pub in_sync_left: u32,
}

/// How a controlled shutdown ended. In every case the broker closes its logs and stops.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShutdownEnd {
    /// No shard depends on the broker.
    HandedOver,
    /// No broker is left to take over this many of its shards. They are offline until one returns.
    NoSuccessor(u32),
    /// The deadline has passed. What the broker still leads fails over when its lease ends.
    TimedOut,
    /// The center cannot be reached, and the lease has ended: the broker leads nothing that it could hand over.
    CenterUnreachable(Error),
}

impl Broker {
    /// Moves this broker's leaderships away and returns once no shard depends on it; it may then close its logs and
    /// exit. Until then it must keep serving. `progress` is called whenever the remaining work changes.
    ///
    /// This waits without limit; [`Broker::shut_down_within`] has a deadline.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn shut_down(&self, progress: impl FnMut(Shutdown)) -> Result<(), Error> {
        self.request_shutdown(|| false, progress).await.map(drop)
    }

    /// [`Broker::shut_down`] that takes at most `limit`, and says how it ended.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn shut_down_within(
        &self,
        limit: Duration,
        progress: impl FnMut(Shutdown),
    ) -> Result<ShutdownEnd, Error> {
        let ended = timeout(
            limit,
            self.request_shutdown(|| !self.lease.holds(), progress),
        )
        .await;
        ended.unwrap_or(Ok(ShutdownEnd::TimedOut))
    }

    /// `gives_up` decides whether to go on after the center could not be reached.
    async fn request_shutdown(
        &self,
        gives_up: impl Fn() -> bool,
        mut progress: impl FnMut(Shutdown),
    ) -> Result<ShutdownEnd, Error> {
        let mut backoff = Backoff::new(1);
        let mut last = None;
        loop {
            let request = RequestShutdownRequest {
                session: Some(self.session.clone()),
            };
            let (client, options) = (&self.client, CallOptions::IDEMPOTENT);
            let pending = client.call(options, request, |channel, request| async move {
                placement(channel).request_shutdown(request).await
            });
            match pending.await {
                Ok(response) if response.may_stop => {
                    return Ok(match response.offline_shards {
                        0 => ShutdownEnd::HandedOver,
                        shards => ShutdownEnd::NoSuccessor(shards),
                    });
                }
                Ok(response) => {
                    let left = Shutdown {
                        leaders_left: response.leaders_left,
                        in_sync_left: response.in_sync_left,
                    };
                    if last.replace(left) != Some(left) {
                        backoff.reset();
                        progress(left);
                    }
                }
                Err(error) if !error.may_retry() => return Err(error),
                Err(error) if gives_up() => return Ok(ShutdownEnd::CenterUnreachable(error)),
                Err(_) => {}
            }
            sleep(backoff.next_delay()).await;
        }
    }
}
