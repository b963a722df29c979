//! Moves that are due whatever the load: restoring the spread, and in a simulation, replacing lost replicas.

use super::FULL;
use super::model::{Model, Shift};
use super::scale::Scale;
use placement_model::constraints::{Candidate, Duty, Rank};
use placement_model::entity::Resources;
use std::cmp::Reverse;

impl Model<'_> {
    /// Moves replicas out of the failure domains and off the hosts that hold more of a shard than necessary.
    pub(super) fn restore_spread(&mut self) {
        for shard in 0..self.shards.len() as u32 {
            let is_healthy = self.snapshot.layout.shards[shard as usize].is_healthy;
            while is_healthy && let Some(shift) = self.spreading_move(shard) {
                self.apply(shift);
            }
            while is_healthy && let Some(shift) = self.host_move(shard) {
                self.apply(shift);
            }
        }
    }

    fn host_move(&self, shard: u32) -> Option<Shift> {
        let replicas = self.shards[shard as usize].replicas.iter().copied();
        let sharing = replicas.filter(|from| self.on_host(shard, *from, *from) > 0);
        let moves = sharing.filter_map(|from| {
            let beside = |broker| self.on_host(shard, broker, from);
            self.coolest_move(shard, from, |to| beside(to) < beside(from))
        });
        moves.min_by_key(|shift| self.leads(shard, shift.from))
    }

    fn spreading_move(&self, shard: u32) -> Option<Shift> {
        let class = self.class(shard);
        let domain = |node: u32| class.domains[node as usize];
        let replicas = self.shards[shard as usize].replicas.iter().copied();
        let crowded = replicas.filter(|it| self.in_domain(shard, domain(*it)) > class.per_domain);
        let from = crowded.min_by_key(|node| self.leads(shard, *node))?;
        self.coolest_move(shard, from, |to| domain(to) != domain(from))
    }

    /// Moves the leaderships and then the replicas off the brokers that are lost or draining, as the checkers would.
    pub(super) fn evacuate(&mut self) {
        self.elect();
        for from in 0..self.brokers.len() as u32 {
            if !self.broker(from).leaves {
                continue;
            }
            for shard in self.broker(from).hosted.clone() {
                let leader = self.shards[shard as usize].leader;
                if self.class(shard).is_assignment
                    || !leader.is_some_and(|leader| self.is_live(leader))
                {
                    continue;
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

    fn is_live(&self, broker: u32) -> bool {
        self.snapshot.layout.nodes[broker as usize].may_follow()
    }

    /// Replaces the leaders that leave or are outside their preferred zones, the heaviest first.
    pub(super) fn elect(&mut self) {
        let scale = Scale::new(self.snapshot.capacity);
        let misplaced = (0..).zip(&self.shards).filter_map(|(shard, row)| {
            let from = row.leader?;
            let class = self.class(shard);
            let load = self.load(shard);
            let added = if class.is_assignment {
                load.leader
            } else {
                load.leader - load.follower
            };
            let is_due = self.broker(from).leaves || !class.is_preferred[from as usize];
            is_due.then(|| {
                (
                    self.is_live(from),
                    Reverse(scale.utilization(added).peak()),
                    shard,
                    from,
                )
            })
        });
        let mut misplaced: Vec<_> = misplaced.collect();
        misplaced.sort_unstable();
        for (is_live, _, shard, from) in misplaced {
            let Some((rank, shift)) = self.successor(shard, from) else {
                continue;
            };
            let is_better = self.broker(from).leaves || !rank.is_outside_zones;
            if !is_live || is_better && !rank.is_last_resort && !rank.lacks_room {
                self.apply(shift);
            }
        }
    }

    /// The broker that an election would choose.
    fn successor(&self, shard: u32, from: u32) -> Option<(Rank, Shift)> {
        let layout = &self.snapshot.layout;
        let options = &layout.classes[layout.shards[shard as usize].class as usize].options;
        let is_transfer = !options.is_assignment();
        let brokers = if is_transfer {
            self.shards[shard as usize].replicas.clone()
        } else {
            (0..self.brokers.len() as u32).collect()
        };
        let ranked = brokers.into_iter().filter_map(|to| {
            let shift = Shift {
                shard,
                from,
                to,
                is_transfer,
            };
            let mut candidate = Candidate::new(&layout.nodes[to as usize], &options.rules);
            candidate.spare = self.broker(to).spare;
            candidate.relation.leads = to == from;
            candidate.relation.lags = !self.is_in_sync(shard, to);
            let mut rank = candidate.rank(Duty::leading(options), self.broker(to).leaders)?;
            rank.lacks_room = !self.has_memory_for(shift, &Resources::ZERO);
            rank.utilization = self.target_peak(shift);
            Some((rank, shift))
        });
        ranked.min_by_key(|(rank, _)| *rank)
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
        if self.is_blind(shift) {
            return FULL;
        }
        let [_, used] = self.used_after(shift);
        self.broker(shift.to).raised(used).peak()
    }
}
