//! Proof of Raft leadership for broker leases. Heartbeats are acknowledged from the latest proof, so they wait neither
//! for other members nor for writes.
//!
//! Any later leader is elected after the proof's confirmation round began, and gives every broker a full lease from its
//! election. A lease is therefore safe if it counts from the start of that round: the granted lease is the configured
//! lease minus the age of the proof.

use super::{Controller, millis};
use controller::Host;
use controller::liveness::STALL_MS;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Proof renewals per lease period. The age of the proof is subtracted from every lease.
const PROOFS_PER_LEASE: u32 = 40;
/// A proof is usable up to an age of `lease / AGE_DIVISOR`. After that, heartbeats wait for a new one.
const AGE_DIVISOR: u64 = 8;

/// A round in which a quorum confirmed this member as leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Proof {
    /// The leader's term.
    term: u64,
    /// When the round began.
    started: Clocks,
}

/// One moment on two clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Clocks {
    /// The monotonic clock, which stops while the machine is suspended.
    pub(super) monotonic_ms: u64,
    /// The wall clock, which may jump.
    pub(super) wall_ms: u64,
}

impl Proof {
    /// Returns the age in milliseconds; `None` if the proof is too old or from another term.
    fn age(&self, term: u64, now: Clocks, lease_ms: u64) -> Option<u64> {
        // Take the larger age, so that a faulty clock can only shorten the lease.
        let monotonic = now.monotonic_ms.saturating_sub(self.started.monotonic_ms);
        let wall = now.wall_ms.saturating_sub(self.started.wall_ms);
        let age = monotonic.max(wall);
        (self.term == term && age <= lease_ms / AGE_DIVISOR).then_some(age)
    }
}

/// Renews the proof while this member is the leader, and otherwise checks its [freshness](super::freshness). Also ticks
/// the sessions' stall detection. Runs until `stop` is cancelled.
pub fn run_proof_renewal(
    controller: Arc<Controller>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), !>> {
    Box::pin(async move {
        // A separate loop: a renewal can block on other members while this one still receives heartbeats.
        let ticking = async {
            loop {
                tokio::time::sleep(Duration::from_millis(STALL_MS / 6)).await;
                controller.core.tick();
            }
        };
        let renewing = async {
            loop {
                tokio::time::sleep(controller.lease / PROOFS_PER_LEASE).await;
                if let Some(term) = controller.core.tracking_term() {
                    // The next iteration retries a failure. Meanwhile heartbeats renew the proof themselves.
                    let _ = timeout(controller.lease, controller.renew_proof(term)).await;
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            ended = ticking => ended,
            ended = renewing => ended,
            ended = controller.check_freshness() => ended,
        }
    })
}

impl Controller {
    /// Ensures that leadership in `term` is proven, and returns the milliseconds to subtract from the leases of
    /// heartbeats that have just arrived.
    pub(super) async fn proof_age(&self, term: u64) -> Result<u64, consensus::ReadError> {
        let lease_ms = millis(self.lease);
        let proof = *self.proof.lock();
        let age = proof.and_then(|proof| proof.age(term, self.clocks(), lease_ms));
        match age {
            Some(age) if self.leads_in(term) => Ok(age),
            // This round starts after the heartbeats arrived, so they get the full lease.
            _ => self.renew_proof(term).await.map(|()| 0),
        }
    }

    async fn renew_proof(&self, term: u64) -> Result<(), consensus::ReadError> {
        let started = self.clocks();
        self.confirm_leadership(term).await?;
        let proof = Proof { term, started };
        let mut newest = self.proof.lock();
        // Concurrent rounds can finish out of order.
        let is_newer = |known: Proof| {
            (known.term, known.started.monotonic_ms) < (proof.term, proof.started.monotonic_ms)
        };
        if newest.is_none_or(is_newer) {
            *newest = Some(proof);
        }
        Ok(())
    }

    fn clocks(&self) -> Clocks {
        Clocks {
            monotonic_ms: self.core.host.now_ms(),
            wall_ms: self.handle.wall_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_age_uses_the_older_clock_and_requires_the_same_term() {
        let at = |monotonic_ms, wall_ms| Clocks {
            monotonic_ms,
            wall_ms,
        };
        let proof = Proof {
            term: 3,
            started: at(1_000, 50_000),
        };
        for (term, now, expected) in [
            (3, at(1_000, 50_000), Some(0)),
            (3, at(1_070, 50_070), Some(70)),
            // The machine was suspended, which stopped the monotonic clock.
            (3, at(1_001, 60_000), None),
            (3, at(1_001, 50_200), Some(200)),
            // The wall clock was set back.
            (3, at(1_070, 10), Some(70)),
            (3, at(2_000, 10), None),
            (3, at(1_376, 50_376), None),
            (4, at(1_000, 50_000), None),
        ] {
            assert_eq!(proof.age(term, now, 3_000), expected, "{term} {now:?}");
        }
    }
}
