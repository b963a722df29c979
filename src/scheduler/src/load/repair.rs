//! Moves that are due whatever the load: restoring the spread, and in a simulation, replacing lost replicas.

use super::model::{Model, Shift};

impl Model<'_> {
    /// Moves replicas out of the failure domains that hold more of a shard than necessary.
    pub(super) fn restore_spread(&mut self) {
        for shard in 0..self.shards.len() as u32 {
            let is_healthy = self.snapshot.layout.shards[shard as usize].is_healthy;
            while is_healthy && let Some(shift) = self.spreading_move(shard) {
                self.apply(shift);
            }
        }
    }

    fn spreading_move(&self, shard: u32) -> Option<Shift> {
        let class = self.class(shard);
        let domain = |node: u32| class.domains[node as usize];
        let replicas = self.shards[shard as usize].replicas.iter().copied();
        let crowded = replicas.filter(|it| self.in_domain(shard, domain(*it)) > class.per_domain);
        let from = crowded.min_by_key(|node| self.leads(shard, *node))?;
        self.coolest_move(shard, from, |to| domain(to) != domain(from))
    }

    /// Moves the leaderships and replicas off the brokers that are lost or draining, as the checkers would.
    pub(super) fn evacuate(&mut self) {
        for from in 0..self.brokers.len() as u32 {
            if !self.broker(from).leaves {
                continue;
            }
            for shard in self.broker(from).hosted.clone() {
                if let Some(shift) = self.failover(shard, from) {
                    self.apply(shift);
                }
                let moved = [false, true].into_iter().find_map(|may_crowd| {
                    self.may_crowd = may_crowd;
                    self.coolest_move(shard, from, |_| true)
                });
                self.may_crowd = false;
                if let Some(shift) = moved {
                    self.apply(shift);
                }
            }
        }
    }

    fn failover(&self, shard: u32, from: u32) -> Option<Shift> {
        let replicas = self.shards[shard as usize].replicas.iter().copied();
        let successors = replicas.filter(|to| self.leads(shard, from) && self.broker(*to).may_lead);
        let shifts = successors.map(|to| Shift {
            shard,
            from,
            to,
            is_transfer: true,
        });
        shifts.min_by_key(|shift| self.target_peak(*shift))
    }

    /// The allowed replica move that leaves its target with the lowest utilization.
    fn coolest_move(&self, shard: u32, from: u32, fits: impl Fn(u32) -> bool) -> Option<Shift> {
        let shifts = self.members().filter(|to| fits(*to)).map(|to| Shift {
            shard,
            from,
            to,
            is_transfer: false,
        });
        let allowed = shifts.filter(|shift| self.allows(*shift));
        // Without load, the broker with the fewest replicas.
        allowed.min_by_key(|it| (self.target_peak(*it), self.broker(it.to).hosted.len()))
    }

    fn target_peak(&self, shift: Shift) -> u64 {
        let [_, used] = self.used_after(shift);
        self.broker(shift.to).raised(used).peak()
    }
}
