//! A connection in the brokers' reserve: which of its requests are served, and which wait for a regular permit.

use super::LOG_TARGET;
use super::rpc::Rpc;
use crate::error::ServiceError;
use crate::raft::{Caller, Deadline};
use crate::tls::warnings::Warnings;
use http::HeaderMap;
use state_machine::auth::{ClusterAccess, Rule};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long a request without a deadline waits for a regular permit.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// How long before its deadline a waiting request is refused, so that its client learns the cause and the outcome.
const REFUSAL_LEAD: Duration = Duration::from_millis(100);
/// The lead is at most this fraction of the request's time.
const REFUSAL_LEAD_DIVISOR: u32 = 10;
/// How long an evicted connection stays open at most for its waiting requests to be refused.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);
/// The time in which those refusals are written to the socket.
const FLUSH_TIME: Duration = Duration::from_millis(10);

/// The state of a connection that was accepted into the reserve.
pub(super) struct Standby {
    /// Each waiting request has a receiver.
    standing: watch::Sender<Standing>,
    draining: CancellationToken,
    excess: Excess,
}

/// Why a connection is in the reserve, for the warning about its refused requests.
pub(super) struct Excess {
    pub(super) peer: IpAddr,
    /// The name of the setting that the connection exceeds.
    pub(super) limit: &'static str,
    /// Shared by all connections of the listener.
    pub(super) warnings: Arc<Warnings>,
}

impl Excess {
    fn warn(&self) {
        let Excess {
            peer,
            limit,
            warnings,
        } = self;
        let describe = || format!("refused a request from {peer}: {limit} is used up");
        if let Some(text) = warnings.refused(limit, Instant::now(), describe) {
            log::warn!(target: LOG_TARGET, "{text}");
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// The connection has carried only the requests with which a broker begins.
    Unproven,
    /// The connection has carried another request, so it is probably no broker's.
    Waiting,
    /// The connection has carried a request with `broker` access, or has got a regular permit.
    Admitted,
    Evicted,
}

/// What becomes of a request on a connection in the reserve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Served,
    /// Brokers make such requests, so the caller's access decides: see [`Standby::examine`].
    Examined,
    /// The request waits for a regular permit.
    Held,
}

impl Standing {
    pub(super) fn is_decided(self) -> bool {
        matches!(self, Standing::Admitted | Standing::Evicted)
    }
}

impl Standby {
    /// Requests stop waiting once `draining` is cancelled.
    pub(super) fn new(draining: CancellationToken, excess: Excess) -> Standby {
        Standby {
            standing: watch::Sender::new(Standing::Unproven),
            draining,
            excess,
        }
    }

    pub(super) fn standing(&self) -> Standing {
        *self.standing.borrow()
    }

    /// Has no effect on a connection that is admitted or evicted.
    pub(super) fn advance(&self, next: Standing) {
        self.standing.send_if_modified(|standing| {
            let changes = !standing.is_decided() && *standing != next;
            if changes {
                *standing = next;
            }
            changes
        });
    }

    /// Waits until the connection is admitted or evicted, and returns which. Cancel-safe.
    pub(super) async fn decision(&self) -> Standing {
        let mut changes = self.standing.subscribe();
        let decided = changes.wait_for(|standing| standing.is_decided()).await;
        decided.map_or(Standing::Evicted, |standing| *standing)
    }

    /// Waits until an evicted connection has refused its waiting requests. Closing it earlier would leave their
    /// outcome unknown.
    pub(super) async fn refusals_sent(&self) {
        let _ = timeout(REFUSAL_TIME_MAX, self.standing.closed()).await;
        sleep(FLUSH_TIME).await;
    }

    /// Notes a request for `path`, and decides on it.
    pub(super) fn receive(&self, path: &str) -> Treatment {
        match (self.standing(), Rpc::from_path(path)) {
            (Standing::Admitted, _) => Treatment::Served,
            (Standing::Evicted, _) => Treatment::Held,
            // A broker begins with these.
            (_, Some(Rpc::Authenticate | Rpc::GetApiLevel)) => Treatment::Served,
            (_, Some(rpc)) if rpc.rule() == Rule::Cluster(ClusterAccess::Broker) => {
                Treatment::Examined
            }
            (_, rpc) => {
                self.advance(Standing::Waiting);
                if rpc == Some(Rpc::WatchCluster) {
                    Treatment::Examined
                } else {
                    Treatment::Held
                }
            }
        }
    }

    /// Holds the request of a caller that has `broker` access to no cluster. That of another caller proceeds, and
    /// admits the connection if the caller acts as a broker of the cluster that the request names.
    ///
    /// # Errors
    /// As [`Standby::hold`].
    pub(super) async fn examine(
        self: Arc<Self>,
        caller: &Caller,
        headers: &HeaderMap,
    ) -> Result<(), ServiceError> {
        if !caller.may_be_broker() {
            return self.hold(headers).await;
        }
        caller.on_acting_as_broker(move || self.advance(Standing::Admitted));
        Ok(())
    }

    /// Holds a request until the connection is admitted.
    ///
    /// # Errors
    /// If the request's deadline, an eviction or a shutdown comes first.
    pub(super) async fn hold(&self, headers: &HeaderMap) -> Result<(), ServiceError> {
        let time = Deadline::of_headers(headers, WAIT_MAX)
            .at()
            .saturating_duration_since(Instant::now());
        let deadline = Deadline::after(time - REFUSAL_LEAD.min(time / REFUSAL_LEAD_DIVISOR));
        match deadline.within(&self.draining, self.decision()).await {
            Ok(Standing::Admitted) => Ok(()),
            _ => {
                if !self.draining.is_cancelled() {
                    self.excess.warn();
                }
                Err(ServiceError::TooManyConnections)
            }
        }
    }
}
