//! Admits the connections of the gRPC listener, so that no other client can keep a broker from its lease.
//!
//! Only its requests show who has opened a connection. So one beyond the limits is accepted into a reserve, in which it
//! serves only what a broker needs. Once it has carried a request with `broker` access, it stays. Otherwise it waits
//! for a regular permit, and is closed if the reserve runs short first.

use super::standby::{Excess, Standby, Standing};
use crate::tls::warnings::Warnings;
use config::LimitsConfig;
use replica::guests::{ConnectionLimiter, ConnectionPermit};
use std::collections::VecDeque;
use std::future::pending;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The time in which a connection that cannot wait must carry a request with `broker` access.
const PROOF_TIME: Duration = Duration::from_secs(2);
/// The reserve runs short when at most this fraction of it is free. Evicted connections take a moment to close.
const SHORTAGE_DIVISOR: usize = 4;

/// The limits of the listener, and the connections in its reserve.
pub(super) struct Admission {
    permits: Permits,
    addresses: Arc<ConnectionLimiter>,
    /// The free places at which the reserve runs short.
    shortage: usize,
    /// The connections of the reserve that may still be undecided, oldest first.
    undecided: VecDeque<Weak<Standby>>,
    draining: CancellationToken,
    warnings: Arc<Warnings>,
}

/// The permits for connections; cheap to clone.
#[derive(Clone)]
pub(super) struct Permits {
    regular: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
}

/// The permits that one open connection holds.
pub(super) struct Seat {
    permit: OwnedSemaphorePermit,
    regular: Arc<Semaphore>,
    /// `None` for a connection beyond the limit of its address.
    address: Option<ConnectionPermit>,
    /// Set for a connection that was accepted into the reserve.
    pub(super) standby: Option<Arc<Standby>>,
    /// The connection has taken the last place of the reserve, and no other makes room.
    blocks_reserve: bool,
}

impl Permits {
    /// Waits for a permit of the reserve or a regular one. Cancel-safe.
    ///
    /// The listener keeps it until the next client arrives, which would withhold a regular one from those that wait.
    pub(super) async fn acquire(self) -> OwnedSemaphorePermit {
        let permit = tokio::select! {
            biased;
            permit = self.reserve.acquire_owned() => permit,
            permit = self.regular.acquire_owned() => permit,
        };
        permit.expect("the semaphores are never closed")
    }
}

impl Admission {
    pub(super) fn new(limits: &LimitsConfig, draining: CancellationToken) -> Admission {
        Admission {
            permits: Permits {
                regular: Arc::new(Semaphore::new(limits.connections_max)),
                reserve: Arc::new(Semaphore::new(limits.connections_reserved)),
            },
            addresses: ConnectionLimiter::new(usize::MAX, limits.connections_per_address_max),
            shortage: limits.connections_reserved / SHORTAGE_DIVISOR,
            undecided: VecDeque::new(),
            draining,
            warnings: Arc::default(),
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
        let is_reserved = Arc::ptr_eq(permit.semaphore(), &reserve);
        let blocks_reserve = is_reserved && !self.make_room();
        let limit = if address.is_some() {
            "limits.connections_max"
        } else {
            "limits.connections_per_address_max"
        };
        Some(Seat {
            permit,
            regular,
            address,
            standby: is_reserved.then(|| self.enqueue(peer, limit)),
            blocks_reserve,
        })
    }

    /// Evicts a connection if the reserve runs short, and returns whether the next one will find a place. A connection
    /// that may be a broker's in the middle of its login is evicted last.
    fn make_room(&mut self) -> bool {
        let free = self.permits.reserve.available_permits();
        self.undecided.retain(|known| {
            known
                .upgrade()
                .is_some_and(|standby| !standby.standing().is_decided())
        });
        if free > self.shortage {
            return true;
        }
        let oldest_first = || self.undecided.iter().filter_map(Weak::upgrade);
        let evicted = oldest_first()
            .find(|standby| standby.standing() == Standing::Waiting)
            .or_else(|| oldest_first().next().filter(|_| free == 0));
        if let Some(standby) = &evicted {
            standby.advance(Standing::Evicted);
        }
        free > 0 || evicted.is_some()
    }

    fn enqueue(&mut self, peer: IpAddr, limit: &'static str) -> Arc<Standby> {
        let warnings = Arc::clone(&self.warnings);
        let excess = Excess {
            peer,
            limit,
            warnings,
        };
        let standby = Arc::new(Standby::new(self.draining.clone(), excess));
        self.undecided.push_back(Arc::downgrade(&standby));
        standby
    }
}

impl Seat {
    pub(super) fn is_evicted(&self) -> bool {
        let standby = self.standby.as_ref();
        standby.is_some_and(|standby| standby.standing() == Standing::Evicted)
    }

    /// Exchanges a permit of the reserve for a regular one when that is free. Returns only if the connection is to be
    /// closed.
    pub(super) async fn evicted(&mut self) {
        let Some(standby) = self.standby.clone() else {
            return pending().await;
        };
        let (has_address, blocks_reserve) = (self.address.is_some(), self.blocks_reserve);
        let promotion = async {
            if has_address && let Ok(permit) = Arc::clone(&self.regular).acquire_owned().await {
                self.permit = permit;
                standby.advance(Standing::Admitted);
            }
            pending().await
        };
        let expiry = async {
            if !has_address || blocks_reserve {
                sleep(PROOF_TIME).await;
                standby.advance(Standing::Evicted);
            }
            pending().await
        };
        let eviction = async {
            if standby.decision().await == Standing::Admitted {
                pending::<()>().await;
            }
        };
        tokio::select! {
            () = promotion => {}
            () = expiry => {}
            () = eviction => {}
        }
        standby.refusals_sent().await;
    }
}
