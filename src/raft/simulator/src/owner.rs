//! A lease owner: obtains a lease, attaches keys, renews it for a while, then revokes or abandons it. It relies on each
//! promised TTL, counted from when it sent the request.

use crate::model::Change;
use crate::ops::OpResult;
use crate::queue::{MILLI, Micros};
use crate::workload::{Request, key};
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use state_machine::lease::TimeToLive;
use state_machine::machine::Reply;
use test_random::Random;

/// Lease time runs this many times faster than simulated time, because a lease's life takes minutes and a run lasts
/// one.
pub(crate) const LEASE_SPEED: u64 = 40;
/// TTLs in seconds: shorter than an election, longer than one, and long enough to be checkpointed.
const TTLS: [i64; 3] = [20, 60, 240];
/// Size of each owner's range of lease ids.
const LEASES_MAX: i64 = 1 << 20;

/// A client that holds one lease at a time and makes one request at a time.
#[derive(Debug)]
pub(crate) struct Owner {
    rng: Random,
    keys: u64,
    number: i64,
    leases: i64,
    held: Option<HeldLease>,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    id: i64,
    seconds: i64,
}

/// A guarantee that the lease lasts this long from the time of the request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    pub(crate) lease: i64,
    pub(crate) lasts: Micros,
}

impl Owner {
    pub(crate) fn new(number: usize, keys: u64, rng: Random) -> Owner {
        Owner {
            rng,
            keys,
            number: i64::try_from(number).unwrap_or(0),
            leases: 0,
            held: None,
        }
    }

    pub(crate) fn rng(&mut self) -> &mut Random {
        &mut self.rng
    }

    /// The lease that it is keeping alive.
    pub(crate) fn lease(&self) -> Option<i64> {
        self.held.map(|held| held.id)
    }

    /// The next request. `unique` makes its written value distinct.
    pub(crate) fn request(&mut self, unique: u64) -> Request {
        let Some(HeldLease { id, .. }) = self.held else {
            self.leases += 1;
            return Request::Write(Change::Grant(LeaseGrantRequest {
                ttl: *self.rng.pick(&TTLS),
                id: self.number * LEASES_MAX + self.leases,
            }));
        };
        match self.rng.below(100) {
            0..=24 => Request::Write(Change::Put(PutRequest {
                key: key(self.rng.below(self.keys)),
                value: format!("value {unique}").into(),
                lease: id,
                ..PutRequest::default()
            })),
            25..=29 => {
                self.held = None;
                Request::Write(Change::Revoke(LeaseRevokeRequest { id }))
            }
            _ => Request::Renew(id),
        }
    }

    /// Handles a result and returns the guarantee it gives, if any.
    pub(crate) fn learn(&mut self, request: &Request, result: &OpResult) -> Option<Promise> {
        match (request, result) {
            (
                _,
                OpResult::Written {
                    reply: Reply::LeaseGrant(Ok(granted)),
                    ..
                },
            ) => {
                let (id, seconds) = (granted.id, granted.ttl);
                self.held = Some(HeldLease { id, seconds });
            }
            (Request::Renew(_), OpResult::Renewed(TimeToLive::Live { .. })) => {}
            (Request::Renew(_), OpResult::Renewed(_)) => self.held = None,
            _ => return None,
        }
        let held = self.held?;
        Some(Promise {
            lease: held.id,
            lasts: lasts(held.seconds),
        })
    }

    /// Delay until the next request: usually within the TTL, sometimes too late. Occasionally abandons the lease.
    pub(crate) fn pause(&mut self) -> Micros {
        let Some(held) = self.held else {
            return self.rng.exponential(500 * MILLI);
        };
        if self.rng.chance(60) {
            self.held = None;
            return self.rng.exponential(500 * MILLI);
        }
        let third = lasts(held.seconds) / 3;
        third + self.rng.below(2 * third)
    }
}

/// Converts lease seconds to simulated time.
fn lasts(seconds: i64) -> Micros {
    seconds.unsigned_abs() * 1000 * MILLI / LEASE_SPEED
}
