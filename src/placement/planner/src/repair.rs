//! The mandatory phases of a plan: electing live leaders, restoring replica counts and rack spread, and draining nodes.

use super::assignment::NONE;
use super::eligibility::TargetQuery;
use super::motive::Motive;
use super::problem::Hold;
use super::run::Planning;

impl Planning<'_> {
    /// Moves leaderships off nodes that are down or draining, to the least loaded in-sync replica.
    pub(super) fn elect(&mut self) {
        for shard in self.to_repair.clone() {
            let leader = self.assignment.leader(shard);
            let serves = leader != NONE && self.assignment.node(leader).may_lead();
            if serves || self.assignment.hold(shard) == Hold::Busy {
                continue;
            }
            let down = leader == NONE || !self.assignment.node(leader).live;
            let leader_candidates = self.assignment.leader_candidates(shard);
            let fit =
                leader_candidates.filter(|node| down || self.assignment.node(*node).may_lead());
            let candidate = fit.min_by_key(|node| {
                let at = *node as usize;
                let leads = self.assignment.leads[at] + 1;
                let leaves = self.assignment.node(*node).leaves;
                (leaves, self.leader_targets[at].fill(leads))
            });
            let reason = match (leader, down) {
                (NONE, _) => Motive::Leaderless,
                (_, true) => Motive::LeaderDown,
                (_, false) => Motive::LeaderLeaves,
            };
            if let Some(candidate) = candidate {
                self.lead(shard, candidate, reason);
            }
        }
    }

    /// Brings every shard to its replica count, and replaces replicas on lost nodes.
    pub(super) fn repair_replica_counts(&mut self) {
        for shard in self.to_repair.clone() {
            if self.assignment.hold(shard) == Hold::Busy {
                continue;
            }
            self.trim(shard);
            for slot in self.assignment.slots(shard) {
                let node = self.assignment.at(slot);
                if node == NONE {
                    if (self.assignment.holders(shard).count() as u32)
                        < self.assignment.wanted(shard)
                    {
                        self.place_replica(slot, Motive::Missing);
                    }
                } else if self.assignment.node(node).leaves && !self.assignment.node(node).live {
                    self.place_replica(slot, Motive::Lost);
                }
            }
        }
    }

    /// Removes surplus replicas in this order: on nodes that are down, lagging, on draining nodes, in crowded racks, on
    /// the fullest nodes. The leader's goes last.
    fn trim(&mut self, shard: usize) {
        let wanted = self.assignment.wanted(shard) as usize;
        while self.assignment.holders(shard).count() > wanted {
            let most = self.assignment.limits.most(wanted as u32);
            let slots = self.assignment.slots(shard);
            let held = slots.filter(|slot| self.assignment.at(*slot) != NONE);
            let worst = held.max_by_key(|slot| {
                let at = self.assignment.at(*slot);
                let node = self.assignment.node(at);
                let crowded = self.assignment.in_rack(shard, node.rack) > most;
                let follows = self.assignment.leader(shard) != at;
                let fill = self.fills[at as usize];
                let lags = !self.assignment.in_sync(*slot);
                (follows, !node.live, lags, node.leaves, crowded, fill)
            });
            let Some(worst) = worst else { return };
            self.relocate(worst, NONE, Motive::Extra);
        }
    }

    /// Moves replicas out of racks that exceed the per-rack limit.
    pub(super) fn spread_racks(&mut self) {
        for shard in self.to_repair.clone() {
            let crowded = self.assignment.crowded(shard);
            if crowded == 0 || self.assignment.hold(shard) == Hold::Busy {
                continue;
            }
            for _ in 0..crowded {
                let Some(slot) = self.crowding_slot(shard) else {
                    break;
                };
                if !self.place_replica(slot, Motive::Crowded) {
                    break;
                }
            }
        }
    }

    /// The replica to move out of a crowded rack: preferably a follower, on the fullest node.
    fn crowding_slot(&self, shard: usize) -> Option<usize> {
        let most = self.assignment.limits.most(self.assignment.wanted(shard));
        let slots = self.assignment.slots(shard);
        let crowding_slot = slots.filter(|slot| {
            let at = self.assignment.at(*slot);
            at != NONE
                && !self.assignment.node(at).leaves
                && self
                    .assignment
                    .in_rack(shard, self.assignment.node(at).rack)
                    > most
        });
        crowding_slot.max_by_key(|slot| {
            let at = self.assignment.at(*slot);
            (self.assignment.leader(shard) != at, self.fills[at as usize])
        })
    }

    /// Moves all replicas off live draining nodes.
    pub(super) fn drain(&mut self) {
        for node in 0..self.assignment.problem.nodes.len() {
            let row = self.assignment.problem.nodes[node];
            if !row.leaves || !row.live {
                continue;
            }
            // Sort by shard, so the result does not depend on earlier moves.
            let mut slots = self.assignment.hosted(node).to_vec();
            slots.sort_unstable();
            for slot in slots {
                if self.is_free(slot as usize, false) {
                    self.place_replica(slot as usize, Motive::Drain);
                }
            }
        }
    }

    /// Finds a target for the replica of a slot, making room if necessary. Exceeds the rack limit only if the group
    /// allows it, and never for a move that is meant to restore the spread.
    fn place_replica(&mut self, slot: usize, reason: Motive) -> bool {
        let shard = self.assignment.owner(slot);
        let parts = matches!(reason, Motive::Crowded);
        for any_rack in [false, true] {
            if any_rack && (parts || self.assignment.strict(shard)) {
                break;
            }
            let query = TargetQuery {
                shard,
                from: None,
                any_rack,
            };
            let place = self.best(query).or_else(|| self.make_room(query));
            if let Some(to) = place {
                self.relocate(slot, to, reason);
                return true;
            }
        }
        false
    }
}
