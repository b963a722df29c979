//! Controlled shutdown: a broker's leaderships move before it stops.

use super::Broker;
use crate::Error;
use crate::client::Ask;
use crate::cluster::placement;
use crate::patience::Patience;
use protocol::placement::v1::RequestShutdownRequest;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How far a broker is with moving away what it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shutdown {
    /// Shards that it still leads.
    pub leaders_left: u32,
    /// Shards in which others still count on its copy.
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
    /// Has everything that this broker leads moved away, and returns once nobody counts on it: then it may close its
    /// logs and end. Until then it goes on as before. `progress` is told what is left whenever that changes.
    ///
    /// This waits without limit; [`Broker::shut_down_within`] has a deadline.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn shut_down(&self, progress: impl FnMut(Shutdown)) -> Result<(), Error> {
        self.hand_over(|| false, progress).await.map(drop)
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
        let ended = timeout(limit, self.hand_over(|| !self.lease.holds(), progress)).await;
        ended.unwrap_or(Ok(ShutdownEnd::TimedOut))
    }

    /// `gives_up` decides whether to go on after the center could not be reached.
    async fn hand_over(
        &self,
        gives_up: impl Fn() -> bool,
        mut progress: impl FnMut(Shutdown),
    ) -> Result<ShutdownEnd, Error> {
        let mut patience = Patience::new(1);
        let mut last = None;
        loop {
            let request = RequestShutdownRequest {
                session: Some(self.session.clone()),
            };
            let asked = self
                .client
                .ask(Ask::READ, request, |channel, request| async move {
                    placement(channel).request_shutdown(request).await
                });
            match asked.await {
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
                        patience.renew();
                        progress(left);
                    }
                }
                Err(error) if !error.may_retry() => return Err(error),
                Err(error) if gives_up() => return Ok(ShutdownEnd::CenterUnreachable(error)),
                Err(_) => {}
            }
            sleep(patience.pause()).await;
        }
    }
}
