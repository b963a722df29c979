//! Leases, kept alive in the background while their handle exists.

use crate::Error;
use crate::broker::LeadershipLease;
use crate::client::{CallOptions, Client};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use tokio_stream::once;
use tonic::{Response, Status};

/// Renew after this fraction (1/n) of the TTL, so that two renewals may fail.
const RENEW_AFTER: u32 = 3;
/// Timers stop while the machine is suspended, so none runs for longer than this.
const SUSPEND_POLL: Duration = Duration::from_millis(500);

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
    validity: LeadershipLease,
    /// Closed when the keep-alive task stops.
    running: watch::Receiver<()>,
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
        // Before the request, so that it notices a suspend during it.
        let validity = LeadershipLease::default();
        // A retry may grant a second lease. The orphan has no keys and expires.
        let call = |channel, request| async move {
            let sent = Instant::now();
            let response = LeaseClient::new(channel).lease_grant(request).await?;
            Ok(response.map(|response| (sent, response)))
        };
        let (sent, response) = self.call(CallOptions::IDEMPOTENT, message, call).await?;
        self.observe_header(response.header)?;
        let ttl = Duration::from_secs(u64::try_from(response.ttl).unwrap_or(0));
        validity.renew(sent.into_std(), ttl);
        let (running_tx, running) = watch::channel(());
        let (held, dropped) = oneshot::channel();
        let keep_alive = KeepAlive {
            client: self.clone(),
            id: response.id,
            ttl,
            validity: validity.clone(),
            _running: running_tx,
        };
        self.spawn(keep_alive.run(dropped));
        Ok(Lease {
            id: response.id,
            client: self.clone(),
            validity,
            running,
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
    /// may have been paused. On Linux the lease also runs out while the machine is suspended. Elsewhere, a machine that
    /// can suspend must not rely on this.
    pub fn holds(&self) -> bool {
        self.validity.holds()
    }

    /// Returns once the lease has ended, or may have because it could not be renewed in time.
    pub async fn ended(&self) {
        let _ = self.running.clone().changed().await;
    }

    /// Revokes the lease, which deletes its keys immediately.
    ///
    /// # Errors
    /// [`Error::Unavailable`]: the lease expires after its TTL instead.
    pub async fn release(self) -> Result<(), Error> {
        self.client.revoke(self.id).await
    }
}

/// How much longer a lease is certainly valid.
fn time_left(validity: &LeadershipLease) -> Duration {
    validity.expires().map_or(Duration::ZERO, |end| {
        Instant::from_std(end) - Instant::now()
    })
}

/// Returns once at most `rest` is left of a lease.
async fn run_down(validity: &LeadershipLease, rest: Duration) {
    while let Some(wait) = time_left(validity)
        .checked_sub(rest)
        .filter(|wait| !wait.is_zero())
    {
        sleep(wait.min(SUSPEND_POLL)).await;
    }
}

struct KeepAlive {
    client: Client,
    id: i64,
    ttl: Duration,
    validity: LeadershipLease,
    _running: watch::Sender<()>,
}

impl KeepAlive {
    /// Renews the lease until it ends or its handle is dropped.
    async fn run(self, dropped: oneshot::Receiver<()>) {
        tokio::select! {
            biased;
            // If this fails, the lease expires soon anyway.
            _ = dropped => drop(self.client.revoke(self.id).await),
            () = run_down(&self.validity, Duration::ZERO) => {}
            () = self.keep_renewing() => {}
        }
        self.validity.end();
    }

    /// Returns when the lease has ended.
    async fn keep_renewing(&self) {
        let call = |channel, request: tonic::Request<LeaseKeepAliveRequest>| async move {
            let sent = Instant::now();
            let request = request.map(once);
            let mut responses = LeaseClient::new(channel).lease_keep_alive(request).await?;
            let response = responses.get_mut().message().await?;
            let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
            Ok(Response::new((sent, response.ttl)))
        };
        while self.validity.holds() {
            run_down(&self.validity, self.ttl - self.ttl / RENEW_AFTER).await;
            let options = CallOptions::IDEMPOTENT.within(time_left(&self.validity));
            let message = LeaseKeepAliveRequest { id: self.id };
            match self.client.call(options, message, call).await {
                Ok((_, 0)) => return,
                Ok((sent, _)) => self.validity.renew(sent.into_std(), self.ttl),
                // No permission for the lease or its keys: retrying will not help.
                Err(Error::Refused { .. }) => run_down(&self.validity, Duration::ZERO).await,
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_suspend_ends_the_wait_for_the_end_of_a_lease() {
        const HOUR: Duration = Duration::from_hours(1);
        let validity = LeadershipLease::default();
        validity.renew(Instant::now().into_std(), HOUR);
        let mut ending = Box::pin(run_down(&validity, Duration::ZERO));
        assert!(
            tokio::time::timeout(Duration::ZERO, &mut ending)
                .await
                .is_err()
        );
        validity.simulate_suspend(HOUR);
        assert!(
            tokio::time::timeout(Duration::from_mins(1), ending)
                .await
                .is_ok()
        );
    }
}
