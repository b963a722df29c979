//! Whoever holds a lease: has it granted, attaches keys, renews it for a while, then gives it up with a word or
//! without. What it was told of its lease it believes until the time is over, counted from when it asked.

use crate::model::Change;
use crate::ops::Answer;
use crate::queue::{MILLI, Micros};
use crate::rng::Dice;
use crate::workload::{Request, key};
use placement_center::lease::Life;
use placement_center::machine::Reply;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};

/// Milliseconds that leases take to pass in one of the simulation: what a lease goes through takes minutes, and a run
/// has one.
pub(crate) const LEASE_SPEED: u64 = 40;
/// Seconds of leases: shorter than an election, longer, and so long that what is left of them is written down.
const LENGTHS: [i64; 3] = [20, 60, 240];
/// Leases that one owner may come to have.
const LEASES_MAX: i64 = 1 << 20;

/// An owner of one lease after the other, with one request at a time.
#[derive(Debug)]
pub(crate) struct Owner {
    dice: Dice,
    keys: u64,
    number: i64,
    leases: i64,
    held: Option<Held>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    id: i64,
    seconds: i64,
}

/// What an owner may count on: its lease lives for so long from when it asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    pub(crate) lease: i64,
    pub(crate) lasts: Micros,
}

impl Owner {
    pub(crate) fn new(number: usize, keys: u64, dice: Dice) -> Owner {
        Owner {
            dice,
            keys,
            number: i64::try_from(number).unwrap_or(0),
            leases: 0,
            held: None,
        }
    }

    pub(crate) fn dice(&mut self) -> &mut Dice {
        &mut self.dice
    }

    /// The lease that it keeps alive.
    pub(crate) fn lease(&self) -> Option<i64> {
        self.held.map(|held| held.id)
    }

    /// The next request; `unique` is part of what it writes.
    pub(crate) fn request(&mut self, unique: u64) -> Request {
        let Some(Held { id, .. }) = self.held else {
            self.leases += 1;
            return Request::Write(Change::Grant(LeaseGrantRequest {
                ttl: *self.dice.pick(&LENGTHS),
                id: self.number * LEASES_MAX + self.leases,
            }));
        };
        match self.dice.below(100) {
            0..=24 => Request::Write(Change::Put(PutRequest {
                key: key(self.dice.below(self.keys)),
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

    /// Learns from an answer, and whether it was promised something.
    pub(crate) fn learn(&mut self, request: &Request, answer: &Answer) -> Option<Promise> {
        match (request, answer) {
            (
                _,
                Answer::Written {
                    reply: Reply::LeaseGrant(Ok(granted)),
                    ..
                },
            ) => {
                let (id, seconds) = (granted.id, granted.ttl);
                self.held = Some(Held { id, seconds });
            }
            (Request::Renew(_), Answer::Renewed(Life::Live { .. })) => {}
            (Request::Renew(_), Answer::Renewed(_)) => self.held = None,
            _ => return None,
        }
        let held = self.held?;
        Some(Promise {
            lease: held.id,
            lasts: lasts(held.seconds),
        })
    }

    /// When it asks again: mostly in time for its lease, sometimes late, and now and then it forgets it.
    pub(crate) fn pause(&mut self) -> Micros {
        let Some(held) = self.held else {
            return self.dice.around(500 * MILLI);
        };
        if self.dice.chance(60) {
            self.held = None;
            return self.dice.around(500 * MILLI);
        }
        let third = lasts(held.seconds) / 3;
        third + self.dice.below(2 * third)
    }
}

/// How long that many seconds of a lease take here.
fn lasts(seconds: i64) -> Micros {
    seconds.unsigned_abs() * 1000 * MILLI / LEASE_SPEED
}
