//! Admits the connections of the gRPC listener, so that no other client can keep a broker from its lease.
//!
//! Only its requests show who has opened a connection. So one beyond the limits is accepted into a reserve, in which it
//! serves only what a broker needs. Once it has carried a broker's request, it stays. Otherwise it waits for a regular
//! permit, and is closed if the reserve runs out first.

use super::rpc::Rpc;
use config::LimitsConfig;
use replica::guests::{ConnectionLimiter, ConnectionPermit};
use state::auth::{ClusterAccess, Rule};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

/// How long another client's request waits for its connection to get a regular permit.
const PERMIT_WAIT: Duration = Duration::from_secs(1);
/// The time in which a connection beyond the limit of its address must carry a broker's request.
const PROOF_TIME: Duration = Duration::from_secs(2);

/// The limits of the listener, and the connections in its reserve.
pub(super) struct Admission {
    permits: Permits,
    addresses: Arc<ConnectionLimiter>,
    /// The connections of the reserve that may still be waiting, oldest first.
    waiting: VecDeque<Weak<Standby>>,
}

/// The permits for connections; cheap to clone.
#[derive(Clone)]
pub(super) struct Permits {
    regular: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
}

/// What one open connection holds.
pub(super) struct Seat {
    permit: OwnedSemaphorePermit,
    regular: Arc<Semaphore>,
    /// `None` for a connection beyond the limit of its address.
    address: Option<ConnectionPermit>,
    /// Set for a connection that was accepted into the reserve.
    pub(super) standby: Option<Arc<Standby>>,
}

/// The state of a connection that was accepted into the reserve.
pub(super) struct Standby(watch::Sender<Standing>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Waiting,
    /// The connection has carried a broker's request, or has got a regular permit.
    Admitted,
    Evicted,
}

impl Permits {
    /// Waits for a regular permit or one of the reserve. Cancel-safe.
    pub(super) async fn acquire(self) -> OwnedSemaphorePermit {
        let permit = tokio::select! {
            biased;
            permit = self.regular.acquire_owned() => permit,
            permit = self.reserve.acquire_owned() => permit,
        };
        permit.expect("the semaphores are never closed")
    }
}

impl Admission {
    pub(super) fn new(limits: &LimitsConfig) -> Admission {
        Admission {
            permits: Permits {
                regular: Arc::new(Semaphore::new(limits.connections_max)),
                reserve: Arc::new(Semaphore::new(limits.connections_reserved)),
            },
            addresses: ConnectionLimiter::new(usize::MAX, limits.connections_per_address_max),
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn permits(&self) -> Permits {
        self.permits.clone()
    }

    /// Seats a connection that was accepted with `permit`. `None` if its address and the reserve are both full.
    pub(super) fn admit(&mut self, peer: IpAddr, permit: OwnedSemaphorePermit) -> Option<Seat> {
        let Permits { regular, reserve } = self.permits();
        let address = self.addresses.enter(peer).ok();
        let wanted = if address.is_some() {
            &regular
        } else {
            &reserve
        };
        let permit = if Arc::ptr_eq(permit.semaphore(), wanted) {
            permit
        } else {
            let exchanged = Arc::clone(wanted).try_acquire_owned().ok();
            exchanged.or(address.is_some().then_some(permit))?
        };
        let standby = Arc::ptr_eq(permit.semaphore(), &reserve).then(|| self.enqueue());
        Some(Seat {
            permit,
            regular,
            address,
            standby,
        })
    }

    /// Adds a connection to the reserve, and makes room for the next one.
    fn enqueue(&mut self) -> Arc<Standby> {
        let is_waiting = |standby: &Standby| *standby.0.borrow() == Standing::Waiting;
        self.waiting
            .retain(|known| known.upgrade().is_some_and(|standby| is_waiting(&standby)));
        if self.permits.reserve.available_permits() == 0
            && let Some(oldest) = self.waiting.pop_front().and_then(|oldest| oldest.upgrade())
        {
            oldest.leave_waiting(Standing::Evicted);
        }
        let standby = Arc::new(Standby(watch::Sender::new(Standing::Waiting)));
        self.waiting.push_back(Arc::downgrade(&standby));
        standby
    }
}

impl Seat {
    /// Exchanges a permit of the reserve for a regular one when that is free. Returns only if the connection is to be
    /// closed.
    pub(super) async fn evicted(&mut self) {
        if let Some(standby) = self.standby.clone() {
            let promoted = async {
                if self.address.is_none() {
                    sleep(PROOF_TIME).await;
                    standby.leave_waiting(Standing::Evicted);
                } else if let Ok(permit) = Arc::clone(&self.regular).acquire_owned().await {
                    self.permit = permit;
                    standby.leave_waiting(Standing::Admitted);
                }
                std::future::pending().await
            };
            tokio::select! {
                () = promoted => {}
                () = standby.reaches(Standing::Evicted) => {}
            }
            return;
        }
        std::future::pending().await
    }
}

impl Standby {
    fn leave_waiting(&self, next: Standing) {
        self.0.send_if_modified(|standing| {
            let is_waiting = *standing == Standing::Waiting;
            if is_waiting {
                *standing = next;
            }
            is_waiting
        });
    }

    async fn reaches(&self, wanted: Standing) {
        let _ = self
            .0
            .subscribe()
            .wait_for(|standing| *standing == wanted)
            .await;
    }

    /// Whether a request for `path` is served at once. That of a broker admits the connection.
    pub(super) fn serves(&self, path: &str) -> bool {
        let rpc = Rpc::from_path(path);
        if rpc.is_some_and(|rpc| {
            rpc == Rpc::WatchCluster || rpc.rule() == Rule::Cluster(ClusterAccess::Broker)
        }) {
            self.leave_waiting(Standing::Admitted);
        }
        // A broker begins with these.
        matches!(rpc, Some(Rpc::Authenticate | Rpc::GetApiLevel))
            || *self.0.borrow() == Standing::Admitted
    }

    /// Waits briefly for the connection to be admitted, and returns whether it is.
    pub(super) async fn is_soon_admitted(&self) -> bool {
        timeout(PERMIT_WAIT, self.reaches(Standing::Admitted))
            .await
            .is_ok()
    }
}
