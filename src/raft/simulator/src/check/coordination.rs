//! Coordination invariants as processes observe them: a name or lock has one holder, whose token exceeds all earlier
//! ones; ended owners own nothing; health changes exactly at its thresholds.

use super::Checker;
use crate::model::cluster_key;
use crate::queue::Micros;
use registry::entity::{Check, EntryKey, Health, Holder, Instance, Key, Owner, Purpose};
use registry::health::successes_needed;
use state_machine::registry::RegistryReader;
use std::collections::{BTreeMap, BTreeSet};
use storage::Applied;

/// The claims that processes believe they hold, and the health check streaks.
#[derive(Debug, Default)]
pub(super) struct RegistryObservations {
    holders: BTreeMap<EntryKey, Vec<HeldClaim>>,
    /// Leases that their owner has started to revoke.
    revoked: BTreeSet<i64>,
    streaks: BTreeMap<([u64; 3], EntryKey), Streak>,
}

#[derive(Debug)]
struct HeldClaim {
    holder: Holder,
    token: u64,
    /// The holder has started to release it.
    is_over: bool,
}

/// Consecutive equal health check results for one registration under one leader.
#[derive(Clone, Copy, Debug, Default)]
struct Streak {
    epoch: u64,
    is_good: bool,
    length: u32,
}

/// The result of one health check.
pub(crate) struct HealthCheckResult<'a> {
    /// Node, boot number and controller generation.
    pub(crate) generation: [u64; 3],
    pub(crate) place: &'a EntryKey,
    pub(crate) check: &'a Check,
    /// The instance as the leader knew it.
    pub(crate) instance: &'a Instance,
    pub(crate) is_good: bool,
    /// The health change that the leader derived, if any.
    pub(crate) found: Option<bool>,
}

impl Checker {
    /// Whether the owner can still rely on its lease.
    fn is_promised(&self, owner: Owner, now: Micros) -> bool {
        let Owner::Lease(lease) = owner else {
            return false;
        };
        now < self.promised_until(lease) && !self.observations.revoked.contains(&lease)
    }

    /// Records that a process was granted a name or lock.
    pub(crate) fn claim_granted(
        &mut self,
        (purpose, name): (Purpose, &str),
        (holder, token): (&Holder, u64),
        now: Micros,
    ) {
        if !self.is_promised(holder.owner, now) {
            return;
        }
        let place = cluster_key(Key::Claim(purpose, name.to_owned()));
        let mut known = self.observations.holders.remove(&place).unwrap_or_default();
        let others = known.iter().filter(|known| !known.holder.is(holder));
        let rival = others
            .clone()
            .find(|known| !known.is_over && self.is_promised(known.holder.owner, now));
        let rival = rival.map(|rival| format!("{rival:?}"));
        let newest = others.map(|known| known.token).max().unwrap_or(0);
        known.retain(|known| !known.holder.is(holder) || known.is_over);
        known.push(HeldClaim {
            holder: holder.clone(),
            token,
            is_over: false,
        });
        self.require(rival.is_none(), "a claim has one holder at a time", || {
            format!("{holder:?} has {place:?} with token {token}, and so has {rival:?}")
        });
        self.require(token > newest, "claim tokens increase", || {
            format!("{holder:?} has {place:?} with token {token}, {newest} was given before")
        });
        self.observations.holders.insert(place, known);
    }

    /// Records that a process is about to release a claim.
    pub(crate) fn claim_released(&mut self, purpose: Purpose, name: &str, holder: &Holder) {
        let place = cluster_key(Key::Claim(purpose, name.to_owned()));
        for belief in self.observations.holders.entry(place).or_default() {
            belief.is_over |= belief.holder.is(holder);
        }
    }

    /// Records that an owner is about to revoke its lease.
    pub(crate) fn lease_revoked(&mut self, lease: i64) {
        self.observations.revoked.insert(lease);
    }

    /// After a node applies a batch, checks that nothing in its registry belongs to an ended owner.
    pub(crate) fn coordinated(
        &mut self,
        node: usize,
        applied: Applied,
        published: &RegistryReader,
    ) {
        let known = &self.committed.model.coordination;
        let last_scan = &mut self.nodes[node].last_scan;
        let dead = published.read(|state| {
            let now = (state.revision(), applied.index);
            let is_same = |(revision, index)| revision == now.0 && !known.had_endings(index, now.1);
            if last_scan.replace(now).is_some_and(is_same) {
                return None;
            }
            let mut entries = state.entries();
            let is_dead = |owner: &Owner| known.had_ended(*owner, applied.index);
            let dead = entries.find(|(_, entry)| entry.owners().iter().any(is_dead));
            dead.map(|(place, entry)| format!("{place:?}: {entry:?}"))
        });
        self.require(dead.is_none(), "ended owners own nothing", || {
            format!("node {} at {applied:?}: {dead:?}", node + 1)
        });
    }

    /// Checks the leader's reaction to a health check result.
    pub(crate) fn health_checked(&mut self, result: &HealthCheckResult<'_>) {
        let key = (result.generation, result.place.clone());
        let streak = self.observations.streaks.entry(key).or_default();
        let goes_on = (streak.epoch, streak.is_good) == (result.instance.epoch, result.is_good);
        *streak = Streak {
            epoch: result.instance.epoch,
            is_good: result.is_good,
            length: if goes_on { streak.length + 1 } else { 1 },
        };
        let length = streak.length;
        let (is_other, needed) = if result.is_good {
            (
                result.instance.health != Health::Healthy,
                successes_needed(result.check, result.instance),
            )
        } else {
            (
                result.instance.health != Health::Unhealthy,
                u32::from(result.check.unhealthy_after),
            )
        };
        let due = (is_other && length >= needed).then_some(result.is_good);
        let found = result.found;
        self.require(found == due, "health changes at its thresholds", || {
            let instance = result.instance;
            format!(
                "{length} of {needed} checks imply {due:?}, the leader has {found:?} for \
                 {instance:?}"
            )
        });
    }

    /// Checks a node's registry against the model.
    pub(crate) fn compare_registry(&mut self, id: u64, published: &RegistryReader) {
        let expected = self.committed.model.coordination.registry();
        let equal = published.read(|state| state == expected);
        self.require(equal, "the registry matches the model", || {
            format!("node {id} differs")
        });
    }
}
