//! The worst leader load after the failure of any one node. Shards are streamed, so the caller need not hold them all.

use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The worst-case effect of one node failure, before any replica is moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FailoverLoad {
    /// The node whose failure is worst.
    pub lost: u32,
    /// The node that would then lead the most for its weight.
    pub survivor: u32,
    /// Shards that it would lead.
    pub leaders: u32,
    /// `leaders` in thousandths of the survivor's fair share.
    pub thousandths: u64,
    /// The most shards that one failure leaves leaderless.
    pub leaderless: u32,
}

/// Simulates the failure of each node, with its shards failing over to their least loaded in-sync replica. Nodes are
/// identified by index.
#[derive(Clone, Debug)]
pub struct FailoverSimulator {
    nodes: Vec<Loss>,
    takeovers: Vec<Takeover>,
    shards: u64,
}

/// A node and the effect of its failure.
#[derive(Clone, Debug)]
struct Loss {
    /// 0: it cannot lead.
    weight: u32,
    /// Shards that it leads.
    leads: u32,
    /// For each node that could take over some of those shards, the index of its [`Takeover`].
    takeovers: BTreeMap<u32, usize>,
    /// Shards that no node could take over.
    leaderless: u32,
}

/// What one node takes over from one that fails.
#[derive(Clone, Debug)]
struct Takeover {
    /// The surviving node's weight, and the shards that it leads already.
    weight: u32,
    leads: u32,
    shards: u32,
}

impl Takeover {
    /// The surviving node's leaders for its weight, with one more shard.
    fn next_fill(&self) -> u64 {
        (u64::from(self.leads) + u64::from(self.shards) + 1) * 1_000_000 / u64::from(self.weight)
    }
}

/// The leader of a shard and its possible successors, in one [`FailoverSimulator`].
#[derive(Debug)]
pub struct Succession {
    lost: Option<u32>,
    takeovers: SmallVec<usize, 4>,
}

impl FailoverSimulator {
    /// Takes each node's weight (0 if it cannot lead) and leader count.
    pub fn new(nodes: impl Iterator<Item = (u32, u32)>) -> FailoverSimulator {
        let loss = |(weight, leads)| Loss {
            weight,
            leads,
            takeovers: BTreeMap::new(),
            leaderless: 0,
        };
        FailoverSimulator {
            nodes: nodes.map(loss).collect(),
            takeovers: Vec::new(),
            shards: 0,
        }
    }

    /// Adds a shard, given its leader and its in-sync replicas.
    pub fn count(&mut self, leader: Option<u32>, complete: impl Iterator<Item = u32>) {
        let succession = self.succession(leader, complete);
        self.add(&succession);
    }

    /// Looks up a leader and its in-sync replicas, once for all shards that have them.
    pub fn succession(
        &mut self,
        leader: Option<u32>,
        complete: impl Iterator<Item = u32>,
    ) -> Succession {
        let mut succession = Succession {
            lost: leader.filter(|node| self.nodes[*node as usize].weight > 0),
            takeovers: SmallVec::new(),
        };
        let Some(lost) = succession.lost else {
            return succession;
        };
        for survivor in complete.filter(|node| *node != lost) {
            let Loss { weight, leads, .. } = self.nodes[survivor as usize];
            if weight > 0 {
                let known = &mut self.nodes[lost as usize].takeovers;
                let index = known.entry(survivor).or_insert_with(|| {
                    self.takeovers.push(Takeover {
                        weight,
                        leads,
                        shards: 0,
                    });
                    self.takeovers.len() - 1
                });
                succession.takeovers.push(*index);
            }
        }
        succession
    }

    /// Adds a shard that has this `succession`.
    pub fn add(&mut self, succession: &Succession) {
        self.shards += 1;
        let Some(lost) = succession.lost else {
            return;
        };
        let candidates = succession.takeovers.iter().copied();
        match candidates.min_by_key(|index| self.takeovers[*index].next_fill()) {
            Some(index) => self.takeovers[index].shards += 1,
            None => self.nodes[lost as usize].leaderless += 1,
        }
    }

    /// The effect of the worst single failure.
    pub fn worst(&self) -> FailoverLoad {
        let weight: u64 = self.nodes.iter().map(|node| u64::from(node.weight)).sum();
        let busiest = self.busiest();
        let mut worst = FailoverLoad::default();
        for (lost, loss) in (0..).zip(&self.nodes).filter(|(_, loss)| loss.weight > 0) {
            worst.leaderless = worst.leaderless.max(loss.leaderless);
            let rest = weight - u64::from(loss.weight);
            let takeovers = loss
                .takeovers
                .iter()
                .map(|(candidate, index)| (*candidate, self.takeovers[*index].shards))
                .filter(|(_, more)| *more > 0);
            // Of the nodes that take over nothing, only the busiest matters.
            let others = busiest.iter().filter(|node| **node != lost);
            for (survivor, more) in takeovers.chain(others.map(|node| (*node, 0))) {
                let leaders = self.nodes[survivor as usize].leads + more;
                let thousandths = self.thousandths(survivor, leaders, rest);
                if thousandths > worst.thousandths {
                    worst = FailoverLoad {
                        lost,
                        survivor,
                        leaders,
                        thousandths,
                        ..worst
                    };
                }
            }
        }
        worst
    }

    /// The two nodes that lead the most for their weight.
    fn busiest(&self) -> Vec<u32> {
        let able = (0..).zip(&self.nodes).filter(|(_, node)| node.weight > 0);
        let mut able: Vec<(u32, &Loss)> = able.collect();
        able.sort_by_key(|(_, node)| {
            Reverse((u64::from(node.leads) << 32) / u64::from(node.weight))
        });
        able.iter().take(2).map(|(node, _)| *node).collect()
    }

    /// A leader count in thousandths of the node's fair share, given the total `weight` of the surviving nodes.
    fn thousandths(&self, node: u32, leaders: u32, weight: u64) -> u64 {
        let own = u128::from(self.nodes[node as usize].weight);
        let share = u128::from(self.shards) * own;
        let thousandths = u128::from(leaders) * u128::from(weight) * 1000 / share.max(1);
        u64::try_from(thousandths).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_failure_maximizes_survivor_load() {
        let mut losses = FailoverSimulator::new([(1, 4), (1, 1), (1, 1), (0, 0)].into_iter());
        for _ in 0..4 {
            // Broker 3 has a replica but cannot lead.
            losses.count(Some(0), [0, 1, 3].into_iter());
        }
        losses.count(Some(1), [1, 2].into_iter());
        losses.count(Some(2), [2].into_iter());
        let expected = FailoverLoad {
            lost: 0,
            survivor: 1,
            leaders: 5,
            // Three of the six would be fair.
            thousandths: 1666,
            leaderless: 1,
        };
        assert_eq!(losses.worst(), expected);
    }

    #[test]
    fn busiest_survivor_may_inherit_nothing() {
        let mut losses = FailoverSimulator::new([(1, 1), (1, 8), (1, 0)].into_iter());
        losses.count(Some(0), [0, 2].into_iter());
        (0..8).for_each(|_| losses.count(Some(1), [1, 0, 2].into_iter()));
        let worst = losses.worst();
        assert_eq!((worst.lost, worst.survivor, worst.leaders), (0, 1, 8));
        assert_eq!(
            FailoverSimulator::new(std::iter::empty()).worst(),
            FailoverLoad::default()
        );
    }
}
