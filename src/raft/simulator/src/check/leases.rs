//! Lease invariants: no lease expires before the deadline promised to its owner, and none is renewed after it has
//! ended. The model covers checkpoints and ignores expiries from deposed leaders.

use super::Checker;
use crate::owner::Promise;
use crate::queue::Micros;
use std::collections::BTreeMap;

/// The deadlines promised to owners, and the times at which leases expired.
#[derive(Debug, Default)]
pub(super) struct Promises {
    until: BTreeMap<i64, Micros>,
    ended: BTreeMap<i64, Micros>,
}

const RULE: &str = "a lease never expires before its promised deadline";

impl Checker {
    /// Records a grant or renewal that was requested at time `requested`.
    pub(crate) fn promised(&mut self, promise: Promise, requested: Micros) {
        let (lease, until) = (promise.lease, requested + promise.lasts);
        let ended = self.promises.ended.get(&lease).copied();
        self.require(ended.is_none_or(|ended| ended >= until), RULE, || {
            format!("lease {lease} was promised until {until}, but expired at {ended:?}")
        });
        let known = self.promises.until.entry(lease).or_default();
        *known = until.max(*known);
    }

    /// The time until which a lease is guaranteed.
    pub(super) fn promised_until(&self, lease: i64) -> Micros {
        self.promises.until.get(&lease).copied().unwrap_or(0)
    }

    /// Checks and records expired leases.
    pub(super) fn ended(&mut self, leases: &[i64], now: Micros) {
        for lease in leases {
            let until = self.promises.until.get(lease).copied().unwrap_or(0);
            self.require(now >= until, RULE, || {
                format!("lease {lease} was promised until {until}")
            });
            self.promises.ended.insert(*lease, now);
        }
    }

    /// Checks the remaining time that a new leader assigns to a lease.
    pub(crate) fn lease_taken_over(
        &mut self,
        (node, lease): (u64, i64),
        remaining_ms: u64,
        slack_ms: u64,
    ) {
        let checkpoint = self.committed.model.leases.checkpoint_of(lease);
        let is_kept = checkpoint.is_none_or(|checkpoint| remaining_ms <= checkpoint + slack_ms);
        self.require(is_kept, "a new leader honors lease checkpoints", || {
            format!(
                "node {node} gives lease {lease} {remaining_ms} ms, the checkpoint is \
                 {checkpoint:?}"
            )
        });
    }

    /// Whether the committed log has granted a lease, and not ended it.
    pub(crate) fn has_lease(&self, lease: i64) -> bool {
        self.committed.model.leases.lives(lease)
    }

    /// Checks a successful renewal of a lease that `had_ended` when the request arrived, or not.
    pub(crate) fn renewed(&mut self, lease: i64, had_ended: bool) {
        self.require(
            !had_ended,
            "a lease is not renewed after it has ended",
            || format!("lease {lease}"),
        );
    }

    /// Whether every lease has ended.
    pub(crate) fn has_no_lease(&self) -> bool {
        self.committed.model.leases.is_empty()
    }
}
