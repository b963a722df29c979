//! The mandatory phases of a plan: electing live leaders, restoring replica counts and rack spread, and draining nodes.

use super::board::NONE;
use super::obstacle::Seeker;
use super::problem::Hold;
use super::reason::Reason;
use super::run::Run;

impl Run<'_> {
    /// Moves leaderships off nodes that are down or draining, to the least loaded in-sync replica.
    pub(super) fn elect(&mut self) {
        for shard in self.troubled.clone() {
            let leader = self.board.leader(shard);
            let serves = leader != NONE && self.board.node(leader).may_lead();
            if serves || self.board.hold(shard) == Hold::Busy {
                continue;
            }
            let down = leader == NONE || !self.board.node(leader).live;
            let successors = self.board.successors(shard);
            let fit = successors.filter(|node| down || self.board.node(*node).may_lead());
            let successor = fit.min_by_key(|node| {
                let at = *node as usize;
                let leads = self.board.leads[at] + 1;
                let leaves = self.board.node(*node).leaves;
                (leaves, self.leader_targets[at].fill(leads))
            });
            let reason = match (leader, down) {
                (NONE, _) => Reason::Leaderless,
                (_, true) => Reason::LeaderDown,
                (_, false) => Reason::LeaderLeaves,
            };
            if let Some(successor) = successor {
                self.lead(shard, successor, reason);
            }
        }
    }

    /// Brings every shard to its replica count, and replaces replicas on lost nodes.
    pub(super) fn complete(&mut self) {
        for shard in self.troubled.clone() {
            if self.board.hold(shard) == Hold::Busy {
                continue;
            }
            self.trim(shard);
            for slot in self.board.slots(shard) {
                let node = self.board.at(slot);
                if node == NONE {
                    if (self.board.holders(shard).count() as u32) < self.board.wanted(shard) {
                        self.place_replica(slot, Reason::Missing);
                    }
                } else if self.board.node(node).leaves && !self.board.node(node).live {
                    self.place_replica(slot, Reason::Lost);
                }
            }
        }
    }

    /// Removes surplus replicas in this order: on nodes that are down, lagging, on draining nodes, in crowded racks, on
    /// the fullest nodes. The leader's goes last.
    fn trim(&mut self, shard: usize) {
        let wanted = self.board.wanted(shard) as usize;
        while self.board.holders(shard).count() > wanted {
            let most = self.board.limits.most(wanted as u32);
            let slots = self.board.slots(shard);
            let held = slots.filter(|slot| self.board.at(*slot) != NONE);
            let worst = held.max_by_key(|slot| {
                let at = self.board.at(*slot);
                let node = self.board.node(at);
                let crowded = self.board.in_rack(shard, node.rack) > most;
                let follows = self.board.leader(shard) != at;
                let fill = self.fills[at as usize];
                let lags = !self.board.in_sync(*slot);
                (follows, !node.live, lags, node.leaves, crowded, fill)
            });
            let Some(worst) = worst else { return };
            self.relocate(worst, NONE, Reason::Extra);
        }
    }

    /// Moves replicas out of racks that exceed the per-rack limit.
    pub(super) fn part(&mut self) {
        for shard in self.troubled.clone() {
            let crowded = self.board.crowded(shard);
            if crowded == 0 || self.board.hold(shard) == Hold::Busy {
                continue;
            }
            for _ in 0..crowded {
                let Some(slot) = self.crowding_slot(shard) else {
                    break;
                };
                let rack = self.board.node(self.board.at(slot)).rack;
                if !self.place_replica(slot, Reason::Crowded { rack }) {
                    break;
                }
            }
        }
    }

    /// The replica to move out of a crowded rack: preferably a follower, on the fullest node.
    fn crowding_slot(&self, shard: usize) -> Option<usize> {
        let most = self.board.limits.most(self.board.wanted(shard));
        let slots = self.board.slots(shard);
        let crowding_slot = slots.filter(|slot| {
            let at = self.board.at(*slot);
            at != NONE
                && !self.board.node(at).leaves
                && self.board.in_rack(shard, self.board.node(at).rack) > most
        });
        crowding_slot.max_by_key(|slot| {
            let at = self.board.at(*slot);
            (self.board.leader(shard) != at, self.fills[at as usize])
        })
    }

    /// Moves all replicas off live draining nodes.
    pub(super) fn drain(&mut self) {
        for node in 0..self.board.problem.nodes.len() {
            let row = self.board.problem.nodes[node];
            if !row.leaves || !row.live {
                continue;
            }
            // Sort by shard, so the result does not depend on earlier moves.
            let mut slots = self.board.hosted(node).to_vec();
            slots.sort_unstable();
            for slot in slots {
                if self.is_free(slot as usize, false) {
                    self.place_replica(slot as usize, Reason::Drain);
                }
            }
        }
    }

    /// Finds a target for the replica of a slot, making room if necessary. Exceeds the rack limit only if the group
    /// allows it, and never for a move that is meant to restore the spread.
    fn place_replica(&mut self, slot: usize, reason: Reason) -> bool {
        let shard = self.board.owner(slot);
        let parts = matches!(reason, Reason::Crowded { .. });
        for any_rack in [false, true] {
            if any_rack && (parts || self.board.strict(shard)) {
                break;
            }
            let seeker = Seeker {
                shard,
                from: None,
                any_rack,
            };
            let place = self.best(seeker).or_else(|| self.make_room(seeker));
            if let Some(to) = place {
                self.relocate(slot, to, reason);
                return true;
            }
        }
        false
    }
}
