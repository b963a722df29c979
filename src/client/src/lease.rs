//! Leases, kept alive in the background while their handle exists.

use crate::Error;
use crate::backoff::after;
use crate::client::{CallOptions, Client};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tokio_stream::once;
use tonic::{Response, Status};

/// Renew after this fraction (1/n) of the TTL, so that two renewals may fail.
const RENEW_AFTER: u32 = 3;
/// Tolerated clock drift between center and client: one part in `DRIFT`. Quartz clocks are a hundred times better.
const DRIFT: u32 = 100;

/// A lease that is renewed in the background. Its keys live as long as it does.
///
/// Dropping it revokes it, which deletes its keys. [`Lease::release`] does the same and reports the result.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// use std::time::Duration;
///
/// let lease = client.lease(Duration::from_secs(10)).await?;
/// client.put_leased("alive/broker-1", "10.0.0.1:9092", &lease).await?;
/// lease.ended().await;
/// println!("the lease of broker-1 has ended");
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lease {
    id: i64,
    client: Client,
    /// The time until which it is certainly valid; `None` once it has ended.
    until: watch::Receiver<Option<Instant>>,
    /// Dropping this stops the keep-alive task.
    _held: oneshot::Sender<()>,
}

impl Client {
    /// Grants a lease with TTL `time`. It expires if this process dies, hangs or is partitioned for that long. The
    /// center raises a TTL below a second or two so that the lease outlasts an election.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn lease(&self, time: Duration) -> Result<Lease, Error> {
        let seconds = time.as_secs() + u64::from(time.subsec_nanos() > 0);
        let message = LeaseGrantRequest {
            ttl: i64::try_from(seconds.max(1)).unwrap_or(i64::MAX),
            id: 0,
        };
        // A retry may grant a second lease. The orphan has no keys and expires.
        let call = |channel, request| async move {
            let sent = Instant::now();
            let response = LeaseClient::new(channel).lease_grant(request).await?;
            Ok(response.map(|response| (sent, response)))
        };
        let (sent, response) = self.call(CallOptions::IDEMPOTENT, message, call).await?;
        self.observe_header(response.header)?;
        let ttl = Duration::from_secs(u64::try_from(response.ttl).unwrap_or(0));
        let (valid_until, until) = watch::channel(Some(sent + safe_ttl(ttl)));
        let (held, dropped) = oneshot::channel();
        let keep_alive = KeepAlive {
            client: self.clone(),
            id: response.id,
            ttl,
            valid_until,
        };
        self.spawn(keep_alive.run(sent, dropped));
        Ok(Lease {
            id: response.id,
            client: self.clone(),
            until,
            _held: held,
        })
    }

    async fn revoke(&self, id: i64) -> Result<(), Error> {
        let message = LeaseRevokeRequest { id };
        let call =
            |channel, request| async move { LeaseClient::new(channel).lease_revoke(request).await };
        // Idempotent.
        match self.call(CallOptions::IDEMPOTENT, message, call).await {
            Ok(response) => self.observe_header(response.header).map(drop),
            Err(Error::Refused {
                code: tonic::Code::NotFound,
                ..
            }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Lease {
    /// The lease id.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Whether the lease is certainly valid now. Check right before each action that depends on it, because the process
    /// may have been paused. The clock stops while the machine is suspended, so a machine that can suspend must not
    /// rely on this.
    pub fn holds(&self) -> bool {
        let until = *self.until.borrow();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Returns once the lease has ended, or may have because it could not be renewed in time.
    pub async fn ended(&self) {
        let mut until = self.until.clone();
        // An error means that the keep-alive task has stopped.
        let _ = until.wait_for(Option::is_none).await;
    }

    /// Revokes the lease, which deletes its keys immediately.
    ///
    /// # Errors
    /// [`Error::Unavailable`]: the lease expires after its TTL instead.
    pub async fn release(self) -> Result<(), Error> {
        self.client.revoke(self.id).await
    }
}

/// How long a lease with `ttl` is certainly valid by the local clock.
fn safe_ttl(ttl: Duration) -> Duration {
    ttl - ttl / DRIFT
}

struct KeepAlive {
    client: Client,
    id: i64,
    ttl: Duration,
    valid_until: watch::Sender<Option<Instant>>,
}

impl KeepAlive {
    /// Renews the lease until it ends or its handle is dropped.
    async fn run(self, granted: Instant, mut dropped: oneshot::Receiver<()>) {
        let mut sent = granted;
        loop {
            let due = sent + self.ttl / RENEW_AFTER;
            tokio::select! {
                () = sleep_until(due) => {}
                _ = &mut dropped => {
                    // If this fails, the lease expires soon anyway.
                    let _ = self.client.revoke(self.id).await;
                    return;
                }
            }
            let until = sent + safe_ttl(self.ttl);
            match self.renew(until).await {
                Some(renewed) => {
                    sent = renewed;
                    self.valid_until
                        .send_replace(Some(sent + safe_ttl(self.ttl)));
                }
                None => {
                    self.valid_until.send_replace(None);
                    return;
                }
            }
        }
    }

    /// Renews the lease once. Returns the send time of the acknowledged request, from which the TTL counts; `None` if
    /// the lease has ended or no member responded before `until`.
    async fn renew(&self, until: Instant) -> Option<Instant> {
        let call = |channel, request: tonic::Request<LeaseKeepAliveRequest>| async move {
            let sent = Instant::now();
            let request = request.map(once);
            let mut responses = LeaseClient::new(channel).lease_keep_alive(request).await?;
            let response = responses.get_mut().message().await?;
            let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
            Ok(Response::new((sent, response.ttl)))
        };
        while Instant::now() < until {
            let left = until.saturating_duration_since(Instant::now());
            let message = LeaseKeepAliveRequest { id: self.id };
            let pending = self
                .client
                .call(CallOptions::IDEMPOTENT.within(left), message, call);
            match pending.await {
                Ok((_, 0)) => return None,
                Ok((sent, _)) => return Some(sent),
                // No permission for the lease or its keys: retrying will not help.
                Err(Error::Refused { .. }) => break,
                Err(_) => {}
            }
        }
        sleep_until(until.min(after(self.ttl))).await;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_expires_lease_before_the_center() {
        assert_eq!(
            safe_ttl(Duration::from_secs(10)),
            Duration::from_millis(9_900)
        );
    }
}
