//! Judges a pool by what its jobs really do.

use super::world::LONG_RUN_SECONDS;
use super::{Checked, Fault, World};
use crate::tests::fleet::CLUSTER;
use placement_model::entity::*;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Two cooldowns, and the warm-ups after them.
const SETTLE_SECONDS: u64 = 1_500;
/// Longer than a cooldown.
const QUIET_SECONDS: u64 = 700;
/// For each shard that a disturbance touches, and once more.
const INTERRUPTIONS_MAX: usize = 4;

/// One of the places that a worker's cap allows.
type Place = (BrokerId, u32);

impl World {
    pub(super) fn check_blame(&self) -> Checked {
        for worker in self.fleet.machines.keys().copied() {
            ensure!(
                !self.is_sound(worker) || self.fleet.broker(worker).suspicion.is_none(),
                "unfair blame: worker {worker}"
            );
        }
        Ok(())
    }

    pub(super) fn settle(&mut self, touched: usize) -> Checked {
        self.run(SETTLE_SECONDS)?;
        let count = std::mem::take(&mut self.interruptions).len();
        ensure!(
            count <= INTERRUPTIONS_MAX * (touched + 1),
            "too many moves: {count} for {touched} shards"
        );
        self.run(QUIET_SECONDS)?;
        ensure!(
            self.interruptions.is_empty(),
            "no rest: {:?}",
            self.interruptions[0]
        );
        self.check_status()?;
        self.check_matching()?;
        self.check_employment()?;
        self.fleet.moved.clear();
        Ok(())
    }

    /// Health names the jobs that keep failing, and no others.
    fn check_status(&self) -> Checked {
        let runs = self.fleet.core.readiness(CLUSTER).expect("it leads").runs;
        for (shard, worker) in self.owners() {
            let fails = self.fault_of(shard, worker).is_some();
            ensure!(
                runs.unstable.contains_key(&shard) == fails,
                "false status: shard {shard} fails: {fails}"
            );
        }
        ensure!(
            runs.blamed.iter().all(|worker| !self.is_sound(*worker)),
            "unfair blame: {:?}",
            runs.blamed
        );
        Ok(())
    }

    fn priority(&self, shard: ShardId) -> u8 {
        self.fleet
            .state
            .group(shard.group)
            .expect("a group")
            .policy
            .priority
    }

    /// The workers without a fault that may own a shard.
    fn workers_for(&self, shard: ShardId) -> impl Iterator<Item = BrokerId> {
        self.fleet.machines.keys().copied().filter(move |worker| {
            self.fleet.serves(*worker)
                && self.is_sound(*worker)
                && self
                    .fleet
                    .state
                    .options(shard.group)
                    .rules
                    .allows(&self.fleet.broker(*worker).labels)
        })
    }

    /// Kuhn's algorithm. Taking the shards by priority gives the best count for each.
    fn check_matching(&self) -> Checked {
        let mut shards = Vec::from_iter(self.fleet.loads.keys().copied());
        shards.sort_by_key(|shard| Reverse(self.priority(*shard)));
        let mut matching = BTreeMap::new();
        shards.retain(|shard| self.augment(*shard, &mut matching, &mut BTreeSet::new()));
        let best = Vec::from_iter(shards.iter().map(|shard| self.priority(*shard)));
        // A job that fails everywhere needs a slot to recover in, and one that fails slowly is only reported.
        let works = |fault: Fault| fault.worker.is_none() || fault.uptime >= LONG_RUN_SECONDS;
        let working = self
            .owners()
            .filter(|(shard, worker)| self.fault_of(*shard, *worker).is_none_or(works));
        let mut running = Vec::from_iter(working.map(|(shard, _)| self.priority(shard)));
        running.sort_by_key(|priority| Reverse(*priority));
        ensure!(
            running >= best,
            "needless wait: the priorities {running:?} run, and {best:?} could"
        );
        Ok(())
    }

    fn augment(
        &self,
        shard: ShardId,
        matching: &mut BTreeMap<Place, ShardId>,
        tried: &mut BTreeSet<Place>,
    ) -> bool {
        for worker in self.workers_for(shard) {
            for place in (0..self.fleet.broker(worker).caps.replicas.unwrap_or(u32::MAX))
                .map(|number| (worker, number))
            {
                if tried.insert(place)
                    && matching
                        .get(&place)
                        .copied()
                        .is_none_or(|other| self.augment(other, matching, tried))
                {
                    matching.insert(place, shard);
                    return true;
                }
            }
        }
        false
    }

    /// No sound worker is empty while another has three jobs that it could take. Counts are balanced for each set of
    /// rules by itself.
    fn check_employment(&self) -> Checked {
        let mut offers: BTreeMap<_, usize> = BTreeMap::new();
        for (shard, owner) in self
            .owners()
            .filter(|(shard, owner)| self.fault_of(*shard, *owner).is_none())
        {
            for empty in self
                .workers_for(shard)
                .filter(|worker| self.owners().all(|(_, busy)| busy != *worker))
            {
                let class = (self.millicores == 0).then(|| self.fleet.state.options(shard.group));
                *offers.entry((owner, empty, class)).or_default() += 1;
            }
        }
        ensure!(
            offers.values().all(|count| *count < 3),
            "an empty worker: {offers:?}"
        );
        Ok(())
    }
}
